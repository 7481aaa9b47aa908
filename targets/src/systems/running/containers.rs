//! Tracks containers across restarts. A restarted container has a new network namespace without the faults of the old
//! one, and the engine may have given it another container's address.
//!
//! The rest of squall keeps using the addresses that the nodes had at first. They are translated here.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result};
use async_trait::async_trait;
use serde_json::Value;
use squall_history::parallel::Locked;
use squall_history::{Doubt, Receipt, Subject};
use squall_node::containers::Engine;

use crate::agent::{Reply, Request};
use crate::cluster::{AgentLink, Cluster};

/// The kinds of fault that act in a container's network namespace and have IP addresses in their arguments.
const ON_NETWORK: [&str; 3] = ["cut", "packets", "regions"];

/// The address used for a stopped container whose own address may have been reassigned. Connections to it fail at once.
const NOWHERE: IpAddr = IpAddr::V4(Ipv4Addr::BROADCAST);

/// The containers of a run. Clones share their state.
#[derive(Clone, Default)]
pub struct Containers(Arc<Shared>);

impl std::fmt::Debug for Containers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Containers").finish_non_exhaustive()
    }
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    /// The active network faults by node and kind. The lock is held while a fault is sent to an agent, so that a healed
    /// fault is not re-injected.
    faults: tokio::sync::Mutex<BTreeMap<(usize, String), Value>>,
}

#[derive(Default)]
struct State {
    /// The tracked containers, by the position of their node.
    nodes: BTreeMap<usize, Followed>,
    /// Maps each original address to the current one.
    addresses: BTreeMap<IpAddr, IpAddr>,
    /// The network faults that could not be injected again.
    doubts: Vec<Doubt>,
}

struct Followed {
    engine: Engine,
    name: String,
    first: Vec<IpAddr>,
    agent: Arc<dyn AgentLink>,
    is_down: bool,
    has_lost_address: bool,
    /// The container's pids at the last check; empty right after squall has started it.
    pids: Vec<i32>,
    /// The number of starts so far.
    starts: u64,
}

impl State {
    /// Records that the container with the original address `first` now has the address `present`. Any other container
    /// that had `present` must be down. It is mapped to the address that has become free, so that fault rules that name
    /// it affect no running container. Returns whether anything changed.
    fn moved(&mut self, first: IpAddr, present: IpAddr) -> bool {
        let free = self.addresses[&first];
        self.addresses.values_mut().filter(|it| **it == present).for_each(|it| *it = free);
        self.addresses.insert(first, present);
        free != present
    }

    fn translated(&self, args: &Value) -> Value {
        match args {
            Value::String(text) => {
                let present = text.parse().ok().and_then(|ip: IpAddr| self.addresses.get(&ip));
                present.map_or(text.clone(), IpAddr::to_string).into()
            }
            Value::Array(items) => items.iter().map(|item| self.translated(item)).collect(),
            Value::Object(entries) => {
                entries.iter().map(|(key, it)| (key.clone(), self.translated(it))).collect()
            }
            other => other.clone(),
        }
    }
}

impl Containers {
    /// Sends each agent the name of its container. Containers on this machine are tracked from now on.
    ///
    /// # Errors
    /// If no engine has one of the containers.
    pub async fn adopt(&self, cluster: &Cluster, names: &[String], are_here: bool) -> Result<Cluster> {
        let mut adopted = cluster.clone();
        for (at, (node, name)) in adopted.nodes.iter_mut().zip(names).enumerate() {
            node.manage(name.clone()).await.with_context(|| format!("container {name}"))?;
            if !are_here {
                continue;
            }
            let engine = Engine::of(name)?;
            let first = engine.addresses(name)?;
            *node = node.behind(|agent| {
                let mut state = self.0.state.locked();
                state.addresses.extend(first.iter().map(|ip| (*ip, *ip)));
                let (name, inner) = (name.clone(), agent.clone());
                state.nodes.insert(
                    at,
                    Followed {
                        engine,
                        name,
                        first,
                        agent,
                        is_down: false,
                        has_lost_address: false,
                        pids: Vec::new(),
                        starts: 0,
                    },
                );
                Arc::new(Link { containers: self.clone(), at, inner })
            });
        }
        Ok(adopted)
    }

    /// The current client address of the node whose original address was `first`. The address of a port that is
    /// published on the host never changes.
    pub(super) fn address(&self, at: usize, first: IpAddr) -> IpAddr {
        let state = self.0.state.locked();
        match state.nodes.get(&at).filter(|node| node.first.contains(&first)) {
            Some(node) if node.has_lost_address => NOWHERE,
            Some(_) => state.addresses[&first],
            None => first,
        }
    }

    /// Call this before a container starts. It invalidates the addresses of the other stopped containers, because the
    /// starting container may be given one of them.
    pub(super) fn will_start(&self, at: usize) {
        for (other, node) in &mut self.0.state.locked().nodes {
            node.has_lost_address |= node.is_down && *other != at;
            node.is_down |= *other == at;
        }
    }

    /// Whether something other than squall has restarted the container since the last check.
    ///
    /// # Errors
    /// If the container is not tracked, or its agent has exited.
    pub(super) async fn look(&self, at: usize) -> Result<bool> {
        let found = self.0.state.locked().nodes.get(&at).map(|node| (node.agent.clone(), node.starts));
        let (agent, starts) = found.context("the node is not a container")?;
        let Reply::Pids { pids } = agent.call(Request::Pids).await? else { return Ok(false) };
        let mut state = self.0.state.locked();
        let node = state.nodes.get_mut(&at).expect("it was found above");
        if pids.is_empty() || node.is_down || node.starts != starts {
            return Ok(false);
        }
        let was_restarted = !node.pids.is_empty() && !pids.iter().any(|pid| node.pids.contains(pid));
        node.pids = pids;
        Ok(was_restarted)
    }

    /// Handles a restart that squall did not cause, with the same bookkeeping as for a start by squall.
    pub(super) async fn follow_restart(&self, at: usize) -> Result<()> {
        self.will_start(at);
        self.has_started(at).await?;
        let (agent, container) = self
            .0
            .state
            .locked()
            .nodes
            .get(&at)
            .map(|it| (it.agent.clone(), it.name.clone()))
            .context("the node is not a container")?;
        agent.call(Request::Manage { container }).await.map(drop)
    }

    pub(super) fn doubts(&self) -> Vec<Doubt> {
        self.0.state.locked().doubts.clone()
    }

    /// The address at which clients reach a container of a compose stack.
    ///
    /// # Errors
    /// If the container is not running.
    pub fn first_address(container: &str) -> Result<IpAddr> {
        let addresses = Engine::of(container)?.addresses(container)?;
        addresses.first().copied().with_context(|| format!("the container {container} is not running"))
    }

    /// Reads the addresses of a container that was started, and re-injects the network faults that this affects.
    pub(super) async fn has_started(&self, at: usize) -> Result<()> {
        let Some((engine, name)) =
            self.0.state.locked().nodes.get(&at).map(|it| (it.engine, it.name.clone()))
        else {
            return Ok(());
        };
        let present = tokio::task::spawn_blocking(move || engine.addresses(&name)).await??;
        let faults = self.0.faults.lock().await;
        let mut renewed = Vec::new();
        {
            let mut state = self.0.state.locked();
            let node = state.nodes.get_mut(&at).expect("it was found above");
            (node.is_down, node.has_lost_address, node.pids) = (false, false, Vec::new());
            node.starts += 1;
            let mut has_moved = false;
            for (first, present) in node.first.clone().into_iter().zip(present) {
                has_moved |= state.moved(first, present);
            }
            for ((other, fault), args) in faults.iter() {
                let node = &state.nodes[other];
                if *other == at || (has_moved && !node.is_down) {
                    let request = Request::Inject { fault: fault.clone(), args: state.translated(args) };
                    renewed.push((node.agent.clone(), node.name.clone(), request));
                }
            }
        }
        for (agent, name, request) in renewed {
            if let Reply::Error { message } = agent.call(request).await? {
                let sentence = format!("a network fault of {name} has ended early, at a restart: {message}");
                self.0.state.locked().doubts.push(Doubt::new(Subject::Setup, &name, sentence));
            }
        }
        Ok(())
    }
}

/// The connection to a container's agent, which translates addresses and remembers network faults.
struct Link {
    containers: Containers,
    at: usize,
    inner: Arc<dyn AgentLink>,
}

#[async_trait]
impl AgentLink for Link {
    async fn call(&self, request: Request) -> Result<Reply> {
        match request {
            Request::Inject { fault, args } if ON_NETWORK.contains(&fault.as_str()) => {
                let mut faults = self.containers.0.faults.lock().await;
                let request = Request::Inject {
                    fault: fault.clone(),
                    args: self.containers.0.state.locked().translated(&args),
                };
                faults.insert((self.at, fault), args);
                Ok(match self.inner.call(request).await? {
                    Reply::Error { .. } if self.containers.0.state.locked().nodes[&self.at].is_down => {
                        Reply::Receipt(Receipt::pending("the container is down"))
                    }
                    reply => reply,
                })
            }
            Request::Heal { ref fault } if ON_NETWORK.contains(&fault.as_str()) => {
                let mut faults = self.containers.0.faults.lock().await;
                faults.remove(&(self.at, fault.clone()));
                self.inner.call(request).await
            }
            Request::Kill | Request::Terminate { .. } => {
                self.containers.0.state.locked().nodes.entry(self.at).and_modify(|node| node.is_down = true);
                self.inner.call(request).await
            }
            request => self.inner.call(request).await,
        }
    }

    async fn fetch_logs(&self) -> Result<()> {
        self.inner.fetch_logs().await
    }

    async fn close(&self) {
        self.inner.close().await;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn no_two_nodes_ever_have_the_same_address() {
        let ip = |last: u8| IpAddr::from([10, 0, 0, last]);
        let mut state = State { addresses: [1, 2, 3].map(|it| (ip(it), ip(it))).into(), ..State::default() };
        let cut = json!({"at": "node", "pairs": [["10.0.0.1", "10.0.0.2"], ["10.0.0.3", "10.0.0.9"]]});
        assert!(!state.moved(ip(3), ip(3)) && state.translated(&cut) == cut);
        assert!(state.moved(ip(2), ip(1)));
        assert_eq!(state.translated(&cut)["pairs"][0], json!(["10.0.0.2", "10.0.0.1"]));
        assert!(state.moved(ip(1), ip(4)));
        assert_eq!(Vec::from_iter(state.addresses.into_values()), [4, 1, 3].map(ip));
    }
}
