//! Histories of registers, as all the checkers of this part of the crate take them: `read`, `write` and `cas`, or `get`,
//! `put` and `delete`, on one register or on independent keys (`[key, value]`).
//!
//! Registers start as null, and a delete writes null. A successful cas is a read of its old value and a write of its new
//! one, at one point.
//!
//! **Sessions.** Each process id is a session: a client thread. An operation of unknown outcome ends its session; the
//! thread goes on under a new process id, which is a new session, for whatever it does next need not come after that
//! operation took effect. (Where a history uses the id again, a new session starts all the same.)
//!
//! **Outcomes.** A write or cas of unknown outcome counts if its value was read, and else as if it never was. Reads of
//! unknown outcome and failed operations drop out. A read of what only a failed operation wrote is an anomaly.
//!
//! **Which write a read saw** follows from its value where each value is written to a key once. Where several writes
//! could be the one, the read is left aside; a checker that must know is then `unknown`, unless the rest fails already.
//! After a delete a null may be the initial value or that of the delete. So a history with deletes is valid for these
//! checkers where it is linearizable, which implies all that they check.

pub mod atomicity;
pub mod causal;
mod describer;
pub mod eventual;
mod parse;
pub mod regular;
mod resolve;
pub mod sequential;
pub mod session;
#[cfg(test)]
pub(crate) mod tiny;

pub(crate) use describer::Describer;
pub(crate) use resolve::{Kv, KvOp, Sessions, Source, resolve};

use crate::model::Register;
use crate::operations::excuse_phantoms;
use crate::{Budget, Checker, History, Linearizable, Spent, Valid, Verdict};

/// No operation, no value.
pub(crate) const NONE: u32 = u32::MAX;

/// Why nothing can be said.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// The history is not one of registers, or does not say enough.
    Unfit(String),
    /// The budget is spent.
    Spent(Spent),
}

impl From<Spent> for Stop {
    fn from(spent: Spent) -> Stop {
        Stop::Spent(spent)
    }
}

impl std::fmt::Display for Stop {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Stop::Unfit(reason) => f.write_str(reason),
            Stop::Spent(spent) => spent.fmt(f),
        }
    }
}

/// Configurations that a key may cost where linearizability decides.
const STEPS_MAX: u64 = 1_000_000;

/// Whether deletes are all that may make reads ambiguous, and the history is linearizable.
fn linearizable_with_deletes(history: &History, keyed: bool, budget: &Budget) -> bool {
    if !history.labels().any(|label| label.f == "delete") {
        return false;
    }
    let checker = Linearizable::new("registers", Register).steps_max(STEPS_MAX).unexplained();
    let checker = if keyed { checker.independent() } else { checker };
    checker.check_within(history, budget).valid == Valid::True
}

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
            && linearizable_with_deletes(history, kv.registers.keyed, budget)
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
    excuse_phantoms(verdict, history)
}
