//! Power failures: the processes of a node are killed, and the data that they did not fsync is lost.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail};
use async_trait::async_trait;
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use serde::Deserialize as _;
use serde_json::json;
use squall_history::{Effects, Receipt};
use squall_targets::cluster::local::SharedDisk;

use crate::entry::{Draw, Entry, Named, Package, Setting, constant};
use crate::faults::{ANNOUNCE_POWER_FAILURE, DISK, DiskArgs, FUSE};
use crate::injection::{Injection, Parsed};
use crate::nemesis::{Nemesis, Ops, Overlap, Plan, Scene, joined_with};
use crate::nodes::{self, CHOICES, NodeChoice, NodeNames, with_remark};
use crate::start::{hold_down, start_again};
use crate::variants::{Aim, Variants};

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: "power",
    about: "Simulates a power failure on some nodes: kills every process of the target with SIGKILL, discards data \
            that was not fsynced, and later restarts the target. Takes a choice of nodes, lost or torn, or both: \
            power:all, power:torn, power:torn@all. Needs FUSE.",
    ops: ("power-off", "power-on"),
    parameters: &POWER,
    receipt: "the pids that are gone; how many bytes, files and names were thrown away",
    mechanism: "a FUSE file system under the data directory tracks which data was fsynced; after SIGKILL, the rest is \
                discarded",
    heals: "the target is restarted on the surviving data",
    build,
};

fn build(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    let Setting { nodes, primaries, interval, .. } = *setting;
    let names = setting.node_names();
    let given = asked.parse(&names, |text| is_torn(text, &names))?.injection;
    let draw: Draw = match given.nodes() {
        Some(_) => constant(given),
        None => {
            Box::new(move |rng| given.on(NodeChoice::random(&CHOICES, nodes, primaries, rng)).shortened())
        }
    };
    Ok(Some(Package { prepare: &[DISK], ..Package::new(Power::default(), interval, draw) }))
}

/// The parameters of a power failure.
static POWER: [Named; 10] = {
    let [one, minority, majority, third, primaries, followers, all, live] = nodes::SPECS;
    let [lost, torn] = KINDS;
    [one, minority, majority, third, primaries, followers, all, live, lost, torn]
};

/// The possible outcomes for data that was not fsynced.
pub(crate) static KINDS: [Named; 2] = [
    ("lost", "all that was not fsynced is lost"),
    ("torn", "data that was not fsynced is partly kept, partly lost and partly torn"),
];

/// `power-off` takes a [`NodeChoice`](crate::NodeChoice) as text, `lost` or `torn`, or both as in `torn@all`. Omitted
/// parts are random. It kills all of the target's processes on those nodes with SIGKILL and then discards the data that
/// was not fsynced. `power-on` restarts the target.
#[derive(Clone, Debug, Default)]
pub(crate) struct Power {
    off: BTreeSet<String>,
}

/// Parses `torn` (some unsaved data survives) or `lost`.
fn is_torn(text: &str, names: &NodeNames) -> Result<bool> {
    match text {
        "torn" => Ok(true),
        "lost" => Ok(false),
        _ => Err(names.unknown("power failure", text, &POWER)),
    }
}

/// Nodes that share a volume are on one machine. If the volume has data to lose, they therefore fail together.
async fn with_sharers(plan: Plan, on: &Scene<'_>) -> Result<Plan> {
    let mut unsaved = Vec::new();
    for disk in on.cluster.shared_disks() {
        if disk.agent.observe(DISK).await? == true {
            unsaved.push(disk);
        }
    }
    let mut hit = plan.nodes.clone();
    while let Some(at) = unsaved.iter().position(|disk| disk.nodes.iter().any(|node| hit.contains(node))) {
        hit.extend(unsaved.swap_remove(at).nodes);
    }
    let mut nodes = on.cluster.names();
    nodes.retain(|node| hit.contains(node));
    if nodes.len() == plan.nodes.len() {
        return Ok(plan);
    }
    let wider = Plan::on(nodes);
    Ok(Plan { what: with_remark(wider.what, Some("they share a volume")), ..wider })
}

/// The shared disks whose nodes all lose their power.
fn failing_disks(plan: &Plan, on: &Scene<'_>) -> Vec<SharedDisk> {
    let mut disks = on.cluster.shared_disks();
    disks.retain(|disk| disk.nodes.iter().all(|node| plan.nodes.contains(node)));
    disks
}

#[async_trait]
impl Nemesis for Power {
    fn fault(&self) -> &str {
        "power"
    }

    fn effects(&self) -> Effects {
        Effects::KILL | Effects::LOSES_UNSYNCED
    }

    fn variants(&self) -> Variants {
        Variants::new(["torn", ""], Aim::ANY)
    }

    fn ops(&self) -> Ops {
        Ops::new("power-off", "power-on")
    }

    fn overlap(&self) -> Overlap {
        Overlap::Adds
    }

    async fn probe(&mut self, on: &Scene<'_>) -> Result<()> {
        on.probe(DISK, &FUSE.into()).await
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        let names = on.names();
        let Parsed { settings: torn, nodes, .. } = asked.parse(&names, |text| is_torn(text, &names))?;
        let plan = with_sharers(on.choose(nodes, &CHOICES, rng).await?, on).await?;
        let tearing = torn.unwrap_or_else(|| rng.random()).then(|| rng.random());
        let how = if tearing.is_some() { "torn" } else { "lost" };
        let args = json!(DiskArgs::Lose { tearing });
        Ok(Plan { what: format!("{} ({how})", plan.what), args, ..plan })
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        let DiskArgs::Lose { tearing } = DiskArgs::deserialize(&plan.args).context("a power failure")? else {
            bail!("a power failure loses data");
        };
        // Kill all nodes before any disk loses data, because the power fails everywhere at once.
        hold_down("power", &plan.nodes, &mut self.off, on);
        on.receipts(&plan.nodes, |node| node.inject(DISK, ANNOUNCE_POWER_FAILURE.into())).await?;
        let shared = failing_disks(plan, on);
        for disk in &shared {
            disk.agent.inject(DISK, ANNOUNCE_POWER_FAILURE.into()).await?;
        }
        let killed = on.live_receipts(&plan.nodes, &mut self.off, |node| node.kill_processes()).await?;
        let lost = on.receipts(&plan.nodes, |node| {
            let index = plan.nodes.iter().position(|name| name == node.name()).unwrap_or_default();
            let tearing = tearing.map(|seed| seed.wrapping_add(index as u64));
            node.inject(DISK, json!(DiskArgs::Lose { tearing }))
        });
        let lost = lost.await?;
        let mut of_volumes = Vec::new();
        for (disk, index) in shared.iter().zip(plan.nodes.len() as u64..) {
            let tearing = tearing.map(|seed| seed.wrapping_add(index));
            let receipt = disk.agent.inject(DISK, json!(DiskArgs::Lose { tearing })).await?;
            of_volumes.push((disk.agent.name().to_owned(), receipt));
        }
        let both = killed.into_iter().zip(lost).map(|((name, killed), (_, mut lost))| {
            lost.confirmed &= killed.confirmed;
            lost.evidence = format!("{}, {}", killed.evidence, lost.evidence);
            lost.measured.extend(killed.measured);
            (name, lost)
        });
        Ok(joined_with(both.collect(), of_volumes))
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        start_again("power", &mut self.off, on).await
    }
}

#[cfg(test)]
mod tests {
    use rand_chacha::rand_core::SeedableRng as _;

    use super::*;
    use crate::testing::{cluster, take};

    #[tokio::test]
    async fn all_nodes_are_killed_before_any_data_is_discarded() {
        let (cluster, target, calls) = cluster(3, true);
        let on = Scene::new(&cluster, target.as_ref());
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let mut power = Power::default();
        let plan = power.plan(&"lost@n1+n3".into(), &on, &mut rng).await.unwrap();
        assert_eq!(plan.what, "n1,n3 (lost)");
        let receipt = power.inject(&plan, &on).await.unwrap();
        assert!(receipt.confirmed, "{receipt:?}");
        let lose = r#"inject disk {"lose":{"tearing":null}}"#;
        let fade = r#"inject disk "fade""#;
        let told = ["n1", "n3"];
        let expected =
            [fade, "kill", lose].into_iter().flat_map(|call| told.map(|node| format!("{node}: {call}")));
        assert_eq!(take(&calls), expected.collect::<Vec<_>>());
        let told: Vec<&str> = receipt.evidence.split("; ").collect();
        assert_eq!(told, ["n1: pid 9 gone, in force", "n3: pid 9 gone, in force"], "a phrase for each");
        power.heal(&on).await.unwrap();
        assert_eq!(take(&calls), ["n1: start", "n3: start"]);

        let plan = power.plan(&"torn".into(), &on, &mut rng).await.unwrap();
        assert!(plan.what.ends_with("(torn)") && plan.args["lose"]["tearing"].is_u64(), "{plan:?}");
        let error = power.plan(&"tron@all".into(), &on, &mut rng).await.unwrap_err().to_string();
        assert!(error.starts_with("there is no power failure `tron`, did you mean `torn`?"), "{error}");
    }
}
