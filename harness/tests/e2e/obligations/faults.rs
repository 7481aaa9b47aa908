//! Each fault that the user names must be in force, and for as long as the schedule says.

use squall_checkers::history::faults;
use squall_testkit::has;

use super::{SHELF, TEST, shelf};
use crate::squall::Folder;

#[test]
fn a_fault_whose_event_never_comes_is_named_with_the_nearest_that_came() {
    if !has(&["python3"]) {
        return;
    }
    let folder = shelf("load = [{ name = 'order', url = 'http://{ip}:8080/order' }]");
    let (waits, pause) =
        ("{ when = 'log:shelf is opn', fault = 'kill' }", "{ for = '100ms', fault = 'pause' }");
    for (schedule, code) in [
        (format!("step = [{waits}]"), 2),
        (format!("step = [{waits}, {pause}]"), 2),
        (format!("unavailable = 'skip'\nstep = [{waits}]"), 2),
        (format!("unavailable = 'skip'\nstep = [{waits}, {pause}]"), 0),
    ] {
        folder.write("faults.toml", schedule);
        let said = folder.squall(&format!("{TEST} --schedule faults.toml")).code(code);
        assert_eq!(said.stdout.contains("texts seen: `shelf is open`"), code == 2, "{said:#?}");
        folder
            .squall_once(&format!("check {}", folder.latest().path("history.jsonl.zst").display()))
            .code(code);
    }
}

/// Regression: a probe that took more than 250 ms never showed a leader.
#[test]
fn a_slow_probe_shows_the_leader() {
    if !has(&["python3"]) {
        return;
    }
    let (folder, more) = (
        shelf(""),
        "load = [{ name = 'order', url = 'http://{ip}:8080/order' }]\nprimaries.run = ['sleep', '0.4']",
    );
    folder.write("shelf.toml", format!("nodes = 2{SHELF}{more}"));
    folder.write("faults.toml", "step = [{ for = '100ms', fault = 'pause' }]");
    let has_leader = || folder.latest().path("leaders.jsonl").exists();
    folder.squall_until(&format!("{TEST} --schedule faults.toml"), |_| has_leader()).code(0);
    assert!(folder.latest().holds("roles.jsonl", "true"));
}

/// Each node has a second server, which checks its file when it starts.
const TWO_SERVERS: &str = r#"nodes = 3
load = [{ name = 'order', url = 'http://{ip}:8080/order' }]
ready.tcp = 8080
settled.each.tcp = 8081
[[process]]
name = 'first'
argv = ['python3', '{folder}/shelf.py', '{ip}', '8080', 'none']
[[process]]
name = 'second'
init = ['sh', '-c', 'seq 999 > numbers']
argv = ['sh', '-c', 'seq 999 | cmp - numbers && exec python3 {folder}/shelf.py {ip} 8081 none']
"#;

/// Regression: a hunt accused Redis Cluster of not settling, after one of a node's two servers had refused its log.
#[test]
fn damage_excuses_a_node_on_which_only_one_process_refuses_to_start() {
    if !has(&["python3"]) {
        return;
    }
    let folder = shelf("");
    folder.write("shelf.toml", TWO_SERVERS);
    folder.write(
        "faults.toml",
        "step = [{ at = '500ms', for = '100ms', fault = 'files:flip=8+file=numbers@n3' },
                 { at = '800ms', for = '100ms', fault = 'kill@n3' }]",
    );
    folder
        .squall_with_faults(
            &format!("{TEST} --schedule faults.toml --recover-within 15s"),
            &["files", "kill"],
        )
        .code(0)
        .says("could not start again (its files were damaged)");
}

/// Logs the round trips from the first node to the other two, as two digits in tenths of a second.
const PINGS: &str = "import socket, sys, time
listener = socket.create_server(('', 9000), backlog=4000)
while time.sleep(0.1) or True:
    trips = []
    for node in (2, 3) if sys.argv[1] == 'n1' else ():
        began = time.monotonic()
        socket.socket().connect_ex((f'n{node}', 9000))
        trips.append(str(int((time.monotonic() - began) * 10)))
    print(''.join(trips), flush=True)";

/// Regression: a second packet fault ended the first, and the run said "all confirmed".
#[test]
fn overlapping_packet_faults_add_up_and_each_ends_at_its_own_time() {
    if !has(&["python3"]) || !cfg!(target_arch = "x86_64") {
        return;
    }
    let folder = Folder::new();
    folder.write("pings.py", PINGS);
    folder.write(
        "pings.toml",
        "nodes = 3\nrule = [{ name = 'idle', run = 'true' }]
        process = [{ name = 'pings', argv = ['python3', '{folder}/pings.py', '{node}'] }]",
    );
    let steps = [(1, 8, "n2"), (3, 8, "n3"), (5, 2, "n2")].map(|(at, time, to)| {
        format!("[[step]]\nat = '{at}s'\nfor = '{time}s'\nfault = 'packets:delay=110ms@n1>{to}'\n")
    });
    folder.write("faults.toml", steps.concat());
    for flag in ["--network switch", "--deterministic --seed 1"] {
        folder.squall(&format!("test -t pings.toml --schedule faults.toml --time-limit 13s {flag}")).code(0);
        let (all, log) = (faults(&folder.latest().faults(), 0), folder.latest().text("nodes/n1/pings.log"));
        assert!(all.iter().all(|fault| fault.confirmed) && all[2].end_ns < all[0].end_ns, "{all:#?}");
        let mut lines = log.lines();
        for delays in ["10", "11", "21", "11", "01", "00"] {
            assert!(lines.any(|line| line == delays), "{flag}: no {delays} in {log}");
        }
    }
}

#[test]
fn a_fault_that_another_replaces_gets_a_warning() {
    let folder = Folder::new();
    folder.write(
        "faults.toml",
        "step = [{ fault = 'partition:n1' }, { at = '500ms', fault = 'partition:reset@n2' }]",
    );
    folder
        .squall("test --schedule faults.toml --time-limit 3s")
        .code(0)
        .says("1 fault of the kind partition ended early");
}
