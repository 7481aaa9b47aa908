//! `causal`, `sequential`, `session` and `staleness`: reads and writes of a few registers, for stores with consistency
//! models weaker than linearizability.
//!
//! - `causal`
//!   - promise: A client that sees an effect also sees its cause: if one client read x and then wrote y, any client
//!     that reads that y also sees that x
//!   - judged by: `causal`
//! - `sequential`
//!   - promise: All clients see all operations in one order, which respects the order of each client's operations
//!   - judged by: `sequential`
//! - `session`
//!   - promise: A client gets read-your-writes and monotonic reads, even after it moves to another node
//!   - judged by: `session`
//! - `staleness`
//!   - promise: No read is more than five seconds stale, even during faults
//!   - judged by: `staleness`
//!
//! **How.** Four registers are active at a time, so that each client soon reads one key after writing or reading
//! another, which creates causal chains across keys. After its share of operations each register is replaced by a new
//! one. Every value is written once, so a read identifies the write that it saw.
//!
//! Clients of `session` go to the next node every three operations, as behind a load balancer, and take their session
//! along ([`Client::move_to`](crate::Client::move_to)).

use rand::Rng as _;
use serde_json::json;
use squall_checkers::Op;

use super::final_reads::{Shape, WrittenKeys};
use super::{Options, Workload};
use crate::Generator;
use crate::generator::from_fn;

/// Keys in use at a time.
const WINDOW: u64 = 4;

/// Tests causal consistency across keys; op set `register`.
pub fn causal(options: &Options) -> Workload {
    workload("causal", options, 0.5).built_in()
}

/// Tests sequential consistency across keys; op set `register`.
pub fn sequential(options: &Options) -> Workload {
    workload("sequential", options, 0.5).built_in()
}

/// Sessions that move between nodes; op set `register-session`.
pub fn session(options: &Options) -> Workload {
    workload("session", options, 0.5).op_set("register-session").built_in()
}

/// Measures the staleness of reads; op set `register`.
pub fn staleness(options: &Options) -> Workload {
    workload("staleness", options, 0.2).built_in()
}

/// A register workload in which `writes` is the fraction of writes. It ends with final reads, on which a store that
/// only guarantees convergence is judged.
fn workload(name: &str, options: &Options, writes: f64) -> Workload {
    let keys = WrittenKeys::new(Shape::Registers, options).reporting_losses();
    Workload::new(name, registers(options, WINDOW, writes)).op_set("register").covering_repeatedly(keys)
}

/// Reads and writes of unique values on `window` keys at a time. `writes` is the fraction of writes.
pub(super) fn registers(options: &Options, window: u64, writes: f64) -> impl Generator + 'static {
    let (mut done, share) = (0_u64, window * options.ops_per_key.max(1) as u64);
    from_fn(move |ctx| {
        let key = done / share * window + ctx.rng.random_range(0..window);
        done += 1;
        match ctx.rng.random_bool(writes) {
            true => Op::new("write").value(json!([key, done])),
            false => Op::new("read").value(json!([key, null])),
        }
    })
}
