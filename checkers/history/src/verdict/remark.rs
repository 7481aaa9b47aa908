//! Remarks: all that may accompany a verdict without changing it.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::Rule;
use crate::text::count;

/// An observation on what a run has stored or shows, or on what squall did. It is printed as a warning, and stored as
/// its text. Nobody reads the warnings of a green job, so whatever weakens the evidence is a [`Doubt`](crate::Doubt).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the text of each variant explains its fields")]
pub enum Remark {
    /// A remark of a stored run, or of the reader of a history file.
    Stored(String),

    // The run's folder.
    NotStored {
        what: &'static str,
        error: String,
    },
    LogsCut {
        logs: String,
    },
    CaptureCut {
        packets: u64,
    },
    CallsUnread {
        link: String,
        why: String,
    },
    RulesMerged,
    KeysRemain {
        error: Option<String>,
    },

    // How the run went. Its verdict, or its exit code, takes each of these into account.
    Interrupted,
    LiveChecksLate {
        after: Duration,
    },
    WarmStack {
        actions: u64,
        faults: u32,
    },
    FaultLeftOut {
        why: String,
    },
    FaultsReplaced {
        kind: String,
        faults: usize,
    },
    PacketsLost {
        packets: u64,
    },
    AddedAgain {
        node: String,
    },
    CallerStillWaits {
        after: Duration,
    },
    StopForced {
        nodes: String,
    },
    DataForgotten {
        faults: String,
        from: String,
        nodes: usize,
    },
    /// A call that the supervisor of a deterministic run has refused, or a reason why a second run may differ.
    Simulated {
        sentence: String,
    },
    NodeRestarted {
        node: String,
        output: String,
    },
    NodeEnded {
        node: String,
        excuse: String,
        output: String,
    },
    NodeSilent {
        node: String,
        excuse: String,
        within: Duration,
        error: String,
    },
    /// Further nodes with one of the three remarks above.
    MoreNodes {
        nodes: String,
    },
    PolicyAdvised {
        process: String,
    },

    // The user's files.
    VariableUnset {
        name: String,
    },
    VariableInEnvFile {
        name: String,
    },
    RestartedAtStart {
        service: String,
        times: u32,
    },
    OptionalServiceFailed {
        service: String,
    },
    OnlyHealthChecks,
    NoSetUpSignal {
        within: Duration,
    },
    NoTestCommands {
        files: String,
    },
    NoDriver {
        template: String,
    },
}

impl Remark {
    /// The remark that a part of the run's folder is missing.
    pub fn not_stored(what: &'static str, error: impl fmt::Display) -> Remark {
        Remark::NotStored { what, error: format!("{error:#}") }
    }
}

impl fmt::Display for Remark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const KEYS: &str = "The keys of this run, whose names contain its id, are still on the cluster";
        match self {
            Remark::Stored(sentence) | Remark::Simulated { sentence } => f.write_str(sentence),
            Remark::NotStored { what, error } => write!(f, "The run's folder lacks {what}: {error}."),
            Remark::LogsCut { logs } => {
                write!(f, "Logs grew too large: only the start and end were kept for {logs}.")
            }
            Remark::CaptureCut { packets } => write!(
                f,
                "packets.pcapng lacks the last {packets} packets: it reached its limit, or the disk is full."
            ),
            Remark::CallsUnread { link, why } => write!(f, "Calls on {link} were not read: {why}."),
            Remark::RulesMerged => {
                write!(f, "So many rules are broken that some are reported as one. {}", Rule::ADVICE)
            }
            Remark::KeysRemain { error: None } => write!(f, "{KEYS}: this client cannot remove them."),
            Remark::KeysRemain { error: Some(error) } => {
                write!(f, "{KEYS}: {error}. Once it answers, `squall heal` removes them.")
            }
            Remark::Interrupted => {
                f.write_str("The run was interrupted; the verdict covers the recorded part only.")
            }
            Remark::LiveChecksLate { after } => write!(
                f,
                "The checks during the run fell behind after {} s, so a violation may not have ended it early. The \
                 verdict covers the whole history.",
                after.as_secs()
            ),
            Remark::WarmStack { actions, faults } => write!(
                f,
                "The run took over a stack after {} and {}. A repetition starts a fresh one.",
                count(actions, "action"),
                count(faults, "fault")
            ),
            Remark::FaultLeftOut { why } => write!(f, "Left out: {why}."),
            Remark::FaultsReplaced { kind, faults } => {
                write!(f, "{} of the kind {kind} ended early, replaced by the next one.", count(faults, "fault"))
            }
            Remark::PacketsLost { packets } => write!(
                f,
                "The switch lost {} to full buffers, not to a fault. A quieter machine, a larger net.core.rmem_max \
                 or --network kernel avoids that.",
                count(packets, "packet")
            ),
            Remark::AddedAgain { node } => {
                write!(f, "The removal of {node} took effect after the healing, so squall asked to add it again.")
            }
            Remark::CallerStillWaits { after } => write!(
                f,
                "A caller still waited on its silent connection {} s after the healing. If its time-out is longer, \
                 raise --recover-within.",
                after.as_secs()
            ),
            Remark::StopForced { nodes } => write!(
                f,
                "An upgrade killed {nodes} with SIGKILL, because the shutdown took too long: drain a node in \
                 `upgrade.before`."
            ),
            Remark::DataForgotten { faults, from, nodes } => write!(
                f,
                "{faults} took saved data from {from}: no system that needs a majority of {nodes} nodes survives that."
            ),
            Remark::NodeRestarted { node, output } => {
                write!(f, "The target on {node} had ended by itself, and was started again: {output}.")
            }
            Remark::NodeEnded { node, excuse, output } => {
                write!(f, "The target on {node} ended by itself, or could not start again{excuse}: {output}.")
            }
            Remark::NodeSilent { node, excuse, within, error } => {
                write!(f, "{node} did not answer within {} s of healing{excuse}: {error}.", within.as_secs())
            }
            Remark::MoreNodes { nodes } => write!(f, "The same holds for {nodes}."),
            Remark::PolicyAdvised { process } => write!(
                f,
                "If {process} is meant to exit and start again, set its `restart` to \"always\" or \"on-failure\"."
            ),
            Remark::VariableUnset { name } => write!(f, "the variable {name} is not set, and was read as empty"),
            Remark::VariableInEnvFile { name } => write!(
                f,
                "the value of {name} in an env file has a `$` before a variable that is not set, which was read as \
                 empty; single quotes keep the `$`"
            ),
            Remark::RestartedAtStart { service, times } => {
                write!(f, "{service} was restarted {} while the stack came up.", count(times, "time"))
            }
            Remark::OptionalServiceFailed { service } => write!(f, "The optional service {service} has failed."),
            Remark::OnlyHealthChecks => f.write_str(
                "Only health checks and crashes were judged, without any load. `squall new test` writes a test, and \
                 --driver chooses a built-in client.",
            ),
            Remark::NoSetUpSignal { within } => write!(
                f,
                "No process signalled within {} s that the set-up is complete, so the run began without it. \
                 `sdk.set-up-within` changes this wait.",
                within.as_secs()
            ),
            Remark::NoTestCommands { files } => {
                write!(f, "These files are no test commands, for want of a prefix: {files}.")
            }
            Remark::NoDriver { template } => {
                write!(f, "The template {template} has neither a driver nor an `anytime_` command.")
            }
        }
    }
}

impl Serialize for Remark {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Remark {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Remark, D::Error> {
        String::deserialize(deserializer).map(Remark::Stored)
    }
}
