//! Finds the leaders of a file target's cluster, and checks whether the cluster has settled.

use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use futures_util::future::join_all;

use super::Servers;
use crate::clients::drivers::sentinel;
use crate::cluster::{Cluster, NodeHandle};
use crate::interface::{Primaries, READY_MAX, Settling};
use crate::step::{Runs, Step};

#[async_trait]
impl Primaries for Servers {
    async fn primaries(&self, cluster: &Cluster) -> Vec<String> {
        if self.deployment.asks_sentinel() {
            return sentinel::primaries(&self.deployment.purpose("", ""), cluster).await;
        }
        let Some(probe) = &self.deployment.spec.primaries else { return Vec::new() };
        let asked = cluster.nodes.iter().map(|handle| async {
            self.require(probe, &handle.node).await.is_ok().then(|| handle.name().to_owned())
        });
        let mut primaries: Vec<String> = join_all(asked).await.into_iter().flatten().collect();
        primaries.sort();
        primaries
    }
}

#[async_trait]
impl Settling for Servers {
    async fn settled(&self, cluster: &Cluster) -> Result<()> {
        if self.deployment.asks_sentinel() {
            return sentinel::settled(&self.deployment.purpose("", ""), cluster).await;
        }
        let Some(settled) = &self.deployment.spec.settled else { return Ok(()) };
        // Of a stack whose clients have found their services, only those are asked.
        let is_asked = |handle: &&NodeHandle| {
            self.launcher().sought_port().is_none()
                || self.containers.serves(self.deployment.id(&handle.node)) != Some(false)
        };
        if let Some(wanted) = settled.primaries {
            let leading = self.primaries(cluster).await;
            if leading.len() != wanted {
                let who = if leading.is_empty() { "no node".to_owned() } else { leading.join(", ") };
                bail!("expected {wanted} leader(s), but leadership is claimed by {who}");
            }
        }
        if let Some(probe) = &settled.each {
            let asked = cluster.nodes.iter().filter(is_asked).map(|handle| async {
                self.require(probe, &handle.node).await.context(handle.name().to_owned())
            });
            join_all(asked).await.into_iter().collect::<Result<()>>()?;
        }
        if !settled.same.is_empty() {
            let said = cluster.nodes.iter().filter(is_asked).map(|handle| async {
                let job =
                    self.probe(&Step::command(settled.same.clone(), Runs::OnController), &handle.node)?;
                anyhow::Ok((handle.name(), job.require(Some(READY_MAX)).await?))
            });
            let said = join_all(said).await.into_iter().collect::<Result<Vec<_>>>()?;
            let differ = said.windows(2).find(|pair| pair[0].1 != pair[1].1);
            if let Some([(one, _), (other, _)]) = differ {
                bail!("{one} and {other} answer {} differently", settled.same.join(" "));
            }
            ensure!(
                said.iter().all(|(_, text)| !text.trim().is_empty()),
                "no node prints anything for {}",
                settled.same.join(" ")
            );
        }
        Ok(())
    }
}
