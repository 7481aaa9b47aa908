//! `unique-ids`: generate ids and check for duplicates.
//!
//! **Promise.** No id is issued twice by any node, even across restarts and clock jumps.
//!
//! **How.** Every client asks for ids. There is nothing to wait for at the end.
//!
//! **Judged by** `unique-ids`.

use squall_checkers::Op;

use crate::generator::forever;
use crate::workload::{Options, Workload};

/// Requests for ids; op set `unique-ids`.
pub fn unique_ids(_: &Options) -> Workload {
    Workload::new("unique-ids", forever(Op::new("generate"))).built_in()
}
