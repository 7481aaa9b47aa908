//! The table of the features that each environment has. Refusals, `--dry-run`, `squall doctor` and the table in the
//! manual all come from it.

use self::Ability::{No, Partly, Yes};
use crate::exit::BadArgument;

/// A column of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Local,
    Deterministic,
    Ssh,
    Running,
}

/// A row of the table: a feature that some environment lacks, or a source of the user's rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Feature {
    Determinism,
    Images,
    CrashPoints,
    ResourceFaults,
    /// Faults that change a system's data, members or settings, and maintenance operations.
    DataFaults,
    Swarm,
    Switch,
    KernelNetwork,
    PacketCapture,
    Hold,
    Shell,
    CrashDetection,
    DataCopies,
    BoundedMemory,
    ParallelRuns,
    TestPrograms,
    Rules,
    Loads,
    TestsOnNodes,
    Sdks,
    ProbesOnNodes,
    OutsideServices,
}

/// A cell of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ability {
    Yes,
    /// The feature works with this restriction.
    Partly(&'static str),
    /// The feature does not work, for this reason.
    No(&'static str),
}

const NOT_STARTED: Ability = No("that needs a system that squall has started");
const NOT_SUPERVISED: Ability = No("the supervisor needs local nodes that squall starts");
const SIMULATED: Ability = No("it simulates the network, so leave out --network");
const NO_SWITCH: Ability = No("the switch is for local nodes; other nodes use their kernel");
const NO_CAPTURE: Ability = No("only the switch captures packets, so use tcpdump on the nodes");
const USE_RUN: Ability = No("use `run` without `in`, which runs on this machine");
const NO_RECORDS: Ability = No("squall reads their records on local nodes only");
const NO_SHELL: Ability = No("log in to the nodes yourself");

/// Each feature, its name, and its cells in the order of [`Kind`].
#[rustfmt::skip]
const TABLE: [(Feature, &str, [Ability; 4]); 22] = [
    (Feature::Determinism, "--deterministic", [Yes, Yes, NOT_SUPERVISED, NOT_SUPERVISED]),
    (Feature::Images, "starting images", [Yes, Yes, No("images run on local nodes only"), NOT_STARTED]),
    (Feature::CrashPoints, "crash points", [Yes, Yes, Yes, NOT_STARTED]),
    (Feature::ResourceFaults, "faults on processors and memory",
        [Yes, No("it does not simulate their use"), Yes, Partly("on processors only")]),
    (Feature::DataFaults, "faults on data, members and settings", [Yes, Yes, Yes, NOT_STARTED]),
    (Feature::Swarm, "-n swarm", [Yes, Yes, Yes, No("name the faults, as in -n partition,kill")]),
    (Feature::Switch, "--network switch", [Yes, SIMULATED, NO_SWITCH, NO_SWITCH]),
    (Feature::KernelNetwork, "--network kernel", [Yes, SIMULATED, Yes, Yes]),
    (Feature::PacketCapture, "--pcap",
        [Yes, No("it sends no real packets, so leave out --pcap"), NO_CAPTURE, NO_CAPTURE]),
    (Feature::Hold, "--hold",
        [Yes, No("use squall rerun RUN --hold-at TIME after the run"), Yes, No("its faults would stay in force")]),
    (Feature::Shell, "squall shell and exec", [Yes, Partly("with --hold-at"), NO_SHELL, NO_SHELL]),
    (Feature::CrashDetection, "crash detection", [Yes, Yes, Yes, Partly("of ends, in runs with faults")]),
    (Feature::DataCopies, "copies of data", [Yes, Yes, Yes, NOT_STARTED]),
    (Feature::BoundedMemory, "long runs in bounded memory",
        [Yes, No("its hash covers the whole history"), Yes, Yes]),
    (Feature::ParallelRuns, "parallel runs",
        [Yes, Yes, No("a machine takes one run at a time"), No("it takes one run at a time, or faults would mix")]),
    (Feature::TestPrograms, "test programs", [Yes; 4]),
    (Feature::Rules, "rules of a file", [Yes; 4]),
    (Feature::Loads, "loads", [Yes; 4]),
    (Feature::TestsOnNodes, "rules and loads with `in` or `exec`", [Yes, Yes, USE_RUN, USE_RUN]),
    (Feature::Sdks, "assertions of SDKs, and test commands", [Yes, Yes, NO_RECORDS, NO_RECORDS]),
    (Feature::ProbesOnNodes, "probes with `in` or `exec`", [Yes, Yes, Yes, USE_RUN]),
    (Feature::OutsideServices, "stand-ins for outside services",
        [Yes, No("it does not simulate their addresses"), No("they answer on local nodes only"), NOT_STARTED]),
];

impl Feature {
    fn row(self) -> (Feature, &'static str, [Ability; 4]) {
        TABLE.into_iter().find(|row| row.0 == self).expect("every feature has a row")
    }

    pub(super) fn name(self) -> &'static str {
        self.row().1
    }
}

impl Kind {
    /// The subject of a sentence about this environment.
    fn subject(self) -> &'static str {
        match self {
            Kind::Local => "a local run",
            Kind::Deterministic => "a deterministic run",
            Kind::Ssh => "a run over ssh",
            Kind::Running => "an already running cluster",
        }
    }

    /// The cells of this column, each with the name of its feature.
    pub(super) fn column(self) -> impl Iterator<Item = (&'static str, Ability)> {
        TABLE.into_iter().map(move |(_, name, cells)| (name, cells[self as usize]))
    }

    /// Refuses `what`, a use of the feature, if this environment lacks the feature.
    pub(super) fn require(self, feature: Feature, what: &str) -> Result<(), BadArgument> {
        match feature.row().2[self as usize] {
            No(why) => Err(BadArgument(format!("{} does not support {what}: {why}", self.subject()))),
            Yes | Partly(_) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `harness/tests/e2e/environments/abilities.rs` tries every cell of the manual's table.
    #[test]
    fn the_manual_has_the_table() {
        let mut table =
            "| feature | local | deterministic | ssh | running |\n|---|---|---|---|---|\n".to_owned();
        for (_, name, cells) in TABLE {
            let cells = cells.map(|cell| match cell {
                Yes => "yes".to_owned(),
                Partly(how) => format!("yes, {how}"),
                // The text above the table gives this reason once.
                No(_) if cell == NOT_STARTED => "no".to_owned(),
                No(why) => format!("no: {why}"),
            });
            table += &format!("| {name} | {} |\n", cells.join(" | "));
        }
        squall_testkit::pages::assert_generated_table(
            "reference/LIMITS.md",
            &table,
            "-p squall --lib abilities",
        );
    }
}
