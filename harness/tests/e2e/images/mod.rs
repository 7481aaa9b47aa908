//! Images as nodes, and compose files. The images are made of this machine's programs.

mod antithesis;
mod applications;
pub(crate) mod builder;
mod builds;
mod differential;
mod leaks;
mod life;
mod limits;
mod lookups;
mod operator;
mod project;
mod records;
mod resources;
mod servers;
mod shop;
mod sources;
mod stacks;
mod up;

use std::fs;

use serde_json::json;
use squall_testkit::{has, has_fuse, has_root, runs_long_tests};

use self::builder::Images;
use crate::documented::example;

fn etcd_or_skip() -> Option<Images> {
    has(&["etcd", "etcdctl"]).then(|| {
        let images = Images::new();
        images.build("etcd", &["etcd", "etcdctl"], &[], &json!({}));
        images.folder.write("compose.yaml", example("yaml", "# compose.yaml"));
        images.folder.write(".env", "ETCD_IMAGE=./etcd.tar\n");
        images
    })
}

#[test]
fn the_etcd_of_the_manual_survives_faults_without_root() {
    let Some(images) = etcd_or_skip() else { return };
    let steps = ["partition:n1", "kill:n2", "clock:hour@n3"].iter().enumerate();
    let steps =
        steps.map(|(at, fault)| format!("[[step]]\nat = '{}s'\nfor = '1s'\nfault = '{fault}'\n", 2 + at));
    images.folder.write("faults.toml", String::from_iter(steps));
    let test = "test -t compose.yaml --driver etcd --schedule faults.toml --time-limit 12s";
    images.squall_unprivileged(test).code(0);
    assert!(images.folder.latest().confirms(&["partition", "kill", "clock"]));
}

#[test]
fn crash_points_name_the_files_in_a_volume() {
    let Some(images) = etcd_or_skip() else { return };
    images.squall("test -t compose.yaml --driver etcd --points --time-limit 2s").code(0);
    let points = images.squall("points latest").code(0).stdout;
    assert!(points.contains("fsync:wal/N-N.wal") && points.contains("fileutil.Fdatasync"), "{points}");
}

const POSTGRES: &str = "
services:
  replica:
    image: ${IMAGE:-./postgres.tar}
    environment: [PRIMARY=db]
    restart: always
    depends_on: {primary: {condition: service_healthy}}
  primary:
    image: ${IMAGE:-./postgres.tar}
    networks: {default: {aliases: [db]}}
    restart: always
    ports: ['127.0.0.1::5432']
    command: postgres -c synchronous_standby_names=* -c fsync=${FSYNC:-on}
    healthcheck: {test: pg_isready -h db -U postgres, interval: 1s, retries: 100}
x-squall: {driver: postgres, clients: [primary]}
";

fn postgres_or_skip() -> Option<Images> {
    let images = Images::new();
    images.build_postgres_or_skip()?;
    images.folder.write("compose.yaml", POSTGRES);
    Some(images)
}

/// Commits wait for the replica, so they prove that it found the primary by name.
#[test]
fn a_primary_and_its_replica_start_in_order_as_their_user_without_root() {
    let Some(images) = postgres_or_skip() else { return };
    images.squall_unprivileged("test -t compose.yaml -w append --time-limit 3s").code(0);
    let run = images.folder.latest();
    assert!(run.holds("nodes/replica/replica.log", "started streaming WAL"));
    // The replica would refuse every write, and the run would blame the wrong node.
    assert!(!run.holds("nodes/replica/replica.log", "read-only transaction"));
    let spans = images.squall("export latest --to perfetto").code(0).stdout;
    assert!(spans.contains(" on primary") && !spans.contains(" on replica"));
}

/// Gives `nobody` a /dev/fuse of mode 666, as distributions do.
const WITH_OPEN_FUSE: &str = "mount -t tmpfs none /dev/shm; mknod -m 666 /dev/shm/fuse c 10 229; \
    mount --bind /dev/shm/fuse /dev/fuse; exec setpriv --reuid 65534 --regid 65534 --clear-groups \"$@\"";

#[test]
fn both_stacks_survive_partitions_kills_clock_faults_and_power_failures_without_root() {
    if !runs_long_tests() || !has_root() || !has_fuse() || !has(&["unshare", "setpriv"]) {
        return;
    }
    let kinds = ["partition", "kill", "clock", "power"];
    let Some((etcd, postgres)) = etcd_or_skip().zip(postgres_or_skip()) else { return };
    for (images, client) in [(etcd, "--driver etcd"), (postgres, "-w append")] {
        let steps = kinds.iter().zip((2..).step_by(4));
        let steps =
            steps.map(|(fault, at)| format!("[[step]]\nat = '{at}s'\nfor = '1s'\nfault = '{fault}:n2'\n"));
        images.folder.write("faults.toml", String::from_iter(steps));
        images.shell("chown 65534 .");
        let mut squall = images.folder.command("unshare");
        squall.args(["--mount", "sh", "-ec", WITH_OPEN_FUSE, "sh"]).arg(images.folder.own_squall());
        images
            .run(squall, &format!("test -t compose.yaml {client} --schedule faults.toml --time-limit 25s"))
            .code(0);
        assert!(images.folder.latest().confirms(&kinds));
    }
}

/// A target that prints its variables, user and files. On its first start it writes a synced and an unsynced file.
const REPORTER: &str = r#"
[[process]]
name = "db"
image = "./sh.tar"
user = "7:8"
env = { WHO = "{node}" }
volumes = ["/data", "./conf:/etc/conf:ro"]
command = ['''
echo "$WHO $KEPT $(id -u):$(id -g) in $PWD finds" /data/* /etc/conf/*
[ -e /data/saved ] || { echo > /data/saved; sync /data/saved /data; echo > /data/unsaved; echo > /etc/conf/new; }
exec sleep 600''']
[client]
op-sets = ["echo"]
argv = ["sed", "-u", 's/"f":"echo"/"type":"ok"/']
"#;

fn reporter() -> Images {
    let images = Images::new();
    images.add("sh", "data/seed", "");
    let config = json!({
        "Entrypoint": ["/bin/sh", "-c"],
        "Cmd": ["false"],
        "Env": ["KEPT=k"],
        "WorkingDir": "/w",
        "Healthcheck": {"Test": ["CMD-SHELL", "test -e /etc/conf/new"]},
    });
    images.build("sh", &["/bin/sh", "getent", "id", "sync", "sleep"], &[], &config);
    fs::create_dir(images.folder.path().join("conf")).unwrap();
    images.folder.write("conf/own", "");
    images.folder.write("db.toml", REPORTER);
    images
}

const FIRST_REPORT: &str = "n1 k 7:8 in /w finds /data/seed /etc/conf/own\n";

#[test]
fn a_power_failure_discards_unsynced_data_from_a_volume() {
    if !has_fuse() {
        return;
    }
    let images = reporter();
    images.folder.write("power.toml", "[[step]]\nat = '2s'\nfor = '500ms'\nfault = 'power:lost@n1'\n");
    images.squall("test -t db.toml -w echo --nodes 1 --schedule power.toml --time-limit 4s").code(0);
    let log = images.folder.latest().text("nodes/n1/db.log");
    let second = "n1 k 7:8 in /w finds /data/saved /data/seed /etc/conf/new /etc/conf/own\n";
    assert_eq!(log, format!("{FIRST_REPORT}{second}"));
    assert!(!images.folder.path().join("conf/new").exists());
}

/// A compose file whose service names clash with the numbers of nodes: the first service is `n2`, and the second `n1`.
const CROSSED: &str = r#"
services:
  n2:
    image: ./sh.tar
    volumes: [/x/y, /x-y]
    command: ['echo kept > /state; echo > /x/y/f; getent hosts n1; echo /x-y/*; echo > /done; exec sleep 600']
    healthcheck: {test: test -e /done}
  n1: {image: ./sh.tar, command: [exec sleep 600], healthcheck: {disable: true}}
x-squall:
  client: {op-sets: [echo], argv: [sed, -u, 's/"f":"echo"/"type":"ok"/']}
"#;

#[test]
fn services_keep_their_names_and_their_volumes() {
    let images = reporter();
    images.folder.write("compose.yaml", CROSSED);
    images.squall("test -t compose.yaml -w echo --time-limit 1s").code(0);
    let log = images.folder.latest().text("nodes/n2/n2.log");
    assert!(log.starts_with("10.92.0.2 ") && log.contains("/x-y/*"), "{log}");
    images.folder.write("compose.yaml", CROSSED.replace("/x/y,", "/dev/null,"));
    let said = images.squall("test -t compose.yaml -w echo");
    assert!(said.code != 0 && said.stderr.contains("belongs to the host"), "{said:#?}");
}

#[test]
fn data_outside_of_volumes_is_named_only_if_a_disk_fault_is_used() {
    if !has_fuse() {
        return;
    }
    let images = reporter();
    images.folder.write("compose.yaml", CROSSED);
    for (fault, code) in [("kill:all", 0), ("power:lost@all", 2)] {
        images
            .folder
            .write("fault.toml", format!("[[step]]\nat = '500ms'\nfor = '100ms'\nfault = '{fault}'\n"));
        let said =
            images.squall("test -t compose.yaml -w echo --schedule fault.toml --time-limit 2s").code(code);
        assert_eq!(said.stdout.contains("n2 wrote /state outside"), code == 2, "{said:#?}");
    }
}

/// `init` fails unless it can resolve `store`, and `proxy` starts after it.
const WITH_ROLES: &str = r#"
x-idle: &idle {image: ./sh.tar, command: [exec sleep 600], healthcheck: {disable: true}}
services:
  proxy:
    <<: *idle
    depends_on: {init: {condition: service_completed_successfully}}
  init:
    image: ./sh.tar
    depends_on: [store]
    command: ['getent hosts store || { echo no store; exit 7; }']
  store: {<<: *idle, scale: 2}
x-squall:
  spared: [proxy]
  clients: [proxy]
  client: {op-sets: [echo], argv: [sed, -u, 's/"f":"echo"/"type":"ok"/']}
"#;

#[test]
fn no_fault_touches_a_spared_service_and_a_one_shot_service_runs_first() {
    let images = reporter();
    images.folder.write("compose.yaml", WITH_ROLES);
    images
        .folder
        .write("all.toml", "[[step]]\nat = '0s'\nfor = '100ms'\nfaults = ['kill:all', 'partition']\n");
    images
        .squall("test -t compose.yaml -w echo --schedule all.toml --time-limit 2s --accept fault:partition")
        .code(0);
    let run = images.folder.latest();
    let faults = run.faults();
    assert!(
        faults.len() >= 4 && faults.iter().all(|fault| !fault.nodes.contains(&"proxy".into())),
        "{faults:#?}"
    );
    assert!(faults.iter().any(|fault| fault.nodes.contains(&"store-2".into())), "{faults:#?}");
    assert!(run.confirms(&["kill"]) && run.path("nodes/n3/proxy.log").exists());
    assert_eq!(run.config()["nodes"], toml::Value::from(vec!["store-1", "store-2", "proxy"]));
    images.squall("test -t compose.yaml -w echo -n kill:proxy").code(254);
    for (wrong, error) in [
        (("hosts store", "hosts other"), "the service init exited with code 7"),
        (("[store]", "{store: {condition: service_healthy}}"), "has no health check"),
    ] {
        images.folder.write("compose.yaml", WITH_ROLES.replace(wrong.0, wrong.1));
        let said = images.squall("test -t compose.yaml -w echo").code(4);
        assert!(said.stderr.contains(error), "{said:#?}");
    }
}
