//! `squall doctor`: checks which features work on this machine, on ssh nodes, and with a target.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use async_trait::async_trait;
use futures_util::future::join_all;
use serde::Serialize;
use serde_json::Value;
use squall_checkers::history::text::count;
use squall_nemeses::registry::{MEANS, Means};
use squall_nemeses::{Scene, Schedule, Setting, journal};
use squall_results::Store;
use squall_targets::cluster::local;
use squall_targets::cluster::ssh::Access;
use squall_targets::target::TargetOptions;
use squall_targets::{Client, Cluster, NodeHandle, Target, Unavailable};

use super::args::DoctorArgs;
use super::{BadArgument, Ended, runtime};
use crate::Squall;
use crate::controller::readiness::start_target;
use crate::controller::run_log::RunLog;
use crate::environment::Environment;
use crate::exit::Exit;
use crate::output::table::{Align, Table, paragraph};
use crate::signals::Signals;
use crate::spec::EnvironmentSpec;

/// The nemeses of `squall demo`. They must work if the user names no others.
const DEMO: &str = "partition,kill,pause";

/// The seed that selects the faults to try when the nemesis is `swarm`, a random mixture of faults.
const SEED: u64 = 0;

/// The result of one check.
#[derive(Clone, Debug, Serialize)]
struct Check {
    /// Where the check ran: `this machine`, or a node.
    on: String,
    /// The name of the checked feature.
    name: String,
    /// Whether the feature works.
    ok: bool,
    /// The observed result or error.
    detail: String,
    /// The functionality that is unavailable without this feature.
    #[serde(skip_serializing_if = "Option::is_none")]
    lost: Option<String>,
    /// How to make the feature available.
    #[serde(skip_serializing_if = "Option::is_none")]
    remedy: Option<String>,
    /// Whether the requested test needs this feature.
    needed: bool,
}

impl Check {
    /// Builds a check from the result of an attempt. An [`Unavailable`] error supplies the remedy.
    fn of(on: &str, name: &str, lost: &str, tried: Result<String>, needed: bool) -> Check {
        let (on, name) = (on.to_owned(), name.to_owned());
        match tried {
            Ok(detail) => Check { on, name, ok: true, detail, lost: None, remedy: None, needed },
            Err(error) => {
                let missing = error.downcast_ref::<Unavailable>();
                let detail = missing.map_or_else(|| format!("{error:#}"), |missing| missing.what.clone());
                let remedy = missing.map(|missing| missing.remedy.clone());
                Check { on, name, ok: false, detail, lost: Some(lost.to_owned()), remedy, needed }
            }
        }
    }
}

/// Checks the requirements of a run with the same code that a run uses: the cell, the agents, and the nemeses' probes.
pub(super) fn doctor(squall: &Squall, args: &DoctorArgs, store: &Store, json: bool) -> Result<Ended> {
    let asked = Asked::new(squall, args)?;
    let environment = Environment::new(&asked.environment)?;
    let mut checks = Vec::new();
    if let Some(machines) = environment.machines() {
        let found = runtime()?.block_on(async {
            let mut signals = Signals::listen()?;
            anyhow::Ok(tokio::select! {
                found = asked.on_nodes(machines) => Ok(found),
                exit = signals.next() => Err(exit),
            })
        })?;
        match found {
            Ok(found) => checks.extend(found),
            Err(exit) => return Ok(Ended::Exit(exit)),
        }
    } else {
        checks.extend(this_machine());
        checks.push(journals(store));
        if checks.iter().all(|check| check.ok || !check.needed) {
            if let Some(code) = environment.enter(None)? {
                return Ok(Ended::Code(code));
            }
            checks.extend(runtime()?.block_on(asked.on_cluster(&environment, "this machine")));
        }
    }
    let fine = checks.iter().all(|check| check.ok || !check.needed);
    if json {
        println!("{}", serde_json::to_string_pretty(&checks)?);
    } else {
        print!("{}", table(&checks));
        let lacks = Vec::from_iter(environment.lacks().into_iter().map(|(feature, _)| feature));
        if !lacks.is_empty() {
            print!("\n{}", paragraph("without  ", &lacks.join("; ")));
        }
        println!("\n{}", asked.verdict(fine));
    }
    Ok(Ended::Exit(if fine { Exit::Valid } else { Exit::Environment }))
}

/// Checks the kernel features that local clusters need.
fn this_machine() -> Vec<Check> {
    let probes = local::probe().into_iter().map(|probe| Check {
        on: "this machine".to_owned(),
        name: probe.name,
        ok: probe.ok,
        detail: probe.detail,
        lost: (!probe.ok).then(|| "local clusters".to_owned()),
        remedy: probe.remedy,
        needed: true,
    });
    let users = squall_node::containers::probe_users().map(str::to_owned).map_err(Into::into);
    let lost = "owners of files and setuid programs in images";
    probes.chain([Check::of("this machine", "users of containers", lost, users, false)]).collect()
}

/// Checks the journals of killed runs for faults that were never healed.
fn journals(store: &Store) -> Check {
    let open = || -> Result<String> {
        let mut faults = 0;
        for run in store.runs().unwrap_or_default() {
            if !RunLog::is_live(&run.log_path()) {
                faults += journal::open_faults(&run.faults_path()).unwrap_or_default().len();
            }
        }
        match faults {
            0 => Ok("none".to_owned()),
            n => {
                let what = format!("{} in the journals of killed runs", count(n, "open fault"));
                Err(Unavailable::new(what, "squall heal").into())
            }
        }
    };
    Check::of("this machine", "leftovers of killed runs", "nothing", open(), false)
}

/// The test setup that the user wants checked.
struct Asked<'a> {
    squall: &'a Squall,
    /// The target and its name.
    target: Option<(String, Arc<dyn Target>)>,
    nemeses: Option<String>,
    /// Options of the target.
    options: Vec<String>,
    nodes: Vec<String>,
    environment: EnvironmentSpec,
}

impl<'a> Asked<'a> {
    fn new(squall: &'a Squall, args: &DoctorArgs) -> Result<Asked<'a>> {
        let mut environment = args.nodes.spec.environment.clone();
        let unfitted = Environment::new(&environment)?;
        let mut names = unfitted.names();
        let target = match &args.target {
            None if args.option.is_empty() => None,
            None => bail!(BadArgument::of("-o sets an option of a target: choose the target with -t")),
            Some(name) => {
                let options = TargetOptions::parse(&args.option).map_err(BadArgument::of)?;
                let (name, target) = squall.make_target(name, &options).map_err(BadArgument::of)?;
                let (fitted, target) = unfitted.with_target(target, &mut environment)?;
                names = fitted.names();
                Some((name, target))
            }
        };
        let asked = Asked {
            squall,
            target,
            nemeses: args.nemesis.clone(),
            options: args.option.clone(),
            nodes: names,
            environment,
        };
        // Reject invalid arguments before running any check.
        asked.schedule(args.nemesis.as_deref().unwrap_or("none")).map_err(BadArgument::of)?;
        Ok(asked)
    }

    /// Builds the schedule for a list of nemeses.
    fn schedule(&self, nemeses: &str) -> Result<Schedule> {
        let target = self.target.as_ref().map(|(_, target)| target.as_ref());
        let setting = Setting::named(target, self.nodes.clone(), Duration::from_secs(1));
        self.squall.schedule_of_list(nemeses, &setting)
    }

    /// The nemeses to try (the requested ones, or else all), each with whether it is required to work.
    fn nemeses(&self) -> Vec<(String, bool)> {
        match &self.nemeses {
            Some(list) => {
                let each: Vec<&str> = list.split(',').map(str::trim).collect();
                let alone = each.iter().all(|name| self.schedule(name).is_ok());
                let tried = if alone { each } else { vec![list.as_str()] };
                tried.into_iter().map(|name| (name.to_owned(), true)).collect()
            }
            None => {
                let is_stack = self.target.as_ref().is_some_and(|(_, target)| target.facts().is_stack);
                let suited = self.squall.nemeses.iter().filter(|entry| is_stack || !entry.needs_stack());
                let all = suited.map(|entry| entry.name);
                all.map(|name| (name.to_owned(), DEMO.split(',').any(|needed| needed == name))).collect()
            }
        }
    }

    /// Starts the environment and runs all checks in it.
    async fn on_cluster(&self, environment: &Environment, on: &str) -> Vec<Check> {
        let mut checks = Vec::new();
        let folder = Scratch::new(environment);
        let started = match &folder {
            Ok(folder) => environment.start(&folder.id, &folder.path, &[]).await,
            Err(error) => Err(anyhow::anyhow!("{error:#}")),
        };
        let cluster = match started {
            Ok(cluster) => cluster,
            Err(error) => {
                checks.push(Check::of(on, "agents", "everything", Err(error), true));
                return checks;
            }
        };
        let detail = format!("{} up", count(cluster.nodes.len(), "agent"));
        checks.push(Check::of(on, "agents", "", Ok(detail), true));
        for means in &MEANS {
            checks.push(try_means(means, &cluster, on).await);
        }
        for (nemesis, needed) in self.nemeses() {
            checks.extend(self.try_nemesis(&nemesis, needed, &cluster, on).await);
        }
        cluster.close().await;
        checks.extend(self.try_target(environment, on).await);
        checks
    }

    async fn try_nemesis(&self, name: &str, needed: bool, cluster: &Cluster, on: &str) -> Option<Check> {
        // Skip a nemesis that needs something that was not given here, such as a parameter.
        let mut schedule = self.schedule(name).ok().filter(|schedule| !schedule.kinds(SEED).is_empty())?;
        let target =
            self.target.as_ref().map(|(_, target)| target.clone()).unwrap_or_else(|| Arc::new(Nothing));
        let scene = Scene::new(cluster, target.as_ref());
        let tried = schedule.probe(SEED, &scene).await.map(|left_out| match left_out.is_empty() {
            true => "can act".to_owned(),
            false => Vec::from_iter(left_out.iter().map(ToString::to_string)).join(" "),
        });
        let lost = format!("-n {name}");
        Some(Check::of(on, &format!("nemesis {name}"), &lost, tried, needed))
    }

    /// Starts the target as a run does, with the nodes prepared for its nemeses, and waits until it answers.
    async fn try_target(&self, environment: &Environment, on: &str) -> Option<Check> {
        let (name, target) = self.target.as_ref()?;
        let tried = async {
            let schedule = self.schedule(self.nemeses.as_deref().unwrap_or("none"))?;
            let folder = Scratch::new(environment)?;
            let cluster = environment.start(&folder.id, &folder.path, &schedule.preparations(SEED)).await?;
            let started = start_target(target.as_ref(), &cluster, &folder.path).await;
            cluster.close().await;
            started.map(|()| "starts and answers".to_owned())
        };
        Some(Check::of(on, &format!("target {name}"), &format!("-t {name}"), tried.await, true))
    }

    /// Checks each ssh node separately, then all of them together.
    async fn on_nodes(&self, options: &Access) -> Vec<Check> {
        let each = options.nodes.iter().enumerate().map(|(at, address)| async move {
            let one = options.only(at);
            let on = format!("{} ({address})", one.name(0));
            let left = one.leftovers(false).await.pop().context("no node").and_then(|found| found);
            let reached = left.is_ok();
            let left = left.and_then(|found| match (found.busy, found.left.is_empty()) {
                (true, _) => Ok("a run is in progress there".to_owned()),
                (false, true) => Ok("none".to_owned()),
                (false, false) => {
                    let remedy = self.environment.command(&["heal".to_owned()], Some(&address.to_string()));
                    Err(Unavailable::new(found.left.join("; "), remedy).into())
                }
            });
            if !reached {
                return vec![Check::of(&on, "ssh", "everything", left, true)];
            }
            let mut checks = vec![Check::of(&on, "leftovers of killed runs", "nothing", left, false)];
            let (nemeses, options) = (self.nemeses.clone(), Vec::new());
            let environment = self.environment.clone();
            let alone =
                Asked { target: None, nemeses, options, environment, nodes: self.nodes.clone(), ..*self };
            checks.extend(alone.on_cluster(&Environment::of_machines(one), &on).await);
            checks
        });
        let mut checks: Vec<Check> = join_all(each).await.into_iter().flatten().collect();
        let reached =
            checks.iter().all(|check| check.ok || !["ssh", "agents"].contains(&check.name.as_str()));
        if reached && options.nodes.len() > 1 {
            checks.push(self.together(options).await);
        }
        if reached {
            checks.extend(self.try_target(&Environment::of_machines(options.clone()), "all nodes").await);
        }
        checks
    }

    /// Checks that the nodes are distinct machines.
    async fn together(&self, options: &Access) -> Check {
        let tried = async {
            let folder = Scratch::new(&Environment::of_machines(options.clone()))?;
            let cluster = options.start(&folder.id, &folder.path, &[]).await?;
            let ips: Vec<String> =
                cluster.nodes.iter().map(|node| format!("{} {}", node.name(), node.node.ip)).collect();
            cluster.close().await;
            Ok(ips.join(", "))
        };
        Check::of("all nodes", "addresses", "everything", tried.await, true)
    }

    fn verdict(&self, fine: bool) -> String {
        let nemeses = match (&self.target, &self.nemeses) {
            (None, None) if !self.environment.ssh && self.environment.via.is_none() => None,
            // If the user named no nemeses, the remote nodes were checked for those of the demo.
            (None, None) => Some(DEMO),
            (_, nemeses) => nemeses.as_deref(),
        };
        let mut words = Vec::new();
        for (flag, word) in [("-t", self.target.as_ref().map(|(name, _)| name.as_str())), ("-n", nemeses)] {
            words.extend(word.into_iter().flat_map(|word| [flag.to_owned(), word.to_owned()]));
        }
        words.extend(self.options.iter().flat_map(|option| ["-o".to_owned(), option.clone()]));
        let what = match words.is_empty() {
            true => "squall demo".to_owned(),
            false => {
                words.insert(0, "test".to_owned());
                self.environment.command(&words, None)
            }
        };
        if fine { format!("{what} can run") } else { format!("{what} cannot run yet") }
    }
}

/// Checks one kernel feature separately from the faults that use it, because a fault may have a fallback mechanism.
async fn try_means(means: &Means, cluster: &Cluster, on: &str) -> Check {
    let (fault, what) = means.probe;
    let args = if what.is_empty() { Value::Null } else { what.into() };
    let tried = Scene::new(cluster, &Nothing).probe(fault, &args).await;
    Check::of(on, means.name, means.lost, tried.map(|()| "works".to_owned()), false)
}

/// A temporary directory for logs, removed on drop.
struct Scratch {
    id: String,
    path: PathBuf,
}

impl Scratch {
    fn new(environment: &Environment) -> Result<Scratch> {
        // Nodes are checked concurrently, so each needs a distinct id.
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let id = format!("doctor-{:x}-{}-{number}", crate::seed::fresh(), std::process::id());
        // The cell has a private `/run`, which disappears with the cell however the cell ends.
        let parent = if environment.is_local() { PathBuf::from("/run") } else { std::env::temp_dir() };
        let path = parent.join(format!("squall-{id}"));
        fs::create_dir(&path).with_context(|| format!("making {}", path.display()))?;
        Ok(Scratch { id, path })
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.path);
    }
}

/// A placeholder target for checks that need no system.
struct Nothing;

#[async_trait]
impl Target for Nothing {
    fn op_sets(&self) -> &[&str] {
        &[]
    }

    async fn start(&self, _: &Cluster, _: &NodeHandle) -> Result<()> {
        Ok(())
    }

    async fn ready(&self, _: &NodeHandle) -> Result<()> {
        Ok(())
    }

    fn client(&self, op_set: &str) -> Result<Box<dyn Client>> {
        bail!("nothing answers operations such as {op_set}")
    }
}

/// Formats one row per check. A failed check is followed by the reason, the lost functionality and the remedy.
fn table(checks: &[Check]) -> String {
    let cells = |check: &Check| {
        let (status, detail) = match (check.ok, check.needed) {
            (true, _) => ("  ok", check.detail.as_str()),
            (false, true) => ("  MISSING", ""),
            (false, false) => ("  missing", ""),
        };
        [status, &check.name, detail].map(str::to_owned)
    };
    let rows = Vec::from_iter(checks.iter().map(cells));
    let table = Table::fitting(&[Align::Left; 3], &rows);
    let (mut text, mut on) = (String::new(), "");
    for (check, row) in checks.iter().zip(&rows) {
        if check.on != on {
            text += &format!("{}{}\n", if on.is_empty() { "" } else { "\n" }, check.on);
            on = &check.on;
        }
        text += &table.row(row);
        if !check.ok {
            let more = [
                ("why:", Some(&check.detail)),
                ("lost:", check.lost.as_ref()),
                ("remedy:", check.remedy.as_ref()),
            ];
            for (label, note) in more {
                if let Some(note) = note.filter(|note| !note.is_empty()) {
                    text += &paragraph(&format!("    {label:<8}"), note);
                }
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::table::assert_fits;

    #[test]
    fn the_table_fits_80_columns_and_keeps_a_command_on_one_line() {
        let command = "sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0";
        let missing =
            Unavailable::new("it is forbidden ".repeat(9), format!("run as root, or allow it: {command}"));
        let checks = [
            Check::of("n1", "pid, mount and network namespaces", "", Ok("n1 10.0.0.1, ".repeat(9)), true),
            Check::of("n1", "user namespaces", "local clusters", Err(missing.into()), true),
        ];
        assert_fits(&table(&checks), &[command, "MISSING  user namespaces", "local clusters"]);
    }
}
