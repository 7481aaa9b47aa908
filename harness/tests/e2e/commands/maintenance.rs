//! Maintenance operations on real servers.

use squall_checkers::Type;
use squall_testkit::has;

use super::cli::refused;
use crate::squall::Folder;

/// Runs each operation again and again, until all have succeeded in a valid run.
fn all_succeed(folder: &Folder, flags: &str, operations: &[&str]) {
    let step = |(at, name): (usize, &&str)| {
        let at = 300 + 400 * at;
        format!("[[step]]\nat = '{at}ms'\nevery = '3s'\nfor = '300ms'\nfault = 'maintenance:{name}@n1'\n")
    };
    folder.write("steps.toml", operations.iter().enumerate().map(step).collect::<String>());
    let succeeded = |name: &&str| folder.run().holds("faults.jsonl", &format!("{name} on n1 succeeded"));
    let command = format!("test {flags} --schedule steps.toml --time-limit 2500ms");
    let said = folder.squall_until(&command, |_| operations.iter().all(succeeded)).code(0);
    assert!(operations.iter().all(succeeded), "{said:#?}\n{:#?}", folder.run().faults());
}

/// Writes `own.toml`: a built-in target with one more operation.
fn with_operation(folder: &Folder, target: &str, operation: &str) {
    let built_in = folder.squall(&format!("explain {target}")).code(0).stdout;
    folder.write("own.toml", built_in.replace("[maintenance]\n", &format!("[maintenance]\n{operation}\n")));
}

#[test]
fn etcd_is_compacted_and_its_watchers_see_every_change_during_a_defragmentation() {
    if !has(&["etcd"]) {
        return;
    }
    // Watches are not combined with compaction here, because many versions of etcd then drop an event.
    all_succeed(&Folder::new(), "-t etcd --nodes 1 -w append", &["compact"]);
    let folder = Folder::new();
    all_succeed(&folder, "-t etcd --nodes 1 -w watch", &["defragment", "snapshot"]);
    let history = folder.run().history();
    let watches = history.iter().filter(|op| op.f() == "watch" && op.kind() == Type::Ok);
    let changes = watches.flat_map(|op| op.value().as_array().cloned().unwrap_or_default());
    assert!(changes.into_iter().any(|change| change[1] == 1), "the first delete was not seen");
}

#[test]
fn nats_keeps_its_messages_during_maintenance_and_a_vanished_stream_is_a_finding() {
    if !has(&["nats-server"]) {
        return;
    }
    all_succeed(&Folder::new(), "-t nats -w set", &["update-stream", "purge", "snapshot", "step-down"]);
    let folder = Folder::new();
    let request =
        r"CONNECT {}\r\nSUB r 1\r\nPUB $JS.API.STREAM.DELETE.squall-{run.name}-{run.op-set} r 0\r\n\r";
    with_operation(
        &folder,
        "nats",
        &format!("drop = {{ tcp = 4222, say = \"{request}\", contains = 'success' }}"),
    );
    folder.write("steps.toml", "[[step]]\nat = '500ms'\nfor = '100ms'\nfault = 'maintenance:drop'\n");
    folder.squall_finds("test -t own.toml -w set --schedule steps.toml --time-limit 4s").code(1);
    assert!(folder.run().holds("verdict.json", "lost-write"), "{}", folder.run().verdict());
}

#[test]
fn an_operation_that_hangs_lets_a_kill_through_and_is_a_doubt() {
    if !has(&["redis-server"]) {
        return;
    }
    let folder = Folder::new();
    with_operation(&folder, "redis", "hang = { run = ['sleep', '3600'], within = '1h' }");
    let steps = "step = [{ fault = 'maintenance:hang' }, { at = '300ms', for = '100ms', fault = 'kill' }]";
    folder.write("steps.toml", steps);
    let command = "test -t own.toml -o fsync=always --schedule steps.toml --time-limit 1500ms";
    let said =
        folder.squall_with_faults(&format!("{command} --accept fault:maintenance:hang"), &["kill"]).code(0);
    assert!(folder.run().confirms(&["kill"]), "{said:#?}");
    assert!(said.stdout.contains("hang on n1 is still running"), "{said:#?}");
}

#[test]
fn maintenance_does_not_excuse_a_crash() {
    if !has(&["redis-server"]) {
        return;
    }
    let folder = Folder::new();
    with_operation(&folder, "redis", "halt = { tcp = 6379, say = 'SHUTDOWN' }");
    folder.write("steps.toml", "step = [{ at = '300ms', fault = 'maintenance:halt' }]");
    let said = folder.squall_finds("test -t own.toml --schedule steps.toml --time-limit 1s").code(1);
    assert!(said.stdout.contains("redis on n1 exited"), "{said:#?}");
}

#[test]
fn an_operation_that_the_target_lacks_is_refused_before_the_run() {
    let folder = Folder::new();
    refused(&folder, "test -t refkv -n maintenance", &["no maintenance operations", "[maintenance]"]);
    refused(&folder, "test -t etcd -n maintenance:compakt@all", &["did you mean `compact`?"]);
}
