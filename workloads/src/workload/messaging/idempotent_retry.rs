//! `idempotent-retry`: retry each job submission until it is acknowledged.
//!
//! **Promise.** A client that got no response may retry at any node, and the job still runs only once. Since clients
//! retry until they succeed, no outcome stays unknown: every acknowledged job runs, and no job runs twice.
//!
//! **How.** Each client submits its own jobs. After a failure or a time-out it sends the same id again; after an
//! indeterminate outcome it does so at the next node. Occasionally a client reads the finished jobs. The workload
//! `exactly-once` differs in that it also repeats acknowledged jobs.
//!
//! **The end.** After the cluster is healed, pending jobs get three seconds to finish. Then every node is read.
//!
//! **Judged by** `exactly-once`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use squall_checkers::{Op, Type};

use crate::generator::{Context, GeneratorExt as _, any, forever, sleep};
use crate::workload::parts::last;
use crate::workload::{Options, Workload};
use crate::{Generator, Next};

/// Mean time between reads.
const READ_INTERVAL: Duration = Duration::from_secs(1);

/// The delay before a client retries after a failure.
const RETRY_NS: u64 = 20_000_000;

/// The time that pending jobs get to finish.
const QUIET: Duration = Duration::from_secs(3);

/// A client that does not give up.
#[derive(Clone, Debug, Default)]
struct RetryingClient {
    /// The next job id, shared by all clients.
    ids: Arc<AtomicU64>,
    /// The job that this client retries until it is acknowledged.
    id: Option<u64>,
    not_before_ns: u64,
}

impl Generator for RetryingClient {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        if ctx.time_ns < self.not_before_ns {
            return Next::Pending(Some(self.not_before_ns));
        }
        let id = *self.id.get_or_insert_with(|| self.ids.fetch_add(1, Ordering::Relaxed));
        ctx.fill(Op::new("submit").value(id)).map_or(Next::Pending(None), Next::Op)
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        match event.kind {
            _ if event.f != "submit" => {}
            Type::Invoke | Type::Info => {}
            Type::Ok => self.id = None,
            Type::Fail => self.not_before_ns = ctx.time_ns + RETRY_NS,
        }
    }
}

/// Jobs that clients retry and that must run exactly once; op set `jobs`.
pub(crate) fn idempotent_retry(options: &Options) -> Workload {
    let read = forever(Op::new("read")).stagger(READ_INTERVAL);
    Workload::new("idempotent-retry", any([RetryingClient::default().each_thread().boxed(), read.boxed()]))
        .op_set("jobs")
        .finally(sleep(QUIET).then(last(options, Op::new("read"))))
        .rereading(options)
        .built_in()
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::client::AtomClient;
    use crate::workload::testing::{simulate, test_options};

    #[test]
    fn a_job_is_retried_until_it_is_answered_and_then_no_more() {
        let options = test_options(5, 3, 100);
        let store = AtomClient::new().serving("jobs");
        let (schedule, _) = simulate(&options, idempotent_retry(&options), &store, 100.0, 2000);
        let mut ends: BTreeMap<u64, Vec<Type>> = BTreeMap::new();
        for event in schedule.events.iter().filter(|event| event.f == "submit" && event.kind != Type::Invoke)
        {
            ends.entry(event.value.as_u64().unwrap()).or_default().push(event.kind);
        }
        let tries: BTreeSet<usize> = ends.values().map(Vec::len).collect();
        assert!(tries.contains(&2), "some were repeated: {tries:?}");
        for (id, ends) in ends {
            let answered = ends.iter().position(|end| *end == Type::Ok).unwrap_or(ends.len() - 1);
            assert_eq!(answered, ends.len() - 1, "{id}: {ends:?}");
        }
    }
}
