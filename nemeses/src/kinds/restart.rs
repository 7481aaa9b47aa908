//! Restarts: processes are killed and immediately started again, all at once, node by node, or repeatedly.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result};
use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;
use serde_json::Value;
use squall_history::{Effects, Receipt};
use squall_targets::NodeHandle;
use tokio::time::sleep;

use crate::entry::{self, Entry, Package, Setting};
use crate::injection::Injection;
use crate::nemesis::{NO_PROCESS, Nemesis, Ops, Overlap, Plan, Scene, joined};
use crate::nodes::{self, CHOICES, NodeChoice};
use crate::start::{answers, start_again};
use crate::variants::{Aim, Variants};

/// The registry entry of `restart`.
pub(crate) const RESTART: Entry = Entry {
    name: "restart",
    about: "Kills every process of the target on some nodes and starts it again at once.",
    ops: ("restart", "await-restart"),
    parameters: &nodes::SPECS,
    receipt: "the pids that are gone, those that run, and when the node answered again",
    mechanism: "SIGKILL, and the target is started again at once",
    heals: "healing makes sure that the target runs",
    build: at_once,
};

fn at_once(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    Ok(Some(Package::new(Restart::at_once(), setting.interval, entry::nodes(asked, &CHOICES, setting)?)))
}

/// The registry entry of `rolling`.
pub(crate) const ROLLING: Entry = Entry {
    name: "rolling",
    about: "Restarts all nodes, or the given ones, one at a time, each after the previous one answers again. Stops at \
            a node that does not answer within 5 s.",
    ops: ("roll", "await-roll"),
    parameters: &nodes::SPECS,
    receipt: "for each node the pids that are gone, those that run, and when it answered again",
    mechanism: "as restart, node after node",
    heals: "healing makes sure that the target runs",
    build: rolling,
};

fn rolling(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    let all = Injection::of_nodes(NodeChoice::All);
    let draw = entry::nodes(if asked.is_open() { &all } else { asked }, &CHOICES, setting)?;
    Ok(Some(Package::new(Restart::rolling(), setting.interval, draw)))
}

/// The registry entry of `crash-loop`.
pub(crate) const CRASH_LOOP: Entry = Entry {
    name: "crash-loop",
    about: "Kills the target on some nodes five times, 300 ms after each start, then lets it run.",
    ops: ("start-crash-loop", "stop-crash-loop"),
    parameters: &nodes::SPECS,
    receipt: "the pids that are gone, one after the other; in the end, those that run",
    mechanism: "SIGKILL after each start",
    heals: "the target is started again",
    build: crash_loop,
};

fn crash_loop(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    Ok(Some(Package::new(Restart::crash_loop(), setting.interval, entry::nodes(asked, &CHOICES, setting)?)))
}

/// The key in `measured` for the time until a restarted node answered.
const ANSWERS_AFTER: &str = "answers_after_ms";

/// How many times a crash loop kills a node. `UPTIME` is the time between a start and the next kill.
const CRASHES: usize = 5;
const UPTIME: Duration = Duration::from_millis(300);

/// The variants of a [`Restart`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RestartMode {
    /// All nodes together.
    AtOnce,
    /// One node at a time, each after the previous one answers again, as in a rolling upgrade.
    Rolling,
    /// Repeatedly, shortly after each start, as when a supervisor restarts a process that crashes at startup.
    CrashLoop,
}

impl RestartMode {
    fn fault(self) -> &'static str {
        match self {
            RestartMode::AtOnce => "restart",
            RestartMode::Rolling => "rolling",
            RestartMode::CrashLoop => "crash-loop",
        }
    }
}

/// Kills all of the target's processes on some nodes and restarts them. Takes a [`NodeChoice`] as text; the default is
/// a random choice, or all nodes for a rolling restart. Healing makes sure that the nodes are running, except those
/// that another fault has killed since.
#[derive(Clone, Debug)]
pub(crate) struct Restart {
    manner: RestartMode,
    touched: BTreeSet<String>,
}

impl Restart {
    fn new(manner: RestartMode) -> Restart {
        Restart { manner, touched: BTreeSet::new() }
    }

    /// All nodes together.
    pub(crate) fn at_once() -> Restart {
        Restart::new(RestartMode::AtOnce)
    }

    /// One node after the other.
    pub(crate) fn rolling() -> Restart {
        Restart::new(RestartMode::Rolling)
    }

    /// Each node repeatedly.
    pub(crate) fn crash_loop() -> Restart {
        Restart::new(RestartMode::CrashLoop)
    }

    /// Restarts one node at a time, and stops at a node that does not come back, as an operator would.
    async fn roll(&mut self, names: &[String], on: Scene<'_>) -> Result<Receipt> {
        let live = on.live(names).await?;
        self.touched.extend(live.iter().cloned());
        let mut receipts = Vec::new();
        let mut silent = None;
        for name in names {
            let node = on.cluster.node(name).with_context(|| format!("there is no node {name}"))?;
            let receipt = match silent {
                _ if !live.contains(name) => Receipt::unconfirmed(NO_PROCESS),
                Some(silent) => {
                    Receipt::unconfirmed(format!("not restarted, since {silent} did not come back"))
                }
                None => {
                    let receipt = restart(node, on).await?;
                    // A node that died again does not answer either, and its receipt is unconfirmed.
                    silent = (!receipt.measured.contains_key(ANSWERS_AFTER)).then_some(name);
                    receipt
                }
            };
            receipts.push((name.clone(), receipt));
        }
        Ok(joined(receipts))
    }
}

#[async_trait]
impl Nemesis for Restart {
    fn fault(&self) -> &str {
        self.manner.fault()
    }

    fn effects(&self) -> Effects {
        Effects::RESTARTS
    }

    fn variants(&self) -> Variants {
        match self.manner {
            RestartMode::Rolling => Variants { nodes_min: 2, ..Variants::on(&[Aim::All]) },
            RestartMode::AtOnce | RestartMode::CrashLoop => Variants::on(Aim::ANY),
        }
    }

    fn ops(&self) -> Ops {
        match self.manner {
            RestartMode::AtOnce => Ops::new("restart", "await-restart"),
            RestartMode::Rolling => Ops::new("roll", "await-roll"),
            RestartMode::CrashLoop => Ops::new("start-crash-loop", "stop-crash-loop"),
        }
    }

    fn overlap(&self) -> Overlap {
        Overlap::Adds
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        let choices: &[NodeChoice] =
            if self.manner == RestartMode::Rolling { &[NodeChoice::All] } else { &CHOICES };
        on.choose_as_asked(asked, choices, rng).await
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        let on = *on;
        // Skip nodes that are already down: another fault or a crash stopped them, so they stay down.
        match self.manner {
            RestartMode::AtOnce => {
                on.each_live(&plan.nodes, &mut self.touched, |node| restart(node, on)).await
            }
            RestartMode::Rolling => self.roll(&plan.nodes, on).await,
            RestartMode::CrashLoop => {
                on.each_live(&plan.nodes, &mut self.touched, |node| crash(node, on)).await
            }
        }
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        start_again(self.manner.fault(), &mut self.touched, on).await
    }
}

/// Kills, starts again, and waits until the node answers.
async fn restart(node: &NodeHandle, on: Scene<'_>) -> Result<Receipt> {
    let killed = node.kill_processes().await?;
    on.bring_up(node).await?;
    let (says, answers_after) = answers(node, on).await;
    let pids = node.pids().await?;
    let receipt = Receipt {
        confirmed: killed.confirmed && !pids.is_empty(),
        evidence: format!("{}, {} after its start", killed.evidence, says),
        ..killed
    };
    Ok(match answers_after {
        Some(took) => receipt.with(ANSWERS_AFTER, took.as_millis() as u64),
        None => receipt,
    }
    .with("new_pids", pids))
}

/// Kills a node several times, shortly after each start, and then lets it run.
async fn crash(node: &NodeHandle, on: Scene<'_>) -> Result<Receipt> {
    let mut gone = Vec::new();
    for round in 0..CRASHES {
        if round > 0 {
            sleep(UPTIME).await;
        }
        let killed = node.kill_processes().await?;
        if let Some(Value::Array(pids)) = killed.measured.get("pids") {
            gone.extend(pids.iter().filter_map(Value::as_i64));
        }
        on.bring_up(node).await?;
    }
    let pids = node.pids().await?;
    let listed: Vec<String> = gone.iter().map(i64::to_string).collect();
    let evidence =
        format!("pids {} gone one after the other (SIGKILL), started {CRASHES} times", listed.join(", "));
    Ok(Receipt { confirmed: gone.len() >= CRASHES && !pids.is_empty(), ..Receipt::confirmed(evidence) }
        .with("crashes", gone.len())
        .with("pids", gone)
        .with("new_pids", pids))
}
