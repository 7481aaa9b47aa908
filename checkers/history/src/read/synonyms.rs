//! Resolves alternative field names, and tracks the fields that are skipped.

use serde_json::Value;

use super::fields::{Field, Fields, Stamp};
use super::options::{ReadOptions, Role};
use crate::meaning::keying::takes_no_argument;
use crate::text::shortened;
use crate::{Process, Type};

/// At most this many skipped fields are remembered.
const SKIPPED_MAX: usize = 32;

/// Further words for `ok` in the record of a whole operation.
const SUCCESS: [&str; 4] = ["okay", "success", "successful", "succeeded"];

/// The fields of one event whose names are not the standard name of a [`Field`].
#[derive(Default)]
pub(crate) struct Synonyms(Vec<(String, Value)>);

/// The key and value of an event. For a record that is a whole operation, `input` is the value of its invocation.
#[derive(Default)]
pub(super) struct Values {
    pub(super) key: Option<Value>,
    pub(super) value: Value,
    pub(super) input: Value,
}

/// The alternative field names that the events of a file have used so far.
#[derive(Default)]
pub(super) struct Usage {
    /// Names that appeared together with the standard name, and so must mean something else.
    unrelated: Vec<String>,
    pub(super) used: Vec<Used>,
    /// The fields of clients' events that were not read.
    skipped: Vec<String>,
    /// The first field that is named like a time and holds something else, with its value.
    pub(super) unread_time: Option<(String, Value)>,
    /// The first of the outcomes that were read as `info` because they are unknown, as JSON, and their total number.
    pub(super) unknown_outcomes: (Vec<String>, usize),
    /// The alternative names in the last event that map to the same field in every event of its shape.
    pub(super) last: Vec<(String, Field)>,
}

/// An alternative name that was used for a field.
pub(super) struct Used {
    pub(super) name: String,
    pub(super) role: Role,
    /// The events that took their value from this name.
    pub(super) events: Vec<usize>,
}

impl Usage {
    fn note(&mut self, name: String, role: Role, event: Option<usize>) {
        let at = self.used.iter().position(|used| used.name == name).unwrap_or(self.used.len());
        if at == self.used.len() {
            self.used.push(Used { name, role, events: Vec::new() });
        }
        self.used[at].events.extend(event.filter(|_| role.field() == Field::Value));
    }

    fn skip(&mut self, name: String) {
        if self.skipped.len() < SKIPPED_MAX && !self.skipped.contains(&name) {
            self.skipped.push(name);
        }
    }

    /// Reads an outcome that is not the name of a type. An unknown one, such as "timeout", must not be taken for ok.
    fn outcome(&mut self, outcome: &Value) -> Type {
        if outcome.as_str().is_some_and(|word| SUCCESS.contains(&&*word.trim().to_ascii_lowercase())) {
            return Type::Ok;
        }
        let ((names, count), name) = (&mut self.unknown_outcomes, shortened(&outcome.to_string(), 40));
        *count += 1;
        if names.len() < SKIPPED_MAX && !names.contains(&name) {
            names.push(name);
        }
        Type::Info
    }

    pub(super) fn skipped(&self) -> &[String] {
        &self.skipped
    }

    /// The alternative names and the names of the skipped fields.
    pub(super) fn names(self) -> Vec<String> {
        self.used.into_iter().map(|used| used.name).chain(self.skipped).collect()
    }

    /// Whether timestamps were read from a field with a nonstandard name.
    pub(super) fn has_times(&self) -> bool {
        self.used.iter().any(|used| used.role.field() == Field::Time)
    }

    /// Returns the names that were mapped correctly, the value names that a later event showed to mean something else,
    /// and the skipped fields.
    pub(super) fn finish(self) -> (Vec<Used>, Vec<Used>, Vec<String>) {
        let is_right =
            |used: &Used| used.role.field() != Field::Value || !self.unrelated.contains(&used.name);
        let (right, wrong) = self.used.into_iter().partition(is_right);
        (right, wrong, self.skipped)
    }
}

/// An event whose alternatively named fields are being resolved.
pub(super) struct Event<'e, 'a> {
    pub(super) fields: &'e mut Fields<'a>,
    pub(super) values: &'e mut Values,
    /// The bit set of the fields that the event has under their standard names.
    pub(super) named: u32,
    /// The event's index in the history.
    pub(super) index: usize,
    /// Whether an earlier record was an invocation. If so, no record is a whole operation.
    pub(super) has_invocations: bool,
}

type Found = (Role, String, Value);

impl Synonyms {
    /// Records a field whose name is not a standard one.
    pub(crate) fn note(&mut self, name: &str, value: Value) {
        self.0.push((name.to_owned(), value));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Fills in the standard fields that the event lacks from its alternatively named fields. Returns the
    /// fields of a client's event whose names mean nothing.
    pub(super) fn fill(
        self,
        mut event: Event<'_, '_>,
        options: &ReadOptions,
        usage: &mut Usage,
    ) -> Vec<(String, Value)> {
        let (mut found, mut unknown) = (Vec::new(), Vec::new());
        for (name, value) in self.unnested(&mut event, options) {
            match options.role_of(&name).or_else(|| nested_role(&name, options)) {
                Some(role) => found.push((role, name, value)),
                None if matches!(&*name, "final" | "final?") && value == true => event.fields.mark_final(),
                None => unknown.push((name, value)),
            }
        }
        let mut skipped = Vec::from_iter(unknown.iter().map(|(name, _)| name.clone()));
        // Porcupine calls the time of a completion `Return`.
        if found.iter().any(|(role, name, _)| *role == Role::Start && name.eq_ignore_ascii_case("call")) {
            let returns = found.iter_mut().filter(|(_, name, _)| name.eq_ignore_ascii_case("return"));
            returns.for_each(|(role, ..)| *role = Role::End);
        }
        found.sort_by_key(|(role, ..)| *role);
        let values = found.split_off(found.partition_point(|(role, ..)| *role < Role::Key));
        let outcome = found.iter().find(|(role, _, value)| *role == Role::Type && !value.is_null());
        let outcome = outcome.map(|(.., value)| value.clone());
        for one in found {
            skipped.extend(event.take_field(one, usage));
        }
        if let Some(outcome) = outcome.filter(|_| event.fields.is_whole) {
            event.fields.kind.get_or_insert_with(|| usage.outcome(&outcome));
        }
        if event.fields.process == Some(Process::Nemesis) {
            event.fields.needs_parser |= !values.is_empty() || !skipped.is_empty();
            return Vec::new();
        }
        skipped.extend(event.take_values(values, options, usage));
        skipped.into_iter().for_each(|name| usage.skip(name));
        unknown
    }

    /// Returns the fields, flattening an object into its entries if the user has named one of those entries, or if the
    /// function is inside the input, as with Porcupine.
    fn unnested(self, event: &mut Event<'_, '_>, options: &ReadOptions) -> Vec<(String, Value)> {
        let is_call = |(name, value): &(String, Value)| {
            let mut entries = value.as_object().into_iter().flatten();
            options.role_of(name) == Some(Role::Input)
                && entries.any(|(entry, _)| options.role_of(entry) == Some(Role::F))
        };
        let has_f = event.named & Field::F.bit() != 0
            || self.0.iter().any(|(name, _)| options.role_of(name) == Some(Role::F));
        let is_nested = !has_f && self.0.iter().any(is_call);
        let mut all = Vec::with_capacity(self.0.len());
        for (name, value) in self.0 {
            let is_named = |(_, own): &(Role, String)| {
                own.strip_prefix(name.as_str()).is_some_and(|rest| rest.starts_with('.'))
            };
            let is_split = options.roles.iter().any(is_named)
                || (is_nested && matches!(options.role_of(&name), Some(Role::Input | Role::Output)));
            event.fields.needs_parser |= is_split;
            match value {
                Value::Object(entries) if is_split => {
                    all.extend(entries.into_iter().map(|(entry, value)| (format!("{name}.{entry}"), value)));
                }
                value => all.push((name, value)),
            }
        }
        all
    }
}

/// The role of an entry of an input or an output, such as `Input.key`.
fn nested_role(name: &str, options: &ReadOptions) -> Option<Role> {
    let (outer, inner) = name.split_once('.')?;
    match (options.role_of(outer)?, options.role_of(inner)?) {
        (outer @ (Role::Input | Role::Output), Role::Value) => Some(outer),
        (Role::Input, inner @ (Role::F | Role::Key)) => Some(inner),
        _ => None,
    }
}

impl Event<'_, '_> {
    /// Stores a field other than the key and the value in the event. Returns the field's name if it is skipped.
    fn take_field(&mut self, (role, name, value): Found, usage: &mut Usage) -> Option<String> {
        let (fields, field) = (&mut *self.fields, role.field());
        let is_client = fields.process != Some(Process::Nemesis);
        let may_be_whole = !self.has_invocations && fields.kind != Some(Type::Invoke);
        let is_wanted = self.named & field.bit() == 0 || fields.is_whole && role == Role::End;
        if field == Field::Time && is_client && is_wanted && Stamp::of(&value).is_err() {
            usage.unread_time.get_or_insert_with(|| (name.clone(), value.clone()));
        }
        let is_taken = match role {
            Role::Start if may_be_whole && Stamp::of(&value).is_ok_and(|start| start.is_some()) => {
                (fields.is_whole, fields.needs_parser) = (is_client, true);
                fields.set(field, value).is_ok()
            }
            Role::End if fields.is_whole => Stamp::of(&value).map(|end| fields.end = end).is_ok(),
            Role::Start | Role::End => false,
            _ if self.named & field.bit() != 0 => false,
            _ => {
                let is_taken = fields.set(field, value).is_ok();
                // If the value was rejected, keep using the full parser: the next event may have an acceptable one.
                fields.needs_parser |= !is_taken;
                usage.last.extend(is_taken.then(|| (name.clone(), field)));
                is_taken
            }
        };
        if !is_taken {
            return Some(name);
        }
        self.named |= field.bit();
        usage.note(name, role, None);
        None
    }

    /// Stores the key and the value in the event. Returns the names of the fields that are skipped.
    fn take_values(&mut self, found: Vec<Found>, options: &ReadOptions, usage: &mut Usage) -> Vec<String> {
        let (fields, values) = (&mut *self.fields, &mut *self.values);
        let f = options.function_of(fields.f.as_deref().unwrap_or_default()).trim().to_ascii_lowercase();
        let is_end = fields.kind != Some(Type::Invoke);
        let returns = is_end && takes_no_argument(&f);
        let names_object = matches!(&*f, "delete" | "acquire" | "release" | "lock" | "unlock");
        if fields.is_whole && (!returns || names_object) {
            values.input = values.value.clone();
        }
        let mut skipped = Vec::new();
        for (role, name, found) in found {
            // Some recorders always write every field, with null for the unused ones.
            let is_in_place = values.value.is_null() && (returns || found.is_null());
            // In a record of a whole operation that takes an argument, `value` is the argument, so `output` is not a
            // duplicate.
            let is_only_result = role == Role::Output && (is_in_place || (fields.is_whole && !returns));
            let is_beside = self.named & role.field().bit() != 0 && !is_only_result && !options.names(&name);
            if is_beside && !usage.unrelated.contains(&name) {
                usage.unrelated.push(name.clone());
            }
            if usage.unrelated.contains(&name) {
                skipped.push(name);
                continue;
            }
            fields.needs_parser = true;
            match role {
                Role::Key => values.key = Some(found),
                Role::Input if fields.is_whole && returns => {
                    values.input = if values.key.is_some() { Value::Null } else { found };
                }
                // The completion of a read may repeat its argument, and leave out a result of null.
                Role::Input if returns => continue,
                _ if found.is_null() && !returns => continue,
                // The output of a write is only a status, so keep the written value.
                Role::Output
                    if fields.is_whole && matches!(&*f, "write" | "put" | "set" | "append" | "add") => {}
                Role::Output => values.value = found,
                _ if fields.is_whole && (!returns || names_object) => {
                    (values.input, values.value) = (found.clone(), found);
                }
                _ => values.value = found,
            }
            usage.note(name, role, Some(self.index).filter(|_| !fields.is_whole));
        }
        skipped
    }
}
