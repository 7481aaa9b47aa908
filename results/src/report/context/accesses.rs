//! The keys that an operation reads and changes.

use serde_json::Value;

use crate::report::ops::split;
use crate::report::words::steps;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Read,
    /// Adds an element to a set or a list.
    Add,
    Remove,
    /// Replaces the value.
    Write,
    Other,
}

pub(super) struct Access<'a> {
    pub(super) kind: Kind,
    /// `None` if the history has only one object.
    pub(super) key: Option<&'a Value>,
    /// The value that was read, added, removed or written.
    pub(super) value: &'a Value,
}

/// The accesses in the value of an event. `keyed` says whether values of its history are `[key, value]`.
pub(super) fn accesses<'a>(f: &str, value: &'a Value, keyed: bool) -> Vec<Access<'a>> {
    let (key, value) =
        split(value).filter(|_| keyed).map_or((None, value), |(key, value)| (Some(key), value));
    match steps(value).filter(|_| f != "read") {
        Some(steps) => steps.iter().map(|step| access(step.f, step.key.or(key), step.value)).collect(),
        None => vec![access(f, key, value)],
    }
}

fn access<'a>(f: &str, key: Option<&'a Value>, value: &'a Value) -> Access<'a> {
    let (kind, value) = match f {
        "r" | "read" | "get" => (Kind::Read, value),
        "add" | "append" | "broadcast" | "submit" => (Kind::Add, value),
        "remove" => (Kind::Remove, value),
        "w" | "write" | "put" | "delete" => (Kind::Write, value),
        "cas" => (Kind::Write, &value[1]),
        _ => (Kind::Other, value),
    };
    Access { kind, key, value }
}
