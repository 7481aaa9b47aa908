//! Tests of causes, findings, known findings, and the files of a hunt.

use std::fs;
use std::path::Path;

use serde_json::json;
use squall_checkers::Checker as _;
use squall_checkers::domain::Convergence;
use squall_history::{Anomaly, Crash, FaultEvent, History, Op, Phase, Process, Receipt, Type, Verdict};

use super::signature::without_numbers;
use super::*;
use crate::{Report, Reruns, RunConfig, RunData, Store};

const S: u64 = 1_000_000_000;

/// A run with a write at 10 s and a read at 20 s that shows the anomaly `kind`. Each fault is given as (kind, start,
/// end), with times in seconds.
pub(super) fn data(kind: &str, faults: &[(&str, u64, u64)]) -> RunData {
    let pair = |f: &'static str, at: u64| [Op::new(f).at(at * S), Op::new(f).kind(Type::Ok).at(at * S + 1)];
    let events = faults.iter().zip(1..).flat_map(|(&(fault, from, to), id)| {
        [(Phase::Injected, from), (Phase::Healed, to)].map(|(phase, at)| FaultEvent {
            id,
            phase,
            time_ns: at * S,
            fault: fault.into(),
            ..FaultEvent::default()
        })
    });
    RunData {
        history: pair("write", 10).into_iter().chain(pair("read", 20)).collect(),
        faults: events.collect(),
        verdict: Some(Verdict::of("checker", vec![Anomaly::new(kind, "<b>wrong</b>", [1, 3])])),
        ..RunData::default()
    }
}

pub(super) fn crashed(mut data: RunData, log: &[&str]) -> RunData {
    let mut crash = Crash::default();
    (crash.node, crash.process, crash.time_ns, crash.exit_code) = ("n1".into(), "db".into(), 21 * S, Some(2));
    crash.log = log.iter().map(ToString::to_string).collect();
    let event = data.history.len();
    data.history.push(&crash.event().at(21 * S));
    let anomalies = [Anomaly::new("crash", "died", [event]), Anomaly::new("not-recovered", "down", [])];
    data.verdict.iter_mut().for_each(|verdict| verdict.anomalies.extend(anomalies.clone()));
    data
}

pub(super) fn run(data: &RunData) -> HuntRun {
    HuntRun { outcome: Outcome::Invalid, causes: Cause::of_run(data), ..HuntRun::default() }
}

/// The findings of these runs, one line each. `known` is the text of the file of known findings.
pub(super) fn findings(runs: &[RunData], known: &str) -> Vec<String> {
    let known =
        known.lines().map(|entry| toml::from_str(&format!("reason='x'\n{}", entry.replace(';', "\n"))));
    let header = Header { known: known.map(Result::unwrap).collect(), ..Header::default() };
    let hunt = Hunt { dir: PathBuf::new(), header, runs: runs.iter().map(run).collect() };
    let line = |it: &Finding| format!("{} {}: {}", it.status, it.hits.len(), it.signature.title());
    hunt.findings().iter().map(line).collect()
}

#[test]
fn a_divergence_includes_the_elements_that_only_some_replicas_lack() {
    let anomalies = |reads: [&[u64]; 2]| {
        let pair = |op: Op, value| [op.clone(), op.kind(Type::Ok).value(value)];
        let adds = [1, 2].map(|element| pair(Op::new("add").value(element), json!(element)));
        let reads =
            [0, 1].map(|at| pair(Op::new("read").process(Process::Client(at)), json!(reads[at as usize])));
        let history = History::from_iter(adds.into_iter().chain(reads).flatten());
        let config =
            RunConfig { nodes: vec!["n1".into(), "n2".into()], concurrency: 2, ..RunConfig::default() };
        let verdict = Some(Convergence::new().check(&history));
        let causes = Cause::of_run(&RunData { history, verdict, config, ..RunData::default() });
        Vec::from_iter(causes.into_iter().map(|cause| cause.kind))
    };
    assert_eq!(anomalies([&[1, 2], &[2]]), ["divergence"]);
    assert_eq!(anomalies([&[1], &[]]), ["divergence", "lost-update"]);
    assert_eq!(anomalies([&[1], &[1]]), ["lost-update"]);
}

#[test]
fn one_missing_fsync_is_one_finding_and_a_stale_read_is_another() {
    let runs = [
        data("G-single", &[("partition", 9, 21), ("power", 12, 13), ("files", 14, 15)]),
        data("lost-element", &[("power", 12, 13)]),
        data("stale-read", &[("kill", 9, 11), ("power", 15, 16)]),
        // This power failure came before the write.
        data("stale-read", &[("power", 8, 9), ("partition", 9, 21)]),
        data("nonlinearizable", &[("packets", 9, 21)]),
        data("lost-write", &[("power", 1, 2), ("kill", 12, 13)]),
    ];
    let others = ["new 2: stale-read after a network fault", "new 1: lost-write after a kill or restart"];
    assert_eq!(findings(&runs, ""), [&["new 3: lost-write after a power failure"], &others[..]].concat());
    let known = "anomaly='lost-write';faults=['power']\nanomaly='duplicate';faults=['restart']";
    let rest = ["known 3: lost-write after a power failure", "untested 0: duplicate after a kill or restart"];
    assert_eq!(findings(&runs, known), [others, rest].concat());
}

#[test]
fn writes_that_a_kill_loses_explain_other_anomalies_after_a_kill() {
    let mut runs = vec![
        data("stale-read", &[("kill", 12, 13)]),
        data("divergence", &[("restart", 8, 9), ("pause", 9, 21)]),
        data("stale-read", &[("kill", 8, 9), ("partition", 9, 21)]),
    ];
    assert_eq!(findings(&runs, "")[0], "new 2: stale-read after a kill or restart");
    runs.push(data("lost-write", &[("kill", 12, 13)]));
    let expected = ["new 3: lost-write after a kill or restart", "new 1: stale-read after a network fault"];
    assert_eq!(findings(&runs, ""), expected);
}

/// Regression test: NATS lost a write when a damaged node restarted, and the kill alone was blamed.
#[test]
fn damage_is_blamed_if_its_node_first_restarts_between_the_operations() {
    let guess = |faults: &[(&str, u64, u64)]| {
        let mut data = data("lost-write", faults);
        for event in &mut data.faults {
            (event.nodes, event.receipt) = (vec!["n1".into()], Some(Receipt::confirmed("")));
        }
        findings(&[data], "").concat()
    };
    assert_eq!(guess(&[("files", 2, 3), ("kill", 12, 13)]), "new 1: lost-write after file damage");
    assert_eq!(guess(&[("files", 2, 3), ("power", 12, 13)]), "new 1: lost-write after a power failure");
    let restarted_before = [("files", 2, 3), ("kill", 4, 5), ("kill", 12, 13)];
    assert_eq!(guess(&restarted_before), "new 1: lost-write after a kill or restart");
}

/// Regression test: a restart was not blamed for an anomaly if its nodes answered again only after the anomaly.
#[test]
fn a_fault_counts_from_its_intent() {
    let mut data = data("lost-write", &[("restart", 25, 26), ("partition", 9, 30)]);
    data.faults.insert(0, FaultEvent { phase: Phase::Intent, time_ns: 12 * S, ..data.faults[0].clone() });
    assert_eq!(findings(&[data], ""), ["new 1: lost-write after a kill or restart"]);
}

#[test]
fn an_anomaly_that_needs_no_fault_is_not_blamed_on_faults_that_coincide() {
    let runs =
        [data("G2-item", &[("power", 12, 13)]), data("G2-item", &[("pause", 1, 2)]), data("G2-item", &[])];
    assert_eq!(findings(&runs, ""), ["new 3: write-skew with or without faults"]);
    let runs = [data("lost-write", &[]), data("lost-write", &[("power", 12, 13)])];
    assert_eq!(findings(&runs, "").len(), 2, "a missing fsync is a defect of its own");
}

#[test]
fn a_known_anomaly_does_not_hide_a_crash_and_crashes_differ_by_their_lines() {
    let lost = || data("lost-write", &[("power", 12, 13)]);
    let runs = [
        crashed(lost(), &["10:01:02.5 panic: tocommit(17) is out of range", "goroutine 4"]),
        crashed(lost(), &["23:59:00.1 panic: tocommit(9f1) is out of range", "another thread's line"]),
        crashed(lost(), &["thread 'main' panicked at log.rs:7:9:", "torn record"]),
    ];
    let known = "anomaly='lost-write';faults=['power']\nanomaly='crash';log='tocommit(5) is out'";
    let expected = [
        "new 1: crash: thread 'main' panicked at log.rs:N: torn record",
        "known 3: lost-write after a power failure",
        "known 2: crash: tocommit(N) is out",
    ];
    assert_eq!(findings(&runs, known), expected);
    let line = without_numbers("41:M 26 Dec 2026 19:00:00.123 # bad length 0x1f from 10.0.0.2:6379");
    assert_eq!((line.as_str(), without_numbers(&line)), ("N:M N # bad length N from N", line.clone()));
}

#[test]
fn crash_points_separate_findings_but_their_stacks_do_not() {
    let at = |file: &str, stack: &str| {
        let mut data = data("lost-write", &[("kill", 12, 13)]);
        let key = format!("rename:{file}:{stack}");
        let point = json!({"key": key, "call": "rename", "file": file, "stack": [stack], "node": "n1"});
        data.faults[0].receipt = Some(Receipt::confirmed("").with("point", point));
        data
    };
    let title = "lost-write after a kill or restart at rename";
    let runs = [at("meta", "a1"), at("meta", "b2"), at("meta.new", "a1")];
    assert_eq!(findings(&runs, ""), [format!("new 2: {title}:meta"), format!("new 1: {title}:meta.new")]);
}

#[test]
fn a_known_loss_hides_only_the_anomalies_that_it_explains() {
    let mut data = data("lost-write", &[("kill", 12, 13)]);
    let more = ["stale-read", "phantom-read", "thin-air-read"].map(|kind| Anomaly::new(kind, "", [1, 3]));
    data.verdict.as_mut().unwrap().anomalies.extend(more);
    let expected =
        ["new 1: phantom-read after a kill or restart", "known 1: lost-write after a kill or restart"];
    assert_eq!(findings(&[data], "anomaly='lost-write';faults=['kill']"), expected);
}

/// A run in which an element is added at 10 s, read at 14 s and missing at 20 s. Each fault is given as (kind, start in
/// seconds, system call of its crash point or `""`).
fn lost_after(faults: &[(&str, u64, &str)]) -> RunData {
    let mut data = data("", &Vec::from_iter(faults.iter().map(|&(fault, at, _)| (fault, at, at + 1))));
    let ops = [("add", 10, json!(7)), ("read", 14, json!([7])), ("read", 20, json!([8]))];
    let pair = |(f, at, value): (&'static str, u64, serde_json::Value)| {
        [Op::new(f).value(value.clone()).at(at * S), Op::new(f).kind(Type::Ok).value(value).at(at * S + 1)]
    };
    data.history = ops.into_iter().flat_map(pair).collect();
    data.verdict = Some(Verdict::of("set", vec![Anomaly::new("lost-write", "", [0, 1, 4, 5])]));
    for (nth, (.., call)) in faults.iter().enumerate().filter(|(_, (.., call))| !call.is_empty()) {
        let point =
            json!({"key": format!("{call}:log"), "call": call, "file": "log", "stack": [], "node": "n1"});
        data.faults[2 * nth].receipt = Some(Receipt::confirmed("").with("point", point));
    }
    data
}

#[test]
fn a_fault_that_the_lost_element_survived_is_not_blamed() {
    for (first, blamed) in [
        ("kill", "a kill or restart at write:log"),
        ("power", "a kill or restart at write:log"),
        ("files", "file damage at fsync:log"),
    ] {
        let data = lost_after(&[(first, 11, "fsync"), ("kill", 15, "write"), ("kill", 21, "send")]);
        assert_eq!(findings(&[data], ""), [format!("new 1: lost-write after {blamed}")]);
    }
}

#[test]
fn a_bug_at_a_point_is_the_same_at_a_random_time_and_stays_known_at_other_points() {
    let at = |call| lost_after(&[("kill", 15, call)]);
    let runs = [at("write"), at("create"), lost_after(&[("pause", 11, ""), ("kill", 15, "")])];
    assert_eq!(findings(&runs, ""), ["new 3: lost-write after a kill or restart"]);
    let entry = Known::new("", Cause::of_run(&runs[0]).remove(0).signature.without_point(), "reported");
    assert!(runs.iter().all(|data| entry.signature().matches(&Cause::of_run(data)[0])));
}

/// Stores a hunt with one run for each duration in `lengths`. Every run shows a lost write.
fn stored(store: &Store, header: Header, lengths: &[f64]) -> HuntWriter {
    let mut writer = HuntWriter::create(store, Header { target: "db".into(), ..header }).unwrap();
    for &duration_s in lengths {
        let id = store
            .create(&RunConfig { time_limit_s: duration_s, ..RunConfig::default() })
            .unwrap()
            .id()
            .into();
        writer.add([HuntRun { id, duration_s, ..run(&data("lost-write", &[("power", 12, 13)])) }]).unwrap();
    }
    writer.save().unwrap();
    writer
}

#[test]
fn a_finding_keeps_the_shortest_of_like_runs_and_a_line_that_was_cut_off_loses_no_other() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path());
    let writer =
        stored(&store, Header { keep_per_finding: Some(2), ..Header::default() }, &[3.0, 4.0, 1.0, 5.0]);
    let mut kept =
        Vec::from_iter(store.runs().unwrap().iter().map(|run| run.config().unwrap().time_limit_s as u8));
    kept.sort_unstable();
    assert_eq!(kept, [1, 3]);
    let page = fs::read_to_string(writer.hunt.page_path()).unwrap();
    assert!(
        page.contains("&lt;b&gt;wrong") && page.contains("1 new finding") && page.contains("2 kept runs")
    );
    assert!(writer.hunt.is_running() && HuntWriter::open(writer.hunt.clone()).is_err());

    let folder = writer.hunt.dir.clone();
    drop(writer);
    let lines = fs::read(folder.join("runs.jsonl")).unwrap();
    fs::write(folder.join("runs.jsonl"), &lines[..lines.len() - 9]).unwrap();
    HuntWriter::open(Hunt::load(&folder).unwrap()).unwrap().add([HuntRun::default()]).unwrap();
    assert_eq!(Hunt::load(&folder).unwrap().runs.len(), 4);

    let next = stored(&store, Header::default(), &[]);
    assert_eq!(next.hunt.headline(&next.findings), "no new finding, 1 untested");
}

/// Regression: a finding was gone after a hunt that had neither its fault nor its rule.
#[test]
fn a_finding_is_gone_only_after_enough_runs_with_its_fault_its_workload_and_its_rule() {
    let status_after = |runs: usize, fault: &str, workload: &str| {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path());
        let found = HuntRun { workload: "set".into(), ..run(&data("lost-write", &[("kill", 12, 13)])) };
        HuntWriter::create(&store, Header::default()).unwrap().add([found]).unwrap();
        let mut journal = data("", &[(fault, 1, 2)]).faults;
        journal.iter_mut().for_each(|event| event.receipt = Some(Receipt::confirmed("")));
        let clean = HuntRun {
            outcome: Outcome::Valid,
            workload: workload.into(),
            faults: 1,
            injected: Injected::of(&journal),
            ..HuntRun::default()
        };
        let known = vec![Known::new("", Signature::of_rule("not in this test"), "reported")];
        let mut next = HuntWriter::create(&store, Header { known, ..Header::default() }).unwrap();
        next.add(vec![clean; runs]).unwrap();
        next.hunt.headline(&next.findings)
    };
    assert_eq!(status_after(10, "power", "set"), "no new finding, 1 untested, 1 gone");
    for (runs, fault, workload) in [(9, "kill", "set"), (30, "pause", "set"), (30, "kill", "echo")] {
        assert_eq!(status_after(runs, fault, workload), "no new finding, 2 untested");
    }
}

#[test]
fn a_known_file_keeps_its_comments_and_names_its_mistakes() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("known.toml");
    fs::write(&path, "# ours").unwrap();
    let signature = Signature { anomaly: "crash".into(), log: "say \"N\"".into(), ..Signature::default() };
    KnownFile::load(&path).unwrap().add(Known::new("db", signature.clone(), "reported")).unwrap();
    assert_eq!(KnownFile::load(&path).unwrap().entries[0].signature(), signature);
    let text = fs::read_to_string(&path).unwrap();
    assert!(text.starts_with("# ours\n\n[[known]]\n"), "{text}");
    for (from, to, says) in [("log =", "line =", "unknown field `line`"), ("reported", " ", "empty reason")] {
        fs::write(&path, text.replace(from, to)).unwrap();
        assert!(format!("{:#}", KnownFile::load(&path).unwrap_err()).contains(says));
    }
}

/// Also checks that the keys of findings are stable, because stored hunts have them.
#[test]
fn a_hunt_of_format_1_opens() {
    let hunt = Hunt::load(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/hunts/format-1")).unwrap();
    let findings = hunt.findings();
    let known = findings.iter().find(|finding| finding.status == Status::Known).unwrap();
    assert_eq!((known.signature.key(), hunt.runs.len()), ("23d31fea".to_owned(), 6));
    let mut other = hunt.clone();
    other.header.target += "2";
    assert_ne!(known.id(&hunt), known.id(&other));
    assert!(hunt.page(&findings, Links::Files).contains("the log is synced once a second"));
}

/// Regression: `log = "E1234"` became `N`, and accepted every line with a number or a capital N.
#[test]
fn a_known_line_accepts_other_numbers_but_no_other_code() {
    for (entry, line, is_known) in [
        ("E1234", "12:00:01 fatal: E1234 in page 7", true),
        ("E1234", "fatal: index 7 out of range", false),
        ("E1234", "fatal: E12345", false),
        ("E1234", "NOTICE: out of memory", false),
        ("1234", "error 1234", true),
        ("1234", "error 99", false),
        ("error E1234 in page 1", "error E1234 in page 7", true),
        ("error E1234 in page 1", "error E9999 in page 1", false),
        ("page 1", "bad page Nine", false),
        ("F0102 10:00:00.1 7 db.cc:9] Check failed", "F1230 23:59:01.2 88 db.cc:12] Check failed: x", true),
        ("member 8e9e05c5 on n1 is gon", "member 77aa01 on n3 is gone", true),
        // `squall known add` writes entries in this form.
        ("error N in page N", "error E1234 in page 7", true),
        ("N", "E1234", true),
        ("N", "fatal: index 7", false),
    ] {
        let signature = Known { anomaly: "crash".into(), log: entry.into(), ..Known::default() }.signature();
        let mut cause = Cause::of_run(&crashed(data("stale-read", &[]), &[line])).remove(1);
        assert_eq!(signature.matches(&cause), is_known, "{entry} / {line}");
        cause.sentence = format!("db.log says: {}", std::mem::take(&mut cause.line));
        assert_eq!(signature.matches(&cause), is_known, "in an older hunt: {entry} / {line}");
    }
}

#[test]
fn a_known_crash_explains_a_failed_recovery_only_if_its_node_stays_down() {
    let with_silent = |node: &str| {
        let mut data = crashed(data("stale-read", &[]), &["panic: known"]);
        let recovery = json!({"took_s": 30.0, "nodes": {}, "silent": {node: "refused"}});
        data.history.push(&Op::new("recover").process(Process::Nemesis).kind(Type::Info).value(recovery));
        findings(&[data], "anomaly='stale-read'\nanomaly='crash';log='known'").remove(0)
    };
    assert!(with_silent("n1").starts_with("known"));
    assert_eq!(with_silent("n2"), "new 1: not-recovered with or without faults");
}

#[test]
fn a_known_fault_does_not_explain_an_anomaly_that_came_before_it() {
    for (kind, fault) in [("lost-write", "power"), ("stale-read", "partition")] {
        let first = |witness: usize| {
            let mut data = data(kind, &[(fault, 12, 21)]);
            data.verdict.as_mut().unwrap().anomalies.push(Anomaly::new("stale-read", "", [witness]));
            findings(&[data], &format!("anomaly='{kind}';faults=['{fault}']")).remove(0)
        };
        assert!(first(3).starts_with("known"), "{kind}");
        assert_eq!(first(1), "new 1: stale-read with or without faults");
    }
}

#[test]
fn an_invalid_verdict_without_an_anomaly_is_a_finding() {
    let mut verdict = Verdict::valid("own", "wrong");
    verdict.valid = squall_history::Valid::False;
    let data = RunData { verdict: Some(verdict), ..RunData::default() };
    assert_eq!(findings(&[data], ""), ["new 1: own with or without faults"]);
}

/// Regression: every line that could not be parsed was skipped without a word.
#[test]
fn a_damaged_record_is_a_warning_unless_a_kill_truncated_a_harmless_one() {
    let line = |run: HuntRun| serde_json::to_string(&HuntRun { id: "a".into(), ..run }).unwrap();
    let valid = line(HuntRun { outcome: Outcome::Valid, ..HuntRun::default() });
    let invalid = line(run(&data("lost-write", &[])));
    let (running, finished) = (State::Running, State::Finished);
    for (text, state, resumed, recorded, warning) in [
        (format!("{valid}\n{invalid}\n"), finished, 0, 2, None),
        (format!("{valid}\n{}", &valid[..40]), running, 0, 1, None),
        (format!("{}\n{valid}\n", &valid[..40]), finished, 1, 0, None),
        (format!("{}\n{invalid}\n", &invalid[..40]), finished, 1, 1, None),
        (format!("{valid}\n{}", &valid[..40]), finished, 0, 0, Some("the first in line 2")),
        (invalid[..40].to_owned(), running, 0, 0, Some("1 damaged record")),
        (format!("{}\n{valid}\n", invalid.replacen(':', ";", 1)), running, 1, 0, Some("in line 1")),
        (format!("{valid}\n"), finished, 0, 3, Some("lacks 2 runs")),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let header = Header { format: FORMAT, state, resumed, recorded, ..Header::default() };
        fs::write(dir.path().join(Hunt::FILE), serde_json::to_string(&header).unwrap()).unwrap();
        fs::write(dir.path().join(Hunt::RUNS_FILE), &text).unwrap();
        let hunt = Hunt::load(dir.path()).unwrap();
        let warnings = hunt.header.warnings.clone();
        assert_eq!(warnings.len(), usize::from(warning.is_some()), "{text}: {warnings:?}");
        assert!(warnings.concat().contains(warning.unwrap_or_default()), "{warnings:?}");
        assert_eq!(hunt.reread().unwrap().header.warnings, warnings, "a resumed hunt keeps the warning");
    }
}

/// Regression: only the newest attempt of a shard was merged.
#[test]
fn a_job_includes_every_attempt_of_its_shards_and_no_earlier_job() {
    // Each result is (shard of two, start), and lasts for 5 ms.
    let starts = |job: fn(u64) -> Option<&'static str>, parts: &[(usize, u64)]| {
        let part =
            |&(index, at): &(usize, u64)| (at, Shard { index, count: 2, job: job(at).map(Into::into) });
        let parts = newest_job(parts.iter().map(part).collect(), |(at, shard)| {
            ([*at, at + 5].map(Timestamp::from_unix_ms), "", shard)
        });
        Vec::from_iter(parts.into_iter().map(|(at, _)| at))
    };
    let two_jobs = [(1, 0), (2, 1), (1, 20), (2, 21), (1, 40)];
    assert_eq!(starts(|_| Some("7"), &two_jobs), [40, 20, 0, 21, 1]);
    assert_eq!(starts(|at| Some(if at < 10 { "6" } else { "7" }), &two_jobs), [40, 20, 21]);
    assert_eq!(starts(|_| None, &two_jobs), [40, 20, 21]);
    assert_eq!(starts(|_| None, &two_jobs[..4]), [20, 21]);
    assert_eq!(starts(|_| None, &[(1, 0), (2, 10), (1, 20)]), [20, 0, 10]);
}

#[test]
fn a_deterministic_finding_says_whether_ordinary_runs_show_it() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path());
    let hunt = |flag: &str, kind: &str| {
        let header = Header { command: format!("squall hunt {flag}"), ..Header::default() };
        let (mut writer, id) =
            (stored(&store, header, &[]), store.create(&RunConfig::default()).unwrap().id().into());
        writer.add([HuntRun { id, again: format!("squall test {flag}"), ..run(&data(kind, &[])) }]).unwrap();
        writer.save().unwrap();
        writer.hunt
    };
    let ordinary = |hunt: &Hunt| hunt.ordinary(&hunt.findings()[0]);
    assert_eq!(ordinary(&hunt("", "duplicate")), None);
    let found = hunt("--deterministic", "stale-read");
    let page = || fs::read_to_string(found.page_path()).unwrap();
    assert!(page().contains("not yet seen in an ordinary run") && page().contains(" --ordinary<"));

    let kept = found.kept(&found.runs[0]).unwrap();
    kept.add_ordinary_reruns(Reruns { runs: 20, invalid: 0 }).unwrap();
    assert!(page().contains("not seen in 20 ordinary runs") && page().contains(" --ordinary<"));
    let other = hunt("", "stale-read");
    assert_eq!(ordinary(&found), Some(Ordinary::InHunt(other.id())));
    kept.add_ordinary_reruns(Reruns { runs: 4, invalid: 3 }).unwrap();
    assert!(page().contains("seen in 3 of 24 ordinary runs") && !page().contains("--ordinary"));
}

#[test]
fn a_finding_says_how_old_the_data_was_that_a_power_failure_discarded() {
    let aged = |mut data: RunData| {
        let receipt =
            Receipt::confirmed("").with("n1", json!({"oldest_ms": 1500})).with("n3", json!({"bytes": 0}));
        data.faults[0].receipt = Some(receipt.with("n2", json!({"oldest_ms": 41_000})));
        data
    };
    let lost = aged(data("lost-write", &[("power", 12, 13)]));
    let sentence = Report::new(&lost).lost_data().unwrap();
    let expected =
        "the lost write was 2.00 s old; the oldest change that a power failure discarded was 41.0 s old";
    assert!(sentence.starts_with(expected) && sentence.contains("after about 30 s"), "{sentence}");
    assert!(Report::new(&lost).render().contains(&sentence));
    assert_eq!(Cause::of_run(&lost)[0].lost_data, Some(sentence));

    // The power failure came before the write, so it can explain only the crash.
    let causes =
        Cause::of_run(&crashed(aged(data("stale-read", &[("power", 1, 2)])), &["panic: empty file"]));
    assert_eq!(causes[0].lost_data, None);
    assert!(causes[1].lost_data.as_ref().unwrap().contains("1.50 s old, on n1"));
    assert_eq!(Report::new(&data("lost-write", &[("power", 12, 13)])).lost_data(), None, "an older run");
}

/// Regression: a hunt tried the one fault of a dead loop six times.
#[test]
fn traces_without_stages_are_apart_only_if_their_faults_differ() {
    let traced = |call: &str| {
        let suspicion = Some(crate::Suspicion::InTrace);
        let fault = crate::CallFault {
            act: "lose-request".into(),
            call: call.into(),
            suspicion,
            ..Default::default()
        };
        Cause { calls: vec![fault], ..Cause::default() }
    };
    assert!(!traced("worker>redis HSET").is_traced_apart_from(&traced("worker>redis HSET")));
    assert!(traced("worker>redis HSET").is_traced_apart_from(&traced("worker>redis BLPOP")));
}
