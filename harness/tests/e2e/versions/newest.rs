//! The built-in targets on the newest servers of conda-forge and PyPI.

use super::newest_or_skip;
use crate::squall::Folder;

/// Whether a system may lose acknowledged writes when a node is killed.
#[derive(PartialEq)]
enum Kill {
    Keeps,
    MayLose,
}

/// Runs a target with the programs in this folder, and expects a verdict and the server's version.
fn runs(programs: &str, flags: &str, kill: Kill) {
    let Some(programs) = newest_or_skip(&[programs]) else { return };
    let folder = Folder::new();
    folder.write("one.toml", "[[step]]\nat = '1s'\nfor = '1s'\nfault = 'kill:one'\n");
    let command = format!("test {flags} {programs} --schedule one.toml --time-limit 4s");
    let (said, run) = (folder.squall_with_faults(&command, &["kill"]), folder.run());
    let has_lost =
        ["lost-write", "stale-read", "nonlinearizable"].iter().any(|it| run.holds("verdict.json", it));
    assert!(said.code == 0 || said.code == 1 && kill == Kill::MayLose && has_lost, "{said:#?}");
    assert!(run.confirms(&["kill"]) && said.line("server").contains('.'), "{said:#?}");
}

#[test]
fn etcd() {
    runs("etcd/bin", "-t etcd --nodes 3", Kill::Keeps);
}

#[test]
fn mosquitto() {
    runs("mosquitto/sbin", "-t mosquitto", Kill::MayLose);
}

#[test]
fn mysql() {
    runs("mysql/bin", "-t mysql -w append -o isolation=serializable", Kill::Keeps);
}

#[test]
fn mysql_is_maintained_and_its_cpp_code_has_crash_points() {
    let Some(programs) = newest_or_skip(&["mysql/bin"]) else { return };
    if !squall_testkit::has(&["mysql"]) {
        return;
    }
    let folder = Folder::new();
    let flags = "-w append -o isolation=serializable -o log-size=8M -n maintenance --interval 200ms --points";
    let succeeded = |name: &&str| folder.run().holds("faults.jsonl", &format!("{name} on n1 succeeded"));
    let all_succeeded = || ["rebuild", "analyze", "flush"].iter().all(succeeded);
    folder
        .squall_until(&format!("test -t mysql {programs} {flags} --rate 30 --time-limit 8s"), |_| {
            all_succeeded()
        })
        .code(0);
    assert!(all_succeeded() && folder.run().holds("points.json", "os_file_create_func"));
}

#[test]
fn nats() {
    runs("nats/bin", "-t nats -w set", Kill::Keeps);
}

#[test]
fn postgres() {
    runs("postgresql/bin", "-t postgres -w append", Kill::Keeps);
}

#[test]
fn rabbitmq() {
    runs("rabbitmq/bin", "-t rabbitmq -w queue", Kill::Keeps);
}

#[test]
fn redis_and_valkey() {
    runs("redis/bin", "-t redis", Kill::Keeps);
    runs("valkey/bin", "-t valkey", Kill::Keeps);
}

#[test]
fn redis_with_replicas() {
    runs("redis/bin", "-t redis-sentinel -w set", Kill::MayLose);
    runs("redis/bin", "-t redis-cluster -w set", Kill::MayLose);
}

/// Regression: Patroni 3.2 and later raise a `ttl` of 10 s to 20 s, so no successor was elected in a 15 s partition.
#[test]
fn patroni_fails_over_during_a_cut_and_loses_the_writes_of_the_old_primary() {
    let Some(programs) = newest_or_skip(&["patroni/bin", "postgresql/bin", "etcd/bin"]) else { return };
    let folder = Folder::new();
    folder.write("cut.toml", "[[step]]\nat = '3s'\nfor = '30s'\nfault = 'partition:primaries'\n");
    let command = format!("test -t patroni -w set {programs} --schedule cut.toml --rate 50 --time-limit 35s");
    assert!(folder.squall_finds_race(&command).line("server").starts_with("version "));
    assert!(folder.run().holds("verdict.json", "lost-write"), "{}", folder.run().verdict());
}
