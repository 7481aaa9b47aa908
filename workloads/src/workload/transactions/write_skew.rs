//! `write-skew`: two transactions read the same two keys, and each writes a different one.
//!
//! **Promise.** Transactions are serializable. Snapshot isolation is not enough: neither transaction writes what the
//! other writes, so both commit, though each has read what the other changed. That breaks rules over several rows, such
//! as *one doctor is always on call*.
//!
//! **How.** Each transaction reads both keys of a pair and writes a unique value to one of them. All clients work on
//! the same pair until it has had its share of operations, so that transactions overlap.
//!
//! **The end.** When the cluster is healed, every written key is read again.
//!
//! **Judged by** `rw-register-serializable`: write skew is `G2-item`.

use rand::Rng as _;

use super::{mop, read, txn};
use crate::generator::from_fn;
use crate::workload::final_reads::{Shape, WrittenKeys};
use crate::workload::{Options, Workload};

/// Transactions that can cause write skew; op set `txn-register`.
pub(crate) fn write_skew(options: &Options) -> Workload {
    let (mut done, share) = (0_u64, options.ops_per_key.max(1) as u64);
    let main = from_fn(move |ctx| {
        let pair = done / share * 2;
        done += 1;
        let written = pair + ctx.rng.random_range(0..2);
        txn([read(pair), read(pair + 1), mop("w", written, done)])
    });
    let keys = WrittenKeys::new(Shape::Transactions, options).reporting_losses();
    Workload::new("write-skew", main).op_set("txn-register").covering(keys).built_in()
}
