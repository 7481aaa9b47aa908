//! Builds a history from parsed events, and collects the warnings.

use std::borrow::Cow;

use serde_json::Value;

use super::fields::{Field, Fields};
use super::file_order::{FileOrder, by_time};
use super::process_names::Names;
use super::repeated_keys;
use super::synonyms::{Synonyms, Usage};
use crate::meaning::keying;
use crate::meaning::validate::{Problem, Rules};
use crate::store::value::PackedValue;
use crate::syntax::error::{Misread, Parse, ReadError};
use crate::{EVENTS_MAX, FileFormat, History, Process, Type};

/// Puts events together to a history, and holds the rules that every history keeps.
pub(crate) struct Loader {
    pub(crate) history: History,
    pub(crate) warnings: Vec<String>,
    pub(crate) torn: bool,
    /// Where the text broke off, and what should have come.
    pub(crate) tear: Option<ReadError>,
    format: FileFormat,
    rules: Rules,
    lines: Lines,
    last_index: Option<u64>,
    renumbered: bool,
    timed: bool,
    time_problem: Option<(Problem, usize)>,
    time_problems: usize,
    anonymous: Anonymous,
    names: Names,
    /// Whether a client invoked an operation.
    invoked: bool,
    /// The line of the first completion without an invocation.
    uninvoked: Option<usize>,
    /// Whether an operation completed under another function than it was invoked with.
    renamed: bool,
    order: FileOrder,
    dated: bool,
    /// Whether an event of a client has no key beside the value.
    keyless: bool,
    /// The events at which keys beside the value begin and end, in turns.
    key_changes: Vec<usize>,
    synonyms: Usage,
}

/// Events without a process, as in hand-written examples of Elle: an invocation takes the next completion, and each
/// pair is a process of its own.
#[derive(Default)]
struct Anonymous {
    named: bool,
    unnamed: u32,
    open: bool,
}

impl Loader {
    pub(crate) fn new(format: FileFormat) -> Loader {
        Loader {
            history: History::new(),
            warnings: Vec::new(),
            torn: false,
            tear: None,
            format,
            rules: Rules::default(),
            lines: Lines::default(),
            last_index: None,
            renumbered: false,
            timed: false,
            time_problem: None,
            time_problems: 0,
            anonymous: Anonymous::default(),
            names: Names::default(),
            invoked: false,
            uninvoked: None,
            renamed: false,
            order: FileOrder::default(),
            dated: false,
            keyless: false,
            key_changes: Vec::new(),
            synonyms: Usage::default(),
        }
    }

    /// Whether keys are written as EDN keywords, in messages too.
    fn key(&self, name: &str) -> String {
        match self.format {
            FileFormat::Jsonl | FileFormat::JsonArray | FileFormat::Csv => format!("\"{name}\""),
            _ => format!(":{name}"),
        }
    }

    /// What was expected of a field that holds something else.
    pub(crate) fn wrong(&self, name: &str, holds: &str) -> String {
        format!("{} to be {holds}", self.key(name))
    }

    fn missing(&self, name: &str, fields: &Fields<'_>) -> Box<Misread> {
        Misread::new(fields.at, format!("an operation with {}", self.key(name)), "one without")
    }

    /// The value of an event with the key that stands in a field beside it: `[key, value]`.
    pub(crate) fn value(&mut self, key: Option<Value>, value: Value) -> PackedValue {
        let value = match key.filter(|key| !key.is_null()) {
            Some(key) => Value::Array(vec![key, value]),
            None => value,
        };
        self.history.arena.encode(&value)
    }

    /// Sets the value of an event from that and its key, which a field of another name may give. `named` has the bits
    /// of the fields that it has under their own names.
    pub(crate) fn set_value(
        &mut self,
        fields: &mut Fields<'_>,
        (mut key, mut value): (Option<Value>, Value),
        named: u32,
        synonyms: Synonyms,
    ) {
        match fields.process {
            Some(Process::Nemesis) => fields.needs_parser = !synonyms.is_empty(),
            _ => {
                synonyms.fill(fields, named, (&mut key, &mut value), (&mut self.synonyms, self.history.len()))
            }
        }
        fields.keyed = key.as_ref().is_some_and(|key| !key.is_null());
        fields.value = self.value(key, value);
    }

    /// Appends the event that stands on `line`.
    pub(crate) fn push(&mut self, fields: &Fields<'_>, line: usize) -> Parse<()> {
        let index = self.history.len();
        if index >= EVENTS_MAX {
            return Err(Misread::new(fields.at, format!("at most {EVENTS_MAX} events"), "one more"));
        }
        let kind = fields.kind.ok_or_else(|| self.missing("type", fields))?;
        let process = self.process(fields, kind)?;
        let f = self.f(fields)?;
        self.check_index(fields, line)?;
        let time_ns = self.time_ns(fields);
        if process != Process::Nemesis && self.is_uninvoked(fields, process, kind, f)? {
            self.uninvoked.get_or_insert(line);
            self.history.set_real_time(false);
            self.event(fields, (time_ns, process, Type::Invoke), f, line)?;
        }
        self.event(fields, (time_ns, process, kind), f, line)
    }

    fn event(
        &mut self,
        fields: &Fields<'_>,
        (time_ns, process, kind): (u64, Process, Type),
        f: &str,
        line: usize,
    ) -> Parse<()> {
        let index = self.history.len();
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

    /// Whether an operation is recorded by its completion alone, as in Elle's documentation: an invocation is put
    /// before it, and when it began is not known. Only transactions may be recorded in both ways in one file; elsewhere
    /// a line is missing.
    #[inline]
    fn is_uninvoked(&mut self, fields: &Fields<'_>, process: Process, kind: Type, f: &str) -> Parse<bool> {
        let is_transaction = || f == "txn" || self.history.arena.raw(fields.value).is_transaction();
        if kind != Type::Invoke {
            return Ok(self.rules.open(process).is_none() && (!self.invoked || is_transaction()));
        }
        if let Some(line) = self.uninvoked.filter(|_| !is_transaction()) {
            let expected =
                format!("no invocation, since the operation of line {line} was completed without one");
            return Err(Misread::new(fields.at, expected, "\"invoke\""));
        }
        self.invoked = true;
        Ok(false)
    }

    /// Whether a named process is a further nemesis: it logs `info` without having invoked anything.
    fn is_nemesis(&self, name: &str, kind: Type) -> bool {
        kind == Type::Info
            && !self.names.has(name)
            && (self.format == FileFormat::JepsenLog || name.contains("nemesis"))
    }

    fn process(&mut self, fields: &Fields<'_>, kind: Type) -> Parse<Process> {
        let given = match &fields.named {
            Some(name) if self.is_nemesis(name, kind) => Some(Process::Nemesis),
            Some(name) => Some(self.names.number(name)),
            None => fields.process.inspect(|process| self.names.note(*process)),
        };
        if !self.names.fit() {
            return Err(Misread::new(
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
            None => Err(self.missing("process", fields)),
            Some(_) => {
                let expected = format!("no {}, as on the lines before", self.key("process"));
                Err(Misread::new(fields.at, expected, "an operation with one"))
            }
        }
    }

    /// The function; Elle's transactions may go without, and are `txn`.
    fn f<'f>(&self, fields: &'f Fields<'_>) -> Parse<&'f str> {
        match &fields.f {
            Some(f) => Ok(f),
            None if self.history.arena.is_array(fields.value) => Ok("txn"),
            None => Err(self.missing("f", fields)),
        }
    }

    /// Positions are the indices. Where the file's own do not agree the user hears of it; where they fall, the order of
    /// events is not known.
    fn check_index(&mut self, fields: &Fields<'_>, line: usize) -> Parse<()> {
        let Some(index) = fields.index else { return Ok(()) };
        if let Some(last) = self.last_index.filter(|&last| index <= last) {
            let expected = format!("{} to be above {last}, that of the event before", self.key("index"));
            return Err(Misread::new(fields.at, expected, index.to_string()));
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

    /// The time; where there is none, that of the event before, or the position in a history without any times.
    fn time_ns(&mut self, fields: &Fields<'_>) -> u64 {
        self.dated |= fields.dated;
        self.timed |= fields.time_ns.is_some();
        match (fields.time_ns, self.history.records.last()) {
            (Some(time_ns), _) => time_ns,
            (None, Some(last)) if self.timed => last.time_ns,
            (None, _) => self.history.len() as u64,
        }
    }

    /// Other tools take the time before they take the place in the history, so only in our own format is a time that
    /// runs backwards an error.
    #[cold]
    fn judge(&mut self, problem: Problem, fields: &Fields<'_>, line: usize) -> Parse<()> {
        let misread = |expected: String, got: String| Err(Misread::new(fields.at, expected, got));
        match problem {
            Problem::NotInvoked { .. } | Problem::StillOpen { .. } if self.anonymous.unnamed > 0 => misread(
                format!("an operation with {}, since several run at once", self.key("process")),
                "one without".into(),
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
                if self.format == FileFormat::Jsonl && !self.order.may_be_by_end() =>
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

    /// Warns of the fields that were read under another name, and takes back the values of those that mean something
    /// else.
    fn finish_synonyms(&mut self) {
        let (right, wrong) = std::mem::take(&mut self.synonyms).finish();
        for used in right {
            let (name, usual) = (self.key(&used.name), self.key(used.field.name()));
            self.warnings.push(match used.field {
                Field::Time => format!(
                    "{name} is skipped, so the order of the lines is that of time; nanoseconds go \
                    into {usual}"
                ),
                _ => format!("{name} is read as {usual} where that is missing"),
            });
        }
        // A completion without an invocation stands behind the one that was put before it. The last event may be torn.
        let (shift, events) = (usize::from(self.is_alone() && !self.invoked), self.history.len());
        for at in
            wrong.into_iter().flat_map(|used| used.events).map(|at| at + shift).filter(|&at| at < events)
        {
            let key = self.history.get(at).raw().pair().filter(|_| has_key(&self.key_changes, at));
            let key = key.map(|(key, _)| key.to_value());
            self.history.records[at].value = self.value(key, Value::Null);
        }
    }

    /// Says what is to be said of the whole.
    pub(crate) fn finish(&mut self) {
        self.finish_synonyms();
        if !self.key_changes.is_empty() {
            self.history.set_keyed(true);
            if self.keyless {
                keying::share_keys(&mut self.history, |event| has_key(&self.key_changes, event));
            }
            if repeated_keys::drop_repeated_keys(&mut self.history) {
                self.warnings.push(
                    "values begin with the key that stands beside them: read as [key, value]".to_owned(),
                );
            }
        }
        self.warnings.extend(self.names.renumber(&mut self.history));
        if self.anonymous.unnamed > 1 {
            let key = self.key("process");
            let why = format!("no operation has a {key}: each is taken for one of a client of its own");
            self.warnings.push(why);
        }
        if let Some(line) = self.uninvoked {
            let which = match self.invoked {
                true => format!("line {line}: some operations"),
                false => "operations".to_owned(),
            };
            self.warnings
                .push(format!("{which} have no invocations, so that it is not known which ran at once"));
        }
        if self.order.is_by_end()
            && let Some(warnings) = by_time(&mut self.history)
        {
            self.time_problem = None;
            self.warnings.extend(warnings);
        }
        if self.dated {
            let first = self.history.records.iter().map(|record| record.time_ns).min().unwrap_or(0);
            self.history.records.iter_mut().for_each(|record| record.time_ns -= first);
        }
        if let Some((problem, line)) = self.time_problem.take() {
            let more = match self.time_problems - 1 {
                0 => String::new(),
                n => format!("; {n} more"),
            };
            self.warnings.push(format!("line {line}: time runs backwards: {problem}{more}"));
        }
        if self.torn {
            let at = self.tear.take().map_or(String::new(), |tear| {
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

/// Whether a key stood beside the value of an event, by the events at which that changes.
fn has_key(changes: &[usize], event: usize) -> bool {
    changes.partition_point(|&at| at <= event) % 2 == 1
}

/// The line of each event: runs of one event a line, `(index, line)` of the first.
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
