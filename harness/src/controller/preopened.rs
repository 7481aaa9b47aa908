//! Opens clients before the run's clock starts, because some take seconds to load.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use async_trait::async_trait;
use squall_base::client_node;
use squall_checkers::Op;
use squall_checkers::parallel::Locked;
use squall_workloads::{Client, Completion, Node};
use tokio::task::JoinSet;

use crate::exit::NothingRan;

/// Loading times below this are not reported.
const LONG: Duration = Duration::from_secs(1);

/// A client factory that hands out the preopened clients before it opens new ones.
pub(crate) struct PreopenedClients {
    client: Arc<dyn Client>,
    open: Mutex<Vec<(String, Box<dyn Client>)>>,
}

impl PreopenedClients {
    /// Opens the first client for each of `concurrency` threads, and waits until the clients are ready.
    ///
    /// # Errors
    /// No client becomes ready. If only some fail, the run goes ahead and records their errors.
    pub(crate) async fn open(
        client: Arc<dyn Client>,
        nodes: &[Node],
        concurrency: u32,
    ) -> Result<PreopenedClients> {
        let began = Instant::now();
        let early = PreopenedClients { client, open: Mutex::default() };
        early.refill(nodes, concurrency).await?;
        if began.elapsed() > LONG {
            eprintln!("clients  took {:.1} s to start; the run begins now", began.elapsed().as_secs_f64());
        }
        Ok(early)
    }

    /// Opens a client for each thread at that thread's initial node, and waits until the clients are ready.
    ///
    /// # Errors
    /// No client becomes ready.
    pub(crate) async fn refill(&self, nodes: &[Node], concurrency: u32) -> Result<()> {
        let mut opening = JoinSet::new();
        for process in 0..concurrency {
            let node = nodes[client_node(process, concurrency, nodes.len())].clone();
            let client = self.client.clone();
            opening.spawn(async move {
                let mut open = client.open(&node).await?;
                open.ready().await.with_context(|| format!("a client of {} cannot work", node.name))?;
                anyhow::Ok((node.name, open))
            });
        }
        let (mut open, mut error) = (Vec::new(), None);
        for opened in opening.join_all().await {
            match opened {
                Ok(opened) => open.push(opened),
                Err(failed) => drop(error.get_or_insert(failed)),
            }
        }
        if let Some(error) = error.filter(|_| open.is_empty()) {
            return Err(NothingRan(format!("{error:#}")).into());
        }
        *self.open.locked() = open;
        Ok(())
    }
}

#[async_trait]
impl Client for PreopenedClients {
    async fn open(&self, node: &Node) -> Result<Box<dyn Client>> {
        let waiting = {
            let mut open = self.open.locked();
            let at = open.iter().position(|(name, _)| *name == node.name);
            at.map(|at| open.swap_remove(at).1)
        };
        match waiting {
            Some(client) => Ok(client),
            None => self.client.open(node).await,
        }
    }

    async fn invoke(&mut self, _: &Op) -> Result<Completion> {
        anyhow::bail!("no client is open")
    }
}
