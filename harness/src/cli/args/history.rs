//! Commands about histories, stored runs and this machine.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::ArgPredicate;
use clap::{Args, Subcommand, ValueEnum};
use squall_checkers::Value;
use squall_checkers::history::FileFormat;

use super::spec::{OfNodes, SpecArgs};
use super::values::{parse_format, parse_listen, parse_pair, parse_size, parse_value};
use crate::spec::values::parse_duration;

/// Headings in `squall check --help`.
const JUDGING: &str = "Checkers";
const INPUT: &str = "Reading the history";
const LIMITS: &str = "Limits";
const OUTPUT: &str = "Output";

/// `squall check`.
#[derive(Debug, Args)]
pub(crate) struct CheckArgs {
    /// History files, runs (`latest`, a prefix of an id, a folder), folders of Jepsen runs, or `-` for standard input.
    #[arg(value_name = "RUN|FILE|-", required = true)]
    pub(crate) histories: Vec<String>,
    /// Checkers to run, separated by commas: see `squall list checkers`. By default those of the run's workload, or the
    /// one that fits the operations. A file or a command is your own checker, which reads the history and names
    /// anomalies.
    #[arg(help_heading = JUDGING, long, short, value_name = "NAME,..")]
    pub(crate) checker: Vec<String>,
    /// Models to check, separated by commas: `register`, `queue`, `serializable`, `causal` … (`squall list models`). A
    /// file or a command is your own sequential specification, against which linearizability is checked.
    #[arg(help_heading = JUDGING, long, short, value_name = "NAME,..")]
    pub(crate) model: Vec<String>,
    /// Run the checkers of this workload: see `squall list workloads`.
    #[arg(help_heading = JUDGING, long, short, value_name = "NAME")]
    pub(crate) workload: Option<String>,
    /// Check every model that fits the operations, from strong to weak, and report which hold and which anomalies
    /// refute the others.
    #[arg(help_heading = JUDGING, long, conflicts_with_all = ["checker", "model", "workload", "witness", "report"])]
    pub(crate) profile: bool,
    /// Format of the files; by default recognised by their content (`squall explain formats`).
    #[arg(help_heading = INPUT, long, value_name = "NAME", value_parser = parse_format)]
    pub(crate) format: Option<FileFormat>,
    /// Map a field of squall to a field of the file, as in `value=payload` or `f=request.op`. The fields are process,
    /// type, f, key, value, input, output, error, index, time, start and end.
    #[arg(help_heading = INPUT, long, value_name = "FIELD=NAME,..", value_delimiter = ',', value_parser = parse_pair)]
    pub(crate) field: Vec<(String, String)>,
    /// Map a function name in the file to one that squall supports, as in `fetch=read`.
    #[arg(help_heading = INPUT, long, value_name = "NAME=FUNCTION,..")]
    #[arg(value_delimiter = ',', value_parser = parse_pair)]
    pub(crate) function: Vec<(String, String)>,
    /// Unit of the times in the files. By default nanoseconds, unless they are dates in another unit.
    #[arg(help_heading = INPUT, long, value_name = "UNIT")]
    pub(crate) time_unit: Option<TimeUnit>,
    /// Time limit for each history, such as 10s; anything undecided by then is unknown. By default 10m, which does not
    /// count the time for which standard input is watched.
    #[arg(help_heading = LIMITS, long, env = "SQUALL_TIME_CAP", value_name = "TIME", value_parser = parse_duration)]
    pub(crate) time_cap: Option<Duration>,
    /// Memory limit of the checkers, such as 512MiB; the verdict is unknown if a single history file needs more.
    #[arg(help_heading = LIMITS, long, env = "SQUALL_MEMORY_CAP", value_name = "SIZE", value_parser = parse_size)]
    pub(crate) memory_cap: Option<usize>,
    /// Whether values are `[key, value]`, with an independent object for each key. By default inferred from the
    /// operations.
    #[arg(help_heading = INPUT, long, value_name = "yes|no", value_parser = clap::builder::BoolishValueParser::new())]
    pub(crate) key: Option<bool>,
    /// Initial value of registers, keys, counters, banks, queues, stacks, sets or locks, as JSON: 0, '"word"' or '[1,
    /// 2]'. By default null, for counters 0.
    #[arg(help_heading = INPUT, long, value_name = "VALUE", value_parser = parse_value, allow_negative_numbers = true)]
    pub(crate) initial: Option<Value>,
    /// Write an HTML report of the history to this file.
    #[arg(help_heading = OUTPUT, long, value_name = "FILE")]
    pub(crate) report: Option<PathBuf>,
    /// Write the witness of the first anomaly to this file, as a history. With `-` it goes to standard output, and the
    /// verdict to standard error.
    #[arg(help_heading = OUTPUT, long, value_name = "FILE")]
    pub(crate) witness: Option<PathBuf>,
}

impl CheckArgs {
    /// The values of `--checker`.
    pub(crate) fn checkers(&self) -> impl Iterator<Item = &str> {
        items(&self.checker)
    }

    /// The values of `--model`.
    pub(crate) fn models(&self) -> impl Iterator<Item = &str> {
        items(&self.model)
    }
}

/// Splits lists at their commas. A value with a space is a command, whose arguments may have commas.
fn items(values: &[String]) -> impl Iterator<Item = &str> {
    values.iter().flat_map(|value| value.splitn(if value.contains(' ') { 1 } else { usize::MAX }, ','))
}

/// The unit of the times in a history file, with its length in nanoseconds.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum TimeUnit {
    S = 1_000_000_000,
    Ms = 1_000_000,
    Us = 1_000,
    Ns = 1,
}

/// `squall doctor`.
#[derive(Debug, Args)]
pub(crate) struct DoctorArgs {
    /// The nodes to check.
    #[command(flatten)]
    pub(crate) nodes: SpecArgs<OfNodes>,
    /// Target to start there: see `squall list targets`.
    #[arg(long, short, value_name = "NAME")]
    pub(crate) target: Option<String>,
    /// Option of the target.
    #[arg(long, short = 'o', value_name = "KEY=VALUE")]
    pub(crate) option: Vec<String>,
    /// Faults that must work, separated by commas. By default those of squall demo; all are tried.
    #[arg(long, short, value_name = "NAME[:SPEC],..")]
    pub(crate) nemesis: Option<String>,
}

/// `squall heal`.
#[derive(Debug, Args)]
pub(crate) struct HealArgs {
    /// The nodes to clean up.
    #[command(flatten)]
    pub(crate) nodes: SpecArgs<OfNodes>,
}

/// A command on one run.
#[derive(Debug, Args)]
pub(crate) struct RunArg {
    /// The run: `latest`, a prefix of its id, or its folder.
    #[arg(default_value = "latest")]
    pub(crate) run: String,
}

/// `squall export`.
#[derive(Debug, Args)]
pub(crate) struct ExportArgs {
    /// A run (`latest`, a prefix of its id, or its folder), or a history file.
    #[arg(value_name = "RUN|FILE", default_value = "latest")]
    pub(crate) history: String,
    /// Output format.
    #[arg(
        long,
        value_name = "FORM",
        default_value = "edn",
        default_value_if("endpoint", ArgPredicate::IsPresent, "otlp")
    )]
    pub(crate) to: Exported,
    /// File to write to, instead of standard output.
    #[arg(long, short, value_name = "FILE")]
    pub(crate) output: Option<PathBuf>,
    /// Export the operations on this key only, without the key.
    #[arg(long, value_name = "KEY", allow_negative_numbers = true)]
    pub(crate) key: Option<String>,
    /// Send traces to the OpenTelemetry collector at this address.
    #[arg(long, value_name = "URL", conflicts_with = "output")]
    pub(crate) endpoint: Option<String>,
}

/// The output formats of `squall export`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Exported {
    /// Jepsen's EDN maps, one per line.
    Edn,
    /// One array of JSON objects.
    Json,
    /// JSON objects, one per line.
    Jsonl,
    /// A table of events, which squall check reads, too.
    Csv,
    /// For elle-cli: EDN in the form that one of its models expects.
    Elle,
    /// For Porcupine: the logs that its tests read.
    Porcupine,
    /// For ui.perfetto.dev: trace events, with a track for each process and each kind of fault.
    #[value(alias = "trace")]
    Perfetto,
    /// OpenTelemetry traces in JSON, one export request per line.
    Otlp,
    /// The folder of a run as a zip file.
    Zip,
    /// A bug report in Markdown, for the maintainers of the system.
    Issue,
}

/// `squall serve`.
#[derive(Debug, Args)]
pub(crate) struct ServeArgs {
    /// Address and port to listen on.
    #[arg(long, env = "SQUALL_LISTEN", value_name = "[ADDR:]PORT", default_value = "127.0.0.1:8089",
        value_parser = parse_listen)]
    pub(crate) listen: SocketAddr,
}

/// `squall runs`.
#[derive(Debug, Subcommand)]
pub(crate) enum RunsCommand {
    /// List the stored runs, newest first.
    #[command(alias = "ls")]
    List,
    /// Show one run: its verdict, its command, labels and note.
    Show(RunArg),
    /// Compare two runs: verdicts, measurements, faults and settings.
    #[command(
        alias = "compare",
        after_help = "Example:
  squall runs diff 7f3a latest"
    )]
    Diff(DiffArgs),
    /// Show how the results of suites and repeated runs change over time.
    #[command(after_help = "Examples:
  squall runs trend                  what changed since the last time, and the last results of each test
  squall runs trend --html           an HTML page in the folder of the runs")]
    Trend(TrendArgs),
    /// Label a run, or write a note on it. Runs with a label are not pruned.
    #[command(after_help = "Examples:
  squall runs label latest release-2.1 --note 'disk was full'
  squall runs label latest --clear")]
    Label(LabelArgs),
    /// Delete old runs, except those with a label.
    #[command(after_help = "Examples:
  squall runs prune --older 30d --dry-run
  squall runs prune --older 7d --valid")]
    Prune(PruneArgs),
    /// Write a run in the form that another tool reads: the same as squall export.
    #[command(hide = true)]
    Export(ExportArgs),
}

/// `squall runs diff`.
#[derive(Debug, Args)]
pub(crate) struct DiffArgs {
    /// The first run: a prefix of its id, or its folder.
    pub(crate) before: String,
    /// The run to compare it with.
    #[arg(default_value = "latest")]
    pub(crate) after: String,
    /// Also show the values that are equal.
    #[arg(long)]
    pub(crate) all: bool,
}

/// `squall runs trend`.
#[derive(Debug, Args)]
pub(crate) struct TrendArgs {
    /// Write trend.html in the folder of the runs.
    #[arg(long)]
    pub(crate) html: bool,
}

/// `squall runs label`.
#[derive(Debug, Args)]
pub(crate) struct LabelArgs {
    /// The run: `latest`, a prefix of its id, or its folder.
    pub(crate) run: String,
    /// Labels to add.
    pub(crate) labels: Vec<String>,
    /// Note to store; it replaces any existing note.
    #[arg(long, value_name = "TEXT")]
    pub(crate) note: Option<String>,
    /// Remove all labels and the note first.
    #[arg(long)]
    pub(crate) clear: bool,
}

/// `squall runs prune`.
#[derive(Debug, Args)]
pub(crate) struct PruneArgs {
    /// Delete runs that began longer ago than this, such as 30d.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) older: Duration,
    /// Delete valid runs only.
    #[arg(long)]
    pub(crate) valid: bool,
    /// List the runs and delete nothing.
    #[arg(long)]
    pub(crate) dry_run: bool,
}

/// The categories that `squall list` can list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Listed {
    /// Systems that can be tested.
    Targets,
    /// Operations that clients run.
    Workloads,
    /// Faults.
    Nemeses,
    /// Programs that judge a history.
    Checkers,
    /// Sequential specifications and consistency models.
    Models,
    /// Designs of the reference KV.
    Designs,
    /// Bugs of the reference KV.
    Bugs,
}
