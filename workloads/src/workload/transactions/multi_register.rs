//! `multi-register`: write several registers at once, and read them all at once.
//!
//! **Promise.** A transaction over several keys is one atomic step, in the order of real time. A store that is
//! linearizable for each key alone, or that spreads keys over shards without a common order, does not keep it.
//!
//! **How.** Keys come in groups of three. Half of the transactions write some of a group, half read all of it. After
//! its share of operations a group makes way for a fresh one.
//!
//! **Judged by** `rw-register`, which decides the same as a search over the orders of a single object and takes long
//! histories.

use rand::Rng as _;

use super::{mop, read, txn};
use crate::generator::from_fn;
use crate::workload::{Options, Workload};

/// Registers that are used together.
const GROUP: u64 = 3;

/// Reads and writes of whole groups; op set `txn-register`.
pub fn multi_register(options: &Options) -> Workload {
    let (mut done, share) = (0_u64, options.ops_per_key.max(1) as u64);
    let main = from_fn(move |ctx| {
        let first = done / share * GROUP;
        done += 1;
        let keys = first..first + GROUP;
        if ctx.rng.random_bool(0.5) {
            return txn(keys.map(read));
        }
        let some = ctx.rng.random_range(1..1_u64 << GROUP);
        txn(keys.filter(|key| some & 1 << (key - first) != 0).map(|key| mop("w", key, done)))
    });
    Workload::new("multi-register", main).op_set("txn-register").built_in()
}
