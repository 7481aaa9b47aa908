//! `overload`: alternate between more load than the system can handle and light load.
//!
//! **Promise.** An overloaded system rejects what it cannot handle, and recovers when the load ends. Systems that do
//! not recover (Bronson et al., *Metastable Failures in Distributed Systems*, HotOS 2021) have leaked something, such
//! as queue slots or pooled connections, or spend their time on requests from clients that have long given up.
//!
//! **How.** For two seconds, clients read and write as fast as they can and `--rate` allows. Then, for one second, they
//! perform fifty operations in total.
//!
//! **The end.** After the cluster is healed, every written key is read. Then three seconds of light load follow, which
//! must be served.
//!
//! **Judged by** `linearizable` (a failed operation must have no effect), and by `answered`.

use std::time::Duration;

use serde_json::json;
use squall_checkers::Op;

use super::causal::registers;
use super::final_reads::{Shape, WrittenKeys};
use super::{Options, Workload};
use crate::generator::{Context, Coverage as _, GeneratorExt as _};
use crate::{Generator, Next};

/// The durations of a surge and of the light load that follows it.
const SURGE_NS: u64 = 2_000_000_000;
const CALM_NS: u64 = 1_000_000_000;

/// The time between two operations under light load.
const PAUSE: Duration = Duration::from_millis(20);

/// The duration of the final phase of light load.
const END: Duration = Duration::from_secs(3);

/// Keys in use at a time.
const KEYS: u64 = 50;

/// Passes all operations through during a surge, and throttles them between surges.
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
    // Final-phase writes go to negative keys, because values are unique only within each phase, and replicas may differ
    // on a key that is still being written.
    let calm = calm.map(|mut op| {
        if op.f == "write" {
            op.value[0] = json!(-1 - op.value[0].as_i64().unwrap_or(0));
        }
        op
    });
    let keys = WrittenKeys::new(Shape::Registers, options);
    Workload::new("overload", Surges { ops: surges, due_ns: 0 })
        .op_set("register")
        .finally(keys.reads().then(calm.delay(PAUSE).time_limit(END)))
        .covering(keys)
        .built_in()
}
