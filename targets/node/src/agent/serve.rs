//! The agent's main loop.

use std::fs::File;
use std::io::Read;
use std::os::fd::AsFd;
use std::process::exit;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::Signal;

use super::crashes::Cause;
use super::lines::Lines;
use super::node::Node;
use super::points::PointsRequest;
use super::watchdog::Watchdog;
use super::{NodeFault, Numbered, Reply, Request, helper};
use crate::sys;
use crate::unavailable::Unavailable;

/// The time limit for one request. By then the controller has long since timed out, or is gone.
const BUSY_MAX: Duration = Duration::from_secs(60);

/// How often the logs are searched for crashes and trimmed.
const TEND_EVERY: Duration = Duration::from_millis(100);

/// Runs the agent: sets up the node and serves requests. Returns when the input closes, the lease expires, or SIGTERM,
/// SIGHUP or SIGINT arrives. By then all faults are healed and all processes of the target are gone. The calling
/// process must be single-threaded.
pub fn run(mut faults: Vec<Box<dyn NodeFault>>) -> Result<()> {
    if let Some(helped) = helper::help(&mut faults) {
        return helped;
    }
    let mut lines = Lines::take().context("taking standard input and output")?;
    let Some((mut node, lease, early)) = settle(&mut lines, faults)? else { return Ok(()) };
    let mut signals = sys::signals_as_bytes(&sys::AGENT_SIGNALS).context("handling signals")?;
    let watchdog = Watchdog::start(BUSY_MAX, |what| {
        eprintln!(
            "the agent has hung for {} s in {what}: exiting, which also ends every process that it started",
            BUSY_MAX.as_secs()
        );
        exit(1)
    })?;
    let served = early
        .iter()
        .try_for_each(|line| answer(&mut lines, &mut node, &watchdog, line))
        .and_then(|()| serve(&mut lines, &mut signals, &mut node, &watchdog, lease));
    watchdog.over("ending", || node.end());
    served
}

/// The node, the controller's lease, and any further requests that were read together with the first.
type Settled = (Node, Option<Duration>, Vec<Vec<u8>>);

/// Answers the first request, which must be `setup` or `adopt`. Returns `None` if the input closed, or if the setup
/// failed, in which case the controller has received the error.
fn settle(lines: &mut Lines, faults: Vec<Box<dyn NodeFault>>) -> Result<Option<Settled>> {
    let mut early = loop {
        match lines.read()? {
            None => return Ok(None),
            Some(whole) if whole.is_empty() => {}
            Some(whole) => break whole,
        }
    };
    let first = early.remove(0);
    let Numbered { id, message } = parse(&first)?;
    let (setup, service) = match message {
        Request::Setup(setup) => (setup, None),
        Request::Adopt { setup, service } => (setup, Some(service)),
        _ => bail!("the first request must be setup or adopt, not {}", String::from_utf8_lossy(&first)),
    };
    let lease = setup.lease_ms.map(Duration::from_millis);
    let (settled, reply) = match Node::set_up(setup, service, faults) {
        Ok(node) => (Some((node, lease, early)), Reply::Done),
        Err(error) => (None, refusal(&error)),
    };
    lines.output.write(&Numbered { id, message: reply })?;
    Ok(settled)
}

fn serve(
    lines: &mut Lines,
    signals: &mut File,
    node: &mut Node,
    watchdog: &Watchdog,
    lease: Option<Duration>,
) -> Result<()> {
    let mut heard = Instant::now();
    loop {
        let mut ends =
            [PollFd::new(lines.input(), PollFlags::POLLIN), PollFd::new(signals.as_fd(), PollFlags::POLLIN)];
        match poll(&mut ends, next_wake(lease, heard, node)) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(errno) => return Err(errno.into()),
        }
        let [input, signalled] = ends.map(|end| end.any().unwrap_or(true));
        // Input that arrived while this thread was busy with a request also renews the lease.
        if input {
            heard = Instant::now();
        } else if lease.is_some_and(|lease| heard.elapsed() > lease) {
            eprintln!("no message from the controller for {:?}: exiting", heard.elapsed());
            return Ok(());
        }
        if signalled && !only_children(signals) {
            return Ok(());
        }
        if signalled {
            node.reap(Cause::Itself);
        }
        node.restart_due();
        node.enforce_memory_limits();
        node.crashes.scan_logs();
        if input {
            let Some(whole) = lines.read()? else { return Ok(()) };
            for line in whole {
                answer(lines, node, watchdog, &line)?;
            }
        }
    }
}

/// How long the main loop may sleep: until the lease expires, or a restart or a search of the logs is due.
fn next_wake(lease: Option<Duration>, heard: Instant, node: &Node) -> PollTimeout {
    let times = lease.map(|lease| heard + lease).into_iter().chain(node.restarts.next_due());
    // Rounded up, so that the time has come when the loop wakes.
    let left = times.map(|time| time.saturating_duration_since(Instant::now()) + Duration::from_millis(1));
    let wake = left.chain(node.crashes.has_logs().then_some(TEND_EVERY)).min();
    wake.map_or(PollTimeout::NONE, |wake| PollTimeout::try_from(wake).unwrap_or(PollTimeout::MAX))
}

/// Drains the pending signals, and returns whether all of them were SIGCHLD.
fn only_children(signals: &mut File) -> bool {
    let mut bytes = [0; 64];
    let mut only = true;
    while let Ok(length @ 1..) = signals.read(&mut bytes) {
        only &= bytes[..length].iter().all(|&byte| i32::from(byte) == Signal::SIGCHLD as i32);
    }
    only
}

fn answer(lines: &mut Lines, node: &mut Node, watchdog: &Watchdog, line: &[u8]) -> Result<()> {
    let Numbered { id, message } = parse(line)?;
    if let (Request::Points(PointsRequest::Await), Some(points)) = (&message, &node.points) {
        let (output, message) = (lines.output.clone(), Reply::Observed { what: serde_json::Value::Null });
        // The main loop notices a controller that is gone.
        points.listen(Box::new(move || _ = output.write(&Numbered { id, message })));
        return Ok(());
    }
    let what = String::from_utf8_lossy(line);
    let reply = watchdog.over(&what, || node.perform(message)).unwrap_or_else(|error| refusal(&error));
    lines.output.write(&Numbered { id, message: reply }).context("answering the controller")
}

fn parse(line: &[u8]) -> Result<Numbered<Request>> {
    serde_json::from_slice(line)
        .with_context(|| format!("invalid request: {}", String::from_utf8_lossy(line)))
}

fn refusal(error: &anyhow::Error) -> Reply {
    match error.downcast_ref::<Unavailable>() {
        Some(what) => Reply::Unavailable(what.clone()),
        None => Reply::Error { message: format!("{error:#}") },
    }
}
