//! `counter`: add to a number and read it.
//!
//! **Promise.** Every acknowledged addition counts exactly once, and every read includes the additions that completed
//! before it began.
//!
//! **How.** Half of the operations add 1 to 5, and half read. If the client supports `counter-negative`, additions may
//! also be negative, which is harder to implement (a PN-counter is two grow-only counters). Additions commute, so the
//! check takes one pass: each read must be between the sum that was certainly added and the sum that may have been
//! added by then. This detects lost updates, retries that count twice and stale replicas, in any order.
//!
//! **The end.** When the cluster is healed, every node is read.
//!
//! **Judged by** `counter`.

use rand::Rng as _;
use squall_checkers::Op;

use super::parts::last;
use super::{Options, Workload};
use crate::generator::{GeneratorExt as _, forever, from_fn, mix};

/// The largest amount that one operation adds or subtracts.
const MOST: i64 = 5;

/// Additions and reads; op set `counter`.
pub fn counter(options: &Options) -> Workload {
    workload(options, 1)
}

/// Like [`counter()`], with subtractions; op set `counter-negative`.
pub(crate) fn counter_with_negative(options: &Options) -> Workload {
    workload(options, -MOST).op_set("counter-negative")
}

fn workload(options: &Options, least: i64) -> Workload {
    let add = from_fn(move |ctx| Op::new("add").value(ctx.rng.random_range(least..=MOST)));
    Workload::new("counter", mix([add.boxed(), forever(Op::new("read")).boxed()]))
        .finally(last(options, Op::new("read")))
        .rereading(options)
        .built_in()
}
