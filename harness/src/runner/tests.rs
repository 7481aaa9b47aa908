//! The supervision of real processes, with shell scripts in place of runs.

use std::process::Output;

use serde_json::json;
use squall_checkers::{Anomaly, Valid, Verdict};
use tokio::time::{sleep, timeout};

use super::*;
use crate::Exit;

/// A time that no test waits for.
const NEVER: Duration = Duration::from_secs(3600);
const MOMENT: Duration = Duration::from_millis(100);

async fn run(script: &str, limit: Duration, grace: Duration, stop: &Stop) -> ChildRun {
    let mut command = Command::new("sh");
    command.args(["-c", script]).stderr(Stdio::piped());
    let ended = supervise(command, limit, grace, stop).await.unwrap();
    ChildRun::new(TestSpec::default(), &Store::open("runs"), ended)
}

fn document(verdict: &Verdict) -> String {
    let word = verdict.valid.word();
    json!({"word": word, "id": "r", "coverage": "", "seconds": 1.0, "during": [], "warnings": [], "verdict": verdict})
        .to_string()
}

/// Runs a script that traps SIGTERM with `on_sigterm`, and stops the script once the trap is installed.
async fn stopped(on_sigterm: &str, grace: Duration) -> (ChildRun, i32) {
    let (folder, stop) = (tempfile::tempdir().unwrap(), Stop::default());
    let file = folder.path().join("pid");
    let script =
        format!("act() {{ {on_sigterm}; }}; trap act TERM; echo $$ > {file:?}; while :; do sleep 0.05; done");
    let stopper = async {
        loop {
            if let Some(pid) = std::fs::read_to_string(&file).ok().and_then(|text| text.trim().parse().ok()) {
                stop.request();
                return pid;
            }
            sleep(MOMENT).await;
        }
    };
    tokio::join!(run(&script, NEVER, grace, &stop), stopper)
}

#[tokio::test]
async fn each_way_to_end_without_a_verdict_has_its_error() {
    let failed = |exit, message: &str| RunError::Failed(exit, message.to_owned());
    for (script, error) in [
        (
            r#"echo '{"error": "no target"}'; echo other >&2; exit 254"#,
            failed(Exit::BadArguments, "no target"),
        ),
        (r#"echo '{"id": "r", "stopped": "early"}'; exit 143"#, failed(Exit::Terminated, "early")),
        ("echo panicked >&2; echo >&2; exit 101", failed(Exit::Internal, "panicked")),
        ("echo seed 93aa675d >&2; kill -KILL $$", RunError::Killed(9)),
        ("echo seed 93aa675d >&2; exit 137", RunError::Killed(9)),
    ] {
        assert_eq!(run(script, NEVER, NEVER, &Stop::default()).await.outcome, Err(error), "{script}");
    }
    assert_eq!(RunError::Killed(9).to_string(), "killed by SIGKILL");
}

#[tokio::test]
async fn a_run_that_broke_off_keeps_its_outcome_and_its_exit_code() {
    let script =
        format!(r#"echo '{} {{"error": "disk full"}}'; exit 255"#, document(&Verdict::valid("set", "fine")));
    let child = run(&script, NEVER, NEVER, &Stop::default()).await;
    assert!(child.verdict(Valid::True).is_some(), "{child:?}");
    assert_eq!((child.exit, child.run.unwrap().id()), (Some(Exit::Internal), "r"));
}

#[tokio::test]
async fn a_process_that_exceeds_its_limit_is_ended() {
    let child = run("exec sleep 3600", MOMENT, NEVER, &Stop::default()).await;
    assert_eq!((child.exit, child.outcome), (None, Err(RunError::TimedOut(MOMENT))));
}

#[tokio::test]
async fn a_process_that_ignores_sigterm_is_killed() {
    let (child, pid) = stopped(":", MOMENT).await;
    assert_eq!(child.outcome, Err(RunError::Stopped));
    let lives =
        || std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "));
    let dead = async {
        while lives() {
            sleep(MOMENT).await;
        }
    };
    timeout(Duration::from_secs(180), dead).await.expect("the process is gone");
}

#[tokio::test]
async fn a_stopped_run_keeps_only_an_invalid_verdict() {
    let printing = |verdict: Verdict| format!("echo '{}'; exit 143", document(&verdict));
    let (valid, _) = stopped(&printing(Verdict::valid("set", "fine")), NEVER).await;
    assert_eq!((valid.exit, valid.outcome, valid.run.is_some()), (None, Err(RunError::Stopped), true));
    let lost = Verdict::invalid("set", "bad", vec![Anomaly::new("lost-write", "7 is lost", [0])]);
    let (invalid, _) = stopped(&printing(lost), NEVER).await;
    assert_eq!((invalid.exit, invalid.anomaly().unwrap().kind.as_str()), (Some(Exit::Invalid), "lost-write"));
}

#[test]
fn the_time_limit_leaves_room_for_everything_that_the_spec_and_the_target_allow() {
    let folder = tempfile::tempdir().unwrap();
    let (squall, store) = (Squall::new(), Store::open(folder.path()));
    let limit = |spec: TestSpec| plan(&squall, &spec, &store, 0).unwrap().duration_max();
    let day = Duration::from_secs(24 * 3600);
    assert!(limit(TestSpec::default()) > crate::run::JUDGE_MAX);
    assert!(limit(TestSpec::default().time_limit(day)) > day);
    assert!(limit(TestSpec::default().op_timeout(day)) > day);
    assert_eq!(limit(TestSpec::default().time_limit(Duration::MAX)), Duration::MAX);
    let slow = folder.path().join("slow.toml");
    let text = "[[process]]\nname = 'db'\nargv = ['sleep', '1']\n[ready]\ntcp = 1\nwithin = '24h'\n\
                [client]\nop-sets = ['register']\nargv = ['cat']\n";
    std::fs::write(&slow, text).unwrap();
    assert!(limit(TestSpec::new(slow.to_str().unwrap()).nodes(3)) > 4 * day);
}

#[test]
fn a_violation_in_a_stopped_run_counts_unless_the_run_is_deterministic() {
    let verdict = Verdict::invalid("set", "bad", vec![Anomaly::new("lost-write", "7 is lost", [0])]);
    let counts = |deterministic| {
        let output =
            Output { status: Default::default(), stdout: document(&verdict).into(), stderr: Vec::new() };
        let ended = ProcessEnd { output: Some(output), cpu: None, cut_short: Some(RunError::Stopped) };
        let spec = TestSpec { deterministic, ..TestSpec::default() };
        ChildRun::new(spec, &Store::open("runs"), ended).anomaly().is_some()
    };
    assert!(counts(false) && !counts(true));
}

#[tokio::test]
async fn a_failure_on_a_warm_stack_is_reported_unless_a_fresh_one_fails_as_badly() {
    let failed = Verdict::of("recovered", vec![Anomaly::new("not-recovered", "no action succeeds", [])]);
    let valid = Verdict::of("recovered", Vec::new());
    let unknown = Verdict::compose("run", vec![Verdict::unknown("coverage", "too few operations")]);
    let ended =
        async |verdict| run(&format!("echo '{}'", document(verdict)), NEVER, NEVER, &Stop::default()).await;
    for (warm, fresh, warns) in [
        (&failed, &valid, true),
        (&failed, &unknown, true),
        (&failed, &failed, false),
        (&unknown, &unknown, false),
    ] {
        let mut repetition = ended(fresh).await;
        repetition.replace(&ended(warm).await);
        assert_eq!(repetition.unconfirmed.is_some(), warns, "{:?} then {:?}", warm.valid, fresh.valid);
    }
}
