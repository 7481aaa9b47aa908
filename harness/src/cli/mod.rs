//! The `squall` command.

mod args;
mod check;
mod client;
mod debug;
mod defaults;
mod deterministic;
mod doctor;
#[cfg(test)]
mod documented;
mod dry_run;
mod embedding;
mod export;
mod heal;
mod known;
mod list;
mod merge;
mod new;
mod parse;
mod points;
mod runs;
mod search;
mod suite;
mod test;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use anyhow::Result;
use squall_checkers::history::ReadError;
use squall_results::{FindError, Store};
use squall_targets::cluster::Unavailable;
use squall_targets::systems::maelstrom::MaelstromNode;
use squall_targets::target::TargetOptions;

use crate::Squall;
use crate::environment::Environment;
use crate::exit::{BadArgument, Exit, NothingRan, Signalled};
use crate::run::UnsupportedWorkload;
use crate::secrets::{self, LogWatch, Sources};
use crate::spec::EnvironmentSpec;
use args::{Cli, Command};

/// Parses the arguments, executes the command, and returns its exit code.
fn main(squall: &Squall, args: Vec<OsString>) -> ExitCode {
    let cli = match parse::parse(args) {
        Ok(cli) => cli,
        Err(error) => {
            let _ = error.print();
            // clap's own code for a usage error is 2, which here means unknown.
            return if error.use_stderr() { Exit::BadArguments.into() } else { Exit::Valid.into() };
        }
    };
    match dispatch(squall, cli) {
        Ok(Ended::Exit(exit)) => exit.into(),
        Ok(Ended::Code(code)) => ExitCode::from(code),
        Err(error) => {
            eprintln!("error: {error:#}");
            exit_of(&error).into()
        }
    }
}

/// How a command ended.
pub(crate) enum Ended {
    /// With one of squall's exit codes.
    Exit(Exit),
    /// With the exit code of the process that ran in the cell.
    Code(u8),
}

/// A single-threaded runtime for commands that talk to nodes.
fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

/// Creates the directory of `--results`, so that a bad path is reported before any work is done.
fn create_results_dir(store: &Store) -> Result<(), BadArgument> {
    std::fs::create_dir_all(store.dir())
        .map_err(|error| BadArgument(format!("--results {}: {error}", store.dir().display())))
}

fn exit_of(error: &anyhow::Error) -> Exit {
    if error.is::<BadArgument>()
        || error.is::<UnsupportedWorkload>()
        || error.is::<FindError>()
        || error.is::<ReadError>()
    {
        Exit::BadArguments
    } else if let Some(Signalled(exit)) = error.downcast_ref() {
        *exit
    } else if error.is::<NothingRan>() {
        Exit::NothingRan
    } else if error.is::<Unavailable>() {
        Exit::Environment
    } else {
        Exit::Internal
    }
}

/// Implements `squall client`. If the system has to be started, it runs in a new cell.
fn try_client(squall: &Squall, args: &client::ClientArgs, results: &Path, json: bool) -> Result<Ended> {
    args.check_running()?;
    let options = TargetOptions::parse(&args.option).map_err(BadArgument::of)?;
    let (_, target) = squall.make_target(&args.target, &options).map_err(BadArgument::of)?;
    let op_set = match &args.workload {
        Some(name) => squall.find_workload_for(name, target.op_sets()).map_err(BadArgument::of)?.op_set,
        None => {
            target.op_sets().first().copied().ok_or_else(|| BadArgument::of("this target has no client"))?
        }
    };
    if !target.op_sets().contains(&op_set) {
        let known = target.op_sets().join(", ");
        return Err(BadArgument(format!("the client does not support op set {op_set}, only {known}")).into());
    }
    if args.running.is_none()
        && let Some(code) = Environment::new(&EnvironmentSpec::default())?.enter(Some(target.as_ref()))?
    {
        return Ok(Ended::Code(code));
    }
    let logs = results.join("client");
    let sources = Sources { options: &options, target: Some(target.as_ref()), target_name: &args.target };
    secrets::register(sources.secrets(&squall_results::RunConfig::default(), &logs)?);
    let _watch = LogWatch::start(&logs);
    let tried = client::run(target.as_ref(), op_set, args, &logs, json);
    Ok(Ended::Exit(runtime()?.block_on(tried)?))
}

fn dispatch(squall: &Squall, cli: Cli) -> Result<Ended> {
    crate::debug_log::start()?;
    let store = Store::open(&cli.results);
    let exit = match cli.command {
        Command::Demo(args) => return test::demo(squall, &args, &store, cli.json, cli.quiet),
        Command::Test(args) if args.dry_run => dry_run::print(squall, &args, &store, cli.json)?,
        Command::Child { shortcuts, flags } => return test::child(squall, &flags, &store, shortcuts),
        Command::Test(args) => {
            let mode = test::Mode::new(cli.json, cli.quiet, args.hold);
            return test::test(squall, &args.spec(), &store, mode);
        }
        Command::Logs(args) => debug::listings::logs(&args, &store, cli.json)?,
        Command::Ops(args) => debug::listings::ops(&args, &store, cli.json)?,
        Command::Up(args) => return debug::held::up(squall, &args, &store, cli.json),
        Command::Shell(args) => {
            return debug::held::exec(&args.held, &args.node, &[], args.host_tools, &store);
        }
        Command::Exec(args) => {
            return debug::held::exec(&args.held, &args.node, &args.command, args.host_tools, &store);
        }
        Command::Fault(args) => return debug::held::fault(&args, &store, cli.json),
        Command::Port(args) => return debug::held::port(args, &store),
        Command::Hunt(args) => return search::hunt(squall, *args, &store, cli.json, cli.quiet),
        Command::Known(args) => known::known(squall, &args, &store, cli.json)?,
        Command::Merge(args) => merge::merge(squall, &args, &store, cli.json)?,
        Command::Rerun(args) => search::rerun(squall, &args, &store, cli.json, cli.quiet)?,
        Command::Shrink(args) => search::shrink(squall, &args, &store, cli.json, cli.quiet)?,
        Command::Points(args) => points::list(&args, &store, cli.json)?,
        Command::Suite(args) => suite::suite(squall, &args, &store, cli.json)?,
        Command::Compare(args) => suite::compare(squall, &args, &store, cli.json)?,
        Command::New(new::NewCommand::Client(args)) => {
            let workload = squall.find_workload(&args.workload);
            new::client(&args, workload.map_err(BadArgument::of)?.op_set)?
        }
        Command::New(new::NewCommand::Test(args)) => new::test(&args)?,
        Command::New(new::NewCommand::Regression(args)) => new::regression::write(squall, &args, &store)?,
        Command::New(new::NewCommand::Example { folder }) => new::example(&folder)?,
        Command::Client(args) => return try_client(squall, &args, &cli.results, cli.json),
        Command::Check(args) => check::check(squall, &args, &store, cli.json)?,
        Command::Export(args) => export::export(&args, &store)?,
        Command::Report(args) => runs::report(&store, &args.run)?,
        Command::Serve(args) => runs::serve(store, args.listen)?,
        Command::Runs { command } => runs::runs(command, &store, cli.json)?,
        Command::List { what } => list::list(squall, what, cli.json)?,
        Command::Explain { name, example } => list::explain(squall, &name, example)?,
        Command::Doctor(args) => return doctor::doctor(squall, &args, &store, cli.json),
        Command::Heal(args) => heal::heal(squall, &args.nodes.spec.environment, &store)?,
        Command::Completions { shell } => {
            let mut text = Vec::new();
            clap_complete::generate(shell, &mut args::command(), "squall", &mut text);
            print!("{}", String::from_utf8_lossy(&text));
            Exit::Valid
        }
        Command::Man { folder } => {
            std::fs::create_dir_all(&folder)
                .and_then(|()| clap_mangen::generate_to(args::command(), &folder))
                .map_err(|error| BadArgument(format!("{}: {error}", folder.display())))?;
            Exit::Valid
        }
        Command::Agent => {
            squall_targets::agent::run(squall_nemeses::faults::all())?;
            Exit::Valid
        }
        Command::Refkv(args) => {
            squall_refkv::run(args)?;
            Exit::Valid
        }
        Command::Maelstrom(args::MaelstromArgs { id, cluster, argv }) => {
            MaelstromNode { id, cluster, argv }.run()?;
            Exit::Valid
        }
    };
    Ok(Ended::Exit(exit))
}
