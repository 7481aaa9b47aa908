//! Nodes of a cluster that squall neither started nor touches.

use std::sync::Arc;

use anyhow::Result;
use async_trait::async_trait;
use squall_base::Node;

use super::{AgentLink, Cluster, NodeHandle, Unavailable};
use crate::agent::{Reply, Request, UNWATCHED};

/// A stub for a node without an agent. It reports the system as running and refuses to act on it.
struct NoAgent;

#[async_trait]
impl AgentLink for NoAgent {
    async fn call(&self, request: Request) -> Result<Reply> {
        Ok(match request {
            Request::Ping | Request::End => Reply::Done,
            Request::Pids => Reply::Pids { pids: vec![UNWATCHED] },
            _ => {
                let what = "squall has no access to the nodes of this cluster";
                Reply::Unavailable(Unavailable::new(what, "say how to reach them: --nodes for ssh, or --via"))
            }
        })
    }
}

impl Cluster {
    /// A cluster that is already running and that squall reaches only through clients.
    pub fn unwatched(nodes: impl IntoIterator<Item = Node>) -> Cluster {
        let nodes = nodes.into_iter().map(|node| NodeHandle::new(node, Arc::new(NoAgent))).collect();
        Cluster::new(nodes, None)
    }
}
