//! Helpers for the JSON values that hold a compose project.

use std::path::{Component, Path, PathBuf};

use anyhow::Result;
use serde_json::{Map, Value};

/// Converts a scalar to a string.
pub(in super::super) fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

/// The items of a list. A single value counts as a list of one.
pub(in super::super) fn items(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        Value::Null => &[],
        item => std::slice::from_ref(item),
    }
}

/// The strings of a list.
pub(super) fn texts(value: &Value) -> impl Iterator<Item = &str> {
    items(value).iter().filter_map(Value::as_str)
}

/// The entries of a mapping. Any other value has none.
pub(super) fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// Takes a mapping apart. Any other value has no entries.
pub(in super::super) fn into_map(value: Value) -> Map<String, Value> {
    if let Value::Object(entries) = value { entries } else { Map::new() }
}

/// Permissions, given as a number or as octal digits.
pub(in super::super) fn permissions(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| u64::from_str_radix(value.as_str()?.trim_start_matches("0o"), 8).ok())
}

/// Removes a key from a mapping, and returns its value or null.
pub(super) fn remove(value: &mut Value, key: &str) -> Value {
    value.as_object_mut().and_then(|map| map.remove(key)).unwrap_or_default()
}

/// Sets a key of a mapping unless it has a value. Null becomes a mapping.
pub(super) fn set_default(value: &mut Value, key: &str, default: impl Into<Value>) {
    if value.is_null() {
        *value = Map::new().into();
    }
    if value.is_object() && value[key].is_null() {
        value[key] = default.into();
    }
}

/// Calls `action` on each value, other than null, at a path such as `volumes.*.target`. A `*` stands for every entry of
/// a mapping or a list. Errors name the keys on the path.
pub(super) fn visit(
    value: &mut Value,
    path: &str,
    action: &mut dyn FnMut(&mut Value) -> Result<()>,
) -> Result<()> {
    let (step, rest) = path.split_once('.').unwrap_or((path, ""));
    let mut enter =
        |key: &str, value: &mut Value| visit(value, rest, action).map_err(|it| it.context(key.to_owned()));
    match (step, value) {
        (_, Value::Null) => Ok(()),
        ("", value) => action(value),
        ("*", Value::Array(items)) => items.iter_mut().try_for_each(|item| visit(item, rest, action)),
        ("*", Value::Object(map)) => map.iter_mut().try_for_each(|(key, value)| enter(key, value)),
        (key, value) => value.get_mut(key).map_or(Ok(()), |value| enter(key, value)),
    }
}

/// Resolves `~`, `.` and `..` in a path relative to `folder`, without following links.
pub(super) fn absolute(folder: &Path, path: &str) -> PathBuf {
    let joined = match path.strip_prefix('~').zip(std::env::home_dir()) {
        Some((rest, home)) => home.join(rest.trim_start_matches('/')),
        None => folder.join(path),
    };
    let mut resolved = PathBuf::new();
    for component in joined.components() {
        match component {
            Component::ParentDir => drop(resolved.pop()),
            other => resolved.push(other),
        }
    }
    resolved
}
