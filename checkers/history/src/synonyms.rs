//! Other names that recorders give to the value, the key and the time of an event.

use serde_json::Value;

use super::fields::Field;

/// Results come after arguments: of two that an event has, the later one counts.
const VALUES: [&str; 12] =
    ["input", "arg", "args", "request", "v", "val", "value", "output", "result", "ret", "return", "response"];
const KEYS: [&str; 3] = ["k", "key", "register"];
const TIMES: [&str; 6] = ["t", "ts", "time", "time_ns", "time_ms", "timestamp"];

/// The fields of one event that would be skipped, and may stand for one that it lacks. Case does not matter.
#[derive(Default)]
pub(super) struct Synonyms {
    found: Vec<(Field, usize, String, Value)>,
}

impl Synonyms {
    /// Notes a field of an unknown name.
    pub(super) fn note(&mut self, name: &str, value: Value) {
        let mut tables =
            [(Field::Value, &VALUES[..]), (Field::Key, &KEYS), (Field::Time, &TIMES)].into_iter();
        let rank = |names: &[&str]| names.iter().position(|known| known.eq_ignore_ascii_case(name));
        if let Some((field, rank)) = tables.find_map(|(field, names)| Some((field, rank(names)?))) {
            self.found.push((field, rank, name.to_owned(), value));
        }
    }

    /// Whether one stands for a field whose bit is not among these.
    pub(super) fn matter(&self, named: u32) -> bool {
        self.found.iter().any(|(field, ..)| named & field.bit() == 0)
    }

    /// The name and the value that stand for a field.
    pub(super) fn of(&self, wanted: Field) -> Option<(&str, &Value)> {
        let found = self.found.iter().filter(|(field, .., value)| *field == wanted && !value.is_null());
        found.max_by_key(|(_, rank, ..)| *rank).map(|(.., name, value)| (name.as_str(), value))
    }
}
