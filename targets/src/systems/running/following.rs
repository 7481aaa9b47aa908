//! A client wrapper that reports its node as lost when the node's container has moved to another address. The logical
//! process in the history then ends.

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::Result;
use async_trait::async_trait;
use squall_history::Op;
use squall_workloads::client::Loading;
use squall_workloads::{Client, Completion, Node};

/// Returns a node's current address.
pub(super) type Locate = Arc<dyn Fn(&Node) -> Option<IpAddr> + Send + Sync>;

/// Wraps a client and detects an address change. Otherwise the client would reconnect to the old address, and another
/// node's operations would be recorded for this one.
pub(super) struct Following {
    inner: Box<dyn Client>,
    locate: Locate,
    /// The client's node, and the node's address when the client was opened.
    opened: Option<(Node, Option<IpAddr>)>,
}

impl Following {
    pub(super) fn wrap(inner: Box<dyn Client>, locate: Locate) -> Box<dyn Client> {
        Box::new(Following { inner, locate, opened: None })
    }

    fn has_moved(&self) -> bool {
        self.opened.as_ref().is_some_and(|(node, address)| (self.locate)(node) != *address)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl Client for Following {
    async fn open(&self, node: &Node) -> Result<Box<dyn Client>> {
        let opened = Some((node.clone(), (self.locate)(node)));
        Ok(Box::new(Following { inner: self.inner.open(node).await?, locate: self.locate.clone(), opened }))
    }

    async fn setup(&mut self) -> Result<()> {
        self.inner.setup().await
    }

    async fn ready(&mut self) -> Result<()> {
        self.inner.ready().await
    }

    async fn invoke(&mut self, op: &Op) -> Result<Completion> {
        const MOVED: &str = "the container's address has changed";
        if self.has_moved() {
            return Ok(Completion::fail(MOVED));
        }
        let completion = self.inner.invoke(op).await;
        if self.has_moved() { Ok(Completion::info(MOVED)) } else { completion }
    }

    async fn move_to(&mut self, node: &Node) -> Result<()> {
        self.opened = Some((node.clone(), (self.locate)(node)));
        self.inner.move_to(node).await
    }

    fn loading(&self) -> Option<Loading> {
        self.inner.loading()
    }

    fn lost_node(&self) -> bool {
        self.has_moved() || self.inner.lost_node()
    }

    async fn clean_up(&mut self) -> Result<bool> {
        self.inner.clean_up().await
    }

    async fn close(&mut self) {
        self.inner.close().await;
    }
}
