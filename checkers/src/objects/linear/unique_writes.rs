//! The fast path for registers whose values are set once: builds clusters in one pass over the events.
//!
//! It only establishes which objects are linearizable. The others, including those that clusters cannot decide, are
//! split off and searched, which also explains their violations.

use std::collections::HashMap;

use serde_json::Value;

use super::clusters::{self, BYTES_PER_CLUSTER, Cluster, NONE};
use super::meter::{Limit, growing, growing_map};
use super::split::{Direct, Keys, Objects, Passed};
use crate::history::{OpRef, Raw, split_input, split_output};
use crate::intern::{FastBuild, Interner};
use crate::model::{Model, Operation, Outcome, RawCall, RegisterNames, RegisterOp, Symbol, Values};
use crate::objects::shard::{Selection, Shard, processes_max};
use crate::{Budget, History, Lease, Process, Type};

/// The number of events between two budget checks.
const INTERVAL: usize = 4096;

const EMPTY: Raw<'static> = Raw::Text(b"\"\"");

/// Whether the specification treats a read of the empty string as a read of the initial value, as Porcupine's map does.
pub(crate) fn empty_is_initial<M: Model>(model: &M, names: &RegisterNames, initial: &Value) -> bool {
    let read = RawCall { f: names.read, input: Raw::Null, outcome: Outcome::Ok(EMPTY) };
    let op = M::Op::decode(&read, &mut Values::starting_at(initial)).ok().flatten();
    op.and_then(|op| model.as_register(&op)) == Some(RegisterOp::Read(Symbol::NIL))
}

/// Checks the objects of a history, on this many threads if it has keys. The result does not depend on that number.
/// Returns `None` if the whole history is left to the search, for example to report a completion without an invocation.
pub(crate) fn judge(
    names: &RegisterNames,
    keys: Keys,
    shards: usize,
    (initial, empty_is_initial): (&Value, bool),
    history: &History,
    objects: &mut Objects,
    budget: &Budget,
) -> Result<Option<Direct>, Limit> {
    let single: History = [crate::Op::new("initial").value(initial.clone())].into_iter().collect();
    let pass = |shard: Shard, objects: &mut Objects| {
        let pass = Pass::new(names, keys == Keys::Independent, single.get(0).raw(), history, shard);
        Pass { empty_is_initial, ..pass }.run(history, objects, budget)
    };
    Direct::of_shards(if keys == Keys::Independent { shards } else { 1 }, history, objects, &pass)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Read,
    Write,
    Cas,
    Other,
}

/// The action to take for an event with a given label.
#[derive(Clone, Copy, Debug)]
enum Action {
    Begin(Role),
    End(Type),
    /// A cas that failed with an error, which may reveal something about the value.
    Mismatch,
}

/// The pending operation of a process.
#[derive(Clone, Copy, Debug)]
struct Open {
    role: Role,
    keyed: bool,
    object: u32,
    called: u32,
    /// The cluster of the value that the operation sets, if any.
    cluster: u32,
}

/// The placeholder object of a read whose key appears only in its completion.
const LATE: u32 = u32::MAX;

const NOTHING: Open = Open { role: Role::Other, keyed: false, object: 0, called: NONE, cluster: NONE };

impl Open {
    /// The value that the completion returned, without its key. The invocation is looked up only if the value is a pair
    /// that may repeat the key.
    #[inline]
    fn told<'h>(&self, end: OpRef<'h>) -> Raw<'h> {
        let value = end.raw();
        if !self.keyed || value.pair().is_none() {
            return value;
        }
        let begin = end.history().get(self.called as usize - 1);
        if let (Raw::Pair(key, _), Raw::Pair(again, value)) = (begin.raw(), value)
            && key == again
        {
            return value.into();
        }
        split_output(true, split_input(true, begin.f(), begin.raw()).0, value).1
    }
}

struct Pass<'h> {
    shard: Shard,
    actions: Vec<Action>,
    independent: bool,
    initial: Raw<'h>,
    empty_is_initial: bool,
    /// The number of values that are expected to be set.
    setters: usize,
    opens: Vec<Open>,
    clusters: Vec<Cluster>,
    /// For each object, the cluster of its initial value, and whether clusters cannot decide the object.
    initials: Vec<u32>,
    undecided: Vec<bool>,
    /// The first cluster of each small integer.
    dense: Vec<u32>,
    /// All other clusters, keyed by object, whether the value is a text, and the value's number.
    others: HashMap<(u32, bool, i64), u32, FastBuild>,
    texts: Interner,
    /// The first cluster of each text.
    of_texts: Vec<u32>,
    /// For each object, the text that it was last given, and its cluster. Most reads return that text.
    latest: Vec<(&'h [u8], u32)>,
    /// Operations of each object.
    ops: Vec<usize>,
    /// The time at which each object first appears.
    firsts: Vec<u32>,
    /// Whether any operation has no key.
    keyless: bool,
}

impl<'h> Pass<'h> {
    fn new(
        names: &RegisterNames,
        independent: bool,
        initial: Raw<'h>,
        history: &History,
        shard: Shard,
    ) -> Pass<'h> {
        let role = |f: &str| match f {
            f if f == names.read => Role::Read,
            f if f == names.write => Role::Write,
            f if Some(f) == names.cas => Role::Cas,
            _ => Role::Other,
        };
        let action = |kind, f: &str, error: Option<&str>| match kind {
            Type::Invoke => Action::Begin(role(f)),
            Type::Fail if role(f) == Role::Cas && error.is_some() => Action::Mismatch,
            kind => Action::End(kind),
        };
        let sets = |f: &str| matches!(role(f), Role::Write | Role::Cas);
        let setters =
            history.labels().filter(|l| l.kind == Type::Invoke && sets(l.f)).map(|l| l.events as usize);
        let setters: usize = setters.sum();
        Pass {
            shard,
            firsts: Vec::new(),
            actions: history.labels().map(|label| action(label.kind, label.f, label.error)).collect(),
            independent,
            initial,
            empty_is_initial: false,
            // Shards differ a little in size.
            setters: setters.min(setters / shard.count * 9 / 8 + 8),
            opens: Vec::new(),
            clusters: Vec::new(),
            initials: Vec::new(),
            undecided: Vec::new(),
            dense: Vec::new(),
            others: HashMap::default(),
            texts: Interner::default(),
            of_texts: Vec::new(),
            latest: Vec::new(),
            ops: Vec::new(),
            keyless: false,
        }
    }

    fn run(
        mut self,
        history: &'h History,
        objects: &mut Objects,
        budget: &Budget,
    ) -> Result<Option<Passed>, Limit> {
        let processes_max = processes_max(history);
        let mut selection = Selection::new(self.shard);
        let _selection = budget.lease(selection.bytes_max(history, INTERVAL))?;
        let (mut lease, mut opens) = (budget.lease(0)?, budget.lease(0)?);
        self.hold(&mut lease, objects)?;
        self.clusters.reserve_exact(self.setters + INTERVAL);
        for start in (0..history.len()).step_by(INTERVAL) {
            self.hold(&mut lease, objects)?;
            budget.ask()?;
            let range = start..history.len().min(start + INTERVAL);
            let Some(events) = selection.of(history, range) else { return Ok(None) };
            for event in events.iter().map(|&at| history.get(at as usize)) {
                let Process::Client(process) = event.process() else { continue };
                let action = self.actions[event.label()];
                match action {
                    Action::Begin(_) if process as usize >= processes_max => return Ok(None),
                    Action::Begin(role) => {
                        self.widen(process as usize, &mut opens)?;
                        self.begin(process, role, event, objects);
                    }
                    Action::End(kind) if !self.end(process, kind, event, objects) => return Ok(None),
                    Action::End(_) => {}
                    Action::Mismatch => self.give_up(process, event, objects),
                }
            }
        }
        self.hold(&mut lease, objects)?;
        let Pass { mut clusters, initials, undecided, ops, keyless, firsts, .. } = self;
        let unused = usize::from(!keyless);
        let (keys, values) = (initials.len().saturating_sub(unused), clusters.len().saturating_sub(unused));
        let memory_bytes = values * (size_of::<Cluster>() + BYTES_PER_CLUSTER + size_of::<u32>());
        let illegal = clusters::illegal(&mut clusters, initials.len(), budget)?;
        let decided: Vec<bool> =
            illegal.iter().zip(&undecided).map(|(illegal, undecided)| !illegal && !undecided).collect();
        let ops = decided.iter().zip(ops).map(|(&decided, ops)| if decided { ops } else { 0 }).sum();
        Ok(Some((Direct { decided, left: None, keys, ops, memory_bytes }, firsts)))
    }

    /// Reserves the memory that the next events and the final check of the clusters may need.
    fn hold(&self, lease: &mut Lease<'_>, objects: &Objects) -> Result<(), Limit> {
        let others = growing_map(self.others.capacity(), size_of::<((u32, bool, i64), u32)>());
        // An event adds at most an object and two values.
        let (set, capacity) = (self.clusters.len(), self.clusters.capacity().max(self.setters + INTERVAL));
        let grows = set + 3 * INTERVAL > capacity && capacity == self.clusters.capacity();
        let clusters = if grows { 3 * capacity + 3 * INTERVAL } else { capacity };
        // A single integer may grow the table to the maximum size allowed at that point.
        let dense = self.dense_below(set + 3 * INTERVAL).next_power_of_two();
        let dense = if dense > self.dense.len() { dense } else { 0 };
        let bytes = clusters * size_of::<Cluster>()
            + (set + 3 * INTERVAL).max(self.setters) * BYTES_PER_CLUSTER
            + (2 * INTERVAL + self.dense.len() + (2 * self.dense.len()).max(dense)) * size_of::<u32>()
            + others
            + growing(&self.initials)
            + growing(&self.firsts)
            + growing(&self.of_texts)
            + growing(&self.latest)
            + 2 * self.texts.memory_bytes()
            + 2 * objects.memory_bytes();
        Ok(lease.resize(bytes)?)
    }

    /// With this many clusters, the integers below this bound go into `dense`.
    fn dense_below(&self, clusters: usize) -> usize {
        // A shard has only its share of the values, and shares differ in size.
        (6 * self.shard.count - 2) * clusters + INTERVAL
    }

    /// Grows the table of processes to include `process`, whose number may be far beyond all earlier ones.
    #[inline]
    fn widen(&mut self, process: usize, lease: &mut Lease<'_>) -> Result<(), Limit> {
        if process < self.opens.len() {
            return Ok(());
        }
        let (before, after) = (self.opens.capacity(), (process + 1).next_power_of_two());
        // Reserve both buffers, which coexist during the copy.
        lease.resize((before + after) * size_of::<Open>())?;
        self.opens.reserve_exact(after - self.opens.len());
        self.opens.resize(after, NOTHING);
        Ok(lease.resize(self.opens.capacity() * size_of::<Open>())?)
    }

    /// Handles an invocation.
    #[inline]
    fn begin(&mut self, process: u32, role: Role, event: OpRef<'h>, objects: &mut Objects) {
        let (key, value) = split_input(self.independent, event.f(), event.raw());
        let (keyed, called) = (key.is_some(), event.index() as u32 + 1);
        if self.independent && !keyed && role == Role::Read {
            self.opens[process as usize] = Open { role, called, object: LATE, ..NOTHING };
            return;
        }
        let object = objects.number(key);
        self.meet(object, called);
        let mut open = Open { role, keyed, object: object as u32, called, cluster: NONE };
        match role {
            _ if self.undecided[object] => open.role = Role::Other,
            Role::Read => {}
            // The written value may appear only in the completion. Leave that case to the search.
            Role::Write if value == Raw::Null => (self.undecided[object], open.role) = (true, Role::Other),
            Role::Write => open.cluster = self.set(open.object, value, NONE, called),
            Role::Cas => self.cas(&mut open, value),
            Role::Other => self.undecided[object] = true,
        }
        self.opens[process as usize] = open;
    }

    /// Records that an operation acts on this object, creating the object's state if needed.
    fn meet(&mut self, object: usize, time: u32) {
        while object >= self.initials.len() {
            self.initials.push(self.clusters.len() as u32);
            self.clusters.push(Cluster::initial(self.initials.len() as u32 - 1));
            self.undecided.push(false);
            self.ops.push(0);
            self.firsts.push(time);
        }
        self.keyless |= object == 0;
    }

    /// Handles the invocation of a cas. A cas that does not change the value is treated as a read.
    fn cas(&mut self, open: &mut Open, value: Raw<'h>) {
        let Some((old, new)) = value.pair() else {
            self.undecided[open.object as usize] = true;
            open.role = Role::Other;
            return;
        };
        let from = self.cluster(open.object, old);
        if old == new {
            // The cas sets nothing. Remember the cluster that it reads if it succeeds.
            open.cluster = from;
            open.role = Role::Read;
        } else {
            open.cluster = self.set(open.object, new, from, open.called);
        }
    }

    /// Handles the invocation of a setter. Returns its cluster, or [`NONE`] if the value was set before.
    fn set(&mut self, object: u32, value: Raw<'h>, from: u32, called: u32) -> u32 {
        self.ops[object as usize] += 1;
        let at = self.cluster(object, value);
        if let Raw::Text(text) = value {
            self.latest.resize(self.latest.len().max(object as usize + 1), (b"", NONE));
            self.latest[object as usize] = (text, at);
        }
        let cluster = &mut self.clusters[at as usize];
        if cluster.called != NONE {
            self.undecided[object as usize] = true;
            return NONE;
        }
        (cluster.called, cluster.from) = (called, from);
        at
    }

    /// Handles a completion. Returns `false` for an `ok` that has no pending invocation.
    #[inline]
    fn end(&mut self, process: u32, kind: Type, event: OpRef<'_>, objects: &mut Objects) -> bool {
        let time = event.index() as u32 + 1;
        let Some(open) = self.opens.get_mut(process as usize) else { return kind != Type::Ok };
        let open = std::mem::replace(open, NOTHING);
        if open.called == NONE {
            return kind != Type::Ok;
        }
        match (open.role, kind) {
            (Role::Read, Type::Ok) if open.object == LATE => {
                let (key, value) = split_output(true, None, event.raw());
                let object = objects.number(key);
                self.meet(object, time);
                self.ops[object] += 1;
                let cluster = self.cluster(object as u32, value);
                self.clusters[cluster as usize].read(open.called, time);
            }
            (Role::Read, Type::Ok) => {
                self.ops[open.object as usize] += 1;
                let cluster = match open.cluster {
                    NONE => match (open.told(event), self.latest.get(open.object as usize)) {
                        (Raw::Text(text), Some(&(latest, cluster))) if text == latest => cluster,
                        (value, _) => self.cluster(open.object, value),
                    },
                    cluster => cluster,
                };
                self.clusters[cluster as usize].read(open.called, time);
            }
            (Role::Write | Role::Cas, Type::Ok) if open.cluster != NONE => {
                self.clusters[open.cluster as usize].returned = time;
            }
            (Role::Write | Role::Cas, Type::Fail) => {
                self.ops[open.object as usize] -= 1;
                let Some(cluster) = self.clusters.get_mut(open.cluster as usize) else { return true };
                (cluster.called, cluster.from) = (NONE, NONE);
            }
            _ => {}
        }
        true
    }

    /// Handles a failure that clusters cannot express, by leaving the object to the search.
    fn give_up(&mut self, process: u32, event: OpRef<'_>, objects: &mut Objects) {
        let open = self.opens.get(process as usize).copied().unwrap_or(NOTHING);
        if open.called != NONE {
            if let Some(undecided) = self.undecided.get_mut(open.object as usize) {
                *undecided = true;
            }
            self.end(process, Type::Fail, event, objects);
        }
    }

    /// The cluster of a value.
    #[inline]
    fn cluster(&mut self, object: u32, value: Raw<'_>) -> u32 {
        if value == self.initial {
            return self.initials[object as usize];
        }
        let Raw::Int(int) = value else { return self.text(object, value) };
        let at = usize::try_from(int).unwrap_or(usize::MAX);
        if let Some(&cluster) = self.dense.get(at)
            && cluster != NONE
            && self.clusters[cluster as usize].object == object
        {
            return cluster;
        }
        self.rare(object, int, at)
    }

    /// The slow path of `cluster`, for an integer that `dense` does not hold for this object.
    fn rare(&mut self, object: u32, int: i64, at: usize) -> u32 {
        if at < self.dense_below(self.clusters.len()) {
            if at >= self.dense.len() {
                self.dense.resize((at + 1).next_power_of_two(), NONE);
            }
            if self.dense[at] == NONE {
                self.dense[at] = self.clusters.len() as u32;
                // The value may already be in the map, if it was added while the table was shorter.
                if let Some(&known) = self.others.get(&(object, false, int)) {
                    self.dense[at] = known;
                    return known;
                }
                return self.add(object);
            }
        }
        self.other(object, false, int)
    }

    fn text(&mut self, object: u32, value: Raw<'_>) -> u32 {
        // In a map, the empty string may stand for a missing key.
        if value == EMPTY {
            if self.empty_is_initial {
                return self.initials[object as usize];
            }
            self.undecided[object as usize] = true;
        }
        let number = self.texts.intern_raw(value);
        match self.of_texts.get(number as usize) {
            Some(&cluster) if self.clusters[cluster as usize].object == object => cluster,
            Some(_) => self.other(object, true, i64::from(number)),
            None => {
                self.of_texts.push(self.clusters.len() as u32);
                self.add(object)
            }
        }
    }

    fn other(&mut self, object: u32, text: bool, number: i64) -> u32 {
        let next = self.clusters.len() as u32;
        let at = *self.others.entry((object, text, number)).or_insert(next);
        if at == next { self.add(object) } else { at }
    }

    fn add(&mut self, object: u32) -> u32 {
        self.clusters.push(Cluster::new(object));
        self.clusters.len() as u32 - 1
    }
}
