//! Follows the outcomes of each action or load, to tell whether it still works at the end of a run.

mod replicas;

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use rand::Rng as _;
use squall_checkers::history::Subject;
use squall_checkers::history::text::{count, one_line, thousands};
use squall_checkers::parallel::Locked as _;
use squall_checkers::{Op, Process, Type};
use squall_targets::user_test::Obligations;
use squall_targets::user_test::commands::{KILLED_AT_END, Retry};
use squall_workloads::{Context, Generator, Next, Node};

use self::replicas::Replicas;
use crate::chance;

/// The error of an operation that got no answer from its client in time.
pub(crate) const TIMEOUT: &str = "timeout";

/// Failures after the faults are a violation if chance explains them with at most this probability.
const VIOLATION_CHANCE: f64 = 0.01;

/// Failures without any fault deserve further attempts from this number on, and from this probability down.
const SUSPICIOUS: (usize, f64) = (3, 0.1);

/// An operation with fewer successes may be one that cannot be repeated, such as the creation of a table.
const REPEATABLE_MIN: usize = 10;

/// A busy machine may make an action this many times as slow.
const SLOWDOWN: u32 = 4;

/// The most failures in a row whose times are kept.
const TIMES_MAX: usize = 1000;

/// The most operations whose errors get a warning, and the length at which an error is cut there.
const WARNINGS_MAX: usize = 5;
const ERROR_CHARS: usize = 300;

/// The actions or the loads of a run. Clones share them.
#[derive(Clone)]
pub(crate) struct OwnOperations {
    subject: Subject,
    by_name: Arc<Mutex<BTreeMap<String, Outcomes>>>,
    /// Set once the nodes of the clients are known.
    pub(crate) replicas: Arc<OnceLock<Replicas>>,
}

/// The outcomes of one action or load.
#[derive(Default)]
struct Outcomes {
    oks: usize,
    last_ok_ns: u64,
    /// The failures before the last success, and all failures.
    earlier_failures: usize,
    failures: usize,
    /// The times of the first failures after the last success.
    failed_ns: Vec<u64>,
    /// The failures since the further attempts began; `None` unless such attempts are due.
    failed_retries: Option<usize>,
    last_error: String,
    /// Whether the last failure was a `fail`, which a test program reports on purpose.
    is_refused: bool,
    /// The failures with an unknown outcome, and the error of the first.
    errors: (usize, String),
    /// The durations of the fastest success and of the last attempt.
    fastest: Option<Duration>,
    last_took: Duration,
}

impl Outcomes {
    fn add(&mut self, event: &Op, took: Duration) {
        self.last_took = took;
        if event.kind == Type::Ok {
            self.fastest = Some(self.fastest.map_or(took, |fastest| fastest.min(took)));
            (self.oks, self.last_ok_ns) = (self.oks + 1, event.time_ns);
            (self.earlier_failures, self.failed_retries) = (self.failures, None);
            return self.failed_ns.clear();
        }
        self.failures += 1;
        self.failed_retries = self.failed_retries.map(|failed| failed + 1);
        (self.last_error, self.is_refused) =
            (event.error.clone().unwrap_or_default(), event.kind == Type::Fail);
        if self.failed_ns.len() < TIMES_MAX {
            self.failed_ns.push(event.time_ns);
        }
        if !self.is_refused {
            self.errors.0 += 1;
            if self.errors.0 == 1 {
                self.errors.1.clone_from(&self.last_error);
            }
        }
    }

    /// The probability of this many failures in a row, at the rate of successes up to the last one.
    fn chance_of(&self, failures: usize) -> f64 {
        chance::of_further_misses(self.oks, self.earlier_failures).take(failures).last().unwrap_or(1.0)
    }

    /// Whether it has run out of time, of which it never had much to spare. Clients give up just before the `timeout`.
    fn is_merely_slow(&self, timeout: Duration) -> bool {
        self.last_took > timeout.mul_f64(0.8) && self.fastest > Some(timeout / SLOWDOWN)
    }

    /// Whether it seems to have stopped working before any fault.
    fn has_stopped_alone(&self, faults_ns: Option<&Range<u64>>) -> bool {
        let calm =
            self.failed_ns.partition_point(|&time_ns| faults_ns.is_none_or(|faults| time_ns < faults.start));
        calm >= SUSPICIOUS.0 && self.chance_of(calm) < SUSPICIOUS.1
    }

    /// Whether it has used something up, for all that its failures show: they did not begin with a fault, and are
    /// deliberate or came after only a few successes.
    fn is_exhausted(&self, faults_ns: Option<&Range<u64>>) -> bool {
        self.has_stopped_alone(faults_ns) && (self.is_refused || self.oks < REPEATABLE_MIN)
    }
}

impl OwnOperations {
    pub(crate) fn new(subject: Subject, names: impl IntoIterator<Item = String>) -> OwnOperations {
        let by_name = names.into_iter().map(|name| (name, Outcomes::default())).collect();
        OwnOperations { subject, by_name: Arc::new(Mutex::new(by_name)), replicas: Arc::default() }
    }

    /// Also follows the outcomes on each of these nodes, in the order in which clients are given them.
    pub(crate) fn on_nodes(&self, nodes: &[Node]) -> &OwnOperations {
        self.replicas.get_or_init(|| {
            Replicas::new(self.subject, nodes.iter().map(|node| node.name.clone()).collect())
        });
        self
    }

    /// The same operations, whose outcomes are noted.
    pub(crate) fn watching(&self, generator: Box<dyn Generator>) -> Box<dyn Generator> {
        if self.by_name.locked().is_empty() {
            generator
        } else {
            Box::new(Watched(generator, self.clone(), HashMap::new()))
        }
    }

    /// Chooses the operations that must be tried again. The faults lasted for `faults_ns`, and a success from
    /// `healed_ns` on needs no repetition.
    pub(crate) fn begin_retries(&self, faults_ns: Option<&Range<u64>>, healed_ns: u64) {
        for outcomes in self.by_name.locked().values_mut() {
            let is_due = match outcomes.oks {
                // A long load may have met a fault every time.
                0 => self.subject == Subject::Load && faults_ns.is_some(),
                _ if outcomes.last_ok_ns >= healed_ns || outcomes.is_exhausted(faults_ns) => false,
                _ => faults_ns.is_some() || outcomes.has_stopped_alone(None),
            };
            outcomes.failed_retries = is_due.then_some(0);
        }
    }

    /// Makes the actions due that have never succeeded.
    pub(crate) fn await_first_successes(&self) {
        let mut by_name = self.by_name.locked();
        let untried =
            by_name.values_mut().filter(|outcomes| outcomes.oks == 0 && self.subject == Subject::Action);
        untried.for_each(|outcomes| outcomes.failed_retries = Some(0));
    }

    pub(crate) fn due(&self) -> Vec<Retry> {
        let by_name = self.by_name.locked();
        by_name
            .iter()
            .filter(|(_, outcomes)| outcomes.failed_retries.is_some())
            .map(|(name, _)| Retry { name: name.clone(), node: None })
            .chain(self.replicas.get().into_iter().flat_map(Replicas::due))
            .collect()
    }

    /// Continues a generator of actions, which is being watched, until those that are due have succeeded. They make up
    /// most of the operations, but not all, since they may depend on the others.
    pub(crate) fn retrying(&self, actions: impl Generator + 'static) -> impl Generator + 'static {
        Retrying(Box::new(actions), self.clone())
    }

    /// Reports the evidence after the retries, whose failure `is_excused` if the user allows it. Returns the
    /// operations that the faults have broken, each in words and with its last error.
    pub(crate) fn conclude(
        &self,
        faults_ns: Option<&Range<u64>>,
        is_excused: bool,
        timeout: Duration,
        obligations: &Obligations,
    ) -> Vec<(String, String)> {
        let mut broken = Vec::new();
        for (name, outcomes) in self.by_name.locked().iter().filter(|(_, outcomes)| outcomes.oks > 0) {
            let (named, error) = (format!("the {} {name}", self.subject.noun()), &outcomes.last_error);
            let stopped = format!("did not succeed after {:.1} s", outcomes.last_ok_ns as f64 / 1e9);
            let mut subject = Subject::Recovery;
            let (why, is_waived) = match outcomes.failed_retries {
                None if outcomes.is_exhausted(faults_ns) && outcomes.has_stopped_alone(None) => {
                    ("as if it had used something up".to_owned(), true)
                }
                None => {
                    obligations.show(Subject::Recovery, name);
                    continue;
                }
                Some(_) if outcomes.has_stopped_alone(faults_ns) => {
                    ("before any fault".to_owned(), is_excused)
                }
                Some(_) if outcomes.is_refused && self.subject == Subject::Action => {
                    subject = Subject::Acceptance;
                    ("nor after the faults; if its refusal is correct, let it return".to_owned(), is_excused)
                }
                Some(failed) if error == TIMEOUT || failed == 0 => {
                    ("because either it or the system hangs".to_owned(), is_excused)
                }
                Some(_) if self.subject == Subject::Action && outcomes.is_merely_slow(timeout) => {
                    ("but it was close to its time-out before: raise --op-timeout".to_owned(), is_excused)
                }
                Some(failed) if outcomes.chance_of(failed) > VIOLATION_CHANCE => {
                    let attempts = count(failed, "attempt");
                    (
                        format!(
                            "but {attempts} after the faults cannot rule out chance: raise --recover-within"
                        ),
                        is_excused,
                    )
                }
                Some(_) => {
                    broken.push((named, error.clone()));
                    continue;
                }
            };
            let sentence = format!("{named} {stopped}, {why}; the last error was: {error}");
            obligations.explain(subject, name, &sentence, is_waived);
        }
        broken
    }

    /// Reports which operations have ever succeeded.
    pub(crate) fn show_successes(&self, obligations: &Obligations) {
        for (name, outcomes) in self.by_name.locked().iter() {
            if outcomes.oks > 0 {
                obligations.show(self.subject, name);
            } else if self.subject == Subject::Action {
                let why = if outcomes.failures == 0 {
                    "the run was too short to try it"
                } else {
                    &outcomes.last_error
                };
                obligations.lack(self.subject, name, &format!("the action {name} never succeeded: {why}"));
            }
        }
    }

    /// For a run without faults: a warning for each operation that had errors besides successes.
    pub(crate) fn errors(&self) -> Vec<String> {
        let warning =
            |(name, Outcomes { oks, failures, errors: (errors, first), .. }): (&String, &Outcomes)| {
                let (noun, all, first) =
                    (self.subject.noun(), count(oks + failures, "time"), one_line(first, ERROR_CHARS));
                (*errors > 0 && *oks > 0).then(|| {
                    format!(
                        "Without any fault, the {noun} {name} had an error {} of {all}; the first: {first}",
                        thousands(errors)
                    )
                })
            };
        self.by_name.locked().iter().filter_map(warning).take(WARNINGS_MAX).collect()
    }
}

/// The map has the starts of the operations under way.
struct Watched(Box<dyn Generator>, OwnOperations, HashMap<Process, u64>);

impl Generator for Watched {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        self.0.next(ctx)
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        self.0.update(ctx, event);
        let began_ns = self.2.remove(&event.process).unwrap_or(event.time_ns);
        if event.kind == Type::Invoke {
            self.2.insert(event.process, event.time_ns);
        } else if event.error.as_deref() != Some(KILLED_AT_END)
            && let Some(outcomes) = self.1.by_name.locked().get_mut(&*event.f)
        {
            outcomes.add(event, Duration::from_nanos(event.time_ns.saturating_sub(began_ns)));
            self.1.replicas.get().inspect(|replicas| replicas.note(event, ctx));
        }
    }
}

struct Retrying(Box<dyn Generator>, OwnOperations);

impl Generator for Retrying {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        let mut due = self.1.due();
        if due.is_empty() {
            return Next::Done;
        }
        match self.0.next(ctx) {
            Next::Op(op) if ctx.rng.random_bool(0.6) => {
                let node = self.1.replicas.get().and_then(|replicas| replicas.node_of(&op, ctx));
                due.retain(|retry| retry.node.is_none() || retry.node == node);
                Next::Op(if due.is_empty() {
                    op
                } else {
                    Op { f: ctx.choose(&due).name.clone().into(), ..op }
                })
            }
            next => next,
        }
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        self.0.update(ctx, event);
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;

    /// The conclusion from the outcomes of an action before, during and after a fault, and then in as many retries as
    /// are due. `o` is ok, `f` is fail, and `i` is info. A capital has taken nearly all of its time.
    fn conclusion(phases: [&str; 4]) -> &'static str {
        let (own, faults_ns) = (OwnOperations::new(Subject::Action, ["a".to_owned()]), Some(&(1..1)));
        for (time_ns, outcomes) in (0..).zip(phases) {
            if time_ns == 3 {
                own.begin_retries(faults_ns, time_ns);
            }
            for outcome in outcomes.chars().take_while(|_| time_ns < 3 || !own.due().is_empty()) {
                let kind =
                    [Type::Ok, Type::Fail, Type::Info]["ofi".find(outcome.to_ascii_lowercase()).unwrap()];
                let took = Duration::from_millis(if outcome.is_uppercase() { 900 } else { 10 });
                own.by_name.locked().get_mut("a").unwrap().add(&Op::new("a").kind(kind).at(time_ns), took);
            }
        }
        let obligations = Obligations::default();
        let is_broken = !own.conclude(faults_ns, false, Duration::from_secs(1), &obligations).is_empty();
        match obligations.all().iter().find(|owed| owed.missing.is_some()) {
            _ if is_broken => "invalid",
            Some(owed) if owed.waived => "warning",
            Some(_) => "unknown",
            None => "valid",
        }
    }

    #[test]
    fn only_failures_that_began_with_the_faults_and_are_no_chance_are_a_violation() {
        let [works, errors, refusals] = ["o", "i", "f"].map(|outcome| outcome.repeat(30));
        let expires = works.clone() + &errors;
        for (phases, expected) in [
            ([&*works, "ii", "ii", &errors], "invalid"),
            ([&works, "ii", "oo", &errors], "invalid"),
            (["oioioiooi", "ii", "ii", &errors], "invalid"),
            ([&works, "ii", "ii", "iiiio"], "valid"),
            (["iiiiiiiio", "ii", "ii", "iiiii"], "unknown"),
            ([&expires, "ii", "ii", &errors], "unknown"),
            ([&works, "ii", "ff", &refusals], "unknown"),
            ([&works, "ii", "ooffff", &refusals], "unknown"),
            ([&works.to_uppercase(), "II", "II", &errors.to_uppercase()], "unknown"),
            ([&works.to_uppercase(), "ii", "ii", &errors], "invalid"),
            ([&works, "II", "II", &errors.to_uppercase()], "invalid"),
            (["oiiiiiii", "ii", "ii", &errors], "warning"),
        ] {
            assert_eq!(conclusion(phases), expected, "{phases:?}");
        }
    }

    #[test]
    fn an_action_that_fails_at_random_is_not_accused() {
        let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        for rate in [0.1, 0.3, 0.5, 0.9].repeat(200) {
            let draw =
                |times| (0..times).map(|_| if rng.random_bool(rate) { 'o' } else { 'i' }).collect::<String>();
            let [before, after, retries] = [20, 20, 150].map(draw);
            assert!(
                ["valid", "warning"].contains(&conclusion([&before, "iii", &after, &retries])),
                "{before}"
            );
        }
    }
}
