//! Reads the keys of an anomaly from every node after healing, until the nodes agree or the time is up.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use squall_checkers::{Anomaly, History, Op, Type, Value};
use squall_results::{AfterHealing, Reread, RunConfig};
use squall_targets::{Cluster, NodeHandle};
use squall_workloads::Client;
use squall_workloads::op_set::OpSet;
use tokio::time::{sleep, timeout};

/// How long nodes may take to answer after healing.
const ANSWER_MAX: Duration = Duration::from_secs(8);

/// How long the nodes may then take to agree and to catch up on missing writes.
const AGREE_MAX: Duration = Duration::from_millis(1500);

/// The time-out of one read, unless the run's operation time-out is shorter.
const READ_MAX: Duration = Duration::from_secs(2);

const PAUSE: Duration = Duration::from_millis(200);

pub(super) struct Readers<'a> {
    pub(super) client: Box<dyn Client>,
    pub(super) cluster: &'a Cluster,
    pub(super) op_timeout: Duration,
}

impl Readers<'_> {
    /// `None` if the workload has no read that shows the anomaly's keys.
    pub(super) async fn reread(
        &self,
        config: &RunConfig,
        history: &History,
        anomaly: &Anomaly,
        op_set: &str,
    ) -> Option<AfterHealing> {
        let reread = Reread::of(config, history, anomaly, &OpSet::find(op_set)?.question()?)?;
        let nodes = &self.cluster.nodes;
        let mut answers =
            Vec::from_iter(nodes.iter().map(|node| (node.name().to_owned(), Err(String::new()))));
        let (began, mut answered_at) = (Instant::now(), None);
        loop {
            let round = join_all(nodes.iter().map(|node| self.read(node, &reread.op))).await;
            let mut is_waiting = false;
            for ((node, (_, last)), answer) in nodes.iter().zip(&mut answers).zip(round) {
                // Do not replace an earlier result with a failed read.
                if answer.is_ok() || last.is_err() {
                    *last = answer;
                }
                is_waiting |= last.is_err() && !node.has_ended().await.unwrap_or(true);
            }
            let is_late = match is_waiting {
                true => began.elapsed() > ANSWER_MAX,
                false => answered_at.get_or_insert_with(Instant::now).elapsed() > AGREE_MAX,
            };
            if is_late || reread.is_settled(&answers) {
                return Some(reread.conclude(answers));
            }
            sleep(PAUSE).await;
        }
    }

    async fn read(&self, node: &NodeHandle, op: &Op) -> Result<Value, String> {
        let opened = timeout(ANSWER_MAX, self.client.open(&node.node)).await;
        let error = |error: anyhow::Error| format!("{error:#}");
        let mut client =
            opened.map_err(|_| "no client could be opened in time".to_owned())?.map_err(error)?;
        let completion = timeout(self.op_timeout.min(READ_MAX), client.invoke(op)).await;
        let _ = timeout(PAUSE, client.close()).await;
        match completion.map_err(|_| "timed out".to_owned())?.map_err(error)? {
            done if done.kind == Type::Ok => Ok(done.value.unwrap_or_else(|| op.value.clone())),
            done => Err(done.error.unwrap_or_else(|| "the read failed".to_owned())),
        }
    }
}
