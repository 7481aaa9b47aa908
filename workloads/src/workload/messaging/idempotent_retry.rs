//! `idempotent-retry`: hand work in again and again until somebody says that it has come.
//!
//! **Promise.** A client that got no answer may ask again, at any node, and the work is done once. Since it asks until
//! it is answered, nothing stays unknown: each piece of work that was answered is done, and each is done once at most.
//!
//! **How.** Each client hands in work of its own. If it is refused or hears nothing, it sends the same id again, after
//! an unknown outcome to the next node. Now and then somebody reads what was done. The workload `exactly-once` repeats
//! work that was answered, too.
//!
//! **The end.** When the cluster is healed, work that is under way has three seconds to be done. Then every node is
//! read.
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

/// Time until a client that was refused asks again.
const RETRY_NS: u64 = 20_000_000;

/// Time for work that is under way.
const QUIET: Duration = Duration::from_secs(3);

/// A client that does not give up.
#[derive(Clone, Debug, Default)]
struct Stubborn {
    /// Ids that were given out, to all clients.
    ids: Arc<AtomicU64>,
    /// What it hands in until it is answered.
    id: Option<u64>,
    not_before_ns: u64,
}

impl Generator for Stubborn {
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

/// Work that is handed in until it is answered; op set `jobs`.
pub fn idempotent_retry(options: &Options) -> Workload {
    let read = forever(Op::new("read")).stagger(READ_INTERVAL);
    Workload::new("idempotent-retry", any([Stubborn::default().each_thread().boxed(), read.boxed()]))
        .op_set("jobs")
        .finally(sleep(QUIET).then(last(options, Op::new("read"))))
        .built_in()
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::client::AtomClient;
    use crate::workload::testing::{simulate, test_options};

    #[test]
    fn work_is_handed_in_until_it_is_answered_and_then_no_more() {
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
