//! `log`: send messages to logs and poll them, as with Kafka.
//!
//! **Promise.** A message that was acknowledged stays at its offset, and every consumer gets all messages of a log,
//! each once, in the order of their offsets.
//!
//! **How.** There are four logs. Each client sends messages with unique values and polls some of the logs; occasionally
//! it switches to other logs. The successor of a retired client starts from the beginning, because the position is
//! lost. After every 5,000 messages four new logs take over, so that such a client can catch up, and a long history can
//! be checked in parts.
//!
//! **The end.** After the cluster is healed, new clients poll every log until a poll is empty. A message that is still
//! missing, although a later one was read, is lost. If the last messages of a log are missing, the verdict is unknown.
//!
//! **Judged by** `kafka`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rand::Rng as _;
use serde_json::json;
use squall_checkers::{Op, Process, Type};

use crate::generator::{Context, GeneratorExt as _};
use crate::workload::final_reads::{LOGS, Shape, WrittenKeys};
use crate::workload::{Options, Workload};
use crate::{Generator, Next};

/// The number of messages after which new logs take over.
const EPOCH_MESSAGES: u64 = 5_000;

/// Operations between two assignments, on average.
const ASSIGN_EVERY: u32 = 50;

/// A client that sends and polls.
#[derive(Clone, Debug)]
struct Client {
    /// The process for which an `assign` last succeeded.
    assigned: Option<Process>,
    messages: Arc<AtomicU64>,
}

impl Client {
    fn assign(&self, ctx: &mut Context<'_>) -> Op {
        let first = first_log(self.messages.load(Ordering::Relaxed));
        let some = ctx.rng.random_range(1..1_u64 << LOGS);
        let logs: Vec<u64> = (0..LOGS).filter(|log| some & 1 << log != 0).map(|log| first + log).collect();
        Op::new("assign").value(logs)
    }
}

/// The first of the logs to which a message may be sent.
fn first_log(message: u64) -> u64 {
    message / EPOCH_MESSAGES * LOGS
}

impl Generator for Client {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        let Some(thread) = ctx.free.nth(0) else { return Next::Pending(None) };
        let again = ctx.rng.random_ratio(1, ASSIGN_EVERY);
        let op = if self.assigned != Some(ctx.process(thread)) || again {
            self.assign(ctx)
        } else if ctx.rng.random_bool(0.5) {
            let message = self.messages.fetch_add(1, Ordering::Relaxed);
            Op::new("send").value(json!([[
                "send",
                first_log(message) + ctx.rng.random_range(0..LOGS),
                message
            ]]))
        } else {
            Op::new("poll").value(json!([["poll"]]))
        };
        ctx.fill(op).map_or(Next::Pending(None), Next::Op)
    }

    fn update(&mut self, _: &mut Context<'_>, event: &Op) {
        if event.f == "assign" && event.kind == Type::Ok {
            self.assigned = Some(event.process);
        }
    }
}

/// Messages to four logs, and their consumers; op set `log`.
pub fn log(options: &Options) -> Workload {
    let client = Client { assigned: None, messages: Arc::default() };
    let keys = WrittenKeys::new(Shape::Logs, options).reporting_losses();
    Workload::new("log", client.each_thread()).covering(keys).built_in()
}
