//! Reads some of the clients' data before and after a wipe, to show that the wipe has removed it.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use squall_history::Type;
use squall_workloads::{Client, Node, Op};
use tokio::time::timeout;

/// The time limit of a read, with the start of its client.
const READ_MAX: Duration = Duration::from_secs(10);

/// The number of recent writes whose keys are tried. A later operation may have deleted one.
const WRITES_KEPT: usize = 8;

/// The means to read what the clients have written last.
#[derive(Clone)]
pub(super) struct Sampler {
    client: Arc<dyn Client>,
    /// An operation of the workload that only reads.
    probe: Op,
    /// The reads for the latest writes, each with the node that took the write.
    reads: Vec<(Node, Op)>,
}

/// A read that has returned data.
pub(crate) struct Sample {
    client: Arc<dyn Client>,
    node: Node,
    read: Op,
    data: Vec<String>,
}

impl Sampler {
    pub(super) fn new(client: Arc<dyn Client>, probe: Op) -> Sampler {
        Sampler { client, probe, reads: Vec::new() }
    }

    /// Notes a write that a node has acknowledged.
    pub(super) fn note(&mut self, node: &Node, write: &Op) {
        let value = match (&self.probe.value, &write.value) {
            (Value::Array(_), Value::Array(steps)) if write.f == "txn" => {
                steps.iter().map(|step| json!(["r", step[1], null])).collect()
            }
            (Value::Array(_), pair) => json!([pair[0], null]),
            _ => Value::Null,
        };
        self.reads.insert(0, (node.clone(), self.probe.clone().value(value)));
        self.reads.truncate(WRITES_KEPT);
    }

    /// `None` if no read returns data.
    pub(super) async fn take(self) -> Option<Sample> {
        for (node, read) in self.reads {
            let mut sample = Sample { client: self.client.clone(), node, read, data: Vec::new() };
            sample.data = sample.read().await?;
            if !sample.data.is_empty() {
                return Some(sample);
            }
        }
        None
    }
}

impl Sample {
    /// Whether the read still returns the same. A cluster without data may well fail it, for want of a table.
    pub(crate) async fn is_still_there(&self) -> bool {
        self.read().await.is_some_and(|data| data == self.data)
    }

    /// The values that the read returns, without its keys and in a fixed order.
    async fn read(&self) -> Option<Vec<String>> {
        let read = async {
            let mut client = self.client.open(&self.node).await.ok()?;
            let completion = client.invoke(&self.read).await;
            client.close().await;
            completion.ok().filter(|completion| completion.kind == Type::Ok)
        };
        let values = match (&self.read.value, timeout(READ_MAX, read).await.ok()??.value.unwrap_or_default())
        {
            (_, Value::Array(steps)) if self.read.f == "txn" => {
                steps.iter().map(|step| step[2].clone()).collect()
            }
            (Value::Array(_), pair) => vec![pair[1].clone()],
            (_, Value::Array(elements)) => elements,
            // A counter begins at 0, and a bank with equal balances.
            (_, Value::Object(balances))
                if balances.values().all(|one| Some(one) == balances.values().next()) =>
            {
                vec![]
            }
            (_, whole) => Some(whole).filter(|whole| *whole != 0).into_iter().collect(),
        };
        let data = values.iter().filter(|value| !value.is_null() && **value != json!([]));
        let mut data: Vec<String> = data.map(Value::to_string).collect();
        data.sort();
        Some(data)
    }
}
