//! The controller's task for each node during a run: it sends `init` to each program that starts, and serves
//! Maelstrom's services. The controller is never partitioned, so nodes can always reach the services, as in Maelstrom.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};
use squall_history::parallel::Locked;
use squall_workloads::Node;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::latency::Latency;
use super::loss::Loss;
use super::message::{CONTROLLER, Message, PORT, RELAY, node_id};
use super::services::Services;

/// The delay between attempts to reach a node.
const RETRY: Duration = Duration::from_millis(50);

/// The timeout for connecting to a relay, and for a response from the relay itself.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// A connection to the relay of a node.
pub(super) struct Line(BufReader<TcpStream>);

impl Line {
    pub(super) async fn to(node: &Node) -> Result<Line> {
        timeout(ANSWER_MAX, Line::connect(node)).await.context("connect timeout")?
    }

    /// Like `to`, for a caller that has a time-out of its own.
    pub(super) async fn connect(node: &Node) -> Result<Line> {
        let stream = TcpStream::connect((node.ip, PORT)).await?;
        stream.set_nodelay(true)?;
        Ok(Line(BufReader::new(stream)))
    }

    pub(super) async fn send(&mut self, message: &Message) -> Result<()> {
        Ok(self.0.write_all(message.line().as_bytes()).await?)
    }

    pub(super) async fn receive(&mut self) -> Result<Message> {
        let mut line = String::new();
        ensure!(self.0.read_line(&mut line).await? > 0, "the node ended the connection");
        serde_json::from_str(&line).with_context(|| format!("invalid message: {line}"))
    }

    /// Sends a request to the relay itself, and returns whether its program accepts requests.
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

/// The state that all nodes of a run share.
pub(super) struct Network {
    services: Mutex<Services>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    nodes: Vec<Node>,
    loss: Loss,
    latency: Latency,
    /// Each node's neighbours, once a workload has set them.
    topology: Option<Value>,
    /// For each node, the reason why it does not accept requests yet.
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
        *self.services.locked() = Services::new(seed);
        let mut state = self.state.locked();
        (state.loss.seed, state.latency.seed) = (seed, seed);
    }

    pub(super) fn set_nodes(&self, nodes: Vec<Node>) {
        self.state.locked().nodes = nodes;
    }

    pub(super) fn nodes(&self) -> Vec<Node> {
        self.state.locked().nodes.clone()
    }

    /// Sets the topology that is sent to every node that starts from now on.
    pub(super) fn set_topology(&self, topology: Value) {
        self.state.locked().topology = Some(topology);
    }

    /// Checks that a node's program accepts requests.
    ///
    /// # Errors
    /// If it does not. The error gives the reason.
    pub(super) async fn ready(&self, node: &Node) -> Result<()> {
        if Line::to(node).await?.ask_relay(json!({ "type": "state" })).await? {
            return Ok(());
        }
        match self.state.locked().waiting.get(&node.name) {
            Some(why) => bail!("{why}"),
            None => bail!("it has not been sent init yet"),
        }
    }

    /// The number of messages so far that were neither from nor to a client.
    ///
    /// # Errors
    /// If a relay does not answer, because the sum would then be too low.
    pub(super) async fn messages_between_servers(&self) -> Result<u64> {
        let mut sum = 0;
        for node in self.nodes() {
            let state = Line::to(&node).await?.relay_state(json!({ "type": "state" })).await?;
            sum += state["messages"].as_u64().context("the relay does not count messages")?;
        }
        Ok(sum)
    }

    /// Serves a node for the whole run, reconnecting after each of its restarts.
    pub(super) async fn attend(&self, node: Node, mut line: Option<Line>) {
        loop {
            line = match line {
                Some(line) => Some(line),
                None => Line::to(&node).await.ok(),
            };
            if let Some(line) = line.take()
                && let Err(error) = self.serve(&node, line).await
            {
                self.state.locked().waiting.insert(node.name.clone(), format!("{error:#}"));
            }
            sleep(RETRY).await;
        }
    }

    /// Initializes the node's program if necessary, then answers service requests until the connection closes.
    async fn serve(&self, node: &Node, mut line: Line) -> Result<()> {
        let name = node.name.as_str();
        let attend = {
            let state = self.state.locked();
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

    /// The requests that initialize a program: `init`, then `topology` if one is set.
    fn first_requests(&self, name: &str) -> Vec<(&'static str, Value)> {
        let state = self.state.locked();
        let names: Vec<String> = state.nodes.iter().map(|node| node_id(&node.name)).collect();
        let init = json!({ "type": "init", "node_id": node_id(name), "node_ids": names });
        let topology = state.topology.as_ref().map(|topology| ("topology", request_of(topology)));
        [("init", init)].into_iter().chain(topology).collect()
    }

    /// Sends the next initialization request. If none is left, tells the relay to deliver all other messages too.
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
        self.state.locked().waiting.insert(name.to_owned(), format!("it has not answered {asked} yet"));
        line.send(&Message::new(CONTROLLER, &node_id(name), body)).await?;
        Ok(Some(asked))
    }

    fn answer(&self, request: &Message) -> Message {
        let mut services = self.services.locked();
        let mut body = services.answer(&request.dest, &request.src, &request.body);
        body["in_reply_to"] = request.body["msg_id"].clone();
        Message::new(&request.dest, &request.src, body)
    }
}

/// The `topology` request, which gives a node every node's neighbours.
pub(super) fn request_of(topology: &Value) -> Value {
    json!({ "type": "topology", "topology": topology })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The services' random choices must depend on the run's seed, instead of being the same in every run.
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
