//! Workers. Each has its own client and performs one operation at a time.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use squall_base::client_node;
use squall_checkers::history::CLIENT_MISTAKE;
use squall_checkers::{Op, Process, Type};

use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::{Client, Completion, Node};

/// Time limit for closing a client.
const CLOSE_MAX: Duration = Duration::from_secs(1);

/// The minimum duration of an operation that could not reach a node. It doubles with each consecutive failure, at most
/// [`DOUBLINGS`] times. Without this backoff, such failures would use up most of a limited rate while the whole cluster
/// is down.
const REFUSED_PAUSE: Duration = Duration::from_millis(100);
const DOUBLINGS: u32 = 3;

/// One worker: a thread of the run.
pub(crate) struct Worker {
    /// The worker's thread number in the generator's context.
    pub(crate) thread: usize,
    /// The worker's queue, of capacity one.
    pub(crate) ops: mpsc::Receiver<Op>,
    /// The channel to the interpreter.
    pub(crate) done: mpsc::Sender<Done>,
}

/// A completed operation.
pub(crate) struct Done {
    /// The thread that is free again.
    pub(crate) thread: usize,
    /// The completion. The interpreter sets its time and index.
    pub(crate) op: Op,
    /// Whether the client lost its node: see [`Client::lost_node`].
    pub(crate) lost_node: bool,
}

/// The clients of a run.
#[derive(Clone)]
pub(crate) struct Clients {
    /// Opens a client for each process.
    pub(crate) prototype: Arc<dyn Client>,
    /// The nodes that the clients connect to.
    pub(crate) nodes: Arc<[Node]>,
    /// Number of client workers.
    pub(crate) concurrency: u32,
}

impl Clients {
    async fn open(&self, process: Process) -> Result<Box<dyn Client>, String> {
        let Process::Client(id) = process else { return Err("the nemesis is no client".to_owned()) };
        let node = &self.nodes[client_node(id, self.concurrency, self.nodes.len())];
        guarded(self.prototype.open(node)).await
    }
}

impl Worker {
    /// A worker for this thread, and its queue.
    pub(crate) fn new(thread: usize, done: &mpsc::Sender<Done>) -> (mpsc::Sender<Op>, Worker) {
        let (queue, ops) = mpsc::channel(1);
        (queue, Worker { thread, ops, done: done.clone() })
    }

    /// Performs operations, with a fresh client for each process, until the queue closes.
    pub(crate) async fn serve_client(mut self, clients: Clients) {
        let mut client: Option<Box<dyn Client>> = None;
        let mut process = None;
        let mut refusals = 0;
        while let Some(op) = self.ops.recv().await {
            if process.replace(op.process) != Some(op.process) {
                close(client.take());
            }
            let begun = Instant::now();
            if client.is_none() {
                // If the client cannot be opened, nothing was sent, so the operation definitely failed.
                client = match clients.open(op.process).await {
                    Ok(opened) => Some(opened),
                    Err(error) => {
                        pause(begun, &mut refusals).await;
                        self.complete(op, Completion::fail(error), true).await;
                        continue;
                    }
                };
            }
            let open = client.as_mut().expect("opened above");
            let completion = guarded(open.invoke(&op)).await.unwrap_or_else(Completion::info);
            let lost_node = open.lost_node();
            match lost_node {
                true => pause(begun, &mut refusals).await,
                false => refusals = 0,
            }
            if completion.kind == Type::Info {
                close(client.take());
            }
            self.complete(op, completion, lost_node).await;
        }
    }

    /// Performs the operations of the nemesis. It stays one process throughout, and all its completions are `info`.
    pub(crate) async fn serve_nemesis(mut self, mut nemesis: Box<dyn Client>) {
        while let Some(op) = self.ops.recv().await {
            let completion = guarded(nemesis.invoke(&op)).await.unwrap_or_else(Completion::info);
            self.complete(op, Completion { kind: Type::Info, ..completion }, false).await;
        }
    }

    async fn complete(&self, op: Op, completion: Completion, lost_node: bool) {
        let _ = self.done.send(Done { thread: self.thread, op: completed(op, completion), lost_node }).await;
    }
}

/// Backs off after an operation that could not reach a node: see [`REFUSED_PAUSE`].
async fn pause(begun: Instant, refusals: &mut u32) {
    tokio::time::sleep_until(begun + REFUSED_PAUSE * 2u32.pow(*refusals)).await;
    *refusals = (*refusals + 1).min(DOUBLINGS);
}

/// Runs a client's future; an error or a panic becomes text.
async fn guarded<T>(future: impl Future<Output = anyhow::Result<T>>) -> Result<T, String> {
    match AssertUnwindSafe(future).catch_unwind().await {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(error)) => Err(format!("{error:#}")),
        Err(_) => Err("the client panicked".to_owned()),
    }
}

/// Closes a client in the background, because closing may hang if the node does.
fn close(client: Option<Box<dyn Client>>) {
    if let Some(mut client) = client {
        tokio::spawn(async move {
            let _ = tokio::time::timeout(CLOSE_MAX, AssertUnwindSafe(client.close()).catch_unwind()).await;
        });
    }
}

/// The completion event of an operation.
fn completed(op: Op, completion: Completion) -> Op {
    let Completion { mut kind, value, mut error } = completion;
    if kind == Type::Invoke {
        kind = Type::Info;
        error = Some(format!("{CLIENT_MISTAKE}a completion is ok, fail or info, not invoke"));
    }
    assert!(kind != Type::Ok || op.process != Process::Nemesis);
    Op { kind, value: value.unwrap_or(op.value), error, ..op }
}
