//! Reaping, terminating and killing the processes of a node.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid, waitpid};
use nix::unistd::{Pid, getpid};
use squall_history::Receipt;
use squall_history::text;

use super::adopted;
use super::crashes::{Cause, Exit, is_fatal};
use super::node::{Node, Stopping};
use super::process_table;
use crate::procfs::Stat;
use crate::resolver::Absence;

/// How long a killed process may take to disappear. It takes longer only in uninterruptible sleep or a frozen cgroup.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval between checks whether a process is gone.
const POLL: Duration = Duration::from_millis(2);

impl Node {
    /// Reaps the target's exited processes, including orphans. Faults reap their own processes.
    pub(super) fn reap(&mut self, cause: Cause) {
        // Most requests come here, and one call is much cheaper than the process table.
        let exited = waitid(Id::All, WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT);
        if matches!(exited, Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD)) {
            return;
        }
        let cause = if self.stopping.is_some() { Cause::Terminated } else { cause };
        let own = getpid().as_raw();
        for entry in process_table::started().into_iter().filter(|e| e.is_zombie() && e.parent == own) {
            let status = match waitpid(Pid::from_raw(entry.pid), Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::Exited(_, code)) => ExitStatus::from_raw(code << 8),
                Ok(WaitStatus::Signaled(_, signal, _)) => ExitStatus::from_raw(signal as i32),
                _ => continue,
            };
            if self.commands.reaped(&entry, status, !matches!(cause, Cause::Itself)) {
                // A stop waits for this entry. Otherwise the entries of many short commands would only pile up.
                self.ended.extend((!matches!(cause, Cause::Itself)).then_some((entry.pid, status)));
                continue;
            }
            let name = self.spawned.remove(&entry.pid);
            let mut restart = None;
            if let Some(name) = &name {
                eprintln!("{name} (pid {}) ended: {status}", entry.pid);
                let is_own_end = matches!(cause, Cause::Itself);
                self.publish_end(name, if is_own_end { Absence::Exited } else { Absence::Stopped });
                // An error that squall has caused by accident is no finding.
                let is_error = is_own_end && status.code().is_some_and(|code| code != 0);
                if is_error && self.has_spoilt_connection(Some(entry.session)) {
                    process_table::kill_session(entry.session);
                    self.restarts.grant(name);
                    continue;
                }
                restart = is_own_end.then(|| self.restarts.ended(name, status.success())).flatten();
            }
            let is_crash = match cause {
                // No exit counts as a crash during a kill: a process may notice that another one was killed, and exit
                // before its own SIGKILL arrives.
                Cause::Killed => false,
                Cause::Terminated => is_fatal(status),
                Cause::Itself => true,
            };
            if is_crash && entry.session != 0 {
                let is_last = process_table::target_pids().is_empty();
                let is_init = name.as_ref().is_some_and(|name| self.namespace_of(name).is_some());
                self.crashes.ended(&Exit { name, session: entry.session, status, is_last, is_init, restart });
            }
            if restart.is_some() {
                process_table::kill_session(entry.session);
            }
            if is_fatal(status) {
                self.collect_core();
            }
            self.ended.insert(entry.pid, status);
        }
    }

    pub(super) fn has_spoilt_connection(&self, session: Option<i32>) -> bool {
        self.points.as_ref().is_some_and(|points| points.has_spoilt_connection(session))
    }

    /// Keeps the target from being restarted by a policy. Returns the receipt of a stop that finds no process.
    fn cancel_restarts(&mut self) -> Receipt {
        let names = self.restarts.cancel(|name| self.manners.by_name.get(name).is_none_or(|it| !it.spared));
        for name in &names {
            self.crashes.forget_exit(name);
            self.publish_end(name, Absence::Stopped);
        }
        match names.is_empty() {
            true => Receipt::unconfirmed("no process was running"),
            false => {
                Receipt::confirmed(format!("{} had exited, and is kept from restarting", text::list(names)))
            }
        }
    }

    /// Kills every process of the target.
    pub(super) fn kill(&mut self) -> Result<Receipt> {
        self.ended.clear();
        self.stopping = None;
        self.points.iter().for_each(|points| points.killing());
        let (otherwise, killed) = (self.cancel_restarts(), self.kill_all()?);
        if killed.is_empty() {
            return Ok(otherwise);
        }
        let mut evidence = format!("{} gone (SIGKILL)", text::pids(&killed));
        for (pid, status) in std::mem::take(&mut self.ended) {
            if killed.contains(&pid) && status.signal() != Some(Signal::SIGKILL as i32) {
                evidence.push_str(&format!(", pid {pid} had already exited ({status})"));
            }
        }
        Ok(Receipt::confirmed(evidence).with("pids", killed))
    }

    /// Begins to stop the target, unless that has begun. As with a service manager, the stop signal goes to the
    /// top-level processes, not to their children. Returns whether those have ended.
    pub(super) fn ask_to_stop(&mut self, grace: Duration, instead: Option<Signal>) -> Result<bool> {
        if self.stopping.is_none() {
            // A thread cannot handle a signal while it waits at a crash point.
            self.points.iter().for_each(|points| points.release_all());
            self.ended.clear();
            let (own, began) = (getpid().as_raw(), Instant::now());
            let live = process_table::target().into_iter().filter(|entry| !entry.is_zombie());
            let asked =
                Vec::from_iter(live.filter(|it| it.parent == own || adopted::is_there()).map(|it| it.pid));
            let signal_of = |pid| instead.unwrap_or_else(|| self.stop_signal(pid));
            if !asked.is_empty() {
                adopted::goes_down()?;
                if !adopted::stop(grace)? {
                    asked.iter().try_for_each(|&pid| signal(pid, signal_of(pid)).map(drop))?;
                }
            }
            let stop = asked.first().map_or(Signal::SIGTERM, |&pid| signal_of(pid));
            self.stopping = Some(Stopping { began, stop, asked, otherwise: self.cancel_restarts() });
        }
        Ok(self.stopping.iter().flat_map(|stopping| &stopping.asked).all(|&pid| self.is_gone(pid)))
    }

    /// A process is gone only once it is reaped: it may be a zombie while one of its threads still waits for the disk.
    fn is_gone(&self, pid: i32) -> bool {
        self.ended.contains_key(&pid) || (adopted::is_there() && !process_table::lives(pid))
    }

    /// Stops the target gracefully. Once its top-level processes have exited or the grace period is over, all remaining
    /// processes are killed.
    pub(super) fn terminate(&mut self, grace: Duration) -> Result<Receipt> {
        while !self.ask_to_stop(grace, None)?
            && self.stopping.as_ref().is_some_and(|it| it.began.elapsed() < grace)
        {
            sleep(POLL);
            self.reap(Cause::Terminated);
        }
        let Stopping { began, stop, asked, otherwise } = self.stopping.take().expect("the stop has begun");
        if asked.is_empty() {
            return Ok(otherwise);
        }
        let took_ms = began.elapsed().as_millis() as u64;
        let late: Vec<i32> = asked.iter().copied().filter(|&pid| !self.is_gone(pid)).collect();
        let mut phrases: Vec<String> = self
            .ended
            .iter()
            .filter(|(pid, _)| asked.contains(pid))
            .map(|(pid, status)| format!("pid {pid} ended within {took_ms} ms of {stop} ({status})"))
            .collect();
        if adopted::is_there() && late.len() < asked.len() {
            let ended: Vec<i32> = asked.iter().copied().filter(|pid| !late.contains(pid)).collect();
            phrases.push(format!("{} ended within {took_ms} ms of the stop request", text::pids(&ended)));
        }
        let killed = self.kill_live()?;
        let left: Vec<i32> = killed.iter().copied().filter(|pid| !late.contains(pid)).collect();
        if !late.is_empty() {
            let grace_s = grace.as_secs_f64();
            phrases.push(format!("{} still running {grace_s} s after {stop} and killed", text::pids(&late)));
        }
        if !left.is_empty() {
            phrases.push(format!("{} left over and killed", text::pids(&left)));
        }
        Ok(Receipt::confirmed(phrases.join(", "))
            .with("pids", asked)
            .with("took_ms", took_ms)
            .with("timed_out", !late.is_empty())
            .with("killed", killed))
    }

    /// Sends SIGKILL to every process of the target and returns their pids. Also stops the service in its service
    /// manager, which might otherwise restart the processes.
    fn kill_all(&mut self) -> Result<Vec<i32>> {
        adopted::goes_down()?;
        if let Some(container) = &self.managed {
            let pids = process_table::target_pids();
            match container.kill() {
                Ok(()) => return self.kill_live().map(|_| pids),
                Err(error) => eprintln!("killing the container: {error:#}"),
            }
        }
        let mut killed = self.kill_live()?;
        if adopted::stop(KILL_TIMEOUT)? {
            killed.extend(self.kill_live()?);
        }
        Ok(killed)
    }

    /// Sends SIGKILL until no process of the target is left, and returns the pids that were killed.
    fn kill_live(&mut self) -> Result<Vec<i32>> {
        let mut killed: Vec<i32> = Vec::new();
        let deadline = Instant::now() + KILL_TIMEOUT;
        loop {
            let remaining = process_table::target();
            for pid in remaining.iter().filter(|entry| !entry.is_zombie()).map(|entry| entry.pid) {
                if signal(pid, Signal::SIGKILL)? && !killed.contains(&pid) {
                    killed.push(pid);
                }
            }
            if remaining.is_empty() {
                return Ok(killed);
            }
            if Instant::now() > deadline {
                let pids: Vec<i32> = remaining.iter().map(|entry: &Stat| entry.pid).collect();
                bail!("{} still running {} s after SIGKILL", text::pids(&pids), KILL_TIMEOUT.as_secs());
            }
            sleep(POLL);
            self.reap(Cause::Killed);
        }
    }
}

/// Sends a signal. Returns `false` if the process no longer exists.
fn signal(pid: i32, signal: Signal) -> Result<bool> {
    match kill(Pid::from_raw(pid), signal) {
        Ok(()) => Ok(true),
        Err(Errno::ESRCH) => Ok(false),
        Err(errno) => bail!("sending {signal} to pid {pid}: {}", errno.desc()),
    }
}
