//! Measures whether and when a cluster answers again.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use futures_util::future::join_all;
use squall_history::Recovery;
use squall_targets::{Cluster, NodeHandle, Target};
use tokio::sync::Semaphore;

/// The nemesis operation that waits until every node answers again. Its value holds the time-out, as `{"within_s":
/// 30}`, and has `"settled": true` if the cluster must also settle and accept a write. The value of its completion is a
/// [`Recovery`].
pub const RECOVER: &str = "recover";

/// The time-out of one readiness probe, after which it is retried: the request may have been lost.
const REPLY_MAX: Duration = Duration::from_secs(5);

/// The interval between readiness probes is a twentieth of the wait so far, within these bounds.
const ASK_EVERY: Duration = Duration::from_millis(20);
const ASK_EVERY_MAX: Duration = Duration::from_millis(250);

/// The number of nodes probed concurrently. If a busy controller probes 100 at once, all its requests time out.
const AWAITED_MAX: usize = 16;

/// The minimum time-out for a node whose probing starts late, because it had to wait for other nodes.
const TURN_MIN: Duration = Duration::from_secs(1);

/// Probes a node until it is ready, for at most `max`. The error is that of the last probe that was not cut short.
pub async fn await_ready(target: &dyn Target, node: &NodeHandle, max: Duration) -> Result<()> {
    let began = Instant::now();
    let deadline = began + max;
    let mut earlier = None;
    loop {
        let limit = deadline.saturating_duration_since(Instant::now()).clamp(ASK_EVERY, REPLY_MAX);
        let asked = tokio::time::timeout(limit, target.ready(node)).await;
        let was_cut_short = asked.is_err() && limit < REPLY_MAX;
        let Err(error) = asked.context("it did not reply").and_then(|ready| ready) else { return Ok(()) };
        if Instant::now() >= deadline {
            return Err(earlier.filter(|_| was_cut_short).unwrap_or(error));
        }
        earlier = Some(error);
        tokio::time::sleep((began.elapsed() / 20).clamp(ASK_EVERY, ASK_EVERY_MAX)).await;
    }
}

/// Returns once the node has been down for one second.
pub async fn ended(node: &NodeHandle) {
    let mut since: Option<Instant> = None;
    while since.is_none_or(|since| since.elapsed() < Duration::from_secs(1)) {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let gone = node.is_down().await.unwrap_or(false);
        since = if gone { since.or(Some(Instant::now())) } else { None };
    }
}

/// Waits up to `within` until every member answers or has exited for good, and reports how long each took.
pub async fn recovery(target: &dyn Target, cluster: &Cluster, within: Duration) -> Recovery {
    let start = Instant::now();
    let turns = Semaphore::new(AWAITED_MAX);
    let asked = cluster.nodes.iter().filter(|node| node.is_member()).map(|node| async {
        let _turn = turns.acquire().await;
        let left = within.saturating_sub(start.elapsed()).max(within.min(TURN_MIN));
        let answered = tokio::select! {
            answered = await_ready(target, node, left) => answered,
            () = ended(node) => Err(anyhow!(Recovery::ENDED)),
        };
        (node.name().to_owned(), answered.map(|()| start.elapsed().as_secs_f64()))
    });
    let (mut nodes, mut silent) = (BTreeMap::new(), BTreeMap::new());
    for (name, answered) in join_all(asked).await {
        match answered {
            Ok(took_s) => drop(nodes.insert(name, took_s)),
            Err(error) => drop(silent.insert(name, format!("{error:#}"))),
        }
    }
    Recovery { took_s: start.elapsed().as_secs_f64(), nodes, silent }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::cluster;

    #[tokio::test]
    async fn recovery_ends_when_every_node_answers_and_names_the_silent_nodes() {
        let (cluster, target, _) = cluster(3, true);
        let all = recovery(target.as_ref(), &cluster, Duration::from_secs(30)).await;
        assert!(all.is_complete() && all.nodes.len() == 3 && all.took_s < 20.0, "{all:?}");

        cluster.nodes[1].kill().await.unwrap();
        // The wait for a node that has exited is short.
        let some = recovery(target.as_ref(), &cluster, Duration::from_secs(30)).await;
        assert_eq!(some.nodes.keys().collect::<Vec<_>>(), ["n1", "n3"]);
        assert_eq!(some.silent, [("n2".to_owned(), "it has ended".to_owned())].into());
        assert!(some.took_s < 20.0, "{some:?}");

        let (waited, started) =
            tokio::join!(recovery(target.as_ref(), &cluster, Duration::from_secs(30)), async {
                tokio::time::sleep(Duration::from_millis(200)).await;
                target.start(&cluster, &cluster.nodes[1]).await
            });
        started.unwrap();
        assert!(waited.is_complete() && waited.nodes["n2"] >= 0.2, "{waited:?}");
    }
}
