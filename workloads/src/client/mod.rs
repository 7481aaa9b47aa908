//! The client trait: how an operation reaches a node.
//!
//! [`TimeoutClient`] and [`ValidatedClient`] wrap any client, so that a mistake in it becomes a message and not a hang.
//! [`NoopClient`] and [`AtomClient`] need no cluster.

mod atom;
mod moving;
mod noop;
mod starts;
mod timeout;
mod validated;

pub use atom::{AtomClient, Fault};
pub use moving::MovingClient;
pub use noop::NoopClient;
#[doc(hidden)]
pub use starts::{ClientStarts, Loading};
pub use timeout::TimeoutClient;

pub use validated::ValidatedClient;

use async_trait::async_trait;
pub use squall_base::Node;
use squall_checkers::{Op, Type, Value};

/// How an operation ended.
#[derive(Clone, Debug, PartialEq)]
pub struct Completion {
    /// `Ok`, `Fail` or `Info`.
    pub kind: Type,
    /// The result; `None` keeps the invocation's value.
    pub value: Option<Value>,
    /// The error that explains a `Fail` or an `Info`.
    pub error: Option<String>,
}

impl Completion {
    /// The operation took effect.
    pub fn ok() -> Completion {
        Completion { kind: Type::Ok, value: None, error: None }
    }

    /// The operation took effect and returned this value.
    pub fn value(value: impl Into<Value>) -> Completion {
        Completion { value: Some(value.into()), ..Completion::ok() }
    }

    /// The operation provably did not take effect and never will. When in doubt, use [`Completion::info`].
    pub fn fail(error: impl Into<String>) -> Completion {
        Completion { kind: Type::Fail, value: None, error: Some(error.into()) }
    }

    /// The outcome is indeterminate: the operation may or may not have taken effect.
    pub fn info(error: impl Into<String>) -> Completion {
        Completion { kind: Type::Info, ..Completion::fail(error) }
    }
}

/// A connection of one process to one node.
///
/// A target provides an unconnected prototype, and [`open`](Client::open) creates a connected client for each process.
/// After an `info` the client is closed, and the next process opens a new one to the next node.
#[async_trait]
pub trait Client: Send + Sync {
    /// A new client of the same kind, connected to `node`.
    async fn open(&self, node: &Node) -> anyhow::Result<Box<dyn Client>>;

    /// Prepares the data that the workload needs (a table, a stream). Called once in a run, on a client of one node.
    async fn setup(&mut self) -> anyhow::Result<()> {
        Ok(())
    }

    /// Returns once the client can accept an operation; an external program may need seconds to load. Called before the
    /// run's clock starts.
    ///
    /// # Errors
    /// If the client will never be ready.
    async fn ready(&mut self) -> anyhow::Result<()> {
        Ok(())
    }

    /// For a client that is a program: a test of whether that is still starting. It stays true if the program ends
    /// before it has read a request, and for a client that is not open.
    #[doc(hidden)]
    fn loading(&self) -> Option<Loading> {
        None
    }

    /// Performs an operation. `Err` is recorded as `info`; return `fail` only if the operation certainly had no effect.
    async fn invoke(&mut self, op: &Op) -> anyhow::Result<Completion>;

    /// Switches to this node and continues the session, keeping any state that the session relies on, such as a causal
    /// token. Called only for the op set `register-session`.
    async fn move_to(&mut self, node: &Node) -> anyhow::Result<()> {
        anyhow::bail!("this client cannot move to {}", node.name)
    }

    /// Whether the last operation could not reach the node: the connection was refused, or no response came. If so, the
    /// process ends as it does after an `info`, even if the operation is known to have failed, and its thread continues
    /// at the next node.
    fn lost_node(&self) -> bool {
        false
    }

    /// Removes everything that this run's clients wrote, for a cluster that outlives the run. Returns whether it could.
    async fn clean_up(&mut self) -> anyhow::Result<bool> {
        Ok(false)
    }

    /// Ends the connection.
    async fn close(&mut self) {}
}

#[cfg(test)]
fn test_node() -> Node {
    Node::new("n1", std::net::Ipv4Addr::LOCALHOST)
}
