//! Describes register transactions in anomaly messages.

use super::{BadRead, NONE, Txns};
use crate::{Anomaly, Sentence, sentence};

/// Formats transactions and builds anomalies from them.
#[derive(Clone, Copy)]
pub(crate) struct Describer<'a> {
    pub(crate) txns: &'a Txns<'a>,
}

impl Describer<'_> {
    /// Converts a misread into an anomaly.
    pub(crate) fn misread(&self, misread: &BadRead) -> Anomaly {
        let elements = &self.txns.elements;
        let (kind, key, txn, others, what) = match *misread {
            BadRead::ThinAir { txn, element } => {
                let what = sentence!("read {}, which was never written", self.element(element));
                ("thin-air-read", elements[element as usize].key, txn, [NONE; 2], what)
            }
            BadRead::Aborted { txn, element } => {
                let failed = elements[element as usize].aborted;
                let value = self.element(element);
                let writer = self.name(failed);
                let what = sentence!("read {value}, which only {writer} wrote, and that failed");
                ("G1a", elements[element as usize].key, txn, [failed, NONE], what)
            }
            BadRead::Intermediate { txn, element } => {
                let writer = elements[element as usize].writer;
                let value = self.element(element);
                let name = self.name(writer);
                let what = sentence!("read {value}, but {name} overwrote that before it committed");
                ("G1b", elements[element as usize].key, txn, [writer, NONE], what)
            }
            BadRead::Future { txn, element } => {
                let what = sentence!("read {} before it wrote it", self.element(element));
                ("future-read", elements[element as usize].key, txn, [NONE; 2], what)
            }
            BadRead::Internal { txn, key, expected, got, own } => {
                let did = if own { "written" } else { "read" };
                let got_name = self.version(key, got);
                let expected_name = self.version(key, expected);
                let what = sentence!("read {got_name}, although it had itself {did} {expected_name} before");
                ("internal", key, txn, [self.txns.writer_of(expected), self.txns.writer_of(got)], what)
            }
        };
        self.anomaly(kind, key, sentence!("{} {what}", self.name(txn)), &[txn, others[0], others[1]])
    }

    /// Builds an anomaly whose witness is `txns` plus the readers that prove they committed. Entries of `txns` that are
    /// `NONE` are skipped, and a `key` of `NONE` means no key.
    pub(crate) fn anomaly(&self, kind: &str, key: u32, sentence: Sentence, txns: &[u32]) -> Anomaly {
        let txns: Vec<u32> = txns.iter().copied().filter(|&txn| txn != NONE).collect();
        let txns = self.txns.with_readers(&txns);
        let mut witness: Vec<usize> = txns.iter().map(|&txn| self.event(txn)).collect();
        witness.sort_unstable();
        witness.dedup();
        let key = self.txns.key(key);
        Anomaly { key, ..Anomaly::new(kind, sentence, witness) }
    }

    /// The event that represents a transaction: its completion, or else its invocation.
    pub(crate) fn event(&self, txn: u32) -> usize {
        self.txns.list[txn as usize].event()
    }

    /// Names a transaction: `process 3's transaction of 1.204 s`, or `process 3's transaction at event 17` if the
    /// history has no timestamps.
    pub(crate) fn name(&self, txn: u32) -> Sentence {
        let event = self.txns.history.get(self.event(txn));
        let history = self.txns.history;
        let index = event.index();
        let transaction = Sentence::transaction(event.process());
        match history.has_real_time() && history.is_timed() {
            true => sentence!("{transaction} of {}", history.own_moment(index)),
            false => sentence!("{transaction} at {}", event.name()),
        }
    }

    /// Describes an element: `7 of key 2`, or `7 of the register` if operations have no keys.
    pub(crate) fn element(&self, element: u32) -> Sentence {
        let element = self.txns.elements[element as usize];
        sentence!("{} of {}", self.txns.values.value(element.value), self.txns.object(element.key))
    }

    /// Like `element`, or `the initial value of key 2` for `NONE`.
    pub(crate) fn version(&self, key: u32, element: u32) -> Sentence {
        match element {
            NONE => sentence!("the initial value of {}", self.txns.object(key)),
            element => self.element(element),
        }
    }
}
