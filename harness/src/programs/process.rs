//! A model or a checker that the user has named, and the messages about its failures.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use squall_checkers::history::text::printable;
use squall_checkers::{Budget, Verdict};
use squall_targets::user_test::command_line;
use squall_targets::user_test::process::Wait;
pub(super) use squall_targets::user_test::process::{Failure, Process};

use crate::exit::BadArgument;
use crate::spec::values::parse_duration;

/// The variable that sets how long a program may take for an answer.
const TIMEOUT: &str = "SQUALL_PROGRAM_TIMEOUT";
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);

/// A program that the user has named.
#[derive(Clone, Debug)]
pub(super) struct Program {
    /// `model` or `checker`.
    role: &'static str,
    /// The file or the command, as it was given.
    pub(super) name: String,
    argv: Vec<String>,
    pub(super) timeout: Duration,
}

impl Program {
    pub(super) fn new(role: &'static str, name: &str) -> Result<Program, BadArgument> {
        let argv =
            command_line(name, Path::new(".")).map_err(|why| BadArgument(format!("--{role}: {why}")))?;
        let timeout = std::env::var(TIMEOUT).map_or(Ok(TIMEOUT_DEFAULT), |text| {
            parse_duration(&text).map_err(|why| BadArgument(format!("{TIMEOUT}={text}: {why}")))
        })?;
        Ok(Program { role, name: name.to_owned(), argv, timeout })
    }

    /// Finds the reasons for which the program cannot start that show without starting it.
    pub(super) fn look_for(&self) -> Result<(), Failure> {
        let file = self.argv[0].as_str();
        if !squall_node::programs::is_here("", file) {
            Err(Failure::new(format!("cannot start: {file} is not installed")))
        } else if file.contains('/') && nix::unistd::access(file, nix::unistd::AccessFlags::X_OK).is_err() {
            Err(Failure::new("cannot start: make it executable, or give the command that runs it"))
        } else {
            Ok(())
        }
    }

    /// Starts the program in a process group of its own, which Ctrl-C does not reach.
    pub(super) fn start(&self, input: Stdio) -> Result<Process, Failure> {
        self.look_for()?;
        let mut command = Command::new(&self.argv[0]);
        command.args(&self.argv[1..]);
        Process::start(command, input).map_err(|error| Failure::new(format!("cannot start: {error}")))
    }

    /// The sentence about a failure, followed by the program's standard error.
    pub(super) fn explain(&self, failure: &Failure) -> String {
        let mut text = format!("the {} {} {}", self.role, self.name, failure.what);
        text.extend(failure.errors.iter().map(|line| format!("\n    {line}")));
        text.extend(failure.request.iter().map(|request| format!("\n  the request was {request}")));
        printable(&text).into_owned()
    }

    /// The verdict of a check in which the program failed. Its summary has only one line.
    pub(super) fn unknown(&self, failure: &Failure) -> Verdict {
        let last = failure.errors.last().map(|line| format!(": {}", line.trim())).unwrap_or_default();
        let summary = self.explain(&Failure::new(format!("{}{last}", failure.what)));
        Verdict { summary: summary.into(), ..Verdict::unknown(&self.name, self.explain(failure)) }
    }
}

/// The limits of a wait for an answer.
pub(super) fn wait(timeout: Duration, budget: &Budget) -> Wait<'_> {
    Wait::new(timeout, budget, "flush each line; if it needs longer, set SQUALL_PROGRAM_TIMEOUT")
}
