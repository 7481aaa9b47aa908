//! `exactly-once`: hand in work, sometimes twice, and count what was done.
//!
//! **Promise.** Work that was acknowledged is done, and done once, though clients retry and messages are delivered
//! again. That takes ids by which repetitions are known, and an outbox that is written with the data it tells of.
//!
//! **How.** Clients hand in work with ids 0, 1, 2, … One in four submissions repeats one of the last ten ids, whatever
//! became of it: so does a client that got no answer. Now and then somebody reads what was done.
//!
//! **The end.** When the cluster is healed, work that is under way has three seconds to be done. Then every node is
//! read.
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

/// Ids that may be repeated.
const RECENT: u64 = 10;

/// Time for work that is under way.
const QUIET: Duration = Duration::from_secs(3);

/// Work that is repeated; op set `jobs`.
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
        .built_in()
}
