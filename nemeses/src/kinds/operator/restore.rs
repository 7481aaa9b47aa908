//! Restores: a backup is taken under load, and the cluster is rebuilt from it.

use anyhow::{Result, bail, ensure};
use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;
use squall_history::text::count;
use squall_history::{Effects, Receipt};
use squall_targets::target::Backups;
use squall_targets::{Cluster, Target, Unavailable};
use tokio::time::Instant;

use super::all_is_well;
use crate::entry::{Entry, Package, Setting, constant};
use crate::injection::Injection;
use crate::nemesis::{Nemesis, Ops, Plan, Scene, Skip};
use crate::nodes::NodeChoice;
use crate::variants::Variants;

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: "restore",
    about: "Takes a backup under load, wipes all nodes, and restores it. Everything that was acknowledged before the \
            backup began must be there. For targets that say how.",
    ops: ("restore", "await-restore"),
    parameters: &[],
    receipt: "the size of the backup, and how long it took until the cluster answered again",
    mechanism: "the steps under `[backup]` in the target file",
    heals: "nothing to heal",
    build,
};

fn build(_: &Injection, setting: &Setting) -> Result<Option<Package>> {
    Ok(Some(Package::new(Restore, setting.interval, constant(Injection::default()))))
}

struct Restore;

fn capability(target: &dyn Target) -> Result<&dyn Backups> {
    let remedy = "describe them under [backup] in its target file";
    Ok(target.backups().ok_or_else(|| Unavailable::new("this target has no backups", remedy))?)
}

/// The nodes to restore, if a backup is fair now. A node that is cut off or lags behind may rightly make an old one.
async fn fit_nodes(on: &Scene<'_>) -> Result<Cluster> {
    let backups = capability(on.target)?;
    let nodes = on.cluster.members().only(|node| backups.restores(node));
    ensure!(on.is_calm(), "another fault is in force");
    ensure!(nodes.nodes.windows(2).all(|two| two[0].version() == two[1].version()), "the versions are mixed");
    all_is_well(on).await.map(|()| nodes)
}

#[async_trait]
impl Nemesis for Restore {
    fn fault(&self) -> &str {
        ENTRY.name
    }

    fn effects(&self) -> Effects {
        Effects::RESTORES | Effects::RESTARTS | Effects::GRACEFUL
    }

    fn variants(&self) -> Variants {
        // A hunt has runs of their own for procedures.
        Variants::on(&[])
    }

    fn ops(&self) -> Ops {
        Ops::new(ENTRY.ops.0, ENTRY.ops.1)
    }

    fn check(&self, target: &dyn Target) -> Result<()> {
        capability(target).map(drop)
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, _rng: &mut ChaCha8Rng) -> Result<Plan> {
        let nodes = asked.parse_nodes(&on.names())?.nodes;
        ensure!(matches!(nodes, None | Some(NodeChoice::All)), "a restore takes no choice of nodes");
        match fit_nodes(on).await {
            Ok(nodes) => Ok(Plan::on(nodes.names())),
            Err(error) => bail!(Skip(format!("{error:#}"))),
        }
    }

    async fn inject(&mut self, _plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        let began = Instant::now();
        let restored = async {
            fit_nodes(on).await?;
            capability(on.target)?.back_up_and_restore().await
        };
        Ok(match restored.await {
            Ok(bytes) => {
                let size = count(bytes, "byte");
                let took_ms = began.elapsed().as_millis();
                Receipt::confirmed(format!("wiped, and restored from a backup of {size} after {took_ms} ms"))
            }
            Err(error) => Receipt::unconfirmed(format!("{error:#}")),
        })
    }

    async fn heal(&mut self, _on: &Scene<'_>) -> Result<Receipt> {
        Ok(Receipt::confirmed("nothing to heal"))
    }
}
