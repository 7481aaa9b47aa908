//! Crash points during a run: passes the armed points to the agents, reports held calls, and writes `points.json`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use futures_util::future::{join_all, try_join_all};
use squall_checkers::FaultEvent;
use squall_checkers::history::call_acts::GeneralKeys;
use squall_checkers::history::node_names;
use squall_nemeses::Triggers;
use squall_results::{CallRecord, CrashPoint, PointHit, Run};
use squall_targets::agent::logs::stamps::unix_ns;
use squall_targets::agent::points::{Arm, LoggedCall, Peer, Peers, Point, PointCount, PointsRequest, Status};
use squall_targets::{Cluster, NodeHandle, Target};
use squall_workloads::Node;
use tokio::time::{sleep, timeout};

use super::secrets::hidden;

/// How often the agent of a node with armed points is asked for held calls.
const ARMED_EVERY: Duration = Duration::from_millis(5);

/// How often the other agents are asked whether their node is restarting, and how often a restarting node is probed.
const IDLE_EVERY: Duration = Duration::from_millis(25);

/// The time-out of the probe of a restarting node.
const READY_MAX: Duration = Duration::from_secs(1);

/// The controller's side of the crash points of a run.
#[derive(Clone)]
pub(crate) struct Points {
    pub(crate) triggers: Triggers,
    pub(crate) target: Arc<dyn Target>,
    /// The nodes on which faults act, and the handle for the calls of the test.
    pub(crate) callers: Vec<NodeHandle>,
    /// The time at which the clients began.
    pub(crate) start: Instant,
}

impl Points {
    /// Marks the end of the nodes' start-up, and arms the points that a client's first operation may reach. `all`
    /// includes the nodes that faults spare, since they may be called too.
    pub(crate) async fn begin(&self, all: &Cluster) -> Result<()> {
        let peer = |node: &NodeHandle| {
            let Node { name, ip, other_ips } = node.node.clone();
            Peer { name, ips: [vec![ip], other_ips].concat() }
        };
        let arm = async |node: &NodeHandle| {
            let peers = Peers { own: node.name().to_owned(), nodes: all.nodes.iter().map(peer).collect() };
            node.points::<()>(PointsRequest::Introduce(peers)).await?;
            node.points::<Status>(PointsRequest::Arm { arms: self.triggers.arms(node.name()) }).await
        };
        try_join_all(self.callers.iter().map(arm)).await.map(drop).context("arming crash points")
    }

    /// Polls the agents until the future is dropped. Disarms all points at the time limit, before the final healing.
    pub(crate) async fn watch(self, time_limit: Duration) {
        let nodes = self.callers.iter().map(async |node| {
            let is_restarting = AtomicBool::new(false);
            tokio::join!(self.poll(node, &is_restarting), self.end_restarts(node, &is_restarting));
        });
        let disarm = async {
            sleep(time_limit.saturating_sub(self.start.elapsed())).await;
            self.disarm().await;
        };
        tokio::join!(join_all(nodes.collect::<Vec<_>>()), disarm);
    }

    /// Polls one agent. Errors are ignored here: the faults and [`store`](Points::store) report an agent that does not
    /// answer.
    async fn poll(&self, node: &NodeHandle, is_restarting: &AtomicBool) {
        let scale = (self.callers.len() - 1).max(1).div_ceil(node_names::FEW) as u32;
        let (mut sent, mut sent_at): (Vec<Arm>, _) = (Vec::new(), Instant::now());
        loop {
            let arms = self.triggers.arms(node.name());
            if !arms.is_empty() || !sent.is_empty() || sent_at.elapsed() >= IDLE_EVERY * scale {
                (sent, sent_at) = (arms.clone(), Instant::now());
                let status: Status = node.points(PointsRequest::Arm { arms }).await.unwrap_or_default();
                is_restarting.store(status.is_restarting, Ordering::Relaxed);
                for (arm, key) in status.held {
                    self.triggers.reached(
                        self.start.elapsed().as_nanos() as u64,
                        node.name(),
                        arm,
                        &hidden(key),
                    );
                }
            }
            sleep(ARMED_EVERY * scale).await;
        }
    }

    /// Informs the agent when its restarted node answers again.
    async fn end_restarts(&self, node: &NodeHandle, is_restarting: &AtomicBool) {
        loop {
            sleep(IDLE_EVERY).await;
            if is_restarting.load(Ordering::Relaxed)
                && let Ok(Ok(())) = timeout(READY_MAX, self.target.ready(node)).await
            {
                let _ = node.points::<()>(PointsRequest::Ready).await;
            }
        }
    }

    /// Releases all held calls. No call is held afterwards.
    pub(crate) async fn disarm(&self) {
        join_all(self.callers.iter().map(|node| node.points::<()>(PointsRequest::Disarm))).await;
    }

    /// Writes `points.json`. Returns a warning for each link whose calls were not read, for each node whose points are
    /// missing, and if the file cannot be written.
    pub(crate) async fn store(&self, run: &Run, faults: &[FaultEvent]) -> Vec<String> {
        let nodes = &self.callers;
        let lists =
            join_all(nodes.iter().map(|node| node.points::<Vec<PointCount>>(PointsRequest::List))).await;
        let (mut points, mut errors) = (BTreeMap::<String, CrashPoint>::new(), Vec::new());
        let calls = lists.iter().flatten().flatten().filter_map(|count| count.point.remote.as_ref());
        let general = GeneralKeys::among(calls.map(|call| hidden(call.key())));
        let listed = |key: String| general.listed(&key).to_owned();
        for (node, list) in nodes.iter().zip(lists) {
            for count in list.map_err(|error| errors.push(error)).unwrap_or_default() {
                let Point { key, call, file, stack, remote, .. } = count.point;
                let (key, file) = (listed(hidden(key)), listed(hidden(file)));
                let point = points.entry(key.clone()).or_default();
                (point.key, point.call, point.file, point.stack) = (key, call, file, stack);
                if let Some(mut call) = remote {
                    call.name = point.key.split_once(' ').unwrap_or_default().1.to_owned();
                    point.remote.get_or_insert_with(|| call.clone()).merge(&call);
                }
                *point.calls.entry(node.name().to_owned()).or_default() +=
                    count.at_startup + count.while_running + count.at_restart;
                point.at_startup += count.at_startup;
                point.while_running += count.while_running;
                point.at_restart += count.at_restart;
            }
        }
        // All faults of one step are triggered by the same call, so count that call once.
        let hits = faults.iter().filter_map(|event| Some((PointHit::of(event)?, event.time_ns)));
        let hits = BTreeMap::from_iter(hits.map(|(hit, time_ns)| (hit.arm, (hit, time_ns))));
        for (hit, _) in hits.values() {
            // A call has one entry for its request and its reply.
            let key = if hit.remote.is_some() { &hit.file } else { &hit.key };
            points.entry(listed(key.clone())).and_modify(|point| point.hits += 1);
        }
        let times = hits.values().filter(|(hit, _)| hit.remote.is_some()).map(|(_, time_ns)| *time_ns);
        let calls = self.calls_around(times).await.map_err(|error| errors.push(error)).unwrap_or_default();
        errors.extend(run.write_points(points.into_values().collect(), calls).err());
        let unread =
            join_all(nodes.iter().map(|node| node.points::<Vec<String>>(PointsRequest::Unread))).await;
        let missing =
            errors.iter().map(|error| format!("Crash points are missing from points.json: {error:#}."));
        BTreeSet::from_iter(unread.into_iter().flatten().flatten()).into_iter().chain(missing).collect()
    }

    /// The calls between nodes that are close to these times of the run, in order.
    async fn calls_around(&self, times: impl Iterator<Item = u64>) -> Result<Vec<CallRecord>> {
        let start_ns = unix_ns() - self.start.elapsed().as_nanos() as i64;
        let (around, mut records) = (Vec::from_iter(times.map(|it| start_ns + it as i64)), Vec::new());
        for node in self.callers.iter().filter(|_| !around.is_empty()) {
            let calls: Vec<LoggedCall> = node.points(PointsRequest::Calls { around: around.clone() }).await?;
            for LoggedCall { unix_ns, from, to, name, thread, arm } in calls {
                let Ok(time_ns) = u64::try_from(unix_ns - start_ns) else { continue };
                let mut record = CallRecord::default();
                (record.time_ns, record.from, record.to) = (time_ns, from, to);
                (record.name, record.thread, record.arm) = (hidden(name), thread, arm);
                records.push(record);
            }
        }
        records.sort_by_key(|record| record.time_ns);
        Ok(records)
    }
}
