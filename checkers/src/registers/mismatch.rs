//! Checks cas operations that failed on their comparison. Such a cas read a value without reporting it, so models that
//! need to know which write a read saw can judge it only if there is no write that it could have seen.

use super::Kv;
use crate::{Anomaly, Valid, Verdict, sentence};

/// Makes the verdict invalid if a failed cas missed its own session's write. For models that include read-your-writes.
pub(crate) fn with_own_mismatch(verdict: Verdict, kv: &Kv) -> Verdict {
    let Some([write, cas]) = kv.own_mismatch.filter(|_| verdict.valid != Valid::False) else {
        return verdict;
    };
    let (history, wrote, refused) = (kv.history, write.complete as usize, cas.complete as usize);
    let sentence = sentence!(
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
