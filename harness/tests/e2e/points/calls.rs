//! Faults at single calls between real processes, and the hunt that finds them.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use squall_checkers::history::{RuleTotals, Standing};
use squall_nemeses::CallAct;
use squall_results::hunt::{Cause, Hunt, HuntRun, Outcome};
use squall_results::{Run, Store};
use squall_testkit::has;

use super::{hits, json_lines, points};
use crate::commands::files::fits;
use crate::squall::{Folder, RunDir, SQUALL, ended};
use crate::sshd::{Machines, in_namespaces};

const TEST: &str = r#"
from squall import action, always, run

@action
def pay(t):
    t.http("POST", "CALLED:7000/pay", t.unique())

@always(every="300ms")
def nobody_is_charged_twice(t):
    for order, times in t.http("GET", "ledger:7000/charges").body.items():
        assert times == 1, f"order {order} was charged twice"

run()
"#;

/// For each act, the outcome that the caller sees, and whether the request takes effect.
const EXPECTED: [(&str, &str, bool); 12] = [
    ("lose-reply", "reset", true),
    ("lose-reply+silent", "time-out", true),
    ("lose-request", "reset", false),
    ("lose-request+silent", "time-out", false),
    ("lose-request+forever", "time-out", false),
    ("delay-reply", "late reply", true),
    ("error", "503", false),
    ("error-after", "503", true),
    ("kill-before", "none", false),
    ("kill-after", "none", true),
    ("pause-before", "late request", true),
    ("pause-after", "late reply", true),
];

/// A folder with a target of two nodes: `ledger`, and one that runs this program of `services.py`.
fn services(caller: &[&str], called_by_clients: &str) -> Folder {
    let folder = Folder::new();
    folder.write("services.py", include_str!("services.py"));
    folder.write("test.py", TEST.replace("CALLED", called_by_clients));
    let process = |node: usize, words: &[&str]| {
        let argv = [&["python3", "{folder}/services.py"], words].concat();
        format!("[[process]]\nname = '{}'\non = [{node}]\nargv = {argv:?}\n", words[0])
    };
    let main = "nodes = 2\ntest = 'test.py'\nready = { tcp = 7000 }\n";
    folder.write("app.toml", format!("{main}{}{}", process(1, &["ledger"]), process(2, caller)));
    folder
}

fn path(act: &str) -> String {
    act.replace('+', "-")
}

/// A folder whose schedule has each act at a call of its own.
fn every_act() -> Folder {
    // A POST is not delivered twice: see `libraries`.
    assert!(
        CallAct::all()
            .map(|act| act.to_string())
            .filter(|act| act != "duplicate")
            .eq(EXPECTED.map(|(act, ..)| act))
    );
    let paths = EXPECTED.map(|(act, ..)| path(act));
    let folder =
        services(&Vec::from_iter(["probe"].into_iter().chain(paths.iter().map(|it| &**it))), "ledger");
    let step = |(act, ..): (&str, _, _)| {
        format!("[[step]]\nfault = 'call:{act}@probe>ledger POST /{}'\nfor = '700ms'\n", path(act))
    };
    folder.write("acts.toml", EXPECTED.map(step).concat());
    folder
}

#[track_caller]
fn assert_every_act_had_its_effect(run: &RunDir) {
    let (probe, ledger) = (json_lines(run, "probe"), json_lines(run, "ledger"));
    for (act, outcome, takes_effect) in EXPECTED {
        let names = probe.iter().filter_map(|line| line["began"].as_str());
        let seen = names.filter(|name| name.starts_with(&format!("{} ", path(act)))).map(|name| {
            let end = probe.iter().find(|line| line["ended"] == name);
            let is_applied = ledger.iter().any(|line| line["applied"] == name);
            (end.and_then(|line| line["outcome"].as_str()).unwrap_or("none"), is_applied)
        });
        let seen = Vec::from_iter(seen);
        assert!(seen.contains(&(outcome, takes_effect)) && seen.contains(&("200", true)), "{act}: {seen:?}");
    }
    assert!(run.confirms(&["call", "kill", "pause"]) && run.open_faults().is_empty());
    assert!(run.holds("faults.jsonl", "a caller gave up after"), "{:#?}", run.faults());
}

const EVERY_ACT: &str = "test -t app.toml --rate 5 --time-limit 9s --schedule acts.toml";

#[test]
fn each_fault_at_a_call_has_its_effect_also_for_an_ordinary_user() {
    if !has(&["python3"]) {
        return;
    }
    let folder = every_act();
    let (squall, has_all) = (folder.own_squall(), |_: &_| hits(&folder.latest()).len() == EXPECTED.len());
    folder
        .repeated(EVERY_ACT, has_all, |args| ended(folder.unprivileged(&squall).args(args.split(' '))))
        .code(0);
    let run = folder.latest();
    assert_every_act_had_its_effect(&run);
    let points = Vec::from_iter(points(&run).into_iter().filter(|point| !point.key.starts_with("test>")));
    assert!(points.len() == EXPECTED.len() && points.iter().all(|point| point.hits == 1), "{points:#?}");
    fits("points.json", &[run.text("points.json").parse().unwrap()]);
    fits("faults.jsonl", &Vec::from_iter(run.text("faults.jsonl").lines().map(|line| line.parse().unwrap())));
    let calls = Run::at(run.path("")).calls().unwrap();
    for (_, hit) in hits(&run) {
        let call = calls.iter().find(|call| call.arm == Some(hit.arm)).unwrap();
        assert_eq!(format!("{}>{} {}", call.from, call.to, call.name), hit.file);
    }
}

#[test]
fn each_fault_at_a_call_has_its_effect_on_machines_reached_by_ssh() {
    if !has(&["python3"]) || !squall_testkit::runs_long_tests() {
        return;
    }
    in_namespaces("points::calls::each_fault_at_a_call_has_its_effect_on_machines_reached_by_ssh", || {
        let mut machines = Machines::start(2);
        machines.folder = every_act();
        let folder = &machines.folder;
        for (file, name, address) in [
            ("services.py", "(\"ledger\"", "(\"10.93.0.1\""),
            ("test.py", "ledger:", "10.93.0.1:"),
            ("acts.toml", "probe>ledger", "10.93.0.2>10.93.0.1"),
        ] {
            folder.write(
                file,
                std::fs::read_to_string(folder.path().join(file)).unwrap().replace(name, address),
            );
        }
        let has_all = |_: &_| hits(&folder.latest()).len() == EXPECTED.len();
        folder.repeated(EVERY_ACT, has_all, |args| ended(&mut machines.command(args))).code(0);
        assert_every_act_had_its_effect(&folder.latest());
        machines.until_clean();
    });
}

#[test]
fn a_body_of_a_gigabyte_streams_through_and_its_reply_can_be_lost() {
    if !has(&["python3"]) {
        return;
    }
    let folder = services(&["upload"], "upload");
    folder.write("lose.toml", "[[step]]\nfault = 'call:lose-reply@upload>ledger PUT'\nfor = '1ms'");
    folder
        .squall_with_faults(
            "test -t app.toml -c 1 --rate 1 --op-timeout 1m --time-limit 6s --schedule lose.toml",
            &["call"],
        )
        .code(0);
    let [sent, received] = ["upload", "ledger"].map(|name| json_lines(&folder.latest(), name).remove(0));
    assert_eq!([&sent["crc"], &sent["outcome"]], [&received["crc"], &"reset".into()]);
    assert!(sent["agent_kib"].as_u64().unwrap() < 100_000, "{sent}");
}

#[test]
#[cfg(target_arch = "x86_64")]
fn a_deterministic_run_has_the_same_effects_and_repeats_them() {
    if !has(&["python3"]) {
        return;
    }
    let folder = every_act();
    let hashes = [(); 2].map(|()| {
        let _ = std::fs::remove_dir_all(folder.results());
        folder.squall_once(&format!("{EVERY_ACT} --deterministic --seed 1")).code(0);
        assert_every_act_had_its_effect(&folder.run());
        folder.run().config()["deterministic"]["hash"].to_string()
    });
    assert_eq!(hashes[0], hashes[1]);
}

#[test]
fn a_lost_reply_in_a_list_finds_a_retry_and_a_replay_finds_it_again() {
    if !has(&["python3"]) {
        return;
    }
    let folder = services(&["front"], "front");
    let test = "test -t app.toml --rate 20 --time-limit 2s --interval 200ms";
    folder.squall_with_faults(&format!("{test} -n call:lose-request@front>ledger"), &["call"]).code(0);
    let found = folder.squall_finds(&format!("{test} -n call:lose-reply@front>ledger"));
    let words = Vec::from_iter(found.stdout.split_whitespace()).join(" ");
    assert!(words.contains("after the reply to `POST /charges` from ledger to front was lost"), "{found:#?}");
    let stored: Value = folder.latest().text("points.json").parse().unwrap();
    let trace = &stored["traces"][0]["failed"];
    let is_charge = |step: &&Value| {
        step["name"] == "POST /charges" && step["request"].to_string().contains(&trace["number"].to_string())
    };
    assert!(trace["steps"].as_array().unwrap().iter().filter(is_charge).count() >= 2, "{stored:#}");
    fits("points.json", &[stored]);
    folder.squall_finds("test --replay latest --time-limit 2s");
    assert_eq!(hits(&folder.latest())[0].1.key, "reply:front>ledger POST /charges");
    let said = folder.squall(&format!("{test} -n call@front>leger")).code(254);
    assert!(said.stderr.contains("did you mean `ledger`?"), "{said:#?}");
}

#[test]
fn the_calls_of_the_test_fail_only_if_a_pattern_names_it() {
    if !has(&["python3"]) {
        return;
    }
    let folder = services(&["front"], "front");
    let test = "test -t app.toml --rate 20 --time-limit 2s --interval 200ms -n call:error@";
    for args in [format!("{test}test>front"), "test --replay latest --time-limit 2s".to_owned()] {
        folder.squall_with_faults(&args, &["call"]).code(0);
        let run = folder.latest();
        assert_eq!(hits(&run)[0].1.key, "test>front POST /pay");
        assert!(run.history().iter().any(|op| op.error().is_some_and(|error| error.contains("503"))));
    }
    folder.squall_once(&format!("{test}*>front")).code(2);
    let said = folder.squall("test -t app.toml -n call:kill-before@test>front").code(254);
    assert!(said.stderr.contains("the test itself"), "{said:#?}");
}

#[test]
fn the_calls_of_a_spared_node_are_those_of_the_test() {
    if !has(&["python3"]) {
        return;
    }
    let folder = services(&["probe", "error"], "ledger");
    let target = std::fs::read_to_string(folder.path().join("app.toml")).unwrap();
    folder.write("app.toml", format!("spared-nodes = [2]\n{target}"));
    folder.write("acts.toml", "[[step]]\nfault = 'call:error@test>ledger POST /error'\nfor = '10ms'");
    folder.squall_with_faults("test -t app.toml --time-limit 2s --schedule acts.toml", &["call"]).code(0);
    assert!(json_lines(&folder.latest(), "probe").iter().any(|line| line["outcome"] == "503"));
}

#[test]
fn a_hunt_sweeps_the_calls_and_names_the_one_fault() {
    if !has(&["python3"]) {
        return;
    }
    let folder = services(&["front"], "front");
    // The ledger keeps its charges only in memory, and a reset of any connection makes the front retry.
    let said =
        folder.squall_once("hunt -t app.toml --for 8m --without kill,partition,packets --json").code(1);
    let hunt = said.json();
    let title = hunt["findings"][0]["title"].as_str().unwrap_or_default();
    assert!(title.contains("the reply to `POST /charges` from ledger to front was lost"), "{hunt:#}");
    let kinds = &hunt["coverage"]["kinds of run"];
    assert!(kinds["single calls"]["tried"].as_u64() > Some(0), "{hunt:#}");
    assert_eq!(kinds["calibration"]["tried"], 1, "the survey, but no failover: {hunt:#}");
    assert_eq!(hunt["findings"][0]["calls"]["cause"]["suspicion"], "in-trace", "{hunt:#}");
}

#[test]
fn a_schedule_can_spare_the_retry_of_a_call_that_has_had_a_fault() {
    if !has(&["python3"]) {
        return;
    }
    let folder = services(&["front"], "front");
    let steps = "[[step]]\nfault = 'call:lose-reply@front>ledger'\nfor = '1ms'\n".repeat(2);
    for (is_once, expected) in [(false, 1), (true, 2)] {
        folder.write("two.toml", format!("once-per-action = {is_once}\n{steps}"));
        let has_both = |_: &_| hits(&folder.latest()).len() == 2;
        let args = "test -t app.toml -c 1 --rate 10 --time-limit 2s --schedule two.toml --keep-going";
        folder.repeated(args, has_both, |args| folder.squall_once(args)).code(1);
        let calls = Run::at(folder.latest().path("")).calls().unwrap();
        let last = calls.iter().rposition(|call| call.arm.is_some()).unwrap();
        assert_eq!(
            calls[..last].iter().filter(|call| call.name == "POST /pay").count(),
            expected,
            "{calls:#?}"
        );
    }
}

#[test]
fn a_hunt_waits_for_a_slow_action_and_names_one_that_never_succeeds() {
    if !has(&["python3"]) {
        return;
    }
    let folder = services(&["front"], "front");
    let more = "import time\n@action\ndef export(t):\n    time.sleep(2.2)\n\
                @action\ndef refund(t):\n    t.http('GET', 'front:1/')\nrun()";
    folder.write("test.py", TEST.replace("CALLED", "front").replace("run()", more));
    let hunt = folder
        .squall_once("hunt -t app.toml --for 8m --trials 0 --strategies single-calls --json")
        .code(1)
        .json();
    assert!(hunt["warnings"].to_string().contains("the hunt left out refund, since"), "{hunt:#}");
}

#[test]
fn the_sweep_takes_over_the_stack_of_the_survey_and_a_trial_starts_its_own() {
    if !has(&["python3"]) {
        return;
    }
    let folder = services(&["front"], "front");
    let test = TEST.replace("CALLED", "front").replace("always, run", "always, run, setup");
    folder.write("test.py", test.replace("run()", "@setup\ndef greet(t):\n    print('greeting')\nrun()"));
    folder.squall_once("hunt -t app.toml --for 8m -j 1 --keep-runs --strategies single-calls").code(1);
    let store = Store::open(folder.latest().path(".."));
    let hunt = store.hunts(|_| true).next().unwrap();
    let [survey, sweep, .., trial] = &hunt.runs[..] else { panic!("{:#?}", hunt.runs) };
    assert!(trial.trial && sweep.cpu_s > Some(0.0));
    let runs = [survey, sweep, trial].map(|run| Run::at(store.dir().join(&run.id)));
    assert_eq!(runs.each_ref().map(|run| run.config().unwrap().earlier_faults()), [None, Some(0), None]);
    let log = |at: usize, name| std::fs::read_to_string(runs[at].dir().join("nodes/n1").join(name)).unwrap();
    let later = log(1, "ledger.log").strip_prefix(&log(0, "ledger.log")).unwrap().to_owned();
    assert!(later.contains("applied") && !later.contains("100001"), "no number is used again: {later}");
    assert_eq!(log(1, "client-test.log"), "greeting\n");
    let paid = runs[1].points().unwrap().into_iter().find(|point| point.key.ends_with("POST /pay")).unwrap();
    assert!(paid.while_running <= sweep.ops, "the calls of the survey do not count");
    let mut names = std::fs::read_dir(store.dir()).unwrap().map(|entry| entry.unwrap().file_name());
    assert!(names.all(|name| !name.to_string_lossy().starts_with(".warm")));
}

#[test]
fn trials_repeat_the_load_of_a_warm_stack_if_the_bug_needs_it() {
    if !has(&["python3"]) {
        return;
    }
    let folder = services(&["front"], "front");
    // A run on a fresh stack has 120 orders.
    let test = TEST.replace("CALLED", "front");
    folder.write("test.py", test.replace("times == 1,", "times == 1 or int(order) < 100130,"));
    let args = "hunt -t app.toml --for 8m -j 1 --rate 20 --time-limit 6s --strategies single-calls";
    folder.squall_once(args).code(1);
    let store = Store::open(folder.latest().path(".."));
    let hunt = store.hunts(|_| true).next().unwrap();
    let inquiry = &hunt.header.inquiries[0];
    let (smallest, _) = hunt.sighted(&inquiry.smallest).unwrap();
    assert!(smallest.trial && inquiry.is_established && inquiry.trials > 4, "{inquiry:#?}");
    assert_eq!(hunt.kept(smallest).unwrap().config().unwrap().earlier_faults(), None);
}

/// Regression: the hunt reported that the application had not recovered.
#[test]
fn a_supply_that_runs_out_only_on_a_warm_stack_is_no_finding() {
    if !has(&["python3"]) {
        return;
    }
    let folder = services(&["front"], "front");
    // The supply ends a second after the stack's first run. The rule ends the hunt on the next stack.
    let test = r#"
import os, time
from squall import Failed, action, eventually, run
ends, is_first = [float("inf")], not os.path.exists("sold-out")

@action
def pay(t):
    if time.time() > min(ends):
        open("sold-out", "w").close()
        raise Failed("sold out")
    t.http("POST", "front:7000/pay", t.unique())

@eventually(within="1s")
def this_is_the_first_stack(t):
    ends.append(time.time() + 1)
    assert is_first

run()
"#;
    folder.write("test.py", test);
    let args =
        "hunt -t app.toml --for 8m -j 1 --trials 0 --recover-within 3s --strategies single-calls --json";
    let hunt = folder.squall_once(args).code(1).json();
    assert!(!hunt["findings"].to_string().contains("not-recovered"), "{hunt:#}");
    assert!(hunt["doubts"].to_string().contains("no fresh stack has confirmed it"), "{hunt:#}");
}

#[test]
fn a_run_yields_two_causes_although_its_rule_names_only_one_action() {
    if !has(&["python3"]) {
        return;
    }
    let folder = services(&["chain"], "chain");
    let test = r#"
from squall import action, eventually, run
paid = []

@action
def pay(t):
    order = t.unique()
    t.http("POST", "chain:7000/pay", order)
    paid.append(order)

@eventually(within="1s")
def everybody_is_charged(t):
    orders, charges = list(paid), t.http("GET", "ledger:7000/charges").body
    for order in orders:
        assert str(order) in charges, f"order {order} was not charged"

run()
"#;
    folder.write("test.py", test);
    hunt_until(&folder, "--keep-going --strategies single-calls --without kill", |hunt| {
        let established = Vec::from_iter(hunt.header.inquiries.iter().filter(|it| it.is_established));
        established.iter().any(|a| established.iter().any(|b| a.origin == b.origin && a.faults != b.faults))
    });
}

#[test]
fn a_lost_item_is_traced_to_the_kill_of_the_service_that_had_just_taken_it() {
    if !has(&["python3"]) {
        return;
    }
    let folder = services(&["front"], "front");
    let test = r#"
from squall import action, eventually, run
paid = []

@action
def pay(t):
    order = t.unique()
    if t.http("POST", "front:7000/pay", order).status == 200:
        paid.append(order)

@eventually(within="1s")
def everybody_is_charged(t):
    orders, charges = paid[::-1], t.http("GET", "ledger:7000/charges").body
    for order in orders:
        assert str(order) in charges, f"order {order} was not charged"

run()
"#;
    folder.write("test.py", test);
    let steps =
        "[{ at = '3s', for = '1ms', fault = 'kill@ledger' }, { at = '6s', for = '200ms', fault = 'pause' }]";
    folder.write("two.toml", format!("points = 'calls'\nstep = {steps}"));
    let args = "test -t app.toml -c 2 --rate 100 --time-limit 7s --schedule two.toml";
    folder.squall_with_faults(args, &["kill", "pause"]).code(1);
    let run = folder.latest();
    fits("run.toml", &[serde_json::to_value(run.config()).unwrap()]);
    let causes = Cause::of_run(&Run::at(run.path("")).load().unwrap());
    assert_eq!(causes[0].guess(), ["kill"]);
    assert_eq!(causes[0].culprit.as_ref().unwrap().traced_nodes, ["ledger"]);
}

#[test]
fn a_failed_recovery_is_traced_to_the_fault_at_which_the_failures_began() {
    if !has(&["python3"]) {
        return;
    }
    let folder = services(&["locker"], "locker");
    let steps = [(1, "reservations"), (4, "charges"), (6, "reservations")].map(|(at, path)| {
        format!("[[step]]\nat = '{at}s'\nfor = '1ms'\nfault = 'call:lose-reply@locker>ledger POST /{path}'\n")
    });
    folder.write("three.toml", steps.concat());
    let args = "test -t app.toml -c 1 --rate 20 --time-limit 7s --recover-within 3s --schedule three.toml";
    folder.squall_with_faults(args, &["call"]).code(1);
    let causes = Cause::of_run(&Run::at(folder.latest().path("")).load().unwrap());
    let first = causes[0].chief_suspects().min_by_key(|fault| fault.rank).unwrap();
    assert_eq!((&*causes[0].kind, &*first.call), ("not-recovered", "locker>ledger POST /charges"));
    let report = std::fs::read_to_string(folder.latest().path("report.html")).unwrap();
    assert!(report.contains("the first of those that kept failing"));
}

/// The rules that break in such a trial follow from the failed recovery, and need no trials of their own.
#[test]
fn the_trials_of_a_failed_recovery_check_the_rules_too() {
    if !has(&["python3"]) {
        return;
    }
    let folder = services(&["locker"], "locker");
    let rule = "from squall import eventually\n@eventually(within='1s')\ndef is_reached(t): pass\nrun()";
    folder.write("test.py", TEST.replace("CALLED", "locker").replace("run()", rule));
    folder.write(
        "one.toml",
        "step = [{ at = '1s', for = '1ms', fault = 'call:lose-reply@locker>ledger POST /charges' }]",
    );
    let flags =
        "--keep-going --keep-runs -c 1 --rate 20 --time-limit 3s --recover-within 2s --schedule one.toml";
    let hunt = hunt_until(&folder, flags, |hunt| hunt.header.inquiries.iter().any(|it| it.hits > 0));
    let has_waited = |is_trial: bool| {
        let run = hunt.runs.iter().find(|run| run.trial == is_trial && !run.causes.is_empty()).unwrap();
        let verdict = hunt.kept(run).unwrap().load().unwrap().verdict.unwrap();
        RuleTotals::in_verdict(&verdict)
            .iter()
            .any(|it| it.rule.name == "is reached" && it.standing() == Standing::Held)
    };
    assert_eq!([false, true].map(has_waited), [true, true]);
}

#[test]
fn the_runs_after_the_survey_are_long_enough_to_judge_a_slow_action() {
    if !has(&["python3"]) {
        return;
    }
    let folder = services(&["front"], "front");
    let test =
        "import time\nfrom squall import action, run\n@action\ndef export(t):\n    time.sleep(1.5)\nrun()";
    folder.write("test.py", test);
    let runs = hunt_until(&folder, "--strategies full-load", |hunt| hunt.runs.len() > 1).runs;
    assert_eq!([runs[0].outcome, runs[1].outcome], [Outcome::Unknown, Outcome::Valid], "{runs:#?}");
}

#[test]
fn a_gentle_survey_begins_beside_one_that_is_overdue_and_the_first_to_pass_counts() {
    if !has(&["python3"]) {
        return;
    }
    // The rule holds in only one of two runs, and only if both are active.
    let test = r#"
import pathlib, time
from squall import action, eventually, run

marks = pathlib.Path("MARKS")
own = marks / str(time.time_ns())

@action
def pay(t):
    marks.mkdir(exist_ok=True)
    own.touch()
    t.http("POST", "front:7000/pay", t.unique())

@eventually(within="2m")
def another_run_is_active(t):
    own.touch()
    first, *later = sorted(marks.iterdir())
    assert later and first.stat().st_mtime_ns > int(later[0].name) and (own == first) == FIRST_PASSES

run()
"#;
    for first_passes in ["True", "False"] {
        let folder = services(&["front"], "front");
        let marks = folder.path().join("marks");
        let test = test.replace("MARKS", &marks.to_string_lossy()).replace("FIRST_PASSES", first_passes);
        folder.write("test.py", test);
        // A survey with a given rate is not repeated.
        let mut squall = folder.command(SQUALL);
        squall.env_remove("SQUALL_RATE").args("hunt -t app.toml --for 8m -j 2".split(' '));
        let survey = run_until(squall, &folder, |hunt| !hunt.runs.is_empty()).runs.remove(0);
        assert_eq!(
            (&*survey.strategy, survey.outcome),
            (HuntRun::CALIBRATION, Outcome::Valid),
            "{survey:#?}"
        );
    }
}

/// Hunts with one run at a time, until the stored hunt `is_done`.
fn hunt_until(folder: &Folder, flags: &str, is_done: impl Fn(&Hunt) -> bool) -> Hunt {
    let mut squall = folder.command(SQUALL);
    squall.args(format!("hunt -t app.toml --for 8m -j 1 {flags}").split(' '));
    run_until(squall, folder, is_done)
}

fn run_until(mut hunt: std::process::Command, folder: &Folder, is_done: impl Fn(&Hunt) -> bool) -> Hunt {
    let mut child = hunt.spawn().unwrap();
    let mut done = None;
    while done.is_none() && child.try_wait().unwrap().is_none() {
        std::thread::sleep(std::time::Duration::from_millis(500));
        done = Store::open(folder.results()).hunts(|_| true).find(&is_done);
    }
    if done.is_some() {
        kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGINT).unwrap();
    }
    child.wait().unwrap();
    done.expect("the hunt ended first")
}
