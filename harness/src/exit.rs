//! Exit codes, and the error types that map to a specific code.

use std::fmt;
use std::process::ExitCode;

use squall_checkers::Valid;

/// The exit code of the program. The codes follow Jepsen's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    /// Everything that was checked is valid.
    Valid = 0,
    /// An anomaly was found.
    Invalid = 1,
    /// Undecided, or too few ok operations to say anything.
    Unknown = 2,
    /// The environment cannot do what was asked.
    Environment = 3,
    /// Nothing ran: no operation was performed, no run matched.
    NothingRan = 4,
    /// Ended by Ctrl-C. Faults were healed, and the partial run is kept.
    Interrupted = 130,
    /// Ended by SIGTERM or a closed terminal. Faults were healed, and the partial run is kept.
    Terminated = 143,
    /// A flag or an argument is wrong.
    BadArguments = 254,
    /// squall itself failed.
    Internal = 255,
}

impl Exit {
    /// The table for `--help`.
    pub(crate) const HELP: &str = "Exit codes:
  0 valid   1 invalid   2 unknown, or too few ok ops
  3 the environment cannot do it   4 nothing ran
  130/143 interrupted (healed, partial run kept)
  254 bad arguments   255 squall itself failed";

    /// The variant with this code, if there is one.
    pub(crate) fn from_code(code: i32) -> Option<Exit> {
        use Exit::*;
        let all = [
            Valid,
            Invalid,
            Unknown,
            Environment,
            NothingRan,
            Interrupted,
            Terminated,
            BadArguments,
            Internal,
        ];
        all.into_iter().find(|&exit| exit as i32 == code)
    }
}

impl From<Valid> for Exit {
    fn from(valid: Valid) -> Exit {
        match valid {
            Valid::True => Exit::Valid,
            Valid::Unknown => Exit::Unknown,
            Valid::False => Exit::Invalid,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit as u8)
    }
}

/// The exit code with which to pass on that of a child process.
pub(crate) fn code_of_child(code: i32) -> u8 {
    u8::try_from(code).unwrap_or(Exit::Internal as u8)
}

/// An argument that parses but is invalid. Exit code 254.
#[derive(Debug)]
pub(crate) struct BadArgument(pub(crate) String);

impl BadArgument {
    /// Blames the arguments for an error.
    pub(crate) fn of<E: fmt::Display>(error: E) -> BadArgument {
        BadArgument(format!("{error:#}"))
    }
}

impl fmt::Display for BadArgument {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for BadArgument {}

/// No operation was performed: the target never answered, or the history is empty. Exit code 4.
#[derive(Debug)]
pub(crate) struct NothingRan(pub(crate) String);

impl fmt::Display for NothingRan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for NothingRan {}

/// A signal has ended a command before it had any result. Holds the signal's exit code.
#[derive(Debug)]
pub(crate) struct Signalled(pub(crate) Exit);

impl fmt::Display for Signalled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("interrupted before the first result")
    }
}

impl std::error::Error for Signalled {}
