//! Runs from tests in Rust.

use std::ffi::OsStr;
use std::process::{Command, ExitCode, Stdio};

use anyhow::{Context as _, Result, bail};
use clap::CommandFactory as _;
use squall_checkers::Verdict;

use crate::Squall;
use crate::cli::args::Cli;

/// Names the folder for runs.
const RESULTS: &str = "SQUALL_RESULTS";

impl Squall {
    /// For the `main` of a test: does what [`main`](Squall::main) does where the command line holds a command of
    /// squall's, and runs `tests` where it does not. A run needs processes of this program on its nodes, and they begin
    /// here, too.
    ///
    /// Such a test has a `main` of its own, by `harness = false` under its `[[test]]` or `[[example]]` in `Cargo.toml`:
    ///
    /// ```no_run
    /// use squall::Squall;
    ///
    /// fn main() -> std::process::ExitCode {
    ///     // .target(…).workload(…)
    ///     Squall::new().tests(|squall| {
    ///         let verdict = squall.run(["-t", "refkv", "-w", "register", "-n", "partition", "--time-limit", "10s"])?;
    ///         assert_eq!(verdict.valid, squall_checkers::Valid::True, "{verdict}");
    ///         Ok(())
    ///     })
    /// }
    /// ```
    pub fn tests(self, tests: impl FnOnce(&Squall) -> Result<()>) -> ExitCode {
        let is_command = |word: String| Cli::command().find_subcommand(word).is_some();
        if std::env::args().nth(1).is_some_and(is_command) {
            return self.main();
        }
        match tests(&self) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("error: {error:#}");
                ExitCode::FAILURE
            }
        }
    }

    /// Runs `squall test` with these arguments, in a process of its own, and returns the verdict. Only for what runs
    /// inside [`tests`](Squall::tests). The run is kept beside the program, in `squall-runs`, unless `--results` or
    /// `SQUALL_RESULTS` names a folder.
    ///
    /// # Errors
    /// There was no run, such as where an argument is wrong or the machine forbids it.
    pub fn run<S: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = S>) -> Result<Verdict> {
        let program = std::env::current_exe()?;
        let mut command = Command::new(&program);
        if std::env::var_os(RESULTS).is_none() {
            command.env(RESULTS, program.with_file_name("squall-runs"));
        }
        command.args(["test", "--json"]).args(args).stdin(Stdio::null()).stderr(Stdio::inherit());
        crate::sys::kill_with_parent(&mut command);
        let output = command.output().context("the run cannot be started")?;
        let document: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        if document["verdict"].is_null() {
            bail!("there was no run: {}", output.status);
        }
        Ok(serde_json::from_value(document["verdict"].clone())?)
    }
}
