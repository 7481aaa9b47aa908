//! Shared logic of connection-based clients: when to connect, and how an operation completes if the connection breaks.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use async_trait::async_trait;
use squall_workloads::{Client, Completion, Node, Op};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::clients::attempts::{Failure, SET_UP_MAX, repeat};
use crate::clients::timeouts::Timeouts;

/// The delay between connection attempts.
const RETRY: Duration = Duration::from_millis(100);

/// How long a server may refuse connections or logins before a run begins.
const REFUSED_MAX: Duration = Duration::from_secs(4);

/// The error of a cas whose key changed after the value was compared. The key's value at that moment is unknown.
pub(super) const CHANGED: &str = "the key was changed meanwhile";

/// The client protocol of a system.
#[async_trait]
pub(crate) trait Protocol: Send + Sync + 'static {
    type Connection: Send + Sync;

    fn timeouts(&self) -> Timeouts;

    /// Opens a fresh connection.
    async fn connect(&self, node: &Node) -> Result<Self::Connection>;

    /// Creates the tables, queues or keys that the workload needs. If it gets no answer, it is called again on another
    /// connection while the first call still waits, and either call's requests may take effect late.
    async fn set_up(&self, _connection: &mut Self::Connection) -> Result<(), Failure> {
        Ok(())
    }

    /// Whether [`set_up`](Protocol::set_up) is safe to repeat in that way.
    fn has_idempotent_set_up(&self) -> bool {
        true
    }

    /// Performs an operation. After an error its effect is unknown, and the connection is discarded.
    async fn perform(&self, connection: &mut Self::Connection, op: &Op) -> Result<Completion>;

    /// Removes everything that the run has written. Returns `false` if the protocol does not support this.
    async fn clean_up(&self, _connection: &mut Self::Connection) -> Result<bool> {
        Ok(false)
    }

    /// Whether an operation has no effect unless its response arrives. If so, a lost response is `fail` instead of
    /// `info`.
    fn needs_answer(&self, op: &Op) -> bool {
        op.only_reads()
    }

    /// Whether the connection can be used for another operation.
    fn is_usable(&self, _connection: &Self::Connection) -> bool {
        true
    }
}

/// A client that connects lazily, and reconnects after an error.
pub(crate) struct Connecting<P: Protocol> {
    protocol: Arc<P>,
    node: Option<Node>,
    connection: Option<P::Connection>,
    /// Whether the last operation got no response.
    lost_node: bool,
}

impl<P: Protocol> Connecting<P> {
    /// Creates an unconnected prototype.
    pub(crate) fn new(protocol: P) -> Connecting<P> {
        Connecting { protocol: Arc::new(protocol), node: None, connection: None, lost_node: false }
    }

    #[cfg(test)]
    pub(super) fn over(protocol: P, connection: P::Connection) -> Connecting<P> {
        Connecting { connection: Some(connection), ..Connecting::new(protocol) }
    }

    async fn connection(&mut self) -> Result<&mut P::Connection> {
        self.connection = self.connection.take().filter(|connection| self.protocol.is_usable(connection));
        if self.connection.is_none() {
            let node = self.node.as_ref().context("the client is not open")?;
            self.connection = Some(self.protocol.connect(node).await?);
        }
        Ok(self.connection.as_mut().expect("it was made"))
    }
}

#[async_trait]
impl<P: Protocol> Client for Connecting<P> {
    async fn open(&self, node: &Node) -> Result<Box<dyn Client>> {
        let protocol = self.protocol.clone();
        Ok(Box::new(Connecting { protocol, node: Some(node.clone()), connection: None, lost_node: false }))
    }

    async fn setup(&mut self) -> Result<()> {
        let (protocol, node) = (&*self.protocol, self.node.as_ref().context("the client is not open")?);
        let limit = protocol.timeouts().answer;
        let attempt = || async {
            let connected = timeout(limit, protocol.connect(node)).await;
            let connected = connected.map_err(|_| Failure::NotYet(anyhow!("connect timeout"), 3 * limit))?;
            let mut connection = connected.map_err(|error| Failure::NotYet(error, REFUSED_MAX))?;
            protocol.set_up(&mut connection).await.map(|()| connection)
        };
        self.connection = Some(repeat(SET_UP_MAX, protocol.has_idempotent_set_up(), attempt).await?);
        Ok(())
    }

    /// Retries connecting for a while, because a system may accept connections a moment before it serves them.
    async fn ready(&mut self) -> Result<()> {
        let began = Instant::now();
        let deadline = began + self.protocol.timeouts().answer;
        let mut last = None;
        loop {
            match timeout_at(deadline, self.connection()).await {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(error)) if began.elapsed() > REFUSED_MAX => return Err(error),
                Ok(Err(error)) => last = Some(error),
                // The error of the previous attempt is more informative than a timeout.
                Err(_) => return Err(last.unwrap_or_else(|| anyhow!("connect timeout"))),
            }
            sleep(RETRY).await;
        }
    }

    async fn invoke(&mut self, op: &Op) -> Result<Completion> {
        self.lost_node = true;
        let (deadline, protocol) = (Instant::now() + self.protocol.timeouts().answer, self.protocol.clone());
        let connection = match timeout_at(deadline, self.connection()).await {
            Ok(Ok(connection)) => connection,
            Ok(Err(error)) => return Ok(Completion::fail(format!("connect: {error:#}"))),
            Err(_) => return Ok(Completion::fail("connect timeout")),
        };
        let error = match timeout_at(deadline, protocol.perform(connection, op)).await {
            Ok(Ok(completion)) => {
                self.lost_node = false;
                return Ok(completion);
            }
            Ok(Err(error)) => format!("{error:#}"),
            Err(_) => "timeout".to_owned(),
        };
        // Drop the connection, or a late response would be mistaken for that of the next operation.
        self.connection = None;
        Ok(if self.protocol.needs_answer(op) { Completion::fail(error) } else { Completion::info(error) })
    }

    async fn clean_up(&mut self) -> Result<bool> {
        let protocol = self.protocol.clone();
        protocol.clean_up(self.connection().await?).await
    }

    fn lost_node(&self) -> bool {
        self.lost_node
    }
}
