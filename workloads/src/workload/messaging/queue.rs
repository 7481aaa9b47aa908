//! `queue` and `queue-fifo`: put elements in and take them out.
//!
//! **Promise.** What was acknowledged comes out: at least once and in any order (`queue`), or once and in the order in
//! which it went in (`queue-fifo`).
//!
//! **How.** Half of the operations enqueue 0, 1, 2, …, half dequeue, so that the queue is now short and now empty,
//! where mistakes are likely.
//!
//! **The end.** When the cluster is healed, two threads for each node dequeue until nothing comes out: only then is an
//! element that is missing lost.
//!
//! **A dequeue without an answer** may have taken an element along. Clients of `queue` avoid that: they receive an
//! element and then acknowledge it, and where nothing was received the operation failed, for the element comes again.
//! In a FIFO queue it would come too late, so there an unknown dequeue is one that may have taken the next element.
//!
//! **Judged by** `total-queue`, and `linearizable-queue` for `queue-fifo`.

use squall_checkers::{Op, Value};

use crate::generator::{GeneratorExt as _, forever, mix};
use crate::workload::parts::{UntilEmpty, counting};
use crate::workload::{Options, Workload};

/// A queue that loses nothing; op set `queue`.
pub fn queue(options: &Options) -> Workload {
    workload("queue", options).built_in()
}

/// A queue that is linearizable, first in, first out; op set `queue-fifo`.
pub fn queue_fifo(options: &Options) -> Workload {
    workload("queue-fifo", options).built_in()
}

fn workload(name: &str, options: &Options) -> Workload {
    let dequeue = Op::new("dequeue");
    let drain = UntilEmpty::new(dequeue.clone(), Value::is_null).each_thread();
    Workload::new(name, mix([counting("enqueue").boxed(), forever(dequeue).boxed()]))
        .finally(drain.on_threads(options.final_readers()))
}
