//! Tests of the search engines and witnesses against brute force, and of the engines against each other.

mod brute;
mod generate;
mod kinds;
mod maps;
mod oracle;
mod small;
mod unique;
mod witnesses;

use super::problem::{Draft, NEVER, Problem};
use crate::model::Model;

/// An operation with its invocation and completion times, which play the role of event indices.
#[derive(Clone, Debug)]
struct Timed<O> {
    op: O,
    invoke: u32,
    /// The completion time, or [`NEVER`].
    complete: u32,
}

fn problem<'m, M: Model>(model: &'m M, raw: &[Timed<M::Op>]) -> Problem<'m> {
    let mut draft = Draft::default();
    for Timed { op, invoke, complete } in raw.iter().cloned() {
        draft.push(op, invoke, complete);
    }
    Problem::new(model, draft)
}
