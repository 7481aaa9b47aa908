//! Exports histories and runs in the formats of other tools.

mod elle;
mod otlp;
mod perfetto;
mod porcupine;
mod registers;
mod tables;
mod zip;

use squall_history::{History, Value};

use crate::stats::operations::client_operations;

pub use elle::{Elle, elle};
pub use otlp::{Otlp, otlp};
pub use perfetto::write_perfetto;
pub use porcupine::{Porcupine, porcupine};
pub use tables::{write_csv, write_json};
pub use zip::write_zip;

/// Assigns each time interval a track, so that intervals on a track do not overlap. The input must be sorted by start.
fn tracks(stretches: impl IntoIterator<Item = (u64, u64)>) -> Vec<usize> {
    let mut ends: Vec<u64> = Vec::new();
    let place = |(start, end): (u64, u64)| {
        let free = ends.iter().position(|&last| last <= start);
        let track = free.unwrap_or(ends.len());
        if free.is_none() {
            ends.push(0);
        }
        ends[track] = end.max(start + 1);
        track
    };
    stretches.into_iter().map(place).collect()
}

/// The keys of a history in order of first appearance; empty if the history is not keyed.
pub fn keys(history: &History) -> Vec<Value> {
    let history = history.canonical();
    let keys = if history.is_keyed() { history.by_key() } else { Vec::new() };
    keys.iter().map(|(key, _)| key.to_value()).collect()
}

/// The history of a single key, with the key removed from the operations' values.
pub fn only_key(history: &History, key: &Value) -> History {
    let history = history.canonical();
    let found = history.by_key().into_iter().find(|(other, _)| other.to_value() == *key);
    history.object_of(&found.map(|(_, events)| events).unwrap_or_default(), true)
}

/// The distinct functions that clients called, sorted.
fn functions(history: &History) -> Vec<&str> {
    let mut functions: Vec<&str> = client_operations(history).map(|span| span.begun.f()).collect();
    functions.sort_unstable();
    functions.dedup();
    functions
}

#[cfg(test)]
mod tests;
