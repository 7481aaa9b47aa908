//! `lock` for clients without fencing tokens: take a lock, hold it for a while, give it back.
//!
//! **Promise.** A client has the lock until it gives it back: no other gets it before.
//!
//! **How.** Each client acquires the lock and releases it, over and over, and asks again half a second after it was
//! refused. One time in ten it holds the lock for up to ten seconds: long enough for a cluster to give up on a node
//! that is paused or cut off, and on its clients.
//!
//! **Judged by** `fencing`, which looks for two holders where there are no tokens.

use rand::Rng as _;
use squall_checkers::{Op, Type};

use crate::generator::{Context, GeneratorExt as _};
use crate::workload::{Options, Workload};
use crate::{Generator, Next};

/// The longest time for which a client holds the lock, when it does so briefly and otherwise.
const HELD_NS: [u64; 2] = [100_000_000, 10_000_000_000];

/// Time until a client that was refused asks again.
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
