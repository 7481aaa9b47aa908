//! Images that behave like the official ones of PostgreSQL, Redis, NATS and Python. Each function writes `NAME.tar`, or
//! skips the test and returns `None` if the machine lacks the programs.

use std::fs;

use serde_json::json;
use squall_testkit::{has, skip};

use super::builder::Images;

const PYTHON: &str = "/usr/bin/python3";

impl Images {
    pub(crate) fn build_postgres_or_skip(&self) -> Option<()> {
        let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let Some(home) = versions.map(|it| it.path()).find(|it| it.join("bin/postgres").exists()) else {
            skip("not installed: postgresql");
            return None;
        };
        let home = home.to_str().unwrap();
        self.add("postgres", "etc/passwd", "postgres:x:999:999::/var/lib/postgresql:/bin/sh\n");
        let gosu = "#!/bin/sh\nshift; exec setpriv --reuid 999 --regid 999 --clear-groups \"$@\"";
        self.add("postgres", "usr/bin/gosu", gosu);
        self.add("postgres", "usr/bin/docker-entrypoint.sh", include_str!("postgres-entry-point.sh"));
        self.shell("mkdir -p postgres.root/var/run/postgresql");
        let programs = ["postgres", "initdb", "pg_basebackup", "pg_ctl", "pg_isready", "psql"]
            .map(|it| format!("{home}/bin/{it}"));
        let modules =
            ["plpgsql", "dict_snowball", "libpqwalreceiver"].map(|it| format!("{home}/lib/{it}.so"));
        let programs =
            programs.iter().chain(&modules).map(String::as_str).chain(["/bin/sh", "id", "chown", "setpriv"]);
        let config = json!({
            "Entrypoint": ["docker-entrypoint.sh"],
            "Cmd": ["postgres"],
            "Env": [format!("PATH={home}/bin:/usr/bin:/bin"), "PGDATA=/var/lib/postgresql/data/pg"],
            "Volumes": {"/var/lib/postgresql/data": {}},
        });
        let folders = ["/usr/share/postgresql", "/usr/share/zoneinfo"];
        self.build("postgres", &Vec::from_iter(programs), &folders, &config);
        Some(())
    }

    pub(crate) fn build_redis_or_skip(&self) -> Option<()> {
        let programs = ["redis-server", "redis-cli"];
        // The official image is compiled without the protected mode, which refuses other hosts.
        let command = ["redis-server", "--protected-mode", "no"];
        let config = json!({"Cmd": command, "WorkingDir": "/data", "Volumes": {"/data": {}}});
        has(&programs).then(|| self.build("redis", &programs, &[], &config))
    }

    pub(crate) fn build_nats_or_skip(&self) -> Option<()> {
        let config = json!({"Entrypoint": ["nats-server"]});
        has(&["nats-server"]).then(|| self.build("nats", &["nats-server"], &[], &config))
    }

    /// The image has a shell, the standard library, and PostgreSQL's client library if the machine has it.
    pub(crate) fn build_python_or_skip(&self) -> Option<()> {
        has(&[PYTHON]).then_some(())?;
        self.shell(&format!(
            r#"library=$({PYTHON} -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')
            mkdir -p python.root
            tar -c --exclude 'config-*' --exclude test "$library" | tar -x -C python.root"#
        ));
        let libraries = "find /usr/lib/python3*/lib-dynload /usr/lib/*-linux-gnu -maxdepth 1 \
            -name '_ctypes.*' -o -name libpq.so.5";
        let libraries = self.shell(libraries);
        let programs = Vec::from_iter(libraries.lines().chain([PYTHON, "/bin/sh"]));
        // The label gives each test's image its own id, so that tests can load and remove theirs independently.
        let labels = json!({"test": self.folder.path()});
        self.build("python", &programs, &[], &json!({"Env": ["PATH=/usr/bin:/bin"], "Labels": labels}));
        Some(())
    }
}
