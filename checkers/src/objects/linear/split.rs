//! Splits a history into one problem per independent object.

use serde_json::Value;

use super::meter::Limit;
use super::problem::{Draft, NEVER, Problem};
use crate::history::{Kind, OpRef, Raw, split_input};
use crate::intern::Interner;
use crate::model::{Model, Operation, Outcome, RawCall, Values};
use crate::objects::shard::Shard;
use crate::operations::operation;
use crate::parallel::in_parallel;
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
    /// The operations on the other objects in the order of their invocations, if the pass has recorded them.
    pub(crate) left: Option<Vec<Left>>,
    /// The number of objects that have operations.
    pub(crate) keys: usize,
    /// The number of operations on the decided objects.
    pub(crate) ops: usize,
    /// The peak memory use in bytes.
    pub(crate) memory_bytes: usize,
}

/// The indices of an operation's invocation and completion. The second is [`NEVER`] if it is missing.
pub(crate) type Left = (u32, u32);

/// The result of one shard, and the time at which each object first appears: its invocation's index plus one.
pub(super) type Passed = (Direct, Vec<u32>);

/// A fast path. It returns `None` if it leaves the whole history to the search.
type FastPath<'a> = dyn Fn(Shard, &mut Objects) -> Result<Option<Passed>, Limit> + Sync + 'a;

impl Direct {
    /// Runs a fast path on this many shards at once. The result does not depend on that number.
    pub(super) fn of_shards(
        count: usize,
        history: &History,
        objects: &mut Objects,
        pass: &FastPath<'_>,
    ) -> Result<Option<Direct>, Limit> {
        if count > 1 {
            let shards = Vec::from_iter((0..count).map(|number| Shard { number, count }));
            let results = in_parallel(&shards, |&shard| pass(shard, &mut Objects::default()).ok().flatten());
            // One pass needs less memory, and accepts more histories.
            if let Some(results) = results.into_iter().collect() {
                return Ok(Some(Direct::joined(results, history, objects)));
            }
        }
        Ok(pass(Shard::WHOLE, objects)?.map(|(direct, _)| direct))
    }

    /// Joins the results of all shards. The objects are numbered as in a single pass.
    fn joined(results: Vec<Passed>, history: &History, objects: &mut Objects) -> Direct {
        // Object 0 stands for the operations without a key, of which there are none.
        let mut all = Direct { decided: vec![true], left: None, keys: 0, ops: 0, memory_bytes: 0 };
        let mut firsts: Vec<(u32, bool)> = Vec::new();
        for (direct, times) in results {
            firsts.extend(times.into_iter().zip(direct.decided).skip(1));
            direct.left.into_iter().for_each(|left| all.left.get_or_insert_default().extend(left));
            all.keys += direct.keys;
            all.ops += direct.ops;
            all.memory_bytes += direct.memory_bytes;
        }
        all.left.iter_mut().for_each(|left| left.sort_unstable());
        firsts.sort_unstable();
        for (time, is_decided) in firsts {
            let first = history.get(time as usize - 1);
            objects.number(split_input(true, first.f(), first.raw()).0);
            all.decided.push(is_decided);
        }
        all
    }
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
    let left = direct.and_then(|direct| direct.left.as_deref());
    let pairs = budget.lease(if left.is_some() { 0 } else { history.len() * size_of::<u32>() })?;
    let mut lease = budget.lease(0)?;
    let mut batch = Vec::new();
    let is_decided = |object: usize| direct.is_some_and(|direct| direct.decided.get(object) == Some(&true));
    for events in operations(history, left) {
        let (event, completion) = events.map_err(Stop::Unfit)?;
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
    drop((batch, pairs));
    lease.resize(splitter.memory_bytes() + objects.memory_bytes())?;
    Ok(splitter.finish(objects, lease))
}

/// An invocation and its completion, which may be missing; or the reason why the history cannot be judged.
type Paired<'h> = Result<(OpRef<'h>, Option<OpRef<'h>>), String>;

/// The operations that a fast path has left, or else all, in the order of their invocations.
fn operations<'h>(
    history: &'h History,
    left: Option<&'h [Left]>,
) -> Box<dyn Iterator<Item = Paired<'h>> + 'h> {
    if let Some(left) = left {
        let get = |at: u32| history.get(at as usize);
        return Box::new(
            left.iter().map(move |&(begin, end)| Ok((get(begin), (end != NEVER).then(|| get(end))))),
        );
    }
    let pairs = history.pairs();
    Box::new(history.iter().filter_map(move |event| match (event.kind(), pairs.of(event.index())) {
        _ if !event.is_client() => None,
        (Type::Invoke, completion) => Some(Ok((event, completion.map(|at| history.get(at))))),
        (Type::Ok, None) => {
            Some(Err(format!("{} completes an operation that was never invoked", event.name())))
        }
        _ => None,
    }))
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
        batch.sort_by_key(|op| op.object);
        for op in &*batch {
            self.take(op)
                .map_err(|why| Stop::Unfit(format!("{}: {why}", history.event_name(op.invoke as usize))))?;
            if self.ops.is_multiple_of(1024) {
                let bytes = self.memory_bytes()
                    + objects.memory_bytes()
                    + 3 * self.batch_len() * size_of::<Pending<'_>>();
                lease.resize(bytes)?;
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
