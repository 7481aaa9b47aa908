//! An operator's procedures on real servers: upgrades, changes of members and settings, and restores.

mod built_in;

use squall_checkers::history::faults;
use squall_testkit::{find_program, has, runs_long_tests};

use crate::documented::example;
use crate::squall::{Folder, RunDir};
use crate::versions::install;

/// Makes `old` and `new` the folders of two versions of a program, which report 1.0.0 and 2.0.0.
fn two_versions(folder: &Folder, program: &str) {
    let real = find_program(program).unwrap();
    for (name, version) in [("old", "1.0.0"), ("new", "2.0.0")] {
        let script = format!(
            "[ \"$1\" != --version ] || {{ echo {version}; exit; }}\necho started as {version}\nexec {} \"$@\"",
            real.display()
        );
        install(folder, &format!("{name}/{program}"), &script);
    }
}

/// Writes a schedule of these faults, each of which is healed before the next. The clients begin without any.
pub(crate) fn in_turn(folder: &Folder, faults: &[&str]) {
    let phase =
        |fault: &&str| format!("[[phase]]\nfor = '700ms'\nstep = [{{ at = '200ms', fault = '{fault}' }}]\n");
    folder.write(
        "turns.toml",
        "[[phase]]\nfor = '700ms'\n".to_owned() + &String::from_iter(faults.iter().map(phase)),
    );
}

/// The confirmed faults of a run, each as its kind and its description.
pub(crate) fn confirmed(run: &RunDir) -> Vec<String> {
    let all = faults(&run.faults(), 0).into_iter().filter(|fault| fault.confirmed);
    all.map(|fault| format!("{} {}", fault.fault, fault.what)).collect()
}

/// Runs these faults in turn until all took effect, and asserts that the run is valid.
fn plays(folder: &Folder, args: &str, faults: &[&str]) -> RunDir {
    in_turn(folder, faults);
    let args = format!("test {args} --schedule turns.toml --rate 100");
    let said = folder.squall_until(&args, |_| confirmed(&folder.latest()).len() == faults.len()).code(0);
    assert_eq!(confirmed(&folder.latest()).len(), faults.len(), "{said:#?} {:#?}", folder.latest().faults());
    folder.latest()
}

const ETCD: &str = "-t etcd -w set -o heartbeat-ms=40 -o election-ms=400";

#[test]
fn etcd_is_upgraded_taken_back_and_restored() {
    if !has(&["etcd", "etcdctl"]) {
        return;
    }
    let folder = Folder::new();
    two_versions(&folder, "etcd");
    let faults = ["upgrade:back@n2", "upgrade", "restore", "leader", "flags:snapshot-count=10@n1"];
    let run = plays(&folder, &format!("{ETCD} --nodes 3 --versions old,new --time-limit 14s"), &faults);
    let starts = |node: &str| {
        let log = run.text(&format!("nodes/{node}/etcd.log"));
        String::from_iter(log.lines().filter_map(|line| line.strip_prefix("started as ")?.get(..1)))
    };
    // The restore starts each node twice: once without data, to show that it is gone.
    assert_eq!([starts("n2"), starts("n3")], ["121222", "1222"]);
    let logs = folder.squall("logs latest").code(0).stdout;
    assert!(logs.contains("from now on this node runs version 2.0.0"), "{logs}");
    assert!(run.history().iter().any(|op| op.error().is_some_and(|it| it.contains("overlapped a backup"))));
    folder.squall("check latest").code(0);
}

#[test]
fn etcd_grows_and_its_clients_follow_the_members() {
    if !has(&["etcd"]) {
        return;
    }
    let folder = Folder::new();
    let args = format!("{ETCD} --members 3 --nodes 5 --sticky --time-limit 16s");
    let run = plays(&folder, &args, &["membership", "replace@n1"]);
    assert_eq!(confirmed(&run), ["membership n4 joins", "replace n1"]);
    let (config, history) = (squall_results::Run::at(run.path("")).config().unwrap(), run.history());
    let is_asked = |node| history.iter().any(|op| config.node_of(op.process()) == Some(node));
    assert!(is_asked("n4") && !is_asked("n5") && !run.path("nodes/n5/etcd.log").exists());
}

#[cfg(target_arch = "x86_64")]
#[test]
fn procedures_repeat_exactly_in_a_deterministic_run() {
    if !runs_long_tests() {
        return;
    }
    if !has(&["etcd", "etcdctl"]) {
        return;
    }
    let folder = Folder::new();
    two_versions(&folder, "etcd");
    in_turn(&folder, &["upgrade", "restore", "replace@n2"]);
    let args =
        format!("test {ETCD} --nodes 3 --versions old,new --schedule turns.toml --rate 10 --time-limit 12s");
    let hash = || {
        folder.squall(&format!("{args} --deterministic --seed 1")).code(0);
        assert_eq!(confirmed(&folder.latest()).len(), 3, "{:#?}", folder.latest().faults());
        folder.latest().config()["deterministic"]["hash"].clone()
    };
    assert_eq!(hash(), hash());
}

#[test]
fn a_conversion_that_loses_entries_is_found_with_the_versions_named() {
    let folder = Folder::new();
    let args = "test -w set -n upgrade:at-once --nodes 3 --interval 1s --time-limit 3s";
    folder.squall_with_faults(&format!("{args} --versions 1,2"), &["upgrade"]).code(0);
    assert!(folder.latest().holds("nodes/n1/refkv.log", "converting the log to format 2"));
    let said = folder.squall_finds_race(&format!("{args} --bug migration-drops-entries"));
    let words = Vec::from_iter(said.stdout.split_whitespace()).join(" ");
    assert!(words.contains("the versions were 2 on n1, n2 and n3"), "{said:#?}");
    let said = folder.squall("hunt --bug migration-drops-entries --for 3m --trials 0 -q").code(1);
    assert!(said.stdout.contains(" 2 on n"), "{said:#?}");
}

/// A target file for Redis with these further tables.
fn redis_with(folder: &Folder, tables: &str) {
    let head = r#"nodes = 1
        options = { size = ["1mb", "2mb"] }
        files."redis.conf" = "protected-mode no\nappendonly yes\nappendfsync always\nrepl-backlog-size {size}\n"
        process = [{ name = "redis", argv = ["redis-server", "{data}/redis.conf"] }]
        ready = { tcp = 6379, redis = ["PING"] }
        client.driver = "redis"
    "#;
    folder.write("own.toml", format!("{head}{tables}"));
}

#[test]
fn a_backup_that_lacks_acknowledged_writes_is_a_finding_and_a_broken_restore_is_not() {
    if !has(&["redis-server", "tar"]) {
        return;
    }
    let folder = Folder::new();
    let test = |take: &str, restore: &str| {
        let backup =
            format!("[backup]\ntake.exec = ['sh', '-c', '{take}']\nrestore.exec = ['sh', '-c', '{restore}']");
        redis_with(&folder, &backup);
        in_turn(&folder, &["restore"]);
        let args = "test -t own.toml -w set --schedule turns.toml --time-limit 3s";
        folder.squall_until(args, |_| !folder.latest().faults().is_empty())
    };
    let (take, restore) = ("tar -cf {backup.file} appendonly* || true", "tar -xf {backup.file}");
    test(take, restore).code(0);
    assert_eq!(confirmed(&folder.latest()), ["restore n1"]);
    let said = test("tar -cf {backup.file} redis.conf", restore).code(1);
    assert!(said.stdout.contains(" is lost"), "{said:#?}");
    let said = test(take, "untar {backup.file}").code(2);
    assert!(said.stdout.starts_with("UNKNOWN") && said.stdout.contains("backup.restore never"), "{said:#?}");
}

#[test]
fn a_setting_is_reloaded_without_a_restart() {
    if !has(&["redis-server"]) {
        return;
    }
    let folder = Folder::new();
    let reload = "[{ exec = ['grep', 'size {size}', 'redis.conf'] }, \
                  { tcp = 6379, redis = ['CONFIG', 'SET', 'repl-backlog-size', '{size}'] }]";
    redis_with(&folder, &format!("[flags]\noptions.size = ['2mb']\nreload = {reload}"));
    let run = plays(&folder, "-t own.toml --time-limit 2s", &["flags"]);
    assert_eq!(confirmed(&run), ["flags size=2mb on n1"]);
    assert_eq!(run.text("nodes/n1/redis.log").matches("Ready to accept").count(), 1);
}

#[test]
fn mistakes_in_procedures_are_never_findings() {
    if !has(&["etcd"]) {
        return;
    }
    let folder = Folder::new();
    two_versions(&folder, "etcd");
    install(&folder, "broken/etcd", "echo libc is too old >&2; exit 1");
    let upgrade = |versions: &str| folder.squall(&format!("test -t etcd --nodes 1 -n upgrade {versions}"));
    assert!(upgrade("").code(254).stderr.contains("--versions OLD,NEW"));
    assert!(upgrade("--versions old,missing").code(3).stderr.contains("has none of the target's programs"));
    assert!(upgrade("--versions old,broken").code(4).stderr.contains("libc is too old"));

    let file = folder.squall("explain etcd").stdout;
    let test = |right: &str, wrong: &str| {
        assert!(file.contains(right));
        folder
            .write("own.toml", file.replace(right, wrong).replace("[ready]\n", "[ready]\nwithin = '20s'\n"));
        in_turn(&folder, &["replace@n2"]);
        folder.squall("test -t own.toml --nodes 3 --schedule turns.toml --time-limit 2s --recover-within 3s")
    };
    assert!(test("member/list", "member/lst").code(4).stderr.contains("the members cannot be listed"));
    let said = test("member/add", "member/ad").code(2);
    assert!(said.stdout.contains("the step members.add never succeeded"), "{said:#?}");
}

/// Regression: a version without its server ran the one on PATH, and one without a library was reported as a crash.
#[test]
fn an_incomplete_version_is_refused_without_a_version_command() {
    let folder = Folder::new();
    let file = "nodes = 1\nneeds.sleep = 'coreutils'\nload = [{ name = 'wait', run = 'true' }]\n\
                process = [{ name = 'db', argv = ['db'] }]";
    folder.write("own.toml", file);
    for program in ["old/db", "client/sleep", "plain/db", "linked/db"] {
        install(&folder, program, "exec sleep 1000");
    }
    let script = "chmod -x plain/db; echo 'int main() {}' >db.c; cc -shared db.c -o libgone.so; \
                  cc db.c -Wl,--no-as-needed -L. -lgone -o linked/db; rm libgone.so";
    crate::squall::ended(folder.command("sh").args(["-ec", script])).code(0);
    for (version, error) in
        [("client", "another version: db"), ("plain", "not executable"), ("linked", "libgone.so")]
    {
        let said = folder.squall(&format!("test -t own.toml -n upgrade --versions old,{version}")).code(3);
        assert!(said.stderr.contains(error), "{said:#?}");
    }
}

#[test]
fn an_upgrade_sends_the_signal_of_the_file_and_keeps_to_a_major_version() {
    let folder = Folder::new();
    let file = "nodes = 1\nversion = ['db', '--version']\nload = [{ name = 'wait', run = 'sleep 0.1' }]\n\
                process = [{ name = 'db', argv = ['db'] }]\nready.exec = ['test', '-e', '{data}/up']\n\
                upgrade = { signal = 'USR2', same-major = true }";
    folder.write("own.toml", file);
    for version in ["1.0", "1.1", "2.0"] {
        let script = format!(
            "[ \"$1\" != --version ] || {{ echo {version}; exit; }}\n\
             trap 'echo drained; exit' USR2; touch up; sleep 1000 & wait"
        );
        install(&folder, &format!("{version}/db"), &script);
    }
    let run = plays(&folder, "-t own.toml --versions 1.0,1.1 --time-limit 3s", &["upgrade"]);
    assert!(run.holds("nodes/n1/db.log", "drained"));
    let said = folder.squall("test -t own.toml -n upgrade --versions 1.0,2.0").code(3);
    assert!(said.stderr.contains("from 1.0 to 2.0"), "{said:#?}");
}

#[test]
fn consul_gets_members_and_backups_from_the_lines_in_the_guide() {
    let Some(consul) = built_in::installed_or_skip("consul-1.7.3") else { return };
    let (folder, lines) = (Folder::new(), example("toml", "[members]\nlist = { url"));
    assert!(lines.lines().count() <= 15, "{lines}");
    folder.write("consul.toml", format!("{}\n{lines}", include_str!("../../../known-bugs/consul.toml")));
    let args = format!("-t consul.toml --nodes 3 --versions {consul},{consul} --time-limit 60s");
    plays(&folder, &args, &["upgrade", "membership@n2", "replace@n1", "restore"]);
}
