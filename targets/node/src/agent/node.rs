//! The agent's state for its node: the processes, the data directory and the faults.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, bail};
use nix::sys::prctl;
use nix::sys::signal::Signal;
use nix::unistd::{dup2_stderr, dup2_stdout, getpid, setsid};
use squall_history::{Receipt, Unknown};

use super::adopted::{self, Adopted};
use super::calls::{Answers, Calls, Observer, WouldWait};
use super::commands::Commands;
use super::crashes::{Cause, Crashes};
use super::logs::originals::Originals;
use super::logs::stamps::{LogStamps, unix_ns};
use super::logs::{self, cores, data, log};
use super::points::{Points, Recording};
use super::prepare::{SpawnSettings, check, output, prepare};
use super::process_table;
use super::protocol::DATA_DIR;
use super::restarts::Restarts;
use super::{CommandRequest, NodeFault, Reply, Request, Service, Setup};
use crate::containers::{ManagedContainer, Prepared, Root, remove};
use crate::isolation::disk::{self, save};
use crate::isolation::rights::{MachineDevices, Rights, may_mount};
use crate::sdk;

pub(super) struct Node {
    pub(super) name: String,
    pub(super) data: PathBuf,
    /// The time at which the agent was set up.
    began: SystemTime,
    /// The log folder. It is held open, because the node's own mounts may hide its path.
    pub(super) logs: File,
    /// Records the times of log lines. `None` for a local node, where the controller does that.
    stamps: Option<LogStamps>,
    /// Names of the processes that were spawned and have not been reaped.
    pub(super) spawned: BTreeMap<i32, String>,
    /// The exit statuses of the processes reaped since the last `kill` or `terminate` began.
    pub(super) ended: BTreeMap<i32, ExitStatus>,
    pub(super) crashes: Crashes,
    pub(super) commands: Commands,
    pub(super) manners: Manners,
    /// `None` unless the node is local.
    devices: Option<MachineDevices>,
    pub(super) faults: Vec<Box<dyn NodeFault>>,
    /// The number of I/O errors that the faults had returned when the target was last started.
    pub(super) io_errors_at_start: u64,
    /// The handlers of the target's system calls that faults answer.
    pub(super) answers: Vec<Arc<dyn Answers>>,
    pub(super) restarts: Restarts,
    /// The graceful stop that is under way.
    pub(super) stopping: Option<Stopping>,
    /// `None` unless the run records crash points.
    pub(super) points: Option<Arc<Points>>,
    /// `None` unless the adopted system is a container.
    pub(super) managed: Option<ManagedContainer>,
}

/// A graceful stop: its beginning, its signal, and the processes that got it.
pub(super) struct Stopping {
    pub(super) began: Instant,
    pub(super) stop: Signal,
    pub(super) asked: Vec<i32>,
    /// The receipt for the case that no process ran.
    pub(super) otherwise: Receipt,
}

/// The start settings of each process, by process name.
pub(super) struct Manners {
    pub(super) by_name: BTreeMap<String, SpawnSettings>,
    /// The capabilities of a process that asks for none.
    capabilities: Option<u64>,
    /// Whether the node is local, and its data directory on the machine's disk.
    skips_syncs: bool,
}

impl Manners {
    pub(super) fn of(&mut self, name: &str) -> &mut SpawnSettings {
        let usual = || SpawnSettings::new(self.capabilities, self.skips_syncs);
        self.by_name.entry(name.to_owned()).or_insert_with(usual)
    }
}

impl Node {
    pub(super) fn set_up(
        setup: Setup,
        service: Option<Service>,
        mut faults: Vec<Box<dyn NodeFault>>,
    ) -> Result<Node> {
        let service = service.map(|service| Adopted::new(service, &setup.data));
        if let Some(guard) = &setup.guard {
            guard.enter(&mut faults, service.as_ref())?;
        }
        fs::create_dir_all(&setup.logs).with_context(|| format!("making {}", setup.logs.display()))?;
        let logs = File::open(&setup.logs).with_context(|| format!("opening {}", setup.logs.display()))?;
        let own_log = log(&logs, "agent")?;
        dup2_stdout(&own_log)?;
        dup2_stderr(&own_log)?;
        let devices =
            setup.enter.as_ref().map(|local| local.enter(&setup.data, &setup.wiring)).transpose()?;
        fs::create_dir_all(&setup.data).with_context(|| format!("making {}", setup.data.display()))?;
        match &service {
            // Processes that the agent starts for an adopted system outlive the agent, so it is not their subreaper.
            Some(service) => service.adopt(),
            // An init process inherits orphans anyway. `setsid` below fails if the agent already leads its session.
            None => prctl::set_child_subreaper(true)?,
        }
        let _ = setsid();
        eprintln!("agent of {} up as pid {}", setup.node, getpid());
        settle(&setup, &mut faults)?;
        let mut answers = Vec::from_iter(faults.iter().filter_map(|fault| fault.calls()));
        let is_local = setup.enter.is_some();
        let skips_syncs = is_local && disk::is_on_disk(&setup.data);
        if is_local && !skips_syncs && Calls::probe().is_ok() {
            answers.push(Arc::new(WouldWait));
        }
        let recording = setup.prepare.iter().find_map(|kind| Recording::named(kind));
        let points =
            recording.map(|recording| Points::new(&setup.data, recording, &setup.wiring)).transpose()?;
        if let Some(points) = &points
            && setup.enter.is_some()
        {
            points.serve_keys(&setup.node)?;
        }
        if points.is_some() && !crate::supervision::is_active() {
            Calls::probe().context("crash points cannot be recorded")?;
        }
        let observer = points.clone().map(|points| points as Arc<dyn Observer>);
        Calls::observed(answers.clone(), observer, false, false)?.serve_forwarded()?;
        if service.is_none() {
            cores::allow();
        }
        let (stamps, spawned, ended, crashes, by_name) = Default::default();
        let capabilities = devices.as_ref().map(|_| Rights::default().capability_mask()).transpose()?;
        let Setup { node: name, data, .. } = setup;
        Ok(Node {
            name,
            data,
            logs,
            began: SystemTime::now(),
            stamps,
            spawned,
            ended,
            crashes,
            commands: Commands::default(),
            manners: Manners { by_name, capabilities, skips_syncs },
            devices,
            faults,
            io_errors_at_start: 0,
            answers,
            restarts: Restarts::default(),
            stopping: None,
            points,
            managed: None,
        })
    }

    pub(super) fn perform(&mut self, request: Request) -> Result<Reply> {
        // Skip reaping for the frequent polls for crashes, crash points and commands: the main loop has just reaped.
        if !matches!(
            request,
            Request::Crashes { .. } | Request::Points(_) | Request::Command(CommandRequest::Poll { .. })
        ) {
            self.reap(Cause::Itself);
        }
        match request {
            Request::Prepare(_) | Request::KeepData { .. } | Request::File { .. } | Request::Wipe
                if adopted::is_there() =>
            {
                bail!("squall did not start this system: its data stays as it is")
            }
            Request::Prepare(wanted) => {
                prepare(self.manners.of(&wanted.name), &wanted, &self.data, &self.logs)?;
                Ok(Reply::Done)
            }
            Request::Grant { name, rights } => {
                if let Some(devices) = &self.devices {
                    rights.devices.iter().try_for_each(|device| devices.share(device))?;
                    let (manner, capabilities) = (self.manners.of(&name), rights.capability_mask()?);
                    manner.capabilities = Some(capabilities);
                    // A file system that the process serves itself must get its syncs.
                    manner.skips_syncs &= !may_mount(capabilities);
                }
                Ok(Reply::Done)
            }
            Request::Manage { container } => {
                match &mut self.managed {
                    Some(managed) => managed.follow_restart()?,
                    None => {
                        self.managed = Some(ManagedContainer::new(container, log(&self.logs, "container")?)?)
                    }
                }
                Ok(Reply::Done)
            }
            Request::Container(mut container) => {
                let name = container.name.clone();
                let data = self.data.to_string_lossy();
                container.env.values_mut().for_each(|value| *value = value.replace(DATA_DIR, &data));
                let earlier = self.manners.of(&name).root.as_ref();
                earlier.filter(|root| !root.has_image(&container.image)).map(Root::discard).transpose()?;
                let root = Root::prepare(*container, &self.data)?;
                self.points.iter().for_each(|points| points.add_volumes(&root.data_volumes));
                let prepared = Prepared { stray: root.unprotected_file(), unmet: root.unmet.clone() };
                self.manners.of(&name).root = Some(root);
                Ok(Reply::Observed { what: serde_json::to_value(prepared)? })
            }
            Request::Resolve { names } => names.serve().map(|()| Reply::Done),
            Request::Connections => {
                Ok(Reply::Observed { what: crate::procfs::Process::own().connections_opened().into() })
            }
            Request::Exit { name } => {
                Ok(Reply::Observed { what: serde_json::to_value(self.crashes.exit_of(&name))? })
            }
            Request::Check { command, workdir, limit_ms } => {
                let manner =
                    self.manners.by_name.get(&command.name).context("the process was not prepared")?;
                let failure = check(manner, &command, workdir.as_deref(), Duration::from_millis(limit_ms))?;
                Ok(Reply::Observed { what: failure.into() })
            }
            Request::Output { command, limit_ms } => {
                let manner = self.manners.of(&command.name);
                let limit = Duration::from_millis(limit_ms);
                Ok(Reply::Observed { what: output(manner, &command, &self.data, limit)?.into() })
            }
            Request::WatchLogs { patterns, ignore, exit_messages } => {
                self.crashes.exit_messages = exit_messages;
                self.crashes.patterns = patterns;
                self.crashes.ignore = ignore;
                Ok(Reply::Done)
            }
            Request::Crashes { last } => {
                self.note_adopted_ends(last);
                let mut report = self.crashes.take(last, |name| self.restarts.policies.contains_key(name));
                if self.has_spoilt_connection(None) {
                    report.crashes.retain(|(_, crash)| {
                        crash.is_exit()
                            || !crash.log.iter().any(|line| line.to_lowercase().contains("certificate"))
                    });
                }
                for (_, crash) in report.crashes.iter_mut().chain(&mut report.exits) {
                    crash.after_io_error |= self.has_met_io_error();
                }
                Ok(Reply::Observed { what: serde_json::to_value(report)? })
            }
            Request::HasMetIoError => Ok(Reply::Observed { what: self.has_met_io_error().into() }),
            Request::Policy { name, restart } => {
                let is_new = self.restarts.policies.insert(name.clone(), restart).is_none();
                if let Some(exit) = self.crashes.exit_of(&name)
                    && is_new
                {
                    self.restarts.ended(&name, exit.exit_code == Some(0));
                }
                Ok(Reply::Done)
            }
            Request::Restarts { hurry } => {
                if hurry {
                    self.restarts.hurry();
                    self.restart_due();
                }
                // In this order, a process that exits meanwhile is either listed or waiting.
                let pids = process_table::target_pids();
                self.reap(Cause::Itself);
                Ok(Reply::Observed { what: serde_json::to_value((self.restarts.states(), pids))? })
            }
            Request::AskToStop => {
                Ok(Reply::Observed { what: self.ask_to_stop(Duration::ZERO, None)?.into() })
            }
            Request::Drain { signal } => {
                self.ask_to_stop(Duration::ZERO, Some(signal.try_into()?)).map(|_| Reply::Done)
            }
            Request::SaveData => save(&self.data).context("syncing the data").map(|()| Reply::Done),
            Request::Time => Ok(Reply::Observed { what: unix_ns().into() }),
            Request::StampLogs { offset_ns } => {
                self.stamps = Some(LogStamps::start(vec![logs::path_of(&self.logs)], offset_ns)?);
                Ok(Reply::Done)
            }
            Request::KeepData { bytes_max } => {
                let roots = self.manners.by_name.values().filter_map(|manner| manner.root.as_ref());
                let originals = Originals::at(roots.flat_map(Root::sources), self.began);
                let copied =
                    data::copy(&self.data, &logs::path_of(&self.logs).join("data"), bytes_max, originals);
                Ok(Reply::Observed { what: serde_json::to_value(copied)? })
            }
            Request::Points(request) => {
                let points = self.points.as_ref().context("this run does not record crash points")?;
                Ok(Reply::Observed { what: points.perform(request)? })
            }
            Request::Command(request) => Ok(Reply::Observed { what: self.command(request)? }),
            Request::File { name, request } => {
                let what = super::prepare::files::perform(&self.data, &name, request).context(name)?;
                Ok(Reply::Observed { what })
            }
            Request::Library { file } => sdk::install(&file).map(|()| Reply::Done),
            Request::Setup(_) | Request::Adopt { .. } => bail!("the agent is already set up"),
            Request::Ping => Ok(Reply::Done),
            Request::Spawn(_) if adopted::is_there() => Ok(Reply::Pid { pid: self.start_adopted()? }),
            Request::Spawn(spawn) => Ok(Reply::Pid { pid: self.spawn(&spawn, false)? }),
            Request::Kill => Ok(Reply::Receipt(self.kill()?)),
            Request::Terminate { grace_ms } => {
                Ok(Reply::Receipt(self.terminate(Duration::from_millis(grace_ms))?))
            }
            Request::Pids if adopted::is_there() => Ok(Reply::Pids { pids: adopted::pids() }),
            Request::Pids => Ok(Reply::Pids { pids: process_table::target_pids() }),
            Request::Commands => Ok(Reply::Commands { commands: process_table::target_commands() }),
            Request::Wipe => self.wipe().map(|()| Reply::Done),
            Request::Probe { fault, args } => {
                if adopted::is_there() {
                    adopted::probe(&fault)?;
                }
                // `kill` is not a `NodeFault`, but callers probe it like one to learn whether it is possible.
                if fault != "kill" {
                    self.fault(&fault)?.probe(&args)?;
                }
                Ok(Reply::Done)
            }
            Request::Inject { fault, args } => {
                let pids = process_table::target_pids();
                Ok(Reply::Receipt(self.fault(&fault)?.inject(&args, &pids)?))
            }
            Request::Observe { fault } => {
                let pids = process_table::target_pids();
                Ok(Reply::Observed { what: self.fault(&fault)?.observe(&pids)? })
            }
            Request::Heal { fault } => {
                Ok(Reply::Receipt(self.fault(&fault)?.heal(&process_table::target_pids())?))
            }
            Request::End => {
                self.end();
                Ok(Reply::Done)
            }
        }
    }

    /// Heals every fault, kills every process, and then releases the faults' resources.
    pub(super) fn end(&mut self) {
        for fault in &mut self.faults {
            if let Err(error) = fault.heal(&process_table::target_pids()) {
                eprintln!("healing {}: {error:#}", fault.kind());
            }
        }
        if let Err(error) = self.end_spared() {
            eprintln!("ending the target: {error:#}");
        }
        self.crashes.scan_logs();
        self.faults.clear();
        self.managed = None;
        self.stamps = None;
    }

    /// Moves a core dump from the data directory to the log folder.
    pub(super) fn collect_core(&self) {
        cores::collect(&self.data, &logs::path_of(&self.logs));
    }

    /// Kills all processes, including those exempt from faults. An adopted system is restored to its
    /// original state instead.
    fn end_spared(&mut self) -> Result<()> {
        if adopted::is_there() {
            adopted::restore();
            return Ok(());
        }
        process_table::spare_none();
        self.restarts.cancel(|_| true);
        self.kill().map(drop)
    }

    /// Records the ends of an adopted system as crashes.
    fn note_adopted_ends(&mut self, is_last: bool) {
        let name = if self.managed.is_some() { "container" } else { "service" };
        for end in adopted::take_ends(is_last) {
            let is_restarted =
                end.is_restarted || self.managed.as_ref().is_some_and(ManagedContainer::has_policy);
            self.crashes.vanished(name, end.at, is_restarted);
        }
    }

    fn start_adopted(&mut self) -> Result<i32> {
        self.note_adopted_ends(true);
        // Starting a container prints only its name, which belongs in the agent's log and not in the system's.
        let output = log(&self.logs, if self.managed.is_some() { "agent" } else { "service" })?;
        let started = adopted::start(output, self.managed.is_none());
        self.managed.as_mut().map(ManagedContainer::follow_restart).transpose()?;
        started
    }

    /// The signal that asks the process with this pid to stop.
    pub(super) fn stop_signal(&self, pid: i32) -> Signal {
        let root = self.spawned.get(&pid).and_then(|name| self.manners.by_name.get(name)?.root.as_ref());
        root.and_then(|root| Signal::try_from(root.process().stop_signal?).ok()).unwrap_or(Signal::SIGTERM)
    }

    fn has_met_io_error(&mut self) -> bool {
        io_errors(&mut self.faults) > self.io_errors_at_start
    }

    /// Empties the data directory, which may be a mount point.
    fn wipe(&mut self) -> Result<()> {
        self.end_spared()?;
        self.manners
            .by_name
            .values()
            .filter_map(|manner| manner.root.as_ref())
            .try_for_each(Root::discard)?;
        for entry in fs::read_dir(&self.data).with_context(|| format!("reading {}", self.data.display()))? {
            let path = entry?.path();
            remove(&path).with_context(|| format!("deleting {}", path.display()))?;
        }
        // Sync the directory, so that a power failure cannot bring the data back.
        disk::sync(&self.data).context("syncing the empty directory")
    }

    fn fault(&mut self, kind: &str) -> Result<&mut Box<dyn NodeFault>> {
        let known: Vec<&str> = self.faults.iter().map(|fault| fault.kind()).collect();
        match known.iter().position(|&name| name == kind) {
            Some(index) => Ok(&mut self.faults[index]),
            None => bail!(Unknown::new("fault", kind, known)),
        }
    }
}

pub(super) fn io_errors(faults: &mut [Box<dyn NodeFault>]) -> u64 {
    faults.iter_mut().map(|fault| fault.io_errors()).sum()
}

/// Calls `wire` and `settle` on each fault, after checking that all the requested faults exist.
fn settle(setup: &Setup, faults: &mut [Box<dyn NodeFault>]) -> Result<()> {
    let known: Vec<&str> = faults.iter().map(|fault| fault.kind()).collect();
    if let Some(unknown) =
        setup.prepare.iter().find(|kind| Recording::named(kind).is_none() && !known.contains(&kind.as_str()))
    {
        bail!(Unknown::new("fault", unknown, known));
    }
    for fault in faults {
        let needed = setup.prepare.iter().any(|kind| kind == fault.kind());
        fault.wire(&setup.wiring);
        fault.settle(&setup.data, needed).with_context(|| format!("preparing the fault {}", fault.kind()))?;
    }
    Ok(())
}
