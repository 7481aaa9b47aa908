//! `monotonic`: increment a number, and check that no read sees it decrease.
//!
//! **Promise.** Once a client has seen a value, neither it nor any client that asks later sees a lower one.
//!
//! **How.** A third of the operations add 1 and return the sum; the others read. A partitioned node that still answers,
//! or a node that lost its last writes in a restart, returns an outdated number.
//!
//! **The end.** When the cluster is healed, every node is read.
//!
//! **Judged by** `monotonic`.

use squall_checkers::Op;

use super::parts::last;
use super::{Options, Workload};
use crate::generator::{forever, mix_weighted};

/// Increments and reads; op set `monotonic`.
pub fn monotonic(options: &Options) -> Workload {
    let main = mix_weighted([(1, forever(Op::new("inc"))), (2, forever(Op::new("read")))]);
    Workload::new("monotonic", main).finally(last(options, Op::new("read"))).built_in()
}
