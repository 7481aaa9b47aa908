//! `exactly-once`: submit jobs, sometimes twice, and count how often each one ran.
//!
//! **Promise.** An acknowledged job runs exactly once, even though clients retry and messages are redelivered. That
//! requires deduplication by id, and an outbox that is written atomically with the data that it describes.
//!
//! **How.** Clients submit jobs with ids 0, 1, 2, … One in four submissions repeats one of the last ten ids regardless
//! of its outcome, like a client that got no response. Occasionally a client reads the finished jobs.
//!
//! **The end.** After the cluster is healed, pending jobs get three seconds to finish. Then every node is read, and
//! read again until no job is missing or the run's deadline has passed.
//!
//! **Judged by** `exactly-once`.

use std::time::Duration;

use rand::Rng as _;
use squall_checkers::Op;

use crate::generator::{GeneratorExt as _, any, forever, from_fn, sleep};
use crate::workload::parts::last;
use crate::workload::{Options, Workload};

/// Mean time between reads.
const READ_INTERVAL: Duration = Duration::from_secs(1);

/// The number of recent ids that may be repeated.
const RECENT: u64 = 10;

/// The time that pending jobs get to finish.
const QUIET: Duration = Duration::from_secs(3);

/// Job submissions, some of them repeated; op set `jobs`.
pub fn exactly_once(options: &Options) -> Workload {
    let mut next = 0_u64;
    let submit = from_fn(move |ctx| {
        if next > 0 && ctx.rng.random_ratio(1, 4) {
            let back = ctx.rng.random_range(1..=RECENT.min(next));
            return Op::new("submit").value(next - back);
        }
        next += 1;
        Op::new("submit").value(next - 1)
    });
    let read = forever(Op::new("read")).stagger(READ_INTERVAL);
    Workload::new("exactly-once", any([submit.boxed(), read.boxed()]))
        .op_set("jobs")
        .finally(sleep(QUIET).then(last(options, Op::new("read"))))
        .rereading(options)
        .built_in()
}
