//! Commands that make many runs.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, Args, Subcommand, ValueEnum};
use squall_targets::cluster::local::NODES_MAX;

use super::test::TestArgs;
use crate::spec::values::{parse_duration, parse_duration_or_zero, parse_rate, parse_seed};

/// `squall hunt`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Search")]
pub(crate) struct HuntArgs {
    /// Search no further after this time. By default the hunt goes on until it has tested enough for a pass.
    #[arg(long = "for", env = "SQUALL_FOR", value_name = "TIME", value_parser = parse_duration)]
    pub(crate) max: Option<Duration>,
    /// Number of parallel runs, besides those that only wait; by default 3 to 12 per processor, and one over ssh.
    #[arg(long, short, env = "SQUALL_JOBS", value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    pub(crate) jobs: Option<u32>,
    /// Keep the folders of runs without a finding as well.
    #[arg(long)]
    pub(crate) keep_runs: bool,
    /// Maximum number of runs that examine the cause of one violation, 60 by default; 0 reports findings as guesses.
    #[arg(long, value_name = "N", default_value_t = 60, hide_default_value = true)]
    pub(crate) trials: usize,
    /// Faults and workloads to leave out, such as power, kill:all or lock.
    #[arg(long, value_name = "NAME,..", value_delimiter = ',')]
    pub(crate) without: Vec<String>,
    /// Draw runs only with these strategies, such as pairs-of-faults, in order to measure them.
    #[arg(long, hide = true, value_name = "NAME,..", value_delimiter = ',')]
    pub(crate) strategies: Vec<String>,
    #[command(flatten)]
    pub(crate) stored: StoredHuntArgs,
    #[command(flatten, next_help_heading = None)]
    pub(crate) test: TestArgs,
    /// The flags that were given, by their ids.
    #[arg(skip)]
    pub(crate) given: Vec<String>,
}

/// The flags of `squall hunt` about its results.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Results")]
pub(crate) struct StoredHuntArgs {
    /// Keep the folders of at most this many runs per finding, preferring runs that differ. 20 by default.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) keep_per_finding: u32,
    /// File of known findings, which neither stop nor fail the hunt; by default squall-known.toml, if it exists.
    #[arg(long, env = "SQUALL_KNOWN", value_name = "FILE")]
    pub(crate) known: Option<PathBuf>,
    /// Exit with 2 if the test has a gap: a rule that was never true or never reached in any run.
    #[arg(long)]
    pub(crate) fail_on_gaps: bool,
    /// Write the findings as JUnit XML to this file.
    #[arg(long, value_name = "FILE")]
    pub(crate) junit: Option<PathBuf>,
    /// Write the findings as Markdown to this file. "$GITHUB_STEP_SUMMARY" is appended to.
    #[arg(long, value_name = "FILE")]
    pub(crate) summary: Option<PathBuf>,
    /// Run only shard I of N, counted from 1; `squall merge` joins the shards. `auto` reads the shard from a Slurm
    /// array job, `auto/N` from a Kubernetes indexed Job.
    #[arg(long, env = "SQUALL_SHARD", value_name = "I/N")]
    pub(crate) shard: Option<String>,
    /// Continue the last hunt that had the same flags until its total time reaches --for, or until it can conclude; if
    /// there is none, start a new one.
    #[arg(long)]
    pub(crate) resume: bool,
}

/// `squall known`.
#[derive(Debug, Args)]
pub(crate) struct KnownArgs {
    /// `list` if not given.
    #[command(subcommand)]
    pub(crate) command: Option<KnownCommand>,
    /// File of known findings; by default squall-known.toml.
    #[arg(long, global = true, env = "SQUALL_KNOWN", value_name = "FILE")]
    pub(crate) known: Option<PathBuf>,
}

/// The commands of `squall known`.
#[derive(Debug, Subcommand)]
pub(crate) enum KnownCommand {
    /// List the known findings.
    List,
    /// Mark a finding of a stored hunt as known.
    Add {
        /// The id of the finding, or a prefix of it.
        finding: String,
        /// Why the finding is accepted, such as a link to the bug report.
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
}

/// `squall merge`.
#[derive(Debug, Args)]
pub(crate) struct MergeArgs {
    /// Folders that hold the results of shards at any depth, or folders of single hunts; by default the --results
    /// folder.
    #[arg(value_name = "DIR")]
    pub(crate) folders: Vec<PathBuf>,
    /// File of known findings; by default squall-known.toml if it exists, else the entries that the hunts recorded.
    #[arg(long, env = "SQUALL_KNOWN", value_name = "FILE")]
    pub(crate) known: Option<PathBuf>,
    /// Write the results as JUnit XML to this file.
    #[arg(long, value_name = "FILE")]
    pub(crate) junit: Option<PathBuf>,
    /// Write the results as Markdown to this file. "$GITHUB_STEP_SUMMARY" is appended to.
    #[arg(long, value_name = "FILE")]
    pub(crate) summary: Option<PathBuf>,
}

/// Heading in `squall rerun --help`.
const DETERMINISTIC: &str = "Deterministic runs";

/// `squall rerun`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RerunArgs {
    /// The run: `latest`, a prefix of its id, or its folder.
    #[arg(default_value = "latest")]
    pub(crate) run: String,
    /// Maximum number of runs.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) runs: u32,
    /// Stop after this many invalid runs.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) hits: u32,
    /// Number of parallel runs; by default three per processor, fewer if deterministic, and one over ssh.
    #[arg(long, short, env = "SQUALL_JOBS", value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    pub(crate) jobs: Option<u32>,
    /// Seed from which the seeds of the runs are derived (hexadecimal).
    #[arg(long, value_name = "HEX", value_parser = parse_seed)]
    pub(crate) seed: Option<u64>,
    /// Use deterministic runs, although the stored run was not one.
    #[arg(long, help_heading = DETERMINISTIC)]
    pub(crate) deterministic: bool,
    /// Use ordinary runs, to see whether the finding of a deterministic run is real.
    #[arg(long, help_heading = DETERMINISTIC, conflicts_with_all = ["deterministic", "hold_at"])]
    pub(crate) ordinary: bool,
    /// Repeat a deterministic run up to this time of its history, and stop its target there for a shell or a debugger.
    #[arg(long, value_name = "TIME", value_parser = parse_duration, conflicts_with_all = ["seed", "deterministic"])]
    #[arg(help_heading = DETERMINISTIC)]
    pub(crate) hold_at: Option<Duration>,
    /// Repeat a deterministic run up to this time of its history, go on with fresh seeds, and count the invalid runs.
    #[arg(long, value_name = "TIME", value_parser = parse_duration_or_zero)]
    #[arg(help_heading = DETERMINISTIC, conflicts_with_all = ["hits", "deterministic", "ordinary", "hold_at"])]
    pub(crate) from: Option<Duration>,
}

/// `squall shrink`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ShrinkArgs {
    /// The run: `latest`, a prefix of its id, or its folder.
    #[arg(default_value = "latest")]
    pub(crate) run: String,
    /// Time limit of the search for smaller runs.
    #[arg(long = "for", value_name = "TIME", default_value = "5m", value_parser = parse_duration)]
    pub(crate) max: Duration,
    /// Number of parallel runs; by default three per processor, fewer if deterministic, and one over ssh.
    #[arg(long, short, env = "SQUALL_JOBS", value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    pub(crate) jobs: Option<u32>,
    /// Seed from which the seeds of the runs are derived (hexadecimal).
    #[arg(long, value_name = "HEX", value_parser = parse_seed)]
    pub(crate) seed: Option<u64>,
    /// Use deterministic runs, although the stored run was not one.
    #[arg(long)]
    pub(crate) deterministic: bool,
}

/// Heading in `squall suite --help`.
const OF_REFKV: &str = "Suite of the reference KV";

/// `squall suite`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct SuiteArgs {
    /// A built-in suite to run instead of the suite of the reference KV.
    #[command(subcommand)]
    pub(crate) table: Option<SuiteTable>,
    /// Your own suite file: see `squall explain suites`. By default the suite of the reference KV.
    #[arg(value_name = "FILE", conflicts_with_all = ["only", "quick", "tries", "time_limit"])]
    pub(crate) file: Option<PathBuf>,
    /// Run a part of the matrix only.
    #[arg(help_heading = OF_REFKV, long)]
    pub(crate) only: Option<SuitePart>,
    /// Use short runs, and only one for each correct design.
    #[arg(help_heading = OF_REFKV, long)]
    pub(crate) quick: bool,
    /// Tests to run in parallel; always one if a test uses ssh nodes or a running cluster.
    #[arg(long, short, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub(crate) jobs: u32,
    /// Attempts to find each bug, and to make each fault take effect.
    #[arg(help_heading = OF_REFKV, long, value_name = "N", default_value_t = 3)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) tries: u32,
    /// Run time of the clients in each test.
    #[arg(help_heading = OF_REFKV, long, value_name = "TIME", default_value = "30s", value_parser = parse_duration)]
    pub(crate) time_limit: Duration,
    /// Seed for all random choices (hexadecimal).
    #[arg(long, value_name = "HEX", value_parser = parse_seed)]
    pub(crate) seed: Option<u64>,
    #[command(flatten)]
    pub(crate) outputs: SuiteOutputs,
}

/// The flags that all suites share.
#[derive(Debug, Args)]
#[command(next_help_heading = "Results")]
pub(crate) struct SuiteOutputs {
    /// Write the results as JUnit XML to this file.
    #[arg(long, value_name = "FILE")]
    pub(crate) junit: Option<PathBuf>,
    /// Write the results as Markdown to this file. "$GITHUB_STEP_SUMMARY" is appended to.
    #[arg(long, value_name = "FILE")]
    pub(crate) summary: Option<PathBuf>,
    /// Run only shard I of N, counted from 1; `squall merge` joins the shards. `auto` reads the shard from a Slurm
    /// array job, `auto/N` from a Kubernetes indexed Job.
    #[arg(long, env = "SQUALL_SHARD", value_name = "I/N")]
    pub(crate) shard: Option<String>,
    /// Continue an interrupted run of the same suite.
    #[arg(long)]
    pub(crate) resume: bool,
    /// Print the commands and run nothing.
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// The benchmarks of squall itself, which the help does not list.
#[derive(Debug, Subcommand)]
pub(crate) enum SuiteTable {
    /// Repeat the recorded tests of real systems, such as which lose acknowledged writes, and compare the results.
    #[command(
        hide = true,
        after_help = "Examples:
  squall suite track-record --only redis
  squall suite track-record --markdown > systems.md"
    )]
    TrackRecord(TrackRecordArgs),
    /// Check that `squall hunt`, with default settings, finds published bugs of real systems.
    #[command(
        hide = true,
        after_help = "Examples:
  squall suite known-bugs --dry-run
  squall suite known-bugs --only etcd --tries 1 --for 2m"
    )]
    KnownBugs(KnownBugsArgs),
}

/// `squall suite known-bugs`.
#[derive(Debug, Args)]
pub(crate) struct KnownBugsArgs {
    /// Rows to run, separated by commas: `nats` selects every row whose name begins with `nats-`.
    #[arg(long, value_name = "NAME,..", value_delimiter = ',')]
    pub(crate) only: Vec<String>,
    /// Time limit of each hunt.
    #[arg(long = "for", value_name = "TIME", default_value = "5m", value_parser = parse_duration)]
    pub(crate) limit: Duration,
    /// Hunts for each bug; two thirds of them must find it.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) tries: u32,
    /// Do not hunt in the fixed versions.
    #[arg(long)]
    pub(crate) no_controls: bool,
    /// Further flags of each hunt.
    #[arg(last = true, value_name = "FLAG")]
    pub(crate) flags: Vec<String>,
    /// Seed for all random choices (hexadecimal).
    #[arg(long, value_name = "HEX", value_parser = parse_seed)]
    pub(crate) seed: Option<u64>,
    #[command(flatten)]
    pub(crate) outputs: SuiteOutputs,
}

/// `squall suite track-record`.
#[derive(Debug, Args)]
pub(crate) struct TrackRecordArgs {
    /// Targets whose rows to run, separated by commas: `redis` also selects redis-sentinel and redis-cluster.
    #[arg(long, value_name = "TARGET,..", value_delimiter = ',')]
    pub(crate) only: Vec<String>,
    /// Runs of each row.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) runs: u32,
    /// Rows to run in parallel.
    #[arg(long, short, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub(crate) jobs: u32,
    /// Print a page in Markdown.
    #[arg(long)]
    pub(crate) markdown: bool,
    /// Seed for all random choices (hexadecimal).
    #[arg(long, value_name = "HEX", value_parser = parse_seed)]
    pub(crate) seed: Option<u64>,
    #[command(flatten)]
    pub(crate) outputs: SuiteOutputs,
}

/// `squall compare`.
#[derive(Debug, Args)]
pub(crate) struct CompareArgs {
    /// Designs of the reference KV, targets of `squall list targets`, or target files.
    #[arg(value_name = "NAME", required = true)]
    pub(crate) systems: Vec<String>,
    /// Faults to inject, the same for every system: see `squall list nemeses`.
    #[arg(long, short, value_name = "NAME[:SPEC],..", default_value = "partition,kill")]
    pub(crate) nemesis: String,
    /// Number of nodes.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=NODES_MAX as i64))]
    pub(crate) nodes: Option<u8>,
    /// Operations per second over all clients; by default as in `squall test`.
    #[arg(long, short, value_name = "HZ", value_parser = parse_rate)]
    pub(crate) rate: Option<f64>,
    /// Run time of the clients in each run.
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = parse_duration)]
    pub(crate) time_limit: Duration,
    /// Mean time between a fault and its healing, and from there to the next fault.
    #[arg(long, value_name = "TIME", default_value = "3s", value_parser = parse_duration)]
    pub(crate) interval: Duration,
    /// Seed for all random choices (hexadecimal).
    #[arg(long, value_name = "HEX", value_parser = parse_seed)]
    pub(crate) seed: Option<u64>,
}

/// A part of the suite.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum SuitePart {
    /// Correct designs, which must pass.
    Correct,
    /// Designs with a bug, which must be found.
    Bugs,
}

/// Adapts the help of `squall test` to `squall hunt`: hides the defaults that a hunt replaces with random values, and
/// the flags that a hunt rejects.
pub(super) fn drawn_unless_given(arg: Arg) -> Arg {
    if ["replay", "dry_run", "hold"].contains(&arg.get_id().as_str()) {
        return arg.hide(true);
    }
    let counts =
        arg.get_default_values().is_empty() || ["target", "ssh_dir"].contains(&arg.get_id().as_str());
    if counts { arg } else { arg.hide_default_value(true) }
}
