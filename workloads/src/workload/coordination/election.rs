//! `election`: ask every node who leads.
//!
//! **Promise.** No term has two leaders. An old leader may not know that it was replaced: then it is the leader of an
//! older term.
//!
//! **How.** Every client asks its node for the leader that it knows, and the term. Two answers of one term must agree,
//! whenever they were given: so it is enough that each of two leaders was seen once.
//!
//! **Judged by** `election`.

use squall_checkers::Op;

use crate::generator::forever;
use crate::workload::{Options, Workload};

/// Questions for the leader; op set `leader`.
pub fn election(_: &Options) -> Workload {
    Workload::new("election", forever(Op::new("read"))).op_set("leader").built_in()
}
