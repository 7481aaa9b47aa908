//! Makes witnesses over registers self-contained, so that each is invalid by itself.
//!
//! An anomaly depends on a version order that may come from transactions outside its cycle: the writer of a version, or
//! a reader that shows when the version existed. So each witness is checked as a history by itself. If it passes, it is
//! extended with transactions that could supply that order. It is then minimized, and the anomaly is described from
//! what remains.

use crate::shrink::minimal;
use crate::transactions::txn::{Mop, NONE, Txns};
use crate::{Anomaly, Budget, History, Verdict, sentence};

/// The largest witness, in transactions, that is still minimized, and the size to which a witness may grow.
const MINIMISED_MAX: usize = 500;
const GROWN_MAX: usize = 5_000;

/// Makes the witness of each anomaly self-contained, or adds a note if that fails. `judge` returns the anomalies of a
/// history under the same model.
pub(super) fn stand_alone(
    verdict: &mut Verdict,
    txns: &Txns,
    budget: &Budget,
    judge: impl Fn(&Anomaly, &History) -> Vec<Anomaly>,
) {
    if verdict.anomalies.is_empty() {
        return;
    }
    let mut of = vec![NONE; txns.history.len()];
    for (id, txn) in (0..).zip(&txns.list) {
        of[txn.event()] = id;
    }
    // "Never written" is a claim about the whole history. In a part of it, other reads lack their writers too.
    let is_about_all =
        |anomaly: &Anomaly| ["thin-air-read", "unwritten-read"].contains(&anomaly.kind.as_str());
    for anomaly in verdict.anomalies.iter_mut().filter(|anomaly| !is_about_all(anomaly)) {
        let told: Vec<u32> =
            anomaly.witness.iter().map(|&event| of[event]).filter(|&id| id != NONE).collect();
        let trial = Trial { txns, anomaly, judge: &|history| judge(anomaly, history) };
        match trial.standing(told, budget) {
            Some(standing) => {
                verdict.summary.replace_once(anomaly.sentence.as_str(), &standing.sentence);
                *anomaly = standing;
            }
            None => {
                let why = match budget.ask() {
                    Ok(()) => "the version order follows from other transactions' reads".to_owned(),
                    Err(spent) => format!("the search for the others stopped: {spent}"),
                };
                anomaly.steps.push(sentence!("these transactions alone do not show the anomaly; {why}"));
            }
        }
    }
    verdict.anomalies.dedup_by(|a, b| a.kind == b.kind && a.witness == b.witness);
}

struct Trial<'a> {
    txns: &'a Txns<'a>,
    anomaly: &'a Anomaly,
    judge: &'a dyn Fn(&History) -> Vec<Anomaly>,
}

impl Trial<'_> {
    /// Rebuilds the anomaly with a self-contained witness that is as small as possible, starting from the transactions
    /// in `told`.
    fn standing(&self, mut told: Vec<u32>, budget: &Budget) -> Option<Anomaly> {
        for grow in [None, Some(Grow::Writers), Some(Grow::Versions), Some(Grow::Keys), Some(Grow::All)] {
            if let Some(grow) = grow {
                budget.ask().ok()?;
                self.grow(&mut told, grow);
            }
            if told.len() > GROWN_MAX {
                return None;
            }
            if let Some(found) = self.found(&told) {
                if told.len() > MINIMISED_MAX {
                    let large = sentence!("the witness is too large to minimize");
                    return Some(Anomaly { steps: [found.steps, vec![large]].concat(), ..found });
                }
                return self.found(&self.fewest(&told));
            }
        }
        None
    }

    /// Shrinks a failing set of transactions until none can be removed. Which transactions count as committed depends
    /// on the set, so removing one may make another removable.
    fn fewest(&self, told: &[u32]) -> Vec<u32> {
        let fails = |some: &[u32]| self.found(some).is_some();
        let mut few = minimal(told, fails);
        let without = |few: &[u32], at: usize| [&few[..at], &few[at + 1..]].concat();
        while let Some(at) = (0..few.len()).find(|&at| fails(&without(&few, at))) {
            few.remove(at);
        }
        few
    }

    /// An anomaly of the same kind that these transactions show by themselves. Its event indices refer to the whole
    /// history.
    fn found(&self, told: &[u32]) -> Option<Anomaly> {
        let txns = told.iter().map(|&id| &self.txns.list[id as usize]);
        let events = txns.flat_map(|txn| [Some(txn.invoke), txn.complete()]).flatten();
        let mut events: Vec<usize> = events.map(|event| event as usize).collect();
        events.sort_unstable();
        let alone = self.txns.history.only(&events);
        let mut found = (self.judge)(&alone).into_iter().find(|found| found.kind == self.anomaly.kind)?;
        for edge in &mut found.edges {
            (edge.from, edge.to) = (events[edge.from], events[edge.to]);
        }
        found.witness = told.iter().map(|&id| self.txns.list[id as usize].event()).collect();
        found.witness.sort_unstable();
        Some(found)
    }

    /// Appends more transactions to `told`.
    fn grow(&self, told: &mut Vec<u32>, by: Grow) {
        let txns = self.txns;
        let mut inside = vec![false; txns.list.len()];
        told.iter().for_each(|&id| inside[id as usize] = true);
        let (mut elements, mut keys) = (vec![false; txns.elements.len()], vec![false; txns.keys.len()]);
        for mop in told.iter().flat_map(|&id| txns.mops(id)) {
            keys[mop.key() as usize] = true;
            if let Some(element) = version(mop) {
                elements[element as usize] = true;
            }
        }
        let mut add = |id: u32| {
            if id != NONE && !std::mem::replace(&mut inside[id as usize], true) {
                told.push(id);
            }
        };
        for (element, _) in txns.elements.iter().zip(&elements).filter(|(_, seen)| **seen) {
            add(element.writer);
            add(element.aborted);
        }
        let is_wanted = |&id: &u32| match by {
            Grow::Writers => false,
            Grow::Versions => txns.mops(id).iter().filter_map(version).any(|it| elements[it as usize]),
            Grow::Keys => txns.mops(id).iter().any(|mop| keys[mop.key() as usize]),
            Grow::All => true,
        };
        (0..txns.list.len() as u32).filter(is_wanted).for_each(add);
    }
}

/// Which transactions to add to a witness.
#[derive(Clone, Copy)]
enum Grow {
    /// The writers of the versions that the witness read.
    Writers,
    /// The transactions that read or wrote one of the witness's versions.
    Versions,
    /// The transactions that read or wrote one of the witness's keys.
    Keys,
    /// Also the transactions without micro-operations: a read with an unknown outcome ends its session.
    All,
}

/// The version that a micro-operation read or wrote, unless it is the initial one.
fn version(mop: &Mop) -> Option<u32> {
    match *mop {
        Mop::Write { element, .. } => Some(element),
        Mop::Get { element, .. } => Some(element).filter(|&element| element != NONE),
        Mop::Read { .. } => None,
    }
}
