//! `watch`: change a value, and watch it change.
//!
//! **Promise.** Every watcher sees every change exactly once and in the same order, even across restarts and
//! reconnections. Caches and controllers rely on this.
//!
//! **How.** Clients write 0, 1, 2, … to one value. About five times a second a client asks for the changes since its
//! last request. A client stays at its node, because it holds the record of what it has seen. After an indeterminate
//! operation it is replaced by a new client, which starts from the first change.
//!
//! **The end.** After the cluster is healed, every client watches until it gets no more changes, so that a missing
//! change is known to be lost rather than late.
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
