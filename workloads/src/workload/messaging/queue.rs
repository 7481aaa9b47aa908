//! `queue` and `queue-fifo`: enqueue and dequeue elements.
//!
//! **Promise.** Every acknowledged element is dequeued: at least once and in any order (`queue`), or exactly once and
//! in the order in which it was enqueued (`queue-fifo`).
//!
//! **How.** Half of the operations enqueue 0, 1, 2, …, and half dequeue. So the queue is often short or empty, which is
//! where bugs are likely.
//!
//! **The end.** After the cluster is healed, two threads per node dequeue until the queue is empty. While an element
//! is missing they do so again, because it may be redelivered. It counts as lost at the run's deadline.
//!
//! **An indeterminate dequeue** may have removed an element. Clients of `queue` avoid that: they receive an element and
//! then acknowledge it. If nothing was received, the operation counts as failed, because the element will be
//! redelivered. In a FIFO queue a redelivery would be out of order, so there an indeterminate dequeue may have taken
//! the next element.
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
pub(crate) fn queue_fifo(options: &Options) -> Workload {
    workload("queue-fifo", options).built_in()
}

fn workload(name: &str, options: &Options) -> Workload {
    let dequeue = Op::new("dequeue");
    let (drain, options) = (UntilEmpty::new(dequeue.clone(), Value::is_null), options.clone());
    Workload::new(name, mix([counting("enqueue").boxed(), forever(dequeue).boxed()]))
        .repeating(move || drain.clone().each_thread().on_threads(options.final_readers()))
}
