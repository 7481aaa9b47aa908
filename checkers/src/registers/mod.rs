//! Histories of registers, as all the checkers of this part of the crate take them: `read`, `write` and `cas`, or
//! `get`, `put` and `delete`, on one register or on independent keys (`[key, value]`).
//!
//! Registers start as null, and a delete writes null. A successful cas is a read of its old value and a write of its
//! new one, at one point.
//!
//! **Sessions.** Each process id is a session: a client thread. An operation of unknown outcome ends its session; the
//! thread goes on under a new process id, which is a new session, for whatever it does next need not come after that
//! operation took effect. (Where a history uses the id again, a new session starts all the same.)
//!
//! **Outcomes.** A write or cas of unknown outcome counts if its value was read, and else as if it never was. Reads of
//! unknown outcome and failed operations drop out. A read of what only a failed operation wrote is an anomaly.
//!
//! **Which write a read saw** follows from its value where each value is written to a key once. Where several writes
//! could be the one, or a null that of a delete, the read is left aside. A checker that must know is then `unknown`,
//! unless the rest fails already, or the history is linearizable, which implies all that these checkers check.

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
use crate::{Budget, Checker, History, Valid, Verdict};

/// No operation, no value.
pub(crate) const NONE: u32 = u32::MAX;

/// Resolves a history and judges it; `unknown` where that cannot be done. Where a failed operation was seen and all
/// would be well had it been recorded as `info`, the anomaly says so.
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
        Ok(verdict.stat("ops", kv.ops.len()))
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
    excuse_phantoms(verdict, history).rendered()
}
