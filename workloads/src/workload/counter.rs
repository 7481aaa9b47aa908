//! `counter`: add to a number and read it.
//!
//! **Promise.** Every acknowledged addition counts, once, and every read shows those that ended before it began.
//!
//! **How.** Half of the operations add 1 to 5, half read. Where the client knows `counter-negative`, additions may be
//! below 0 too: a counter that goes up and down needs more than one that only grows (a PN-counter is two of them).
//! Additions commute, so judging takes one pass: each read must lie between what surely was and what may have been
//! added by then. So a lost update, a retry that counts twice and a stale replica show, whatever the order.
//!
//! **The end.** When the cluster is healed, every node is read.
//!
//! **Judged by** `counter`.

use rand::Rng as _;
use squall_checkers::Op;

use super::parts::last;
use super::{Options, Workload};
use crate::generator::{GeneratorExt as _, forever, from_fn, mix};

/// The most that one operation adds or subtracts.
const MOST: i64 = 5;

/// Additions and reads; op set `counter`.
pub fn counter(options: &Options) -> Workload {
    workload(options, 1)
}

/// The same with subtractions; op set `counter-negative`.
pub fn counter_with_negative(options: &Options) -> Workload {
    workload(options, -MOST).op_set("counter-negative")
}

fn workload(options: &Options, least: i64) -> Workload {
    let add = from_fn(move |ctx| Op::new("add").value(ctx.rng.random_range(least..=MOST)));
    Workload::new("counter", mix([add.boxed(), forever(Op::new("read")).boxed()]))
        .finally(last(options, Op::new("read")))
        .built_in()
}
