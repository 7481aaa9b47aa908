//! The controller's end of the connection to an agent that runs as a child process, locally or through ssh.

use std::collections::BTreeMap;
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use async_trait::async_trait;
use squall_history::parallel::Locked;
use squall_history::text::shortened;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use super::AgentLink;
use crate::agent::points::PointsRequest;
use crate::agent::{Numbered, Reply, Request};
use crate::lines::write_lines;

/// The most characters of a request or a reply in the debug log.
const LOGGED_MAX: usize = 500;

/// How long an agent may take to answer. It allows for a kill request, which may wait 10 s for processes to exit.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// An agent that has not answered a request for this long counts as hung. A slow kill request may take 20 s.
const HANGS: Duration = Duration::from_secs(25);
/// How long a new call waits for a hung agent. It is short because healing makes many calls, each of which would
/// otherwise wait for the full timeout.
const HANGING_MAX: Duration = Duration::from_secs(2);
/// The interval between checks whether a hung agent has answered.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long an agent may take to heal and end.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(15);

/// A connection to an agent over the pipes of its child process. Dropping it closes the agent's input, which makes the
/// agent heal its faults and exit.
pub(crate) struct PipeLink {
    node: String,
    next_id: AtomicU64,
    child: tokio::sync::Mutex<Child>,
    /// The agent's input. `None` once closed.
    lines: Mutex<Option<UnboundedSender<String>>>,
    /// The requests that have no reply yet; `None` once the agent is gone.
    waiting: Arc<Mutex<Option<Waiting>>>,
    /// A callback that explains why the agent is gone, for error messages.
    exit_reason: Box<dyn Fn() -> String + Send + Sync>,
}

type Waiting = BTreeMap<u64, Sent>;

/// A request that has no reply yet, whether or not its caller still waits for one.
struct Sent {
    /// The request as shown in error messages.
    request: String,
    at: Instant,
    /// Whether it waits for an event, so that a missing reply does not show a hung agent.
    is_patient: bool,
    caller: oneshot::Sender<Reply>,
}

impl PipeLink {
    /// Starts the agent of `node` with this command. The agent shares the controller's standard error until it has
    /// opened its own log. Must be called within a tokio runtime.
    pub(crate) fn start(node: impl Into<String>, command: &mut Command) -> Result<PipeLink> {
        let node = node.into();
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .with_context(|| format!("starting the agent of {node}"))?;
        let output = BufReader::new(child.stdout.take().expect("stdout should be piped"));
        Ok(PipeLink::over(node, child, output, || "see the node's agent.log".to_owned()))
    }

    /// Like `start`, for a running child whose input is a pipe and whose output has been read up to the agent's first
    /// line. `exit_reason` is called after the agent has gone, and returns the reason.
    pub(super) fn over(
        node: String,
        mut child: Child,
        output: impl AsyncBufRead + Send + Unpin + 'static,
        exit_reason: impl Fn() -> String + Send + Sync + 'static,
    ) -> PipeLink {
        let input = child.stdin.take().expect("stdin should be piped");
        let waiting = Arc::new(Mutex::new(Some(Waiting::new())));
        tokio::spawn(receive(output, waiting.clone()));
        PipeLink {
            node,
            next_id: AtomicU64::new(1),
            child: child.into(),
            lines: Some(write_lines(input)).into(),
            waiting,
            exit_reason: Box::new(exit_reason),
        }
    }

    /// Waits briefly for a hung agent to recover, and fails if it does not. A request sent to a hung agent would
    /// run at an unexpected time.
    async fn ensure_responsive(&self) -> Result<()> {
        let began = Instant::now();
        loop {
            let busy = self.waiting.locked().as_ref().and_then(|waiting| {
                let first = waiting.values().find(|sent| !sent.is_patient)?;
                let since = first.at.elapsed();
                let what = &first.request;
                (since > HANGS)
                    .then(|| anyhow!("{}: the agent has hung for {} s in {what}", self.node, since.as_secs()))
            });
            match busy {
                None => return Ok(()),
                Some(error) if began.elapsed() > HANGING_MAX => return Err(error),
                Some(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }

    fn gone(&self) -> anyhow::Error {
        anyhow!("{}: the agent is gone ({})", self.node, (self.exit_reason)())
    }
}

/// Delivers each reply to its waiting caller, until the agent's output ends.
async fn receive(output: impl AsyncBufRead + Unpin, waiting: Arc<Mutex<Option<Waiting>>>) {
    // Unlike a user's program, an agent may print lines of any length: it limits its replies itself.
    let mut lines = output.lines();
    while let Ok(Some(line)) = lines.next_line().await {
        // A line that is not a reply did not come from the agent, so the connection can no longer be trusted.
        let Ok(Numbered { id, message }) = serde_json::from_str::<Numbered<Reply>>(&line) else { break };
        let sent = waiting.locked().as_mut().and_then(|waiting| waiting.remove(&id));
        if let Some(sent) = sent {
            // The caller may have timed out and dropped its receiver.
            let _ = sent.caller.send(message);
        }
    }
    waiting.locked().take();
}

#[async_trait]
impl AgentLink for PipeLink {
    async fn call(&self, request: Request) -> Result<Reply> {
        self.ensure_responsive().await?;
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let line = serde_json::to_string(&Numbered { id, message: &request })? + "\n";
        let (caller, receiver) = oneshot::channel();
        let is_patient = matches!(request, Request::Points(PointsRequest::Await));
        let request = format!("{request:?}");
        tracing::debug!(node = self.node, id, "request {}", shortened(&request, LOGGED_MAX));
        let sent = Sent { request, at: Instant::now(), is_patient, caller };
        self.waiting.locked().as_mut().ok_or_else(|| self.gone())?.insert(id, sent);
        let sent = self.lines.locked().as_ref().map(|lines| lines.send(line));
        sent.ok_or_else(|| anyhow!("{}: its agent was ended", self.node))?.map_err(|_| self.gone())?;
        match timeout(CALL_TIMEOUT, receiver).await {
            Ok(reply) => {
                tracing::debug!(
                    node = self.node,
                    id,
                    "reply {}",
                    shortened(&format!("{reply:?}"), LOGGED_MAX)
                );
                reply.map_err(|_| self.gone())
            }
            Err(_) => {
                let sent = self.waiting.locked();
                let request = sent.as_ref().and_then(|waiting| Some(waiting.get(&id)?.request.clone()));
                let request = request.unwrap_or_default();
                let seconds = CALL_TIMEOUT.as_secs();
                bail!("{}: the agent did not answer within {seconds} s: {request}", self.node)
            }
        }
    }

    async fn close(&self) {
        self.lines.locked().take();
        let mut child = self.child.lock().await;
        if timeout(CLOSE_TIMEOUT, child.wait()).await.is_err() {
            // The agent hangs. Killing it is the last resort, and is enough because its node dies with it.
            let _ = child.kill().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the first call to a hung agent waits the full 30 s. Otherwise healing, with its many
    /// calls, would take minutes.
    #[tokio::test(start_paused = true)]
    async fn one_call_waits_long_for_an_agent_that_hangs_and_the_others_do_not() {
        let folder = tempfile::tempdir().unwrap();
        let script = "read request; until [ -e go ]; do sleep 0.05; done; echo '{\"id\":1,\"is\":\"done\"}'
            read request; echo '{\"id\":2,\"is\":\"done\"}'; read end";
        let mut agent = Command::new("sh");
        let link = PipeLink::start("n1", agent.args(["-c", script]).current_dir(&folder)).unwrap();
        for (error, seconds) in
            [("did not answer within 30 s", 30), ("has hung for 3", 3), ("has hung for 3", 3)]
        {
            let began = Instant::now();
            let said = link.call(Request::Ping).await.unwrap_err().to_string();
            assert!(said.contains(error) && said.ends_with("Ping"), "{said}");
            assert!(began.elapsed() <= Duration::from_secs(seconds), "{:?}", began.elapsed());
        }
        std::fs::write(folder.path().join("go"), "").unwrap();
        tokio::time::resume();
        while link.call(Request::Ping).await.is_err() {}
    }
}
