//! The parts of an event inside a history.

use serde_json::Value;

use crate::text::one_line;
use crate::{History, Op, OpRef, Pairs, Process, Raw, Record, Sentence, Step, Type, sentence};

/// The length at which the name and the values of an operation are cut in a step of a proof.
const STEP_CHARS: usize = 400;

impl<'a> OpRef<'a> {
    #[inline]
    pub(crate) fn record(self) -> &'a Record {
        &self.history.records[self.index]
    }

    /// Position in the history.
    #[inline]
    pub fn index(self) -> usize {
        self.index
    }

    /// The history that contains this event.
    pub fn history(self) -> &'a History {
        self.history
    }

    /// The argument, the result and the error of the operation whose last event this is.
    pub fn values_text(self, pairs: &Pairs) -> String {
        let argument = pairs.of(self.index).map(|at| self.history.get(at).value());
        let result = self.value();
        let argument = argument.filter(|argument| *argument != result && !argument.is_null());
        let argument = argument.map(|argument| format!("{argument} → ")).unwrap_or_default();
        let error = self.error().map(|error| format!(" ({error})")).unwrap_or_default();
        format!("{argument}{result}{error}")
    }

    /// Describes the operation whose last event this is, without interpreting its name or its values.
    pub fn proof_step(self, pairs: &Pairs) -> Sentence {
        let outcome =
            if self.kind() == Type::Invoke { "began" } else { &format!("was {}", self.kind().name()) };
        let f = one_line(self.f(), STEP_CHARS);
        let values = one_line(&self.values_text(pairs), STEP_CHARS);
        let process = Sentence::process(self.process());
        let time = self.history.moment(self.index);
        sentence!("{f} by {process} {outcome} at {time}: {values}")
    }

    /// The name of this event in messages: see [`History::event_name`].
    pub fn name(self) -> String {
        self.history.event_name(self.index)
    }

    /// Names the event's process (`process 3`) for use in a verdict's text.
    pub fn actor(self) -> Sentence {
        if self.index < self.history.about.synthetic {
            return sentence!("--initial");
        }
        Sentence::process(self.process())
    }

    /// Nanoseconds since the start of the run.
    #[inline]
    pub fn time_ns(self) -> u64 {
        self.record().time_ns
    }

    /// The process that performed the operation.
    #[inline]
    pub fn process(self) -> Process {
        match self.record().process {
            u32::MAX => Process::Nemesis,
            id => Process::Client(id),
        }
    }

    /// The event's type: `invoke`, `ok`, `fail` or `info`.
    #[inline]
    pub fn kind(self) -> Type {
        self.history.labels.kind(self.record().label)
    }

    /// The operation's function, such as `read` or `write`.
    #[inline]
    pub fn f(self) -> &'a str {
        self.history.labels.f(self.record().label)
    }

    /// The index in [`History::labels`] of this event's combination of type, function and error.
    #[inline]
    pub fn label(self) -> usize {
        self.record().label as usize
    }

    /// The value, decoded.
    pub fn value(self) -> Value {
        self.history.arena.decode(self.record().value)
    }

    /// The value in its stored form, which is faster than decoding it.
    #[inline(always)]
    pub fn raw(self) -> Raw<'a> {
        self.history.arena.raw(self.record().value)
    }

    /// The steps of a completed transaction, if they are stored as numbers. This is much faster than parsing its value.
    #[inline]
    pub fn steps(self) -> Option<&'a [Step]> {
        self.history.arena.steps(self.record().value)
    }

    /// Bytes that the event takes in memory.
    pub fn memory_bytes(self) -> usize {
        size_of::<Record>() + self.history.arena.bytes_of(self.record().value)
    }

    /// Appends the value as JSON.
    pub(crate) fn write_value(self, out: &mut Vec<u8>) {
        self.history.arena.write_json(self.record().value, out);
    }

    /// The error that explains a `fail` or `info` completion.
    pub fn error(self) -> Option<&'a str> {
        self.history.labels.error(self.record().label)
    }

    /// Whether the event belongs to a client rather than the nemesis.
    #[inline]
    pub fn is_client(self) -> bool {
        self.process() != Process::Nemesis
    }

    /// An owned copy of the event.
    pub fn to_op(self) -> Op {
        Op {
            index: self.index,
            time_ns: self.time_ns(),
            process: self.process(),
            kind: self.kind(),
            f: self.history.labels.f(self.record().label).clone(),
            value: self.value(),
            error: self.error().map(str::to_owned),
        }
    }
}
