//! `overload`: more load than the system can take, then little, again and again.
//!
//! **Promise.** A system that is asked too much refuses what it cannot do, and when the load is gone it serves as
//! before. Systems that do not come back (Bronson et al., *Metastable Failures in Distributed Systems*, HotOS 2021)
//! have lost something on the way: places in a queue or a pool of connections that nobody gives back, or their time,
//! with which they serve clients that have long gone.
//!
//! **How.** For two seconds clients read and write as often as they can and `--rate` allows. Then, for one second, they
//! ask fifty times together.
//!
//! **The end.** When the cluster is healed, three seconds of little load, which must be answered.
//!
//! **Judged by** `linearizable` (what was refused had no effect), and by `answered`.

use std::time::Duration;

use serde_json::json;
use squall_checkers::Op;

use super::causal::registers;
use super::{Options, Workload};
use crate::generator::{Context, GeneratorExt as _};
use crate::{Generator, Next};

/// How long there is much load, and then little.
const SURGE_NS: u64 = 2_000_000_000;
const CALM_NS: u64 = 1_000_000_000;

/// Time between two operations while there is little load.
const PAUSE: Duration = Duration::from_millis(20);

/// Little load at the end.
const END: Duration = Duration::from_secs(3);

/// Keys in use at a time.
const KEYS: u64 = 50;

/// Lets all operations through, and then few.
#[derive(Clone, Debug)]
struct Surges<G> {
    ops: G,
    due_ns: u64,
}

impl<G: Generator> Generator for Surges<G> {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        let is_calm = ctx.time_ns % (SURGE_NS + CALM_NS) >= SURGE_NS;
        if is_calm && ctx.time_ns < self.due_ns {
            return Next::Pending(Some(self.due_ns));
        }
        let next = self.ops.next(ctx);
        if matches!(next, Next::Op(_)) {
            self.due_ns = ctx.time_ns + PAUSE.as_nanos() as u64;
        }
        next
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        self.ops.update(ctx, event);
    }
}

/// Reads and writes in surges; op set `register`.
pub fn overload(options: &Options) -> Workload {
    let (surges, calm) = (registers(options, KEYS, 0.5), registers(options, KEYS, 0.5));
    // Writes go to keys below 0: values are unique in each part alone, and replicas may differ on a key that is still
    // written.
    let calm = calm.map(|mut op| {
        if op.f == "write" {
            op.value[0] = json!(-1 - op.value[0].as_i64().unwrap_or(0));
        }
        op
    });
    Workload::new("overload", Surges { ops: surges, due_ns: 0 })
        .op_set("register")
        .finally(calm.delay(PAUSE).time_limit(END))
        .built_in()
}
