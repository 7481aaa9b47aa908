//! A lack of evidence makes a run unknown, under a name by which the user can accept it.

use squall_checkers::history::faults;
use squall_testkit::has;

use super::{SHELF, TEST, program, shelf};
use crate::squall::Folder;

const ORDERS: &str = "@action\ndef order(t): t.http('GET', ':8080/order')";

const KILL: &str = "{ at = '700ms', for = '100ms', fault = 'kill' }";

/// A folder with the shelf, whose file has these keys, and a test program that orders and has `more`.
fn with_orders(keys: &str, more: &str) -> Folder {
    let folder = shelf(&format!("test = 'test.py'\n{keys}"));
    folder.write("test.py", program(&format!("{ORDERS}\n{more}")));
    folder.write("kill.toml", format!("step = [{KILL}]"));
    folder
}

#[test]
fn errors_without_a_fault_are_a_doubt_until_they_are_accepted_by_name() {
    if !has(&["python3"]) {
        return;
    }
    let test = format!("{TEST} -o flaw=stutters --schedule kill.toml");
    let folder = with_orders("", "");
    let said = folder.squall_once(&format!("{test} --accept errors:other")).code(2);
    said.says("without any fault, the action order had").says("doubt errors:order");
    let history = folder.latest().path("history.jsonl.zst");
    folder.squall_once(&format!("check {}", history.display())).code(2).says("errors:order");
    folder.squall_once(&format!("{test} --accept erors")).code(254).says("did you mean `errors`?");

    let folder = with_orders("accept = ['errors:order']", "");
    folder.squall_once(&test).code(0).says("accepted errors:order");
    folder.squall_once("check latest").code(0);
}

#[test]
fn an_action_that_mostly_fails_since_a_kill_has_not_recovered() {
    if has(&["python3"]) {
        let flags = "--schedule kill.toml -o flaw=limps --rate 200 --recover-within 3s";
        let said =
            with_orders("", "").squall_once(&format!("test -t shelf.toml -c 2 --time-limit 2s {flags}"));
        said.code(1).says("the action order succeeded in").says("before the faults, but only in");
    }
}

#[test]
fn each_step_of_a_schedule_is_owed() {
    let pause = "{ at = '200ms', for = '100ms', fault = 'pause' }";
    for (step, why) in [
        ("{ at = '1h', fault = 'pause' }", "too short for the fault pause #2"),
        ("{ at = '400ms', for = '200ms', fault = 'partition:port=1' }", "partition:port=1 never took effect"),
    ] {
        let folder = Folder::new();
        folder.write("faults.toml", format!("step = [{pause}, {step}]"));
        folder.squall_once("test --nodes 3 --time-limit 1s --schedule faults.toml").code(2).says(why);
    }
}

/// Regression: with this seed the only partition within the time limit cuts a link between two followers.
#[test]
fn a_fault_that_has_met_nothing_is_tried_again_after_the_time_limit() {
    if cfg!(target_arch = "x86_64") {
        let folder = Folder::new();
        let test = "test --nodes 3 --rate 50 --time-limit 2s --interval 1s --deterministic";
        folder.squall_once(&format!("{test} -n partition --seed 16")).code(0);
        let all = faults(&folder.latest().faults(), 0);
        assert!(all.iter().all(|fault| !fault.confirmed || fault.start_ns >= 2_000_000_000), "{all:#?}");
        folder.squall_once(&format!("{test} -n partition:port=1")).code(2).says("never took effect");
    }
}

#[test]
fn the_final_reads_do_not_make_up_for_a_missing_load() {
    let said = Folder::new().squall_once("test -w set --nodes 9 --rate 2 --time-limit 2s").code(2);
    said.says("took effect before the final reads");
}

#[test]
fn a_load_that_never_ends_must_reach_the_system() {
    if !has(&["python3", "bash"]) {
        return;
    }
    for (place, port, code) in
        [("", 8080, 0), ("", 8081, 2), ("in = 'shelf',", 8080, 0), ("in = 'shelf',", 8081, 2)]
    {
        let script = format!("while sleep 0.1; do echo GET /order > /dev/tcp/{{ip}}/{port}; done");
        let folder = shelf(&format!(
            "load = [{{ name = 'endless', {place} run = ['bash', '-c', '{script}; sleep 600'] }}]
            rule = [{{ name = 'audit', url = 'http://{{ip}}:8080/audit', every = '100ms' }}]"
        ));
        let within = if code == 0 { "30s" } else { "2s" };
        folder
            .squall_once(&format!("test -t shelf.toml --time-limit 1s --recover-within {within}"))
            .code(code);
    }
}

#[test]
fn a_load_runs_beside_the_actions_and_must_recover_too() {
    if !has(&["python3"]) {
        return;
    }
    let folder = shelf("test = 'test.py'\nload = [{ name = 'orders', url = 'http://{ip}:8080/order' }]");
    folder.write("test.py", program("@action\ndef audit(t): t.http('GET', ':8080/audit')"));
    folder.write("kill.toml", format!("step = [{KILL}]"));
    let test = format!("{TEST} --schedule kill.toml");
    folder.squall_once(&test).code(0);
    folder.squall_once(&format!("{test} -o flaw=jams --recover-within 3s")).code(1).says("the load orders");
}

#[test]
fn existing_tests_that_pass_only_now_and_then_since_a_kill_have_not_recovered() {
    if !has(&["python3", "bash"]) {
        return;
    }
    for (flaw, port, at, codes) in [
        ("none", 8080, "700ms", [0, 0]),
        ("limps", 8080, "700ms", [2, 2]),
        ("jams", 8080, "700ms", [1, 1]),
        ("none", 8080, "1h", [2, 2]),
        ("none", 8081, "700ms", [4, 4]),
    ] {
        let test = format!("exec 3<> /dev/tcp/{{ip}}/{port} && echo GET /order >&3 && grep fine <&3");
        let folder = shelf(&format!(
            "load = [{{ name = 'e2e', suite = true, within = '8s', run = ['bash', '-c', '{test}'] }}]"
        ));
        folder.write("kill.toml", format!("step = [{{ at = '{at}', for = '100ms', fault = 'kill' }}]"));
        let said = folder.squall_once(&format!("{TEST} --schedule kill.toml -o flaw={flaw}"));
        assert!(codes.contains(&said.code), "{flaw} {port} {at}: {said:#?}");
    }
}

#[test]
fn a_handler_that_is_never_called_is_a_doubt() {
    if has(&["python3"]) {
        let folder = with_orders("", "@outside('api.pay.example')\ndef pay(t, request): return {}");
        folder.squall_once(TEST).code(2).says("doubt outside:api.pay.example");
    }
}

/// The worker exits once within the time limit, and its second life is too young by then to show that it will again.
#[test]
fn a_process_that_has_exited_since_the_faults_must_outlive_that_life() {
    for (lives, code) in [("mkdir again || sleep 600", 0), ("true", 2)] {
        let folder = Folder::new();
        let script =
            format!("mkdir first && sleep 600; {lives}; sleep 11; echo error: the job is torn; exit 1");
        folder.write(
            "worker.toml",
            format!(
                "nodes = 1\nrule = [{{ name = 'idle', run = 'true' }}]
                process = [{{ name = 'worker', argv = ['sh', '-c', '{script}'], restart = 'on-failure' }}]"
            ),
        );
        folder.write("kill.toml", format!("step = [{KILL}]"));
        let flags = if cfg!(target_arch = "x86_64") { "--deterministic --seed 1" } else { "" };
        let said =
            folder.squall_once(&format!("test -t worker.toml --schedule kill.toml --time-limit 14s {flags}"));
        assert_eq!(said.code(code).stdout.contains("the job is torn"), code == 2);
    }
}

#[test]
fn a_fault_on_the_primaries_needs_a_target_that_names_them() {
    let folder = Folder::new();
    folder.write("shelf.toml", SHELF);
    folder
        .squall_once("test -t shelf.toml -w commands --nodes 2 -n kill:primaries")
        .code(254)
        .says("[primaries]");
}
