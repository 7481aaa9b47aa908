//! Turns the anomalies found into a verdict for one model.

use super::consistency::{Consistency, Phenomena, Phenomenon, boundary};
use super::cycles::Found;
use super::direct_anomalies::DirectAnomalies;
use super::explain::{Describer, Known};
use crate::transactions::txn::Txns;
use crate::{Anomaly, Count, Spent, Verdict, sentence};

/// Builds the verdict for one model.
pub(super) struct Judge<'a> {
    pub(super) name: &'a str,
    pub(super) model: Consistency,
    /// Whether the model also requires the order within each process.
    pub(super) sessions: bool,
    pub(super) txns: &'a Txns<'a>,
    pub(super) known: Known<'a>,
}

/// The verdict for a check that ran out of budget.
pub(super) fn spent(name: &str, txns: &Txns, spent: Spent) -> Verdict {
    let reason =
        format!("all {} transactions are read, but their order is not checked: {spent}", txns.list.len());
    Verdict::unknown(name, reason).count(Count::Transactions, txns.list.len())
}

impl Judge<'_> {
    pub(super) fn verdict(&self, faults: &DirectAnomalies, found: &Found, edges: usize) -> Verdict {
        let describer = Describer { txns: self.txns, known: self.known };
        let mut against = Vec::new();
        let mut beside = Vec::new();
        let faults_told = faults.shown.iter().map(|fault| (fault.phenomenon(), describer.fault(fault)));
        let cycles_told = found.cycles.iter().map(|cycle| (cycle.phenomenon, describer.cycle(cycle)));
        for (phenomenon, anomaly) in faults_told.chain(cycles_told) {
            let mut only = Phenomena::default();
            only.insert(phenomenon);
            if self.forbids(self.sure(only)) { against.push(anomaly) } else { beside.push(anomaly) }
        }
        let all = self.sure(faults.found.with(found.phenomena));
        let (not, also_not) = boundary(all);
        let mut verdict = self.without_stats(against, &beside, &not, found.open);
        if !not.is_empty() {
            let not: Vec<_> = not.iter().map(|model| model.name()).collect();
            let also_not: Vec<_> = also_not.iter().map(|model| model.name()).collect();
            verdict = verdict.stat("not", not).stat("also_not", also_not);
        }
        if !beside.is_empty() {
            let notes: Vec<&str> = beside.iter().map(|anomaly| anomaly.sentence.as_str()).collect();
            verdict = verdict.stat("also_found", notes);
        }
        verdict
            .count(Count::Transactions, self.txns.list.len())
            .count(Count::Keys, self.txns.keys.len())
            .stat("edges", edges)
            .count(Count::AnomaliesAtLeast, faults.count() + found.count)
            .stat("components", found.components)
            .stat("steps", found.work)
    }

    fn forbids(&self, found: Phenomena) -> bool {
        if self.model.forbids(found) {
            return true;
        }
        if !self.sessions {
            return false;
        }
        let found = found.closed();
        found.contains(Phenomenon::AcausalProcess) || found.contains(Phenomenon::G1cProcess)
    }

    /// For registers, reclassifies G0 and cyclic versions as G1c. Their inferred version order assumes that no
    /// transaction installs a version before the one that it read, which only read committed and stronger models
    /// guarantee.
    fn sure(&self, mut found: Phenomena) -> Phenomena {
        const DIRTY: [(Phenomenon, Phenomenon); 4] = [
            (Phenomenon::CyclicVersions, Phenomenon::G1c),
            (Phenomenon::G0, Phenomenon::G1c),
            (Phenomenon::G0Process, Phenomenon::G1cProcess),
            (Phenomenon::G0Realtime, Phenomenon::G1cRealtime),
        ];
        if matches!(self.known, Known::Registers(_)) {
            for (dirty, instead) in DIRTY {
                if found.contains(dirty) {
                    found = found.without(dirty);
                    found.insert(instead);
                }
            }
        }
        found
    }

    fn without_stats(
        &self,
        against: Vec<Anomaly>,
        beside: &[Anomaly],
        not: &[Consistency],
        open: bool,
    ) -> Verdict {
        let model = if self.sessions { "causally consistent" } else { self.model.name() }.replace('-', " ");
        let txns = self.txns;
        let names: Vec<&str> = not.iter().map(|model| model.name()).collect();
        if let Some(first) = against.first() {
            let others: Vec<&str> = names.into_iter().filter(|&name| name != self.model.name()).collect();
            let weaker =
                if others.is_empty() { String::new() } else { format!(" (nor {})", others.join(", ")) };
            let summary = sentence!("not {model}{weaker}: {}", first.sentence);
            return Verdict::invalid(self.name, summary, against);
        }
        if let Some(reason) = txns.written_twice() {
            return Verdict::unknown(self.name, reason);
        }
        let mut single = Phenomena::default();
        single.insert(Phenomenon::Fractured);
        if open && self.model.forbids(single) {
            let reason = "the search for cycles with one anti-dependency was abandoned: raise the work cap";
            return Verdict::unknown(self.name, reason);
        }
        let mut summary = sentence!("{model}: {} transactions on {} keys", txns.list.len(), txns.keys.len());
        if !names.is_empty() {
            summary.push(sentence!(", but not {}", names.join(", ")));
        } else if let Some(first) = beside.first() {
            summary.push(sentence!("; also found: {}", first.sentence));
        }
        Verdict::valid(self.name, summary)
    }
}
