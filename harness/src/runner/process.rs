//! Supervises a child process until it ends, or until its stack awaits another test.

use std::io;
use std::process::{Command, ExitStatus, Output, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use squall_node::procfs;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Child;
use tokio::time::{sleep, timeout};

use super::child_run::{ProcessEnd, RunError};
use crate::run::Notice;
use crate::run::warm::AWAITS_TEST;

/// A child. Dropping this kills it.
pub(super) struct Process {
    child: Child,
    /// The CPU time of its earlier runs.
    counted: Duration,
}

impl Process {
    pub(super) fn start(mut command: Command, input: Stdio) -> io::Result<Process> {
        crate::sys::kill_with_parent(&mut command);
        let mut command = tokio::process::Command::from(command);
        let child = command.stdin(input).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
        Ok(Process { child, counted: Duration::ZERO })
    }

    /// Gives a process with a warm stack the flags of its next test.
    pub(super) async fn send(&mut self, flags: &[String]) -> io::Result<()> {
        let input = self.child.stdin.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
        input.write_all((serde_json::to_string(flags)? + "\n").as_bytes()).await
    }

    /// Lets a process with a warm stack end, by closing its input.
    pub(super) async fn close(mut self, grace: Duration) {
        let _ = timeout(grace, self.child.wait()).await;
    }

    /// Waits for the end of a run, and returns the process if it awaits another. After `limit`, or on `stop`, the
    /// process gets SIGTERM, and SIGKILL if it outlasts `grace` as well.
    pub(super) async fn supervise(
        mut self,
        limit: Duration,
        grace: Duration,
        stop: impl Future<Output = ()>,
        listener: impl Fn(Notice),
    ) -> io::Result<(ProcessEnd, Option<Process>)> {
        let pid = self.child.id().map(|pid| Pid::from_raw(pid.cast_signed()));
        let mut output = std::pin::pin!(async move {
            let ended = self.output(listener).await?;
            Ok((ended, self.child.id().map(|_| self)))
        });
        let why = tokio::select! {
            // A result that is ready wins over a limit that passed while this process was suspended.
            biased;
            ended = &mut output => return ended,
            () = sleep(limit) => RunError::TimedOut(limit),
            () = stop => RunError::Stopped,
        };
        // This fails only if the process has just ended.
        let _ = pid.map(|pid| kill(pid, Signal::SIGTERM));
        let (ended, _) = timeout(grace, output).await.ok().transpose()?.unwrap_or_default();
        Ok((ProcessEnd { cut_short: Some(why), ..ended }, None))
    }

    async fn output(&mut self, listener: impl Fn(Notice)) -> io::Result<ProcessEnd> {
        let (mut stdout, mut stderr, last_line) = (Vec::new(), Vec::new(), format!("\n{AWAITS_TEST}\n"));
        let Child { stdout: out, stderr: err, .. } = &mut self.child;
        while (out.is_some() || err.is_some()) && !stdout.ends_with(last_line.as_bytes()) {
            tokio::select! {
                Some(read) = async { Some(out.as_mut()?.read_buf(&mut stdout).await) } => if read? == 0 { *out = None },
                Some(read) = async { Some(err.as_mut()?.read_buf(&mut stderr).await) } => if read? == 0 { *err = None },
            }
            while let Some(notice) = take_notice(&mut stdout)? {
                listener(notice);
            }
        }
        // Reaping removes the process from `/proc`.
        let total = self.cpu();
        let cpu = Some(total.saturating_sub(std::mem::replace(&mut self.counted, total)));
        let status =
            if self.child.stdout.is_some() { ExitStatus::default() } else { self.child.wait().await? };
        Ok(ProcessEnd { output: Some(Output { status, stdout, stderr }), cpu, cut_short: None })
    }

    /// The CPU time of the process and its descendants so far.
    fn cpu(&self) -> Duration {
        let table = procfs::table();
        let family = procfs::family(&table, self.child.id().map(u32::cast_signed));
        let own = table.iter().filter(|stat| family.contains(&stat.pid));
        Duration::from_millis(own.map(|stat| 10 * (stat.cpu_ticks + stat.reaped_ticks)).sum())
    }
}

/// Removes a notice from the beginning of the output, if its whole line is there.
fn take_notice(stdout: &mut Vec<u8>) -> io::Result<Option<Notice>> {
    let rest = stdout.strip_prefix(Notice::PREFIX.as_bytes()).unwrap_or_default();
    let Some(end) = rest.iter().position(|&byte| byte == b'\n') else { return Ok(None) };
    let notice = serde_json::from_slice(&rest[..end])?;
    stdout.drain(..=Notice::PREFIX.len() + end);
    Ok(Some(notice))
}
