//! `convergence`, `convergence-counter` and `convergence-register`: let replicas diverge, and check that they converge
//! again.
//!
//! **Promise.** Once all faults are healed and writes have stopped, all replicas return the same state, and no
//! acknowledged update is missing. This is the guarantee of eventual consistency and of replicated data types.
//!
//! **How.** Clients update data on all nodes, on both sides of any partition, and do not read. Set elements are added
//! once, and one in four is removed later. Counters are incremented. Registers are few and written often, so that
//! writes conflict.
//!
//! **The end.** After the cluster is healed, clients pause for three seconds so that replicas can synchronize. Then
//! every node is read, and read again until the replicas agree or the run's deadline has passed.
//!
//! **Judged by** `convergence` (sets), `counter` and `convergence` (counters), `eventual-consistency` (registers).

use std::time::Duration;

use rand::Rng as _;
use serde_json::json;
use squall_checkers::Op;

use super::final_reads::{Shape, WrittenKeys};
use super::parts::last;
use super::{Options, Workload};
use crate::Generator;
use crate::generator::{Coverage as _, GeneratorExt as _, from_fn, sleep};

/// The pause in which replicas can synchronize.
const QUIET: Duration = Duration::from_secs(3);

/// The number of registers.
const KEYS: u64 = 5;

/// Adds and removes of set elements; op set `set-remove`.
pub fn convergence(options: &Options) -> Workload {
    let mut added = 0_u64;
    let main = from_fn(move |ctx| {
        if added > 0 && ctx.rng.random_ratio(1, 5) {
            return Op::new("remove").value(ctx.rng.random_range(0..added));
        }
        added += 1;
        Op::new("add").value(added - 1)
    });
    Workload::new("convergence", main)
        .op_set("set-remove")
        .finally(quiet(last(options, Op::new("read"))))
        .rereading(options)
        .built_in()
}

/// Additions on all nodes; op set `counter`.
pub(crate) fn convergence_counter(options: &Options) -> Workload {
    let add = from_fn(|ctx| Op::new("add").value(ctx.rng.random_range(1..=5)));
    Workload::new("convergence-counter", add)
        .op_set("counter")
        .finally(quiet(last(options, Op::new("read"))))
        .rereading(options)
        .built_in()
}

/// Conflicting writes to a few registers; op set `register`.
pub(crate) fn convergence_register(options: &Options) -> Workload {
    let mut written = 0_u64;
    let main = from_fn(move |ctx| {
        written += 1;
        Op::new("write").value(json!([ctx.rng.random_range(0..KEYS), written]))
    });
    let keys = WrittenKeys::new(Shape::Registers, options).reporting_losses();
    let workload = Workload::new("convergence-register", main).op_set("register");
    workload.finally(quiet(keys.reads())).covering_repeatedly(keys).built_in()
}

fn quiet(reads: impl Generator + 'static) -> impl Generator + 'static {
    sleep(QUIET).then(reads)
}
