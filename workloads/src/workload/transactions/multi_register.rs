//! `multi-register`: write several registers at once, and read them all at once.
//!
//! **Promise.** A transaction over several keys is one atomic step, in real-time order. This does not hold for a store
//! that is only linearizable per key, or that spreads keys over shards without a common order.
//!
//! **How.** Keys come in groups of three. Half of the transactions write some keys of a group, and half read all of
//! them. After its share of operations a group is replaced by a new one.
//!
//! **The end.** When the cluster is healed, every written key is read again.
//!
//! **Judged by** `rw-register`, which gives the same result as a linearizability search on the group as a single
//! object, but scales to long histories.

use rand::Rng as _;

use super::{mop, read, txn};
use crate::generator::from_fn;
use crate::workload::final_reads::{Shape, WrittenKeys};
use crate::workload::{Options, Workload};

/// The number of registers in a group.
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
    let keys = WrittenKeys::new(Shape::Transactions, options);
    Workload::new("multi-register", main).op_set("txn-register").covering(keys).built_in()
}
