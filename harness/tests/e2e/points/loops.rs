//! Loops that die, connections that stay silent, and the faults that a plain hunt has for applications.

use squall_results::hunt::{Cause, HuntRun, Outcome};
use squall_results::{Run, Store};
use squall_testkit::has;

use crate::squall::Folder;

const ORDERS: &str = "load = [{ name = 'order', run = 'python3 loops.py order {ip}' }]\n";

/// A folder with Redis on the first node, and these workers of `loops.py` on one node each.
fn stack_or_skip(workers: &[&str], test: &str) -> Option<Folder> {
    let folder = has(&["python3", "redis-server"]).then(Folder::new)?;
    folder.write("loops.py", include_str!("loops.py"));
    let options = if workers.is_empty() { "" } else { "options = { code = 'buggy' }\n" };
    let mut file = format!(
        "nodes = {}\nready = {{ tcp = 6379 }}\nclient = {{ on = [1] }}\n{options}{test}\n\
         [[process]]\nname = 'redis'\non = [1]\n\
         argv = ['redis-server', '--protected-mode', 'no', '--appendonly', 'yes']\n",
        workers.len() + 1
    );
    let mut names = workers.to_vec();
    names.dedup();
    for name in names {
        let on = Vec::from_iter(workers.iter().zip(2..).filter(|(it, _)| **it == name).map(|(_, node)| node));
        file += &format!("[[process]]\nname = '{name}'\non = {on:?}\n");
        file += &format!("argv = ['python3', '{{folder}}/loops.py', '{name}', '{{code}}']\n");
    }
    folder.write("app.toml", file);
    Some(folder)
}

#[test]
fn a_loop_that_dies_is_named_with_its_fault_and_one_that_backs_off_or_moves_is_not() {
    let workers = ["scheduler", "poller", "listener", "publisher", "holder", "holder"];
    let Some(folder) = stack_or_skip(&workers, ORDERS) else { return };
    // The count lets each timer show itself, however late its process has started.
    let faults = [
        "error=loading@scheduler>redis ZCARD due#20",
        "lose-request+forever@poller>redis LLEN jobs#20",
        "lose-request@redis>listener message news#20",
        "lose-reply@holder>redis PEXPIRE lease#20",
    ];
    let steps = faults.map(|fault| format!("[[step]]\nfault = 'call:{fault}'\nfor = '10ms'\n"));
    folder.write("faults.toml", steps.concat());
    let test = "test -t app.toml --schedule faults.toml --time-limit 9s";
    folder.squall(&format!("{test} -o code=fixed")).code(0);
    folder.squall(&format!("{test} --recover-within 3s")).code(1).says("a loop of");
    let data = Run::at(folder.latest().path("")).load().unwrap();
    let causes = Cause::of_run(&data);
    let expected = [
        ("listener>redis SUBSCRIBE news", "redis>listener message news"),
        ("poller>redis LLEN jobs", "poller>redis LLEN jobs"),
        ("scheduler>redis ZCARD due", "scheduler>redis ZCARD due"),
    ];
    assert_eq!(causes.len(), expected.len(), "{causes:#?}");
    for (cause, (call, place)) in causes.iter().zip(expected) {
        assert!(cause.sentence.contains(call), "{cause:#?}");
        assert_eq!(cause.line.ends_with("at a silent connection"), call.starts_with("poller"), "{cause:#?}");
        assert_eq!(Vec::from_iter(cause.chief_suspects().map(|fault| &fault.call)), [place]);
    }
}

/// Regression: the search of a Celery worker for its neighbours counted as a loop that had died.
#[test]
fn a_wait_that_follows_each_new_connection_is_no_loop() {
    let Some(folder) = stack_or_skip(&["greeter", "publisher"], ORDERS) else { return };
    let fault = "call:lose-request@redis>greeter message news#15";
    folder.write("faults.toml", format!("step = [{{ fault = '{fault}', for = '10ms' }}]"));
    folder.squall("test -t app.toml --schedule faults.toml --time-limit 7s --recover-within 3s").code(0);
    assert!(folder.latest().holds("points.json", "BRPOP greetings"));
}

/// Regression: the kernel ended the connection after 16 s, because nodes cap the time between retransmissions.
#[test]
fn nothing_rescues_a_caller_that_keeps_sending_on_a_silent_connection() {
    let Some(folder) = stack_or_skip(&["sender"], ORDERS) else { return };
    let fault = "call:lose-request+forever@sender>redis INCR beats#20";
    folder.write("faults.toml", format!("step = [{{ fault = '{fault}', for = '10ms' }}]"));
    let run = folder.squall("test -t app.toml --schedule faults.toml --time-limit 6s --recover-within 4s");
    run.code(1).says("a loop of sender").says("still waited on its silent connection 24 s after");
}

#[test]
fn a_hunt_stalls_a_call_beyond_a_timer_and_then_kills_its_caller() {
    let rule = "rule = [{ name = 'all is done', within = '3s', run = 'python3 loops.py audit {ip} orders' }]";
    let Some(folder) = stack_or_skip(&["reader"], &format!("{ORDERS}{rule}")) else { return };
    let flags = "--strategies stalls --without call:lose-request+forever";
    let hunt =
        folder.squall_once(&format!("hunt -t app.toml --for 8m -j 1 --trials 0 --json {flags}")).code(1);
    let finding = hunt.json()["findings"][0].to_string();
    assert!(finding.contains("all is done") && finding.contains("reader>redis SADD done"), "{hunt:#?}");
}

#[test]
fn trials_begin_while_the_first_run_waits_for_its_rule() {
    let rule =
        "rule = [{ name = 'all is done', within = '25s', run = 'python3 loops.py audit {ip} orders' }]";
    let Some(folder) = stack_or_skip(&["skipper"], &format!("{ORDERS}{rule}")) else { return };
    let said =
        folder.squall_once("hunt -t app.toml --for 8m -j 3 --strategies single-calls --results out").code(1);
    let hunt = Store::open(folder.path().join("out")).hunts(|_| true).next().unwrap();
    let finding = hunt.findings().remove(0);
    assert!(finding.title(&hunt).contains("all is done"), "{said:#?}");
    let runs = finding.runs(&hunt);
    assert!(runs.iter().all(|(_, cause)| cause.sentence.contains("25 s after healing")), "{runs:#?}");
    let first = hunt.runs_with(Outcome::Invalid).next().unwrap();
    let has_begun_early = |run: &HuntRun| run.trial && run.after_s - run.duration_s < first.after_s;
    assert!(hunt.runs.iter().any(has_begun_early), "{said:#?}");
}

#[test]
fn silent_connections_are_tried_alone_while_their_run_waits_and_the_rule_follows_from_the_loop() {
    let rule = "rule = [{ name = 'it beats', within = '5s', run = 'python3 loops.py beats {ip}' }]";
    let Some(folder) = stack_or_skip(&["sender", "publisher"], &format!("{ORDERS}{rule}")) else { return };
    let steps = ["publisher>redis PUBLISH news", "sender>redis INCR beats"]
        .map(|call| format!("[[step]]\nfault = 'call:lose-request+forever@{call}#20'\nfor = '10ms'\n"));
    folder.write("faults.toml", steps.concat());
    let flags = "--schedule faults.toml --time-limit 7s --rate 2 --recover-within 3s --results out";
    let said = folder.squall_once(&format!("hunt -t app.toml --for 8m -j 2 {flags}")).code(1);
    let hunt = Store::open(folder.path().join("out")).hunts(|_| true).next().unwrap();
    let [finding] = &hunt.findings()[..] else { panic!("{said:#?}") };
    assert!(finding.is_established && finding.variants.len() == 1, "{said:#?}");
    let trials = finding.inquiries(&hunt).next().unwrap();
    assert_eq!(trials.faults, ["call:lose-request+forever@sender>redis INCR beats#20"]);
    let [origin, smallest] = [&trials.origin, &trials.smallest].map(|seen| hunt.sighted(seen).unwrap().0);
    assert!(smallest.trial && smallest.after_s - smallest.duration_s < origin.after_s, "{said:#?}");
}

#[test]
fn a_hunt_fails_the_calls_of_an_application_inside_its_tests() {
    let test = "load = [{ name = 'tests', suite = true, run = 'python3 loops.py suite {ip}' }]\n\
                rule = [{ name = 'one mail', run = 'python3 loops.py audit {ip} mails' }]";
    let Some(folder) = stack_or_skip(&[], test) else { return };
    let hunt = folder.squall_once("hunt -t app.toml --for 8m -j 1 --trials 0 --json").code(1);
    let finding = hunt.json()["findings"][0].to_string();
    assert!(finding.contains("one mail") && finding.contains("RPUSH mails:N"), "{hunt:#?}");
}
