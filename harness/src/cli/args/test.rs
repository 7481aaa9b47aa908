//! `squall test` and `squall demo`.

use std::net::IpAddr;

use clap::Args;

use super::spec::{OfTest, SpecArgs};
use super::values::parse_member;
use crate::spec::values::{parse_bug, parse_seed};
use crate::spec::{Group, TestSpec};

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
    #[command(flatten)]
    pub(crate) flags: SpecArgs<OfTest>,
    /// Print the fault schedule, the features that the environment lacks, and for an already running cluster what would
    /// be done on each node; run nothing.
    #[arg(long, help_heading = Group::Faults.heading())]
    pub(crate) dry_run: bool,
    /// At the first violation, keep the cluster up with its faults in force until Ctrl-C: see `squall shell`.
    #[arg(long, help_heading = Group::Debugging.heading())]
    pub(crate) hold: bool,
}

impl TestArgs {
    pub(crate) fn spec(&self) -> TestSpec {
        self.flags.spec.clone()
    }
}
