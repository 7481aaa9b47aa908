//! A client program that serves all clients of a node concurrently. Requests do not wait for each other, and responses
//! may arrive in any order.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use anyhow::{Result, anyhow};
use serde_json::Value;
use squall_history::Op;
use squall_history::parallel::Locked;
use squall_workloads::Node;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::program::{Answer, Probe, Program};

/// The request that is sent when a client closes. No response is expected.
const CLOSE: &str = "close";

/// The programs of a run, by node.
#[derive(Default)]
pub(super) struct SharedPrograms {
    programs: Mutex<HashMap<String, Arc<SharedProgram>>>,
    clients: AtomicU64,
}

impl SharedPrograms {
    /// Adds a client to the node's program, and starts the program if it is not running.
    pub(super) fn open(&self, node: &Node, start: impl FnOnce() -> Result<Program>) -> Result<Seat> {
        let mut programs = self.programs.locked();
        let running =
            programs.get(&node.name).filter(|program| program.state.locked().ended.is_none()).cloned();
        let program = match running {
            Some(program) => program,
            None => Arc::new(SharedProgram::new(start()?)),
        };
        programs.insert(node.name.clone(), program.clone());
        Ok(Seat { program, client: self.clients.fetch_add(1, Ordering::Relaxed) + 1 })
    }
}

/// One of the clients that share a program.
pub(super) struct Seat {
    program: Arc<SharedProgram>,
    client: u64,
}

impl Seat {
    /// Sends an operation and waits for the response.
    pub(super) async fn ask(&self, op: &Op) -> Result<Answer> {
        let answer = self.program.send(self.client, &op.f, &op.value)?;
        match answer.await {
            Ok(answer) => Ok(answer),
            Err(_) => Err(self.program.state.locked().why_ended()),
        }
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let _ = self.program.send(self.client, CLOSE, &Value::Null);
    }
}

struct SharedProgram {
    lines: UnboundedSender<String>,
    asked: AtomicU64,
    state: Arc<Mutex<State>>,
    attendant: JoinHandle<()>,
}

#[derive(Default)]
struct State {
    /// The callers that wait for a response, by request id.
    waiting: HashMap<u64, oneshot::Sender<Answer>>,
    /// The reason why the program stopped responding, once it has.
    ended: Option<String>,
}

impl State {
    fn why_ended(&self) -> anyhow::Error {
        anyhow!("{}", self.ended.as_deref().unwrap_or("the client ended"))
    }
}

impl SharedProgram {
    fn new(program: Program) -> SharedProgram {
        let (lines, queue) = unbounded_channel();
        let state: Arc<Mutex<State>> = Arc::default();
        let attendant = tokio::spawn(forward_requests(program, queue, state.clone()));
        SharedProgram { lines, asked: AtomicU64::new(0), state, attendant }
    }

    fn send(&self, client: u64, f: &str, value: &Value) -> Result<oneshot::Receiver<Answer>> {
        let id = self.asked.fetch_add(1, Ordering::Relaxed) + 1;
        let line = Probe { id, f, value, client: Some(client) }.line()?;
        let (answered, answer) = oneshot::channel();
        let mut state = self.state.locked();
        if state.ended.is_some() {
            return Err(state.why_ended());
        }
        if f != CLOSE {
            state.waiting.insert(id, answered);
        }
        let _ = self.lines.send(line);
        Ok(answer)
    }
}

impl Drop for SharedProgram {
    fn drop(&mut self) {
        self.attendant.abort();
    }
}

/// Forwards requests and responses until the program exits or prints an invalid response.
async fn forward_requests(
    mut program: Program,
    mut queue: UnboundedReceiver<String>,
    state: Arc<Mutex<State>>,
) {
    let why = loop {
        tokio::select! {
            line = queue.recv() => match line {
                // Ignore a broken pipe: the program's last output makes a better error message.
                Some(line) => drop(program.input.write_all(line.as_bytes()).await),
                None => return,
            },
            line = program.output.next_line() => match line.map(|line| line.map(|line| Answer::parse(&line))) {
                Ok(Some(Ok(answer))) => {
                    let waiting = state.locked().waiting.remove(&answer.id);
                    waiting.map(|waiting| waiting.send(answer));
                }
                Ok(Some(Err(error))) | Err(error) => break error,
                Ok(None) => break program.ended().await,
            },
        }
    };
    let mut state = state.locked();
    state.ended = Some(format!("{why:#}"));
    state.waiting.clear();
}
