//! Upgrades: nodes are shut down, and started on the next version with their data.
//!
//! The cluster never runs more than two consecutive versions, and the next upgrade begins only when one is finished.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use async_trait::async_trait;
use futures_util::future::try_join_all;
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use squall_history::{Effects, Receipt, Unknown};
use squall_targets::cluster::ForcedStop;
use squall_targets::target::{Moment, Versions, WayBack};
use squall_targets::{Cluster, NodeHandle, Target, Unavailable};
use tokio::time::sleep;

use super::all_is_well;
use crate::entry::{Entry, Named, Package, Setting, constant};
use crate::injection::{Injection, Parsed};
use crate::nemesis::{Nemesis, Ops, Overlap, Plan, Scene, Skip};
use crate::nodes::sample;
use crate::patience::{Hopeless, Patience};
use crate::variants::Variants;
use crate::words;

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: "upgrade",
    about: "Shuts nodes down and starts them on the next version, with their data. For targets with several versions: \
            see --versions.",
    ops: ("upgrade", "await-upgrade"),
    parameters: &MANNERS,
    receipt: "the version of each node afterwards",
    mechanism: "SIGTERM, a start on the other version, and the steps under `[upgrade]` in the target file",
    heals: "an upgrade that another fault has held up is continued; the versions stay",
    build,
};

static MANNERS: [Named; 5] = [
    ("rolling", "one node after the other, the leader last, and then the upgrade is finished; the default"),
    ("at-once", "all nodes are shut down before the first is started"),
    ("half", "as rolling, but only some nodes, so that the versions stay mixed"),
    (
        "back",
        "takes the upgraded nodes back, if the target supports that; without any, it first upgrades some",
    ),
    ("next", "only the next node, without waiting for it, so that other faults can interrupt its start"),
];

/// How long a node may take to shut down.
const GRACE: Duration = Duration::from_secs(15);

/// The same if it first hands over its work.
const DRAINING: Duration = Duration::from_secs(60);

/// How long the new version works before its nodes are taken back.
const TRIAL: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Manner {
    #[default]
    Rolling,
    AtOnce,
    Half,
    Back,
    Next,
}

fn manner(text: &str) -> Result<Manner> {
    let manner = Manner::deserialize(json!(text));
    Ok(manner.map_err(|_| Unknown::new("kind of upgrade", text, MANNERS.map(|(name, _)| name)))?)
}

fn build(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    let given = asked.parse(&setting.node_names(), manner)?;
    let nemesis = Upgrade { goes_back: given.settings == Some(Manner::Back), ..Upgrade::default() };
    Ok(Some(Package::new(nemesis, setting.interval, constant(given.injection))))
}

#[derive(Default)]
struct Upgrade {
    /// Whether the fault was named with `back`.
    goes_back: bool,
    /// The version to which the last finished upgrade has led.
    base: usize,
    /// The nodes that were started on another version and have not been seen to answer since.
    started: Vec<String>,
    /// The nodes of a rolling upgrade that was held up.
    unfinished: Option<Vec<String>>,
    /// The nodes that did not shut down in time, since the last receipt.
    killed: Vec<String>,
    patience: Patience,
}

fn capability(target: &dyn Target) -> Result<&dyn Versions> {
    let remedy = "give two with --versions OLD,NEW, or under [upgrade] in its target file";
    Ok(target.versions().ok_or_else(|| Unavailable::new("this target has only one version", remedy))?)
}

/// The members that have versions.
fn upgradable(on: &Scene<'_>) -> Result<Cluster> {
    let versions = capability(on.target)?;
    Ok(on.cluster.members().only(|node| versions.upgrades(node)))
}

/// Says which nodes run which version: `n1,n2 on 3.4; n3 on 3.5`.
fn describe(on: &Scene<'_>) -> Result<String> {
    let all = upgradable(on)?;
    let labels = capability(on.target)?.labels();
    let groups =
        labels.iter().enumerate().map(|(at, label)| (all.only(|node| node.version() == at).names(), label));
    let groups = groups.filter(|(nodes, _)| !nodes.is_empty());
    Ok(Vec::from_iter(groups.map(|(nodes, label)| format!("{} on {label}", words::nodes(&nodes)))).join("; "))
}

async fn answers(node: &NodeHandle, on: &Scene<'_>) -> Result<()> {
    if node.is_down().await? {
        return Err(anyhow!(Hopeless).context(node.name().to_owned()));
    }
    on.target.ready(node).await
}

/// Stops a node, and returns whether it had to be killed.
async fn shut_down(node: &NodeHandle, versions: &dyn Versions) -> Result<bool> {
    let signal = versions.drain_signal();
    let own = node.stop_grace();
    let grace = if signal.is_some() { DRAINING.max(own.unwrap_or_default()) } else { own.unwrap_or(GRACE) };
    let receipt = node.end_processes_by(signal, grace).await?;
    let is_killed = receipt.measured.get("timed_out") == Some(&Value::Bool(true));
    // A crash during the shutdown is one of the old version.
    node.fetch_crashes(true).await?;
    if is_killed {
        node.set_forced_stop(ForcedStop::Starting);
    }
    Ok(is_killed)
}

impl Upgrade {
    /// The nodes that an injection changes, in any order.
    async fn choose(&self, manner: Manner, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Vec<String>> {
        let all = upgradable(on)?;
        let way_back = capability(on.target)?.way_back();
        let [old, new] =
            [false, true].map(|is_new| all.only(|node| (node.version() > self.base) == is_new).names());
        let stays_mixed = manner == Manner::Half || way_back == WayBack::WhileMixed;
        let most = old.len().saturating_sub(stays_mixed.into());
        let why = match manner {
            Manner::Rolling | Manner::AtOnce => return Ok(old),
            Manner::Next => match all_is_well(on).await {
                Ok(()) => return Ok(old),
                Err(error) => format!("{error:#}"),
            },
            Manner::Back if old.is_empty() && stays_mixed => "no node runs the previous version".to_owned(),
            Manner::Back if !new.is_empty() => return Ok(new),
            _ if !new.is_empty() || most == 0 => {
                "no further node can be upgraded and leave another behind".to_owned()
            }
            Manner::Half | Manner::Back => return Ok(sample(&old, rng.random_range(1..=most), rng)),
        };
        bail!(Skip(why))
    }

    /// Waits for the nodes that were started, and performs the steps that follow.
    async fn await_started(&mut self, on: &Scene<'_>) -> Result<()> {
        let versions = capability(on.target)?;
        for node in &upgradable(on)?.only(|node| self.started.iter().any(|name| name == node.name())).nodes {
            self.patience.retry(on, || answers(node, on)).await?;
            if node.forced_stop().is_some() {
                node.set_forced_stop(ForcedStop::Survived);
            }
            self.patience.retry(on, || versions.act(Moment::After, node)).await?;
            self.started.retain(|name| name != node.name());
        }
        Ok(())
    }

    /// Shuts these nodes down together, and starts them on a version.
    async fn restart(&mut self, names: &[String], version: usize, on: &Scene<'_>) -> Result<()> {
        let mut nodes = upgradable(on)?.nodes;
        nodes.retain(|node| node.version() != version && names.contains(&node.node.name));
        let versions = capability(on.target)?;
        if nodes.is_empty() {
            return Ok(());
        }
        self.await_started(on).await?;
        if on.is_calm() {
            self.patience.retry(on, || all_is_well(on)).await?;
        }
        // Many systems can only upgrade the data of a node that has shut down cleanly.
        let live = on.faultable().await;
        for node in &nodes {
            ensure!(live.iter().any(|name| name == node.name()), "{} is down or paused", node.name());
            self.patience.retry(on, || versions.act(Moment::Before, node)).await?;
        }
        let are_killed = try_join_all(nodes.iter().map(|node| shut_down(node, versions))).await?;
        let killed = nodes.iter().zip(are_killed).filter(|(_, is_killed)| *is_killed);
        self.killed.extend(killed.map(|(node, _)| node.name().to_owned()));
        nodes.iter().for_each(|node| node.set_version(version));
        self.started.extend(nodes.iter().map(|node| node.name().to_owned()));
        try_join_all(nodes.iter().map(|node| on.bring_up(node))).await.map(drop)
    }

    async fn roll(&mut self, names: &[String], version: usize, on: &Scene<'_>) -> Result<()> {
        for name in names.chunks(1) {
            self.restart(name, version, on).await?;
        }
        self.await_started(on).await
    }

    /// Finishes the upgrade, if all nodes run the new version.
    async fn finish(&mut self, on: &Scene<'_>) -> Result<()> {
        let all = upgradable(on)?;
        let versions = capability(on.target)?;
        let Some(first) = all.nodes.first() else { return Ok(()) };
        if all.nodes.iter().any(|node| node.version() <= self.base) {
            return Ok(());
        }
        self.await_started(on).await?;
        self.patience.retry(on, || versions.act(Moment::Finish, first)).await?;
        self.base += 1;
        Ok(())
    }

    async fn perform(&mut self, manner: Manner, names: &[String], on: &Scene<'_>) -> Result<()> {
        let next = self.base + 1;
        let versions = capability(on.target)?;
        ensure!(next < versions.labels().len(), "all nodes run the last version");
        self.unfinished = None;
        match manner {
            Manner::Rolling => {
                self.unfinished = Some(names.to_vec());
                self.roll(names, next, on).await?;
                self.finish(on).await.map(|()| self.unfinished = None)
            }
            Manner::AtOnce => {
                self.restart(names, next, on).await?;
                self.await_started(on).await?;
                self.finish(on).await
            }
            Manner::Half => self.roll(names, next, on).await,
            Manner::Next => {
                self.finish(on).await?;
                self.restart(names, next, on).await
            }
            Manner::Back => {
                let all = upgradable(on)?;
                let one_stays =
                    all.nodes.iter().any(|node| node.version() < next && !names.contains(&node.node.name));
                let is_supported = versions.way_back() == WayBack::UntilFinished || one_stays;
                ensure!(
                    is_supported,
                    "the target can go back only while some node runs the previous version"
                );
                if all.nodes.iter().all(|node| node.version() < next) {
                    self.roll(names, next, on).await?;
                    sleep(TRIAL).await;
                }
                self.roll(names, self.base, on).await
            }
        }
    }
}

/// How often the version of some node has changed.
fn changes(on: &Scene<'_>) -> usize {
    on.cluster.nodes.iter().map(|node| node.standings().len()).sum()
}

#[async_trait]
impl Nemesis for Upgrade {
    fn fault(&self) -> &str {
        ENTRY.name
    }

    fn effects(&self) -> Effects {
        Effects::UPGRADES | Effects::RESTARTS | Effects::GRACEFUL
    }

    fn variants(&self) -> Variants {
        // A hunt has runs of their own for procedures.
        Variants::new(MANNERS.map(|(name, _)| name), &[])
    }

    fn ops(&self) -> Ops {
        Ops::new(ENTRY.ops.0, ENTRY.ops.1)
    }

    fn overlap(&self) -> Overlap {
        Overlap::EndsWithLast
    }

    fn check(&self, target: &dyn Target) -> Result<()> {
        if capability(target)?.way_back() == WayBack::Never && self.goes_back {
            let remedy = "if the system supports that, set upgrade.back in its target file";
            bail!(Unavailable::new("this target cannot go back to an earlier version", remedy));
        }
        Ok(())
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        let Parsed { settings, nodes, .. } = asked.parse(&on.names(), manner)?;
        let manner = settings.unwrap_or_default();
        let all = upgradable(on)?;
        let labels = capability(on.target)?.labels();
        let Some([from, to]) = labels.get(self.base..self.base + 2) else {
            bail!(Skip("all nodes run the last version".to_owned()));
        };
        let mut nodes = match nodes {
            Some(choice) => Scene { cluster: &all, ..*on }.pick(Some(choice), &[], rng).await?.0,
            None => self.choose(manner, on, rng).await?,
        };
        let leaders = on.primaries().await;
        nodes.sort_by_key(|node| leaders.contains(node));
        nodes.truncate(if manner == Manner::Next { 1 } else { usize::MAX });
        let args = json!({ "manner": manner });
        let names = nodes.join(",");
        let what = match manner {
            _ if nodes.is_empty() => {
                return Ok(Plan { what: format!("finishing {to}"), nodes: all.names(), args });
            }
            Manner::Back => format!("{names} to {to} and back to {from}"),
            Manner::AtOnce => format!("{names} from {from} to {to}, at once"),
            _ => format!("{names} from {from} to {to}"),
        };
        Ok(Plan { what, nodes, args })
    }

    fn parameter(&self, plan: &Plan) -> Option<String> {
        plan.args["manner"].as_str().map(str::to_owned)
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        let manner =
            Manner::deserialize(&plan.args["manner"]).context("the plan names no kind of upgrade")?;
        let before = (changes(on), self.base);
        let stopped = match self.perform(manner, &plan.nodes, on).await {
            Err(error) if error.is::<Unavailable>() => return Err(error),
            done => done.err().map(|error| format!("; stopped: {error:#}")).unwrap_or_default(),
        };
        let confirmed = before != (changes(on), self.base);
        let killed = match std::mem::take(&mut self.killed) {
            nodes if nodes.is_empty() => String::new(),
            nodes => {
                format!("; {} killed while still shutting down", words::nodes(&nodes))
            }
        };
        Ok(Receipt { confirmed, ..Receipt::confirmed(describe(on)? + &killed + &stopped) })
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        let names = match &self.unfinished {
            Some(names) if on.is_calm() => names.clone(),
            _ => return Ok(Receipt::confirmed(describe(on)?)),
        };
        self.inject(
            &Plan { what: String::new(), nodes: names, args: json!({ "manner": Manner::Rolling }) },
            on,
        )
        .await
    }
}
