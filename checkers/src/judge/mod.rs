//! The [`Judge`], through which every history is turned into a verdict.

mod availability;
mod coverage;
mod crashes;
mod deadline;
mod division;
mod interference;
pub(crate) mod live;
#[doc(hidden)]
pub(crate) mod long_run;
mod messages;
mod obligations;
mod own_rules;
pub mod profile;
mod promise;
mod ranges;
mod recording;
#[cfg(test)]
mod tests;

use std::cell::LazyCell;
use std::fmt;
use std::time::Duration;

use serde_json::{Value, json};

use self::profile::{Level, Profile};
use crate::checker::{check_all, without_real_time};
use crate::final_phase::ROUND;
use crate::history::{Doubt, Obligation, RuleTotals};
use crate::registry::{self, Facts, ModelName};
use crate::{
    Anomaly, Budget, Checker, History, Op, Process, Recovered, Sentence, Type, UnhandledErrors, Valid,
    Verdict, models, sentence,
};

/// The time limit for finding out which other consistency models a run's history satisfies (its [`Profile`]).
const PROFILE_MAX: Duration = Duration::from_secs(1);

/// Turns histories into verdicts, using a set of checkers plus rules that apply regardless of the checkers.
///
/// A run, `squall check` and [`check`](crate::check) all use the judge, so they agree. The rules depend only on the
/// history:
///
/// - A checker's verdict is unknown if it panics, checked nothing, or needs a real-time order that the history lacks.
/// - If the run was cut off, a checker that needs the final reads reports unknown instead of invalid.
/// - A broken rule of the user's is invalid. A rule that could never be evaluated is unknown, and so is a run whose
///   test program failed.
/// - A run is unknown if it lacks evidence of a fault, an action, a rule or anything else that it was asked for.
/// - A crash that no fault explains is invalid, and so is a cluster that did not recover after its faults.
/// - A violation is unknown if squall itself has broken a call of that run, which may be its cause.
/// - A run with `--availability` is invalid if too small a share of its operations succeeded.
/// - A history that could not have shown a violation is never valid. This covers a history without a successful
///   operation, and a run with fewer than ten successes, with none in its second half, or whose client gave many
///   malformed answers.
///
/// ```
/// use squall_checkers::{Budget, Judge, Valid, history};
///
/// let text = "[0 :invoke :write 1] [0 :ok :write 1] [1 :invoke :read nil] [1 :ok :read nil]";
/// let history = history::read(text.as_bytes(), "history.edn")?.history;
/// let valid = |judge: Judge| judge.judge(&history, &Budget::default()).valid;
/// assert_eq!(valid(Judge::of(&history)?), Valid::False);
/// assert_eq!(valid(Judge::of_model(&history, "sequential")?), Valid::True);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[non_exhaustive]
pub struct Judge {
    checkers: Vec<Box<dyn Checker>>,
    /// The promised model, if the first checker stands in for the one that the operations will choose for it.
    promise: Option<ModelName>,
}

impl Judge {
    /// Creates a judge that uses these checkers.
    pub fn new(checkers: Vec<Box<dyn Checker>>) -> Judge {
        Judge { checkers, promise: None }
    }

    /// Creates the judge for the run described in the history's header. If there is no header, or the workload is not
    /// built in, the judge checks the strongest model that the operations suggest.
    ///
    /// # Errors
    /// If no checker fits the operations, or the header names an unknown model.
    pub fn of(history: &History) -> Result<Judge, String> {
        if let Some(origin) = history.origin()
            && let Some(checkers) = registry::of_workload(&origin.workload)
        {
            return Judge::new(checkers).promised(origin.model.as_deref()).map_err(|error| error.to_string());
        }
        let facts = Facts::of(history);
        Ok(Judge::new(registry::chosen(history, &facts)?))
    }

    /// Creates a judge for a model listed by `squall list models`, or for another [`ModelName`].
    ///
    /// # Errors
    /// If there is no such model, or it is not defined for these operations.
    pub fn of_model(history: &History, model: &str) -> Result<Judge, String> {
        let facts = Facts::of(history);
        let entry = ModelName::find(model).map_err(|unknown| unknown.to_string())?.checker(&facts)?;
        Ok(Judge::new(vec![(entry.build)(&facts)]))
    }

    /// The checkers, in the same order as the first parts of the verdict.
    pub fn checkers(&self) -> &[Box<dyn Checker>] {
        &self.checkers
    }

    /// The verdict, with a part for each checker and for each rule that applies. The verdict of a run also lists the
    /// errors that clients met and the models that hold.
    pub fn judge(&self, history: &History, budget: &Budget) -> Verdict {
        self.with_rules(run(&self.checkers, history, budget), history)
    }

    /// Adds the verdicts of the rules to those of the checkers.
    fn with_rules(&self, parts: Vec<Verdict>, history: &History) -> Verdict {
        let mut parts = Vec::from_iter(parts.into_iter().map(|part| deadline::name_in(part, history)));
        if history.is_of_run() {
            parts.push(UnhandledErrors.check(history));
        }
        parts.extend(demands(history).flat_map(|(_, part)| part));
        parts.extend(messages::summarize(history));
        let by_rules = self.only_counts() && parts.iter().any(|part| own_rules::has_evaluated(part, history));
        // The list of errors is unknown if no operation was ok, as when a load runs until it is killed.
        parts.retain(|part| !by_rules || part.checker != UnhandledErrors.name() || part.valid == Valid::True);
        match coverage::judge(history, by_rules) {
            None if history.is_of_run() && history.excerpt_ns().is_none() && !self.only_counts() => {
                parts.extend(summarize_profile(history, &parts))
            }
            too_few => parts.extend(too_few),
        }
        interference::excuse(&mut parts, history);
        let verdict = Verdict::compose(history.origin().map_or("history", |origin| &origin.workload), parts);
        // A failure of the test explains the other doubts, and counts of operations say less than the rules.
        let leading =
            if verdict.valid == Valid::True && by_rules { RuleTotals::PART } else { own_rules::TEST_ERROR };
        match verdict.parts.iter().find(|part| part.checker == leading && part.valid == verdict.valid) {
            Some(part) => Verdict { summary: part.summary.clone(), reason: part.reason.clone(), ..verdict },
            None => verdict,
        }
    }

    /// Whether no checker looks at the results of operations, so that only the user's rules can find a wrong one.
    fn only_counts(&self) -> bool {
        self.checkers.iter().all(|checker| models::only_counts(checker.as_ref()))
    }

    /// Returns the sub-verdict that decides the overall result: the first one with the worst result.
    pub(crate) fn deciding_part(&self, history: &History, budget: &Budget) -> Verdict {
        let parts =
            run(&self.checkers, history, budget).into_iter().chain(rules(history).flat_map(|(_, part)| part));
        let worst = parts.min_by_key(|part| std::cmp::Reverse(part.valid));
        worst.unwrap_or_else(|| Verdict::of(RuleTotals::PART, Vec::new()))
    }

    /// Checks all models of the history's object. Returns the profile and a verdict that is valid if some model holds.
    /// Each rule that is not satisfied is appended to the profile as an extra level.
    ///
    /// # Errors
    /// If no checker fits the operations.
    pub fn profile(history: &History, budget: &Budget) -> Result<(Profile, Verdict), String> {
        let mut profile = Profile::of(history, budget)?;
        let mut valid =
            profile.levels.iter().map(|level| level.verdict.valid).min().unwrap_or(Valid::Unknown);
        for (model, verdict) in rules(history) {
            let Some(verdict) = verdict.filter(|verdict| verdict.valid != Valid::True) else { continue };
            if verdict.valid == Valid::Unknown {
                profile.strongest.clear();
            }
            valid = valid.max(verdict.valid);
            profile.levels.push(Level { model, verdict, follows_from: None });
        }
        let summary = match profile.strongest.as_slice() {
            [] => "no model is known to hold".to_owned(),
            strongest => strongest.join(", "),
        };
        let reason = (valid == Valid::Unknown).then(|| Sentence::from(&summary));
        let parts = profile.levels.iter().map(|level| level.verdict.clone()).collect();
        Ok((profile, Verdict { valid, reason, parts, ..Verdict::valid("profile", summary) }))
    }

    /// The event that records the minimum share of operations that must succeed.
    pub fn availability_event(share: f64) -> Op {
        record(availability::NAME, json!({ "at_least": share }))
    }

    /// The event that records the number of messages that servers have sent to each other.
    pub fn messages_event(count: u64) -> Op {
        record(messages::NAME, json!({ "between_servers": count }))
    }

    /// The event that records the doubts about calls that squall itself has broken.
    pub fn interference_event(doubts: &[Doubt]) -> Op {
        record(interference::NAME, json!({ "doubts": doubts }))
    }

    /// The event that records a failure of the user's test program.
    pub fn test_error_event(error: &str) -> Op {
        record(own_rules::TEST_ERROR, json!({ "error": error }))
    }

    /// The failure of the user's test that a run's verdict reports, if any.
    pub fn test_error_in(verdict: &Verdict) -> Option<&str> {
        verdict
            .parts
            .iter()
            .find(|part| part.checker == own_rules::TEST_ERROR)
            .map(|part| part.summary.as_str())
    }

    /// Whether any of the checkers depends on real-time order.
    pub fn needs_real_time(&self) -> bool {
        self.checkers.iter().any(|checker| models::properties(checker.as_ref()).real_time)
    }

    /// The name of a checker whose result is a duration, and so depends on the unit of the history's times.
    pub fn measures_time(&self) -> Option<&str> {
        self.checkers.iter().find(|checker| checker.properties().measures_time).map(|checker| checker.name())
    }

    /// Whether any of the checkers can find a violation while the run is still in progress.
    pub fn judges_live_prefixes(&self) -> bool {
        self.checkers.iter().any(|checker| checker.judges_live_prefixes())
    }

    /// Whether this prefix of a run's history proves that the complete history will be invalid.
    pub fn finds_violation(&self, prefix: &History, budget: &Budget) -> bool {
        self.live_violations(prefix, budget).next().is_some()
    }

    /// The anomalies in the beginning of a run, according to the checkers that judge a run while it goes on.
    pub fn live_anomalies(&self, prefix: &History, budget: &Budget) -> Vec<Anomaly> {
        self.live_violations(prefix, budget).flat_map(|part| part.anomalies).collect()
    }

    /// The invalid verdicts on a prefix, computed on demand. A checker is skipped if a valid one implies it.
    fn live_violations(&self, prefix: &History, budget: &Budget) -> impl Iterator<Item = Verdict> {
        let mut implied: Vec<&str> = Vec::new();
        let live = self.checkers.iter().filter(|checker| checker.judges_live_prefixes());
        live.filter_map(move |checker| {
            if implied.contains(&checker.name()) {
                return None;
            }
            let part = run(std::slice::from_ref(checker), prefix, budget).pop()?;
            if part.valid == Valid::True {
                implied.extend(checker.implies());
            }
            (part.valid == Valid::False).then_some(part)
        })
    }

    /// Whether every model that is checked needs the final reads, so that a longer run only delays the verdict.
    pub fn judges_only_the_end(&self) -> bool {
        let waits =
            |checker: &dyn Checker| models::properties(checker).final_reads || models::only_counts(checker);
        !self.only_counts() && self.checkers.iter().map(Box::as_ref).all(waits)
    }
}

impl fmt::Debug for Judge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.checkers.iter().map(|checker| checker.name())).finish()
    }
}

/// Runs each checker. A verdict becomes unknown if the history lacks something that the checker needs.
fn run(checkers: &[Box<dyn Checker>], history: &History, budget: &Budget) -> Vec<Verdict> {
    let (is_cut_off, facts) = (history.is_cut_off(), LazyCell::new(|| Facts::of(history)));
    let as_recorded = |checker: &dyn Checker| checker.properties().as_recorded;
    let groups = checkers.chunk_by(|one, other| as_recorded(&**one) == as_recorded(&**other));
    let parts = groups.flat_map(|group| {
        check_all("", group, if as_recorded(&*group[0]) { history } else { history.canonical() }, budget)
            .parts
    });
    let limited = |(checker, part): (&dyn Checker, Verdict)| {
        let needs = models::properties(checker);
        if !models::only_counts(checker)
            && let Some(reason) = recording::misreading(history, part.valid, needs.real_time)
        {
            return Verdict::unknown(part.checker, reason);
        }
        match part.valid {
            Valid::Unknown => part,
            _ if needs.real_time && !history.has_real_time() => {
                without_real_time(&part.checker, history).unwrap_or(part)
            }
            Valid::False if is_cut_off && deadline::waits(checker) => {
                let Verdict { checker, summary, .. } = part;
                let reason = sentence!("the run was cut off before its final reads; until then: {summary}");
                Verdict::unknown(checker, reason)
            }
            Valid::True if part.judged_nothing() => registry::unless_empty(part, &facts),
            _ => part,
        }
    };
    checkers.iter().map(Box::as_ref).zip(parts).map(limited).collect()
}

/// The event that a run records before each round of final reads.
pub fn final_round_event() -> Op {
    record(ROUND, Value::Null)
}

/// An event of the nemesis that records a fact about the run.
fn record(f: &'static str, fields: Value) -> Op {
    Op::new(f).process(Process::Nemesis).kind(Type::Info).value(fields)
}

/// A field of the first event that [`record`] created with the function `f`.
fn recorded(history: &History, f: &str, field: &str) -> Option<Value> {
    history.labels().find(|label| label.f == f)?;
    history.iter().find(|event| !event.is_client() && event.f() == f)?.value().get(field).cloned()
}

/// The verdict on whether the cluster recovered; `None` if the history does not require recovery.
fn recovery(history: &History) -> Option<Verdict> {
    Recovered::applies(history).then(|| Recovered.check(history))
}

/// The name of each rule that is independent of the checkers, with its verdict if the rule applies.
fn rules(history: &History) -> impl Iterator<Item = (&'static str, Option<Verdict>)> {
    demands(history).chain([("coverage", coverage::judge(history, false))])
}

/// The [`rules`] that the system must satisfy. If the test has failed, operations that did not succeed prove nothing.
fn demands(history: &History) -> impl Iterator<Item = (&'static str, Option<Verdict>)> {
    let test_error = own_rules::judge_test(history);
    let is_tested = test_error.is_none();
    [
        (RuleTotals::PART, own_rules::judge(history)),
        (own_rules::TEST_ERROR, test_error),
        ("crashes", crashes::judge(history)),
        ("recovered", recovery(history).filter(|_| is_tested)),
        (availability::NAME, availability::judge(history).filter(|_| is_tested)),
        (Obligation::PART, obligations::judge(history)),
    ]
    .into_iter()
}

/// A one-line summary of which models hold, are refuted or are undecided. Models that the `known` verdicts decide are
/// not checked again.
fn summarize_profile(history: &History, known: &[Verdict]) -> Option<Verdict> {
    let profile = Profile::beside(history, &Budget::default().time(PROFILE_MAX), known).ok()?;
    let group = |(word, valid)| {
        let levels = profile.levels.iter().filter(|level| level.verdict.valid == valid);
        let names: Vec<&str> = levels.map(|level| level.model).collect();
        (!names.is_empty()).then(|| format!("{word}: {}", names.join(", ")))
    };
    let groups = [("holds", Valid::True), ("refuted", Valid::False), ("undecided", Valid::Unknown)];
    Some(Verdict::valid("profile", groups.into_iter().filter_map(group).collect::<Vec<_>>().join("; ")))
}
