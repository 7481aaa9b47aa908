//! Chooses the faults to show with an anomaly: the ones that overlap its operations, or else the nearest one.

use squall_history::{Anomaly, Effects, Fault, History, JournalEffects, OpRef, Process, Type, Value};

use super::nodes::Holders;
use super::ops::{OpRow, Ops, Outcome, split};
use super::units;
use crate::RunData;
use crate::anomalies::broken_evaluation;

/// A fault that ended more than this long before an operation is considered unrelated to it.
const RECENT_FAULT_NS: u64 = 2_000_000_000;

/// The effects that destroy data on a node at one moment.
pub(crate) const DESTROYS: Effects = Effects::LOSES_UNSYNCED.union(Effects::DAMAGES_FILES);

/// The effects that can make a node lose acknowledged data, the likeliest first. A graceful restart comes last.
const LOSE_DATA: [Effects; 5] =
    [Effects::LOSES_UNSYNCED, Effects::DAMAGES_FILES, Effects::WIPES, Effects::KILL, Effects::RESTARTS];

/// A fault and its timing relative to the operations of a witness.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Near<'a> {
    pub(crate) fault: &'a Fault,
    pub(crate) when: When,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum When {
    /// The fault was active while an operation ran.
    During,
    /// The fault was healed this many nanoseconds before an operation began.
    Healed(u64),
    /// The fault began this many nanoseconds after an operation ended, and before the last operation began.
    Between(u64),
    /// The fault damaged files before the operations, and its node restarted between them.
    BeforeRestart,
}

impl Near<'_> {
    /// Describes when the operations ran relative to the fault: `during partition {n1} | {n2}`, `200 ms after kill n1
    /// was healed` or `in between: kill n1`.
    pub(crate) fn name(&self) -> String {
        let [before, after] = self.around();
        format!("{before} {} {}{after}", self.fault.fault, self.fault.what)
    }

    /// The text that goes before and after the fault in that description.
    pub(crate) fn around(&self) -> [String; 2] {
        match self.when {
            When::During => ["during".to_owned(), String::new()],
            When::Healed(ns) => [format!("{} after", units::span(ns)), " was healed".to_owned()],
            When::Between(_) => ["in between:".to_owned(), String::new()],
            When::BeforeRestart => ["earlier:".to_owned(), ", which restarted in between".to_owned()],
        }
    }
}

/// The operations of a history, indexed to look up the witnesses of its anomalies.
pub(crate) struct Witnesses<'a> {
    data: &'a RunData,
    ops: Ops,
    pub(crate) effects: JournalEffects,
}

impl<'a> Witnesses<'a> {
    pub(crate) fn of(data: &'a RunData) -> Witnesses<'a> {
        Witnesses { data, ops: Ops::of(&data.history), effects: JournalEffects::new(&data.faults) }
    }

    /// The start of the witness' first operation, the end of its last one, and the number of its operations.
    pub(crate) fn extent(&self, anomaly: &Anomaly) -> Option<(u64, u64, usize)> {
        let rows = self.ops.witness(anomaly);
        extent(&rows).map(|(from_ns, to_ns)| (from_ns, to_ns, rows.len()))
    }

    /// The faults that came after a lost write, but that the write is known to have survived.
    pub(crate) fn survived<'b>(&self, anomaly: &Anomaly, bands: &'b [Fault]) -> Vec<&'b Fault> {
        let rows = self.ops.witness(anomaly);
        let intact = Intact::of(self.data, &self.effects, anomaly, &rows, bands);
        let loss = Loss::of(self.data, &self.effects, anomaly, &rows, bands, &intact);
        loss.into_iter().flat_map(|it| it.survived).chain(intact.faults).collect()
    }

    /// Whether the anomaly is about a lost element that some node still has.
    pub(crate) fn is_partial_loss(&self, anomaly: &Anomaly) -> bool {
        let holders = || Holders::read(&self.data.config, &self.data.history, anomaly);
        crate::anomalies::reports_loss(&anomaly.kind) && holders().is_some_and(|it| !it.with.is_empty())
    }

    /// The faults that the report names with the anomaly, in its order.
    pub(crate) fn blamed<'b>(&self, anomaly: &Anomaly, bands: &'b [Fault]) -> Vec<&'b Fault> {
        faults(self.data, &self.effects, anomaly, &self.ops.witness(anomaly), bands)
            .iter()
            .map(|near| near.fault)
            .collect()
    }
}

/// The faults to show with an anomaly whose witness consists of `rows`. For data loss, the list starts with the fault
/// between those operations that most likely caused the loss.
pub(crate) fn faults<'a>(
    data: &RunData,
    effects: &JournalEffects,
    anomaly: &Anomaly,
    rows: &[OpRow],
    bands: &'a [Fault],
) -> Vec<Near<'a>> {
    let history = &data.history;
    if let Some(evaluation) = broken_evaluation(history, anomaly) {
        return before(evaluation.time_ns, rows, bands);
    }
    let intact = Intact::of(data, effects, anomaly, rows, bands);
    let suspects = Vec::from_iter(bands.iter().filter(|fault| !intact.faults.contains(fault)));
    let mut faults = met_or_nearest(history, rows, &suspects);
    let cause = Loss::of(data, effects, anomaly, rows, bands, &intact).map(|loss| loss.cause);
    if let Some(cause) =
        cause.filter(|cause| !faults.iter().any(|it| it.fault == cause.fault && it.when == When::During))
    {
        faults.retain(|near| near.when == When::During);
        faults.insert(0, cause);
    }
    // A power failure or newer damage needs no further explanation.
    let explains = |near: &Near<'_>| {
        !matches!(near.when, When::Healed(_)) && effects.of(near.fault).intersects(DESTROYS)
    };
    if crate::anomalies::reports_loss(&anomaly.kind)
        && !faults.iter().any(explains)
        && let Some((from_ns, to_ns)) = extent(rows)
        && let Some(fault) = dormant_damage(effects, bands, from_ns, to_ns)
        && !intact.faults.contains(&fault)
    {
        faults.retain(|near| near.fault != fault);
        faults.insert(0, Near { fault, when: When::BeforeRestart });
    }
    faults
}

/// The last damage to files that came before `from_ns`, if the first restart of its node overlaps the time from then
/// until `to_ns`. A running server seldom reads its files again, so such damage takes effect at the restart, unless
/// that wipes the node.
pub(crate) fn dormant_damage<'a>(
    effects: &JournalEffects,
    bands: &'a [Fault],
    from_ns: u64,
    to_ns: u64,
) -> Option<&'a Fault> {
    let with = |effect| bands.iter().filter(move |it| !it.failed && effects.of(it).contains(effect));
    with(Effects::DAMAGES_FILES).filter(|damage| damage.confirmed && damage.start_ns < from_ns).rfind(
        |damage| {
            let is_of_node = |restart: &&Fault| restart.nodes.iter().any(|node| damage.nodes.contains(node));
            let first = with(Effects::RESTARTS).filter(is_of_node).find(|it| it.end_ns >= damage.start_ns);
            first.is_some_and(|it| it.overlaps(from_ns, to_ns) && !effects.of(it).contains(Effects::WIPES))
        },
    )
}

/// The start of the first of these operations, and the end of the last.
fn extent(rows: &[OpRow]) -> Option<(u64, u64)> {
    Some((rows.first()?.start_ns, rows.iter().map(end).max()?))
}

/// The faults that began before a rule was broken: the active ones, then those that overlap the operations that
/// mention its values, then the others from the latest. A rule may look at damage of any age.
fn before<'a>(time_ns: u64, rows: &[OpRow], bands: &'a [Fault]) -> Vec<Near<'a>> {
    let when = |fault: &Fault| match time_ns.checked_sub(fault.end_ns) {
        Some(ns @ 1..) if fault.healed => When::Healed(ns),
        _ => When::During,
    };
    let earlier = bands.iter().filter(|fault| !fault.failed && fault.start_ns <= time_ns);
    let mut faults = Vec::from_iter(earlier.map(|fault| Near { fault, when: when(fault) }));
    let is_met = |fault: &Fault| rows.iter().any(|row| fault.overlaps(row.start_ns, end(row)));
    faults.sort_by_key(|near| (near.when != When::During, !is_met(near.fault), distance(near.when)));
    faults
}

/// The nodes that still have an element which others lack, and the faults that have hit only those.
#[derive(Default)]
struct Intact<'a, 'd> {
    nodes: Vec<&'d str>,
    faults: Vec<&'a Fault>,
}

impl<'a, 'd> Intact<'a, 'd> {
    /// Empty unless another fault may explain the loss. Otherwise a node that has the element may have failed to pass
    /// it on.
    fn of(
        data: &'d RunData,
        effects: &JournalEffects,
        anomaly: &Anomaly,
        rows: &[OpRow],
        bands: &'a [Fault],
    ) -> Intact<'a, 'd> {
        let Holders { with, without } = Holders::of(data, anomaly);
        let Some((from_ns, to_ns)) = extent(rows).filter(|_| !with.is_empty() && !without.is_empty()) else {
            return Intact::default();
        };
        let is_elsewhere = |fault: &&Fault| {
            !fault.nodes.is_empty()
                && !effects.of(fault).is_on_network()
                && fault.nodes.iter().all(|node| with.contains(&node.as_str()))
        };
        let (faults, others): (Vec<&Fault>, Vec<&Fault>) = bands.iter().partition(is_elsewhere);
        let may_explain = |fault: &Fault| {
            let has_hit_loser = fault.nodes.iter().any(|node| without.contains(&node.as_str()));
            let effects = effects.of(fault);
            effects.contains(Effects::CUTS_NETWORK) || effects.may_lose_data() && has_hit_loser
        };
        let is_explained =
            others.iter().any(|it| !it.failed && it.overlaps(from_ns, to_ns) && may_explain(it));
        if is_explained { Intact { nodes: with, faults } } else { Intact::default() }
    }
}

/// The faults between a write and the operation that missed it.
struct Loss<'a> {
    /// The fault most likely to have destroyed the data.
    cause: Near<'a>,
    /// The faults after which the data was still read.
    survived: Vec<&'a Fault>,
}

impl<'a> Loss<'a> {
    fn of(
        data: &RunData,
        effects: &JournalEffects,
        anomaly: &Anomaly,
        rows: &[OpRow],
        bands: &'a [Fault],
        intact: &Intact<'a, '_>,
    ) -> Option<Loss<'a>> {
        if !crate::anomalies::reports_loss(&anomaly.kind) {
            return None;
        }
        let (from, missed) = (rows.iter().map(end).min()?, rows.last()?);
        let (seen, to) = last_seen(data, rows, &intact.nodes)
            .map_or((from, missed.start_ns), |ns| (ns.max(from), end(missed)));
        let rank = |fault: &Fault| LOSE_DATA.iter().position(|&losing| effects.of(fault).contains(losing));
        let order = |fault: &&Fault| {
            (effects.of(fault).contains(Effects::GRACEFUL), rank(fault), fault.start_ns.abs_diff(seen))
        };
        let is_between = |it: &&Fault| {
            !it.failed
                && rank(it).is_some()
                && (from..to).contains(&it.start_ns)
                && !intact.faults.iter().any(|other| other == it)
        };
        let next = bands.iter().filter(is_between).filter(|fault| fault.start_ns >= seen).min_by_key(order);
        // Damage to files may show only at the next restart, and a power failure only when another replica fails.
        let is_harmless = |fault: &Fault, next: &Fault| {
            let is_everywhere = next.nodes.iter().all(|node| fault.nodes.contains(node));
            !effects.of(fault).contains(Effects::DAMAGES_FILES)
                && (is_everywhere || !effects.of(fault).contains(Effects::LOSES_UNSYNCED))
        };
        let (survived, suspects): (Vec<_>, Vec<_>) = bands
            .iter()
            .filter(is_between)
            .partition(|fault| fault.start_ns < seen && next.is_some_and(|next| is_harmless(fault, next)));
        let fault = suspects.into_iter().min_by_key(order)?;
        Some(Loss { cause: Near { fault, when: When::Between(fault.start_ns - from) }, survived })
    }
}

/// The start time of the last read that still returned the lost element, which the witness' first operation added and
/// its last operation missed. That read is not part of the witness, and was on none of the `intact` nodes.
fn last_seen(RunData { history, config, .. }: &RunData, rows: &[OpRow], intact: &[&str]) -> Option<u64> {
    let (added, missed) = (history.get(rows.first()?.first as usize), rows.last()?);
    let written = added.value();
    let has_element = |read: &Value| match (split(&written), split(read)) {
        (Some((key, element)), Some((read_key, Value::Array(all)))) => {
            key == read_key && all.contains(element)
        }
        _ => read.as_array().is_some_and(|all| all.contains(&written)),
    };
    let mut events = (added.index()..missed.last as usize).rev().map(|at| history.get(at)).filter(|event| {
        intact.is_empty() || config.node_of(event.process()).is_none_or(|node| !intact.contains(&node))
    });
    let seen = events
        .find(|event| event.kind() == Type::Ok && event.f() == "read" && has_element(&event.value()))?;
    let invoked =
        (0..seen.index()).rev().map(|at| history.get(at)).find(|it| it.process() == seen.process())?;
    Some(invoked.time_ns())
}

/// The faults that were active during any of these operations, ordered by the latest operation that they overlap,
/// latest first. If there are none, the nearest fault that ended just before an operation or began between two.
fn met_or_nearest<'a>(history: &History, rows: &[OpRow], bands: &[&'a Fault]) -> Vec<Near<'a>> {
    let mut met: Vec<(u64, &Fault)> = Vec::new();
    for &fault in bands {
        let last =
            rows.iter().filter(|row| fault.overlaps(row.start_ns, end(row))).map(|row| row.start_ns).max();
        met.extend(last.map(|last| (last, fault)));
    }
    met.sort_by_key(|&(last, fault)| (std::cmp::Reverse(last), fault.start_ns));
    if !met.is_empty() {
        return met.into_iter().map(|(_, fault)| Near { fault, when: When::During }).collect();
    }
    let recovered = recovered(history);
    let nearest =
        bands.iter().copied().filter(|fault| !fault.failed).filter_map(|fault| near(rows, fault, recovered));
    nearest.min_by_key(|near| distance(near.when)).into_iter().collect()
}

/// The end time of an operation. For an operation that never completed, only its start time is meaningful.
fn end(row: &OpRow) -> u64 {
    if row.outcome == Outcome::Open { row.start_ns } else { row.end_ns }
}

/// The timing of `fault` relative to `rows`. Operations after the event `recovered` only look for damage, so a fault
/// that was healed just before them is not considered a cause.
fn near<'a>(rows: &[OpRow], fault: &'a Fault, recovered: usize) -> Option<Near<'a>> {
    let last = rows.iter().map(|row| row.start_ns).max()?;
    let healed = rows
        .iter()
        .filter(|row| fault.healed && (row.first as usize) < recovered)
        .filter_map(|row| row.start_ns.checked_sub(fault.end_ns))
        .filter(|&ns| ns <= RECENT_FAULT_NS)
        .map(When::Healed);
    let came = rows
        .iter()
        .filter(|_| fault.start_ns < last)
        .filter_map(|row| fault.start_ns.checked_sub(end(row)))
        .map(When::Between);
    let when = healed.chain(came).min_by_key(|&when| distance(when))?;
    Some(Near { fault, when })
}

fn distance(when: When) -> u64 {
    match when {
        When::During | When::BeforeRestart => 0,
        When::Healed(ns) | When::Between(ns) => ns,
    }
}

/// The index of the event at which the cluster had recovered from the last healing; `usize::MAX` if it never did.
pub(super) fn recovered(history: &History) -> usize {
    let recovered = |event: &OpRef<'_>| {
        event.process() == Process::Nemesis && event.f() == "recover" && event.kind() != Type::Invoke
    };
    history.iter().filter(recovered).last().map_or(usize::MAX, OpRef::index)
}

#[cfg(test)]
mod tests {
    use squall_history::Op;

    use super::*;

    const S: u64 = 1_000_000_000;

    /// An add at 10 s, and a read at 40 s that lacks it; each takes a second.
    fn history(recovered: bool) -> History {
        let by = |f: &'static str, at: u64| [Op::new(f).at(at), Op::new(f).kind(Type::Ok).at(at + S)];
        let recover = Op::new("recover").process(Process::Nemesis).kind(Type::Info).at(39 * S);
        let recover = recovered.then_some(recover);
        by("add", 10 * S).into_iter().chain(recover).chain(by("read", 40 * S)).collect()
    }

    fn fault(name: &str, start_ns: u64, end_ns: u64) -> Fault {
        Fault {
            id: 1,
            fault: name.into(),
            what: "n1".into(),
            nodes: vec!["n1".into()],
            start_ns,
            end_ns,
            confirmed: true,
            pending: false,
            failed: false,
            healed: true,
            receipts: Vec::new(),
        }
    }

    fn told(bands: &[Fault], recovered: bool) -> Vec<String> {
        told_with("stale-read", bands, recovered)
    }

    #[test]
    fn a_lost_write_is_reported_with_the_power_failure_between_the_write_and_the_read() {
        let bands = [
            fault("partition", 9 * S, 12 * S),
            fault("kill", 13 * S, 14 * S),
            fault("power", 20 * S, 21 * S),
        ];
        assert_eq!(told_with("lost-write", &bands, true), ["in between: power n1", "during partition n1"]);
    }

    #[test]
    fn a_lost_write_is_reported_with_earlier_damage_to_a_node_that_first_restarts_in_between() {
        let told = |bands: &[Fault]| told_with("lost-write", bands, true);
        let [damage, kill] = [fault("files", 2 * S, 3 * S), fault("kill", 13 * S, 14 * S)];
        let expected = ["earlier: files n1, which restarted in between", "in between: kill n1"];
        assert_eq!(told(&[damage.clone(), kill.clone()]), expected);

        let during_write = fault("kill", 10 * S, 12 * S);
        assert_eq!(told(&[damage.clone(), during_write]), [expected[0], "during kill n1"]);

        let without_effect = Fault { confirmed: false, ..damage.clone() };
        assert_eq!(told(&[without_effect, kill.clone()]), ["in between: kill n1"]);
        assert_eq!(told(&[damage.clone(), fault("replace", 13 * S, 14 * S)]), ["in between: replace n1"]);
        let elsewhere = Fault { nodes: vec!["n2".into()], ..damage.clone() };
        assert_eq!(told(&[elsewhere, kill.clone()]), ["in between: kill n1"]);
        let earlier_restart = fault("restart", 4 * S, 5 * S);
        assert_eq!(told(&[damage.clone(), earlier_restart, kill]), ["in between: kill n1"]);
        assert_eq!(told(&[damage, fault("power", 13 * S, 14 * S)]), ["in between: power n1"]);
    }

    /// Regression: the last fault was named, although its node had the element and another lacked it.
    #[test]
    fn a_fault_on_a_node_that_has_the_element_is_named_only_if_there_is_no_other() {
        let by = |process: u32, at: u64, f: &'static str, value: Value| {
            let op = Op::new(f).process(Process::Client(process)).value(value);
            [op.clone().at(at * S), op.kind(Type::Ok).at(at * S + 1)]
        };
        let reads = [(0, 15, vec![7]), (0, 30, vec![7]), (1, 31, vec![])];
        let reads = reads.into_iter().flat_map(|(process, at, set)| by(process, at, "read", set.into()));
        let mut data = RunData {
            history: by(0, 10, "add", 7.into()).into_iter().chain(reads).collect(),
            ..RunData::default()
        };
        (data.config.nodes, data.config.concurrency) = (vec!["n1".into(), "n2".into()], 2);
        let (lost, witnesses) = (Anomaly::new("lost-write", "", [0, 1, 6, 7]), Witnesses::of(&data));
        let bands = [
            Fault { nodes: vec!["n2".into()], ..fault("kill", 12 * S, 13 * S) },
            fault("power", 20 * S, 21 * S),
        ];
        assert_eq!(witnesses.blamed(&lost, &bands), [&bands[0]]);
        assert_eq!(witnesses.survived(&lost, &bands), [&bands[1]]);
        assert_eq!(witnesses.blamed(&lost, &bands[1..]), [&bands[1]]);
    }

    fn told_with(kind: &str, bands: &[Fault], recovered: bool) -> Vec<String> {
        let data = RunData { history: history(recovered), ..RunData::default() };
        let rows: Vec<OpRow> = Ops::of(&data.history).clients().copied().collect();
        faults(&data, &JournalEffects::default(), &Anomaly::new(kind, "", []), &rows, bands)
            .iter()
            .map(Near::name)
            .collect()
    }

    #[test]
    fn only_faults_that_the_operations_met_are_named() {
        let bands = [fault("kill", 9 * S, 12 * S), fault("partition", 20 * S, 30 * S)];
        assert_eq!(told(&bands, false), ["during kill n1"]);
        let both = [fault("kill", 9 * S, 12 * S), fault("pause", 39 * S, 41 * S)];
        assert_eq!(told(&both, false), ["during pause n1", "during kill n1"], "the last operation shows it");
    }

    #[test]
    fn the_nearest_fault_is_named_with_its_time_if_none_overlaps() {
        let before = fault("kill", 5 * S, 9 * S + S / 2);
        assert_eq!(
            told(&[before.clone(), fault("partition", 20 * S, 30 * S)], false),
            ["500 ms after kill n1 was healed"]
        );
        assert_eq!(told(&[fault("partition", 20 * S, 30 * S)], false), ["in between: partition n1"]);
        assert_eq!(told(&[fault("kill", S, 7 * S), fault("kill", 50 * S, 60 * S)], false), [""; 0]);
        // The final reads always follow the last healing, so being just after it does not implicate a fault.
        let healed = fault("pause", 12 * S, 39 * S - S / 2);
        assert_eq!(told(std::slice::from_ref(&healed), false), ["in between: pause n1"]);
        assert_eq!(told(&[fault("pause", 8 * S, 9 * S), healed], true), ["1.00 s after pause n1 was healed"]);
    }
}
