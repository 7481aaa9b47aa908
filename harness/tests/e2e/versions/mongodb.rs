//! The target `mongodb` and its driver.

use squall_checkers::Type;

use super::newest_or_skip;
use crate::servers::Server;
use crate::squall::Folder;

/// Cuts the primary off for longer than an election takes, and then kills its successor.
const FAULTS: &str = "step = [
    { at = '1s', for = '7s', fault = 'partition:primaries' },
    { at = '10s', for = '1s', fault = 'kill:primaries' },
]";

#[test]
fn majority_concerns_hold_under_a_partition_and_a_kill() {
    let Some(programs) = newest_or_skip(&["mongodb/bin"]) else { return };
    for workload in ["register", "set", "append"] {
        let folder = Folder::new();
        folder.write("faults.toml", FAULTS);
        let command =
            format!("test -t mongodb -w {workload} {programs} --schedule faults.toml --time-limit 16s");
        let said = folder.squall_with_faults(&command, &["partition", "kill"]).code(0);
        assert!(folder.run().confirms(&["partition", "kill"]), "{said:#?}");
        assert!(said.line("server").starts_with("version "));
    }
}

#[test]
fn weak_concerns_lose_writes_and_read_stale_values() {
    let Some(programs) = newest_or_skip(&["mongodb/bin"]) else { return };
    for (flags, anomalies) in [
        ("-w set -o write-concern=1", ["lost-write"].as_slice()),
        ("-o read-concern=local -o reads-from=any", &["stale-read", "nonlinearizable"]),
    ] {
        let folder = Folder::new();
        folder.write("faults.toml", FAULTS);
        let command = format!("test -t mongodb {flags} {programs} --schedule faults.toml --time-limit 16s");
        let said = folder.squall_finds_race(&command);
        assert!(anomalies.iter().any(|kind| folder.run().holds("verdict.json", kind)), "{said:#?}");
    }
}

#[test]
fn each_maintenance_operation_succeeds_beside_transactions() {
    let Some(programs) = newest_or_skip(&["mongodb/bin"]) else { return };
    let (folder, operations) = (Folder::new(), ["compact", "validate", "fsync", "step-down"]);
    let step =
        |(name, at)| format!("{{ at = '{at}s', every = '8s', for = '1s', fault = 'maintenance:{name}' }},");
    folder
        .write("steps.toml", format!("step = [{}]", String::from_iter(operations.iter().zip(1..).map(step))));
    let all_succeeded = || {
        let journal = folder.run().text("faults.jsonl");
        operations
            .iter()
            .all(|name| (1..=3).any(|id| journal.contains(&format!("{name} on n{id} succeeded"))))
    };
    let command = format!("test -t mongodb -w rw-register {programs} --schedule steps.toml --time-limit 7s");
    let said = folder.squall_until(&command, |_| all_succeeded()).code(0);
    assert!(all_succeeded(), "{said:#?}\n{:#?}", folder.run().faults());
}

#[test]
fn a_server_that_requires_a_password_is_tested_where_it_runs() {
    let Some(programs) = newest_or_skip(&["mongodb/bin"]) else { return };
    let (folder, mongod) = (Folder::new(), format!("{}/mongod", programs.split_once('=').unwrap().1));
    let command = format!("{mongod} --auth --dbpath . --bind_ip 127.0.0.1 --port PORT --nounixsocket");
    let server = Server::start(&folder, &command);
    let running = format!("--running 127.0.0.1:{}", server.port);
    // The server lets a client on its own machine create the first user.
    let create = r#"{"createUser": "a,b", "pwd": "open-sesame", "roles": ["root"]}"#;
    let head = "process = [{ name = 'a', argv = ['a'] }]\nclient.driver = 'mongodb'";
    folder.write("first-user.toml", format!("{head}\nready = {{ tcp = 27017, mongodb = '{create}' }}"));
    let said = folder.squall(&format!("test -t first-user.toml {running} --time-limit 1s")).code(4);
    assert!(said.stderr.contains("requires authentication"), "{said:#?}");

    folder.write("right", "open-sesame");
    folder.write("wrong", "abracadabra");
    let login = format!("{running} -o user=a,b -o password-file");
    let command = format!("test -t mongodb -w set -o read-concern=local --time-limit 1s {login}=right");
    let said = folder.squall(&command).code(0);
    assert!(folder.latest().history().iter().any(|op| op.f() == "add" && op.kind() == Type::Ok));
    assert!(!said.stdout.contains("still on") && !said.stderr.contains("still on"), "{said:#?}");
    let said = folder.squall(&format!("client mongodb {login}=wrong"));
    assert!(said.code != 0 && said.stderr.contains("18 Authentication failed"), "{said:#?}");
}
