//! Signals that reach a process after the fork and before its program runs.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use nix::errno::Errno;
use nix::libc;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use squall_targets::agent::NodeFault;
use squall_targets::agent::calls::{Answer, Answers, Call, Watched};
use squall_targets::cluster::local::LocalCluster;
use squall_targets::{NodeHandle, Receipt};
use tokio::time::{sleep, timeout};

use crate::inside::{sh, wait_for, wait_for_pids};

const KIND: &str = "signal-at-start";
/// The real-time signals have no names in `nix`.
const REAL_TIME: i32 = 40;

/// A fault that signals the next started process between its fork and its exec. It intercepts the first
/// `execve` of the search through `PATH`, sends the signal, and fails the call with ENOENT. The signal thus
/// arrives before the second `execve`.
#[derive(Default)]
pub(crate) struct AtStart {
    sender: Option<Arc<Sender>>,
    traces: bool,
}

#[derive(Default)]
struct Sender {
    signal: AtomicI32,
}

impl Answers for Sender {
    fn watched(&self) -> Vec<Watched> {
        vec![Watched::every(libc::SYS_execve)]
    }

    fn answer(&self, call: &Call<'_>) -> Answer {
        match self.signal.swap(0, Ordering::Relaxed) {
            0 => Answer::Pass,
            signal => {
                let sent =
                    Command::new("sh").args(["-c", &format!("kill -{signal} {}", call.thread)]).status();
                eprintln!("signal {signal} to {}: {sent:?}", call.thread);
                Answer::Fail(Errno::ENOENT)
            }
        }
    }
}

impl NodeFault for AtStart {
    fn kind(&self) -> &'static str {
        KIND
    }

    fn settle(&mut self, _: &Path, needed: bool) -> Result<()> {
        self.sender = needed.then(Arc::default);
        Ok(())
    }

    fn calls(&self) -> Option<Arc<dyn Answers>> {
        self.sender.clone().map(|sender| sender as Arc<dyn Answers>)
    }

    fn inject(&mut self, args: &Value, _: &[i32]) -> Result<Receipt> {
        self.traces = args["traces"] == true;
        let signal = args["signal"].as_i64().context("a signal")? as i32;
        self.sender.as_ref().context("it was not prepared")?.signal.store(signal, Ordering::Relaxed);
        Ok(Receipt::confirmed("the next start gets it"))
    }

    fn watches_starts(&self) -> bool {
        self.traces
    }

    fn heal(&mut self, pids: &[i32]) -> Result<Receipt> {
        for &pid in pids {
            kill(Pid::from_raw(pid), Signal::SIGCONT)?;
        }
        Ok(Receipt::confirmed("all go on"))
    }
}

/// A signal between fork and exec must not hang the agent. The risk is a deadlock: a fault stops a traced process
/// before its exec, and the agent waits for that exec although only the agent can resume the process.
pub(crate) async fn scenario(logs: &Path) -> Result<()> {
    let cluster = LocalCluster::start(1, logs, &[KIND.to_owned()]).await?;
    for traces in [true, false] {
        for signal in [libc::SIGSTOP, libc::SIGTERM, libc::SIGCHLD, REAL_TIME, libc::SIGKILL] {
            let started = start(&cluster.nodes[0], logs, signal, traces);
            let what = || format!("signal {signal}, traced: {traces}");
            let ended = timeout(Duration::from_secs(120), started).await;
            ended.context("the agent hangs").and_then(|started| started).with_context(what)?;
        }
    }
    Ok(())
}

async fn start(node: &NodeHandle, logs: &Path, signal: i32, traces: bool) -> Result<()> {
    node.inject(KIND, json!({"signal": signal, "traces": traces})).await?;
    let name = format!("sleeper-{signal}-{traces}");
    let pid = node.spawn(sh(&name, "echo up; exec sleep 1000")).await?;
    let log = logs.join(format!("n1/{name}.log"));
    let is_up = || fs::read_to_string(&log).is_ok_and(|text| text == "up\n");
    if [libc::SIGSTOP, libc::SIGCHLD].contains(&signal) {
        if signal == libc::SIGSTOP && traces {
            sleep(Duration::from_millis(200)).await;
            ensure!(!is_up(), "it was stopped, and runs");
            node.heal(KIND).await?;
        }
        wait_for("its program", is_up).await?;
        ensure!(node.pids().await? == [pid]);
        ensure!(node.kill().await?.confirmed);
    } else {
        // The agent lives and knows that the process has ended.
        wait_for_pids(node, 0).await?;
        ensure!(!node.kill().await?.confirmed);
    }
    Ok(())
}
