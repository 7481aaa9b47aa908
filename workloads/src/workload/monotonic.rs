//! `monotonic`: a number that only grows, and readers who never see it shrink.
//!
//! **Promise.** Who has seen a value never sees a lower one later, and neither does anybody who asks after that.
//!
//! **How.** A third of the operations add 1 and return the sum, the others read. A node that was cut off and still
//! answers, or one that lost its last writes in a restart, shows a number that was passed already.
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
