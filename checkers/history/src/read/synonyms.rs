//! Other names that recorders give to the value, the key and the time of an event.

use serde_json::Value;

use super::fields::{Field, Fields};
use crate::Type;
use crate::meaning::keying::takes_no_argument;

/// The meaning of a field of another name. Of two that a completion has, the later one counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Key,
    Time,
    Argument,
    Value,
    Result,
}

const NAMES: [(Role, &[&str]); 5] = [
    (Role::Key, &["k", "key", "register"]),
    (Role::Time, &["t", "ts", "time", "time_ns", "time_ms", "timestamp"]),
    (Role::Argument, &["input", "arg", "args"]),
    (Role::Value, &["val", "value"]),
    (Role::Result, &["output", "result", "ret", "return", "response"]),
];

impl Role {
    fn field(self) -> Field {
        match self {
            Role::Key => Field::Key,
            Role::Time => Field::Time,
            _ => Field::Value,
        }
    }
}

/// The fields of one event that would be skipped, and may stand for one that it lacks. Case does not matter.
#[derive(Default)]
pub(crate) struct Synonyms(Vec<(Role, String, Value)>);

/// The other names that the events of a file have used so far.
#[derive(Default)]
pub(crate) struct Usage {
    /// Names that stood beside the usual one, and so mean something else.
    unrelated: Vec<String>,
    used: Vec<Used>,
}

/// A name that stood for a field.
pub(crate) struct Used {
    pub(crate) name: String,
    pub(crate) field: Field,
    /// The events that took their value from it.
    pub(crate) events: Vec<usize>,
}

impl Usage {
    fn note(&mut self, name: String, field: Field, event: usize) {
        let at = self.used.iter().position(|used| used.name == name).unwrap_or(self.used.len());
        if at == self.used.len() {
            self.used.push(Used { name, field, events: Vec::new() });
        }
        self.used[at].events.extend((field == Field::Value).then_some(event));
    }

    /// The names that stood for a field rightly, and those of values that a later event showed to mean something else.
    pub(crate) fn finish(self) -> (Vec<Used>, Vec<Used>) {
        self.used
            .into_iter()
            .partition(|used| used.field != Field::Value || !self.unrelated.contains(&used.name))
    }
}

impl Synonyms {
    /// Notes a field of an unknown name.
    pub(crate) fn note(&mut self, name: &str, value: Value) {
        let role = NAMES.iter().find(|(_, names)| names.iter().any(|known| known.eq_ignore_ascii_case(name)));
        self.0.extend(role.map(|&(role, _)| (role, name.to_owned(), value)));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Fills in the key and the value of an event of a client. `named` has the bits of the fields that it has under
    /// their own names.
    pub(crate) fn fill(
        mut self,
        fields: &mut Fields<'_>,
        named: u32,
        (key, value): (&mut Option<Value>, &mut Value),
        (usage, event): (&mut Usage, usize),
    ) {
        self.0.retain(|(role, name, _)| {
            if named & role.field().bit() != 0 && !usage.unrelated.contains(name) {
                usage.unrelated.push(name.clone());
            }
            !usage.unrelated.contains(name)
        });
        fields.needs_parser = self.0.iter().any(|(role, ..)| *role != Role::Time);
        let is_end = fields.kind != Some(Type::Invoke);
        let returns = is_end && fields.f.as_deref().is_some_and(takes_no_argument);
        self.0.sort_by_key(|(role, ..)| *role);
        for (role, name, found) in self.0 {
            match role {
                Role::Key => *key = Some(found),
                Role::Time => {}
                // The completion of a read may repeat its argument, and leave out a result of null.
                Role::Argument if returns => continue,
                // A struct with all fields has null for those that say nothing.
                _ if found.is_null() && !returns => continue,
                _ => *value = found,
            }
            usage.note(name, role.field(), event);
        }
    }
}
