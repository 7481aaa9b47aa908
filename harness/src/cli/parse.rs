//! Parses the command line, with defaults from environment variables and `squall.toml`.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _};
use squall_results::Store;
use squall_targets::systems::maelstrom;

use super::args::{self, Cli, Command, EnvironmentArgs};
use super::defaults;
use crate::TestSpec;
use crate::exit::BadArgument;

pub(crate) fn parse(args: Vec<OsString>) -> Result<Cli, clap::Error> {
    let command = defaults::apply(args::command())?;
    let mut matches = command.try_get_matches_from(&args)?;
    let mut cli = Cli::from_arg_matches(&matches)?;
    if let Command::Test(test) = &mut cli.command {
        let given = matches.subcommand().expect("test").1;
        one_of(test, given)?;
        target_or_bin(test, given)?;
        no_default_target_if_running(test, given);
        if let Some(wanted) = &test.replay {
            let (command, run) = defaults::of_run(&Store::open(&cli.results), wanted)?;
            matches = command.try_get_matches_from(args)?;
            cli = Cli::from_arg_matches(&matches)?;
            if let Command::Test(args) = &mut cli.command {
                // Keep the run's resolved name, because `latest` will soon mean a different run.
                args.replay = Some(run);
            }
        }
    }
    if let Command::Hunt(hunt) = &mut cli.command {
        one_of(&mut hunt.test, matches.subcommand().expect("hunt").1)?;
        target_or_bin(&mut hunt.test, matches.subcommand().expect("hunt").1)?;
        no_default_target_if_running(&mut hunt.test, matches.subcommand().expect("hunt").1);
        hunt.given = defaults::given(&matches);
    }
    match matches.subcommand().map(|(_, given)| EnvironmentArgs::ssh_only_flags(given)) {
        Some(flags) if !flags.is_empty() => {
            let what = format!(
                "{}: for --env ssh only; add that flag and the nodes (--env ssh --nodes db1,db2), or leave this out",
                flags.join(", ")
            );
            Err(Cli::command().error(ErrorKind::ArgumentConflict, what))
        }
        _ => Ok(cli),
    }
}

/// The test that `squall test` runs with these flags, with the defaults of `squall.toml` and the environment.
pub(super) fn test(flags: &[String]) -> Result<TestSpec, BadArgument> {
    let words = ["squall", "test"].into_iter().chain(flags.iter().map(String::as_str));
    match parse(words.map(Into::into).collect()).map(|cli| cli.command) {
        Ok(Command::Test(args)) => Ok(args.spec()),
        Ok(_) => unreachable!("the command is test"),
        Err(error) => {
            // The flags do not come from a command line, so clap's usage text would not help.
            let text = error.to_string();
            let message = text.split("\n\nUsage:").next().unwrap_or_default();
            Err(BadArgument(message.trim_start_matches("error: ").trim_end().to_owned()))
        }
    }
}

/// Chooses between `-n`, `--schedule` and `--replay`. The command line takes precedence over the environment, and the
/// environment over `squall.toml`.
fn one_of(test: &mut args::TestArgs, given: &ArgMatches) -> Result<(), clap::Error> {
    let from = |id| match given.value_source(id) {
        Some(ValueSource::CommandLine) => 3,
        Some(ValueSource::EnvVariable) => 2,
        Some(_) => 1,
        None => 0,
    };
    let [nemesis, schedule, replay] = ["nemesis", "schedule", "replay"].map(from);
    if [nemesis, schedule, replay].iter().filter(|&&from| from == 3).count() > 1 {
        let what = "-n, --schedule and --replay cannot be used with each other";
        return Err(Cli::command().error(ErrorKind::ArgumentConflict, what));
    }
    if nemesis > schedule {
        test.schedule = None;
    }
    Ok(())
}

/// `--bin` selects the target `maelstrom`, so it conflicts with a different `-t` on the command line. A `bin` from
/// `squall.toml` is overridden by that `-t` instead.
fn target_or_bin(test: &mut args::TestArgs, given: &ArgMatches) -> Result<(), clap::Error> {
    let is_typed = |id| given.value_source(id) == Some(ValueSource::CommandLine);
    if is_typed("target") && test.target != maelstrom::NAME {
        if is_typed("bin") {
            let what = format!(
                "--bin runs a node written for Maelstrom, and cannot be used with -t {}",
                test.target
            );
            return Err(Cli::command().error(ErrorKind::ArgumentConflict, what));
        }
        test.bin = None;
    }
    Ok(())
}

fn no_default_target_if_running(test: &mut args::TestArgs, given: &clap::ArgMatches) {
    if test.running.is_some() && given.value_source("target") == Some(ValueSource::DefaultValue) {
        test.target.clear();
    }
}
