//! Partitions and packet faults between pods, through the resources of Chaos Mesh.
//!
//! Each fault is a file of `NetworkChaos` resources that `kubectl` applies, and deletes to heal it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use serde::Deserialize as _;
use serde_json::{Value, json};
use squall_checkers::Receipt;
use squall_nemeses::faults::{CutArgs, PORTS, PacketArgs, Profile, Spread};
use squall_targets::agent::{Reply, Request};
use squall_targets::cluster::AgentLink;
use squall_targets::{Cluster, NodeHandle, Unavailable};
use squall_workloads::Node;
use tokio::process::Command;

/// The kinds of node-level fault that Chaos Mesh injects.
const KINDS: [&str; 2] = ["cut", "packets"];
/// A fault expires after this time, in case squall is killed.
const LASTS: Duration = Duration::from_secs(120);
/// The time-out for Chaos Mesh to inject or heal one fault.
const WITHIN: &str = "--timeout=20s";

/// The pods of a cluster, in the order of its nodes.
#[derive(Clone, Debug)]
pub(super) struct ChaosMesh {
    pub(super) namespace: String,
    pub(super) pods: Vec<String>,
}

/// Packets from one set of pods to another, and what happens to them.
type Flows = Vec<(BTreeSet<usize>, BTreeSet<usize>, Value)>;

impl ChaosMesh {
    /// A placeholder address for a pod, from a range that is never assigned (RFC 5737). Real addresses cannot identify
    /// pods, because several pods may be reached through the same one.
    pub(super) fn address(at: usize) -> IpAddr {
        Ipv4Addr::new(192, 0, 2, u8::try_from(at + 1).unwrap_or(u8::MAX)).into()
    }

    /// Returns the cluster with its network faults delegated to Chaos Mesh. Resource files are written below `folder`.
    pub(super) fn take_over(&self, cluster: Cluster, run: &str, folder: &Path) -> Cluster {
        let mesh = Arc::new(Mesh {
            pods: self.clone(),
            addresses: cluster.nodes.iter().map(|node| node.node.ips().collect()).collect(),
            run: run.to_owned(),
            folder: folder.to_owned(),
            injections: AtomicUsize::new(0),
            injected: Mutex::default(),
        });
        let line = |agent: Option<Arc<dyn AgentLink>>, at: usize| -> Arc<dyn AgentLink> {
            Arc::new(Line { agent, at, mesh: mesh.clone() })
        };
        let nodes = cluster.nodes.iter().enumerate();
        let nodes = nodes.map(|(at, node)| node.behind(|agent| line(Some(agent), at))).collect();
        let switch = Node::new("chaos-mesh", Ipv4Addr::UNSPECIFIED);
        Cluster::new(nodes, Some(NodeHandle::new(switch, line(None, 0))))
    }

    /// The resources of one fault, as input for `kubectl apply`.
    pub(super) fn resources(&self, name: &str, flows: &Flows) -> Value {
        let pods = |at: &BTreeSet<usize>| {
            let names: Vec<&String> = at.iter().filter_map(|&at| self.pods.get(at)).collect();
            json!({ "pods": { &self.namespace: names } })
        };
        let resource = |(number, (from, to, action)): (usize, &(BTreeSet<usize>, BTreeSet<usize>, Value))| {
            let mut spec = json!({
                "mode": "all",
                "selector": pods(from),
                "direction": "to",
                "target": { "mode": "all", "selector": pods(to) },
                "duration": format!("{}s", LASTS.as_secs()),
            });
            let action = action.as_object().into_iter().flatten();
            action.for_each(|(field, value)| spec[field] = value.clone());
            json!({
                "apiVersion": "chaos-mesh.org/v1alpha1",
                "kind": "NetworkChaos",
                "metadata": {
                    "name": format!("{name}-{}", number + 1),
                    "namespace": &self.namespace,
                    "labels": { "app.kubernetes.io/managed-by": "squall" },
                },
                "spec": spec,
            })
        };
        let items: Vec<Value> = flows.iter().enumerate().map(resource).collect();
        json!({ "apiVersion": "v1", "kind": "List", "items": items })
    }

    /// The resources that partition the first node from the others.
    pub(super) fn example(&self) -> Value {
        let others: BTreeSet<usize> = (1..self.pods.len()).collect();
        let cut = json!({ "action": "partition" });
        let flows = vec![([0].into(), others.clone(), cut.clone()), (others, [0].into(), cut)];
        self.resources("squall-cut", &flows)
    }
}

/// Translates a packet profile into a `netem` action of Chaos Mesh.
fn netem(profile: &Profile) -> Result<Value, Unavailable> {
    let known = Profile {
        delay_ms: profile.delay_ms,
        jitter_ms: profile.jitter_ms,
        loss: profile.loss,
        loss_correlation: profile.loss_correlation,
        duplicate: profile.duplicate,
        corrupt: profile.corrupt,
        spread: Spread::Uniform,
        ..Profile::default()
    };
    if known != *profile {
        let what = format!("Chaos Mesh cannot combine {profile} in one resource");
        return Err(Unavailable::new(what, "use delay, jitter, loss, duplicate or corrupt"));
    }
    let percent = |share: f64| ((share * 1e5).round() / 1e3).to_string();
    let mut spec = json!({ "action": "netem" });
    if profile.delay_ms > 0.0 {
        let [latency, jitter] = [profile.delay_ms, profile.jitter_ms].map(|ms| format!("{ms}ms"));
        spec["delay"] = json!({ "latency": latency, "jitter": jitter });
    }
    if profile.loss > 0.0 {
        spec["loss"] =
            json!({ "loss": percent(profile.loss), "correlation": percent(profile.loss_correlation) });
    }
    for (name, share) in [("duplicate", profile.duplicate), ("corrupt", profile.corrupt)] {
        if share > 0.0 {
            spec[name] = json!({ name: percent(share) });
        }
    }
    Ok(spec)
}

/// The state of the Chaos Mesh faults during a run.
struct Mesh {
    pods: ChaosMesh,
    /// The addresses of each node.
    addresses: Vec<Vec<IpAddr>>,
    run: String,
    folder: PathBuf,
    /// The number of injections so far, which names their files.
    injections: AtomicUsize,
    /// The active faults, by kind and node.
    injected: Mutex<BTreeMap<(String, usize), Injected>>,
}

#[derive(Clone)]
struct Injected {
    file: String,
    since: Instant,
    directions: usize,
    is_confirmed: bool,
}

/// A link that passes network faults to Chaos Mesh and all other requests to a node's agent. Without an agent, it
/// represents the network between all nodes.
struct Line {
    agent: Option<Arc<dyn AgentLink>>,
    at: usize,
    mesh: Arc<Mesh>,
}

#[async_trait]
impl AgentLink for Line {
    async fn call(&self, request: Request) -> Result<Reply> {
        let is_ours = |fault: &str| KINDS.contains(&fault) && (self.agent.is_none() || fault != "cut");
        let done = match (&request, &self.agent) {
            (Request::Probe { fault, .. }, _) if is_ours(fault) => {
                self.mesh.probe().await.map(|()| Reply::Done)
            }
            (Request::Inject { fault, args }, _) if is_ours(fault) => {
                self.mesh.inject(fault, self.at, args).await.map(Reply::Receipt)
            }
            (Request::Heal { fault }, _) if is_ours(fault) => {
                self.mesh.heal(fault, self.at).await.map(Reply::Receipt)
            }
            (_, Some(agent)) => agent.call(request).await,
            (_, None) => Ok(Reply::Done),
        };
        done.or_else(|error| match error.downcast::<Unavailable>() {
            Ok(missing) => Ok(Reply::Unavailable(missing)),
            Err(error) => Ok(Reply::Error { message: format!("{error:#}") }),
        })
    }

    async fn fetch_logs(&self) -> Result<()> {
        match &self.agent {
            Some(agent) => agent.fetch_logs().await,
            None => Ok(()),
        }
    }

    async fn close(&self) {
        if let Some(agent) = &self.agent {
            agent.close().await;
        }
    }
}

impl Mesh {
    async fn probe(&self) -> Result<()> {
        let asked = ["auth", "can-i", "create", "networkchaos.chaos-mesh.org", "-n", &self.pods.namespace];
        // `can-i` says yes to an administrator even if the resource type does not exist; listing it then fails.
        let listed = ["get", "networkchaos.chaos-mesh.org", "-o", "name", "-n", &self.pods.namespace];
        if let Err(error) = kubectl(&asked).await.and(kubectl(&listed).await) {
            let what = format!("cannot create Chaos Mesh resources in {}: {error:#}", self.pods.namespace);
            let remedy = "install Chaos Mesh there, and let `kubectl` create and list networkchaos";
            return Err(Unavailable::new(what, remedy).into());
        }
        Ok(())
    }

    async fn inject(&self, fault: &str, at: usize, args: &Value) -> Result<Receipt> {
        let (flows, directions) = self.flows(fault, at, args)?;
        // Chaos Mesh refuses to change a resource.
        self.heal(fault, at).await?;
        let name = format!("squall-{fault}-{}-{}", at + 1, self.run.rsplit('-').next().unwrap_or_default());
        let number = self.injections.fetch_add(1, Ordering::Relaxed) + 1;
        let file =
            self.folder.join(format!("{number}-{fault}-n{}.json", at + 1)).to_string_lossy().into_owned();
        tokio::fs::create_dir_all(&self.folder).await?;
        tokio::fs::write(&file, serde_json::to_vec_pretty(&self.pods.resources(&name, &flows))?).await?;
        let since = Instant::now();
        let note = |is_confirmed| {
            let injected = Injected { file: file.clone(), since, directions, is_confirmed };
            self.injected().insert((fault.to_owned(), at), injected);
        };
        note(false);
        kubectl(&["apply", "-f", &file]).await?;
        kubectl(&["wait", "-f", &file, "--for=condition=AllInjected", WITHIN]).await?;
        let missing =
            missing_pods(&serde_json::from_str(&kubectl(&["get", "-f", &file, "-o", "json"]).await?)?);
        if !missing.is_empty() {
            let missing = Vec::from_iter(missing).join(", ");
            return Ok(Receipt::unconfirmed(format!(
                "Chaos Mesh injected nothing into {missing}: does the pod exist?"
            )));
        }
        note(true);
        Ok(Receipt::confirmed(format!("Chaos Mesh reports AllInjected for {directions} directions"))
            .with("directions", directions))
    }

    async fn heal(&self, fault: &str, at: usize) -> Result<Receipt> {
        let key = (fault.to_owned(), at);
        let injected = self.injected().get(&key).cloned();
        let Some(Injected { file, since, directions, is_confirmed }) = injected else {
            return Ok(Receipt::unconfirmed("nothing was injected"));
        };
        let lasted = since.elapsed();
        kubectl(&["delete", "-f", &file, "--ignore-not-found", WITHIN]).await?;
        self.injected().remove(&key);
        let evidence = match lasted > LASTS {
            false => format!("{directions} directions recovered by Chaos Mesh"),
            true => format!("it ended by itself after {} s", LASTS.as_secs()),
        };
        Ok(Receipt { confirmed: is_confirmed && lasted <= LASTS, ..Receipt::confirmed(evidence) }
            .with("directions", directions))
    }

    fn injected(&self) -> MutexGuard<'_, BTreeMap<(String, usize), Injected>> {
        self.injected.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The flows that a fault affects, and the number of directed node pairs in them. For a packet fault, `at` is the
    /// receiving node.
    fn flows(&self, fault: &str, at: usize, args: &Value) -> Result<(Flows, usize)> {
        let node = |ip: IpAddr| {
            self.addresses.iter().position(|ips| ips.contains(&ip)).context("an unknown address")
        };
        let mut pairs: Vec<(usize, usize, Value)> = Vec::new();
        if fault == "cut" {
            let CutArgs { pairs: cut, how, .. } = CutArgs::deserialize(args)?;
            if !how.is_plain() {
                let what =
                    format!("Chaos Mesh can only drop all packets, all the time: it does not support {how}");
                return Err(Unavailable::new(what, "leave that out").into());
            }
            for (from, to) in cut {
                pairs.push((node(from)?, node(to)?, json!({ "action": "partition" })));
            }
        } else {
            if args.get(PORTS).is_some() {
                let what = "Chaos Mesh cannot limit a packet fault to some ports";
                return Err(Unavailable::new(what, "leave that out").into());
            }
            for flow in PacketArgs::deserialize(args)?.flows {
                pairs.push((node(flow.from)?, at, netem(&flow.profile)?));
            }
        }
        ensure!(!pairs.is_empty(), "no packets go between these nodes");
        let directions = pairs.len();
        // Senders with the same receivers and the same action share one resource.
        let mut receivers: BTreeMap<(usize, String), (BTreeSet<usize>, Value)> = BTreeMap::new();
        for (from, to, action) in pairs {
            receivers.entry((from, action.to_string())).or_insert((BTreeSet::new(), action)).0.insert(to);
        }
        let mut flows = Flows::new();
        for ((from, _), (to, action)) in receivers {
            match flows.iter_mut().find(|(_, others, other)| *others == to && *other == action) {
                Some((senders, ..)) => drop(senders.insert(from)),
                None => flows.push(([from].into(), to, action)),
            }
        }
        Ok((flows, directions))
    }
}

/// The pods, as `namespace/pod`, that these resources select but that have no record in the resources' status. Chaos
/// Mesh skips a pod that does not exist, and `AllInjected` covers only the remaining pods.
fn missing_pods(resources: &Value) -> BTreeSet<String> {
    // `kubectl get` prints a single resource without a list around it.
    let items = resources["items"].as_array().map_or(std::slice::from_ref(resources), Vec::as_slice);
    let mut missing = BTreeSet::new();
    for item in items {
        let records = item["status"]["experiment"]["containerRecords"].as_array();
        let has_record = |pod: &String| records.into_iter().flatten().any(|record| record["id"] == **pod);
        for selector in [&item["spec"]["selector"], &item["spec"]["target"]["selector"]] {
            for (namespace, pods) in selector["pods"].as_object().into_iter().flatten() {
                let pods = pods.as_array().into_iter().flatten().filter_map(Value::as_str);
                missing.extend(pods.map(|pod| format!("{namespace}/{pod}")).filter(|pod| !has_record(pod)));
            }
        }
    }
    missing
}

/// Runs `kubectl`, and returns its standard output if it succeeds.
async fn kubectl(words: &[&str]) -> Result<String> {
    let output = Command::new("kubectl").args(words).stdin(Stdio::null()).kill_on_drop(true).output().await;
    let output = output.context("kubectl cannot be started")?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    let said = [text(&output.stderr), text(&output.stdout)].into_iter().find(|said| !said.is_empty());
    ensure!(
        output.status.success(),
        "kubectl {}: {}",
        words[0],
        said.unwrap_or_else(|| output.status.to_string())
    );
    Ok(text(&output.stdout))
}

#[cfg(test)]
mod tests;
