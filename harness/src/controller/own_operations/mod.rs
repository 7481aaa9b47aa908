//! Follows the outcomes of each action or load, to tell whether it still works at the end of a run.

mod comparison;
mod outcomes;
mod replicas;

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use rand::Rng as _;
use squall_checkers::history::{DoubtName, Subject};
use squall_checkers::parallel::Locked as _;
use squall_checkers::{Op, Process, Type};
use squall_targets::user_test::Obligations;
use squall_targets::user_test::commands::{KILLED_AT_END, Retry};
use squall_workloads::{Context, Generator, Next, Node};

use self::outcomes::{Conclusion, Outcomes};
use self::replicas::Replicas;

/// The error of an operation that got no answer from its client in time.
pub(crate) const TIMEOUT: &str = "timeout";

/// The actions or the loads of a run. Clones share them.
#[derive(Clone)]
pub(crate) struct OwnOperations {
    subject: Subject,
    by_name: Arc<Mutex<BTreeMap<String, Outcomes>>>,
    /// Set once the nodes of the clients are known.
    pub(crate) replicas: Arc<OnceLock<Replicas>>,
}

/// The operations that the faults have broken.
#[derive(Default)]
pub(crate) struct Broken {
    /// The ones that no longer succeed, in words.
    pub(crate) failing: Vec<String>,
    /// A clause on each that fails far more often.
    pub(crate) degraded: Vec<String>,
    /// The last error of the first one that no longer succeeds, or else of the first of the others.
    pub(crate) error: Option<String>,
}

impl OwnOperations {
    /// `timeout` is the time limit of an attempt.
    pub(crate) fn new(subject: Subject, names: &[&str], timeout: Duration) -> OwnOperations {
        let by_name = names
            .iter()
            .map(|&name| (name.to_owned(), Outcomes::new(subject, name.to_owned(), timeout)))
            .collect();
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
        self.by_name.locked().values_mut().for_each(|outcomes| outcomes.begin_retries(faults_ns, healed_ns));
    }

    /// Makes the actions due that have never succeeded.
    pub(crate) fn await_first_successes(&self) {
        self.by_name.locked().values_mut().for_each(Outcomes::await_first_success);
    }

    /// The operations that must succeed once more.
    pub(crate) fn due(&self) -> Vec<Retry> {
        let mut due = self.those(Outcomes::is_due);
        due.extend(self.replicas.get().into_iter().flat_map(Replicas::due));
        due
    }

    /// Whether each of several replicas has served before the faults, and so must serve as well after them.
    pub(crate) fn has_replicas(&self, first_fault_ns: u64) -> bool {
        self.replicas.get().is_some_and(|replicas| replicas.have_all_served(first_fault_ns))
    }

    /// Begins to compare the operations that have succeeded again with the time before the faults. The user has
    /// declared the errors of those whose doubts are `accepted`.
    pub(crate) fn begin_comparisons(&self, faults_ns: &Range<u64>, accepted: &[DoubtName]) {
        let has_replicas = self.has_replicas(faults_ns.start);
        for (name, outcomes) in self.by_name.locked().iter_mut() {
            let declared = DoubtName::new(Subject::Errors, name).is_among(accepted);
            outcomes.begin_comparison(faults_ns, declared, has_replicas);
        }
    }

    /// The operations whose comparisons need further attempts.
    pub(crate) fn being_compared(&self) -> Vec<Retry> {
        self.those(Outcomes::is_being_compared)
    }

    pub(crate) fn all(&self) -> Vec<Retry> {
        self.those(|_| true)
    }

    fn those(&self, is_meant: fn(&Outcomes) -> bool) -> Vec<Retry> {
        let by_name = self.by_name.locked();
        let meant = by_name.iter().filter(|(_, outcomes)| is_meant(outcomes));
        meant.map(|(name, _)| Retry { name: name.clone(), node: None }).collect()
    }

    /// Continues a generator of actions, which is being watched, until those that are due have succeeded. They make up
    /// most of the operations, but not all, since they may depend on the others.
    pub(crate) fn retrying(&self, actions: impl Generator + 'static) -> impl Generator + 'static {
        Retrying(Box::new(actions), self.clone())
    }

    /// Continues such a generator, with the mix that it had before the faults, until the comparisons have ended.
    pub(crate) fn comparing(&self, actions: impl Generator + 'static) -> impl Generator + 'static {
        Comparing(Box::new(actions), self.clone())
    }

    /// Reports the evidence after the retries and the comparisons, and adds to the `broken` operations.
    pub(crate) fn conclude(
        &self,
        faults_ns: Option<&Range<u64>>,
        obligations: &Obligations,
        broken: &mut Broken,
    ) {
        for (name, outcomes) in self.by_name.locked().iter().filter(|(_, outcomes)| outcomes.oks > 0) {
            match outcomes.conclusion(faults_ns) {
                Conclusion::Recovered => obligations.show(Subject::Recovery, name),
                Conclusion::Doubtful(doubt) => obligations.raise(doubt),
                Conclusion::Broken => {
                    if broken.failing.is_empty() {
                        broken.error = Some(outcomes.last_error.clone());
                    }
                    broken.failing.push(outcomes.named());
                }
                Conclusion::Degraded(clause) => {
                    broken.error.get_or_insert_with(|| outcomes.last_error.clone());
                    broken.degraded.push(clause);
                }
            }
        }
    }

    /// Reports which operations have ever succeeded, and their errors before the first fault.
    pub(crate) fn report(&self, first_fault_ns: u64, obligations: &Obligations) {
        for (name, outcomes) in self.by_name.locked().iter() {
            if outcomes.oks > 0 {
                obligations.show(self.subject, name);
                if let Some(doubt) = outcomes.errors_without_fault(first_fault_ns) {
                    obligations.raise(doubt);
                }
            } else if self.subject == Subject::Action {
                obligations.raise(outcomes.never_succeeded());
            }
        }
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

struct Comparing(Box<dyn Generator>, OwnOperations);

impl Generator for Comparing {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        if self.1.being_compared().is_empty() { Next::Done } else { self.0.next(ctx) }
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
        let (own, faults_ns) =
            (OwnOperations::new(Subject::Action, &["a"], Duration::from_secs(1)), Some(&(1..1)));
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
        let mut broken = Broken::default();
        own.conclude(faults_ns, &obligations, &mut broken);
        match obligations.all(&[]).into_iter().find_map(|owed| owed.missing) {
            _ if broken.error.is_some() => "invalid",
            Some(sentence) if sentence.contains("used something up") => "used up",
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
            (["oiiiiiii", "ii", "ii", &errors], "used up"),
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
                ["valid", "used up"].contains(&conclusion([&before, "iii", &after, &retries])),
                "{before}"
            );
        }
    }
}
