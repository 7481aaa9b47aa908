//! The configuration of a run: `run.toml`.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use squall_base::client_node;
use squall_base::shell::shell_quoted;
use squall_history::{Origin, Process, node_names};

use super::traces::{Suspect, SuspectOutage};
use crate::Timestamp;

/// Everything needed to repeat a run: `run.toml`. Unknown fields, such as those of a newer squall, are kept in `extra`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RunConfig {
    /// The version of squall that made the run.
    pub version: String,
    /// The command line, program first.
    pub argv: Vec<String>,
    /// The seed of every random choice. Written as a hexadecimal string, because TOML integers are signed 64-bit.
    #[serde(with = "hex")]
    pub seed: u64,
    /// When the run began.
    pub started: Timestamp,
    /// The name of the target: the system under test.
    pub target: String,
    /// The name of the workload.
    pub workload: String,
    /// The names of the requested nemeses.
    pub nemeses: Vec<String>,
    /// The nodes' names, in order.
    pub nodes: Vec<String>,
    /// Number of client threads.
    pub concurrency: u32,
    /// The requested operations per second over all clients; absent if clients run as fast as they can.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_hz: Option<f64>,
    /// The time limit for the clients, in seconds.
    pub time_limit_s: f64,
    /// Options of the target.
    #[serde(skip_serializing_if = "toml::Table::is_empty")]
    pub target_options: toml::Table,
    /// Options of the workload.
    #[serde(skip_serializing_if = "toml::Table::is_empty")]
    pub workload_options: toml::Table,
    /// Options of the nemeses.
    #[serde(skip_serializing_if = "toml::Table::is_empty")]
    pub nemesis_options: toml::Table,
    /// The text of the fault schedule file, if one was used.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub schedule: String,
    /// Warnings recorded during the run, one sentence each.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// All other fields: the environment, the mechanisms in use, and fields written by other versions.
    #[serde(flatten)]
    pub extra: toml::Table,
}

/// Formats a seed in hexadecimal, as it is printed and as `--seed` accepts it.
pub fn seed_hex(seed: u64) -> String {
    format!("{seed:08x}")
}

mod hex {
    use serde::{Deserialize, Deserializer, Serializer, de};

    pub(crate) fn serialize<S: Serializer>(seed: &u64, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&super::seed_hex(*seed))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
        let text = String::deserialize(deserializer)?;
        u64::from_str_radix(&text, 16)
            .map_err(|_| de::Error::custom(format!("seed: expected hexadecimal digits, got {text:?}")))
    }
}

/// A key in [`RunConfig::extra`]: see [`RunConfig::client_nodes`].
const CLIENT_NODES: &str = "client_nodes";

/// The key of the run whose violation a trial examines.
const TRIAL_OF: &str = "trial_of";

/// A key in [`RunConfig::extra`]: see [`RunConfig::earlier_faults`].
const EARLIER_FAULTS: &str = "earlier_faults";

/// The keys of the conclusions from traces.
const SUSPECTS: &str = "suspects";
const SUSPECT_OUTAGES: &str = "suspect_outages";
const CALLED: &str = "called_service";

/// A key in [`RunConfig::extra`]: see [`RunConfig::clients_move`].
const CLIENTS_MOVE: &str = "clients_move";
/// A key in [`RunConfig::extra`]: see [`RunConfig::refused`].
const REFUSED: &str = "refused";
/// A key in [`RunConfig::extra`]: see [`RunConfig::is_cut_off`].
const CUT_OFF: &str = "cut_off";

/// A key in [`RunConfig::extra`]: see [`RunConfig::zero_unix_ns`].
pub(crate) const ZERO: &str = "zero_unix_ns";
/// A key in [`RunConfig::extra`]: whether the cluster was kept running after a violation.
const HELD: &str = "held";
/// A key in [`RunConfig::extra`]: see [`RunConfig::server_version`].
const SERVER_VERSION: &str = "server_version";

impl RunConfig {
    /// The version of the system under test, if the target reported one. Runs of earlier versions of squall lack it.
    pub fn server_version(&self) -> Option<&str> {
        self.extra.get(SERVER_VERSION)?.as_str()
    }

    /// Records the version of the system under test.
    pub fn set_server_version(&mut self, version: Option<String>) {
        self.extra.extend(version.map(|version| (SERVER_VERSION.to_owned(), version.into())));
    }

    /// The wall-clock time of the history's time zero, in Unix nanoseconds. Runs of earlier versions lack it.
    pub fn zero_unix_ns(&self) -> Option<u64> {
        self.extra.get(ZERO)?.as_integer()?.try_into().ok()
    }

    /// Records the wall-clock time of the history's time zero.
    pub fn set_zero(&mut self, zero: std::time::SystemTime) {
        let since = zero.duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        self.extra.insert(ZERO.to_owned(), (since.as_nanos() as i64).into());
    }

    /// The origin for log timestamps: time zero, or the start of the run if its clients never began.
    pub(crate) fn zero_or_start_unix_ns(&self) -> i64 {
        self.zero_unix_ns().unwrap_or(self.started.unix_ms.saturating_mul(1_000_000)) as i64
    }

    /// Whether the cluster was held after a violation, so that its faults were healed long after the history's end.
    pub(crate) fn was_held(&self) -> bool {
        self.extra.contains_key(HELD)
    }

    /// Records that the cluster is held.
    pub fn set_held(&mut self) {
        self.extra.insert(HELD.to_owned(), true.into());
    }

    /// The key in [`extra`](RunConfig::extra) of the consistency model that the system claims.
    pub const MODEL: &str = "model";

    /// The workload and the consistency model that the run is checked against.
    pub fn origin(&self) -> Origin {
        let model = self.extra.get(RunConfig::MODEL).and_then(toml::Value::as_str);
        Origin { workload: self.workload.clone(), model: model.map(str::to_owned) }
    }

    /// Whether the run was interrupted or killed.
    pub fn is_cut_off(&self) -> bool {
        self.extra.get(CUT_OFF).and_then(toml::Value::as_bool).unwrap_or_else(|| self.has_cut_off_note())
    }

    /// Records whether the run was interrupted or killed.
    pub fn set_cut_off(&mut self, is_cut_off: bool) {
        self.extra.remove(CUT_OFF);
        self.extra.extend(is_cut_off.then(|| (CUT_OFF.to_owned(), true.into())));
    }

    /// Whether each new process of a client thread moves on to the next node. In runs of earlier versions, each thread
    /// stayed on one node.
    pub(crate) fn clients_move(&self) -> bool {
        self.extra.get(CLIENTS_MOVE).and_then(toml::Value::as_bool).unwrap_or(false)
    }

    /// Records that each new process of a thread talks to the next node.
    pub fn with_moving_clients(mut self) -> RunConfig {
        self.extra.insert(CLIENTS_MOVE.to_owned(), true.into());
        self
    }

    /// The nodes to which clients connect. These are all nodes, unless the target gives them different roles.
    pub(crate) fn client_nodes(&self) -> Vec<&str> {
        let listed = self.extra.get(CLIENT_NODES).and_then(toml::Value::as_array);
        let is_listed = |node: &&str| listed.is_none_or(|all| all.iter().any(|it| it.as_str() == Some(node)));
        self.nodes.iter().map(String::as_str).filter(is_listed).collect()
    }

    /// Records that clients connect only to the nodes whose positions satisfy `serves`.
    pub fn with_client_nodes(mut self, serves: impl Fn(usize) -> bool) -> RunConfig {
        let serving = self.nodes.iter().enumerate().filter(|(position, _)| serves(*position));
        let serving = Vec::from_iter(serving.map(|(_, node)| node.clone()));
        self.extra.extend((serving != self.nodes).then(|| (CLIENT_NODES.to_owned(), serving.into())));
        self
    }

    /// Why the run could not start; `None` unless it was refused.
    pub fn refused(&self) -> Option<&str> {
        self.extra.get(REFUSED).and_then(toml::Value::as_str)
    }

    /// The command line without `--seed`, `--results` and the checksums of variables. Runs with the same value count
    /// as the same test.
    pub fn test(&self) -> String {
        let mut test = Vec::new();
        let mut words = self.argv.iter().skip(1).skip_while(|word| *word == "test");
        while let Some(word) = words.next() {
            match word.as_str() {
                "--seed" | "--results" => drop(words.next()),
                word if word.starts_with("--seed=") || word.starts_with("--results=") => {}
                // The `-o` before it goes too.
                word if word.starts_with("variables=") && self.tested().project.is_some() => drop(test.pop()),
                word => test.push(shell_quoted(word)),
            }
        }
        match test.is_empty() {
            true => format!("-t {} -w {} -n {}", self.target, self.workload, self.nemeses.join(",")),
            false => test.join(" "),
        }
    }

    /// The directory's name: `<YYYYMMDD-HHMMSS>-<target>-<workload>-<first 4 digits of the seed>`.
    pub(crate) fn run_id(&self) -> String {
        let seed = &seed_hex(self.seed)[..4];
        format!("{}-{}-{}-{seed}", self.started.compact(), slug(&self.target), slug(&self.workload))
    }

    /// The command that repeats the run, quoted for a shell. The seed is added where the command line lacked it.
    pub fn again(&self) -> String {
        let mut words: Vec<String> = match self.argv.as_slice() {
            [] => vec![
                "squall".into(),
                "test".into(),
                "-t".into(),
                self.target.clone(),
                "-w".into(),
                self.workload.clone(),
            ],
            [_, rest @ ..] => std::iter::once("squall".to_owned()).chain(rest.iter().cloned()).collect(),
        };
        if self.argv.is_empty() && !self.nemeses.is_empty() {
            words.extend(["-n".into(), self.nemeses.join(",")]);
        }
        // The command of a scenario only starts its cluster.
        if self.workload != Origin::SCENARIO
            && !words.iter().any(|word| word == "--seed" || word.starts_with("--seed="))
        {
            words.extend(["--seed".into(), seed_hex(self.seed)]);
        }
        words.iter().map(|word| shell_quoted(word)).collect::<Vec<_>>().join(" ")
    }

    /// The client thread that runs a process. As in Jepsen, a process that ends in `info` is replaced by one whose id
    /// is higher by the concurrency, so the thread is the id modulo the concurrency.
    pub fn thread_of(&self, process: Process) -> Option<u32> {
        match process {
            Process::Client(id) if self.concurrency > 0 => Some(id % self.concurrency),
            _ => None,
        }
    }

    /// Records that the run is a trial on a violation of the run with this id.
    pub fn set_trial_of(&mut self, origin: &str) {
        self.extra.insert(TRIAL_OF.to_owned(), origin.into());
    }

    pub(crate) fn trial_of(&self) -> Option<&str> {
        self.extra.get(TRIAL_OF)?.as_str()
    }

    /// The number of faults that earlier runs have injected into the stack. `None` if the run has started its own.
    pub fn earlier_faults(&self) -> Option<u32> {
        self.extra.get(EARLIER_FAULTS)?.as_integer()?.try_into().ok()
    }

    /// See [`earlier_faults`](RunConfig::earlier_faults).
    pub fn set_earlier_faults(&mut self, faults: u32) {
        self.extra.insert(EARLIER_FAULTS.to_owned(), faults.into());
    }

    /// Records the conclusions from the traces: the suspect faults, and the only service that the actions call.
    pub(crate) fn set_traced(
        &mut self,
        suspects: &[Suspect],
        outages: &[SuspectOutage],
        called: Option<&str>,
    ) {
        self.set_list(SUSPECTS, suspects);
        self.set_list(SUSPECT_OUTAGES, outages);
        self.extra.extend(called.map(|service| (CALLED.to_owned(), service.into())));
    }

    pub(crate) fn suspects(&self) -> Vec<Suspect> {
        self.list(SUSPECTS)
    }

    pub(crate) fn suspect_outages(&self) -> Vec<SuspectOutage> {
        self.list(SUSPECT_OUTAGES)
    }

    fn set_list(&mut self, key: &str, items: &[impl Serialize]) {
        let list = toml::Value::try_from(items).ok().filter(|_| !items.is_empty());
        self.extra.extend(list.map(|list| (key.to_owned(), list)));
    }

    fn list<T: DeserializeOwned>(&self, key: &str) -> Vec<T> {
        self.extra.get(key).and_then(|list| list.clone().try_into().ok()).unwrap_or_default()
    }

    /// Whether the clients are actions that choose among several services, so that their own nodes say nothing.
    fn has_roaming_clients(&self) -> bool {
        let stem = |node| node_names::order(node).0;
        self.workload == Origin::ACTIONS
            && self.client_nodes().windows(2).any(|two| stem(two[0]) != stem(two[1]))
    }

    /// The names among which [`node_of`](Self::node_of) chooses.
    pub(crate) fn client_places(&self) -> Vec<&str> {
        if self.has_roaming_clients() {
            Vec::from_iter(self.node_of(Process::Client(0)))
        } else {
            self.client_nodes()
        }
    }

    /// The node that a process talks to. For actions among several services, the one that they call, if it is known.
    pub fn node_of(&self, process: Process) -> Option<&str> {
        if process != Process::Nemesis && self.has_roaming_clients() {
            return self.extra.get(CALLED)?.as_str();
        }
        Some(&self.nodes[self.node_index_of(process)?])
    }

    /// The position in [`nodes`](Self::nodes) of the node that a process talks to.
    pub(crate) fn node_index_of(&self, process: Process) -> Option<usize> {
        let Process::Client(id) = process else { return None };
        if self.concurrency == 0 || self.nodes.is_empty() {
            return None;
        }
        if self.has_roaming_clients() {
            return self.nodes.iter().position(|node| Some(node.as_str()) == self.node_of(process));
        }
        let id = if self.clients_move() { id } else { id % self.concurrency };
        if !self.extra.contains_key(CLIENT_NODES) {
            return Some(client_node(id, self.concurrency, self.nodes.len()));
        }
        let serving = self.client_nodes();
        let name = serving.get(client_node(id, self.concurrency, serving.len().max(1)))?;
        self.nodes.iter().position(|node| node == name)
    }
}

/// A name that is safe as part of a file name everywhere.
pub(crate) fn slug(name: &str) -> String {
    let safe = |c: char| if c.is_ascii_alphanumeric() || "-_.+".contains(c) { c } else { '_' };
    let slug: String = name.chars().map(safe).take(64).collect();
    let slug = slug.trim_start_matches('.');
    if slug.is_empty() { "none".to_owned() } else { slug.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(crate) fn config() -> RunConfig {
        RunConfig {
            version: "0.1.0".into(),
            argv: ["squall", "test", "-t", "refkv", "-w", "register"].map(String::from).into(),
            seed: 0x7f3a_91c2,
            started: "2026-11-21T08:30:12.000Z".parse().unwrap(),
            target: "refkv".into(),
            workload: "register".into(),
            nodes: ["n1", "n2", "n3"].map(String::from).into(),
            concurrency: 5,
            ..RunConfig::default()
        }
    }

    #[test]
    fn a_run_is_cut_off_by_its_key_or_by_the_note_of_an_earlier_version() {
        assert!(
            RunConfig { notes: vec!["The run was interrupted; the verdict…".into()], ..config() }
                .is_cut_off()
        );
        let mut current = config();
        current.set_cut_off(true);
        assert!(current.is_cut_off());
        current.set_cut_off(false);
        assert!(!current.is_cut_off() && current == config());
    }

    #[test]
    fn the_id_sorts_by_time_and_is_a_safe_file_name() {
        assert_eq!(config().run_id(), "20261121-083012-refkv-register-7f3a");
        let odd = RunConfig { target: "../../etc".into(), workload: String::new(), ..config() };
        assert_eq!(odd.run_id(), "20261121-083012-_.._etc-none-7f3a");
    }

    #[test]
    fn toml_keeps_every_field_including_unknown_ones() {
        let mut config = RunConfig { seed: u64::MAX, rate_hz: Some(12.5), ..config() };
        config.extra.insert("environment".into(), "local".into());
        config.target_options.insert("protocol".into(), "raft".into());
        let text = toml::to_string(&config).unwrap();
        assert!(text.contains("seed = \"ffffffffffffffff\""), "{text}");
        assert_eq!(toml::from_str::<RunConfig>(&text).unwrap(), config);
        assert_eq!(toml::from_str::<RunConfig>("").unwrap(), RunConfig::default());
    }

    #[test]
    fn the_command_repeats_with_the_seed_and_quotes_what_a_shell_would_touch() {
        assert_eq!(config().again(), "squall test -t refkv -w register --seed 7f3a91c2");
        let argv = ["/opt/squall", "test", "--opt", "a b", "--note", "it's", "--seed=1"];
        let odd = RunConfig { argv: argv.map(String::from).into(), ..config() };
        assert_eq!(odd.again(), r"squall test --opt 'a b' --note 'it'\''s' --seed=1");
        let bare = RunConfig { argv: vec![], nemeses: vec!["partition".into(), "kill".into()], ..config() };
        assert_eq!(bare.again(), "squall test -t refkv -w register -n partition,kill --seed 7f3a91c2");
    }

    #[test]
    fn the_same_test_has_the_same_name_whatever_its_seed() {
        let with = |words: &[&str]| {
            let argv =
                ["squall", "test", "-n", "kill"].iter().chain(words).map(|&word| word.into()).collect();
            RunConfig { argv, ..config() }.test()
        };
        assert_eq!(with(&["--seed", "1", "-o", "a b"]), "-n kill -o 'a b'");
        assert_eq!(with(&["--results=x", "-o", "a b", "--seed=2"]), with(&["-o", "a b"]));
        assert_eq!(RunConfig { argv: vec![], ..config() }.test(), "-t refkv -w register -n ");
    }

    #[test]
    fn a_threads_next_process_talks_to_the_next_node() {
        let config = config().with_moving_clients();
        let nodes = |thread: u32| [0, 5, 10, 15].map(|ahead| config.node_of(Process::Client(thread + ahead)));
        assert_eq!(nodes(0), ["n1", "n2", "n3", "n1"].map(Some));
        assert_eq!(nodes(4), ["n2", "n3", "n1", "n2"].map(Some));
        assert_eq!(config.node_of(Process::Nemesis), None);
    }

    /// Runs of earlier versions, in which clients never changed nodes, lack the field `clients_move`.
    #[test]
    fn in_older_runs_processes_keep_the_node_of_their_thread() {
        let config: RunConfig = toml::from_str("nodes = [\"n1\", \"n2\", \"n3\"]\nconcurrency = 5").unwrap();
        assert_eq!(config.node_of(Process::Client(4)), Some("n2"));
        assert_eq!(config.node_of(Process::Client(9)), Some("n2"));
        assert_eq!(config.node_of(Process::Nemesis), None);
        assert_eq!(RunConfig::default().node_of(Process::Client(1)), None);
    }
}
