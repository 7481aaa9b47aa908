//! Watches the calls of the test programs and loads that run on the controller or the spared nodes of a local cluster.
//!
//! The controller has crash points of its own. It reaches these and those of the spared nodes through one handle, as if
//! they were one node.

use std::io;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use anyhow::{Result, bail};
use async_trait::async_trait;
use serde_json::Value;
use squall_base::Node;
use squall_history::call_acts::TEST_NODE;
use squall_history::exchanges::Exchanges;
use squall_history::parallel::Locked as _;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::{AgentLink, NodeHandle};
use crate::agent::calls::Calls;
use crate::agent::points::{NOTHING_TO_MEND, Pattern, Points, PointsRequest, Recording};
use crate::agent::{Reply, Request};
use crate::wiring::{CONTROLLER_IP, Wiring};

/// The calls of the test in one cluster. Cheap to clone.
#[derive(Clone)]
pub struct TestCalls {
    watcher: Arc<Watcher>,
    node: NodeHandle,
}

/// The controller's stand-in for an agent.
struct Watcher {
    points: Arc<Points>,
    calls: Calls,
    spared: Mutex<Vec<NodeHandle>>,
    watches_programs: AtomicBool,
}

impl TestCalls {
    pub(super) fn start(wiring: &Wiring) -> Result<TestCalls> {
        let points = Points::new(Path::new("/"), Recording::Calls, wiring)?;
        let calls = Calls::observed([], Some(points.clone()), true, false)?;
        calls.serve_forwarded()?;
        let watcher = Arc::new(Watcher {
            points,
            calls,
            spared: Mutex::default(),
            watches_programs: AtomicBool::new(true),
        });
        let node = NodeHandle::new(Node::new(TEST_NODE, CONTROLLER_IP), watcher.clone());
        Ok(TestCalls { watcher, node })
    }

    /// The handle for requests about crash points.
    pub fn node(&self) -> &NodeHandle {
        &self.node
    }

    /// Counts the calls of these nodes among those of the test, in place of any earlier nodes.
    pub fn include(&self, spared: &[NodeHandle]) {
        *self.watcher.spared.locked() = spared.to_vec();
    }

    /// Leaves out the programs on the controller, so that a rule cannot take a fault that is meant for the user's
    /// client.
    pub fn exclude_programs(&self) {
        self.watcher.watches_programs.store(false, Relaxed);
    }

    /// Watches the calls of the process that `command` starts, unless programs are excluded.
    ///
    /// # Errors
    /// A thread cannot be started.
    pub fn watch(&self, command: &mut Command) -> Result<()> {
        if self.watcher.watches_programs.load(Relaxed) {
            self.watcher.calls.watch(command)?;
        }
        Ok(())
    }

    /// The number of connections that the programs on the controller have attempted.
    pub fn connections(&self) -> u64 {
        self.watcher.points.connections()
    }

    /// Their calls on the connections after this many.
    pub fn calls_after(&self, connections: u64) -> Exchanges {
        self.watcher.points.calls_after(connections)
    }

    /// Watches the calls of a client outside of the cell, for which this process has connected to the `server`.
    pub(super) fn relay(&self, client: TcpStream, server: TcpStream) -> io::Result<()> {
        self.watcher.points.relay(client, server)
    }
}

impl Watcher {
    /// Waits until the controller or a spared node has news.
    async fn await_news(&self) -> Result<()> {
        let (announce, news) = oneshot::channel();
        self.points.listen(Box::new(move || _ = announce.send(())));
        let mut waits = JoinSet::new();
        waits.spawn(async { Ok(news.await?) });
        for node in self.spared.locked().clone() {
            waits.spawn(async move { node.points::<()>(PointsRequest::Await).await });
        }
        waits.join_next().await.transpose()?.transpose()?;
        Ok(())
    }
}

#[async_trait]
impl AgentLink for Watcher {
    async fn call(&self, request: Request) -> Result<Reply> {
        let Request::Points(mut request) = request else {
            bail!("faults act on the calls of the test, but not on its processes")
        };
        if request == PointsRequest::Await {
            self.await_news().await?;
            return Ok(Reply::Observed { what: Value::Null });
        }
        if let PointsRequest::Arm { arms } = &mut request {
            arms.retain(|arm| arm.pattern.parse::<Pattern>().is_ok_and(|pattern| pattern.remote().is_some()));
        }
        let mut what = self.points.perform(request.clone())?;
        let spared = self.spared.locked().clone();
        for node in spared {
            what = match &request {
                // Only one of them may act.
                PointsRequest::Claim { .. } if !what.is_null() => break,
                PointsRequest::Break { .. } if what["confirmed"] == true => break,
                _ => joined(&request, what, node.points(request.clone()).await?),
            };
        }
        Ok(Reply::Observed { what })
    }
}

/// Joins the replies of two members to a request.
fn joined(request: &PointsRequest, mut first: Value, mut second: Value) -> Value {
    match request {
        PointsRequest::Arm { .. } => {
            first["held"] = take_items(&mut first["held"]).chain(take_items(&mut second["held"])).collect();
            first
        }
        PointsRequest::List => {
            let remote = take_items(&mut second).filter(|count| count["point"]["remote"].is_object());
            take_items(&mut first).chain(remote).collect()
        }
        PointsRequest::Unread | PointsRequest::Losses | PointsRequest::Calls { .. } => {
            take_items(&mut first).chain(take_items(&mut second)).collect()
        }
        PointsRequest::Mend if second["evidence"] == NOTHING_TO_MEND => first,
        _ => second,
    }
}

fn take_items(list: &mut Value) -> std::vec::IntoIter<Value> {
    list.as_array_mut().map(std::mem::take).unwrap_or_default().into_iter()
}
