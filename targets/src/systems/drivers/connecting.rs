//! What clients with a connection have in common: when it is made, and what is known when it breaks.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use async_trait::async_trait;
use serde_json::Value;
use squall_workloads::{Client, Completion, Node, Op};
use tokio::time::{Instant, sleep, timeout_at};

use super::TIMEOUT;

/// How long to wait before the next try to connect.
const RETRY: Duration = Duration::from_millis(100);

/// Error of a cas that found its key changed since it had compared the value. Which value the key had then nobody
/// knows.
pub(super) const CHANGED: &str = "the key was changed meanwhile";

/// How a system is spoken to.
#[async_trait]
pub(in crate::systems) trait Protocol: Send + Sync + 'static {
    type Connection: Send + Sync;

    /// A connection on which nothing was asked for yet.
    async fn connect(&self, node: &Node) -> Result<Self::Connection>;

    /// Makes what the workload needs, once in a run.
    async fn set_up(&self, _connection: &mut Self::Connection) -> Result<()> {
        Ok(())
    }

    /// Performs an operation. After an error nobody knows whether it took effect, and the connection is of no more use.
    async fn perform(&self, connection: &mut Self::Connection, op: &Op) -> Result<Completion>;

    /// Removes everything that the run has written. Whether it can.
    async fn clean_up(&self, _connection: &mut Self::Connection) -> Result<bool> {
        Ok(false)
    }

    /// Whether an operation has no effect unless its answer has come.
    fn needs_answer(&self, op: &Op) -> bool {
        only_reads(op)
    }

    /// Whether the connection can be used for another operation.
    fn is_usable(&self, _connection: &Self::Connection) -> bool {
        true
    }
}

/// A client that connects when it is first asked, and again after an error.
pub(in crate::systems) struct Connecting<P: Protocol> {
    protocol: Arc<P>,
    node: Option<Node>,
    connection: Option<P::Connection>,
    /// Whether the last operation brought no answer.
    lost_node: bool,
}

impl<P: Protocol> Connecting<P> {
    /// A prototype, connected to nothing.
    pub(in crate::systems) fn new(protocol: P) -> Connecting<P> {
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
        self.ready().await?;
        let protocol = self.protocol.clone();
        protocol.set_up(self.connection().await?).await
    }

    /// A system may accept connections a moment before it serves them.
    async fn ready(&mut self) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        let mut last = None;
        loop {
            match timeout_at(deadline, self.connection()).await {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(error)) => last = Some(error),
                // The reason of the try before tells more.
                Err(_) => return Err(last.unwrap_or_else(|| anyhow!("connect timeout"))),
            }
            sleep(RETRY).await;
        }
    }

    async fn invoke(&mut self, op: &Op) -> Result<Completion> {
        self.lost_node = true;
        let (deadline, protocol) = (Instant::now() + TIMEOUT, self.protocol.clone());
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
        // What still comes would be taken for the answer to the next operation.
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

/// Whether an operation has no effect, done or not.
fn only_reads(op: &Op) -> bool {
    match (&*op.f, &op.value) {
        ("read", _) => true,
        ("txn", Value::Array(steps)) => steps.iter().all(|step| step[0] == "r"),
        _ => false,
    }
}
