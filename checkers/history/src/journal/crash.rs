//! The record of a crash of the system under test.

use serde::{Deserialize, Serialize};

use crate::{History, Op, Process, Type};

/// The `f` of the nemesis event that records a crash.
const CRASH: &str = "crash";

/// The signals with which the processor stops a program, and their numbers.
const TRAPS: [(&str, i32); 4] = [("SIGSEGV", 11), ("SIGBUS", 7), ("SIGILL", 4), ("SIGFPE", 8)];

/// The words in which shells, sanitizers and Go report an invalid access to memory.
const INVALID_ACCESS: [&str; 3] = ["Segmentation fault", "AddressSanitizer: ", "invalid memory address"];

/// An unexpected process exit, or a log line that reports a panic or a similar failure.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Crash {
    /// The node.
    pub node: String,
    /// The name of the process, which is also the name of its log.
    pub process: String,
    /// Nanoseconds since the start of the run. The event is recorded a little later.
    pub time_ns: u64,
    /// The signal that ended the process, such as `SIGSEGV`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signal: Option<String>,
    /// The code with which the process exited. Unless it [has ended](Crash::is_exit), only the log shows the crash.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i32>,
    /// Whether the process has ended with an unknown status, because squall is not its parent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_vanished: bool,
    /// The first lines of the report, or else the last error or the last lines of the log.
    pub log: Vec<String>,
    /// The log line that names the root cause; empty if no line does. `None` in histories from earlier versions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// Whether a disk fault had returned an error to the node since the target was last started there.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub after_io_error: bool,
    /// Why the crash is acceptable, such as `during a disk fault`. If this is `None`, the crash is a violation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub excused: Option<String>,
    /// Set if the process's restart policy starts it again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restart: Option<Restarted>,
}

/// The times around an exit that a restart policy covers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restarted {
    /// How long the process had run.
    pub uptime_ns: u64,
    /// The planned wait before its next start.
    pub delay_ns: u64,
}

impl Crash {
    /// Whether the process has ended.
    pub fn is_exit(&self) -> bool {
        self.signal.is_some() || self.exit_code.is_some() || self.has_vanished
    }

    /// Whether the program chose to exit with a code, and that code does not pass on a fatal signal. An unknown
    /// status may be such a code.
    pub fn is_ordinary_exit(&self) -> bool {
        /// The codes with which a shell or an init reports SIGTRAP and SIGABRT.
        const ABORTED: [i32; 2] = [133, 134];
        self.exit_code.map_or(self.has_vanished, |code| !ABORTED.contains(&code)) && self.trap().is_none()
    }

    /// The signal, if the program did not choose to stop but executed something invalid. A runtime may catch that
    /// signal and log it, and a shell turns it into an exit code.
    pub fn trap(&self) -> Option<&'static str> {
        let is_logged = |text: &str| self.log.iter().any(|line| line.contains(text));
        let is_reported = |&(name, number): &(&str, i32)| {
            self.signal.as_deref() == Some(name) || self.exit_code == Some(128 + number) || is_logged(name)
        };
        let found = TRAPS.into_iter().find(is_reported).map(|(name, _)| name);
        found.or_else(|| INVALID_ACCESS.into_iter().any(is_logged).then_some("SIGSEGV"))
    }

    /// The lines to quote: the cause, unless [`log`](Crash::log) begins with it, and then that.
    pub fn quoted(&self) -> Vec<String> {
        let log = self.log.join(" ");
        let cause = self.cause.as_ref().filter(|cause| !log.starts_with(cause.as_str()));
        let is_new = |line: &&String| cause.is_none_or(|cause| !cause.contains(line.trim_end_matches('…')));
        cause.into_iter().chain(self.log.iter().filter(is_new)).cloned().collect()
    }

    /// The history event that records this crash.
    pub fn event(&self) -> Op {
        let value = serde_json::to_value(self).expect("it holds only text and numbers");
        Op::new(CRASH).process(Process::Nemesis).kind(Type::Info).value(value)
    }

    /// The crashes that a history records, each with the index of its event.
    pub fn all(history: &History) -> Vec<(usize, Crash)> {
        if !history.labels().any(|label| label.f == CRASH) {
            return Vec::new();
        }
        let events = history.iter().filter(|event| !event.is_client() && event.f() == CRASH);
        let decoded =
            events.filter_map(|event| Some((event.index(), serde_json::from_value(event.value()).ok()?)));
        // Require a node and a process name, because other tools' nemeses also use `crash` for injected kills.
        decoded
            .filter(|(_, crash): &(_, Crash)| !crash.node.is_empty() && !crash.process.is_empty())
            .collect()
    }
}
