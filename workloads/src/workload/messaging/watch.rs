//! `watch`: change a value, and watch it change.
//!
//! **Promise.** Everybody who watches sees every change, once, in one order, also through restarts and reconnections.
//! Caches and controllers are built on it.
//!
//! **How.** Clients write 0, 1, 2, … to one value. About five times a second somebody asks for the changes since it
//! last asked. A client stays at its node, since it alone knows what it has seen; one whose outcome is unknown is
//! replaced by one that begins with the first change.
//!
//! **The end.** When the cluster is healed, every client watches until nothing comes, so that a change that is then
//! missing is lost and not late.
//!
//! **Judged by** `watch`.

use std::time::Duration;

use squall_checkers::{Op, Value};

use crate::generator::{GeneratorExt as _, any, forever};
use crate::workload::parts::{UntilEmpty, counting};
use crate::workload::{Options, Workload};

/// Mean time between watches.
const INTERVAL: Duration = Duration::from_millis(200);

/// Writes of one value and watchers of it; op set `watch`.
pub fn watch(_: &Options) -> Workload {
    let watch = Op::new("watch");
    let is_empty = |changes: &Value| changes.as_array().is_none_or(Vec::is_empty);
    let last = UntilEmpty::new(watch.clone(), is_empty);
    let main = any([counting("write").boxed(), forever(watch).stagger(INTERVAL).boxed()]);
    Workload::new("watch", main).finally(last.each_thread()).built_in()
}
