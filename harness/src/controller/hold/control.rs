//! Serves the requests of `squall shell`, `exec`, `fault` and `port` to a held cluster.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::pin::pin;

use anyhow::{Context as _, Result, bail, ensure};
use squall_targets::Cluster;
use squall_targets::cluster::local::forward::Forwards;
use tokio::sync::watch;

use super::faults::ManualFaults;
use super::socket::{Connection, Listener, Reply, Request};
use crate::environment::Feature;
use crate::exit::Exit;

/// The present use of a held cluster, which decides whether a scenario may begin or end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    AfterRun,
    Idle,
    Scenario,
}

/// The socket of a held cluster, and its ports on the machine.
pub(crate) struct Control {
    listener: Listener,
    forwards: Forwards,
    /// The address on the machine that leads to each set of replicas.
    published: BTreeMap<Vec<SocketAddr>, SocketAddr>,
    /// Whether a fault was injected or a node was reached.
    pub(super) was_touched: bool,
}

impl Control {
    pub(crate) fn open(folder: &Path) -> Result<Control> {
        let (forwards, published, was_touched) = Default::default();
        Ok(Control { listener: Listener::bind(folder)?, forwards, published, was_touched })
    }

    /// Forwards the connections of a listener on the machine, and returns its address.
    pub(crate) fn publish(
        &mut self,
        listener: TcpListener,
        replicas: Vec<SocketAddr>,
        cluster: &Cluster,
    ) -> Result<SocketAddr> {
        let address = listener.local_addr()?;
        self.forwards.publish(listener, replicas.clone(), cluster)?;
        self.published.insert(replicas, address);
        Ok(address)
    }

    /// Serves requests until `stop` turns true, or until one begins or ends a scenario. Returns that one unanswered.
    pub(crate) async fn serve(
        &mut self,
        faults: &mut ManualFaults<'_>,
        stage: Stage,
        mut stop: watch::Receiver<bool>,
    ) -> Option<(Request, Connection)> {
        let (mut changes, is_local) = (faults.triggers.changes(), faults.held.environment.is_local());
        loop {
            let accepted = {
                // Dropping this future would lose a request that is half read.
                let mut accepted = pin!(self.listener.accept());
                loop {
                    tokio::select! {
                        biased;
                        _ = changes.changed() => {}
                        accepted = &mut accepted => break accepted,
                        _ = stop.wait_for(|&stop| stop) => return None,
                    }
                    faults.advance().await;
                }
            };
            let Some((request, mut connection)) = accepted else { continue };
            match (&request, stage) {
                (Request::Begin(_), Stage::Idle) if is_local && faults.unhealed().is_empty() => {
                    return Some((request, connection));
                }
                (Request::End { .. }, Stage::Scenario) => return Some((request, connection)),
                _ => {}
            }
            let done = self.perform(request, connection.listener.take(), faults, stage).await;
            connection.answer(&Reply::of(faults.held.cluster, done)).await;
        }
    }

    async fn perform(
        &mut self,
        request: Request,
        listener: Option<TcpListener>,
        faults: &mut ManualFaults<'_>,
        stage: Stage,
    ) -> Result<(Vec<String>, Exit)> {
        self.was_touched |= matches!(request, Request::Enter | Request::Inject(_) | Request::Port { .. });
        let (cluster, environment) = (faults.held.cluster, faults.held.environment);
        let lines = match request {
            Request::Describe => faults.in_force().await,
            Request::Enter => environment.require(Feature::Shell).map(|()| Vec::new())?,
            Request::Inject(item) => vec![faults.inject(&item).await?],
            Request::Heal if stage == Stage::Scenario => faults.heal_each().await?,
            Request::Heal => faults.heal(true).await?,
            Request::HealOne(item) => match faults.heal_one(&item).await? {
                Ok(receipt) => vec![receipt],
                Err(why) => return Ok((vec![why], Exit::Unknown)),
            },
            Request::Port { node, port } => {
                let replicas = cluster.replicas(&node, port)?;
                let address = match self.published.get(&replicas) {
                    Some(address) => *address,
                    None => {
                        self.publish(listener.context("the request has no listener")?, replicas, cluster)?
                    }
                };
                vec![address.to_string()]
            }
            Request::Begin(_) => {
                ensure!(stage != Stage::Scenario, "a scenario is under way: end it with squall fault --end");
                ensure!(
                    stage == Stage::Idle && environment.is_local(),
                    "a scenario needs a local cluster of squall up"
                );
                bail!("a scenario begins without faults: first run squall fault heal")
            }
            Request::End { .. } => {
                bail!("no scenario is under way: begin one with squall fault --begin NAME")
            }
        };
        Ok((lines, Exit::Valid))
    }
}
