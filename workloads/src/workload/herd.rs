//! `herd`: many clients read one cached value, and all miss the cache when it expires.
//!
//! **Promise.** An expensive value is not computed more often than its cache entry expires: a request that arrives
//! during the computation waits for that result. Otherwise all clients that find the entry expired compute the value at
//! once, and overload the backend that the cache should protect (a *thundering herd*, or cache stampede).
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
