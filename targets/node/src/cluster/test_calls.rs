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
use std::sync::{Arc, LazyLock, Mutex};

use anyhow::{Result, bail};
use async_trait::async_trait;
use serde_json::Value;
use squall_base::Node;
use squall_history::call_acts::TEST_NODE;
use squall_history::parallel::Locked as _;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::{AgentLink, NodeHandle};
use crate::agent::calls::Calls;
use crate::agent::points::{NOTHING_TO_MEND, Pattern, Points, PointsRequest, Recording};
use crate::agent::{Reply, Request};
use crate::wiring::CONTROLLER_IP;

/// `None` unless the cluster in this cell watches calls.
static WATCHED: Mutex<Option<(Arc<Points>, Calls)>> = Mutex::new(None);

static SPARED: Mutex<Vec<NodeHandle>> = Mutex::new(Vec::new());

/// Counts the calls of these nodes among those of the test, in place of any earlier nodes.
pub fn include(spared: &[NodeHandle]) {
    *SPARED.locked() = spared.to_vec();
}

static WATCHES_PROGRAMS: AtomicBool = AtomicBool::new(true);

/// Leaves out the programs on the controller, so that a rule cannot take a fault that is meant for the user's client.
pub fn exclude_programs() {
    WATCHES_PROGRAMS.store(false, Relaxed);
}

/// Sets whether the calls are watched from now on.
pub(super) fn set_up(are_watched: bool) -> Result<()> {
    let start = || {
        let points = Points::new(Path::new("/"), Recording::Calls)?;
        let calls = Calls::observed([], Some(points.clone()), true)?;
        calls.serve_forwarded().map(|()| (points, calls))
    };
    *WATCHED.locked() = are_watched.then(start).transpose()?;
    Ok(())
}

/// Watches the calls of the process that `command` starts, if the run watches any.
///
/// # Errors
/// A thread cannot be started.
pub fn watch(command: &mut Command) -> Result<()> {
    WATCHED
        .locked()
        .iter()
        .filter(|_| WATCHES_PROGRAMS.load(Relaxed))
        .try_for_each(|(_, calls)| calls.watch(command))
}

/// Watches the calls of a client outside of the cell, for which this process has made the connection to the `server`.
pub(super) fn relay(client: TcpStream, server: TcpStream) -> io::Result<()> {
    let points = WATCHED.locked().as_ref().map(|(points, _)| points.clone());
    points.ok_or(io::ErrorKind::NotFound)?.relay(client, server)
}

/// The handle for requests about crash points, if the run watches calls.
pub fn node() -> Option<&'static NodeHandle> {
    static NODE: LazyLock<NodeHandle> =
        LazyLock::new(|| NodeHandle::new(Node::new(TEST_NODE, CONTROLLER_IP), Arc::new(InProcess)));
    WATCHED.locked().is_some().then(|| &*NODE)
}

struct InProcess;

#[async_trait]
impl AgentLink for InProcess {
    async fn call(&self, request: Request) -> Result<Reply> {
        let points = WATCHED.locked().as_ref().map(|(points, _)| points.clone());
        let (Request::Points(mut request), Some(points)) = (request, points) else {
            bail!("faults act on the calls of the test, but not on its processes")
        };
        if request == PointsRequest::Await {
            let ((tell, told), mut waits) = (oneshot::channel(), JoinSet::new());
            points.listen(Box::new(move || _ = tell.send(())));
            waits.spawn(async { Ok(told.await?) });
            for node in SPARED.locked().clone() {
                waits.spawn(async move { node.points::<()>(PointsRequest::Await).await });
            }
            waits.join_next().await.transpose()?.transpose()?;
            return Ok(Reply::Observed { what: Value::Null });
        }
        if let PointsRequest::Arm { arms } = &mut request {
            arms.retain(|arm| arm.pattern.parse::<Pattern>().is_ok_and(|pattern| pattern.remote().is_some()));
        }
        let (mut what, spared) = (points.perform(request.clone())?, SPARED.locked().clone());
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
    let items = |list: &mut Value| list.as_array_mut().map(std::mem::take).unwrap_or_default().into_iter();
    match request {
        PointsRequest::Arm { .. } => {
            first["held"] = items(&mut first["held"]).chain(items(&mut second["held"])).collect();
            first
        }
        PointsRequest::List => items(&mut first)
            .chain(items(&mut second).filter(|it| it["point"]["remote"].is_object()))
            .collect(),
        PointsRequest::Unread | PointsRequest::Calls { .. } => {
            items(&mut first).chain(items(&mut second)).collect()
        }
        PointsRequest::Mend if second["evidence"] == NOTHING_TO_MEND => first,
        _ => second,
    }
}
