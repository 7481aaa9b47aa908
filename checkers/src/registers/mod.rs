//! The register histories that all checkers in this module accept: `read`, `write` and `cas`, or `get`, `put` and
//! `delete`, on one register or on independent keys (`[key, value]`).
//!
//! Registers start as null, and a delete writes null. A successful cas is a read of its old value and a write of its
//! new one, at one point.
//!
//! **Sessions.** Each process id is a session, which is a client thread. An operation with an unknown outcome ends its
//! session, because the thread's later operations need not take effect after it. The thread continues under a new
//! process id, as a new session. (If a history reuses the id, a new session starts anyway.)
//!
//! **Outcomes.** A write or cas with an unknown outcome counts if its value was read, and is ignored otherwise. Reads
//! with unknown outcomes and failed operations are dropped. A read of a value that only a failed operation wrote is an
//! anomaly.
//!
//! **The write that a read saw** follows from its value if each value is written to a key once. If several writes are
//! candidates, or a null may come from a delete, the read is ignored. A checker that needs this information then
//! reports `unknown`, unless the rest of the history is already invalid, or the history is linearizable, which implies
//! every model checked here.

pub mod atomicity;
pub mod causal;
mod describer;
pub mod eventual;
mod mismatch;
mod parse;
pub mod regular;
mod resolve;
pub mod sequential;
pub mod session;
#[cfg(test)]
pub(crate) mod tiny;

pub(crate) use describer::Describer;
pub(crate) use mismatch::with_own_mismatch;
pub(crate) use resolve::{Kv, KvOp, Sessions, Source, resolve};

use crate::implied::linearizability;
use crate::operations::excuse_phantoms;
pub(crate) use crate::stop::Stop;
use crate::{Budget, Checker, Count, History, Valid, Verdict};

/// Means "no operation" or "no value".
pub(crate) const NONE: u32 = u32::MAX;

/// Resolves a history and runs `judge` on it; `unknown` if it cannot be resolved. If a failed operation was observed,
/// and recording it as `info` would remove all violations, the anomaly says so.
pub(crate) fn judge(
    checker: &dyn Checker,
    history: &History,
    budget: &Budget,
    judge: impl Fn(&Kv) -> Result<Verdict, Stop>,
) -> Verdict {
    const ABORTED: &str = "aborted-read";
    let history = history.canonical();
    let once = |trust| {
        let mut kv = resolve(history, trust, budget)?;
        let mut verdict = judge(&kv)?;
        if verdict.valid == Valid::Unknown
            && kv.ambiguous.is_some()
            && linearizability(history, false, budget).valid == Valid::True
        {
            kv.ambiguous = None;
            verdict = judge(&kv)?;
        }
        Ok(verdict.count(Count::Ops, kv.ops.len()))
    };
    let mut verdict =
        once(true).unwrap_or_else(|stop: Stop| Verdict::unknown(checker.name(), stop.to_string()));
    let aborted = |verdict: &Verdict| verdict.all_anomalies().iter().any(|anomaly| anomaly.kind == ABORTED);
    if aborted(&verdict) && once(false).is_ok_and(|verdict| verdict.valid != Valid::False) {
        let all =
            verdict.anomalies.iter_mut().chain(verdict.parts.iter_mut().flat_map(|part| &mut part.anomalies));
        for anomaly in all.filter(|anomaly| anomaly.kind == ABORTED) {
            anomaly.steps.push(history.blame(&anomaly.witness));
        }
    }
    excuse_phantoms(verdict, history)
}
