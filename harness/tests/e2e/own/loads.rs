//! `[[load]]`: any command as the load of a run.

use squall_checkers::Type;

use crate::squall::Folder;

/// A folder with a target whose nodes only sleep, and which has this load.
fn with_load(keys: &str) -> Folder {
    let folder = Folder::new();
    let process =
        "nodes = 2\nprocess = [{ name = 'db', argv = ['sleep', '600'], env = { OWN = 'of-{node}' } }]";
    let rule = "rule = [{ name = 'holds', run = ['true'] }]";
    folder.write("db.toml", format!("{process}\n{rule}\n[[load]]\nname = 'bench'\n{keys}"));
    folder
}

const TEST: &str = "test -t db.toml --time-limit 3s --deterministic --seed 1";

#[test]
fn a_load_is_repeated_with_the_addresses_of_the_nodes() {
    let folder = with_load("run = 'echo {ip} $SQUALL_IP_N1; sleep 0.1'\ncopies = 3");
    folder.squall(TEST).code(0);
    let run = folder.latest();
    assert!(run.history().iter().filter(|it| it.f() == "bench" && it.kind() == Type::Ok).count() > 30);
    assert!(run.holds("nodes/n2/client-load.log", "bench: 10.92.0.2 10.92.0.1"));
}

#[test]
fn a_load_inside_a_node_is_killed_at_the_end() {
    let folder = with_load("run = 'echo $OWN in $PWD; sleep 600'\nin = 'db'");
    folder.squall(&format!("{TEST} --accept load:bench")).code(0);
    let run = folder.latest();
    let ends = Vec::from_iter(run.history().iter().filter_map(|it| Some(it.error()?.to_owned())));
    assert_eq!(ends, ["killed at the end of the run"]);
    assert!(["n1", "n2"].iter().any(|node| {
        run.holds(&format!("nodes/{node}/test-commands.log"), &format!("bench: of-{node} in /run/data"))
    }));
}

#[test]
fn a_failing_load_is_a_finding_only_if_it_must_succeed() {
    let fails_later = "run = 'sleep 0.1; mkdir $SQUALL_DATA/once'\nin = 'db'";
    with_load(fails_later).squall_once(TEST).code(2).says("as if it had used something up");
    let said = with_load(&format!("{fails_later}\nmust-succeed = true")).squall(TEST).code(1);
    assert!(said.stdout.contains("bench exits with 0") && said.stdout.contains("File exists"), "{said:?}");
}

#[test]
fn a_load_that_never_succeeds_makes_the_verdict_unknown() {
    for (run, why) in [
        ("['no-such-program']", "cannot be started"),
        ("'no-such-program --flag'", "cannot be started"),
        ("'echo wrong password; exit 3'", "never succeeded"),
    ] {
        let folder = with_load(&format!("run = {run}"));
        folder.squall_once(TEST).code(2);
        assert!(folder.latest().verdict().to_string().contains(why), "{run}");
    }
}

#[test]
fn a_load_is_endless_only_if_it_keeps_running_after_the_faults() {
    let (fails, endless) = ((2, "never succeeded"), (2, "ran until it was killed"));
    for (run, within, (code, why)) in [
        ("mkdir a && sleep 600; exit 3", "8s", fails),
        ("mkdir a && exit 3; mkdir b && sleep 600; exit 3", "8s", fails),
        ("mkdir a && exit 3; mkdir b && sleep 600; mkdir c && sleep 2; exit 3", "8s", fails),
        ("sleep 1.5; exit 3", "1s", fails),
        ("sleep 600", "8s", endless),
        ("for n in $(seq 12); do mkdir $n && exit 3; done; sleep 600", "8s", endless),
    ] {
        let folder = with_load(&format!("run = '{run}'"));
        folder.write("pause.toml", "step = [{ at = '1s', for = '1s', fault = 'pause@n1' }]");
        let said = folder.squall_once(&format!("{TEST} --schedule pause.toml --recover-within {within}"));
        assert!(said.code == code && said.stdout.contains(why), "{run}: {said:?}");
    }
}

#[test]
fn the_time_limit_ends_loads_that_occupy_all_threads() {
    let folder = with_load("run = 'sleep 600'\ncopies = 2");
    folder.write("pause.toml", "step = [{ at = '1s', for = '1s', fault = 'pause@n1' }]");
    for flags in ["", "--schedule pause.toml", "--replay latest"] {
        folder.squall(&format!("{TEST} -c 2 --accept load:bench {flags}")).code(0);
        let history = folder.latest().history();
        let killed = history.iter().filter(|it| it.error() == Some("killed at the end of the run"));
        assert_eq!(killed.count(), 2, "{flags}");
    }
}
