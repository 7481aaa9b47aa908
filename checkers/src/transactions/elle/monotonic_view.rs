//! Monotonic atomic view (Bailis et al., VLDB 2013). It depends on the order of reads within a transaction, which the
//! dependency graph does not keep.

use std::collections::{BTreeSet, HashMap};

use super::consistency::Consistency;
use super::judge::spent;
use crate::transactions::txn::{Describer, Mop, NONE, Txns};
use crate::{Anomaly, Budget, Count, Spent, Valid, Verdict, sentence};

/// For the monotonic-view models, changes a valid verdict to invalid if a read misses a write by a transaction that an
/// earlier read in the same transaction observed.
pub(super) fn decide(verdict: Verdict, model: Consistency, txns: &Txns, budget: &Budget) -> Verdict {
    if verdict.valid != Valid::True
        || !matches!(model, Consistency::MonotonicAtomicView | Consistency::MonotonicView)
    {
        return verdict;
    }
    match missed_write(txns, budget) {
        Ok(None) => verdict,
        Ok(Some(anomaly)) => {
            let summary = sentence!("not {}: {}", model.name().replace('-', " "), anomaly.sentence);
            Verdict::invalid(verdict.checker, summary, vec![anomaly])
                .count(Count::Transactions, txns.list.len())
        }
        Err(cap) => spent(&verdict.checker, txns, cap),
    }
}

fn missed_write(txns: &Txns, budget: &Budget) -> Result<Option<Anomaly>, Spent> {
    let _lease = budget.lease(txns.elements.len() * 48)?;
    let installed =
        txns.elements.iter().zip(0..).filter(|(element, _)| element.last && element.writer != NONE);
    let written: HashMap<_, u32> =
        installed.map(|(element, at)| ((element.writer, element.key), at)).collect();
    let writer_of = |element: u32| txns.elements.get(element as usize).map_or(NONE, |element| element.writer);
    for txn in 0..txns.list.len() as u32 {
        budget.ask()?;
        let mut seen = BTreeSet::new();
        for &read in txns.mops(txn) {
            let version = match &read {
                Mop::Write { .. } => continue,
                Mop::Read { list, .. } => txns.read(*list),
                Mop::Get { element, .. } => std::slice::from_ref(element),
            };
            let source = version.last().map_or(NONE, |&element| writer_of(element));
            for &writer in &seen {
                let Some(&missed) = written.get(&(writer, read.key())) else { continue };
                let is_write = |mop: &Mop| mop.key() == read.key() && mop.element().is_some();
                let before = txns.mops(writer).split(is_write).next().unwrap_or_default();
                // For a register, only the initial value and a version that the writer itself read are known to be
                // older.
                let is_older =
                    || matches!(read, Mop::Read { .. }) || version == [NONE] || before.contains(&read);
                if source != txn && !version.contains(&missed) && is_older() {
                    let describer = Describer { txns };
                    let (reader, other) = (describer.name(txn), describer.name(writer));
                    let sentence = sentence!(
                        "{reader} saw a write of {other}, and then missed its {}",
                        describer.element(missed)
                    );
                    let shown: Vec<u32> =
                        version.iter().map(|&element| writer_of(element)).chain([txn, writer]).collect();
                    return Ok(Some(describer.anomaly("non-monotonic-read", read.key(), sentence, &shown)));
                }
            }
            seen.extend(version.iter().map(|&element| writer_of(element)).filter(|&writer| writer != txn));
        }
    }
    Ok(None)
}
