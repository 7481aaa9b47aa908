//! Finds the skipped fields that probably hold something which the events lack, such as their times or their keys.
//!
//! A guess is never applied. It only keeps a checker from judging a misread history, and lets messages name the field.

mod clock;

use std::collections::{BTreeMap, HashMap, HashSet};

use serde_json::Value;

use self::clock::Clock;
use super::fields::{Field, Fields};
use super::options::ReadOptions;
use crate::meaning::keying::{Kind, stores, takes_no_argument};
use crate::{History, LikelyFields, Type};

/// The number of events from which processes, keys and values are guessed.
const SAMPLE_MAX: usize = 1000;

/// The names that favour a field among several whose values fit.
const PROCESS_NAMES: [&str; 12] =
    ["p", "pid", "proc", "c", "cid", "tid", "w", "who", "actor", "session", "sid", "conn"];
const VALUE_NAMES: [&str; 7] = ["v", "payload", "data", "body", "content", "element", "message"];
const KEY_NAMES: [&str; 10] =
    ["path", "obj", "object", "item", "row", "file", "reg", "var", "resource", "entity"];

/// The beginnings of the names of fields that say where an operation was sent, or that count operations.
#[rustfmt::skip]
const UNRELATED: [&str; 16] = [
    "node", "host", "server", "replica", "region", "zone", "dc", "site", "endpoint", "addr", "leader",
    "seq", "step", "attempt", "try", "retr",
];

/// The evidence that the events so far give about their skipped fields.
#[derive(Default)]
pub(super) struct Guesses {
    sample: Vec<Sampled>,
    /// The fields that may still hold times. `None` before the first event with a skipped field.
    clocks: Option<Vec<Clock>>,
    /// A number for each process, by its number or its name in the file.
    clients: HashMap<String, u32>,
}

/// An event of a client that has skipped fields.
struct Sampled {
    client: Option<u32>,
    /// `None` if the record is a whole operation.
    kind: Option<Type>,
    f: String,
    has_key: bool,
    /// The value, unless it is a list or a map. For a cas, the new value.
    scalar: Value,
    skipped: BTreeMap<String, Value>,
}

impl Sampled {
    fn field(&self, name: &str) -> &Value {
        self.skipped.get(name).unwrap_or(&Value::Null)
    }

    /// Whether the record has the argument of its operation.
    fn invokes(&self) -> bool {
        matches!(self.kind, None | Some(Type::Invoke))
    }

    fn is_write(&self) -> bool {
        self.invokes() && (stores(&self.f) || self.f == "cas")
    }

    /// Whether the record has the result of a read or a removal.
    fn is_result(&self) -> bool {
        matches!(self.kind, None | Some(Type::Ok)) && takes_no_argument(&self.f)
    }
}

impl Guesses {
    /// Notes an event of a client. Returns whether the next event of its shape must be noted too.
    pub(super) fn note(
        &mut self,
        fields: &Fields<'_>,
        value: &Value,
        skipped: Vec<(String, Value)>,
        options: &ReadOptions,
    ) -> bool {
        if skipped.is_empty() {
            return false;
        }
        let name = fields.named.as_deref().map(str::to_owned).or(fields.process.map(|it| it.to_string()));
        let next = self.clients.len() as u32;
        let client = name.map(|name| *self.clients.entry(name).or_insert(next));
        let skipped = BTreeMap::from_iter(skipped);

        let clocks = self.clocks.get_or_insert_with(|| skipped.keys().map(|name| Clock::new(name)).collect());
        match (client, fields.kind) {
            (Some(client), Some(kind)) if fields.time.is_none() => {
                clocks.retain_mut(|clock| clock.note(client, kind, &skipped));
            }
            _ => clocks.clear(),
        }
        let has_clocks = !clocks.is_empty();

        let lacks_something = client.is_none() || !fields.keyed || value.is_null();
        if !lacks_something || self.sample.len() == SAMPLE_MAX {
            return has_clocks;
        }
        let f = options.function_of(fields.f.as_deref().unwrap_or_default()).trim().to_ascii_lowercase();
        let value = if f == "cas" { &value[1] } else { value };
        self.sample.push(Sampled {
            client,
            kind: fields.kind.filter(|_| !fields.is_whole),
            f,
            has_key: fields.keyed,
            scalar: if is_scalar(value) { value.clone() } else { Value::Null },
            skipped,
        });
        true
    }

    /// The guesses for a history that has been read to its end. None is made for a field that the user has named.
    pub(super) fn finish(&self, history: &History, options: &ReadOptions) -> LikelyFields {
        let is_open = |field| !options.is_stated(field);
        let process = self.process().filter(|_| is_open(Field::Process));
        let value = self.value(process).filter(|_| is_open(Field::Value));
        let key = self.key(process).filter(|_| is_open(Field::Key) && !history.is_keyed());
        let time = self.time(history).filter(|_| is_open(Field::Time));
        let [time, process, key, value] = [time, process, key, value].map(|name| name.map(str::to_owned));
        LikelyFields { time, process, key, value }
    }

    /// The guess for a field without which the last event cannot be read.
    pub(super) fn required(&self, field: Field) -> Option<&str> {
        if field == Field::Process {
            return only(self.names().filter(|name| self.pairs_events(name)), &PROCESS_NAMES);
        }
        let fits = |word: &str| match field {
            Field::Type => Type::from_name(word).is_some(),
            _ => Kind::of(word).is_some() || stores(word) || takes_no_argument(word) || word == "txn",
        };
        let last = self.sample.last()?;
        let fitting = last
            .skipped
            .iter()
            .filter(|(_, value)| value.as_str().is_some_and(|it| fits(&it.to_lowercase())));
        only(fitting.map(|(name, _)| name.as_str()), &[])
    }

    /// The skipped fields of the first event that may be about its operation.
    fn names(&self) -> impl Iterator<Item = &str> {
        let names = self.sample.iter().take(1).flat_map(|first| first.skipped.keys().map(String::as_str));
        names.filter(|name| !UNRELATED.iter().any(|start| name.to_lowercase().starts_with(start)))
    }

    fn time(&self, history: &History) -> Option<&str> {
        let clock = self.clocks.as_ref()?.iter().find(|clock| clock.contradicts_lines())?;
        let events = history.iter().filter(|event| event.is_client()).count();
        (clock.events == events).then_some(clock.name.as_str())
    }

    /// In a history that can be read without processes, many fields pair its events, so the name must fit too.
    fn process(&self) -> Option<&str> {
        self.names().find(|name| is_among(name, &PROCESS_NAMES) && self.pairs_events(name))
    }

    /// Whether no event has a process, and this field would give each one a single operation at a time.
    fn pairs_events(&self, name: &str) -> bool {
        let mut open = HashSet::new();
        self.sample.iter().all(|event| {
            let id = event.field(name);
            let alternates = match event.kind {
                Some(Type::Invoke) => open.insert(id),
                Some(_) => open.remove(id) || open.is_empty(),
                None => true,
            };
            event.client.is_none() && is_scalar(id) && alternates
        })
    }

    /// A field that every write has, and that a read has only once it has completed.
    fn value(&self, process: Option<&str>) -> Option<&str> {
        if self.sample.iter().any(|event| !event.scalar.is_null()) {
            return None;
        }
        let is_transaction = |event: &Sampled| event.invokes() && event.f == "txn";
        let writes = Vec::from_iter(self.sample.iter().filter(|it| it.is_write() || is_transaction(it)));
        let results = Vec::from_iter(self.sample.iter().filter(|event| event.is_result()));
        let is_request = |event: &&Sampled| event.kind == Some(Type::Invoke) && takes_no_argument(&event.f);
        let requests = Vec::from_iter(self.sample.iter().filter(is_request));
        let names = writes.first()?.skipped.keys().map(String::as_str);
        let fitting = names.filter(|&name| {
            Some(name) != process
                && (!requests.is_empty() || is_among(name, &VALUE_NAMES))
                && writes.iter().all(|write| !write.field(name).is_null())
                && requests.iter().all(|request| request.field(name).is_null())
                && (results.is_empty() || results.iter().any(|result| result.skipped.contains_key(name)))
        });
        only(fitting, &VALUE_NAMES)
    }

    fn key(&self, process: Option<&str>) -> Option<&str> {
        if self.sample.iter().any(|event| event.has_key) {
            return None;
        }
        let mut fitting = self.names().filter(|&name| Some(name) != process && self.separates_objects(name));
        fitting.next()
    }

    /// Whether every operation has this field, and no read returns a value that was written only under another one.
    fn separates_objects(&self, name: &str) -> bool {
        let (mut used, mut written) = (HashSet::new(), HashMap::<&Value, HashSet<&Value>>::new());
        // The field of each client's last invocation.
        let mut current = HashMap::new();
        let (mut results, mut has_client_moved) = (Vec::new(), false);
        for event in &self.sample {
            if event.invokes() {
                let id = event.field(name);
                if !is_scalar(id) {
                    return false;
                }
                used.insert(id);
                has_client_moved |= current.insert(event.client, id).is_some_and(|before| before != id);
            }
            let Some(&id) = current.get(&event.client) else { continue };
            if is_scalar(event.field(name)) && event.field(name) != id {
                return false;
            }
            if event.is_write() && !event.scalar.is_null() {
                written.entry(&event.scalar).or_default().insert(id);
            } else if event.is_result() {
                results.push((id, &event.scalar));
            }
        }
        let matches =
            Vec::from_iter(results.iter().filter_map(|(id, it)| Some(written.get(it)?.contains(id))));
        if used.len() < 2 || matches.contains(&false) {
            return false;
        }
        let is_named_so = is_among(name, &KEY_NAMES) || name.to_lowercase().contains("key");
        let written_ids = HashSet::<&Value>::from_iter(written.into_values().flatten());
        // A field that never changes for a client describes that client.
        is_named_so || (has_client_moved && written_ids.len() > 1 && !matches.is_empty())
    }
}

fn is_scalar(value: &Value) -> bool {
    value.is_number() || value.is_string()
}

fn is_among(name: &str, names: &[&str]) -> bool {
    names.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// The only one of these names, or else the only one that is favoured.
fn only<'a>(names: impl Iterator<Item = &'a str>, favoured: &[&str]) -> Option<&'a str> {
    let mut names = Vec::from_iter(names);
    if names.len() > 1 {
        names.retain(|name| is_among(name, favoured));
    }
    (names.len() == 1).then(|| names[0])
}
