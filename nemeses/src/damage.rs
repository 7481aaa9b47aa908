//! Finds in the fault journal the faults that explain a failure: permanent data damage, and justified crashes.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize as _;
use squall_history::{Crash, Effects, FaultEvent, Phase, Remark, node_names};

use crate::faults::{Act, DiskProfile, FilesArgs};

/// The nodes whose data was permanently damaged, each with a reason such as "its files were damaged". A system may be
/// right to refuse to start on such data.
///
/// The `files` fault causes such damage, and so does a power failure after a failed fsync: the data of that fsync is
/// lost even if later fsyncs succeed (see [`DiskProfile::eio_fsync`]). Losing data that was never fsynced does not
/// count as damage. Replacing a node clears its damage.
pub fn damaged(journal: &[FaultEvent]) -> BTreeMap<String, String> {
    let (mut damaged, mut unsaved) = (BTreeMap::new(), BTreeSet::new());
    for event in journal.iter().filter(|event| event.phase == Phase::Injected) {
        let effects = event.effects();
        if effects.contains(Effects::WIPES) {
            for node in affected(event, "new_pids") {
                damaged.remove(node);
                unsaved.remove(node);
            }
        }
        if effects.contains(Effects::DAMAGES_FILES) {
            damaged.extend(
                affected(event, "file").map(|node| (node.clone(), "its files were damaged".to_owned())),
            );
        }
        if effects.contains(Effects::FAILS_DISK) {
            unsaved
                .extend(event.nodes.iter().filter(|node| has_failed_fsyncs(journal, event, node)).cloned());
        }
        if effects.contains(Effects::LOSES_UNSYNCED) {
            let affected = event.nodes.iter().filter(|node| unsaved.contains(*node));
            let how = "its power failed after fsyncs had failed";
            damaged.extend(affected.map(|node| (node.clone(), how.to_owned())));
        }
    }
    damaged
}

/// The reason why a node need not serve after an I/O error. A system is right to refuse work from then on, until it
/// is restarted.
pub const AWAITS_RESTART: &str = "its disk had returned an error, and it was not restarted since";

/// The nodes on which a user's disk fault has taken effect since they were last started. The errors of the built-in
/// fault are counted by the agents instead.
pub fn awaiting_restart(journal: &[FaultEvent]) -> BTreeSet<String> {
    let mut awaiting = BTreeSet::new();
    for event in journal.iter().filter(|event| event.receipt.as_ref().is_some_and(|it| it.confirmed)) {
        let effects = event.effects();
        if effects.contains(Effects::FAILS_DISK) && disk_profile(journal, event).is_none() {
            awaiting.extend(event.nodes.iter().cloned());
        } else if effects.contains(Effects::RESTARTS) {
            awaiting.retain(|node| !event.nodes.contains(node));
        }
    }
    awaiting
}

/// A remark that so many nodes silently lost saved data that two majorities may no longer share an intact node. No
/// system that relies on majorities survives that. `None` if fewer nodes lost data.
pub fn forgotten(journal: &[FaultEvent], nodes: usize) -> Option<Remark> {
    let mut forgetful: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for event in journal {
        let Some(act) =
            arguments(journal, event).and_then(|args| Some(FilesArgs::deserialize(args).ok()?.damage.act))
        else {
            continue;
        };
        let (phase, measured, what) = match act {
            Act::Restore(_) => (Phase::Healed, "changed", "files:restore"),
            Act::Truncate(_) => (Phase::Injected, "file", "files:truncate"),
            Act::Flip(_) | Act::Copy(_) => continue,
        };
        if event.phase == phase && event.effects().contains(Effects::DAMAGES_FILES) {
            forgetful.entry(what).or_default().extend(affected(event, measured).map(String::as_str));
        }
    }
    forgetful.retain(|_, nodes| !nodes.is_empty());
    let all: BTreeSet<&str> = forgetful.values().flatten().copied().collect();
    // The minimum number of nodes that any two majorities share.
    let shared = 2 * (nodes / 2 + 1) - nodes;
    (all.len() >= shared && !all.is_empty()).then(|| {
        let faults: Vec<&str> = forgetful.keys().copied().collect();
        let all: Vec<&str> = all.into_iter().collect();
        Remark::DataForgotten { faults: faults.join(" and "), from: node_names::brief(&all, ", "), nodes }
    })
}

/// How long after the healing of a fault a process may still stop because of it.
const CRASH_WINDOW_NS: u64 = 5_000_000_000;

/// How long after the healing of a fault a process that starts may still find its peers away.
const AFTERMATH_NS: u64 = 60_000_000_000;

/// The fault that justifies this crash, in words. `None` if no fault in the journal explains the crash.
/// `declared` has the effects of each kind of fault: the journal lacks them while an injection is under way.
pub fn excuse(journal: &[FaultEvent], declared: &[(String, Effects)], crash: &Crash) -> Option<String> {
    let before: Vec<FaultEvent> =
        journal.iter().filter(|event| event.time_ns <= crash.time_ns).cloned().collect();
    // Bad data justifies an exit or an abort, but not a segmentation fault.
    let trap = crash.trap();
    if let Some(how) = damaged(&before).remove(&crash.node).filter(|_| trap.is_none()) {
        return Some(format!("after {how}"));
    }
    // The kernel reports an I/O error in a mapped file with SIGBUS.
    if crash.after_io_error && matches!(trap, None | Some("SIGBUS")) {
        return Some("under the fault disk".to_owned());
    }
    if let Some(why) = excuse_by_policy(&before, crash) {
        return Some(format!("{why}, and was restarted by its policy"));
    }
    let explains = |intent: &&FaultEvent| {
        let end = |event: &&FaultEvent| {
            event.id == intent.id && matches!(event.phase, Phase::Healed | Phase::Failed)
        };
        let ended_ns = before.iter().find(end).map(|event| event.time_ns);
        let Some((_, effects)) = declared.iter().find(|(kind, _)| *kind == intent.fault) else {
            return false;
        };
        // The target may hit damage before the injection is recorded in the journal.
        let is_damaging = effects.contains(Effects::DAMAGES_FILES) && ended_ns.is_none();
        // The built-in disk fault has returned no error to this process, but a system may give up on a slow disk.
        let is_harmless = disk_profile(journal, intent).is_some_and(|profile| !is_slow(&profile));
        let is_bug = match *effects {
            // A nemesis of the user's may send any signal, and a stack that cannot grow causes SIGSEGV.
            effects if effects.intersects(Effects::UNDECLARED | Effects::LIMITS_MEMORY) => false,
            effects if effects.contains(Effects::FAILS_DISK) => is_harmless || trap.is_some(),
            // A system may refuse a setting, and does so with an exit code.
            effects if effects == Effects::RESTARTS | Effects::MAY_EXIT => {
                trap.is_some() || crash.signal.is_some()
            }
            effects => {
                trap.is_some() && effects.intersects(Effects::CHANGES_MEMBERS | Effects::DAMAGES_FILES)
            }
        };
        let is_reason =
            (is_damaging || effects.intersects(Effects::MAY_EXIT | Effects::UNDECLARED)) && !is_bug;
        is_reason && ended_ns.is_none_or(|ended_ns| crash.time_ns <= ended_ns + CRASH_WINDOW_NS)
    };
    let mut intents =
        before.iter().filter(|event| event.phase == Phase::Intent && event.nodes.contains(&crash.node));
    intents.find(explains).map(|intent| format!("under the fault {}", intent.fault))
}

/// Why an exit that a restart policy covers is expected. A fault on any node explains an error, since services depend
/// on each other, and does so for the life of a process, which may use a broken connection much later.
fn excuse_by_policy(before: &[FaultEvent], crash: &Crash) -> Option<String> {
    let started_ns =
        crash.time_ns.saturating_sub(crash.restart.filter(|_| crash.is_ordinary_exit())?.uptime_ns);
    if crash.exit_code == Some(0) {
        return Some("with exit code 0".to_owned());
    } else if crash.time_ns == 0 {
        return Some("before the run began".to_owned());
    }
    let is_over = |event: &FaultEvent| match event.phase {
        Phase::Healed => event.time_ns + AFTERMATH_NS < started_ns,
        phase => phase == Phase::Failed,
    };
    let over = BTreeSet::from_iter(before.iter().filter(|event| is_over(event)).map(|event| event.id));
    before
        .iter()
        .rfind(|event| !over.contains(&event.id))
        .map(|event| format!("after the fault {}", event.fault))
}

fn is_slow(profile: &DiskProfile) -> bool {
    profile.slow_fsync_ms + profile.slow_read_ms + profile.slow_write_ms > 0.0
}

/// Whether a disk fault has failed an fsync on a node. Until its healing reports that, it may have.
fn has_failed_fsyncs(journal: &[FaultEvent], event: &FaultEvent, node: &str) -> bool {
    let healed = journal.iter().find(|other| other.id == event.id && other.phase == Phase::Healed);
    let failed =
        healed.and_then(|healed| healed.receipt.as_ref()?.measured.get(node)?["fsyncs_failed"].as_u64());
    failed != Some(0) && disk_profile(journal, event).is_some_and(|profile| profile.eio_fsync > 0.0)
}

fn disk_profile(journal: &[FaultEvent], event: &FaultEvent) -> Option<DiskProfile> {
    arguments(journal, event).and_then(|args| DiskProfile::deserialize(&args["profile"]).ok())
}

/// The arguments of a fault, which are recorded in its intent event.
fn arguments<'a>(journal: &'a [FaultEvent], event: &FaultEvent) -> Option<&'a serde_json::Value> {
    let intent = |other: &&FaultEvent| other.id == event.id && other.phase == Phase::Intent;
    journal.iter().find(intent).map(|intent| &intent.args)
}

/// The nodes for which the event's receipt has a non-zero measurement named `what`. A confirmed receipt that measures
/// no node in particular counts for all its nodes.
fn affected<'a>(event: &'a FaultEvent, what: &'a str) -> impl Iterator<Item = &'a String> {
    let of = |node: &String| event.receipt.as_ref()?.measured.get(node);
    let is_confirmed = event.receipt.as_ref().is_some_and(|receipt| receipt.confirmed);
    let is_general = is_confirmed && event.nodes.iter().all(|node| of(node).is_none());
    event
        .nodes
        .iter()
        .filter(move |node| is_general || of(node).and_then(|it| it.get(what)).is_some_and(|it| it != 0))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use squall_history::Receipt;

    use super::*;

    /// A journal of faults: kind, arguments, and what was measured on n1 when it was injected and when it was healed.
    fn journal(faults: &[(&str, Value, [Value; 2])]) -> Vec<FaultEvent> {
        let mut events = Vec::new();
        for (id, (fault, args, measured)) in (1..).zip(faults) {
            let of = |phase| FaultEvent {
                id,
                phase,
                fault: (*fault).to_owned(),
                nodes: vec!["n1".to_owned(), "n2".to_owned()],
                ..FaultEvent::default()
            };
            events.push(FaultEvent { args: args.clone(), ..of(Phase::Intent) });
            for (phase, measured) in [Phase::Injected, Phase::Healed].into_iter().zip(measured) {
                let receipt = Some(Receipt::confirmed("done").with("n1", measured.clone()));
                events.push(FaultEvent { receipt, ..of(phase) });
            }
        }
        events
    }

    fn files(act: Value, measured: [Value; 2]) -> (&'static str, Value, [Value; 2]) {
        ("files", json!({"damage": {"act": act, "file": null}, "seed": 1}), measured)
    }

    #[test]
    fn a_node_may_wait_for_a_restart_after_a_users_disk_fault_took_effect() {
        let fault = |kind, args| (kind, args, [Value::Null, Value::Null]);
        let own = || fault("disk", Value::Null);
        let awaiting = |faults: &[_]| awaiting_restart(&journal(faults)).len();
        assert_eq!(awaiting(&[fault("kill", Value::Null), own()]), 2);
        for restart in ["kill", "restart", "rolling", "crash-loop", "flags", "replace"] {
            assert_eq!(awaiting(&[own(), fault(restart, Value::Null)]), 0, "{restart}");
        }
        assert_eq!(awaiting(&[fault("disk", json!({"profile": {"eio_fsync": 1.0}}))]), 0, "the agent knows");
        let mut without_effect = journal(&[own()]);
        without_effect.iter_mut().flat_map(|event| &mut event.receipt).for_each(|it| it.confirmed = false);
        assert!(awaiting_restart(&without_effect).is_empty());
    }

    #[test]
    fn a_disk_fault_excuses_an_exit_only_after_an_error_or_while_it_is_slow() {
        for (profile, after_io_error, time_s, signal, is_excused) in [
            ("eio-write=5%", true, 60, "SIGABRT", true),
            ("eio-write=5%", true, 0, "SIGSEGV", false),
            ("eio-write=5%", false, 0, "SIGABRT", false),
            ("slow-fsync=4s", false, 0, "SIGABRT", true),
            ("slow-fsync=4s", false, 60, "SIGABRT", false),
        ] {
            let args = json!({"profile": profile.parse::<DiskProfile>().unwrap()});
            let mut crash = Crash::default();
            (crash.node, crash.time_ns) = ("n1".into(), time_s * 1_000_000_000);
            (crash.signal, crash.after_io_error) = (Some(signal.into()), after_io_error);
            let journal = journal(&[("disk", args, [Value::Null, Value::Null])]);
            let excuse = excuse(&journal, &[("disk".into(), Effects::of_name("disk"))], &crash);
            assert_eq!(excuse.is_some(), is_excused, "{profile}: {crash:?}");
        }
    }

    #[test]
    fn a_users_fault_damages_and_wipes_nodes_as_it_declares() {
        let injected = |effects: Effects| FaultEvent {
            phase: Phase::Injected,
            fault: "own".into(),
            nodes: vec!["n1".into()],
            receipt: Some(Receipt::confirmed("done").with(Effects::KEY, effects)),
            ..FaultEvent::default()
        };
        assert_eq!(damaged(&[Effects::DAMAGES_FILES, Effects::KILL].map(injected)).len(), 1);
        assert_eq!(damaged(&[Effects::DAMAGES_FILES, Effects::WIPES].map(injected)).len(), 0);
    }

    #[test]
    fn only_unrecoverable_faults_count_as_damage() {
        let none = || [Value::Null, Value::Null];
        let flipped = || files(json!({"flip": 8}), [json!({"file": "wal"}), Value::Null]);
        let fails = |eio: f64| ("disk", json!({"profile": {"eio_fsync": eio}, "seed": 1}), none());
        let power = || ("power", json!({"lose": {"tearing": null}}), none());
        let replaced = || ("replace", Value::Null, [json!({"new_pids": [9]}), Value::Null]);
        for (faults, nodes) in [
            (vec![flipped()], vec!["n1"]),
            (vec![flipped(), replaced()], vec![]),
            (vec![files(json!({"flip": 8}), none())], vec![]),
            (vec![power()], vec![]),
            (vec![fails(0.0), power()], vec![]),
            (vec![power(), fails(0.2)], vec![]),
            (vec![fails(0.2), power()], vec!["n1", "n2"]),
            (vec![("disk", fails(0.2).1, [Value::Null, json!({"fsyncs_failed": 0})]), power()], vec!["n2"]),
        ] {
            assert_eq!(damaged(&journal(&faults)).into_keys().collect::<Vec<_>>(), nodes, "{faults:?}");
        }
    }

    #[test]
    fn only_a_recent_fault_on_its_node_that_is_a_reason_to_stop_excuses_a_crash() {
        for (fault, node, time_s, signal, is_excused) in [
            ("disk", "n1", 1, "SIGABRT", true),
            ("disk", "n1", 6, "SIGABRT", false),
            ("disk", "n3", 1, "SIGABRT", false),
            ("disk", "n1", 1, "SIGSEGV", false),
            ("memory", "n1", 1, "SIGSEGV", true),
            ("kill", "n1", 1, "SIGABRT", false),
            ("partition", "n1", 1, "SIGABRT", false),
            ("hold", "n1", 1, "SIGABRT", false),
            ("own", "n1", 1, "SIGABRT", true),
            ("files", "n1", 60, "SIGABRT", true),
            ("files", "n1", 60, "SIGSEGV", false),
            ("files", "n1", 1, "SIGBUS", false),
            ("flags", "n1", 1, "SIGSEGV", false),
            ("flags", "n1", 1, "SIGABRT", false),
            ("replace", "n1", 1, "SIGILL", false),
            ("replace", "n1", 1, "SIGABRT", true),
            ("membership", "n1", 1, "SIGFPE", false),
            ("files", "n2", 1, "SIGABRT", false),
        ] {
            let mut crash = Crash::default();
            (crash.node, crash.time_ns, crash.signal) =
                (node.into(), time_s * 1_000_000_000, Some(signal.into()));
            let journal = journal(&[(fault, Value::Null, [json!({"file": "wal"}), Value::Null])]);
            assert_eq!(
                excuse(&journal, &[(fault.into(), Effects::of_name(fault))], &crash).is_some(),
                is_excused,
                "{fault}: {crash:?}"
            );
        }
    }

    #[test]
    fn data_loss_that_breaks_quorum_intersection_is_reported() {
        let restored = |changed: u64| {
            files(json!({"restore": 64}), [json!({"file": "wal", "bytes": 9}), json!({"changed": changed})])
        };
        let told = forgotten(&journal(&[restored(5)]), 3).unwrap().to_string();
        assert_eq!(
            told,
            "files:restore took saved data from n1: no system that needs a majority of 3 nodes survives that."
        );
        assert_eq!(forgotten(&journal(&[restored(5)]), 4), None, "3 and 3 of 4 share two");
        assert_eq!(forgotten(&journal(&[restored(0)]), 3), None, "nothing had changed");
        let cut = files(json!({"truncate": 64}), [json!({"file": "wal"}), Value::Null]);
        assert!(forgotten(&journal(&[cut]), 3).unwrap().to_string().starts_with("files:truncate took"));
        let flipped = files(json!({"flip": 8}), [json!({"file": "wal"}), Value::Null]);
        assert_eq!(forgotten(&journal(&[flipped]), 3), None);
        assert_eq!(forgotten(&[], 3), None);
    }
}
