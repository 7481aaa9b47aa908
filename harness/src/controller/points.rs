//! Crash points during a run: passes the armed points to the agents, reports held calls, and writes `points.json`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use futures_util::future::{join_all, try_join_all};
use squall_checkers::Remark;
use squall_checkers::history::call_acts::GeneralKeys;
use squall_checkers::history::exchanges::Exchanges;
use squall_checkers::history::text::list;
use squall_checkers::history::{Doubt, Subject};
use squall_checkers::{FaultEvent, Unknown};
use squall_nemeses::Triggers;
use squall_node::outside;
use squall_results::{CallRecord, CrashPoint, PointHit, Run};
use squall_targets::agent::logs::stamps::unix_ns;
use squall_targets::agent::points::{
    Arm, Peer, Peers, Point, PointCount, PointsRequest, Pulse, Recording, Rhythm, Status,
};
use squall_targets::cluster::TestCalls;
use squall_targets::{Cluster, NodeHandle, Target};
use squall_workloads::Node;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::secrets::hidden;

/// How often a restarting node is probed, and an agent that has failed is asked again.
const RETRY_EVERY: Duration = Duration::from_millis(50);

/// The number of latest calls of each node that are related to actions.
const TRACED_MAX: usize = 20_000;

/// The time-out of the probe of a restarting node.
const READY_MAX: Duration = Duration::from_secs(1);

/// The number of names that are suggested for an event that never occurred.
pub(crate) const NEAREST: usize = 3;

/// The controller's side of the crash points of a run.
#[derive(Clone)]
pub(crate) struct Points {
    pub(crate) triggers: Triggers,
    pub(crate) counts_per_action: bool,
    pub(crate) target: Arc<dyn Target>,
    /// The nodes on which faults act, and the handle for the calls of the test.
    pub(crate) callers: Vec<NodeHandle>,
    /// The time at which the clients began.
    pub(crate) start: Instant,
}

/// Makes the agents accept armed points again. Returns whether they were `prepared` for any.
pub(crate) async fn renew(cluster: &Cluster, prepared: &[String]) -> Result<bool> {
    if Recording::among(prepared).is_none() {
        return Ok(false);
    }
    for node in cluster.nodes.iter().chain(cluster.test_calls().map(TestCalls::node)) {
        node.points::<()>(PointsRequest::Renew).await?;
    }
    Ok(true)
}

impl Points {
    pub(crate) fn new(triggers: Triggers, target: &Arc<dyn Target>, cluster: &Cluster) -> Points {
        let (exposed, spared) =
            cluster.nodes.split_at(cluster.without_last(target.spared_nodes()).nodes.len());
        let mut callers = exposed.to_vec();
        if let Some(test_calls) = cluster.test_calls() {
            test_calls.include(spared);
            callers.push(test_calls.node().clone());
        }
        Points { triggers, counts_per_action: false, target: target.clone(), callers, start: Instant::now() }
    }

    /// Marks the end of the nodes' start-up, and arms the points that a client's first operation may reach. `all`
    /// includes the nodes that faults spare, since they may be called too.
    pub(crate) async fn begin(&self, all: &Cluster) -> Result<()> {
        let peer = |node: &NodeHandle| {
            let Node { name, ip, other_ips } = node.node.clone();
            Peer { name, ips: [vec![ip], other_ips].concat() }
        };
        let arm = async |node: &NodeHandle| {
            let outside =
                outside::addresses().map(|(name, ip)| Peer { name: name.clone(), ips: vec![ip.into()] });
            let peers = Peers {
                own: node.name().to_owned(),
                nodes: all.nodes.iter().map(peer).chain(outside).collect(),
            };
            node.points::<()>(PointsRequest::Introduce(peers)).await?;
            if self.counts_per_action {
                node.points::<()>(PointsRequest::CountPerAction).await?;
            }
            node.points::<Status>(PointsRequest::Arm { arms: self.triggers.arms(node.name()) }).await
        };
        try_join_all(self.callers.iter().map(arm)).await.map(drop).context("arming crash points")
    }

    /// Follows the agents until the future is dropped. Disarms all points at the time limit, before the last healing.
    pub(crate) async fn watch(self, time_limit: Duration) {
        let nodes = self.callers.iter().map(async |node| {
            let is_restarting = watch::Sender::new(false);
            tokio::join!(self.follow(node, &is_restarting), self.end_restarts(node, &is_restarting));
        });
        let disarm = async {
            sleep(time_limit.saturating_sub(self.start.elapsed())).await;
            self.disarm().await;
        };
        tokio::join!(join_all(nodes.collect::<Vec<_>>()), disarm);
    }

    /// Passes each change of the armed points to one agent, and reports its held calls. Errors are ignored here: the
    /// faults and [`store`](Points::store) report an agent that does not answer.
    async fn follow(&self, node: &NodeHandle, is_restarting: &watch::Sender<bool>) {
        let await_news = || Box::pin(node.points::<()>(PointsRequest::Await));
        let (mut changes, mut news, mut sent) = (self.triggers.changes(), await_news(), None);
        loop {
            let arms = self.triggers.arms(node.name());
            if sent.replace(arms.clone()).is_none_or(|before| before != arms) {
                is_restarting.send_replace(self.send_arms(node, arms).await.unwrap_or_default());
            }
            tokio::select! {
                biased;
                heard = &mut news => {
                    if heard.is_err() {
                        sleep(RETRY_EVERY).await;
                    }
                    (news, sent) = (await_news(), None);
                }
                _ = changes.changed() => {}
            }
        }
    }

    /// Passes the armed points to one agent, and reports its held calls. Returns whether its node is restarting.
    async fn send_arms(&self, node: &NodeHandle, arms: Vec<Arm>) -> Result<bool> {
        let status: Status = node.points(PointsRequest::Arm { arms }).await?;
        for (arm, key) in status.held {
            self.triggers.reached(self.start.elapsed().as_nanos() as u64, node.name(), arm, &hidden(key));
        }
        Ok(status.is_restarting)
    }

    /// Returns once every agent knows the armed points.
    pub(crate) async fn flush(&self) -> Result<()> {
        let sent = self.callers.iter().map(|node| self.send_arms(node, self.triggers.arms(node.name())));
        try_join_all(sent).await.map(drop)
    }

    /// Informs the agent when its restarted node answers again.
    async fn end_restarts(&self, node: &NodeHandle, is_restarting: &watch::Sender<bool>) {
        while is_restarting.subscribe().wait_for(|&is_restarting| is_restarting).await.is_ok() {
            sleep(RETRY_EVERY).await;
            if let Ok(Ok(())) = timeout(READY_MAX, self.target.ready(node)).await {
                is_restarting.send_replace(false);
                let _ = node.points::<()>(PointsRequest::Ready).await;
            }
        }
    }

    /// The keys of the points that were reached so far.
    pub(crate) async fn keys(&self) -> BTreeSet<String> {
        self.lists().await.into_iter().flatten().flatten().map(|count| hidden(count.point.key)).collect()
    }

    async fn lists(&self) -> Vec<Result<Vec<PointCount>>> {
        join_all(self.callers.iter().map(|node| node.points(PointsRequest::List))).await
    }

    /// The signs of life of all calls, each with the node that makes it.
    pub(crate) async fn pulses(&self, first_fault_ns: u64) -> Result<Vec<(String, Pulse)>> {
        let mut all = Vec::new();
        for node in &self.callers {
            let since_first_fault = self.start.elapsed().saturating_sub(Duration::from_nanos(first_fault_ns));
            let pulses: Vec<Pulse> = node.points(PointsRequest::Pulses { since_first_fault }).await?;
            all.extend(pulses.into_iter().map(|pulse| (node.name().to_owned(), pulse)));
        }
        Ok(all)
    }

    /// The nodes that still wait on a connection that stays silent for ever, and may yet give it up.
    pub(crate) async fn patient_callers(&self) -> Vec<&str> {
        let counts =
            join_all(self.callers.iter().map(|node| node.points::<usize>(PointsRequest::Forgotten))).await;
        let waiting = self.callers.iter().zip(counts).filter(|(_, count)| matches!(count, Ok(1..)));
        waiting.map(|(node, _)| node.name()).collect()
    }

    /// Releases all held calls. No call is held afterwards.
    pub(crate) async fn disarm(&self) {
        join_all(self.callers.iter().map(|node| node.points::<()>(PointsRequest::Disarm))).await;
    }

    /// A doubt for each link on which the relay has broken a connection by accident.
    pub(crate) async fn losses(&self) -> Vec<Doubt> {
        let asked =
            self.callers.iter().map(|node| node.points::<Vec<(String, String)>>(PointsRequest::Losses));
        let losses: Vec<(String, String)> = join_all(asked).await.into_iter().flatten().flatten().collect();
        let mut doubts = Vec::new();
        for (link, why) in BTreeMap::from_iter(losses) {
            let sentence = format!("squall may have broken a call on {link}: {why}");
            doubts.push(Doubt::new(Subject::Setup, &format!("TLS of {link}"), sentence));
        }
        doubts
    }

    /// Writes `points.json`. Returns the calls of a run that `has_actions`. Also returns a remark for each link whose
    /// calls were not read, for each node whose points are missing, and if the file cannot be written.
    pub(crate) async fn store(
        &self,
        run: &Run,
        faults: &[FaultEvent],
        has_actions: bool,
    ) -> (Exchanges, Vec<Remark>) {
        let nodes = &self.callers;
        let lists = self.lists().await;
        let (mut points, mut errors) = (BTreeMap::<String, CrashPoint>::new(), Vec::new());
        let general = general_keys(&lists);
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
                // A load repeats its command at regular times, and so do the calls that it causes.
                if let Some(Rhythm::Timer { period, is_self_started }) = count.rhythm
                    && (is_self_started || has_actions)
                {
                    point.period_ms = Some(period.as_millis() as u64);
                }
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
        let mut calls = async |times: Vec<u64>, latest| {
            self.calls(times, latest, &general).await.map_err(|error| errors.push(error)).unwrap_or_default()
        };
        let (around, latest) =
            (calls(times.collect(), 0).await, calls(Vec::new(), TRACED_MAX * usize::from(has_actions)).await);
        errors.extend(run.write_points(points.into_values().collect(), CallRecord::all(&around)).err());
        let unread =
            join_all(nodes.iter().map(|node| node.points::<Vec<[String; 2]>>(PointsRequest::Unread))).await;
        let unread = BTreeSet::from_iter(unread.into_iter().flatten().flatten());
        let mut remarks =
            Vec::from_iter(unread.into_iter().map(|[link, why]| Remark::CallsUnread { link, why }));
        remarks.extend(errors.iter().map(|error| Remark::not_stored("some crash points", error)));
        (latest, remarks)
    }

    /// The calls from which the traces of the actions are made.
    pub(crate) async fn latest_calls(&self) -> Result<Exchanges> {
        self.calls(Vec::new(), TRACED_MAX, &general_keys(&self.lists().await)).await
    }

    /// The calls that are close to these times, and this many latest of each node, on the clock of the run.
    async fn calls(&self, times: Vec<u64>, latest: usize, general: &GeneralKeys) -> Result<Exchanges> {
        let (start_ns, mut all) = (unix_ns() - self.start.elapsed().as_nanos() as i64, Exchanges::default());
        let request =
            PointsRequest::Calls { around: times.iter().map(|&it| start_ns + it as i64).collect(), latest };
        for node in self.callers.iter().filter(|_| !times.is_empty() || latest > 0) {
            node.points::<Vec<Exchanges>>(request.clone())
                .await?
                .into_iter()
                .for_each(|calls| all.merge(calls));
        }
        for call in &mut all.calls {
            (call.start_ns, call.end_ns) =
                (call.start_ns - start_ns, call.end_ns.map(|end_ns| end_ns - start_ns));
        }
        for (call, _) in &mut all.kinds {
            call.name = general.listed(&hidden(call.key())).split_once(' ').unwrap_or_default().1.to_owned();
        }
        Ok(all)
    }
}

fn general_keys(lists: &[Result<Vec<PointCount>>]) -> GeneralKeys {
    let calls = lists.iter().flatten().flatten().filter_map(|count| count.point.remote.as_ref());
    GeneralKeys::among(calls.map(|call| hidden(call.key())))
}

/// A clause with those of the `seen` points or texts that resemble one that was awaited in vain.
pub(crate) fn nearest_of(noun: &str, wanted: &str, seen: &BTreeSet<String>) -> String {
    match Unknown::new("event", wanted, seen.iter().map(String::as_str)).closest(NEAREST).as_slice() {
        [] => format!(" (no {noun} were seen)"),
        [same, ..] if *same == wanted.trim_start_matches("reply:") => {
            " (it was seen only at other times)".to_owned()
        }
        names => {
            format!(" (the nearest {noun} seen: {})", list(names.iter().map(|name| format!("`{name}`"))))
        }
    }
}
