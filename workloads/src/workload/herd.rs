//! `herd`: many read one cached value, and all come back when its copy has expired.
//!
//! **Promise.** A value that takes time to compute is not computed more often than its copies grow old: who comes while
//! it is computed waits for that result. Without this, all who find the copy expired compute it at the same time, and
//! what they load with that is just what the cache should have spared (a *thundering herd*, or cache stampede).
//!
//! **How.** Every client reads the value as often as it can.
//!
//! **Judged by** `herd`: each read says how often the value was computed so far.

use squall_checkers::Op;

use super::{Options, Workload};
use crate::generator::forever;

/// Reads of one cached value; op set `cached`.
pub fn herd(_: &Options) -> Workload {
    Workload::new("herd", forever(Op::new("read"))).op_set("cached").built_in()
}
