//! `squall heal`: cleans up after interrupted runs.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use squall_checkers::history::text::count;
use squall_nemeses::journal;
use squall_results::{Run, RunConfig, Store};
use squall_targets::cluster::ssh::Access;
use squall_targets::target::TargetOptions;

use super::{BadArgument, runtime};
use crate::Squall;
use crate::controller::key_cleanup::OwnKeys;
use crate::controller::run_log::RunLog;
use crate::environment;
use crate::environment::Environment;
use crate::exit::Exit;
use crate::output::summary::RESULTS;
use crate::run::up;
use crate::secrets::{Sources, hide_in_run};
use crate::spec::{EnvironmentSpec, TestSpec};

/// Cleans up after runs that were killed. Removes their keys from clusters that they did not start. Marks unhealed
/// faults as closed in the journals, since a local cluster disappears with its controller; a run whose controller is
/// still alive is left alone. If ssh nodes are given, removes everything that runs have left on them.
pub(super) fn heal(squall: &Squall, args: &EnvironmentSpec, store: &Store) -> Result<Exit> {
    // The default folder does not exist before the first run, but a folder that the user names must exist.
    let dir = store.dir();
    if dir != Path::new(RESULTS) && !dir.is_dir() {
        let what = format!("--results {}: there is no such directory", dir.display());
        bail!(BadArgument(format!("{what}; give the directory that contains the runs")));
    }
    // Addresses of nodes that are clean now.
    let mut clean: Vec<String> = Vec::new();
    let mut exit = Exit::Valid;
    // Node names without --env ssh are an error, and then nothing is healed.
    if let Some(options) = Environment::new(args)?.machines() {
        clean = heal_nodes(options)?;
        if clean.len() < options.nodes.len() {
            exit = Exit::Environment;
        }
    }
    for folder in fs::read_dir(store.dir().join(up::FOLDER)).into_iter().flatten().flatten() {
        // `squall up` holds this lock while it runs.
        if fs::File::open(folder.path()).is_ok_and(|folder| folder.try_lock().is_ok()) {
            hide_secrets(squall, &Run::at(folder.path()))?;
        }
    }
    let (mut healed, mut told) = (0, 0);
    for run in store.runs()? {
        match heal_keys(squall, &run) {
            Ok(None) => {}
            Ok(Some(removed)) => {
                println!("{}: {removed}", run.id());
                told += 1;
            }
            Err(error) => {
                eprintln!("error: {}: {error:#}", run.id());
                told += 1;
                exit = Exit::Environment;
            }
        }
        // Check this before reading the journal: a run that ends between the two steps has healed its own faults.
        let live = RunLog::is_live(&run.log_path());
        if !live && !run.verdict_path().exists() {
            hide_secrets(squall, &run)?;
        }
        match heal_run(&run, live, &clean) {
            Ok(Healed::Nothing) => {}
            Ok(Healed::Lives) => {
                eprintln!("{}: still running, left alone", run.id());
                told += 1;
            }
            Ok(Healed::Elsewhere(command)) => {
                println!(
                    "{}: its agents heal its nodes when it ends; to check that and close its journal: {command}",
                    run.id()
                );
                told += 1;
            }
            Ok(Healed::Faults(faults, how)) => {
                println!("{}: {} {how}", run.id(), count(faults, "fault"));
                healed += faults;
            }
            Err(error) => eprintln!("warning  {}: {error:#}", run.id()),
        }
    }
    match (healed, told) {
        (0, 0) if !args.ssh && args.via.is_none() => println!("nothing to heal"),
        (0, _) => {}
        (n, _) => println!("{} closed in the journals", count(n, "fault")),
    }
    Ok(exit)
}

/// Hides the secrets in the files of a killed run. Secrets are not stored, so their environment variables must be set.
fn hide_secrets(squall: &Squall, run: &Run) -> Result<()> {
    let config = run.config().unwrap_or_default();
    let items =
        config.target_options.iter().filter_map(|(key, value)| Some(format!("{key}={}", value.as_str()?)));
    let known = items.filter(|item| item.contains("=env:") && TargetOptions::parse([item]).is_ok());
    let options = TargetOptions::parse(known)?;
    let spec = TestSpec::of_run(&config);
    let target_name = spec.as_ref().map(|spec| spec.target.clone()).unwrap_or_default();
    let target = spec.and_then(|mut spec| {
        // The env files still have their values if the shell lacks a variable.
        spec.options.retain(|option| !option.starts_with("variables="));
        squall.make_target(&spec.target, &TargetOptions::parse(&spec.options).ok()?).ok()
    });
    let target = target.as_ref().map(|(_, target)| target.as_ref());
    let sources = Sources { options: &options, target, target_name: &target_name };
    hide_in_run(run, &sources.secrets(&config, run.dir())?);
    Ok(())
}

/// Removes the keys that a run left on a cluster that outlived the run. Returns a message about the outcome.
fn heal_keys(squall: &Squall, run: &Run) -> Result<Option<String>> {
    let Some((keys, file)) = OwnKeys::left_by(run)? else { return Ok(None) };
    let places = keys.clients.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let remove = || {
        let options = TargetOptions::parse(&keys.options)?;
        let (_, target) = squall.make_target(&keys.target, &options)?;
        runtime()?.block_on(keys.remove(target.as_ref(), run.id(), &run.dir().join("nodes")))
    };
    let is_clean = remove().with_context(|| {
        let file = file.path().display();
        format!(
            "its keys are still on {places}; run this again when the cluster answers, or remove {file} \
            if it is gone"
        )
    })?;
    file.delete();
    Ok(Some(match is_clean {
        true => format!("removed its keys from {places}"),
        false => format!("its keys stay on {places}: its client cannot remove them"),
    }))
}

/// The outcome of healing a run's open faults.
enum Healed {
    /// The run had no open faults.
    Nothing,
    /// The run is still in progress.
    Lives,
    /// The faults were on ssh nodes that were not checked. Holds the command that checks them.
    Elsewhere(String),
    /// This many faults are gone and were closed in the journal; the text says how they ended.
    Faults(usize, &'static str),
}

fn heal_run(run: &Run, live: bool, clean: &[String]) -> Result<Healed> {
    let open = journal::open_faults(&run.faults_path())?;
    if open.is_empty() {
        return Ok(Healed::Nothing);
    }
    if live {
        return Ok(Healed::Lives);
    }
    let config = fs::read_to_string(run.config_path()).context("reading run.toml")?;
    let config: RunConfig = toml::from_str(&config).context("run.toml")?;
    let nodes = environment::ssh_nodes(&config);
    let environment = environment_of(&config);
    if !nodes.iter().all(|node| clean.contains(node)) && !was_healed_here(run, &environment) {
        return Ok(Healed::Elsewhere(environment.command(&["heal".to_owned()], Some(&nodes.join(",")))));
    }
    journal::close_faults(&run.faults_path(), &open)?;
    let how = if nodes.is_empty() { "vanished with the cluster" } else { "over: its nodes are clean" };
    Ok(Healed::Faults(open.len(), how))
}

/// Whether a run's nodes are on this machine and its agents have healed them. Agents remove the run's folder last.
fn was_healed_here(run: &Run, environment: &EnvironmentSpec) -> bool {
    let has_run = |folder: fs::DirEntry| {
        folder.file_name().to_string_lossy().starts_with("squall-")
            && folder.path().join("runs").join(run.id()).exists()
    };
    environment.via.as_ref().is_some_and(environment::is_here)
        && fs::read_dir(&environment.ssh_dir).is_ok_and(|folders| !folders.flatten().any(has_run))
}

/// The settings with which the run reached its nodes.
fn environment_of(config: &RunConfig) -> EnvironmentSpec {
    let environment = TestSpec::of_run(config).unwrap_or_default().environment;
    // An already running cluster is described by a file, so use the access command that the run recorded from that
    // file.
    let via = config.extra.get(environment::VIA).and_then(|via| via.as_str()?.parse().ok());
    EnvironmentSpec { ssh: true, via, ..environment }
}

/// Removes leftovers from ssh nodes, and returns the addresses of the nodes that are now clean.
fn heal_nodes(options: &Access) -> Result<Vec<String>> {
    let found = runtime()?.block_on(options.leftovers(true));
    let mut clean = Vec::new();
    for (found, address) in found.into_iter().zip(&options.nodes) {
        match found {
            Err(error) => eprintln!("error: {error:#}"),
            Ok(found) if found.busy => {
                eprintln!("{} ({address}): a run is in progress there, left alone", found.node);
            }
            Ok(found) => {
                found.left.iter().for_each(|left| println!("{} ({address}): removed {left}", found.node));
                if found.left.is_empty() {
                    println!("{} ({address}): nothing was left", found.node);
                }
                clean.push(address.to_string());
            }
        }
    }
    Ok(clean)
}
