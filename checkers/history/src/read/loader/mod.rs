//! Builds a history from parsed events, and collects the warnings.

mod ordinary;

use std::borrow::Cow;
use std::cell::RefCell;
use std::rc::Rc;

use serde_json::Value;

use super::fields::{Field, Fields};
use super::file_order::{FileOrder, by_start, by_time};
use super::guesses::Guesses;
use super::options::{ReadOptions, Role};
use super::parsed::ParsedAhead;
use super::process_names::Names;
use super::repeated_keys;
use super::synonyms::{Event, Synonyms, Usage, Values};
use super::times::Times;
use crate::meaning::keying;
use crate::meaning::refusal::Refusal;
use crate::meaning::validate::{Problem, Rules};
use crate::store::value::PackedValue;
use crate::syntax::error::{Parse, ParseError, ReadError};
use crate::text::list;
use crate::{EVENTS_MAX, FileFormat, History, Process, Type};

/// Assembles events into a history and enforces the well-formedness rules.
pub(crate) struct Loader {
    pub(crate) history: History,
    pub(crate) warnings: Vec<String>,
    pub(crate) torn: bool,
    /// For a truncated text: the position at which it ends, and what was expected there.
    pub(crate) torn_at: Option<ReadError>,
    format: FileFormat,
    pub(super) options: Rc<ReadOptions>,
    /// The events that other threads have parsed.
    pub(super) ahead: Rc<RefCell<ParsedAhead>>,
    rules: Rules,
    lines: Lines,
    last_index: Option<u64>,
    renumbered: bool,
    times: Times,
    time_problem: Option<(Problem, usize)>,
    time_problems: usize,
    anonymous: Anonymous,
    names: Names,
    /// Whether a client invoked an operation.
    invoked: bool,
    /// The line of the first completion without an invocation.
    uninvoked: Option<usize>,
    /// Whether an operation completed with a different function than it was invoked with.
    renamed: bool,
    order: FileOrder,
    /// Whether some record held a whole operation: both its invocation and its completion.
    has_whole_operations: bool,
    /// Whether the event being appended may be the start of another client's concatenated file.
    is_at_joint: bool,
    /// The first event that is marked as a final read.
    first_final: Option<usize>,
    /// Whether some client event has no separate key field.
    keyless: bool,
    /// The indices at which runs of events with a separate key field start and end, alternately.
    key_changes: Vec<usize>,
    pub(super) synonyms: Usage,
    guesses: Guesses,
}

/// State for events without a process, as in Elle's hand-written examples. An invocation is paired with the next
/// completion, and each pair gets a new process.
#[derive(Default)]
struct Anonymous {
    named: bool,
    unnamed: u32,
    open: bool,
}

impl Loader {
    pub(crate) fn new(format: FileFormat, options: &ReadOptions) -> Loader {
        let mut times = Times::new(options.unit_ns);
        let of_times = options.roles.iter().filter(|(role, _)| role.field() == Field::Time);
        of_times.for_each(|(_, name)| times.note_name(name));
        Loader {
            options: Rc::new(options.clone()),
            history: History::new(),
            warnings: Vec::new(),
            torn: false,
            torn_at: None,
            format,
            ahead: Rc::default(),
            rules: Rules::default(),
            lines: Lines::default(),
            last_index: None,
            renumbered: false,
            times,
            time_problem: None,
            time_problems: 0,
            anonymous: Anonymous::default(),
            names: Names::default(),
            invoked: false,
            uninvoked: None,
            renamed: false,
            order: FileOrder::default(),
            has_whole_operations: false,
            is_at_joint: false,
            first_final: None,
            keyless: false,
            key_changes: Vec::new(),
            synonyms: Usage::default(),
            guesses: Guesses::default(),
        }
    }

    /// Formats a field name for messages: quoted for JSON and CSV, otherwise as an EDN keyword.
    fn key(&self, name: &str) -> String {
        match self.format {
            FileFormat::Jsonl | FileFormat::JsonArray | FileFormat::Csv => format!("\"{name}\""),
            _ => format!(":{name}"),
        }
    }

    /// The "expected" part of the error for a field with an invalid value.
    pub(crate) fn wrong(&self, name: &str, holds: &str) -> String {
        format!("{} to be {holds}", self.key(name))
    }

    fn missing(&self, field: Field, fields: &Fields<'_>) -> Box<ParseError> {
        let expected = format!("an operation with {}", self.key(field.name()));
        ParseError::new(fields.at, expected, self.one_without(field))
    }

    /// Describes an event that lacks this field, and names the skipped fields, one of which may hold it.
    fn one_without(&self, field: Field) -> String {
        let skipped = self.synonyms.skipped();
        if skipped.is_empty() {
            return "one without".to_owned();
        }
        let (names, wanted) = (list(skipped.iter().map(|name| self.key(name))), field.name());
        match self.guesses.required(field) {
            Some(name) => {
                format!("one with {names}; if {} is that, say --field {wanted}={name}", self.key(name))
            }
            None if field == Field::Type && !self.invoked && skipped.len() > 1 => format!(
                "one with {names}; if one of them is that, say --field type=NAME, or if each record is a whole \
                 operation, --field start=NAME,end=NAME"
            ),
            None => format!("one with {names}; if it has another name, say --field {wanted}=NAME"),
        }
    }

    /// The field that this name denotes in every event; `None` if the name is unknown or depends on the event.
    #[inline]
    pub(crate) fn field(&self, name: &str) -> Option<Field> {
        self.options.field_of(name)
    }

    /// Resets the per-event state. Call this before parsing an event.
    pub(crate) fn begin_event(&mut self) {
        self.synonyms.last.clear();
    }

    /// The field that a name was mapped to in the last event.
    pub(super) fn field_in_last(&self, name: &str) -> Option<Field> {
        let other = self.synonyms.last.iter().find(|(other, _)| other == name);
        other.map(|(_, field)| *field).or_else(|| self.field(name))
    }

    /// Encodes an event's value, as `[key, value]` if the event has a separate key field.
    pub(crate) fn value(&mut self, key: Option<Value>, value: Value) -> PackedValue {
        let value = match key.filter(|key| !key.is_null()) {
            Some(key) => Value::Array(vec![key, value]),
            None => value,
        };
        self.history.arena.encode(&value)
    }

    /// Sets an event's value from `key` and `value`, and fills in the fields that it has under alternative names.
    /// `named` is the bit set of the fields that it has under their standard names.
    pub(crate) fn set_value(
        &mut self,
        fields: &mut Fields<'_>,
        (key, value): (Option<Value>, Value),
        named: u32,
        synonyms: Synonyms,
    ) {
        let mut values = Values { key, value, input: Value::Null };
        let mut unknown = Vec::new();
        if !synonyms.is_empty() {
            let (index, has_invocations) = (self.history.len(), self.invoked);
            let event = Event { fields, values: &mut values, named, index, has_invocations };
            unknown = synonyms.fill(event, &self.options, &mut self.synonyms);
            let of_times = self.synonyms.used.iter().filter(|used| used.role.field() == Field::Time);
            of_times.take(usize::from(index == 0)).for_each(|used| self.times.note_name(&used.name));
        }
        let Values { key, value, input } = values;
        fields.keyed = key.as_ref().is_some_and(|key| !key.is_null());
        let is_followed = self.guesses.note(fields, &value, unknown, &self.options);
        fields.needs_parser |= is_followed;
        if fields.is_whole {
            fields.input = self.value(key.clone(), input);
        }
        fields.value = self.value(key, value);
    }

    /// Appends the event found on `line`.
    pub(crate) fn push(&mut self, fields: &Fields<'_>, line: usize) -> Parse<()> {
        let index = self.history.len();
        if index >= EVENTS_MAX {
            return Err(ParseError::new(fields.at, format!("at most {EVENTS_MAX} events"), "one more"));
        }
        let options = (!self.options.functions.is_empty()).then(|| self.options.clone());
        let function = |f| options.as_ref().map_or(f, |options| options.function_of(f));
        if fields.is_whole {
            return self.push_whole(fields, function(self.f(fields)?), line);
        }
        let kind = fields.kind.ok_or_else(|| self.missing(Field::Type, fields))?;
        let process = self.process(fields, kind)?;
        let f = function(self.f(fields)?);
        if self.has_whole_operations && process != Process::Nemesis {
            return Err(ParseError::new(fields.at, "an operation with its start, as before", "one without"));
        }
        let time_ns = self.times.next(fields.time, &mut self.history);
        self.note_joint(time_ns, process);
        self.check_index(fields, line)?;
        if process != Process::Nemesis && self.is_uninvoked(fields, process, kind, f)? {
            self.uninvoked.get_or_insert(line);
            self.history.set_real_time(false);
            self.event(fields, (time_ns, process, Type::Invoke), f, line)?;
        }
        self.event(fields, (time_ns, process, kind), f, line)
    }

    /// Appends both events of a record that is a whole operation. A record without a type is `ok` if it has an end time
    /// and no error, `fail` if its error is a [`Refusal`], and `info` otherwise.
    fn push_whole(&mut self, fields: &Fields<'_>, f: &str, line: usize) -> Parse<()> {
        if !self.has_whole_operations && self.history.iter().any(|event| event.is_client()) {
            return Err(ParseError::new(fields.at, "an operation without a start, as before", "one with"));
        }
        self.has_whole_operations = true;
        let is_none = |error: &str| ["", "false", "0"].iter().any(|none| error.eq_ignore_ascii_case(none));
        let kind =
            fields.kind.unwrap_or_else(|| match fields.error.as_deref().filter(|error| !is_none(error)) {
                None if fields.end.is_some() => Type::Ok,
                Some(error) if Refusal::of(error).is_some() => Type::Fail,
                _ => Type::Info,
            });
        let process = self.process(fields, Type::Invoke)?;
        let start_ns = self.times.next(fields.time, &mut self.history);
        let invocation = Fields { value: fields.input, error: None, ..fields.clone() };
        self.event(&invocation, (start_ns, process, Type::Invoke), f, line)?;
        self.process(fields, kind)?;
        let end_ns = self.times.next(fields.end, &mut self.history);
        if self.history.records.last().is_some_and(|start| end_ns < start.time_ns) {
            return Err(ParseError::new(
                fields.at,
                "an operation that ends after its start",
                "one that ends before",
            ));
        }
        self.event(fields, (end_ns, process, kind), f, line)
    }

    /// Allows times and indices to restart where another client's concatenated file may begin.
    #[inline]
    fn note_joint(&mut self, time_ns: u64, process: Process) {
        self.is_at_joint = self.history.records.last().is_some_and(|last| time_ns < last.time_ns)
            && matches!(process, Process::Client(id) if self.order.note_joint(id, &self.history));
        if self.is_at_joint {
            self.last_index = None;
        }
    }

    fn event(
        &mut self,
        fields: &Fields<'_>,
        (time_ns, process, kind): (u64, Process, Type),
        f: &str,
        line: usize,
    ) -> Parse<()> {
        let index = self.history.len();
        if time_ns == u64::MAX && self.options.unit_ns.is_some() {
            return Err(ParseError::new(
                fields.at,
                "a time of less than 584 years",
                "more; try a smaller --time-unit",
            ));
        }
        let open = self.rules.open(process);
        self.order.note(time_ns, process, kind);
        for problem in self.rules.event(index, time_ns, process, kind) {
            self.judge(problem, fields, line)?;
        }
        if process != Process::Nemesis {
            self.keyless |= !fields.keyed;
            if fields.keyed != (self.key_changes.len() % 2 == 1) {
                self.key_changes.push(index);
            }
        }
        self.lines.push(index, line);
        if fields.is_final {
            self.first_final.get_or_insert(index);
        }
        let error = fields.error.as_deref().filter(|_| kind != Type::Invoke || !self.is_alone());
        let label = self.history.labels.intern(kind, f, || Cow::Owned(f.to_owned()), error);
        self.history.push_record(time_ns, process, label, fields.value);
        if let Some(open) = open
            && !self.history.labels.same_f(self.history.records[open].label, label)
        {
            self.warn_of_renaming(open, f, line);
        }
        Ok(())
    }

    #[cold]
    fn warn_of_renaming(&mut self, open: usize, f: &str, line: usize) {
        if !std::mem::replace(&mut self.renamed, true) {
            let (invoked, begun) = (self.history.get(open).f(), self.lines.of(open));
            self.warnings.push(format!(
                "line {line}: the {invoked} of line {begun} completes as {f}; if lines are missing between them, the \
                 verdict may be wrong"
            ));
        }
    }

    fn is_alone(&self) -> bool {
        self.uninvoked.is_some()
    }

    /// Whether an operation is recorded only by its completion, as in Elle's documentation. The caller then inserts an
    /// invocation, and the start time is unknown. Only transactions may mix both styles in one file; for other
    /// operations a mix means that a line is missing.
    #[inline]
    fn is_uninvoked(&mut self, fields: &Fields<'_>, process: Process, kind: Type, f: &str) -> Parse<bool> {
        let is_transaction = || f == "txn" || self.history.arena.raw(fields.value).is_transaction();
        if kind != Type::Invoke {
            return Ok(self.rules.open(process).is_none() && (!self.invoked || is_transaction()));
        }
        if let Some(line) = self.uninvoked.filter(|_| !is_transaction()) {
            let expected =
                format!("no invocation, since the operation of line {line} was completed without one");
            return Err(ParseError::new(fields.at, expected, "\"invoke\""));
        }
        self.invoked = true;
        Ok(false)
    }

    /// Whether a named process is an additional nemesis, which logs `info` without having invoked anything.
    fn is_nemesis(&self, name: &str, kind: Type) -> bool {
        kind == Type::Info
            && self.names.get(name).is_none()
            && (self.format == FileFormat::JepsenLog || name.contains("nemesis"))
    }

    fn process(&mut self, fields: &Fields<'_>, kind: Type) -> Parse<Process> {
        let given = match &fields.named {
            Some(name) if self.is_nemesis(name, kind) => Some(Process::Nemesis),
            Some(name) => Some(self.names.number(name)),
            None => fields.process.inspect(|process| self.names.note(*process)),
        };
        if !self.names.fit() {
            return Err(ParseError::new(
                fields.at,
                "process numbers that leave room for the named processes",
                "higher ones",
            ));
        }
        let Anonymous { named, unnamed, open } = &mut self.anonymous;
        match given {
            Some(Process::Nemesis) => Ok(Process::Nemesis),
            Some(process) if *unnamed == 0 => {
                *named = true;
                Ok(process)
            }
            None if !*named => {
                if !*open {
                    *unnamed += 1;
                }
                *open = kind == Type::Invoke;
                Ok(Process::Client(*unnamed - u32::from(*unnamed > 0)))
            }
            None => Err(self.missing(Field::Process, fields)),
            Some(_) => {
                let expected = format!("no {}, as on the lines before", self.key("process"));
                Err(ParseError::new(fields.at, expected, "an operation with one"))
            }
        }
    }

    /// The event's function. Elle's transactions may omit it; it then defaults to `txn`.
    fn f<'f>(&self, fields: &'f Fields<'_>) -> Parse<&'f str> {
        match &fields.f {
            Some(f) => Ok(f),
            None if self.history.arena.is_array(fields.value) => Ok("txn"),
            None => Err(self.missing(Field::F, fields)),
        }
    }

    /// Events are indexed by position. Warns if the file's indices differ from the positions. Fails if they do not
    /// increase, because the order of events is then unknown.
    pub(super) fn check_index(&mut self, fields: &Fields<'_>, line: usize) -> Parse<()> {
        let Some(index) = fields.index else { return Ok(()) };
        if let Some(last) = self.last_index.filter(|&last| index <= last) {
            let expected = format!("{} to be above {last}, that of the event before", self.key("index"));
            return Err(ParseError::new(fields.at, expected, index.to_string()));
        }
        if index != self.history.len() as u64 && !self.renumbered && !self.is_alone() {
            self.renumbered = true;
            let position = self.history.len();
            self.warnings.push(format!(
                "line {line}: event {position} has index {index}; events are renumbered from 0"
            ));
        }
        self.last_index = Some(index);
        Ok(())
    }

    /// Turns a problem into an error or a warning. Other tools take the timestamp before they append the event, so a
    /// time that goes backwards is an error only in squall's own format.
    #[cold]
    fn judge(&mut self, problem: Problem, fields: &Fields<'_>, line: usize) -> Parse<()> {
        let misread = |expected: String, got: String| Err(ParseError::new(fields.at, expected, got));
        match problem {
            Problem::NotInvoked { .. } | Problem::StillOpen { .. } if self.anonymous.unnamed > 0 => misread(
                format!("an operation with {}, since several are concurrent", self.key("process")),
                self.one_without(Field::Process),
            ),
            Problem::NotInvoked { process, .. } => misread(
                format!("process {} to invoke an operation before it completes one", self.names.of(process)),
                format!("\"{}\"", fields.kind.map_or("", Type::name)),
            ),
            Problem::StillOpen { open, process, .. } => misread(
                format!(
                    "process {} to complete its operation of line {} first",
                    self.names.of(process),
                    self.lines.of(open)
                ),
                "\"invoke\"".into(),
            ),
            Problem::TimeBackwards { index, time_ns, before_ns }
                if self.format == FileFormat::Jsonl
                    && !(self.order.may_be_by_end() || self.is_at_joint || self.synonyms.has_times()) =>
            {
                misread(
                    format!(
                        "{} to be at least {before_ns}, as on line {}",
                        self.key("time"),
                        self.lines.of(index - 1)
                    ),
                    time_ns.to_string(),
                )
            }
            Problem::TimeBackwards { .. } => {
                self.time_problems += 1;
                self.time_problem.get_or_insert((problem, line));
                Ok(())
            }
        }
    }

    /// Warns about fields that were read under an alternative name, and discards the values taken from fields that
    /// turned out to mean something else.
    fn finish_synonyms(&mut self) {
        if let Some((name, value)) = self.synonyms.unread_time.take() {
            self.warnings.push(format!(
                "{} holds {value}, which is not read as a time: use a number, or a date like 2026-01-31T12:00:00.25Z",
                self.key(&name)
            ));
        }
        if let (names, operations @ 1..) = &self.synonyms.unknown_outcomes {
            self.warnings.push(format!(
                "the status of {} is unknown ({}) and read as info, which may hide a violation: use ok, fail or info",
                crate::text::count(operations, "operation"),
                names.join(", ")
            ));
        }
        let (right, wrong, skipped) = std::mem::take(&mut self.synonyms).finish();
        self.history.about.skipped = skipped.into();
        for used in right.iter().filter(|used| !self.options.names(&used.name)) {
            let usual = match used.role {
                Role::Start => "start",
                Role::End => "end",
                role => role.field().name(),
            };
            // A difference in case (`Process`) needs no warning, nor does `time_ns`, which squall's own tables use.
            if !used.name.eq_ignore_ascii_case(usual) && used.name != "time_ns" {
                let (name, usual) = (self.key(&used.name), self.key(usual));
                self.warnings.push(format!("{name} is read as {usual} where that is missing"));
            }
        }
        // In a file with only completions, each one is at its noted index plus one, after its inserted invocation.
        // The last index may belong to a truncated event that was never appended.
        let (shift, events) = (usize::from(self.is_alone() && !self.invoked), self.history.len());
        for at in
            wrong.into_iter().flat_map(|used| used.events).map(|at| at + shift).filter(|&at| at < events)
        {
            let key = self.history.get(at).raw().pair().filter(|_| has_key(&self.key_changes, at));
            let key = key.map(|(key, _)| key.to_value());
            self.history.records[at].value = self.value(key, Value::Null);
        }
    }

    /// Sorts the events by time if the timestamps contradict the line order.
    fn finish_order(&mut self) {
        let why = if self.has_whole_operations {
            by_start(&mut self.history);
            None
        } else if let Some(joint) = self.order.first_file_boundary(&self.history) {
            Some(format!(
                "line {}: the file of another client begins; events were put in the order of their times, which is \
                 right if the clients' clocks agree",
                self.lines.of(joint)
            ))
        } else if self.order.is_by_end() {
            let why = "events are in the order in which operations ended; they were put in the order of their times";
            Some(why.to_owned())
        } else {
            return;
        };
        if let Some(warnings) = by_time(&mut self.history) {
            (self.time_problem, self.history.about.is_reordered) = (None, true);
            self.warnings.extend(why.into_iter().chain(warnings));
        }
    }

    /// Completes the history and its warnings.
    pub(crate) fn finish(&mut self) {
        self.finish_synonyms();
        if !self.key_changes.is_empty() {
            self.history.set_keyed(true);
            if self.keyless {
                keying::share_keys(&mut self.history, |event| has_key(&self.key_changes, event));
            }
            if repeated_keys::drop_repeated_keys(&mut self.history) {
                self.warnings
                    .push("values begin with a copy of their key field: read as [key, value]".to_owned());
            }
        }
        self.warnings.extend(self.names.renumber(&mut self.history));
        if self.anonymous.unnamed > 1 {
            let key = self.key("process");
            let why = format!("no operation has a {key}: each is assigned to a separate client");
            self.warnings.push(why);
        }
        if let Some(line) = self.uninvoked {
            let which = match self.invoked {
                true => format!("line {line}: some operations"),
                false => "operations".to_owned(),
            };
            self.warnings
                .push(format!("{which} have no invocations, so it is not known which were concurrent"));
        }
        let is_indexed = self.last_index.is_some() || self.history.about.is_excerpt;
        self.warnings.extend(self.times.finish(is_indexed, &mut self.history));
        if let Some(first) = self.first_final.and_then(|at| self.history.records.get(at)) {
            self.history.about.final_reads_ns = Some(first.time_ns);
        }
        self.finish_order();
        self.history.about.likely = self.guesses.finish(&self.history, &self.options).into();
        if let Some((problem, line)) = self.time_problem.take() {
            let more = match self.time_problems - 1 {
                0 => String::new(),
                n => format!("; {n} more"),
            };
            self.warnings.push(format!("line {line}: time runs backwards: {problem}{more}"));
        }
        if self.torn {
            let at = self.torn_at.take().map_or(String::new(), |tear| {
                format!(", on line {}, column {} (expected {})", tear.line, tear.column, tear.expected)
            });
            let n = self.history.len();
            self.warnings.push(match n {
                0 => format!("the file ends in the middle of its first record{at}: there is nothing to read"),
                _ => format!(
                    "the file ends in the middle of a record{at}: the {n} whole events before it were read"
                ),
            });
        }
    }
}

/// Whether an event had a separate key field, given the indices at which that property toggles.
fn has_key(changes: &[usize], event: usize) -> bool {
    changes.partition_point(|&at| at <= event) % 2 == 1
}

/// Maps events to line numbers. Stores `(index, line)` for the first event of each run with one event per line.
#[derive(Default)]
struct Lines {
    runs: Vec<(usize, usize)>,
}

impl Lines {
    fn push(&mut self, index: usize, line: usize) {
        let expected = self.runs.last().map(|run| run.1 + index - run.0);
        if expected != Some(line) {
            self.runs.push((index, line));
        }
    }

    fn of(&self, index: usize) -> usize {
        let run = self.runs[self.runs.partition_point(|run| run.0 <= index) - 1];
        run.1 + index - run.0
    }
}
