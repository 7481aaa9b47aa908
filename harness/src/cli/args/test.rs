//! `squall test` and `squall demo`.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::environment::EnvironmentArgs;
use super::values::parse_member;
use crate::spec::values::{
    parse_availability, parse_bug, parse_cap, parse_duration, parse_rate, parse_seconds, parse_seed,
};
use crate::spec::{Faults, TestSpec};

/// Headings in `squall test --help`.
const FAULTS: &str = "Faults";
const CLIENTS: &str = "Clients";
const MAELSTROM: &str = "Nodes written for Maelstrom";
const DEBUGGING: &str = "Debugging";

/// `squall maelstrom`.
#[derive(Debug, Args)]
pub(crate) struct MaelstromArgs {
    /// Name of this node.
    #[arg(long, value_name = "NAME")]
    pub(crate) id: String,
    /// All nodes.
    #[arg(long, value_name = "NAME=IP,..", value_delimiter = ',', value_parser = parse_member)]
    pub(crate) cluster: Vec<(String, IpAddr)>,
    /// Its program and arguments.
    #[arg(last = true, required = true, value_name = "PROGRAM")]
    pub(crate) argv: Vec<String>,
}

/// `squall demo`.
#[derive(Debug, Args)]
pub(crate) struct DemoArgs {
    /// Design of the reference KV: see `squall list designs`. By default that of the bug, else raft.
    #[arg(value_name = "DESIGN")]
    pub(crate) design: Option<String>,
    /// Bug of the reference KV to switch on and find: see `squall list bugs`.
    #[arg(long, value_name = "NAME", value_parser = parse_bug)]
    pub(crate) bug: Option<String>,
    /// Seed of all random choices, in hexadecimal.
    #[arg(long, value_name = "HEX", value_parser = parse_seed)]
    pub(crate) seed: Option<u64>,
}

/// `squall points`.
#[derive(Debug, Args)]
pub(crate) struct PointsArgs {
    /// The run: `latest`, the beginning of its id, or its folder.
    #[arg(value_name = "RUN", default_value = "latest")]
    pub(crate) run: String,
    /// Print the file and the whole stack of each point.
    #[arg(long)]
    pub(crate) stacks: bool,
}

/// `squall test`.
#[derive(Clone, Debug, Args)]
pub(crate) struct TestArgs {
    /// System to test: a name of `squall list targets`, or a file that describes it (`squall explain etcd` prints one).
    #[arg(long, short, env = "SQUALL_TARGET", value_name = "NAME|FILE", default_value = TestSpec::default_of("target"))]
    pub(crate) target: String,
    /// Test an already running cluster, given by its file, its compose file or project, or its client addresses.
    /// Squall starts and stops nothing there except as --allow permits: see `squall explain running`.
    #[arg(long, env = "SQUALL_RUNNING", value_name = "FILE|PROJECT|HOST:PORT,..")]
    pub(crate) running: Option<String>,
    /// Faults that may be injected into an already running cluster; none without it.
    #[arg(long, help_heading = FAULTS, env = "SQUALL_ALLOW", value_name = "NAME,..", value_delimiter = ',')]
    pub(crate) allow: Vec<String>,
    /// Operations that clients run: see `squall list workloads`. By default the one that shows the bug of --bug, else
    /// `register`, else the first that the target can serve.
    #[arg(long, short, env = "SQUALL_WORKLOAD", value_name = "NAME")]
    pub(crate) workload: Option<String>,
    /// Faults to inject, separated by commas: see `squall list nemeses`. `swarm` lets the seed choose, `recipe`
    /// triggers the bug of --bug.
    #[arg(long, short, help_heading = FAULTS, env = "SQUALL_NEMESIS", value_name = "NAME[:SPEC],..")]
    #[arg(default_value = TestSpec::default_of("nemesis"))]
    pub(crate) nemesis: String,
    /// Read the fault schedule from a TOML file instead of -n: see `squall explain schedules`.
    #[arg(long, help_heading = FAULTS, env = "SQUALL_SCHEDULE", value_name = "FILE")]
    pub(crate) schedule: Option<PathBuf>,
    /// Where nodes come from.
    #[command(flatten)]
    pub(crate) environment: EnvironmentArgs,
    /// Number of clients; `2n` is twice the number of nodes.
    #[arg(long, short, help_heading = CLIENTS, env = "SQUALL_CONCURRENCY", value_name = "N|Nn")]
    #[arg(default_value = TestSpec::default_of("concurrency"))]
    pub(crate) concurrency: String,
    /// Keep each client on its node. By default a client moves on to the next node when its node does not answer.
    #[arg(long, help_heading = CLIENTS, env = "SQUALL_STICKY")]
    pub(crate) sticky: bool,
    /// Operations per second over all clients; 0 for as many as they can. By default 300, and less for a set in a test
    /// of more than 30 minutes.
    #[arg(long, short, help_heading = CLIENTS, env = "SQUALL_RATE", value_name = "HZ")]
    #[arg(value_parser = parse_rate)]
    pub(crate) rate: Option<f64>,
    /// Run time of the clients, without start-up, healing and final reads.
    #[arg(long, help_heading = CLIENTS, env = "SQUALL_TIME_LIMIT", value_name = "TIME")]
    #[arg(default_value = TestSpec::default_of("time-limit"), value_parser = parse_seconds)]
    pub(crate) time_limit: Duration,
    /// Mean time between a nemesis' fault and its healing, and from there to the next fault.
    #[arg(long, help_heading = FAULTS, env = "SQUALL_INTERVAL", value_name = "TIME")]
    #[arg(default_value = TestSpec::default_of("interval"), value_parser = parse_seconds, alias = "nemesis-interval")]
    pub(crate) interval: Duration,
    /// Time-out of one operation; its outcome is then unknown.
    #[arg(long, help_heading = CLIENTS, env = "SQUALL_OP_TIMEOUT", value_name = "TIME")]
    #[arg(default_value = TestSpec::default_of("op-timeout"), value_parser = parse_duration)]
    pub(crate) op_timeout: Duration,
    /// Operations per key; then a new key takes its place.
    #[arg(long, help_heading = CLIENTS, env = "SQUALL_OPS_PER_KEY", value_name = "N")]
    #[arg(default_value = TestSpec::default_of("ops-per-key"), value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) ops_per_key: u32,
    /// Seed of all random choices, in hexadecimal. Each run prints its own.
    #[arg(long, env = "SQUALL_SEED", value_name = "HEX", value_parser = parse_seed)]
    pub(crate) seed: Option<u64>,
    /// Run one thread at a time, in virtual time, so that the same seed gives the same history: see
    /// `squall explain deterministic`.
    #[arg(long, env = "SQUALL_DETERMINISTIC")]
    pub(crate) deterministic: bool,
    /// Switch on a bug of the reference KV: see `squall list bugs`.
    #[arg(long, env = "SQUALL_BUG", value_name = "NAME,..", value_parser = parse_bug, value_delimiter = ',')]
    pub(crate) bug: Vec<String>,
    /// Option of the target: see `squall explain TARGET`.
    #[arg(long, short = 'o', value_name = "KEY=VALUE")]
    pub(crate) option: Vec<String>,
    /// Built-in client for the services of a compose file, such as `etcd`. Short for `-o driver=NAME`.
    #[arg(long, value_name = "NAME")]
    pub(crate) driver: Option<String>,
    /// Model to judge the run by, such as `snapshot-isolation`, instead of what the target promises: see
    /// `squall list models`.
    #[arg(long, env = "SQUALL_MODEL", value_name = "NAME")]
    pub(crate) model: Option<String>,
    /// Share of the operations that must succeed, from 0 to 1, or `total`. Below it the run is invalid.
    #[arg(long, env = "SQUALL_AVAILABILITY", value_name = "SHARE", value_parser = parse_availability)]
    pub(crate) availability: Option<f64>,
    /// Repeat a stored run (`latest`, the beginning of its id, or its folder) with the same faults at the same times;
    /// flags given here override the run's.
    #[arg(long, help_heading = FAULTS, value_name = "RUN")]
    pub(crate) replay: Option<String>,
    /// Continue after the first violation.
    #[arg(long, env = "SQUALL_KEEP_GOING")]
    pub(crate) keep_going: bool,
    /// Time in which the cluster must recover after the last fault. By default it is half of the time in which the
    /// target must start, which is 30 s for most targets.
    #[arg(long, env = "SQUALL_RECOVER_WITHIN", value_name = "TIME", value_parser = parse_duration)]
    pub(crate) recover_within: Option<Duration>,
    /// Only warn if a node or the cluster has not recovered in that time. Without it the run is invalid.
    #[arg(long, env = "SQUALL_ALLOW_UNRECOVERED")]
    pub(crate) allow_unrecovered: bool,
    /// Record the crash points that the nodes reach: `squall points` lists them.
    #[arg(long, help_heading = FAULTS, env = "SQUALL_POINTS")]
    pub(crate) points: bool,
    /// Print the fault schedule, and for an already running cluster what would be done on each node; run nothing.
    #[arg(long, help_heading = FAULTS)]
    pub(crate) dry_run: bool,
    /// At the first violation, keep the cluster up with its faults in force until Ctrl-C: see `squall shell`.
    #[arg(long, help_heading = DEBUGGING)]
    pub(crate) hold: bool,
    /// Capture the packets between local nodes in packets.pcapng, for Wireshark.
    #[arg(long, help_heading = DEBUGGING, env = "SQUALL_PCAP")]
    pub(crate) pcap: bool,
    /// Maximum total size of the node data that an invalid run keeps; 0 keeps none.
    #[arg(long, help_heading = DEBUGGING, env = "SQUALL_DATA_CAP", value_name = "SIZE")]
    #[arg(default_value = TestSpec::default_of("data-cap"), value_parser = parse_cap)]
    pub(crate) data_cap: u64,
    /// Program of a node; short for `-t maelstrom -o bin=FILE`.
    #[arg(long, help_heading = MAELSTROM, value_name = "FILE")]
    pub(crate) bin: Option<String>,
    /// Mean delay of a message between servers, in milliseconds.
    #[arg(long, help_heading = MAELSTROM, value_name = "MS")]
    pub(crate) latency: Option<String>,
    /// Distribution of that delay: constant (the default), uniform or exponential.
    #[arg(long, help_heading = MAELSTROM, value_name = "NAME")]
    pub(crate) latency_dist: Option<String>,
    /// Neighbours that `broadcast` suggests: grid (the default), line, total, tree2, tree3 or tree4.
    #[arg(long, help_heading = MAELSTROM, value_name = "NAME")]
    pub(crate) topology: Option<String>,
    /// Isolation levels to judge transactions by, with the meaning that their names have in Maelstrom.
    #[arg(long, help_heading = MAELSTROM, value_name = "NAME,..")]
    pub(crate) consistency_models: Option<String>,
}

impl TestArgs {
    pub(crate) fn spec(&self) -> TestSpec {
        let args = self.clone();
        let schedule = args.replay.map(Faults::Replay).or(args.schedule.map(Faults::File));
        let mut spec = TestSpec {
            target: args.target,
            running: args.running,
            allow: args.allow,
            workload: args.workload,
            faults: schedule.unwrap_or(Faults::List(args.nemesis)),
            environment: args.environment.spec(),
            concurrency: args.concurrency,
            sticky: args.sticky,
            rate: args.rate,
            time_limit: args.time_limit,
            interval: args.interval,
            op_timeout: args.op_timeout,
            ops_per_key: args.ops_per_key,
            seed: args.seed,
            bugs: args.bug,
            options: args
                .option
                .into_iter()
                .chain(args.driver.map(|name| format!("driver={name}")))
                .collect(),
            model: args.model,
            consistency_models: args.consistency_models,
            availability: args.availability,
            keep_going: args.keep_going,
            recover_within: args.recover_within,
            allow_unrecovered: args.allow_unrecovered,
            points: args.points,
            pcap: args.pcap,
            deterministic: args.deterministic,
            data_cap: args.data_cap,
        };
        for (name, value) in [
            ("bin", args.bin),
            ("latency", args.latency),
            ("latency-dist", args.latency_dist),
            ("topology", args.topology),
        ] {
            if let Some(value) = value {
                spec.set_maelstrom_option(name, &value);
            }
        }
        spec
    }
}
