//! The faults of a run, put together from the lines of its journal.

use std::collections::{BTreeMap, HashMap};
use std::fmt;

use serde::Serialize;
use serde_json::Value;

use crate::{Effects, FaultEvent, Phase, Receipt, node_names};

/// A fault from its injection to its healing.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Fault {
    /// The fault's number, from 1.
    pub id: u64,
    /// The kind of fault: `partition`, `kill` …
    pub fault: String,
    /// A human-readable description of the effect: `{n1} | {n2,n3}`, `n2`.
    pub what: String,
    /// The affected nodes.
    pub nodes: Vec<String>,
    /// When the fault was injected or, if it never was, when the intent to inject it was recorded.
    pub start_ns: u64,
    /// When the fault was healed or its injection failed; otherwise the end of the run.
    pub end_ns: u64,
    /// Whether the receipts prove that the fault was active: both the receipt of the injection (unless that is pending)
    /// and, if the fault was healed, the receipt of the healing.
    pub confirmed: bool,
    /// Whether the effect could not yet be measured at injection.
    #[serde(skip)]
    pub pending: bool,
    /// Whether the injection failed.
    pub failed: bool,
    /// Whether the journal records that the fault was healed.
    pub healed: bool,
    /// The descriptions of the fault's measured effects (its receipts), in journal order.
    pub receipts: Vec<String>,
}

impl Fault {
    /// Whether the fault was, or may have been, active at any time from `start_ns` to `end_ns`.
    pub fn overlaps(&self, start_ns: u64, end_ns: u64) -> bool {
        !self.failed && self.start_ns <= end_ns && start_ns <= self.end_ns
    }

    /// The descriptions of the fault's measured effects, joined into one line.
    pub fn evidence(&self) -> String {
        if self.receipts.is_empty() { "no receipt".to_owned() } else { self.receipts.join("; ") }
    }

    fn begin(event: &FaultEvent, end_ns: u64) -> Fault {
        Fault {
            id: event.id,
            fault: event.fault.clone(),
            what: event.what.clone(),
            nodes: event.nodes.clone(),
            start_ns: event.time_ns,
            end_ns: end_ns.max(event.time_ns),
            confirmed: false,
            pending: false,
            failed: false,
            healed: false,
            receipts: Vec::new(),
        }
    }

    fn extend(&mut self, event: &FaultEvent) {
        let confirmed = event.receipt.as_ref().is_some_and(|receipt| receipt.confirmed);
        match event.phase {
            Phase::Intent => {}
            Phase::Injected => {
                self.start_ns = event.time_ns;
                // A crash may truncate the history, so that it ends before the last fault starts.
                self.end_ns = self.end_ns.max(self.start_ns);
                self.confirmed = confirmed;
                self.pending = event.receipt.as_ref().is_some_and(|receipt| receipt.pending);
            }
            Phase::Failed => {
                self.failed = true;
                self.confirmed = false;
                self.end_ns = event.time_ns.max(self.start_ns);
            }
            // The fault lasted until the run ended, and the receipt of its injection still counts.
            Phase::Healed if event.receipt.as_ref().is_some_and(|r| r.evidence == Receipt::VANISHED) => {}
            Phase::Healed => {
                self.healed = true;
                self.confirmed = (self.confirmed || self.pending) && confirmed;
                self.end_ns = event.time_ns.max(self.start_ns);
            }
        }
        if let Some(receipt) = event.receipt.as_ref() {
            // Record the nodes that were already down, so that they are not attributed to this fault.
            if let Some(Value::Object(down)) = receipt.measured.get(Receipt::DOWN_BEFORE) {
                let down: Vec<&str> = down.keys().map(String::as_str).collect();
                self.receipts.push(format!("{} did not answer before it", node_names::brief(&down, ", ")));
            }
            if !receipt.evidence.is_empty() {
                self.receipts.push(receipt.evidence.clone());
            }
        }
    }
}

/// The faults in a journal, sorted by start time. A fault that was never healed lasts until `end_ns`.
pub fn faults(events: &[FaultEvent], end_ns: u64) -> Vec<Fault> {
    let mut faults: Vec<Fault> = Vec::new();
    let mut at_id = HashMap::new();
    for event in events {
        let at = *at_id.entry(event.id).or_insert_with(|| {
            faults.push(Fault::begin(event, end_ns));
            faults.len() - 1
        });
        faults[at].extend(event);
    }
    faults.sort_by_key(|fault| (fault.start_ns, fault.id));
    faults
}

/// The effects of each fault in a journal.
#[derive(Debug, Default)]
pub struct JournalEffects {
    effects: HashMap<u64, Effects>,
    only_delays: HashMap<u64, bool>,
}

impl JournalEffects {
    /// Collects the effects that a journal records.
    pub fn new(journal: &[FaultEvent]) -> JournalEffects {
        let effects = journal.iter().filter_map(|event| Some((event.id, event.recorded_effects()?)));
        let only_delays = journal.iter().filter_map(|event| {
            Some((event.id, event.receipt.as_ref()?.measured.get(Effects::ONLY_DELAYS_KEY)?.as_bool()?))
        });
        JournalEffects { effects: effects.collect(), only_delays: only_delays.collect() }
    }

    /// The effects of one of its faults.
    pub fn of(&self, fault: &Fault) -> Effects {
        self.effects.get(&fault.id).copied().unwrap_or_else(|| Effects::of_name(&fault.fault))
    }

    /// Whether the fault's settings only delayed, although its kind can do worse.
    pub fn only_delays(&self, fault: &Fault) -> bool {
        let recorded = self.only_delays.get(&fault.id).copied();
        recorded.unwrap_or_else(|| super::fault_names::only_delayed(&fault.fault, &fault.what))
    }
}

/// How many faults took effect. As text: `6 partitions, 4 kills, all confirmed`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FaultSummary {
    /// The counts for each kind of fault.
    pub kinds: BTreeMap<String, FaultCount>,
}

/// The faults of one kind, counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultCount {
    /// Faults whose receipts prove an effect.
    pub confirmed: u64,
    /// Faults whose receipt shows no effect, or that have no receipt.
    pub unconfirmed: u64,
    /// Faults that could not be injected.
    pub failed: u64,
}

impl FaultCount {
    /// The total number of faults of this kind.
    pub fn total(&self) -> u64 {
        self.confirmed + self.unconfirmed + self.failed
    }
}

impl FaultSummary {
    /// Counts these faults by kind and outcome.
    pub fn of(faults: &[Fault]) -> FaultSummary {
        let mut summary = FaultSummary::default();
        for fault in faults {
            let count = summary.kinds.entry(fault.fault.clone()).or_default();
            *match (fault.confirmed, fault.failed) {
                (true, _) => &mut count.confirmed,
                (false, true) => &mut count.failed,
                (false, false) => &mut count.unconfirmed,
            } += 1;
        }
        summary
    }

    /// How many faults there were.
    pub fn total(&self) -> u64 {
        self.kinds.values().map(FaultCount::total).sum()
    }

    /// Formats a number of faults of one kind: `2 power failures`.
    pub fn counted(fault: &str, count: u64) -> String {
        super::fault_names::counted(fault, count)
    }

    /// The number of faults that were confirmed to take effect.
    pub fn confirmed(&self) -> u64 {
        self.kinds.values().map(|count| count.confirmed).sum()
    }
}

impl fmt::Display for FaultSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.kinds.is_empty() {
            return f.write_str("no faults");
        }
        for (nth, (fault, count)) in self.kinds.iter().enumerate() {
            let blemish = match (count.unconfirmed, count.failed) {
                (0, 0) => String::new(),
                (n, 0) => format!(" ({n} not confirmed)"),
                (0, n) => format!(" ({n} failed)"),
                (n, m) => format!(" ({n} not confirmed, {m} failed)"),
            };
            let comma = if nth == 0 { "" } else { ", " };
            write!(f, "{comma}{}{blemish}", FaultSummary::counted(fault, count.total()))?;
        }
        f.write_str(if self.confirmed() == self.total() { ", all confirmed" } else { "" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(id: u64, time_ns: u64, phase: Phase, receipt: Option<Receipt>) -> FaultEvent {
        let (fault, what) = ("partition".into(), "{n1} | {n2}".into());
        FaultEvent {
            id,
            time_ns,
            phase,
            fault,
            what,
            nodes: vec!["n1".into()],
            receipt,
            ..FaultEvent::default()
        }
    }

    #[test]
    fn the_lines_of_a_fault_make_one_fault() {
        let journal = [
            line(1, 10, Phase::Intent, None),
            line(1, 12, Phase::Injected, Some(Receipt::confirmed("2 directions cut"))),
            line(2, 15, Phase::Intent, None),
            line(2, 16, Phase::Failed, Some(Receipt::unconfirmed("nft is missing"))),
            line(1, 20, Phase::Healed, Some(Receipt::confirmed("9 packets dropped"))),
            line(3, 30, Phase::Intent, None),
            line(4, 31, Phase::Intent, None),
            line(4, 33, Phase::Injected, Some(Receipt::unconfirmed("rule set"))),
        ];
        let faults = faults(&journal, 25);
        let seen: Vec<_> =
            faults.iter().map(|f| (f.id, f.start_ns, f.end_ns, f.confirmed, f.failed, f.healed)).collect();
        let expected = [
            (1, 12, 20, true, false, true),
            (2, 15, 16, false, true, false),
            (3, 30, 30, false, false, false),
            (4, 33, 33, false, false, false),
        ];
        assert_eq!(seen, expected);
        assert_eq!(faults[0].evidence(), "2 directions cut; 9 packets dropped");
        assert!(faults[0].overlaps(20, 21) && !faults[0].overlaps(21, 22) && !faults[1].overlaps(15, 16));
        assert_eq!(FaultSummary::of(&faults).to_string(), "4 partitions (2 not confirmed, 1 failed)");
        assert_eq!(FaultSummary::of(&faults[..1]).to_string(), "1 partition, all confirmed");
        assert_eq!(FaultSummary::of(&[]).to_string(), "no faults");
    }

    #[test]
    fn fault_evidence_names_the_nodes_that_were_already_down() {
        let down = serde_json::json!({"n1": "connection refused", "n3": "no reply"});
        let receipt = Receipt::confirmed("cut").with(Receipt::DOWN_BEFORE, down);
        let journal = [line(1, 10, Phase::Intent, None), line(1, 12, Phase::Injected, Some(receipt))];
        assert_eq!(faults(&journal, 15)[0].evidence(), "n1, n3 did not answer before it; cut");
    }

    #[test]
    fn a_fault_that_had_no_effect_is_not_confirmed() {
        let journal = [
            line(1, 10, Phase::Intent, None),
            line(1, 12, Phase::Injected, Some(Receipt::confirmed("2 directions cut"))),
            line(1, 20, Phase::Healed, Some(Receipt::unconfirmed("0 packets dropped"))),
        ];
        assert!(
            faults(&journal[..2], 15)[0].confirmed,
            "while it lasts, the injection's receipt is all there is"
        );
        assert!(!faults(&journal, 25)[0].confirmed);
    }

    /// When `squall heal` cleans up after a killed run, the run's faults must stay confirmed and keep their end time.
    #[test]
    fn healing_after_a_killed_run_keeps_a_faults_confirmation_and_end_time() {
        let mut journal = vec![
            line(1, 10, Phase::Intent, None),
            line(1, 12, Phase::Injected, Some(Receipt::confirmed("9 packets dropped"))),
        ];
        let before = faults(&journal, 90);
        journal.push(line(1, 12, Phase::Healed, Some(Receipt::unconfirmed(Receipt::VANISHED))));
        let after = faults(&journal, 90);
        let told = |faults: &[Fault]| (faults[0].confirmed, faults[0].healed, faults[0].end_ns);
        assert_eq!((told(&before), told(&after)), ((true, false, 90), (true, false, 90)));
    }
}
