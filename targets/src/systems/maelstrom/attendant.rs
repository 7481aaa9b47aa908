//! What the controller does for each node while a run lasts: it tells a program that starts who it is, and answers for
//! the services. The controller is never part of a cut, so nodes always reach them, as in Maelstrom.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};
use squall_workloads::Node;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::latency::Latency;
use super::loss::Loss;
use super::message::{CONTROLLER, Message, PORT, RELAY, node_id};
use super::services::Services;

/// How long to wait before the next try to reach a node.
const RETRY: Duration = Duration::from_millis(50);

/// How long a relay may take for an answer of its own.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// A connection to the relay of a node.
pub(super) struct Line(BufReader<TcpStream>);

impl Line {
    pub(super) async fn to(node: &Node) -> Result<Line> {
        let stream =
            timeout(ANSWER_MAX, TcpStream::connect((node.ip, PORT))).await.context("connect timeout")??;
        stream.set_nodelay(true)?;
        Ok(Line(BufReader::new(stream)))
    }

    pub(super) async fn send(&mut self, message: &Message) -> Result<()> {
        Ok(self.0.write_all(message.line().as_bytes()).await?)
    }

    pub(super) async fn receive(&mut self) -> Result<Message> {
        let mut line = String::new();
        ensure!(self.0.read_line(&mut line).await? > 0, "the node ended the connection");
        serde_json::from_str(&line).with_context(|| format!("no message came: {line}"))
    }

    /// Asks the relay itself. The answer is whether its program takes requests.
    async fn ask_relay(&mut self, body: Value) -> Result<bool> {
        Ok(self.relay_state(body).await?["open"] == true)
    }

    /// Sends a request to the relay itself, which answers every request with its state.
    async fn relay_state(&mut self, body: Value) -> Result<Value> {
        self.send(&Message::new(CONTROLLER, RELAY, body)).await?;
        let answer = timeout(ANSWER_MAX, self.receive()).await.context("it does not answer")??;
        Ok(answer.body)
    }
}

/// What all nodes of a run share.
pub(super) struct Network {
    services: Mutex<Services>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    nodes: Vec<Node>,
    loss: Loss,
    latency: Latency,
    /// The neighbours of nodes, once a workload has told them.
    topology: Option<Value>,
    /// Why a node takes no requests yet.
    waiting: BTreeMap<String, String>,
}

impl Network {
    pub(super) fn new(loss: Loss, latency: Latency) -> Network {
        Network {
            services: Mutex::new(Services::new(loss.seed)),
            state: Mutex::new(State { loss, latency, ..State::default() }),
        }
    }

    /// Seeds the services, and the loss and latency of messages.
    pub(super) fn seed(&self, seed: u64) {
        *self.services.lock().unwrap_or_else(PoisonError::into_inner) = Services::new(seed);
        let mut state = self.state();
        (state.loss.seed, state.latency.seed) = (seed, seed);
    }

    /// Nothing panics while it holds the lock.
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set_nodes(&self, nodes: Vec<Node>) {
        self.state().nodes = nodes;
    }

    pub(super) fn nodes(&self) -> Vec<Node> {
        self.state().nodes.clone()
    }

    /// Nodes that start from now on are told their neighbours.
    pub(super) fn set_topology(&self, topology: Value) {
        self.state().topology = Some(topology);
    }

    /// Whether the program of a node takes requests.
    ///
    /// # Errors
    /// It does not, and why.
    pub(super) async fn ready(&self, node: &Node) -> Result<()> {
        if Line::to(node).await?.ask_relay(json!({ "type": "state" })).await? {
            return Ok(());
        }
        match self.state().waiting.get(&node.name) {
            Some(why) => bail!("{why}"),
            None => bail!("it was not told to begin"),
        }
    }

    /// The number of messages so far that were neither from nor to a client.
    ///
    /// # Errors
    /// A relay does not answer, so that the sum would be too low.
    pub(super) async fn messages_between_servers(&self) -> Result<u64> {
        let mut sum = 0;
        for node in self.nodes() {
            let state = Line::to(&node).await?.relay_state(json!({ "type": "state" })).await?;
            sum += state["messages"].as_u64().context("the relay does not count messages")?;
        }
        Ok(sum)
    }

    /// Attends to a node for as long as the run lasts, through all its restarts.
    pub(super) async fn attend(&self, node: Node, mut line: Option<Line>) {
        loop {
            line = match line {
                Some(line) => Some(line),
                None => Line::to(&node).await.ok(),
            };
            if let Some(line) = line.take()
                && let Err(error) = self.serve(&node, line).await
            {
                self.state().waiting.insert(node.name.clone(), format!("{error:#}"));
            }
            sleep(RETRY).await;
        }
    }

    /// Begins with the program of a node, unless that was done, and answers for the services until the connection ends.
    async fn serve(&self, node: &Node, mut line: Line) -> Result<()> {
        let name = node.name.as_str();
        let attend = {
            let state = self.state();
            json!({ "type": "attend", "loss": state.loss, "latency": state.latency })
        };
        let mut steps = match line.ask_relay(attend).await? {
            true => Vec::new(),
            false => self.first_requests(name),
        }
        .into_iter();
        let mut step = self.next_step(name, &mut steps, &mut line).await?;
        loop {
            let message = line.receive().await?;
            if message.dest != CONTROLLER {
                let answer = self.answer(&message);
                line.send(&answer).await?;
            } else if let Some(asked) = step.filter(|_| message.src != RELAY) {
                ensure!(
                    message.kind() == format!("{asked}_ok"),
                    "{name} answered {asked} with {} instead of {{\"type\":\"{asked}_ok\"}}",
                    message.body
                );
                step = self.next_step(name, &mut steps, &mut line).await?;
            }
        }
    }

    /// What a program must know before it takes requests.
    fn first_requests(&self, name: &str) -> Vec<(&'static str, Value)> {
        let state = self.state();
        let names: Vec<String> = state.nodes.iter().map(|node| node_id(&node.name)).collect();
        let init = json!({ "type": "init", "node_id": node_id(name), "node_ids": names });
        let topology = state.topology.as_ref().map(|topology| ("topology", request_of(topology)));
        [("init", init)].into_iter().chain(topology).collect()
    }

    /// Sends the next request, or opens the node to all if there is none.
    async fn next_step(
        &self,
        name: &str,
        steps: &mut impl Iterator<Item = (&'static str, Value)>,
        line: &mut Line,
    ) -> Result<Option<&'static str>> {
        let Some((asked, mut body)) = steps.next() else {
            line.send(&Message::new(CONTROLLER, RELAY, json!({ "type": "open" }))).await?;
            return Ok(None);
        };
        body["msg_id"] = json!(if asked == "init" { 1 } else { 2 });
        self.state().waiting.insert(name.to_owned(), format!("it has not answered {asked} yet"));
        line.send(&Message::new(CONTROLLER, &node_id(name), body)).await?;
        Ok(Some(asked))
    }

    fn answer(&self, request: &Message) -> Message {
        let mut services = self.services.lock().unwrap_or_else(PoisonError::into_inner);
        let mut body = services.answer(&request.dest, &request.src, &request.body);
        body["in_reply_to"] = request.body["msg_id"].clone();
        Message::new(&request.dest, &request.src, body)
    }
}

/// The request that tells a node the neighbours of all.
pub(super) fn request_of(topology: &Value) -> Value {
    json!({ "type": "topology", "topology": topology })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The services had the seed 1 in every run.
    #[test]
    fn services_follow_the_seed_of_the_run() {
        let reads = |seed: u64| {
            let network = Network::new(Loss::default(), Latency::default());
            network.seed(seed);
            let ask = |body: Value| network.answer(&Message::new("n0", "lww-kv", body));
            let round = |value: u64| {
                ask(json!({ "type": "write", "key": 1, "value": value }));
                ask(json!({ "type": "read", "key": 1 }))
            };
            (0..50).map(round).collect::<Vec<_>>()
        };
        assert!(reads(1) == reads(1) && reads(1) != reads(2));
    }
}
