//! `lock`: take a lock, write to what it guards, give it back.
//!
//! **Promise.** Nothing is written under a lock that somebody else has got since. A lock that expires cannot keep two
//! clients from holding it, since one may sleep through its end. So each acquisition returns a *fencing token*, a
//! number above all earlier ones, and the store refuses writes with an old one (Kleppmann, *How to do distributed
//! locking*, 2016).
//!
//! **How.** Each client acquires the lock, writes with its token a few times and releases it, over and over, and asks
//! again a tenth of a second after it was refused. Paused nodes and
//! clocks that jump make leases end while their holders go on.
//!
//! **Judged by** `fencing`, by its tokens alone.

use rand::Rng as _;
use squall_checkers::{Op, Type, Value};

use crate::generator::{Context, GeneratorExt as _};
use crate::workload::{Options, Workload};
use crate::{Generator, Next};

/// The most writes under one acquisition.
const WRITES_MAX: u32 = 10;

/// Time until a client that was refused asks again.
const RETRY_NS: u64 = 100_000_000;

/// A client of the lock.
#[derive(Clone, Debug, Default)]
struct Holder {
    /// Its token, and the writes that it still makes with it.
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
            // Whoever is refused, or does not know, begins again.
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
