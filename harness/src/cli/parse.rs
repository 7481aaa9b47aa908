//! Parses the command line, with defaults from environment variables and `squall.toml`.

use std::ffi::OsString;

use clap::{CommandFactory as _, FromArgMatches as _};
use squall_results::Store;

use super::args::{self, Cli, Command};
use super::defaults;
use crate::exit::BadArgument;
use crate::spec::{Faults, TestSpec};

pub(crate) fn parse(args: Vec<OsString>) -> Result<Cli, clap::Error> {
    let parse_with = |command: clap::Command| {
        let matches = command.try_get_matches_from(&args)?;
        let cli = Cli::from_arg_matches(&matches).map_err(|error| error.format(&mut Cli::command()))?;
        Ok::<_, clap::Error>((cli, matches))
    };
    let (mut cli, matches) = parse_with(defaults::apply(args::command())?)?;
    if let Command::Test(test) = &cli.command
        && let Faults::Replay(wanted) = &test.flags.spec.faults
    {
        let (command, run) = defaults::of_run(&Store::open(&cli.results), wanted)?;
        cli = parse_with(command)?.0;
        if let Command::Test(test) = &mut cli.command {
            // Keep the run's resolved name, because `latest` will soon mean a different run.
            test.flags.spec.faults = Faults::Replay(run);
        }
    }
    if let Command::Hunt(hunt) = &mut cli.command {
        hunt.given = defaults::given(&matches);
    }
    Ok(cli)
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
