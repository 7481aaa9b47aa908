//! Splits a history into one problem per independent object.

use serde_json::Value;

use super::problem::{Draft, NEVER, Problem};
use crate::history::{Kind, OpRef, Pairs, Raw};
use crate::intern::Interner;
use crate::model::{Model, Operation, Outcome, RawCall, Values};
use crate::operations::operation;
use crate::stop::Stop;
use crate::{Budget, History, Lease, Type};

/// Whether operations carry an independent key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keys {
    /// The whole history is one object, or the model partitions it.
    Model,
    /// Each value is `[key, value]`.
    Independent,
}

/// The operations on one object, ready for an engine.
pub(crate) struct Part<'m> {
    pub(crate) key: Option<Value>,
    pub(crate) problem: Problem<'m>,
}

/// Assigns numbers to the objects of a history. The object without a key is number 0.
#[derive(Default)]
pub(crate) struct Objects(Interner);

impl Objects {
    /// The number of the object with this key.
    #[inline]
    pub(crate) fn number(&mut self, key: Option<Raw<'_>>) -> usize {
        key.map_or(0, |key| 1 + self.0.intern_raw(key) as usize)
    }

    pub(super) fn key(&self, number: usize) -> Option<Value> {
        Some(self.0.value(number.checked_sub(1)? as u32))
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.0.memory_bytes()
    }
}

/// The result of a fast path.
#[derive(Debug, PartialEq)]
pub(crate) struct Direct {
    /// For each object, whether it is known to be linearizable.
    pub(crate) decided: Vec<bool>,
    /// The object of each event, if the pass has recorded that; otherwise empty.
    pub(crate) object_of: Vec<u32>,
    /// The number of objects that have operations.
    pub(crate) keys: usize,
    /// The number of operations on the decided objects.
    pub(crate) ops: usize,
    /// The peak memory use in bytes.
    pub(crate) memory_bytes: usize,
}

/// The objects of a history.
pub(crate) struct Split<'m, 'b> {
    pub(crate) parts: Vec<Part<'m>>,
    pub(crate) values: Values,
    _lease: Lease<'b>,
}

/// Splits a history by key, leaving out the objects that a fast path has decided.
pub(crate) fn split<'m, 'b, M: Model>(
    model: &'m M,
    keys: Keys,
    history: &History,
    values: Values,
    direct: Option<&Direct>,
    objects: &mut Objects,
    budget: &'b Budget,
) -> Result<Split<'m, 'b>, Stop> {
    let mut splitter = Splitter { model, values, drafts: Vec::new(), ops: 0, heap_bytes: 0 };
    let mut lease = budget.lease(history.len() * size_of::<u32>())?;
    let (pairs, mut batch) = (history.pairs(), Vec::new());
    let is_decided = |object: usize| direct.is_some_and(|direct| direct.decided.get(object) == Some(&true));
    for event in history.iter().filter(|event| event.is_client()) {
        let known = direct.and_then(|direct| direct.object_of.get(event.index()));
        if known.is_some_and(|&object| is_decided(object as usize)) {
            continue;
        }
        let completion = completion(history, &pairs, event).map_err(Stop::Unfit)?;
        let Some(completion) = completion else { continue };
        let (key, call) = operation(keys == Keys::Independent, event, completion);
        if key.is_none() && keys == Keys::Independent && says_nothing(&call) {
            continue;
        }
        let object = match keys {
            Keys::Independent => objects.number(key),
            Keys::Model => match model.partition(&call) {
                None => 0,
                Some(key) => 1 + objects.0.intern(&key) as usize,
            },
        };
        if is_decided(object) {
            continue;
        }
        // A failed operation that observed something did so before its completion.
        let complete = completion.filter(|c| c.kind() != Type::Info).map_or(NEVER, |c| c.index() as u32);
        batch.push(Pending { object, call, invoke: event.index() as u32, complete });
        if batch.len() >= splitter.batch_len() {
            splitter.take_all(&mut batch, history, objects, &mut lease, budget)?;
        }
    }
    splitter.take_all(&mut batch, history, objects, &mut lease, budget)?;
    drop(batch);
    drop(pairs);
    lease.resize(splitter.memory_bytes() + objects.memory_bytes())?;
    Ok(splitter.finish(objects, lease))
}

/// For an invocation, `Some` of its completion, which may be missing. `None` for any other event.
fn completion<'h>(
    history: &'h History,
    pairs: &Pairs,
    event: OpRef<'h>,
) -> Result<Option<Option<OpRef<'h>>>, String> {
    match (event.kind(), pairs.of(event.index())) {
        (Type::Invoke, completion) => Ok(Some(completion.map(|at| history.get(at)))),
        (Type::Ok, None) => Err(format!("{} completes an operation that was never invoked", event.name())),
        _ => Ok(None),
    }
}

/// An operation that is not decoded yet.
struct Pending<'h> {
    object: usize,
    call: RawCall<'h>,
    invoke: u32,
    complete: u32,
}

struct Splitter<'m, M: Model> {
    model: &'m M,
    values: Values,
    drafts: Vec<Option<Draft<M::Op>>>,
    ops: usize,
    /// The heap bytes that the operations own.
    heap_bytes: usize,
}

impl<'m, M: Model> Splitter<'m, M> {
    /// The number of operations to decode in one batch, sorted by object. If operations own strings, this places each
    /// object's strings together in memory, which avoids most cache misses for a map with many keys.
    fn batch_len(&self) -> usize {
        if self.heap_bytes == 0 { 1 } else { (self.drafts.len() * 32).min(self.ops / 4).min(1 << 15) }
    }

    #[inline]
    fn take_all(
        &mut self,
        batch: &mut Vec<Pending<'_>>,
        history: &History,
        objects: &Objects,
        lease: &mut Lease<'_>,
        budget: &Budget,
    ) -> Result<(), Stop> {
        batch.sort_by_cached_key(|op| op.object as u32);
        for op in &*batch {
            self.take(op)
                .map_err(|why| Stop::Unfit(format!("{}: {why}", history.event_name(op.invoke as usize))))?;
            if self.ops.is_multiple_of(1024) {
                let bytes = self.memory_bytes()
                    + objects.memory_bytes()
                    + 3 * self.batch_len() * size_of::<Pending<'_>>();
                lease.resize(history.len() * size_of::<u32>() + bytes)?;
                budget.ask()?;
            }
        }
        batch.clear();
        Ok(())
    }

    fn take(&mut self, &Pending { object, ref call, invoke, complete }: &Pending<'_>) -> Result<(), String> {
        if object >= self.drafts.len() {
            self.drafts.resize_with(object + 1, || None);
        }
        let draft = self.drafts[object].get_or_insert_default();
        self.ops += 1;
        let Some(op) = M::Op::decode(call, &mut self.values)? else { return Ok(()) };
        if complete != NEVER || !self.model.read_only(&op) {
            self.heap_bytes += op.heap_bytes();
            draft.push(op, invoke, complete);
        }
        Ok(())
    }

    /// The bytes in use, plus an allowance for the next operations and for the problems built from them.
    fn memory_bytes(&self) -> usize {
        const AHEAD: usize = 1024;
        let per_object = size_of::<Part<'_>>() + size_of::<Option<Draft<M::Op>>>() + 64;
        (self.ops + AHEAD) * Draft::<M::Op>::BYTES_PER_OP
            + 3 * self.drafts.len() * per_object
            + 2 * self.heap_bytes
            + 2 * self.values.memory_bytes()
    }

    fn finish<'b>(self, objects: &Objects, lease: Lease<'b>) -> Split<'m, 'b> {
        let numbered = self.drafts.into_iter().enumerate();
        let parts = numbered.filter_map(|(object, draft)| {
            Some(Part { key: objects.key(object), problem: Problem::new(self.model, draft?) })
        });
        Split { parts: parts.collect(), values: self.values, _lease: lease }
    }
}

/// Whether the call is a read that did not succeed. If it has no key, its object is unknown.
pub(super) fn says_nothing(call: &RawCall<'_>) -> bool {
    Kind::of(call.f) == Some(Kind::Read) && !matches!(call.outcome, Outcome::Ok(_))
}
