//! Starts the processes of a node, and the commands that run beside them.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::process::Stdio;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use super::calls::{Calls, Observer};
use super::logs::output::Output;
use super::logs::{self, log, reopen};
use super::node::{Node, io_errors};
use super::protocol::DATA_DIR;
use super::start::{BeforeFirst, Start};
use super::{CommandRequest, NodeFault, Spawn, process_table};
use crate::containers::{PidNamespace, Root};
use crate::procfs::Process;
use crate::resolver::Absence;
use crate::sys;

impl Node {
    /// Starts the processes whose restart is due.
    pub(super) fn restart_due(&mut self) {
        for spawn in self.restarts.take_due() {
            let root = self.manners.of(&spawn.name).root.as_ref();
            // This empties the container's temporary volumes.
            let prepared = root.map(|root| Root::prepare(root.container.clone(), &self.data)).transpose();
            if let Err(error) = prepared.and_then(|_| self.spawn(&spawn, true)) {
                eprintln!("restarting {}: {error:#}", spawn.name);
                self.restarts.ended(&spawn.name, false);
            }
        }
    }

    /// Kills a process of each service that has exceeded its memory limit, and says so in the service's log.
    pub(super) fn enforce_memory_limits(&mut self) {
        for (&pid, name) in &self.spawned {
            let root = self.manners.by_name.get_mut(name).and_then(|manner| manner.root.as_mut());
            let Some(excess) = root.and_then(|root| root.memory.as_mut()?.excess(pid)) else { continue };
            // The line comes first, because it is the cause that the report of the exit quotes.
            if let Ok(mut output) = log(&self.logs, name) {
                let _ = writeln!(output, "{excess}");
            }
            // The process may have exited meanwhile.
            let _ = kill(Pid::from_raw(excess.victim), Signal::SIGKILL);
        }
    }

    /// `None` unless the process is a service.
    pub(super) fn namespace_of(&self, name: &str) -> Option<PidNamespace> {
        self.manners.by_name.get(name)?.root.as_ref()?.pids()
    }

    /// Tells the resolvers of a stack if this process was the last service that ran here.
    pub(super) fn publish_end(&self, name: &str, absence: Absence) {
        if self.namespace_of(name).is_some() && self.spawned.is_empty() {
            Absence::publish(&self.name, Some(absence));
        }
    }

    pub(super) fn spawn(&mut self, spawn: &Spawn, is_restart: bool) -> Result<i32> {
        let manner = self.manners.of(&spawn.name);
        if let Some((&pid, _)) = self.spawned.iter().find(|(_, name)| **name == spawn.name) {
            if manner.spared {
                return Ok(pid);
            }
            bail!("{} is already running as pid {pid}", spawn.name);
        }
        let is_spared = manner.spared;
        let program = spawn.argv.first().with_context(|| format!("{}: no program", spawn.name))?;
        let output = log(&self.logs, &spawn.name)?;
        self.crashes.starts(&spawn.name, reopen(&output)?);
        if !is_spared {
            let io_errors = io_errors(&mut self.faults);
            if io_errors > std::mem::replace(&mut self.io_errors_at_start, io_errors) {
                self.crashes.waiting().for_each(|crash| crash.after_io_error = true);
            }
        }
        if self.namespace_of(&spawn.name).is_some() {
            // A program may look up its own name at once.
            Absence::publish(&self.name, None);
        }
        let (pid, pipe) = self.start(spawn, &output, false)?;
        // The arguments are not logged, because they may contain a secret.
        eprintln!("{} started as pid {pid}: {program}", spawn.name);
        self.crashes.leads(pid, &spawn.name, pipe);
        self.restarts.started(spawn, pid, is_restart);
        self.spawned.insert(pid, spawn.name.clone());
        Ok(pid)
    }

    /// Starts a process, or a command beside the process of that name.
    fn start(&mut self, spawn: &Spawn, output: &File, is_command: bool) -> Result<(i32, Arc<Output>)> {
        let (manner, data) = (self.manners.of(&spawn.name), self.data.to_string_lossy());
        let argv: Vec<String> = spawn.argv.iter().map(|arg| arg.replace(DATA_DIR, &data)).collect();
        let [program, arguments @ ..] = argv.as_slice() else { bail!("{}: no program", spawn.name) };
        let (pipe, writer) = Output::to(output.try_clone()?)?;
        let mut command = manner.command(program);
        command
            .arg0(program)
            .args(arguments)
            .envs(spawn.env.iter().map(|(name, value)| (name, value.replace(DATA_DIR, &data))))
            .env("SQUALL_NODE", &self.name)
            .env("SQUALL_DATA", &self.data)
            .current_dir(&self.data)
            .stdin(Stdio::null())
            .stdout(writer.try_clone()?)
            .stderr(writer);
        if program == "squall" {
            let folder = sys::pass_on(&mut command, self.logs.try_clone()?);
            command.env(logs::FOLDER_VARIABLE, folder);
        }
        let mut start = Start::new(command)?;
        if let Some(root) = manner.root.as_ref().filter(|_| !is_command) {
            root.process().connect(start.command(), output)?;
        }
        let observer = self.points.clone().map(|points| points as Arc<dyn Observer>);
        let answers = self.answers.iter().cloned().chain(manner.imitation());
        let calls = Calls::observed(answers, observer, manner.spared || is_command, manner.skips_syncs)?;
        calls.watch(start.command())?;
        let words = argv.iter().chain(spawn.env.values()).map(|word| word.replace(DATA_DIR, &data));
        self.points.iter().filter(|_| !is_command).for_each(|points| points.starting(words.clone()));
        manner.apply(start.command());
        // An init starts no program itself, so faults meet its child as they do any other.
        let has_init = !is_command && manner.root.as_ref().is_some_and(|root| root.process().has_init);
        let watched = !has_init && self.faults.iter().any(|fault| fault.watches_starts());
        let faults = &mut self.faults;
        let started = start.run(
            |command| manner.spawn(command, !is_command),
            watched.then(|| Box::new(|pid| show(pid, faults)) as BeforeFirst<'_>),
        );
        let pid = started.map_err(|error| manner.not_started(program, error))?;
        if manner.spared {
            process_table::spare(pid);
        }
        Ok((pid, pipe))
    }

    pub(super) fn command(&mut self, request: CommandRequest) -> Result<Value> {
        Ok(match request {
            CommandRequest::Start { spawn, output } => {
                // A server that has daemonized has no named process, so any process of the node may stand for it.
                let named = self.spawned.iter().find(|(_, name)| **name == spawn.name).map(|(&pid, _)| pid);
                let beside = named.or_else(|| process_table::target_pids().first().copied());
                if beside.and_then(|pid| Process::of(pid).stat()).is_none_or(|stat| stat.state == 'T') {
                    return Ok(Value::Null);
                }
                let namespace = self.namespace_of(&spawn.name);
                let started = self.start(&spawn, &File::options().append(true).open(output)?, true);
                if started.is_err() && namespace.as_ref().is_some_and(|it| !it.lives()) {
                    return Ok(Value::Null);
                }
                let (pid, pipe) = started?;
                self.commands.started(pid, pipe, namespace);
                pid.into()
            }
            CommandRequest::Poll { pid } => json!(self.commands.poll(pid)),
            CommandRequest::Kill { pid } => {
                self.commands.kill(pid);
                Value::Null
            }
            CommandRequest::List { process, folder } => {
                json!(
                    self.manners
                        .of(&process)
                        .root
                        .as_ref()
                        .map(|root| root.list(&folder))
                        .unwrap_or_default()
                )
            }
        })
    }
}

/// Lets the faults act on a process before its first instruction.
fn show(pid: i32, faults: &mut [Box<dyn NodeFault>]) {
    for fault in faults.iter_mut().filter(|fault| fault.watches_starts()) {
        if let Err(error) = fault.starting(pid) {
            eprintln!("{} on the new pid {pid}: {error:#}", fault.kind());
        }
    }
}
