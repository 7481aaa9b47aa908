//! The relay, which runs on each node. It starts the node's program and carries messages between the program's standard
//! input and output and the cluster's network, so that every fault acts on real packets and processes.
//!
//! One event loop owns all state. The other tasks only read input and send it to the loop, or write the loop's output.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use nix::sys::signal::{Signal, raise};
use serde_json::json;
use squall_node::agent::logs::error_line;
use squall_node::supervision;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout};

use super::datagrams::{self, Arrivals, Backlog};
use super::latency::Latency;
use super::loss::Loss;
use super::message::{CONTROLLER, Envelope, Message, PORT, RELAY, home};
use super::record::{Record, split_number};
use super::{SERVICES, peer};
use crate::clients::lines::next_line;

/// How long to wait for the rest of the standard error of a program that has ended.
const EXIT_GRACE: Duration = Duration::from_millis(200);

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
    Ended(std::io::Result<ExitStatus>),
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
        let any = |ip: &IpAddr| {
            if ip.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() }
        };
        let ip: IpAddr = self.cluster.first().map_or(Ipv4Addr::UNSPECIFIED.into(), |(_, ip)| any(ip));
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
        let mut program = self.start()?;
        let (events, mut told) = unbounded_channel();
        if let Some(socket) = socket.clone() {
            let events = events.clone();
            tokio::spawn(datagrams::receive(socket, move |line| {
                drop(events.send(Event::ConnectionLine(NO_CONNECTION, line)))
            }));
        }
        let input = write_to(program.stdin.take().context("the program has no standard input")?);
        let output = program.stdout.take().context("the program has no standard output")?;
        let errors = program.stderr.take().context("the program has no standard error")?;
        let last_lines = tokio::spawn(last_lines(errors));
        tokio::spawn(accept(listener, events.clone()));
        tokio::spawn(watch(program, output, events));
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
                Event::Ended(status) => {
                    relay.record.flush();
                    let signal = status.as_ref().ok().and_then(ExitStatus::signal);
                    let error = how_it_ended(status, last_lines).await;
                    if let Some(signal) = signal.and_then(|signal| Signal::try_from(signal).ok()) {
                        // The agent sees only the relay, so the relay dies of the same signal as its program. The
                        // signal is raised twice, because Rust's own SIGSEGV handler consumes the first.
                        eprintln!("error: {error}");
                        // A core dump of the relay would overwrite the program's.
                        let _ = nix::sys::prctl::set_dumpable(false);
                        let _ = raise(signal).and_then(|()| raise(signal));
                    }
                    return Err(error);
                }
            }
            handled += 1;
            if told.is_empty() || handled.is_multiple_of(EVENTS_PER_WRITE) {
                relay.record.flush();
            }
        }
    }

    fn start(&self) -> Result<Child> {
        let [program, arguments @ ..] = self.argv.as_slice() else { bail!("there is no program to start") };
        let started = Command::new(program)
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn();
        started.map_err(|error| {
            let why = match error.kind() {
                std::io::ErrorKind::PermissionDenied => "; make it executable: chmod +x",
                std::io::ErrorKind::NotFound => {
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

/// Spawns a task that writes lines in order, until all senders are dropped or a write fails.
fn write_to(mut to: impl AsyncWrite + Send + Unpin + 'static) -> UnboundedSender<String> {
    let (lines, mut queue) = unbounded_channel::<String>();
    tokio::spawn(async move {
        while let Some(line) = queue.recv().await {
            if to.write_all(line.as_bytes()).await.is_err() || to.flush().await.is_err() {
                break;
            }
        }
    });
    lines
}

async fn accept(listener: TcpListener, events: UnboundedSender<Event>) {
    for number in 0.. {
        match listener.accept().await {
            Ok((stream, _)) => drop(tokio::spawn(listen(number, stream, events.clone()))),
            // Probably too many open files, so back off.
            Err(_) => tokio::time::sleep(EXIT_GRACE).await,
        }
    }
}

/// Reads messages from a connection. An incomplete last line is dropped.
async fn listen(number: usize, stream: TcpStream, events: UnboundedSender<Event>) {
    let _ = stream.set_nodelay(true);
    let (input, output) = stream.into_split();
    let _ = events.send(Event::Opened(number, write_to(output)));
    let mut input = BufReader::new(input);
    let mut line = String::new();
    while input.read_line(&mut line).await.is_ok() && line.ends_with('\n') {
        let _ = events.send(Event::ConnectionLine(number, std::mem::take(&mut line)));
    }
    let _ = events.send(Event::Closed(number));
}

/// Reads the program's output until it exits.
async fn watch(mut program: Child, output: impl AsyncRead + Unpin, events: UnboundedSender<Event>) {
    let mut output = BufReader::new(output);
    loop {
        match next_line(&mut output, &mut Vec::new()).await {
            Ok(line) if line.is_empty() => break,
            Ok(line) => drop(events.send(Event::ProgramLine(line.trim_end().to_owned()))),
            Err(error) => drop(events.send(Event::ProgramLine(format!("({error})")))),
        }
    }
    let _ = events.send(Event::Ended(program.wait().await));
}

/// Copies the program's standard error to the node's log, and keeps the lines that may explain its end.
async fn last_lines(errors: impl AsyncRead + Unpin) -> Vec<u8> {
    let (mut errors, mut last) = (BufReader::new(errors), VecDeque::new());
    loop {
        let line = next_line(&mut errors, &mut Vec::new()).await.unwrap_or_else(|error| format!("({error})"));
        if line.is_empty() {
            break;
        }
        eprintln!("{}", line.trim_end());
        last.extend(line.trim_end().as_bytes());
        last.push_back(b'\n');
        last.drain(..last.len().saturating_sub(error_line::OUTPUT_MAX));
    }
    last.into()
}

async fn how_it_ended(status: std::io::Result<ExitStatus>, last_lines: JoinHandle<Vec<u8>>) -> anyhow::Error {
    let how = status.map_or_else(|error| error.to_string(), |status| status.to_string());
    let last = timeout(EXIT_GRACE, last_lines).await.ok().and_then(Result::ok).unwrap_or_default();
    match error_line::of_output(&last) {
        None => anyhow!("the program ended ({how}) and wrote nothing to standard error"),
        Some(explanation) => anyhow!("the program ended ({how}): {explanation}"),
    }
}
