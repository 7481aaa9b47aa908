//! `long-fork`: check whether two readers see two writes in opposite orders.
//!
//! **Promise.** All clients see writes in the same order. Snapshot isolation guarantees this. Parallel snapshot
//! isolation does not, because its replicas apply non-conflicting transactions in arrival order.
//!
//! **How.** Keys come in pairs, and each is written once. A third of the operations write the next key; the others read
//! both keys of a recent pair in one transaction. If one reader has the first key without the second and another the
//! second without the first, no order of the two writes explains both.
//!
//! **The end.** When the cluster is healed, every written key is read again.
//!
//! **Judged by** `long-fork`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rand::Rng as _;
use rand::seq::SliceRandom as _;

use super::{mop, read, txn};
use crate::generator::{GeneratorExt as _, from_fn, mix_weighted};
use crate::workload::final_reads::{Shape, WrittenKeys};
use crate::workload::{Options, Workload};

/// The number of keys that are read together.
const GROUP: u64 = 2;

/// The number of groups that are still read: the one being written and those just before it.
const RECENT: u64 = 3;

/// Writes of fresh keys and reads of pairs; op set `txn-register`.
pub fn long_fork(options: &Options) -> Workload {
    let next = Arc::new(AtomicU64::new(0));
    let last = next.clone();
    let write = from_fn(move |_| txn([mop("w", next.fetch_add(1, Ordering::Relaxed), 1)]));
    let read_group = from_fn(move |ctx| {
        let newest = last.load(Ordering::Relaxed) / GROUP;
        let group = newest.saturating_sub(ctx.rng.random_range(0..RECENT));
        let mut keys: Vec<u64> = (group * GROUP..(group + 1) * GROUP).collect();
        keys.shuffle(ctx.rng);
        txn(keys.into_iter().map(read))
    });
    Workload::new("long-fork", mix_weighted([(1, write.boxed()), (2, read_group.boxed())]))
        .op_set("txn-register")
        .covering(WrittenKeys::new(Shape::Transactions, options).reporting_losses())
        .built_in()
}
