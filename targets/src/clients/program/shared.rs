//! A client program that serves all clients of a node concurrently. Requests do not wait for each other, and responses
//! may arrive in any order.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use anyhow::{Result, anyhow};
use serde_json::Value;
use squall_history::Op;
use squall_history::parallel::Locked;
use squall_node::lines::Intake;
use squall_workloads::Node;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::{Answer, Broken, Probe, Program};

/// The request that is sent when a client closes. No response is expected.
const CLOSE: &str = "close";

/// The programs of a run, by node.
#[derive(Default)]
pub(crate) struct SharedPrograms {
    programs: Mutex<HashMap<String, Arc<SharedProgram>>>,
    clients: AtomicU64,
}

impl SharedPrograms {
    /// Adds a client to the node's program, and starts the program if it is not running.
    pub(crate) fn open(&self, node: &Node, start: impl FnOnce() -> Result<Program>) -> Result<Seat> {
        let mut programs = self.programs.locked();
        let running =
            programs.get(&node.name).filter(|program| program.state.locked().ended.is_none()).cloned();
        let program = match running {
            Some(program) => program,
            None => Arc::new(SharedProgram::new(start()?, OnlyAnswers)),
        };
        programs.insert(node.name.clone(), program.clone());
        Ok(Seat { program, client: self.clients.fetch_add(1, Ordering::Relaxed) + 1 })
    }
}

/// One of the clients that share a program.
pub(crate) struct Seat {
    program: Arc<SharedProgram>,
    client: u64,
}

impl Seat {
    pub(crate) fn intake(&self) -> Intake {
        self.program.intake.clone()
    }

    /// Sends an operation and waits for the response.
    pub(crate) async fn ask(&self, op: &Op) -> Result<Answer> {
        self.program.ask(Some(self.client), &op.f, &op.value).await
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let _ = self.program.send(Some(self.client), CLOSE, &Value::Null);
    }
}

/// Reads the lines of a program.
pub(crate) trait Listener: Send + 'static {
    /// The response in a line; `None` if the line has another meaning.
    fn line(&mut self, line: &str) -> Result<Option<Answer>>;

    /// Called when the program has exited or has printed an invalid line.
    fn ended(&mut self, _why: &str) {}
}

struct OnlyAnswers;

impl Listener for OnlyAnswers {
    fn line(&mut self, line: &str) -> Result<Option<Answer>> {
        Answer::parse(line).map(Some)
    }
}

/// A running program that answers several requests at a time. Dropping this kills it.
pub(crate) struct SharedProgram {
    lines: UnboundedSender<String>,
    intake: Intake,
    asked: AtomicU64,
    state: Arc<Mutex<State>>,
    attendant: JoinHandle<()>,
}

#[derive(Default)]
struct State {
    /// The callers that wait for a response, by request id.
    waiting: HashMap<u64, oneshot::Sender<Answer>>,
    /// The reason why the program stopped responding, once it has.
    ended: Option<Broken>,
}

impl State {
    fn why_ended(&self) -> anyhow::Error {
        self.ended.clone().map_or_else(|| anyhow!("the client ended"), anyhow::Error::from)
    }
}

impl SharedProgram {
    pub(crate) fn new(program: Program, listener: impl Listener) -> SharedProgram {
        let (lines, intake) = (program.input.clone(), program.intake());
        let state: Arc<Mutex<State>> = Arc::default();
        let attendant = tokio::spawn(deliver_answers(program, listener, state.clone()));
        SharedProgram { lines, intake, asked: AtomicU64::new(0), state, attendant }
    }

    /// Sends a request and waits for the response.
    pub(crate) async fn ask(&self, client: Option<u64>, f: &str, value: &Value) -> Result<Answer> {
        self.send(client, f, value)?.await.map_err(|_| self.state.locked().why_ended())
    }

    fn send(&self, client: Option<u64>, f: &str, value: &Value) -> Result<oneshot::Receiver<Answer>> {
        let id = self.asked.fetch_add(1, Ordering::Relaxed) + 1;
        let line = Probe { id, f, value, client }.line()?;
        let (answered, answer) = oneshot::channel();
        let mut state = self.state.locked();
        if state.ended.is_some() {
            return Err(state.why_ended());
        }
        if f != CLOSE {
            // Forget the requests that have timed out, now and then.
            if id.is_multiple_of(1024) {
                state.waiting.retain(|_, waiting| !waiting.is_closed());
            }
            state.waiting.insert(id, answered);
        }
        // Ignore a broken pipe: the program's last output makes a better error message.
        let _ = self.lines.send(line);
        Ok(answer)
    }
}

impl Drop for SharedProgram {
    fn drop(&mut self) {
        self.attendant.abort();
    }
}

/// Hands each response to its caller, until the program exits or prints an invalid response.
async fn deliver_answers(mut program: Program, mut listener: impl Listener, state: Arc<Mutex<State>>) {
    let why = loop {
        match program.next_line().await.and_then(|line| listener.line(&line).map_err(Broken::mistake)) {
            Ok(Some(answer)) => {
                if let Some(caller) = state.locked().waiting.remove(&answer.id) {
                    // The caller may have timed out.
                    let _ = caller.send(answer);
                }
            }
            Ok(None) => {}
            Err(error) => break error,
        }
    };
    listener.ended(&why.to_string());
    let mut state = state.locked();
    state.ended = Some(why);
    state.waiting.clear();
}
