//! The relay, which runs on each node. It starts the node's program and carries messages between the program's standard
//! input and output and the cluster's network, so that every fault acts on real packets and processes.
//!
//! One event loop owns all state. The other tasks only read input and send it to the loop, or write the loop's output.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, LineWriter};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::unix::process::ExitStatusExt as _;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use nix::sys::signal::{Signal, raise};
use serde_json::json;
use squall_node::agent::logs::error_line;
use squall_node::lines::{Ending, LineProgram, write_lines};
use squall_node::supervision;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep_until};

use super::datagrams::{self, Arrivals, Backlog};
use super::latency::Latency;
use super::loss::Loss;
use super::message::{CONTROLLER, Envelope, Message, PORT, RELAY, home};
use super::record::{Record, split_number};
use super::{SERVICES, peer};

/// The pause after a failure to accept, which mostly means that the process has too many open files.
const ACCEPT_AGAIN: Duration = Duration::from_millis(200);

/// A busy relay writes its record of messages after this many events.
const EVENTS_PER_WRITE: u64 = 64;

/// The connection number of lines that arrive as datagrams.
const NO_CONNECTION: usize = usize::MAX;

/// A node of a cluster that speaks Maelstrom's protocol.
#[derive(Clone, Debug)]
pub struct MaelstromNode {
    /// The node's id.
    pub id: String,
    /// The names and addresses of all nodes.
    pub cluster: Vec<(String, IpAddr)>,
    /// The node's program and its arguments.
    pub argv: Vec<String>,
}

/// An event for the main loop.
enum Event {
    /// A connection was accepted. The sender writes lines to it.
    Opened(usize, UnboundedSender<String>),
    /// A line came in over a connection.
    ConnectionLine(usize, String),
    Closed(usize),
    /// The program wrote a line.
    ProgramLine(String),
    /// The program ended.
    Ended(Box<LineProgram>),
    /// The latency of the first delayed message has passed.
    Due,
}

/// A message that waits for its latency to pass.
enum Delayed {
    /// A message from the program, with its destination.
    Outgoing(String, String),
    /// A message from a service, with the connection on which it arrived.
    Incoming(usize, Envelope, String),
}

impl MaelstromNode {
    /// Runs the node until its program exits. Every exit is an error, because a node must run until it is killed.
    ///
    /// # Errors
    /// Always. The error contains the program's exit status and its last lines of error output.
    pub fn run(self) -> Result<()> {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(self.serve())
    }

    async fn serve(self) -> Result<()> {
        let ip: IpAddr = match self.cluster.first() {
            Some((_, IpAddr::V6(_))) => Ipv6Addr::UNSPECIFIED.into(),
            _ => Ipv4Addr::UNSPECIFIED.into(),
        };
        let listener =
            TcpListener::bind((ip, PORT)).await.with_context(|| format!("waiting on port {PORT}"))?;
        // The faults of a deterministic run do not act on UDP, so datagrams would pass through every partition.
        let socket = match supervision::is_active() {
            true => None,
            false => Some(
                datagrams::bind((ip, PORT).into())
                    .await
                    .with_context(|| format!("waiting on UDP port {PORT}"))?,
            ),
        };
        let arrivals = Arrivals::new();
        let (program, input) = self.start()?;
        let (events, mut told) = unbounded_channel();
        if let Some(socket) = socket.clone() {
            let events = events.clone();
            tokio::spawn(datagrams::receive(socket, move |line| {
                drop(events.send(Event::ConnectionLine(NO_CONNECTION, line)))
            }));
        }
        tokio::spawn(accept(listener, events.clone()));
        tokio::spawn(watch(program, events));
        let peers = self.cluster.iter().filter(|(name, _)| *name != self.id).map(|(name, ip)| {
            let (lines, queue) = unbounded_channel();
            let to = (*ip, PORT).into();
            tokio::spawn(peer::send_all(to, queue, socket.clone().map(|socket| Backlog::new(socket, to))));
            (name.clone(), lines)
        });
        let mut relay = Relay {
            peers: peers.collect(),
            nodes: self.cluster.iter().map(|(name, _)| name.clone()).collect(),
            id: self.id,
            input,
            arrivals,
            connections: HashMap::new(),
            routes: HashMap::new(),
            open: false,
            held: Vec::new(),
            loss: Loss::default(),
            latency: Latency::default(),
            delayed: BTreeMap::new(),
            delayed_so_far: 0,
            record: Record::open(),
        };
        let mut handled = 0_u64;
        loop {
            let due = relay.delayed.first_key_value().map(|((due, _), _)| *due);
            let event = tokio::select! {
                event = told.recv() => event.context("the relay's event channel is closed")?,
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => Event::Due,
            };
            match event {
                Event::Due => relay.release(),
                Event::Opened(connection, lines) => drop(relay.connections.insert(connection, lines)),
                Event::Closed(connection) => drop(relay.connections.remove(&connection)),
                Event::ConnectionLine(connection, line) => relay.hear(connection, &line),
                Event::ProgramLine(line) => relay.pass_on(line)?,
                Event::Ended(mut program) => {
                    relay.record.flush();
                    return Err(end_like(&program.ending().await));
                }
            }
            handled += 1;
            if told.is_empty() || handled.is_multiple_of(EVENTS_PER_WRITE) {
                relay.record.flush();
            }
        }
    }

    fn start(&self) -> Result<(LineProgram, UnboundedSender<String>)> {
        let [program, arguments @ ..] = self.argv.as_slice() else { bail!("there is no program to start") };
        // The relay's standard error is the node's log. Whole lines keep the output of both apart.
        let log = LineWriter::with_capacity(error_line::OUTPUT_MAX, io::stderr());
        let started = LineProgram::start(Command::new(program).args(arguments), log, error_line::OUTPUT_MAX);
        started.map_err(|error| {
            let why = match error.kind() {
                io::ErrorKind::PermissionDenied => "; make it executable: chmod +x",
                io::ErrorKind::NotFound => {
                    "; the program, or the interpreter in its #! line, is not on this node, where /tmp is \
                     empty except for the folder in which squall was started"
                }
                _ => "",
            };
            anyhow!("{program} cannot be started: {error}{why}")
        })
    }
}

struct Relay {
    id: String,
    /// All nodes, in order.
    nodes: Vec<String>,
    /// The send queues to the other nodes.
    peers: BTreeMap<String, UnboundedSender<String>>,
    /// The program's standard input.
    input: UnboundedSender<String>,
    arrivals: Arrivals,
    /// The send queue of each connection, by connection number.
    connections: HashMap<usize, UnboundedSender<String>>,
    /// The connections of clients and services, by their names.
    routes: HashMap<String, usize>,
    /// Whether the program has been initialized.
    open: bool,
    /// Messages that arrived for the program before it was initialized.
    held: Vec<String>,
    loss: Loss,
    latency: Latency,
    /// Delayed messages, ordered by due time and then by arrival.
    delayed: BTreeMap<(Instant, u64), Delayed>,
    delayed_so_far: u64,
    record: Record,
}

impl Relay {
    /// Handles a line from the network.
    fn hear(&mut self, connection: usize, line: &str) {
        let Some(line) = self.arrivals.admit(line) else { return };
        let (line, number) = split_number(line);
        let envelope: Envelope = match serde_json::from_str(line) {
            Ok(envelope) => envelope,
            Err(error) => return eprintln!("squall: received an invalid message ({error}): {line}"),
        };
        if envelope.dest == RELAY {
            return self.answer(connection, line);
        }
        // Messages of other nodes were counted and delayed by their senders.
        if SERVICES.contains(&envelope.src.as_str()) && envelope.is_between_servers() {
            self.record.between_servers += 1;
            if let Some(delay) = self.latency.next(&envelope.src, &envelope.dest) {
                return self.delay(delay, Delayed::Incoming(connection, envelope, line.to_owned()));
            }
        }
        self.receive(connection, &envelope, line, number);
    }

    fn delay(&mut self, delay: Duration, message: Delayed) {
        self.delayed_so_far += 1;
        self.delayed.insert((Instant::now() + delay, self.delayed_so_far), message);
    }

    /// Passes on the delayed messages that are due.
    fn release(&mut self) {
        let now = Instant::now();
        while let Some(first) = self.delayed.first_entry().filter(|first| first.key().0 <= now) {
            match first.remove() {
                Delayed::Outgoing(dest, line) => _ = self.forward(&dest, line),
                Delayed::Incoming(connection, envelope, line) => {
                    self.receive(connection, &envelope, &line, "")
                }
            }
        }
    }

    /// Delivers a message from the network.
    fn receive(&mut self, connection: usize, envelope: &Envelope, line: &str, number: &str) {
        if envelope.dest == self.id {
            self.record.received(&envelope.src, &envelope.dest, number, line);
        }
        let line = format!("{line}\n");
        // Other nodes may forward a request with the client as its source, so only our own clients get a route.
        if home(&envelope.src, &self.nodes) == Some(&self.id) {
            self.routes.insert(envelope.src.clone(), connection);
        }
        // A program may need the services during its initialization.
        let may_come = self.open || envelope.src == CONTROLLER || SERVICES.contains(&envelope.src.as_str());
        if envelope.dest == self.id && !may_come {
            self.held.push(line);
        } else {
            self.forward(&envelope.dest, line);
        }
    }

    /// Answers a control request from the controller to the relay itself.
    fn answer(&mut self, connection: usize, line: &str) {
        let Ok(message) = serde_json::from_str::<Message>(line) else { return };
        match message.kind() {
            "attend" => {
                self.loss = serde_json::from_value(message.body["loss"].clone()).unwrap_or_default();
                self.latency = serde_json::from_value(message.body["latency"].clone()).unwrap_or_default();
                for name in SERVICES.iter().chain([&CONTROLLER]) {
                    self.routes.insert((*name).to_owned(), connection);
                }
            }
            "open" => {
                self.open = true;
                self.held.drain(..).for_each(|line| drop(self.input.send(line)));
            }
            _ => {}
        }
        let state = json!({ "type": "state", "open": self.open, "messages": self.record.between_servers });
        let reply = Message::new(RELAY, &message.src, state);
        if let Some(lines) = self.connections.get(&connection) {
            let _ = lines.send(reply.line());
        }
    }

    /// Handles a line from the program.
    ///
    /// # Errors
    /// If the line is not a message, or its destination is unknown.
    fn pass_on(&mut self, line: String) -> Result<()> {
        if line.trim().is_empty() {
            return Ok(());
        }
        let id = &self.id;
        let envelope: Envelope = serde_json::from_str(&line).map_err(|error| {
            anyhow!(
                "{id} wrote a line to standard output that is not a message ({error}): {line:?}; write log \
                 output to standard error"
            )
        })?;
        let is_between_servers = envelope.is_between_servers();
        self.record.between_servers += u64::from(is_between_servers);
        let dest = envelope.dest;
        let is_for_peer = self.peers.contains_key(&dest);
        let is_lost = is_for_peer && self.loss.drops(id, &dest);
        let number = self.record.sent(&envelope.src, &dest, &line, is_lost);
        if is_lost {
            return Ok(());
        }
        let numbered = if is_for_peer { format!("{line}\t{number}\n") } else { format!("{line}\n") };
        let is_known = is_for_peer || dest == *id || SERVICES.contains(&dest.as_str());
        if is_between_servers
            && is_known
            && let Some(delay) = self.latency.next(id, &dest)
        {
            self.delay(delay, Delayed::Outgoing(dest, numbered));
        } else if !self.forward(&dest, numbered) {
            let services = SERVICES.join(", ");
            bail!(
                "{id} sent a message to {dest:?}, which is not a node, a client or one of the services \
                 {services}: {line}"
            );
        }
        Ok(())
    }

    /// Routes a line, and returns whether the destination is known. A line for a closed connection is dropped.
    fn forward(&self, dest: &str, line: String) -> bool {
        let to = if dest == self.id {
            Some(&self.input)
        } else if let Some(connection) = self.routes.get(dest) {
            self.connections.get(connection)
        } else {
            let node = home(dest, &self.nodes).map_or(dest, String::as_str);
            match self.peers.get(node) {
                None => return node == self.id || SERVICES.contains(&dest),
                peer => peer,
            }
        };
        to.map(|lines| lines.send(line));
        true
    }
}

async fn accept(listener: TcpListener, events: UnboundedSender<Event>) {
    for number in 0.. {
        match listener.accept().await {
            Ok((stream, _)) => drop(tokio::spawn(listen(number, stream, events.clone()))),
            Err(_) => tokio::time::sleep(ACCEPT_AGAIN).await,
        }
    }
}

/// Reads messages from a connection. An incomplete last line is dropped.
async fn listen(number: usize, stream: TcpStream, events: UnboundedSender<Event>) {
    let _ = stream.set_nodelay(true);
    let (input, output) = stream.into_split();
    let _ = events.send(Event::Opened(number, write_lines(output)));
    let mut input = BufReader::new(input);
    let mut line = String::new();
    while input.read_line(&mut line).await.is_ok() && line.ends_with('\n') {
        let _ = events.send(Event::ConnectionLine(number, std::mem::take(&mut line)));
    }
    let _ = events.send(Event::Closed(number));
}

/// Reads the program's output until it exits.
async fn watch(mut program: LineProgram, events: UnboundedSender<Event>) {
    while let Some(line) = program.next_line().await.transpose() {
        let line = line.unwrap_or_else(|error| format!("({error})"));
        let _ = events.send(Event::ProgramLine(line));
    }
    // The loop asks for the status again.
    let _ = program.wait().await;
    let _ = events.send(Event::Ended(Box::new(program)));
}

/// Dies of the signal that has ended the program, because the agent sees only the relay. Without such a signal, returns
/// the error with which the relay exits.
fn end_like(ending: &Ending) -> anyhow::Error {
    // The error must begin a line of the log.
    if ending.errors.last().is_some_and(|&last| last != b'\n') {
        eprintln!();
    }
    let error = match error_line::of_output(&ending.errors) {
        None => anyhow!("the program {ending} and wrote nothing to standard error"),
        Some(explanation) => anyhow!("the program {ending}: {explanation}"),
    };
    if let Some(number) = ending.status.and_then(|status| status.signal())
        && let Ok(signal) = Signal::try_from(number)
    {
        eprintln!("error: {error}");
        // A core dump of the relay would overwrite the program's.
        let _ = nix::sys::prctl::set_dumpable(false);
        // The signal is raised twice, because Rust's own SIGSEGV handler consumes the first.
        let _ = raise(signal).and_then(|()| raise(signal));
    }
    error
}
