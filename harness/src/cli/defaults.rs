//! Defaults from `squall.toml`. In order of precedence: a flag, an environment variable, this file, the built-in
//! default.

use std::path::Path;

use clap::builder::Resettable;
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, CommandFactory as _, Id};
use squall_results::Store;

use super::args::Cli;
use crate::spec::{FLAGS, Flag, TestSpec};

const FILE: &str = "squall.toml";

/// Applies the defaults from `squall.toml` in the current directory, if it exists. The file has one table per
/// sub-command and one key per long flag.
pub(super) fn apply(command: Command) -> Result<Command, clap::Error> {
    match std::fs::read_to_string(Path::new(FILE)) {
        Ok(text) => apply_text(command, &text),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(command),
        Err(error) => Err(clap::Error::raw(ErrorKind::Io, format!("{FILE}: {error}\n"))),
    }
}

fn apply_text(mut command: Command, text: &str) -> Result<Command, clap::Error> {
    let wrong = |message: String| clap::Error::raw(ErrorKind::InvalidValue, format!("{FILE}: {message}\n"));
    let tables: toml::Table = text.parse().map_err(|error: toml::de::Error| wrong(error.to_string()))?;
    for (name, table) in tables {
        let Some(known) = command.find_subcommand(&name) else {
            return Err(wrong(format!("[{name}] is not a command of squall")));
        };
        let toml::Value::Table(table) = table else {
            return Err(wrong(format!("{name} must be a table: [{name}]")));
        };
        let named =
            known.get_arguments().filter_map(|arg| Some((arg.get_long()?.to_owned(), arg.get_id().clone())));
        let (flags, ids): (Vec<String>, Vec<Id>) = named.unzip();
        let repeated = known.get_arguments().filter(|arg| matches!(arg.get_action(), ArgAction::Append));
        let repeated = Vec::from_iter(repeated.filter_map(Arg::get_long).map(str::to_owned));
        for (flag, value) in table {
            let Some(at) = flags.iter().position(|other| *other == flag) else {
                return Err(wrong(format!("[{name}] has no flag --{flag}; it has --{}", flags.join(", --"))));
            };
            let text = |value: toml::Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            let values = match value {
                toml::Value::Array(items) => items.into_iter().map(text).collect(),
                other => vec![text(other)],
            };
            if values.len() != 1 && !repeated.contains(&flag) {
                return Err(wrong(format!("[{name}] {flag} takes one value, not a list")));
            }
            command =
                command.mut_subcommand(&name, |sub| sub.mut_arg(&ids[at], |arg| arg.default_values(values)));
        }
    }
    Ok(command)
}

/// The ids of the sub-command's flags that the user set: on the command line, in the environment, or in `squall.toml`
/// to a value other than the built-in default.
pub(super) fn given(matches: &ArgMatches) -> Vec<String> {
    let Some((name, given)) = matches.subcommand() else { return Vec::new() };
    let mut built_in = Cli::command();
    // A boolean flag gets its default only when the command is built.
    built_in.build();
    let known = built_in.find_subcommand(name).into_iter().flat_map(Command::get_arguments);
    let is_given = |arg: &&Arg| match given.value_source(arg.get_id().as_str()) {
        None => false,
        Some(ValueSource::DefaultValue) => {
            let values = given.get_raw(arg.get_id().as_str()).into_iter().flatten();
            !values.eq(arg.get_default_values().iter().map(|value| value.as_os_str()))
        }
        Some(_) => true,
    };
    known.filter(is_given).map(|arg| arg.get_id().to_string()).collect()
}

/// Builds the command line for a replay: the flags and seed of the stored run become the defaults of `test`, and
/// environment variables and `squall.toml` are ignored. Also returns a stable name for the run: its id or its folder.
pub(super) fn of_run(store: &Store, wanted: &str) -> Result<(Command, String), clap::Error> {
    let wrong = |message: String| clap::Error::raw(ErrorKind::InvalidValue, format!("{message}\n"));
    let find = || {
        let run = store.find(wanted)?;
        let stored = store.find(run.id()).is_ok_and(|stored| stored == run);
        let name = if stored { run.id().to_owned() } else { run.dir().display().to_string() };
        anyhow::Ok((name, run.repeatable_config()?))
    };
    let (run, config) = find().map_err(|error| wrong(format!("--replay {wanted}: {error:#}")))?;
    let unknown = || wrong(format!("--replay {wanted}: its run.toml does not say how it was started"));
    let stored = TestSpec::of_run(&config).ok_or_else(unknown)?;
    let with_default = |test: Command, flag: &Flag| {
        test.mut_arg(flag.id(), |arg| arg.env(Resettable::Reset).default_values(flag.values(&stored)))
    };
    Ok((Cli::command().mut_subcommand("test", |test| FLAGS.iter().fold(test, with_default)), run))
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;

    use super::*;
    use crate::cli::args::Command as Sub;
    use crate::environment::Environment;

    fn nodes(text: &str, args: &[&str]) -> Result<usize, String> {
        let command = apply_text(Cli::command(), text).map_err(|error| error.to_string())?;
        let matches = command.try_get_matches_from(args).map_err(|error| error.to_string())?;
        match Cli::from_arg_matches(&matches).map_err(|error| error.to_string())?.command {
            Sub::Test(args) => {
                let environment =
                    Environment::new(&args.spec().environment).map_err(|error| error.to_string())?;
                Ok(environment.names().len())
            }
            other => Err(format!("{other:?}")),
        }
    }

    #[test]
    fn a_flag_beats_the_file_which_beats_the_built_in() {
        let file = "[test]\nnodes = 3\ntime-limit = \"10s\"";
        assert_eq!(nodes("", &["squall", "test"]), Ok(5));
        assert_eq!(nodes(file, &["squall", "test"]), Ok(3));
        assert_eq!(nodes(file, &["squall", "test", "--nodes", "7"]), Ok(7));
    }

    /// Regression: every boolean flag counted as set by the user, so a hunt never chose `--sticky`.
    #[test]
    fn a_switch_is_given_only_if_it_is_set() {
        let matches = Cli::command().get_matches_from(["squall", "hunt", "--keep-runs", "-w", "set"]);
        assert_eq!(given(&matches), ["keep_runs", "workload"]);
    }

    #[test]
    fn mistakes_in_the_file_are_named() {
        assert!(nodes("[tset]\nnodes = 3", &["squall", "test"]).unwrap_err().contains("[tset]"));
        assert!(nodes("[test]\nnode = 3", &["squall", "test"]).unwrap_err().contains("--node;"));
        assert!(nodes("[test]\nnodes = 120", &["squall", "test"]).unwrap_err().contains("120"));
        assert!(nodes("[test]\nnodes = [3, 5]", &["squall", "test"]).unwrap_err().contains("one value"));
        assert!(nodes("[test", &["squall", "test"]).unwrap_err().contains("squall.toml"));
    }
}
