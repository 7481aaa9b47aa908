//! A cas that found another value than the expected one has read something, but does not say what. Models that need to
//! know which write a read saw can judge it only where no write is left that it could have seen.

use super::parse::{Outcome, RawOp};
use super::{Kv, NONE};
use crate::{Anomaly, History, Type, Valid, Verdict};

/// The first cas that did not find the last write of its own session, although no other session writes to its key: that
/// write and the cas.
pub(super) fn own_mismatch(history: &History, ops: &[RawOp]) -> Option<[RawOp; 2]> {
    history.labels().find(|label| label.f == "cas" && label.kind == Type::Fail)?;
    let writes = |op: &&RawOp| op.writes != NONE && op.outcome != Outcome::Failed;
    let keys = ops.iter().map(|op| op.key as usize + 1).max()?;
    // By key: the only session that writes to it, or `NONE`.
    let mut writers: Vec<Option<u32>> = vec![None; keys];
    for op in ops.iter().filter(writes) {
        let writer = writers[op.key as usize].get_or_insert(op.session);
        *writer = if *writer == op.session { op.session } else { NONE };
    }
    let mut last: Vec<Option<&RawOp>> = vec![None; keys];
    for op in ops.iter().filter(|op| writers[op.key as usize] == Some(op.session)) {
        if writes(&op) {
            last[op.key as usize] = Some(op);
        } else if op.outcome == Outcome::Failed
            && history.get(op.complete as usize).is_mismatch()
            && let Some(write) = last[op.key as usize].filter(|write| write.writes == op.reads)
        {
            return Some([*write, *op]);
        }
    }
    None
}

/// The verdict of a model that includes read-your-writes, made invalid if the history has an [`own_mismatch`].
pub(crate) fn with_own_mismatch(verdict: Verdict, kv: &Kv) -> Verdict {
    let Some([write, cas]) = kv.own_mismatch.filter(|_| verdict.valid != Valid::False) else {
        return verdict;
    };
    let (history, wrote, refused) = (kv.history, write.complete as usize, cas.complete as usize);
    let sentence = format!(
        "{} wrote {}{} at {}, but its cas at {} found another value, and no other process wrote",
        history.get(wrote).actor(),
        kv.registers.values.value(cas.reads),
        kv.registers.key_phrase("to", cas.key),
        history.moment(wrote),
        history.moment(refused)
    );
    let anomaly = Anomaly::new("read-your-writes", sentence.clone(), vec![wrote, refused]);
    Verdict::invalid(verdict.checker, sentence, vec![Anomaly { key: kv.registers.key(cas.key), ..anomaly }])
}
