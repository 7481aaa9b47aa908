//! Which installation of a server is tested, and the built-in targets on the newest servers of conda-forge and PyPI.

mod mongodb;
mod mysql;
mod newest;

use std::env;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use squall_testkit::{has, runs_long_tests, skip};

use crate::squall::{Folder, SQUALL, ended};

/// For a long test: the option `programs` for these folders of `known-bugs/install --newest`, such as `redis/bin`.
fn newest_or_skip(folders: &[&str]) -> Option<String> {
    let folders = cached_or_skip(&Vec::from_iter(folders.iter().map(|it| format!("newest-{it}"))))?;
    Some(format!("-o programs={}", env::join_paths(folders).unwrap().display()))
}

/// For a long test: these folders of `known-bugs/install`.
pub(crate) fn cached_or_skip(folders: &[String]) -> Option<Vec<PathBuf>> {
    let home = || PathBuf::from(env::var_os("HOME").unwrap_or_default()).join(".cache");
    let cache = env::var_os("XDG_CACHE_HOME").map_or_else(home, PathBuf::from);
    let folders = Vec::from_iter(folders.iter().map(|it| cache.join(format!("squall/versions/{it}"))));
    if !runs_long_tests() {
        return None;
    }
    if let Some(missing) = folders.iter().find(|folder| !folder.is_dir()) {
        skip(format_args!("no {}: run harness/known-bugs/install, also with --newest", missing.display()));
        return None;
    }
    Some(folders)
}

/// Writes a script.
pub(crate) fn install(folder: &Folder, path: &str, script: &str) {
    fs::create_dir_all(folder.path().join(path).parent().unwrap()).unwrap();
    folder.write(path, format!("#!/bin/sh\n{script}\n"));
    fs::set_permissions(folder.path().join(path), fs::Permissions::from_mode(0o755)).unwrap();
}

#[test]
fn the_version_of_the_server_in_the_option_programs_is_recorded_and_shown() {
    if !has(&["redis-server"]) {
        return;
    }
    let folder = Folder::new();
    let real = squall_testkit::find_program("redis-server").unwrap();
    let run = "test -t redis --time-limit 1s";
    let said = folder.squall(run).code(0);
    let printed = ended(folder.command("redis-server").arg("--version")).stdout;
    assert!(printed.contains(&format!("v={} ", said.line("server   version"))), "{said:#?}");

    let wrapper = |version: &str| {
        let script =
            format!("[ $1 != --version ] || {{ {version}; }}\necho wrapped\nexec {} \"$@\"", real.display());
        install(&folder, "own/bin/redis-server", &script);
    };
    wrapper("echo Redis v=99.1.2 malloc=5.3; exit");
    let said = folder.squall(&format!("{run} -o programs=own/bin")).code(0);
    assert_eq!(said.line("server"), "version 99.1.2");
    let latest = folder.latest();
    assert_eq!(latest.config()["server_version"].as_str(), Some("99.1.2"));
    assert!(latest.holds("report.html", "<dd>99.1.2</dd>") && latest.holds("nodes/n1/redis.log", "wrapped"));
    assert_eq!(folder.squall("check latest --json").code(0).json()["server_version"], "99.1.2");

    wrapper("echo libssl.so.1.1 is missing >&2; exit 1");
    let said = folder.squall(&format!("{run} -o programs=own/bin")).code(0);
    assert!(
        said.stdout.contains("lacks the server's version") && said.stdout.contains("libssl"),
        "{said:#?}"
    );
    assert!(!folder.latest().config().contains_key("server_version"));

    let said = folder.squall(&format!("{run} -o programs=own")).code(3);
    assert!(said.stderr.contains("has none of the target's programs: redis-server"), "{said:#?}");
    folder.squall(&format!("{run} -o programs=other*/bin")).code(3);
    folder.squall(&format!("{run} -o programs=ow*/bin")).code(0);
}

/// Regression: with PostgreSQL 18 first on PATH, the targets silently ran Debian's version 15.
#[test]
fn postgres_and_patroni_prefer_the_postgres_on_path() {
    if !has(&["etcd"]) {
        return;
    }
    let folder = Folder::new();
    install(&folder, "pg/initdb", "true");
    install(&folder, "pg/postgres", "echo the one on PATH; exit 1");
    install(&folder, "venv/patroni", "exec postgres");
    let mut path = folder.path().join("pg:").into_os_string();
    path.push(squall_testkit::search_path());
    for (target, options) in [("postgres", ""), ("patroni", "-o programs=venv")] {
        // A Patroni node's etcd keeps running, so the start fails only at the time limit. Shorten that limit.
        let file =
            folder.squall(&format!("explain {target}")).stdout.replace("within = \"2m\"", "within = \"5s\"");
        folder.write("own.toml", file);
        let arguments = format!("test -t own.toml {options}");
        ended(folder.command(SQUALL).args(arguments.split_whitespace()).env("PATH", &path)).code(4);
        assert!(folder.latest().holds(&format!("nodes/n1/{target}.log"), "the one on PATH"), "{target}");
    }
}
