//! `squall logs`, `ops`, `up`, `shell`, `exec`, `fault` and `port`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;
use squall_checkers::history::DoubtName;
use squall_results::Around;

use super::spec::{OfSystem, SpecArgs};
use crate::spec::Group;

/// `squall logs`.
#[derive(Debug, Args)]
pub(crate) struct LogsArgs {
    #[command(flatten)]
    pub(crate) selection: OpsArgs,
    /// Leave out the operations of clients.
    #[arg(long)]
    pub(crate) no_ops: bool,
}

/// `squall ops`.
#[derive(Debug, Args)]
pub(crate) struct OpsArgs {
    /// The run: `latest`, a prefix of its id, or its folder.
    #[arg(default_value = "latest")]
    pub(crate) run: String,
    /// Only the time around an anomaly (anomaly-1), or one second before and after a time (0.845s).
    #[arg(long, value_name = "ANOMALY|TIME", value_parser = parse_around, allow_hyphen_values = true)]
    pub(crate) around: Option<Around>,
    /// Only these nodes.
    #[arg(long, value_name = "NODE,..", value_delimiter = ',')]
    pub(crate) node: Vec<String>,
    /// Only the operations on this key, or on this element of a set.
    #[arg(long, value_name = "KEY", allow_negative_numbers = true)]
    pub(crate) key: Option<String>,
}

fn parse_around(text: &str) -> Result<Around, String> {
    let anomaly = text.trim_start_matches('#').strip_prefix("anomaly-").and_then(|nth| nth.parse().ok());
    let seconds = text.trim_end_matches('s').trim().parse::<f64>().ok().filter(|seconds| seconds.is_finite());
    let seconds = seconds.or_else(|| Some(squall_base::units::time(text).ok()?.as_secs_f64()));
    let time = seconds.map(|seconds| Around::Time((seconds * 1e9) as i64));
    anomaly
        .map(Around::Anomaly)
        .or(time)
        .ok_or_else(|| "write anomaly-1, or a time such as 0.845s".to_owned())
}

/// `squall up`.
#[derive(Debug, Args)]
pub(crate) struct UpArgs {
    #[command(flatten)]
    pub(crate) flags: SpecArgs<OfSystem>,
    /// Faults to prepare the nodes for, without injecting them. `call`, `power`, `disk` and `clock` need this.
    #[arg(long, short, help_heading = Group::Faults.heading(), value_name = "NAME,..", default_value = "none")]
    pub(crate) nemesis: String,
    /// Test program with rules for scenarios and handlers for outside services, instead of that of the target.
    #[arg(long, value_name = "PROGRAM")]
    pub(crate) test: Option<String>,
    /// Publish the target's `ports` on 127.0.0.1 of this machine.
    #[arg(long)]
    pub(crate) publish: bool,
    /// End when standard input closes, as it does when the program that started squall is killed.
    #[arg(long)]
    pub(crate) attached: bool,
}

/// Selects a held cluster: one that `squall up` or `squall test --hold` keeps running.
#[derive(Debug, Args)]
pub(crate) struct ClusterArg {
    /// Folder of the cluster, if several are held.
    #[arg(long, env = "SQUALL_CLUSTER", value_name = "DIR")]
    pub(crate) cluster: Option<PathBuf>,
}

/// `squall shell`.
#[derive(Debug, Args)]
pub(crate) struct ShellArgs {
    /// The node.
    #[arg(default_value = "n1")]
    pub(crate) node: String,
    /// Use this machine's programs in the node's data directory, even if the node runs an image.
    #[arg(long)]
    pub(crate) host_tools: bool,
    #[command(flatten)]
    pub(crate) held: ClusterArg,
}

/// `squall exec`.
#[derive(Debug, Args)]
pub(crate) struct ExecArgs {
    /// The node.
    pub(crate) node: String,
    /// The program and its arguments.
    #[arg(required = true, trailing_var_arg = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
    /// Use this machine's programs in the node's data directory, even if the node runs an image.
    #[arg(long)]
    pub(crate) host_tools: bool,
    #[command(flatten)]
    pub(crate) held: ClusterArg,
}

/// `squall fault`.
#[derive(Debug, Args)]
pub(crate) struct FaultArgs {
    /// Faults as in `squall test -n`, `heal` for all, or `heal:FAULT` for one. Without any, the active faults are
    /// listed.
    #[arg(value_name = "FAULT|heal")]
    pub(crate) faults: Vec<String>,
    /// Begin a scenario: a run in which your own script acts, and to which rules and crash detection apply.
    #[arg(long, value_name = "NAME")]
    pub(crate) begin: Option<String>,
    /// End the scenario, and print its verdict as `squall test` does.
    #[arg(long, conflicts_with_all = ["begin", "faults"])]
    pub(crate) end: bool,
    /// With --end, record that the script has failed.
    #[arg(long, value_name = "MESSAGE", requires = "end", allow_hyphen_values = true)]
    pub(crate) failed: Option<String>,
    /// With --end, accept that a fault never took effect, as `fault:kill:db`.
    #[arg(long, value_name = "DOUBT", requires = "end")]
    pub(crate) accept: Vec<DoubtName>,
    #[command(flatten)]
    pub(crate) held: ClusterArg,
}

/// `squall port`.
#[derive(Debug, Args)]
pub(crate) struct PortArgs {
    /// The node, or a service whose replicas take turns.
    pub(crate) node: String,
    /// The TCP port there.
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) port: u16,
    #[command(flatten)]
    pub(crate) held: ClusterArg,
}
