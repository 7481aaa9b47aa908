//! `election`: ask every node for the current leader.
//!
//! **Promise.** No term has two leaders. A deposed leader may not know that it was replaced, but it then leads an older
//! term.
//!
//! **How.** Every client asks its node for the leader and the term. Two answers for the same term must agree, whenever
//! they were given, so it is enough to observe each of two leaders once.
//!
//! **Judged by** `election`.

use squall_checkers::Op;

use crate::generator::forever;
use crate::workload::{Options, Workload};

/// Queries for the current leader; op set `leader`.
pub fn election(_: &Options) -> Workload {
    Workload::new("election", forever(Op::new("read"))).op_set("leader").built_in()
}
