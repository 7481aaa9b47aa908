//! `lock` for clients without fencing tokens: acquire a lock, hold it for a while, and release it.
//!
//! **Promise.** No other client acquires the lock until its holder releases it.
//!
//! **How.** Each client repeatedly acquires and releases the lock, and retries half a second after a failure. One time
//! in ten it holds the lock for up to ten seconds, which is long enough for a cluster to time out a paused or
//! partitioned node and that node's clients.
//!
//! **Judged by** `fencing`, which checks for overlapping holders if there are no tokens.

use rand::Rng as _;
use squall_checkers::{Op, Type};

use crate::generator::{Context, GeneratorExt as _};
use crate::workload::{Options, Workload};
use crate::{Generator, Next};

/// The maximum duration of a short hold and of a long hold.
const HELD_NS: [u64; 2] = [100_000_000, 10_000_000_000];

/// The delay before a client retries after a failure.
const RETRY_NS: u64 = 500_000_000;

/// A client of the lock.
#[derive(Clone, Debug, Default)]
struct Holder {
    holds: bool,
    not_before_ns: u64,
}

impl Generator for Holder {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        if ctx.time_ns < self.not_before_ns {
            return Next::Pending(Some(self.not_before_ns));
        }
        let op = Op::new(if self.holds { "release" } else { "acquire" });
        ctx.fill(op).map_or(Next::Pending(None), Next::Op)
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        if event.kind == Type::Invoke {
            return;
        }
        self.holds = (event.kind, &*event.f) == (Type::Ok, "acquire");
        let wait_ns = if self.holds {
            let longest = HELD_NS[usize::from(ctx.rng.random_ratio(1, 10))];
            ctx.rng.random_range(0..longest)
        } else {
            RETRY_NS
        };
        self.not_before_ns = ctx.time_ns + wait_ns;
    }
}

/// Acquisitions and releases of a lock without tokens; op set `mutex`.
pub fn mutex(_: &Options) -> Workload {
    Workload::new("lock", Holder::default().each_thread()).op_set("mutex").built_in()
}
