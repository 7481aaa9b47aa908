//! A test as a value: the system, the workload, the faults and the load. All defaults of a test are here.

mod branch;
mod flag;
mod maelstrom;
mod table;
#[cfg(test)]
pub(crate) mod tests;
mod text;
pub(crate) mod values;

use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use squall_checkers::history::DoubtName;
use squall_checkers::history::pauses::Choice;
use squall_targets::cluster::ssh::{SshOptions, Via};
use squall_workloads::interpreter::Branch;

pub(crate) use self::flag::{Flag, Group};
pub(crate) use self::table::FLAGS;
pub use self::text::SpecError;

/// The number of local nodes, unless the spec or the target asks for another.
pub(crate) const LOCAL_NODES: usize = 5;

/// The `-n` value that selects the schedule designed to expose the enabled bug.
pub(crate) const RECIPE: &str = "recipe";

/// The `-n` value that selects a random schedule generated from the seed.
pub(crate) const SWARM: &str = "swarm";

/// One test: everything that the flags of `squall test` specify. [`Squall::run_spec`](crate::Squall::run_spec) runs it.
///
/// Each method sets the flag of the same name; [`with_flags`](TestSpec::with_flags) also sets those without a method.
/// Names and values are checked when the test is run.
///
/// ```
/// use std::time::Duration;
///
/// use squall::TestSpec;
///
/// let spec = TestSpec::new("etcd").nemesis("partition,kill").nodes(3).time_limit(Duration::from_secs(10));
/// assert_eq!(spec.flags().join(" "), "-t etcd -n partition,kill --nodes 3 --time-limit 10s");
/// assert_eq!(TestSpec::from_flags(spec.flags())?, spec);
/// assert_eq!(TestSpec::from_toml(&spec.to_toml())?, spec);
/// # Ok::<(), squall::SpecError>(())
/// ```
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
#[must_use]
pub struct TestSpec {
    /// A name or a file. Empty if the file of `running` describes the system.
    pub(crate) target: String,
    pub(crate) running: Option<String>,
    pub(crate) allow: Vec<String>,
    pub(crate) workload: Option<String>,
    /// The user's test program, as a file or a command.
    pub(crate) test: Option<String>,
    /// The actions of the test program that clients perform, with their weights, or [`SWARM`].
    pub(crate) actions: Option<String>,
    pub(crate) faults: Faults,
    pub(crate) environment: EnvironmentSpec,
    /// A number, or a multiple of the number of nodes such as `2n`.
    pub(crate) concurrency: String,
    pub(crate) sticky: bool,
    /// `None` for the default, which depends on the workload and the time limit.
    pub(crate) rate: Option<f64>,
    pub(crate) time_limit: Duration,
    pub(crate) interval: Duration,
    pub(crate) op_timeout: Duration,
    pub(crate) ops_per_key: u32,
    /// The bytes of each value that the store gets; 0 if it gets numbers.
    pub(crate) value_size: u64,
    pub(crate) seed: Option<u64>,
    pub(crate) bugs: Vec<String>,
    /// Options of the target, each as `KEY=VALUE`.
    pub(crate) options: Vec<String>,
    pub(crate) model: Option<String>,
    /// The user's checkers, each as a file or a command.
    pub(crate) checkers: Vec<String>,
    /// Isolation levels with the meaning that Maelstrom gives their names, separated by commas.
    pub(crate) consistency_models: Option<String>,
    /// The share of operations that must succeed.
    pub(crate) availability: Option<f64>,
    pub(crate) keep_going: bool,
    /// How long the cluster may take to recover. `None`: half as long as it may take to start.
    pub(crate) recover_within: Option<Duration>,
    /// How long the final reads are repeated while data is missing. `None`: as long as the target says.
    pub(crate) eventually_within: Option<Duration>,
    pub(crate) allow_unrecovered: bool,
    /// The doubts that do not make the verdict unknown.
    pub(crate) accept: Vec<DoubtName>,
    pub(crate) points: bool,
    pub(crate) pcap: bool,
    /// Whether the nodes' data is on the file system for disk faults, even if no fault needs that.
    pub(crate) fuse: bool,
    pub(crate) deterministic: bool,
    /// The items of `--pauses`: see [`Choice`](squall_checkers::history::pauses::Choice).
    pub(crate) pauses: Vec<String>,
    pub(crate) branches: Vec<Branch>,
    /// The time from which no fault and no pause begins.
    pub(crate) calm_from: Option<Duration>,
    /// The maximum number of bytes of the nodes' data that an invalid run keeps.
    pub(crate) data_cap: u64,
}

/// The source of a test's fault schedule.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Faults {
    /// Nemeses separated by commas, [`SWARM`] or [`RECIPE`].
    List(String),
    /// A schedule file.
    File(PathBuf),
    /// The fault journal of a stored run.
    Replay(String),
}

impl Faults {
    /// The list of nemeses, if the schedule comes from one.
    pub(crate) fn list(&self) -> Option<&str> {
        if let Faults::List(list) = self { Some(list) } else { None }
    }
}

/// The nodes of a test, and how to reach them.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct EnvironmentSpec {
    /// Whether `--env ssh` is set.
    pub(crate) ssh: bool,
    /// The number of local nodes, or the addresses of ssh nodes separated by commas.
    pub(crate) nodes: Option<String>,
    /// The mechanism of network faults. By default it is the switch where that can run, and else the kernel.
    pub(crate) network: Option<Network>,
    pub(crate) via: Option<Via>,
    pub(crate) sudo: bool,
    pub(crate) ssh_config: Option<PathBuf>,
    pub(crate) ssh_options: Vec<String>,
    pub(crate) ssh_dir: PathBuf,
    pub(crate) agent: Option<PathBuf>,
    pub(crate) keep: bool,
}

/// The mechanisms that implement partitions, packet faults and regions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Network {
    Switch,
    Kernel,
}

impl Network {
    pub(crate) const ALL: [Network; 2] = [Network::Switch, Network::Kernel];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Network::Switch => "switch",
            Network::Kernel => "kernel",
        }
    }

    pub(crate) fn parse(text: &str) -> Result<Network, String> {
        let found = Network::ALL.into_iter().find(|network| network.name() == text);
        found.ok_or_else(|| "must be switch or kernel".to_owned())
    }
}

impl Default for EnvironmentSpec {
    fn default() -> EnvironmentSpec {
        EnvironmentSpec {
            ssh: false,
            nodes: None,
            network: None,
            via: None,
            sudo: false,
            ssh_config: None,
            ssh_options: Vec::new(),
            ssh_dir: SshOptions::DIR.into(),
            agent: None,
            keep: false,
        }
    }
}

impl Default for TestSpec {
    /// The test that `squall test` runs without flags.
    fn default() -> TestSpec {
        TestSpec {
            target: "refkv".to_owned(),
            running: None,
            allow: Vec::new(),
            workload: None,
            test: None,
            actions: None,
            faults: Faults::List("none".to_owned()),
            environment: EnvironmentSpec::default(),
            concurrency: "2n".to_owned(),
            sticky: false,
            rate: None,
            time_limit: Duration::from_secs(30),
            interval: Duration::from_secs(5),
            op_timeout: Duration::from_secs(5),
            ops_per_key: 200,
            value_size: 0,
            seed: None,
            bugs: Vec::new(),
            options: Vec::new(),
            model: None,
            checkers: Vec::new(),
            consistency_models: None,
            availability: None,
            keep_going: false,
            recover_within: None,
            eventually_within: None,
            allow_unrecovered: false,
            accept: Vec::new(),
            points: false,
            pcap: false,
            fuse: false,
            deterministic: false,
            pauses: Vec::new(),
            branches: Vec::new(),
            calm_from: None,
            data_cap: 256 << 20,
        }
    }
}

impl TestSpec {
    /// A test of this target, given by its name or as a target file. Everything else has its default.
    pub fn new(target: impl Into<String>) -> TestSpec {
        TestSpec { target: target.into(), ..TestSpec::default() }
    }

    /// Whether threads of the target are paused.
    pub(crate) fn has_pauses(&self) -> bool {
        self.pauses.iter().any(|item| item != Choice::NONE)
    }

    /// Narrows the pauses to these points, and keeps their kind.
    pub(crate) fn pause_only_at(&mut self, points: &[impl AsRef<str>]) {
        let prefix = if Choice::follow_syncs(&self.pauses) { Choice::AFTER_SYNC } else { "" };
        self.pauses = points.iter().map(|point| [prefix, point.as_ref()].concat()).collect();
    }

    /// The same test without the supervisor.
    pub(crate) fn ordinary(self) -> TestSpec {
        TestSpec { deterministic: false, pauses: Vec::new(), branches: Vec::new(), ..self }
    }

    /// Sets the operations that clients run: a name from `squall list workloads`.
    pub fn workload(self, name: impl Into<String>) -> TestSpec {
        TestSpec { workload: Some(name.into()), ..self }
    }

    /// Sets the faults to a list such as `partition:halves,kill`. This replaces a schedule.
    pub fn nemesis(self, list: impl Into<String>) -> TestSpec {
        TestSpec { faults: Faults::List(list.into()), ..self }
    }

    /// Takes the faults from a schedule file. This replaces a list of nemeses.
    pub fn schedule(self, file: impl Into<PathBuf>) -> TestSpec {
        TestSpec { faults: Faults::File(file.into()), ..self }
    }

    /// Sets the number of local nodes.
    pub fn nodes(mut self, count: usize) -> TestSpec {
        self.environment.nodes = Some(count.to_string());
        self
    }

    /// Sets the number of clients.
    pub fn concurrency(self, clients: usize) -> TestSpec {
        TestSpec { concurrency: clients.to_string(), ..self }
    }

    /// Sets the operations per second over all clients; 0 means as many as possible.
    pub fn rate(self, rate: f64) -> TestSpec {
        TestSpec { rate: Some(rate), ..self }
    }

    /// Sets the run time of the clients, without start-up, healing and final reads.
    pub fn time_limit(self, time_limit: Duration) -> TestSpec {
        TestSpec { time_limit, ..self }
    }

    /// Sets the mean time from a fault to its healing, and from there to the next fault.
    pub fn interval(self, interval: Duration) -> TestSpec {
        TestSpec { interval, ..self }
    }

    /// Sets the time-out of one operation.
    pub fn op_timeout(self, op_timeout: Duration) -> TestSpec {
        TestSpec { op_timeout, ..self }
    }

    /// Sets the seed of all random choices. Without one, each run draws its own.
    pub fn seed(self, seed: u64) -> TestSpec {
        TestSpec { seed: Some(seed), ..self }
    }

    /// Adds an option of the target.
    pub fn option(mut self, key: &str, value: impl Display) -> TestSpec {
        self.options.push(format!("{key}={value}"));
        self
    }

    /// Sets the consistency model to judge by, instead of the one that the target promises.
    pub fn model(self, name: impl Into<String>) -> TestSpec {
        TestSpec { model: Some(name.into()), ..self }
    }
}
