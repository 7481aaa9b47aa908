//! Reads from a finished run how long its cluster took to replace a leader.

use std::time::Duration;

use serde::Deserialize as _;
use squall_checkers::history::{Fault, JournalEffects, faults};
use squall_checkers::{History, Phase, Type};
use squall_nemeses::{Effects, Grudge};
use squall_results::{Leadership, RunData};

/// If writes resume within this time before a fault is healed, the healing may be the cause rather than a failover.
const MARGIN_NS: u64 = 200_000_000;

/// The effects of the faults that do nothing but take a node away until they are healed, the gentlest first.
pub(crate) const STOPS: [Effects; 2] = [Effects::PAUSES, Effects::KILL];

/// The outcome of the loss of a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    /// Another node took over after this time.
    Replaced(Duration),
    /// No node took over during a fault of this length.
    NotReplaced(Duration),
}

/// A fault that took the leader away while all other nodes were left alone.
pub(crate) struct LostLeader {
    /// Whether a partition isolated it; else it was killed or paused.
    pub(crate) is_isolated: bool,
    /// Whether no other fault overlapped with this one.
    pub(crate) is_alone: bool,
    pub(crate) loss: Loss,
}

/// The faults of a run that took the leader away. `nodes` is the number of nodes on which faults act.
pub(crate) fn lost_leaders(
    run: &RunData,
    nodes: usize,
    leaders: &[Leadership],
    end_ns: u64,
) -> Vec<LostLeader> {
    let (all, effects) = (faults(&run.faults, end_ns), JournalEffects::new(&run.faults));
    let isolates = |fault: &Fault, leader: &str| {
        let intent = run.faults.iter().find(|event| event.id == fault.id && event.phase == Phase::Intent);
        // A flapping partition does not count, because the leader is periodically reachable during it.
        let intent = intent.filter(|intent| intent.args["how"]["flap"].is_null());
        let grudge = intent.and_then(|intent| Grudge::deserialize(&intent.args["grudge"]).ok());
        grudge.is_some_and(|grudge| {
            grudge.pairs().all(|(from, to)| from == leader || to == leader)
                && grudge.pairs().count() == 2 * nodes.saturating_sub(1)
        })
    };
    let lost = |fault: &Fault| {
        let leader = &leaders.iter().rfind(|leader| leader.time_ns <= fault.start_ns)?.node;
        let is_isolated = effects.of(fault).contains(Effects::CUTS_NETWORK) && isolates(fault, leader);
        let is_stopped = STOPS.contains(&effects.of(fault)) && fault.nodes == [leader.clone()];
        let is_alone =
            all.iter().all(|other| other.id == fault.id || !other.overlaps(fault.start_ns, fault.end_ns));
        let since = |time_ns: u64| Duration::from_nanos(time_ns - fault.start_ns);
        let next = leaders.iter().find(|next| next.time_ns > fault.start_ns && next.time_ns <= fault.end_ns);
        let loss =
            next.map_or(Loss::NotReplaced(since(fault.end_ns)), |next| Loss::Replaced(since(next.time_ns)));
        (is_isolated || is_stopped).then_some(LostLeader { is_isolated, is_alone, loss })
    };
    all.iter().filter(|fault| !fault.failed).filter_map(lost).collect()
}

/// For a target that does not report its leader: the longest time without a successful write while one node was
/// stopped, and that node.
pub(crate) fn longest_outage<'a>(history: &History, stops: &'a [Fault]) -> Option<(Loss, &'a str)> {
    let writes = history.iter().filter(|op| op.is_client() && op.kind() == Type::Ok && op.f() != "read");
    let times: Vec<u64> = writes.map(|op| op.time_ns()).collect();
    let mut longest = None;
    for stop in stops.iter().filter(|stop| stop.healed) {
        let node = stop.nodes.first().map_or("", String::as_str);
        let end_ns = stop.end_ns.saturating_sub(MARGIN_NS).max(stop.start_ns);
        let (mut last_ns, mut gap_ns) = (stop.start_ns, 0);
        for &time_ns in times.iter().filter(|time_ns| (stop.start_ns..end_ns).contains(time_ns)) {
            gap_ns = gap_ns.max(time_ns.saturating_sub(last_ns));
            last_ns = last_ns.max(time_ns);
        }
        if 2 * (end_ns - last_ns) > end_ns - stop.start_ns {
            return Some((Loss::NotReplaced(Duration::from_nanos(end_ns - stop.start_ns)), node));
        }
        longest = longest.max(Some((gap_ns, node)));
    }
    longest.map(|(gap_ns, node)| (Loss::Replaced(Duration::from_nanos(gap_ns)), node))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use squall_checkers::{FaultEvent, Op, Process};

    use super::*;

    const SECOND: u64 = 1_000_000_000;

    /// The journal events of a partition that isolates one of three nodes from second `from` to second `to`.
    fn cut(id: u64, node: &str, from: u64, to: u64) -> [FaultEvent; 3] {
        let (alone, others) = ["n1", "n2", "n3"].map(String::from).into_iter().partition(|name| name == node);
        let args = json!({"grudge": Grudge::split(&[alone, others])});
        [(Phase::Intent, from), (Phase::Injected, from), (Phase::Healed, to)].map(|(phase, at)| FaultEvent {
            id,
            time_ns: at * SECOND,
            phase,
            fault: "partition".into(),
            args: args.clone(),
            ..FaultEvent::default()
        })
    }

    #[test]
    fn only_cuts_around_the_leader_of_their_time_count() {
        let faults =
            [cut(1, "n2", 1, 2), cut(2, "n1", 3, 9), cut(3, "n1", 10, 11), cut(4, "n3", 12, 14)].concat();
        let run = RunData { faults, ..RunData::default() };
        let leaders =
            [(0, "n1"), (7, "n3")].map(|(at, node)| Leadership { time_ns: at * SECOND, node: node.into() });
        let losses: Vec<Loss> =
            lost_leaders(&run, 3, &leaders, 15 * SECOND).iter().map(|lost| lost.loss).collect();
        assert_eq!(
            losses,
            [Loss::Replaced(Duration::from_secs(4)), Loss::NotReplaced(Duration::from_secs(2))]
        );
    }

    #[test]
    fn an_outage_ends_with_a_write_before_the_healing() {
        let outage = |seconds: &[u64]| {
            let write =
                |&at: &u64| Op::new("write").process(Process::Client(0)).kind(Type::Ok).at(at * SECOND);
            longest_outage(&seconds.iter().map(write).collect(), &faults(&cut(1, "n1", 1, 9), 0))
                .map(|it| it.0)
        };
        assert_eq!(outage(&[0, 1, 4, 5, 6, 7, 8]), Some(Loss::Replaced(Duration::from_secs(3))));
        assert!(matches!(outage(&[0, 1, 9, 10]), Some(Loss::NotReplaced(_))));
    }
}
