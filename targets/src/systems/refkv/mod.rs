//! The reference key-value store, as a target: `squall refkv` on each node, HTTP to its clients.

mod client;
mod promises;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use async_trait::async_trait;
use reqwest::Method;
use serde_json::{Value, json};
use squall_history::node_names;
use squall_history::parallel::Locked;
use squall_workloads::Client;
use tokio::task::JoinSet;
use tokio::time::timeout;

use self::client::{OpSet, RefKvClient};
use crate::agent::Spawn;
use crate::clients::endpoints::Endpoints;
use crate::clients::host;
use crate::clients::http::Http;
use crate::clients::timeouts::Timeouts;
use crate::cluster::{Cluster, DATA_DIR, NodeHandle};
use crate::interface::{
    Flags, HuntHints, Membership, Primaries, RunContext, Settling, Target, TargetOptions, Transfer, Versions,
};

/// The target's name.
pub const NAME: &str = "refkv";
/// The key and the description of each option.
pub const OPTIONS: &[(&str, &str)] = &[
    ("design", "the protocol to run (raft if not given)"),
    ("bug", "a bug to switch on; may be repeated"),
    ("flag", "an argument to add to the server's command line; may be repeated"),
    ("programs", "the folder of another build of the server, a program named refkv"),
    ("idempotency-keys", "whether clients send idempotency keys with writes: yes (if not given) or no"),
    ("timeout-ms", "how long a client waits for an answer (by default as long as --op-timeout)"),
    (
        "versions",
        "1,2: the nodes start on version 1, and `upgrade` takes them to version 2 with its new log format",
    ),
];

const MEMBERS: &[&str] = &["v1", "members"];
const LOCAL_MEMBERS: &[&str] = &["v1", "members", "local"];
const LEADER: &[&str] = &["leader"];
const HEALTH: &[&str] = &["health"];
/// The values of the server's `--format`.
const VERSIONS: [&str; 2] = ["1", "2"];
const CLIENT_PORT: u16 = 8080;
const PEER_PORT: u16 = 7080;
/// The timeout for membership requests. It is above the server's 3 s timeout, so that the server can report what it
/// knows about the outcome.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(4);
/// The timeout for status requests, which a node answers at once or not at all.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// The server's default of `--election-timeout-ms`.
const ELECTION_MS: u32 = 400;
/// The shorter time-outs that a hunt sets.
const QUICK: [&str; 3] = ["--election-timeout-ms=150", "--heartbeat-ms=25", "--request-timeout-ms=1000"];

/// The reference key-value store.
pub(crate) struct RefKv {
    /// The words that start the server.
    program: Vec<String>,
    design: String,
    /// The op sets that both the design and the client support.
    op_sets: Vec<&'static str>,
    bugs: Vec<String>,
    flags: Vec<String>,
    /// Whether the nodes can be upgraded.
    has_versions: bool,
    sends_idempotency_keys: bool,
    /// The value of the option `timeout-ms`, which overrides the run's time-out.
    timeout: Option<Duration>,
    run: Mutex<RunContext>,
    members: Http,
    status: Http,
    endpoints: Endpoints,
    /// The nodes whose removal has been requested.
    removed_nodes: Mutex<BTreeSet<String>>,
}

impl RefKv {
    /// Builds the target from the options in [`OPTIONS`]. The server validates the names of the design and the bugs.
    ///
    /// # Errors
    /// If `timeout-ms` is not a number, or `idempotency-keys` is neither yes nor no, or `versions` is not `1,2`.
    pub(crate) fn new(options: &TargetOptions) -> Result<RefKv> {
        let timeout = match options.last("timeout-ms") {
            None => None,
            Some(text) => Some(Duration::from_millis(
                text.parse().map_err(|_| anyhow!("timeout-ms is a number of milliseconds, not {text:?}"))?,
            )),
        };
        let sends_idempotency_keys = match options.last("idempotency-keys") {
            None | Some("yes") => true,
            Some("no") => false,
            Some(text) => bail!("idempotency-keys is yes or no, not {text:?}"),
        };
        let has_versions = match options.last("versions") {
            Some(text) if text != VERSIONS.join(",") => bail!("the versions of refkv are 1,2, not {text:?}"),
            given => given.is_some(),
        };
        let endpoints = Endpoints::default();
        let design = options.last("design").unwrap_or("raft").to_owned();
        let served = promises::of(&design);
        let program = match options.last("programs") {
            Some(folder) => vec![std::path::absolute(Path::new(folder).join(NAME))?.display().to_string()],
            None => vec!["squall".to_owned(), NAME.to_owned()],
        };
        Ok(RefKv {
            program,
            op_sets: OpSet::NAMES.iter().copied().filter(|op_set| served.has(op_set)).collect(),
            design,
            has_versions,
            sends_idempotency_keys,
            bugs: options.all("bug").map(str::to_owned).collect(),
            flags: options.all("flag").map(str::to_owned).collect(),
            timeout,
            run: Mutex::default(),
            members: Http::new(CLIENT_PORT, timeout.unwrap_or(MEMBERS_TIMEOUT))?.at(endpoints.clone()),
            status: Http::new(CLIENT_PORT, STATUS_TIMEOUT)?.at(endpoints.clone()),
            endpoints,
            removed_nodes: Mutex::default(),
        })
    }

    /// An HTTP client for operations.
    fn http(&self) -> Result<Http> {
        let of_run = Timeouts::of_run(self.run.locked().op_timeout);
        let timeouts = self.timeout.map_or(of_run, Timeouts::from);
        Ok(Http::new(CLIENT_PORT, timeouts)?.at(self.endpoints.clone()))
    }

    /// Whether the design is a Raft variant. Only those support membership changes and leadership transfer.
    fn is_raft(&self) -> bool {
        self.design.starts_with("raft")
    }

    /// The server's command line. `flags` come after the flags from the options, and the last of each name wins.
    fn argv(&self, cluster: &Cluster, id: &str, join: bool, flags: &[String]) -> Vec<String> {
        let members: Vec<String> = cluster
            .nodes
            .iter()
            .map(|handle| format!("{}={}", handle.name(), host(handle.node.ip)))
            .collect();
        let mut argv = self.program.clone();
        argv.extend(["--design".to_owned(), self.design.clone()]);
        argv.extend(self.bugs.iter().flat_map(|bug| ["--bug".to_owned(), bug.clone()]));
        let own = [
            ("--id", id),
            ("--cluster", &members.join(",")),
            ("--client-port", &CLIENT_PORT.to_string()),
            ("--peer-port", &PEER_PORT.to_string()),
            ("--data", DATA_DIR),
        ];
        argv.extend(own.iter().flat_map(|(flag, value)| [(*flag).to_owned(), (*value).to_owned()]));
        argv.extend(join.then(|| "--join".to_owned()));
        argv.extend(last_of_each(self.flags.iter().chain(flags)));
        argv
    }

    /// Whether the responding nodes agree that `node` is no longer a member. A removed node must not be started as a
    /// member, because it could then vote.
    async fn was_removed(&self, cluster: &Cluster, node: &NodeHandle) -> bool {
        // Asking all peers for every node that starts would open thousands of connections in a large cluster.
        let may_have_left = self.removed_nodes.locked().contains(node.name());
        if cluster.nodes.len() > node_names::FEW && !may_have_left {
            return false;
        }
        let others = cluster.nodes.iter().filter(|other| other.name() != node.name());
        // A paused node must not delay the start of a node whose removal was never requested.
        let patience = if may_have_left { MEMBERS_TIMEOUT } else { STATUS_TIMEOUT / 5 };
        let answers = timeout(patience, self.ask_all(others, LOCAL_MEMBERS)).await.unwrap_or_default();
        // A node that is waiting to be added has an empty member list, so its answer is ignored.
        let sets = answers.iter().filter_map(|(_, answer)| answer["members"].as_object());
        let mut sets = sets.filter(|set| !set.is_empty()).peekable();
        if cluster.nodes.len() > node_names::FEW {
            // In a large cluster some nodes lag behind or were removed themselves, and still list the node as a member.
            // The majority therefore decides.
            let (with, without): (Vec<_>, Vec<_>) = sets.partition(|set| set.contains_key(node.name()));
            return without.len() > with.len();
        }
        sets.peek().is_some() && !sets.any(|set| set.contains_key(node.name()))
    }

    /// Sends a GET to all these nodes concurrently, and returns the responses of those that answer.
    async fn ask_all<'a>(
        &self,
        nodes: impl Iterator<Item = &'a NodeHandle>,
        path: &'static [&'static str],
    ) -> Vec<(String, Value)> {
        let mut asked = JoinSet::new();
        for handle in nodes {
            let http = self.status.clone();
            let node = handle.node.clone();
            asked.spawn(async move {
                let answer = http.call(Method::GET, &node, path, None, None).await;
                Some((node.name, answer.ok()?))
            });
        }
        asked.join_all().await.into_iter().flatten().collect()
    }

    async fn change(&self, via: &NodeHandle, change: Value) -> Result<()> {
        match self.members.call(Method::POST, &via.node, MEMBERS, Some(change.clone()), None).await {
            Ok(_) => Ok(()),
            Err(failure) => bail!("{}: {change}: {failure}", via.name()),
        }
    }
}

/// Keeps only the last occurrence of each flag, with its value in the form `--a=1` or `--a 1`.
fn last_of_each<'a>(words: impl Iterator<Item = &'a String>) -> Vec<String> {
    let mut flags: Vec<Vec<String>> = Vec::new();
    for word in words {
        match flags.last_mut() {
            Some(flag) if !word.starts_with('-') => flag.push(word.clone()),
            _ => {
                let name = word.split('=').next();
                flags.retain(|flag| flag[0].split('=').next() != name);
                flags.push(vec![word.clone()]);
            }
        }
    }
    flags.concat()
}

#[async_trait]
impl Target for RefKv {
    fn op_sets(&self) -> &[&str] {
        &self.op_sets
    }

    /// Its time-outs are shorter than the workloads' pause before the final reads.
    fn eventually_within(&self) -> std::time::Duration {
        std::time::Duration::ZERO
    }

    fn promises(&self, op_set: &str) -> Option<&str> {
        promises::of(&self.design).model(op_set)
    }

    /// Starts the node as a member or, if it has been removed, as a node that waits to be added again.
    async fn start(&self, cluster: &Cluster, node: &NodeHandle) -> Result<()> {
        self.start_with(cluster, node, &[]).await
    }

    async fn ready(&self, node: &NodeHandle) -> Result<()> {
        match self.status.call(Method::GET, &node.node, &["health"], None, None).await {
            Ok(_) => Ok(()),
            // The response body has no error message; it only shows that the node has no leader yet.
            Err(failure) => bail!("{} is not healthy: {failure}", node.name()),
        }
    }

    async fn occupied(&self, node: &NodeHandle) -> Option<String> {
        let answer = self.status.call(Method::GET, &node.node, &["health"], None, None).await;
        let answers = answer.map_or_else(|failure| failure.status.is_some(), |_| true);
        answers.then(|| format!("port {CLIENT_PORT}"))
    }

    fn configure(&self, run: &RunContext) -> Result<()> {
        self.endpoints.set(&run.endpoints);
        *self.run.locked() = run.clone();
        Ok(())
    }

    fn client(&self, op_set: &str) -> Result<Box<dyn Client>> {
        let op_set = OpSet::from_name(op_set)?;
        let client =
            RefKvClient::new(op_set, self.http()?).with_idempotency_keys(self.sends_idempotency_keys);
        if !self.endpoints.are_given() {
            return Ok(Box::new(client));
        }
        if let OpSet::Object(name) = op_set {
            bail!(
                "the reference KV has one {name} for all runs, so this run would read the data of other \
                 runs; use a workload with keys, such as register, append or set"
            );
        }
        Ok(Box::new(client.of_run(&self.run.locked().name)))
    }

    fn variations(&self) -> &[&[&str]] {
        &[
            &[],
            &["flag=--snapshot-every=1"],
            &["flag=--snapshot-every=30"],
            &["flag=--request-timeout-ms=100"],
            &["idempotency-keys=no"],
        ]
    }

    fn hunt_hints(&self) -> HuntHints {
        // The timing is given here, so that a hunt can begin without measuring it.
        let given = self
            .flags
            .iter()
            .rev()
            .find_map(|flag| flag.strip_prefix("--election-timeout-ms=")?.parse::<u32>().ok());
        let election_ms = given.unwrap_or(ELECTION_MS);
        let quick = if self.is_raft() { &QUICK[..] } else { &[] };
        HuntHints {
            latency: Some(Duration::from_millis(20)),
            // On average the first of two followers times out after 1.3 election timeouts, and must then collect votes.
            failover: Some(Duration::from_millis(election_ms.max(1).into()) * 13 / 8),
            rate: Some(5000.0),
            quick: quick.iter().map(|flag| format!("flag={flag}")).collect(),
            without: if promises::survives_lost_nodes(&self.design) {
                vec![]
            } else {
                vec!["files".to_owned()]
            },
            ..HuntHints::default()
        }
    }

    fn log_events(&self) -> &[&str] {
        if self.is_raft() {
            &["caught up with", "took a snapshot", "installed a snapshot", "removed entries"]
        } else {
            &[]
        }
    }

    fn primaries(&self) -> Option<&dyn Primaries> {
        ["raft", "primary", "queue", "lock"].iter().any(|name| self.design.starts_with(name)).then_some(self)
    }

    fn settling(&self) -> Option<&dyn Settling> {
        Some(self)
    }

    fn membership(&self) -> Option<&dyn Membership> {
        self.is_raft().then_some(self)
    }

    fn flags(&self) -> Option<&dyn Flags> {
        Some(self)
    }

    fn transfer(&self) -> Option<&dyn Transfer> {
        self.is_raft().then_some(self)
    }

    fn versions(&self) -> Option<&dyn Versions> {
        self.has_versions.then_some(self)
    }
}

impl Versions for RefKv {
    fn labels(&self) -> Vec<String> {
        VERSIONS.map(str::to_owned).into()
    }
}

#[async_trait]
impl Flags for RefKv {
    fn choices(&self) -> &[&[&str]] {
        &[
            &["--election-timeout-ms=150"],
            &["--election-timeout-ms=2000"],
            &["--heartbeat-ms=350", "--election-timeout-ms=400"],
            &["--snapshot-every=5"],
        ]
    }

    async fn start_with(&self, cluster: &Cluster, node: &NodeHandle, flags: &[String]) -> Result<()> {
        let join = self.was_removed(cluster, node).await;
        let mut argv = self.argv(cluster, node.name(), join, flags);
        argv.extend(self.has_versions.then(|| format!("--format={}", VERSIONS[node.version()])));
        // Disable backtraces: a Rust program that runs out of memory while printing one deadlocks on the backtrace
        // lock. Under a memory limit the server would then hang instead of crashing.
        let env = [("RUST_BACKTRACE".to_owned(), "0".to_owned())].into();
        node.spawn(Spawn { name: NAME.into(), argv, env }).await?;
        Ok(())
    }
}

#[async_trait]
impl Transfer for RefKv {
    async fn transfer(&self, from: &NodeHandle, to: &NodeHandle) -> Result<()> {
        let body = json!({"to": to.name()});
        match self.status.call(Method::POST, &from.node, LEADER, Some(body), None).await {
            Ok(_) => Ok(()),
            Err(failure) => bail!("{}: a transfer to {}: {failure}", from.name(), to.name()),
        }
    }
}

#[async_trait]
impl Settling for RefKv {
    async fn settled(&self, cluster: &Cluster) -> Result<()> {
        let answers = self.ask_all(cluster.nodes.iter(), HEALTH).await;
        for node in &cluster.nodes {
            let answer = answers.iter().find(|(name, _)| name == node.name());
            if answer.is_none_or(|(_, answer)| answer["settled"] != true) {
                bail!("{} is not in sync with the other nodes, or follows no primary", node.name());
            }
        }
        Ok(())
    }

    /// With Raft there is no need to wait once the cluster has settled: one log orders all changes,
    /// so none arrives late.
    fn quiet(&self) -> Duration {
        if self.is_raft() { Duration::ZERO } else { Duration::from_secs(1) }
    }
}

#[async_trait]
impl Primaries for RefKv {
    async fn primaries(&self, cluster: &Cluster) -> Vec<String> {
        let answers = self.ask_all(cluster.nodes.iter(), LEADER).await;
        let mut leaders: Vec<String> = answers
            .into_iter()
            .filter(|(_, answer)| answer["role"] == "leader")
            .map(|(name, _)| name)
            .collect();
        leaders.sort();
        leaders
    }
}

#[async_trait]
impl Membership for RefKv {
    async fn members(&self, via: &NodeHandle) -> Result<Vec<String>> {
        let answer = self.status.call(Method::GET, &via.node, MEMBERS, None, None).await;
        let answer = answer.map_err(|failure| anyhow!("{}: {failure}", via.name()))?;
        let members = answer["members"].as_object().context("members is not an object")?;
        Ok(members.keys().cloned().collect())
    }

    async fn add(&self, via: &NodeHandle, node: &NodeHandle) -> Result<()> {
        self.change(via, json!({"add": {"id": node.name(), "addr": host(node.node.ip)}})).await
    }

    async fn remove(&self, via: &NodeHandle, node: &NodeHandle) -> Result<()> {
        self.removed_nodes.locked().insert(node.name().to_owned());
        self.change(via, json!({"remove": node.name()})).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_of_several_flags_with_the_same_name_wins() {
        let words = ["--every=5", "--slow", "--lease", "50", "--every", "50", "--lease=7"].map(str::to_owned);
        assert_eq!(last_of_each(words.iter()), ["--slow", "--every", "50", "--lease=7"]);
    }
}
