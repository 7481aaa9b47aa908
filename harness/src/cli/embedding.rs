//! The entry points for programs and tests that are written in Rust.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use clap::CommandFactory as _;
use squall_checkers::Verdict;
use squall_results::Store;

use super::args::{Cli, Command};
use crate::runner::{Caller, Runner};
use crate::{RunError, Squall, TestOutcome, TestSpec};

/// The environment variable that names the folder for runs.
const RESULTS: &str = "SQUALL_RESULTS";

impl Squall {
    /// Parses the command line and executes the command. Call this first in `main`, before any thread is started.
    pub fn main(self) -> ExitCode {
        super::main(&self, std::env::args_os().collect())
    }

    /// The entry point for a test binary. If the command line holds a squall command, this acts like
    /// [`main`](Squall::main); otherwise it runs `tests`. A run starts this same program on its nodes, and those
    /// processes also enter here.
    ///
    /// The test needs its own `main`: set `harness = false` under its `[[test]]` or `[[example]]` in `Cargo.toml`.
    ///
    /// ```no_run
    /// use squall::{Squall, TestSpec};
    ///
    /// fn main() -> std::process::ExitCode {
    ///     // .target(…).workload(…)
    ///     Squall::new().tests(|squall| {
    ///         let spec = TestSpec::new("refkv").workload("register").nemesis("partition");
    ///         let verdict = squall.run_spec(&spec)?.verdict;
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
        // Runners such as cargo-nextest first ask a test binary for the names of its tests.
        let has = |flag: &str| std::env::args_os().any(|arg| arg == flag);
        if has("--list") {
            print!("{}", if has("--ignored") { "" } else { "main: test\n" });
            return ExitCode::SUCCESS;
        }
        match tests(&self) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("error: {error:#}");
                ExitCode::FAILURE
            }
        }
    }

    /// Runs a test in a separate process. Call this only inside [`tests`](Squall::tests).
    ///
    /// The test is exactly `spec`: `squall.toml` and the environment variables for flags do not apply. The run is
    /// stored next to the program, in `squall-runs`, unless `SQUALL_RESULTS` names a folder.
    ///
    /// # Errors
    /// The test produced no verdict: the spec is invalid, the machine does not permit the run, or the run hung or
    /// crashed.
    pub fn run_spec(&self, spec: &TestSpec) -> Result<TestOutcome, RunError> {
        self.run_in(&Store::open(results()), spec.clone())
    }

    /// Runs `squall test` with these arguments in a separate process, and returns the verdict. Call this only inside
    /// [`tests`](Squall::tests). The run is stored next to the program, in `squall-runs`, unless `--results` or
    /// `SQUALL_RESULTS` names a folder.
    ///
    /// # Errors
    /// No run took place, for example because an argument is wrong or the machine does not permit the run.
    pub fn run<S: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = S>) -> Result<Verdict> {
        let cli = parse_test(args).context("there was no run")?;
        match cli.command {
            Command::Test(args) if !args.dry_run => {
                Ok(self.run_in(&Store::open(cli.results), args.spec()).context("there was no run")?.verdict)
            }
            _ => bail!("there was no run: --dry-run gives no verdict"),
        }
    }

    fn run_in(&self, store: &Store, spec: TestSpec) -> Result<TestOutcome, RunError> {
        let run = || super::runtime()?.block_on(Runner::new(self, store, Caller::Library)?.run(spec));
        // The caller's thread may already be inside a tokio runtime.
        let ended = std::thread::scope(|scope| scope.spawn(run).join());
        let child = ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        child.map_err(|error| RunError::Failed(super::exit_of(&error), format!("{error:#}")))?.outcome
    }
}

/// Parses the arguments of `squall test`, with [`results`] as the default of `--results`.
fn parse_test<S: AsRef<OsStr>>(args: impl IntoIterator<Item = S>) -> Result<Cli, clap::Error> {
    // A `--results` after the command overrides the one before it.
    let command: [OsString; 4] = ["squall".into(), "--results".into(), results().into(), "test".into()];
    super::parse::parse(
        command.into_iter().chain(args.into_iter().map(|arg| arg.as_ref().to_owned())).collect(),
    )
}

/// The folder in which runs started from Rust tests are stored.
fn results() -> PathBuf {
    let beside_program = || std::env::current_exe().unwrap_or_default().with_file_name("squall-runs");
    std::env::var_os(RESULTS).map_or_else(beside_program, PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_are_stored_in_the_folder_for_tests_unless_a_flag_names_another() {
        assert_eq!(parse_test(["--nodes", "3"]).unwrap().results, results());
        assert_eq!(parse_test(["--results", "elsewhere"]).unwrap().results, PathBuf::from("elsewhere"));
    }
}
