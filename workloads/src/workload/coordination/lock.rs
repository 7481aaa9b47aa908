//! `lock`: acquire a lock, write to the resource that it guards, and release it.
//!
//! **Promise.** A client cannot write under a lock that another client has since acquired. A lock that expires cannot
//! prevent two clients from holding it, since one may be paused past the expiry. So each acquisition returns a *fencing
//! token*, a number greater than all earlier ones, and the store rejects writes with a stale token (Kleppmann, *How to
//! do distributed locking*, 2016).
//!
//! **How.** Each client repeatedly acquires the lock, writes with its token a few times, and releases it. After a
//! failure it retries in a tenth of a second. Paused nodes and clock jumps make leases expire while their holders
//! continue.
//!
//! **Judged by** `fencing`, by its tokens alone.

use rand::Rng as _;
use squall_checkers::{Op, Type, Value};

use crate::generator::{Context, GeneratorExt as _};
use crate::workload::{Options, Workload};
use crate::{Generator, Next};

/// The maximum number of writes per acquisition.
const WRITES_MAX: u32 = 10;

/// The delay before a client retries after a failure.
const RETRY_NS: u64 = 100_000_000;

/// A client of the lock.
#[derive(Clone, Debug, Default)]
struct Holder {
    /// The client's token, and the number of writes that it will still make with it.
    held: Option<(Value, u32)>,
    not_before_ns: u64,
}

impl Generator for Holder {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        let op = match &self.held {
            None if ctx.time_ns < self.not_before_ns => return Next::Pending(Some(self.not_before_ns)),
            None => Op::new("acquire"),
            Some((token, 0)) => Op::new("release").value(token.clone()),
            Some((token, _)) => Op::new("write").value(token.clone()),
        };
        ctx.fill(op).map_or(Next::Pending(None), Next::Op)
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        match (event.kind, &*event.f) {
            (Type::Invoke, _) => {}
            (Type::Ok, "acquire") => {
                self.held = Some((event.value.clone(), ctx.rng.random_range(1..=WRITES_MAX)));
            }
            (Type::Ok, "write") => self.held.iter_mut().for_each(|(_, left)| *left -= 1),
            // After a release, a failure or an indeterminate outcome, start again with an acquire.
            (kind, f) => {
                self.held = None;
                if (kind, f) != (Type::Ok, "release") {
                    self.not_before_ns = ctx.time_ns + RETRY_NS;
                }
            }
        }
    }
}

/// Acquisitions, writes with their tokens, and releases; op set `lock`.
pub fn lock(_: &Options) -> Workload {
    Workload::new("lock", Holder::default().each_thread()).built_in()
}
