//! Histories of operations, in memory and in files, and the verdicts that [checkers](Checker) give on them.
//!
//! [`read`] accepts every [`FileFormat`], plain or compressed, and reports the position and cause of any error:
//!
//! ```
//! use squall_history::{read, write_edn};
//!
//! let text = r#"{"process":0,"type":"invoke","f":"read"}
//! {"process":0,"type":"ok","f":"read","value":3}"#;
//! let history = read(text.as_bytes(), "small.jsonl")?.history;
//! assert_eq!(history.get(1).value(), 3);
//!
//! let mut edn = Vec::new();
//! write_edn(&history, &mut edn)?;
//! assert!(edn.starts_with(b"{:index 0, :time 0, :type :invoke, :process 0, :f :read, :value nil}"));
//!
//! let error = read(text.replace("\"ok\"", "\"okay\"").as_bytes(), "small.jsonl").unwrap_err();
//! assert_eq!(
//!     error.to_string(),
//!     r#"small.jsonl:2:21: expected "type" to be invoke, ok, fail or info, got "okay""#
//! );
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! A run is recorded with [`JsonlWriter`].

mod budget;
pub mod checker;
#[doc(hidden)]
mod excerpt;
mod format;
mod journal;
#[doc(hidden)]
pub mod log_line;
mod meaning;
#[doc(hidden)]
pub mod node_names;
mod op;
mod op_ref;
#[doc(hidden)]
pub mod parallel;
#[doc(hidden)]
pub mod pauses;
mod quantile;
mod read;
#[doc(hidden)]
pub mod sentence;
mod store;
mod syntax;
#[doc(hidden)]
pub mod text;
#[doc(hidden)]
pub mod unknown;
pub mod verdict;
mod write;

use std::collections::HashSet;
use std::fmt;
use std::sync::OnceLock;

pub use budget::Budget;
pub use checker::{Checker, Division, Properties, from_fn};
pub use format::FileFormat;
pub use journal::doubt::{Doubt, DoubtName, Subject};
pub use journal::effects::Effects;
pub use journal::event::Receipt;
pub use op::{Op, Process, Type};
pub use read::{Parsed, ReadOptions, read, read_file};
pub use sentence::Sentence;
pub use serde_json::Value;
use store::about::About;
use store::label::Labels;
pub use store::raw::Raw;
use store::value::{Arena, PackedValue};
pub use syntax::error::ReadError;
pub use unknown::Unknown;
pub use verdict::{Anomaly, Count, Edge, Remark, Valid, Verdict};
pub use write::edn::write_edn;
pub use write::jsonl::{JsonlWriter, write_jsonl};

// For squall's own crates.
#[doc(hidden)]
pub use {
    budget::{Lease, Spent},
    excerpt::{EventCount, Omitted},
    journal::call::RemoteCall,
    journal::crash::{Crash, Restarted},
    journal::event::{FaultEvent, Phase},
    journal::faults::{Fault, FaultCount, FaultSummary, JournalEffects, faults},
    journal::obligation::Obligation,
    journal::recovery::{DeadLoop, ErrorLine, Expected, FinalRecovery, Recovery, Silence},
    journal::rule::{Evaluation, Rule, RuleKind, RuleTotals, Standing, Truth},
    journal::{call_acts, exchanges, fault_names},
    meaning::keying::{Keying, Kind, PEEKS, adds, stores},
    meaning::keys::{oks_by_key, split_input, split_output},
    meaning::refusal::{CAS_MISMATCH, CLIENT_MISTAKE, COMPARED_TWICE, Refusal},
    meaning::validate::{Problem, validate},
    quantile::quantile,
    read::events::visit_events,
    read::{read_from, read_in, read_with},
    store::about::{LikelyFields, Origin},
    store::intern,
    store::open_ops::OpenOps,
    store::raw::{Entries, Items},
    store::scan::{Does, Scan},
    store::steps::Step,
    verdict::{Quota, Relation},
};

/// The sentinel index for an event without a counterpart.
const NONE: u32 = u32::MAX;

/// Indices are 32 bits wide, and one value is reserved for `NONE`.
const EVENTS_MAX: usize = NONE as usize;

/// A compact, append-only sequence of events in the order in which the controller saw them.
///
/// An event takes 24 bytes, plus its JSON text where its value is neither null, a boolean, an integer nor a pair of
/// small integers. At most `u32::MAX` events.
#[derive(Clone, Default)]
pub struct History {
    records: Vec<Record>,
    arena: Arena,
    labels: Labels,
    about: About,
    has_nemesis: bool,
    /// Whether an event was appended with an earlier time than the one before it.
    may_be_unordered: bool,
    /// Whether the operations carry keys; computed on first use.
    keying: OnceLock<Keying>,
    /// The cache of [`History::canonical`] and [`History::habits`].
    canonical: OnceLock<Option<Box<meaning::canonical::Rewritten>>>,
}

#[derive(Clone, Copy, Debug)]
struct Record {
    time_ns: u64,
    value: PackedValue,
    /// Client id, or `u32::MAX` for the nemesis.
    process: u32,
    /// The interned id of the event's type, function and error.
    label: u32,
}

/// An event inside a [`History`]: cheap to copy, decoded on demand.
#[derive(Clone, Copy, Debug)]
pub struct OpRef<'a> {
    history: &'a History,
    index: usize,
}

impl History {
    /// An empty history.
    pub fn new() -> History {
        History::default()
    }

    /// Appends an event. Its `index` field is ignored: the index is the position in the history.
    pub fn push(&mut self, op: &Op) {
        let label = self.labels.intern(op.kind, &op.f, || op.f.clone(), op.error.as_deref());
        let value = self.arena.encode(&op.value);
        self.push_record(op.time_ns, op.process, label, value);
    }

    /// Appends an event whose parts are interned already.
    #[inline]
    fn push_record(&mut self, time_ns: u64, process: Process, label: u32, value: PackedValue) {
        assert!(self.records.len() < EVENTS_MAX, "a history holds at most {EVENTS_MAX} events");
        let process = match process {
            Process::Nemesis => u32::MAX,
            Process::Client(id) => id,
        };
        self.has_nemesis |= process == u32::MAX;
        self.may_be_unordered |= self.records.last().is_some_and(|last| time_ns < last.time_ns);
        self.labels.count(label);
        self.keying.take();
        self.canonical.take();
        self.records.push(Record { time_ns, value, process, label });
    }

    /// Number of events: invocations and completions.
    #[inline]
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Whether nothing was recorded.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The event at `index`, which must be below [`len`](History::len).
    #[inline]
    pub fn get(&self, index: usize) -> OpRef<'_> {
        assert!(index < self.records.len(), "event {index} of a history of {}", self.records.len());
        OpRef { history: self, index }
    }

    /// All events in order.
    #[inline]
    pub fn iter(&self) -> impl ExactSizeIterator<Item = OpRef<'_>> + Clone {
        self.between(0..self.len())
    }

    /// The number of client processes.
    pub fn client_count(&self) -> usize {
        let mut is_known = vec![false; self.len()];
        let mut others = HashSet::new();
        // Completions name no further clients, but skipping them would cost a mispredicted branch.
        for record in self.records.iter().filter(|record| record.process != u32::MAX) {
            match is_known.get_mut(record.process as usize) {
                Some(is_known) => *is_known = true,
                None => _ = others.insert(record.process),
            }
        }
        is_known.into_iter().filter(|&is_known| is_known).count() + others.len()
    }

    /// Whether the events are in real-time order. Formats that only list each session's operations have no such order:
    /// the relative position of events from different clients means nothing.
    pub fn has_real_time(&self) -> bool {
        !self.about.untimed
    }

    /// Declares whether the events are in real-time order. The default is true.
    pub fn set_real_time(&mut self, known: bool) {
        self.about.untimed = !known;
        self.canonical.take();
    }

    /// The kind of object that the operations act on (`queue`, `stack` …), if the file declares one.
    pub fn object(&self) -> Option<&str> {
        self.about.object.as_deref()
    }

    /// Sets the kind of object that the operations are on.
    pub fn set_object(&mut self, object: impl Into<Box<str>>) {
        self.about.object = Some(object.into());
        self.canonical.take();
    }

    /// The run that recorded this history, if the file's header names one.
    pub fn origin(&self) -> Option<&Origin> {
        self.about.origin.as_ref()
    }

    /// The names of the fields in the history's file that the reader ignored.
    pub fn skipped_fields(&self) -> &[String] {
        &self.about.skipped
    }

    /// The skipped fields that probably hold something which the events lack.
    #[doc(hidden)]
    pub fn likely_fields(&self) -> &LikelyFields {
        &self.about.likely
    }

    /// Whether the events are in the order of the file's lines. The reader may have sorted them by time.
    pub fn is_in_file_order(&self) -> bool {
        !self.about.is_reordered
    }

    /// Whether the file had no invocations, and the reader has derived each from its completion.
    pub fn has_derived_invocations(&self) -> bool {
        self.about.has_derived_invocations
    }

    /// Whether the file's times are fractions whose unit nothing states or implies. They were read as seconds.
    pub fn lacks_time_unit(&self) -> bool {
        self.about.lacks_time_unit
    }

    /// Whether this text may occur in the JSON of a list, a map or a string in some event.
    pub fn may_contain(&self, text: &str) -> bool {
        self.arena.contains(text.as_bytes())
    }

    /// The time at which the final reads begin, if the recording tool marks final reads as Maelstrom does.
    pub fn final_reads_ns(&self) -> Option<u64> {
        self.about.final_reads_ns
    }

    /// Whether values are `[key, value]`, with one independent object per key. Inferred once, from all operations.
    pub fn is_keyed(&self) -> bool {
        self.keying().keyed()
    }

    /// Declares whether values are `[key, value]`. By default this is inferred from the operations.
    pub fn set_keyed(&mut self, keyed: bool) {
        self.about.keyed = Some(keyed);
        self.keying.take();
        self.canonical.take();
    }

    /// Whether the file or the user explicitly declared that values are `[key, value]`.
    pub fn keys_are_stated(&self) -> bool {
        self.about.keyed == Some(true)
    }

    /// Whether the operations carry keys, and any events that contradict this.
    pub fn keying(&self) -> Keying {
        *self.keying.get_or_init(|| match self.about.keyed {
            Some(keyed) => Keying::told(keyed),
            None => Keying::of(self),
        })
    }

    /// The value of each object before the first operation, unless that is null.
    pub fn initial(&self) -> Option<&Value> {
        Some(&self.about.initial).filter(|initial| !initial.is_null())
    }

    /// Sets the initial value of each object: the value of a register, key or counter, a semaphore's permits, or the
    /// list of a collection's elements. The default is null.
    pub fn set_initial(&mut self, initial: impl Into<Value>) {
        self.about.initial = initial.into();
        self.canonical.take();
    }

    /// A copy in which these synthetic events come first and replace the initial value. Messages still refer to the
    /// other events by their original numbers.
    pub fn after(&self, events: impl IntoIterator<Item = Op>) -> History {
        let mut history = self.clone();
        events.into_iter().for_each(|op| history.push(&op));
        history.records.rotate_left(self.len());
        history.about.synthetic = history.len() - self.len();
        history.set_initial(Value::Null);
        history
    }

    /// The name of an event in messages: `event 7`.
    pub fn event_name(&self, index: usize) -> String {
        self.number(index).map_or_else(|| "the start".to_owned(), |number| format!("event {number}"))
    }

    /// The names of two events: `events 3 and 7`.
    pub fn event_names(&self, first: usize, second: usize) -> String {
        match self.number(first).zip(self.number(second)) {
            Some((first, second)) => format!("events {first} and {second}"),
            None => format!("{} and {}", self.event_name(first), self.event_name(second)),
        }
    }

    /// The index of an event in the recorded history; none for a synthetic event.
    fn number(&self, index: usize) -> Option<usize> {
        Some(self.index_in_run(index.checked_sub(self.about.synthetic)?))
    }

    /// The latest time of an event, in nanoseconds since the start of the run.
    pub fn end_ns(&self) -> u64 {
        let of_run = self.about.rest.as_ref().map(|rest| rest.end_ns);
        let candidates = self.records.iter().rev().take(if self.may_be_unordered { self.len() } else { 1 });
        candidates.map(|record| record.time_ns).chain(of_run).max().unwrap_or(0)
    }

    /// Every distinct type, function and error, with the number of events that have it.
    pub fn labels(&self) -> impl ExactSizeIterator<Item = Label<'_>> {
        (0..self.labels.len() as u32).map(|id| Label {
            kind: self.labels.kind(id),
            f: self.labels.f(id),
            error: self.labels.error(id),
            events: self.labels.events(id),
        })
    }

    /// Like [`labels`](History::labels), but counts only the events of clients.
    pub fn labels_of_clients(&self) -> Vec<Label<'_>> {
        let mut labels = Vec::from_iter(self.labels());
        let events = self.iter().take(if self.has_nemesis { self.len() } else { 0 });
        events.filter(|event| !event.is_client()).for_each(|event| labels[event.label()].events -= 1);
        labels
    }

    /// Bytes that the events take in memory.
    pub fn memory_bytes(&self) -> usize {
        self.records.len() * size_of::<Record>() + self.arena.memory_bytes() + self.labels.memory_bytes()
    }

    /// Extracts a witness as a standalone history: these events and their counterparts, with the metadata of this
    /// history. Out-of-range indices are ignored. A timestamp that goes backwards is raised to the previous one.
    pub fn witness(&self, events: &[usize]) -> History {
        let pairs = self.pairs();
        let known = events.iter().filter(|&&event| event < self.len());
        let mut events: Vec<usize> =
            known.flat_map(|&event| [Some(event), pairs.of(event)]).flatten().collect();
        events.sort_unstable();
        events.dedup();
        let mut witness = self.only(&events);
        witness.about.numbers = [].into();
        witness.about.is_excerpt = witness.about.origin.is_some();
        witness
    }

    /// A history of only these events, whose indices must be ascending. Messages keep the original event numbers.
    pub fn only(&self, events: &[usize]) -> History {
        let mut witness = self.empty_part(events);
        let mut last_ns = 0;
        for &event in events {
            let op = self.get(event).to_op();
            last_ns = last_ns.max(op.time_ns);
            witness.push(&op.at(last_ns));
        }
        witness
    }

    /// An empty history to hold these events. It inherits the properties of the whole history, because inferring them
    /// from a subset could give a different result.
    fn empty_part(&self, events: &[usize]) -> History {
        let about = About {
            keyed: Some(self.is_keyed()),
            synthetic: events.partition_point(|&event| event < self.about.synthetic),
            numbers: events.iter().filter_map(|&event| self.number(event)).collect(),
            timed: Some(self.is_timed()),
            rest: None,
            ..self.about.clone()
        };
        History { about, ..History::default() }
    }

    /// For each event the index of its counterpart: an invocation's completion, a completion's invocation.
    /// `None` for an invocation that never completed and for a standalone event (a log line).
    pub fn pairs(&self) -> Pairs {
        let mut pairs = vec![NONE; self.len()];
        let mut open: OpenOps<u32> = OpenOps::default();
        for (index, record) in self.records.iter().enumerate() {
            if self.labels.kind(record.label) == Type::Invoke {
                open.insert(record.process, index as u32);
            } else if let Some(invoke) = open.remove(record.process) {
                pairs[invoke as usize] = index as u32;
                pairs[index] = invoke;
            }
        }
        Pairs(pairs)
    }
}

impl fmt::Debug for History {
    /// Prints only the number of events, because a history can be very long.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("History").field("events", &self.len()).finish_non_exhaustive()
    }
}

impl FromIterator<Op> for History {
    fn from_iter<I: IntoIterator<Item = Op>>(ops: I) -> History {
        let mut history = History::new();
        for op in ops {
            history.push(&op);
        }
        history
    }
}

/// Which completion belongs to which invocation: see [`History::pairs`].
#[derive(Clone, Debug)]
pub struct Pairs(Vec<u32>);

impl Pairs {
    /// The index of the counterpart of the event at `index`.
    #[inline]
    pub fn of(&self, index: usize) -> Option<usize> {
        match self.0[index] {
            NONE => None,
            other => Some(other as usize),
        }
    }
}

/// A combination of type, function and error, shared by many events.
#[derive(Clone, Copy, Debug)]
pub struct Label<'a> {
    /// The type of the events.
    pub kind: Type,
    /// Their function.
    pub f: &'a str,
    /// Their error, if any.
    pub error: Option<&'a str>,
    /// Their number.
    pub events: u32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_takes_24_bytes_and_round_trips() {
        assert_eq!(size_of::<Record>(), 24);
        let mut op = Op::new("cas").value(serde_json::json!([4, [1, 2]])).at(7).kind(Type::Info);
        op.error = Some("timeout".into());
        let history: History = [Op::new("read"), op.clone()].into_iter().collect();
        op.index = 1;
        assert_eq!(history.get(1).to_op(), op);
    }

    #[test]
    fn completions_pair_with_the_open_invocation_of_their_process() {
        let by = |p, kind| Op::new("read").process(Process::Client(p)).kind(kind);
        let history: History =
            [by(0, Type::Invoke), by(1, Type::Invoke), by(0, Type::Ok), by(0, Type::Invoke)]
                .into_iter()
                .collect();
        let pairs = history.pairs();
        assert_eq!((pairs.of(0), pairs.of(1), pairs.of(2), pairs.of(3)), (Some(2), None, Some(0), None));
    }
}
