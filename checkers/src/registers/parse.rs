//! The operations of a register history as recorded: interned, with their sessions and outcomes.

use std::collections::HashMap;

use super::{NONE, Stop};
use crate::history::{Kind, OpRef, Raw};
use crate::intern::Interner;
use crate::model;
use crate::operations::operation;
pub(crate) use crate::outcome::Outcome;
use crate::{Budget, History, Lease, Process, Sentence, Type, Value, sentence};

/// The number of events between two budget checks.
const STRIDE: usize = 1 << 16;

/// A read, write or cas.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RawOp {
    pub(crate) session: u32,
    pub(crate) key: u32,
    /// The interned value that it reads if it took effect, or `NONE`.
    pub(crate) reads: u32,
    /// The interned value that it writes if it took effect, or `NONE`.
    pub(crate) writes: u32,
    pub(crate) invoke: u32,
    /// `NONE` if the operation has no completion.
    pub(crate) complete: u32,
    pub(crate) outcome: Outcome,
}

impl RawOp {
    fn is_empty(&self) -> bool {
        self.reads == NONE && self.writes == NONE
    }
}

/// All operations of a register history in invocation order, with the interners for their keys and values.
#[derive(Debug)]
pub(crate) struct Registers<'a> {
    pub(crate) ops: Vec<RawOp>,
    pub(crate) keys: Interner,
    pub(crate) values: Interner,
    /// The interned initial value.
    pub(crate) initial: u32,
    /// Whether values are `[key, value]`.
    pub(crate) keyed: bool,
    /// Number of sessions.
    pub(crate) sessions: u32,
    pub(crate) lease: Lease<'a>,
}

/// The error for a function that registers do not support.
fn unfit(op: OpRef) -> Stop {
    let hint = match op.f() {
        "append" => "check it as linearizable-kv",
        _ => "it has read, write, cas, get, put and delete",
    };
    Stop::Unfit(format!("{}: a register has no `{}`: {hint}", op.name(), op.f()))
}

impl<'a> Registers<'a> {
    /// Parses the client operations in one pass, skipping other events.
    ///
    /// # Errors
    /// If an event does not fit a register (the error names it), or the budget is exhausted.
    pub(crate) fn parse(history: &History, budget: &'a Budget) -> Result<Registers<'a>, Stop> {
        let most = history.len().div_ceil(2);
        let lease = budget.lease(most * (size_of::<RawOp>() + 2 * size_of::<u64>()))?;
        let mut values = Interner::default();
        let initial = values.intern(history.initial().unwrap_or(&Value::Null));
        let ops = Vec::with_capacity(most);
        let keys = Interner::default();
        let keying = history.keying();
        if let Some(clash) = keying.clash(history) {
            return Err(Stop::Unfit(clash));
        }
        let mut registers =
            Registers { ops, keys, values, initial, keyed: keying.keyed(), sessions: 0, lease };
        let mut processes = Processes::default();
        let kinds: Vec<Option<Kind>> = history.labels().map(|label| Kind::of(label.f)).collect();
        let mut open = 0;
        for event in history.iter() {
            if event.index() % STRIDE == 0 {
                budget.ask()?;
            }
            if event.is_client() {
                let kind = kinds[event.label()].ok_or_else(|| unfit(event))?;
                if event.kind() == Type::Invoke {
                    registers.invoke(event, processes.slot(event.process()));
                    open += 1;
                } else if let Some(op) = registers.complete(event, processes.slot(event.process())) {
                    registers.read(history, op, kind)?;
                    open -= 1;
                }
            }
        }
        for op in (0..registers.ops.len()).filter(|_| open > 0) {
            let RawOp { invoke, complete: NONE, .. } = registers.ops[op] else { continue };
            let kind = kinds[history.get(invoke as usize).label()];
            kind.map_or(Ok(()), |kind| registers.read(history, op, kind))?;
        }
        // Drop reads that did not succeed.
        if registers.ops.iter().any(RawOp::is_empty) {
            registers.ops.retain(|op| !op.is_empty());
        }
        Ok(registers)
    }

    /// A phrase for messages, such as ` from key 3`. Empty if the history has only one register.
    pub(crate) fn key_phrase(&self, preposition: &str, key: u32) -> Sentence {
        if self.keyed {
            sentence!(" {preposition} {}", Sentence::key(&self.keys.value(key)))
        } else {
            Sentence::default()
        }
    }

    /// The key as a JSON value; `None` if the history has only one register.
    pub(crate) fn key(&self, key: u32) -> Option<Value> {
        self.keyed.then(|| self.keys.value(key))
    }
}

impl Registers<'_> {
    fn invoke(&mut self, event: OpRef, slot: &mut Slot) {
        // If the process still has a pending operation, that one never completes and a new session starts.
        if std::mem::replace(&mut slot.open, self.ops.len() as u32) != NONE {
            slot.session = NONE;
        }
        if slot.session == NONE {
            slot.session = self.sessions;
            self.sessions += 1;
        }
        self.ops.push(RawOp {
            session: slot.session,
            key: 0,
            reads: NONE,
            writes: NONE,
            invoke: event.index() as u32,
            complete: NONE,
            outcome: Outcome::Unknown,
        });
    }

    /// Records a completion. Returns the position of the operation, if one was pending.
    fn complete(&mut self, event: OpRef, slot: &mut Slot) -> Option<usize> {
        let open = std::mem::replace(&mut slot.open, NONE) as usize;
        let op = self.ops.get_mut(open)?;
        op.complete = event.index() as u32;
        match event.kind() {
            Type::Ok => op.outcome = Outcome::Ok,
            Type::Fail => op.outcome = Outcome::Failed,
            _ => slot.session = NONE,
        }
        Some(open)
    }

    /// Fills in the operation's key and the values that it reads and writes.
    fn read(&mut self, history: &History, at: usize, kind: Kind) -> Result<(), Stop> {
        let RawOp { invoke, complete, .. } = self.ops[at];
        let invocation = history.get(invoke as usize);
        let completion = (complete != NONE).then(|| history.get(complete as usize));
        let (key, call) = operation(self.keyed, invocation, completion);
        let returned = match call.outcome {
            model::Outcome::Ok(value) => Some(value),
            _ => None,
        };
        let mut number = |value: Raw| match call.means_missing(value) && history.initial().is_none() {
            true => self.initial,
            false => self.values.intern_raw(value),
        };
        let (reads, writes) = match kind {
            Kind::Read => match returned {
                Some(value) => (number(value), NONE),
                None => return Ok(()),
            },
            Kind::Write => (NONE, number(call.input)),
            Kind::Delete => (NONE, number(Raw::Null)),
            Kind::Cas => match call.input.pair() {
                Some((old, new)) => (number(old), number(new)),
                None => {
                    return Err(Stop::Unfit(format!(
                        "{}: {} has the value {}, which is not [old, new]",
                        invocation.name(),
                        call.f,
                        invocation.value()
                    )));
                }
            },
        };
        let key = match key {
            Some(key) => self.keys.intern_raw(key),
            None if self.keyed => {
                let why = "has no key, but other operations have one";
                return Err(Stop::Unfit(format!("{}: {} {why}", invocation.name(), call.f)));
            }
            None => self.keys.intern_raw(Raw::Int(0)),
        };
        let op = &mut self.ops[at];
        (op.key, op.reads, op.writes) = (key, reads, writes);
        Ok(())
    }
}

/// The pending operation and the session of each process.
#[derive(Default)]
struct Processes {
    dense: Vec<Slot>,
    sparse: HashMap<Process, Slot>,
}

#[derive(Clone, Copy)]
struct Slot {
    session: u32,
    /// The position of the pending operation, or `NONE`.
    open: u32,
}

impl Processes {
    #[inline]
    fn slot(&mut self, process: Process) -> &mut Slot {
        /// Ids below this have a slot in a table. Processes are numbered from 0, so nearly all do.
        const DENSE_MAX: u32 = 1 << 16;
        const NEW: Slot = Slot { session: NONE, open: NONE };
        match process {
            Process::Client(id) if id < DENSE_MAX => {
                let id = id as usize;
                if id >= self.dense.len() {
                    self.dense.resize(id + 1, NEW);
                }
                &mut self.dense[id]
            }
            process => self.sparse.entry(process).or_insert(NEW),
        }
    }
}
