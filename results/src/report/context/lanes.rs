//! The states of each node over time, and the log lines, in the form that the page's scripts read.

use std::collections::HashMap;

use serde::Serialize;
use serde_json::{Value, json};
use squall_history::{Crash, Effects, Fault, JournalEffects, Phase};

use crate::store::evidence::logs::Logs;
use crate::{RoleChange, RunData};

/// A node state other than plain "up". Later variants are drawn on top of earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(in crate::report) enum State {
    Leader,
    Paused,
    /// The fault stops and starts the node at times that the journal does not record.
    Restarting,
    Crashed,
    Down,
    /// The node is no member of the cluster.
    Absent,
}

/// A state with its start and its end.
pub(in crate::report) type Span = (State, u64, u64);

/// The state of a node under a fault with these effects.
fn state_under(effects: Effects) -> Option<State> {
    let states = [
        (Effects::KILL, State::Down),
        (Effects::RESTARTS, State::Restarting),
        (Effects::PAUSES, State::Paused),
    ];
    states.into_iter().find(|(cause, _)| effects.contains(*cause)).map(|(_, state)| state)
}

/// The periods in which a node reported itself as leader.
pub(super) fn terms(roles: &[RoleChange], node: &str, end_ns: u64) -> impl Iterator<Item = Span> + use<> {
    let own: Vec<&RoleChange> = roles.iter().filter(|change| change.node == node).collect();
    let begun = own.iter().enumerate().filter(|(_, change)| change.leads);
    let term = |(at, change): (usize, &&RoleChange)| {
        (State::Leader, change.time_ns, own.get(at + 1).map_or(end_ns, |next| next.time_ns))
    };
    Vec::from_iter(begun.map(term)).into_iter()
}

/// For each node, the periods in which it was in a state other than plain "up".
pub(in crate::report) fn lanes(
    data: &RunData,
    faults: &[Fault],
    roles: &[RoleChange],
    end_ns: u64,
) -> Vec<Vec<Span>> {
    let (crashes, effects) = (Crash::all(&data.history), JournalEffects::new(&data.faults));
    // Start at the intent, since the receipt may come long after the kill: a power failure first waits for the disk.
    let intents = data.faults.iter().filter(|event| event.phase == Phase::Intent);
    let intents: HashMap<u64, u64> = intents.map(|event| (event.id, event.time_ns)).collect();
    let start_ns = |fault: &Fault| intents.get(&fault.id).copied().unwrap_or(fault.start_ns);
    // The last healing ends the wait for a restart.
    let healed_ns =
        faults.iter().map(|it| it.end_ns).fold((data.config.time_limit_s * 1e9) as u64, u64::max).min(end_ns);
    let lane = |node: &String| {
        let own = faults.iter().filter(|fault| !fault.failed && fault.nodes.contains(node));
        let mut spans: Vec<Span> =
            own.filter_map(|it| Some((state_under(effects.of(it))?, start_ns(it), it.end_ns))).collect();
        let absences = data.config.absences_of(node, end_ns);
        spans.extend(absences.iter().map(|&(from, to)| (State::Absent, from, to)));
        // A node may exit when it is removed.
        let has_left =
            |crash: &Crash| crash.excused.is_some() && absences.iter().any(|it| it.1 > crash.time_ns);
        let stops: Vec<Span> = spans.iter().filter(|span| span.0 != State::Paused).copied().collect();
        for (_, crash) in
            crashes.iter().filter(|(_, crash)| crash.node == *node && crash.is_exit() && !has_left(crash))
        {
            // A crashed node stays down until its policy restarts it, a fault that stops it is healed, or the run ends.
            let restarted = crash.restart.map(|restart| {
                (crash.time_ns + restart.delay_ns).min(if crash.time_ns < healed_ns {
                    healed_ns
                } else {
                    end_ns
                })
            });
            let started =
                stops.iter().map(|span| span.2).chain(restarted).filter(|&ns| ns > crash.time_ns).min();
            spans.push((State::Crashed, crash.time_ns, started.unwrap_or(end_ns)));
        }
        spans.extend(terms(roles, node, end_ns));
        spans.sort_unstable();
        spans
    };
    data.config.nodes.iter().map(lane).collect()
}

/// The log lines as columns: times in microseconds, nodes, levels from 0 to 2, and texts.
pub(in crate::report) fn log_columns(logs: &Logs) -> Value {
    let lines = || logs.lines.iter();
    json!({
        "times": lines().map(|line| line.time_ns / 1_000).collect::<Vec<_>>(),
        "nodes": lines().map(|line| line.node).collect::<Vec<_>>(),
        "levels": lines().map(|line| line.level as u8).collect::<Vec<_>>(),
        "texts": lines().map(|line| line.text.as_str()).collect::<Vec<_>>(),
    })
}
