//! The protocol of a model program, and the cache of its answers.

use std::collections::{HashMap, HashSet};
use std::process::Stdio;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;
use squall_checkers::Budget;
use squall_checkers::history::text::shortened;
use squall_targets::user_test::big_integers;

use super::process::{Failure, Process, Program, wait};

/// The cache is emptied when it has reached this size, or a quarter of the memory that a check may use.
const CACHE_BYTES: usize = 64 << 20;

/// An allowance for an entry of the cache's tables and its allocations, without its texts.
const ENTRY_BYTES: usize = 160;

/// A state as the program has printed it. It is not parsed, so large numbers and the order of fields come back intact.
pub(super) type State = Arc<str>;

/// The first line that a model prints.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Declaration {
    pub(super) initial: Box<RawValue>,
    /// The functions that never change the state.
    #[serde(default)]
    pub(super) reads: Vec<String>,
    /// The functions whose failures say something about the state.
    #[serde(default)]
    pub(super) failures: Vec<String>,
    pub(super) keys: Option<Keys>,
}

/// How operations are assigned to independent objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Keys {
    /// Values may be `[key, value]`, as for the built-in models.
    Pairs,
    /// The program is asked for the key of each operation.
    Ask,
}

/// The answer to a request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Answer {
    id: u64,
    states: Option<Vec<Box<RawValue>>>,
    #[serde(default, deserialize_with = "present")]
    key: Option<Value>,
    error: Option<String>,
}

/// Tells a null from a missing field.
fn present<'de, D: serde::Deserializer<'de>>(field: D) -> Result<Option<Value>, D::Error> {
    let json = big_integers::quoted(Box::<RawValue>::deserialize(field)?.get());
    serde_json::from_str(&json).map(Some).map_err(serde::de::Error::custom)
}

/// A running model program.
pub(super) struct Session {
    program: Program,
    process: Process,
    pub(super) declaration: Arc<Declaration>,
    /// The number of requests so far.
    pub(super) requests: u64,
    /// Whether an answer has had several states.
    pub(super) has_branched: bool,
    /// Holds each state once, however many answers have it.
    states: HashSet<State>,
    steps: HashMap<(State, Arc<str>), Arc<[State]>>,
    keys: HashMap<Arc<str>, Value>,
    cached_bytes: usize,
    cache_bytes_max: usize,
}

impl Session {
    /// Starts the program and reads its declaration.
    pub(super) fn start(program: &Program, budget: &Budget) -> Result<Session, Failure> {
        let (mut process, wait) = (program.start(Stdio::piped())?, wait(program.timeout, budget));
        let Some(declaration) = process.next(b"", r#"{"initial": STATE}"#, &wait)? else {
            process.exit(&wait)?;
            return Err(process.failure(r#"ended without printing {"initial": STATE}"#));
        };
        Ok(Session {
            program: program.clone(),
            process,
            declaration: Arc::new(declaration),
            requests: 0,
            has_branched: false,
            states: HashSet::new(),
            steps: HashMap::new(),
            keys: HashMap::new(),
            cached_bytes: 0,
            cache_bytes_max: CACHE_BYTES,
        })
    }

    /// Fits the cache to a budget, and returns the number of bytes that it may take.
    pub(super) fn limit_cache(&mut self, budget: &Budget) -> usize {
        self.cache_bytes_max = CACHE_BYTES.min(budget.memory_left() / 4);
        self.make_room(0);
        self.cache_bytes_max
    }

    fn make_room(&mut self, bytes: usize) {
        if self.cached_bytes + bytes > self.cache_bytes_max {
            (self.states, self.steps, self.keys, self.cached_bytes) = Default::default();
        }
        self.cached_bytes += bytes;
    }

    /// The states to which an operation, given as JSON, may lead.
    pub(super) fn step(
        &mut self,
        state: &State,
        op: &Arc<str>,
        budget: &Budget,
    ) -> Result<Arc<[State]>, Failure> {
        const FORM: &str = r#"{"id": ID, "states": [STATE, ..]}"#;
        let step = (state.clone(), op.clone());
        if let Some(states) = self.steps.get(&step) {
            return Ok(states.clone());
        }
        let answer = self.ask(&format!(r#""ask":"step","state":{state},"op":{op}"#), FORM, budget)?;
        let states = answer.states.ok_or_else(|| Failure::new(format!("answered without states: {FORM}")))?;
        let texts = states.iter().map(|state| state.get()).chain([&**state, &**op]);
        self.make_room(texts.map(|text| text.len() + ENTRY_BYTES).sum());
        let states: Arc<[State]> = states.iter().map(|state| self.intern(state.get())).collect();
        self.has_branched |= states.iter().any(|state| *state != states[0]);
        self.steps.insert(step, states.clone());
        Ok(states)
    }

    fn intern(&mut self, text: &str) -> State {
        self.states.get(text).cloned().unwrap_or_else(|| {
            let state = State::from(text);
            self.states.insert(state.clone());
            state
        })
    }

    /// The key of the object on which an operation acts.
    pub(super) fn key(&mut self, op: Arc<str>, budget: &Budget) -> Result<Value, Failure> {
        const FORM: &str = r#"{"id": ID, "key": KEY}"#;
        if let Some(key) = self.keys.get(&op) {
            return Ok(key.clone());
        }
        let answer = self.ask(&format!(r#""ask":"key","op":{op}"#), FORM, budget)?;
        let key = answer.key.ok_or_else(|| Failure::new(format!("answered without a key: {FORM}")))?;
        self.make_room(op.len() + key.to_string().len() * size_of::<Value>() + ENTRY_BYTES);
        self.keys.insert(op, key.clone());
        Ok(key)
    }

    fn ask(&mut self, fields: &str, form: &str, budget: &Budget) -> Result<Answer, Failure> {
        self.requests += 1;
        let (id, wait) = (self.requests, wait(self.program.timeout, budget));
        let request = format!("{{\"id\":{id},{fields}}}\n");
        let failure = match self.process.next::<Answer>(request.as_bytes(), form, &wait) {
            Ok(Some(answer)) if answer.id != id => {
                self.process.failure(format!("answered request {id} with the id {}", answer.id))
            }
            Ok(Some(Answer { error: Some(error), .. })) => {
                let error = shortened(&error, 1000).replace('\n', " ");
                self.process.failure(format!("reported an error: {error}"))
            }
            Ok(Some(answer)) => return Ok(answer),
            Ok(None) => match self.process.exit(&wait) {
                Ok(()) => self.process.failure("ended without an answer"),
                Err(failure) => failure,
            },
            Err(failure) => failure,
        };
        Err(failure.during(shortened(request.trim_end(), 400)))
    }
}
