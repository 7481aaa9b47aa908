//! The checker trait and its wrappers.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::{Budget, History, Type, Valid, Verdict};

/// Decides whether a history satisfies a property. A checker is pure: the same history gives the same verdict.
pub trait Checker: Send + Sync {
    /// The checker's name, as passed to `squall check --checker NAME`.
    fn name(&self) -> &str;

    /// Checks the history within the budget. An `Unknown` verdict must have a reason. Must not panic on any history.
    fn check_within(&self, history: &History, budget: &Budget) -> Verdict;

    /// Checks the history within the default budget. The verdict is unknown if the checker supports none of the
    /// operations, or if no operation was acknowledged.
    fn check(&self, history: &History) -> Verdict {
        finished(self.check_within(history, &Budget::default()), history)
    }

    /// Whether a violation in a prefix of a history is also a violation in the whole history, so that a run can stop at
    /// the first one. Operations that are still open at the end of the prefix count as indeterminate.
    fn judges_prefixes(&self) -> bool {
        false
    }

    /// Like `judges_prefixes`, but only for the history of a running system, in which no value is read before its write
    /// is invoked. Consistency models without real time allow a later write to explain a read, so their checkers can
    /// judge a prefix only under this assumption.
    fn judges_live_prefixes(&self) -> bool {
        self.judges_prefixes()
    }

    /// The names of checkers for weaker models: they cannot find a violation in a history that this checker accepts.
    fn implies(&self) -> &[&str] {
        &[]
    }

    /// The consistency model that this checker decides, its requirements on a history, and how that history divides.
    /// The models and requirements of built-in checkers are in the table of models; a custom checker declares them
    /// here.
    fn properties(&self) -> Properties {
        Properties::default()
    }
}

/// The facts that a [`Checker`] states about itself, so that it is treated like a built-in checker of the same kind.
///
/// A checker that names a model from `squall list models` also inherits the requirements of that model.
///
/// ```
/// use squall_history::Properties;
///
/// // A checker that compares replicas at the end of a run.
/// let properties = Properties::default().needs_final_reads();
/// assert!(properties.final_reads && !properties.real_time);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Properties {
    /// The consistency model that the checker decides. The checker does not judge a system whose claimed model does not
    /// imply this one.
    pub model: Option<String>,
    /// Whether the checker needs the real-time order. On a history without one, the verdict is unknown.
    pub real_time: bool,
    /// Whether a violation counts only after the final reads. If the run was cut off, the verdict is at worst unknown.
    pub final_reads: bool,
    /// How the history divides into parts that the checker can judge separately.
    pub division: Division,
    /// Whether a violation may involve several parts, so that the history can be invalid although every part is valid.
    /// The live checker still forgets old parts, but the final check loads the whole history.
    pub spans_parts: bool,
    /// Whether the result is a duration, and so depends on the unit of the history's times.
    pub measures_time: bool,
    /// Whether the checker gets the events as they were recorded, instead of [`History::canonical`].
    pub as_recorded: bool,
}

/// How a history divides into parts that a [`Checker`] can judge separately. With a division, the live checker forgets
/// old parts, and a long history is checked from disk one part at a time.
///
/// A checker that declares a division promises that:
///
/// - a valid history stays valid without any of its keys, and without the events of the nemesis;
/// - a history is valid if all its parts are, unless the checker sets [`Properties::spans_parts`].
///
/// Keys are integers or strings. A history with an invocation of another form is judged as a whole. Memory is bounded
/// only if the workload retires its keys. An unknown verdict on a part without an `ok` operation is ignored.
///
/// ```
/// use squall_history::{Division, Properties};
///
/// // A checker that judges each key by itself.
/// let properties = Properties::default().divided(Division::Keys);
/// assert!(!properties.spans_parts);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Division {
    /// The checker needs the whole history.
    #[default]
    Whole,
    /// The value of each invocation is `[key, value]`. A part has all operations on some keys.
    Keys,
    /// The value of each invocation is a list of steps `[f, key, value]`. A part has all transactions on some keys, and
    /// no transaction has keys of two parts. The live checker forgets a key by removing its steps from transactions.
    Transactions,
    /// Like `Keys`, for logs. An operation without messages may move a consumer, so it belongs to every part that it
    /// interrupts.
    Logs,
    /// Each read of balances is judged by itself against the first read, which therefore belongs to every part.
    Balances,
    /// One part, without the elements that were enqueued and then dequeued, about which nothing can be wrong.
    QueueElements,
    /// One part, with only the elements of a linearizable set that a pass over the reads has found fault with.
    SetElements,
}

impl Properties {
    /// The properties of a checker that decides this model.
    pub fn of_model(model: impl Into<String>) -> Properties {
        Properties { model: Some(model.into()), ..Properties::default() }
    }

    /// Sets [`real_time`](Properties::real_time).
    pub fn needs_real_time(self) -> Properties {
        Properties { real_time: true, ..self }
    }

    /// Sets [`final_reads`](Properties::final_reads).
    pub fn needs_final_reads(self) -> Properties {
        Properties { final_reads: true, ..self }
    }

    /// Sets [`division`](Properties::division).
    pub fn divided(self, division: Division) -> Properties {
        Properties { division, ..self }
    }

    /// Sets [`spans_parts`](Properties::spans_parts).
    pub fn spanning_parts(self, spans_parts: bool) -> Properties {
        Properties { spans_parts, ..self }
    }

    /// Sets [`measures_time`](Properties::measures_time).
    pub fn measuring_time(self) -> Properties {
        Properties { measures_time: true, ..self }
    }

    /// Sets [`as_recorded`](Properties::as_recorded).
    pub fn reading_as_recorded(self) -> Properties {
        Properties { as_recorded: true, ..self }
    }
}

/// The reason given in an unknown verdict when reads are stale but the history has no timestamps to measure their age.
pub const NO_TIMES: &str =
    "some reads are stale, and the events have no times to say by how much: record `time`";

/// The unknown verdict that a checker returns if it needs the real-time order and the history lacks it. `None` if the
/// history has that order.
pub fn without_real_time(name: &str, history: &History) -> Option<Verdict> {
    let reason = "the history has no real-time order: its format records what each session did, not when; check a \
                  model that does not need it, such as serializable or causal";
    (!history.has_real_time()).then(|| Verdict::unknown(name, reason))
}

/// Turns a vacuously valid verdict into unknown.
fn finished(verdict: Verdict, history: &History) -> Verdict {
    seen(judged(verdict, history), history)
}

/// Turns a valid verdict into unknown if operations were acknowledged but the checker judged none of them.
fn judged(verdict: Verdict, history: &History) -> Verdict {
    if verdict.valid != Valid::True || !verdict.judged_nothing() {
        return verdict;
    }
    let mut fs: Vec<&str> =
        history.labels().filter(|label| label.kind == Type::Ok).map(|label| label.f).collect();
    fs.sort_unstable();
    fs.dedup();
    if fs.is_empty() { verdict } else { unsupported(verdict.checker, &fs) }
}

/// The unknown verdict of a checker that supports none of these functions.
pub fn unsupported(checker: String, fs: &[&str]) -> Verdict {
    let reason = format!(
        "the checker supports none of the operations in the history ({}): name another checker with -c, or \
         a model with --model",
        fs.join(", ")
    );
    Verdict::unknown(checker, reason)
}

/// Turns a valid verdict into unknown if it is vacuous: no operation was acknowledged, and some are indeterminate.
fn seen(verdict: Verdict, history: &History) -> Verdict {
    if verdict.valid != Valid::True || verdict.counts.is_empty() && verdict.stats.is_empty() {
        return verdict;
    }
    let has_ok = history.labels().any(|label| label.events > 0 && label.kind == Type::Ok);
    if has_ok || !history.iter().any(|event| event.is_client() && event.kind() == Type::Info) {
        return verdict;
    }
    let reason = "no operation was acknowledged (type ok), so the effect of every operation is unknown";
    Verdict::unknown(verdict.checker, reason)
}

struct FromFn<F> {
    name: String,
    check: F,
}

impl<F: Fn(&History) -> Verdict + Send + Sync> Checker for FromFn<F> {
    fn name(&self) -> &str {
        &self.name
    }

    fn check_within(&self, history: &History, _budget: &Budget) -> Verdict {
        (self.check)(history)
    }
}

/// Wraps a function as a checker with this name.
pub fn from_fn<F>(name: impl Into<String>, check: F) -> Box<dyn Checker>
where
    F: Fn(&History) -> Verdict + Send + Sync + 'static,
{
    Box::new(FromFn { name: name.into(), check })
}

/// Runs all checkers and composes their verdicts. A checker that panics gives `unknown`, as in Jepsen: a bug in a
/// checker must neither hide the other verdicts nor be mistaken for a verdict. A checker is skipped if an earlier valid
/// verdict implies its result.
pub fn check_all(name: &str, checkers: &[Box<dyn Checker>], history: &History, budget: &Budget) -> Verdict {
    let mut parts: Vec<Verdict> = Vec::with_capacity(checkers.len());
    for checker in checkers {
        let stronger = checkers.iter().zip(&parts).find(|(stronger, verdict)| {
            verdict.valid == Valid::True && stronger.implies().contains(&checker.name())
        });
        parts.push(match stronger {
            Some((stronger, _)) => {
                Verdict::valid(checker.name(), format!("follows from {}", stronger.name()))
            }
            None => check_guarded(checker.as_ref(), history, budget),
        });
    }
    Verdict::compose(name, parts)
}

fn check_guarded(checker: &dyn Checker, history: &History, budget: &Budget) -> Verdict {
    let checked = catch_unwind(AssertUnwindSafe(|| finished(checker.check_within(history, budget), history)));
    checked.unwrap_or_else(|panic| {
        let what = panic
            .downcast_ref::<&str>()
            .map(ToString::to_string)
            .or_else(|| panic.downcast_ref::<String>().cloned())
            .unwrap_or_else(|| "no message".to_owned());
        Verdict::unknown(checker.name(), format!("the checker panicked: {what}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panicking_checker_is_unknown_and_hides_nothing() {
        let checkers = [
            from_fn("boom", |_| panic!("index out of range")),
            from_fn("fine", |_| Verdict::valid("fine", "ok")),
        ];
        let verdict = check_all("all", &checkers, &History::new(), &Budget::default());
        assert_eq!(verdict.valid, Valid::Unknown);
        assert_eq!(verdict.parts[0].reason.as_deref(), Some("the checker panicked: index out of range"));
        assert_eq!(verdict.parts[1].valid, Valid::True);
    }
}
