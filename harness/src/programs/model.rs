//! Checks linearizability against a sequential specification that is a program.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use serde_json::{Value, json};
use squall_checkers::history::text::{printable, shortened, thousands};
use squall_checkers::history::{Kind, OpRef};
use squall_checkers::model::{Call, Model, Operation, Outcome, RawCall, Values};
use squall_checkers::parallel::Locked as _;
use squall_checkers::{Budget, Checker, Division, History, Linearizable, Properties, Type, Verdict};
use squall_targets::user_test::big_integers;

use super::process::{Failure, Program};
use super::session::{Declaration, Keys, Session, State};
use crate::environment::supervised;

/// The number of states in which a nondeterministic object may be at once.
const STATES_MAX: usize = 10_000;

/// The time to make a witness smaller. Without a limit that takes minutes for a model with many states, like a counter.
const SHRINKING_MAX: Duration = Duration::from_secs(10);

/// The length at which an operation is cut in a sentence.
const CALL_CHARS: usize = 300;

/// The checker of a model program. Clones share the program's processes, and with them the cached answers.
#[derive(Clone)]
pub(super) struct ModelChecker {
    pub(super) program: Program,
    /// The value of `--key`.
    keyed: Option<bool>,
    /// The sessions that no check uses. Each of several parallel checks takes its own.
    idle: Arc<Mutex<Vec<Session>>>,
    /// Known once the program has started.
    keys: Arc<OnceLock<Option<Keys>>>,
}

impl ModelChecker {
    pub(super) fn new(program: Program, keyed: Option<bool>) -> ModelChecker {
        ModelChecker { program, keyed, idle: Arc::default(), keys: Arc::default() }
    }

    /// Starts the program for the next check.
    pub(super) fn start(&self, budget: &Budget) -> Result<(), Failure> {
        self.session(budget).map(|session| self.idle.locked().push(session))
    }

    /// Ends the program's processes. The next check starts it again.
    pub(super) fn stop(&self) {
        self.idle.locked().clear();
    }

    fn session(&self, budget: &Budget) -> Result<Session, Failure> {
        let idle = self.idle.locked().pop();
        let session = idle.map_or_else(|| Session::start(&self.program, budget), Ok)?;
        self.keys.get_or_init(|| session.declaration.keys);
        Ok(session)
    }

    /// Whether the values of a history are `[key, value]`, for a model that allows that. squall infers this from the
    /// functions that it supports. With other functions, it is enough that every argument is a pair.
    fn has_pairs(&self, history: &History) -> bool {
        let calls = || history.iter().filter(|event| event.is_client() && event.kind() == Type::Invoke);
        let is_pair = |call: OpRef<'_>| call.raw().pair().is_some();
        self.keyed.unwrap_or_else(|| {
            history.is_keyed() || calls().all(is_pair) && calls().any(|call| Kind::of(call.f()).is_none())
        })
    }

    fn check_with_program(&self, history: &History, budget: &Budget) -> Result<Verdict, Failure> {
        let mut session = self.session(budget)?;
        let _cache = budget.lease(session.limit_cache(budget)).map_err(Failure::new)?;
        let (declaration, requests) = (session.declaration.clone(), session.requests);
        let has_pairs = match declaration.keys {
            Some(Keys::Pairs) => self.has_pairs(history),
            Some(Keys::Ask) => false,
            None => self.keyed == Some(true),
        };
        loop {
            let (may_branch, shared) = (session.has_branched, Mutex::new(Ok(session)));
            let model = Asked { session: &shared, declaration: &declaration, may_branch, budget };
            let checker = Linearizable::new(&self.program.name, model).shrinking_max(SHRINKING_MAX);
            let checker = if has_pairs { checker.independent() } else { checker };
            let verdict = catch_unwind(AssertUnwindSafe(|| checker.check_within(history, budget)));
            session = shared.into_inner().unwrap_or_else(|poisoned| poisoned.into_inner())?;
            if session.has_branched == may_branch {
                let verdict = verdict.unwrap_or_else(|panic| resume_unwind(panic));
                let verdict = verdict.stat("requests", session.requests - requests);
                self.idle.locked().push(session);
                return Ok(verdict);
            }
        }
    }
}

impl Checker for ModelChecker {
    fn name(&self) -> &str {
        &self.program.name
    }

    fn judges_prefixes(&self) -> bool {
        true
    }

    fn properties(&self) -> Properties {
        let divides = self.keys.get() == Some(&Some(Keys::Pairs)) && self.keyed != Some(false);
        let division = if divides { Division::Keys } else { Division::Whole };
        Properties::default().needs_real_time().reading_as_recorded().divided(division)
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        // The program's processes would be scheduled among those of the target, and so change the history.
        if supervised::is_recording() {
            return Verdict::unknown(self.name(), "a deterministic run starts its model only at its end");
        }
        self.check_with_program(history, budget).unwrap_or_else(|failure| self.program.unknown(&failure))
    }
}

/// A call, with its JSON for the program.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Op {
    f: Box<str>,
    kind: Type,
    json: Arc<str>,
}

impl Op {
    fn of(call: &RawCall<'_>) -> Op {
        let (kind, output, error) = match call.outcome {
            Outcome::Ok(output) => (Type::Ok, output.to_value(), None),
            Outcome::Fail(error) => (Type::Fail, Value::Null, error),
            Outcome::Unknown => (Type::Info, Value::Null, None),
        };
        let (f, input) = (call.f, call.input.to_value());
        let json = json!({ "f": f, "input": input, "type": kind.name(), "output": output, "error": error });
        Op { f: f.into(), kind, json: big_integers::unquoted(&json.to_string()).into() }
    }
}

impl Operation for Op {
    fn decode(call: &RawCall<'_>, _values: &mut Values) -> Result<Option<Op>, String> {
        Ok(Some(Op::of(call)))
    }

    fn heap_bytes(&self) -> usize {
        self.f.len() + self.json.len()
    }
}

/// The specification of one search. Its state is the set of the states in which the object may be.
struct Asked<'a> {
    session: &'a Mutex<Result<Session, Failure>>,
    declaration: &'a Declaration,
    /// Whether such a set may have several members. A read can then rule some out, so it does not only read.
    may_branch: bool,
    budget: &'a Budget,
}

impl Asked<'_> {
    /// Uses the session. The search is abandoned if the program fails, or turns out to branch against the search's
    /// assumption. [`Model::step`] has no way to say so, which is why this unwinds the stack.
    fn with<T>(&self, ask: impl FnOnce(&mut Session) -> Result<T, Failure>) -> T {
        let mut shared = self.session.locked();
        if let Ok(session) = &mut *shared {
            match ask(session) {
                Ok(answer) if session.has_branched == self.may_branch => return answer,
                Ok(_) => {}
                Err(failure) => *shared = Err(failure),
            }
        }
        drop(shared);
        resume_unwind(Box::new(()))
    }

    fn observes(&self, op: &Op) -> bool {
        op.kind == Type::Fail || self.declaration.reads.iter().any(|f| **f == *op.f)
    }

    /// Whether the operation is legal in every state and changes none, so that the program need not be asked.
    fn says_nothing(&self, op: &Op) -> bool {
        match op.kind {
            Type::Fail => self.declaration.failures.iter().all(|f| **f != *op.f),
            Type::Info => self.observes(op),
            _ => false,
        }
    }
}

impl Model for Asked<'_> {
    /// Sorted, without duplicates.
    type State = Vec<State>;
    type Op = Op;

    fn init(&self) -> Vec<State> {
        vec![self.declaration.initial.get().into()]
    }

    fn starting_at(&self, value: &Value) -> Option<Vec<State>> {
        Some(vec![value.to_string().into()])
    }

    fn step(&self, states: &Vec<State>, op: &Op) -> Option<Vec<State>> {
        if self.says_nothing(op) {
            return Some(states.clone());
        }
        self.with(|session| {
            let mut next = BTreeSet::new();
            for state in states {
                let after = session.step(state, &op.json, self.budget)?;
                match self.observes(op) {
                    true => next.extend(after.first().map(|_| state.clone())),
                    false => next.extend(after.iter().cloned()),
                }
                if next.len() > STATES_MAX {
                    let most = thousands(STATES_MAX);
                    return Err(Failure::new(format!("allows more than {most} states at once")));
                }
            }
            Ok((!next.is_empty()).then(|| Vec::from_iter(next)))
        })
    }

    fn partition(&self, call: &RawCall<'_>) -> Option<Value> {
        let op = (self.declaration.keys == Some(Keys::Ask)).then(|| Op::of(call))?;
        if self.says_nothing(&op) {
            return None;
        }
        Some(self.with(|session| session.key(op.json, self.budget))).filter(|key| !key.is_null())
    }

    fn describe(&self, call: &Call) -> String {
        printable(&shortened(&call.to_string(), CALL_CHARS)).into_owned()
    }

    fn read_only(&self, op: &Op) -> bool {
        self.says_nothing(op) || self.observes(op) && !self.may_branch
    }

    fn state_bytes(&self, states: &Vec<State>) -> usize {
        states.iter().map(|state| state.len() + 2 * size_of::<State>()).sum()
    }
}
