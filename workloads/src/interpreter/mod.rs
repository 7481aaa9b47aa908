//! The interpreter: asks the generator for operations, hands them to workers, and puts completions into the stream.
//!
//! There is one scheduler, and one task per worker with a queue of capacity one. Completions are processed before new
//! operations are requested: an operation left waiting in a queue would appear concurrent with more operations than it
//! really was, and false concurrency hides anomalies. Jepsen's interpreter does the same.
//!
//! A process is one client at one node. When a process ends, its thread continues as the next process, at the next node
//! ([`client_node`](squall_base::client_node)), so that clients move away from a node that does not answer.

mod event;
mod worker;

use std::collections::BTreeSet;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore as _, SeedableRng as _};
use squall_base::client_node;
use squall_checkers::{Op, Process, Type};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

pub use self::event::{All, Event, Sink};
use self::worker::{Clients, Done, Worker};
use crate::generator::Threads;
use crate::{Client, Context, Generator, Next, Node};

/// The interval between the ticks that sinks receive even while the run is idle.
const TICK: Duration = Duration::from_millis(100);

/// After a stop, how long in-flight operations may still take once all faults are healed.
const LAST_OPS_MAX: Duration = Duration::from_secs(1);

/// Says whether the clients' node at a position is a member of the cluster now.
pub type IsMember = Box<dyn Fn(usize) -> bool + Send + Sync>;

/// A time of a deterministic run's history from which another seed decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Branch {
    pub at: Duration,
    pub seed: u64,
}

/// The workers, processes and clock of a run. It runs one generator per phase, one after the other.
pub struct Interpreter {
    start: Instant,
    rng: ChaCha8Rng,
    /// The branches of a deterministic run that are still ahead.
    branches: Vec<Branch>,
    stop: watch::Receiver<bool>,
    healed: Option<watch::Receiver<bool>>,
    /// Signals that the generator may have an operation before the time that it has named.
    news: watch::Receiver<()>,
    /// The time at which a stopped run gives up on in-flight operations.
    abandon_at: Option<Instant>,
    threads: Threads,
    free: Threads,
    /// The current process id of each client worker.
    processes: Vec<u32>,
    /// Number of nodes.
    nodes: u32,
    /// Whether a thread's next process talks to the same node again.
    sticky: bool,
    is_member: IsMember,
    /// Whether a client that works may be replaced.
    may_reconnect: bool,
    /// The threads that have avoided the node with which they began, because it was no member.
    displaced: BTreeSet<usize>,
    next_index: usize,
    /// Queues of the workers, by thread.
    queues: Vec<Option<mpsc::Sender<Op>>>,
    done: mpsc::Receiver<Done>,
    /// Events that have no invocation, such as crashes.
    observed: Option<mpsc::UnboundedReceiver<Op>>,
    /// Dropping the set ends the workers.
    _workers: JoinSet<()>,
}

/// The clients and the nemesis that perform the operations.
pub struct Crew {
    /// The number of client workers.
    pub concurrency: usize,
    /// The prototype from which every client is opened.
    pub client: Arc<dyn Client>,
    /// The nodes, assigned to the clients round-robin.
    pub nodes: Vec<Node>,
    /// The client that performs the nemesis' operations, if there is a nemesis.
    pub nemesis: Option<Box<dyn Client>>,
}

impl Interpreter {
    /// Starts the workers. When `stop` turns true the run ends early: no more operations are taken from the generator.
    pub fn new(crew: Crew, start: Instant, seed: u64, stop: watch::Receiver<bool>) -> Result<Interpreter> {
        let concurrency = crew.concurrency;
        ensure!(
            (1..=Threads::CLIENTS_MAX).contains(&concurrency),
            "concurrency must be 1 to {}, not {concurrency}",
            Threads::CLIENTS_MAX
        );
        ensure!(!crew.nodes.is_empty(), "clients need at least one node");
        let (done_sender, done) = mpsc::channel(concurrency + 1);
        let mut workers = JoinSet::new();
        let mut queues = Vec::with_capacity(concurrency + 1);
        let mut threads = Threads::all(concurrency);
        match crew.nemesis {
            Some(nemesis) => {
                let (queue, worker) = Worker::new(Threads::NEMESIS, &done_sender);
                workers.spawn(worker.serve_nemesis(nemesis));
                queues.push(Some(queue));
            }
            None => {
                threads.remove(Threads::NEMESIS);
                queues.push(None);
            }
        }
        let nodes = crew.nodes.len() as u32;
        let clients =
            Clients { prototype: crew.client, nodes: crew.nodes.into(), concurrency: concurrency as u32 };
        for index in 0..concurrency {
            let (queue, worker) = Worker::new(index + 1, &done_sender);
            workers.spawn(worker.serve_client(clients.clone()));
            queues.push(Some(queue));
        }
        Ok(Interpreter {
            start,
            rng: ChaCha8Rng::seed_from_u64(seed),
            branches: Vec::new(),
            stop,
            healed: None,
            news: watch::channel(()).1,
            abandon_at: None,
            threads,
            free: threads,
            processes: (0..concurrency as u32).collect(),
            nodes,
            sticky: false,
            is_member: Box::new(|_| true),
            may_reconnect: false,
            displaced: BTreeSet::new(),
            next_index: 0,
            queues,
            done,
            observed: None,
            _workers: workers,
        })
    }

    /// Keeps each thread at its node: the thread's next process uses the same node, and a failure to reach the node
    /// does not end the process.
    pub fn sticky(self) -> Interpreter {
        Interpreter { sticky: true, ..self }
    }

    /// Makes the clients follow the members among their nodes: they skip a node that is none and, if they
    /// `may_reconnect`, return when it has joined.
    pub fn following(self, is_member: IsMember, may_reconnect: bool) -> Interpreter {
        let mut this = Interpreter { is_member, may_reconnect, ..self };
        for thread in 1..=this.processes.len() {
            this.advance(thread, 0).expect("the first process ids are small");
        }
        this
    }

    /// After a stop, starts the one-second grace period for in-flight operations only when `healed` turns true. By
    /// default it starts at the stop.
    pub fn healed(self, healed: watch::Receiver<bool>) -> Interpreter {
        Interpreter { healed: Some(healed), ..self }
    }

    /// Chooses the operations with another seed from the time of each branch on.
    pub fn branching(self, branches: &[Branch]) -> Interpreter {
        Interpreter { branches: branches.to_vec(), ..self }
    }

    /// Also asks the generator after each of these signals.
    pub fn woken_by(self, news: watch::Receiver<()>) -> Interpreter {
        Interpreter { news, ..self }
    }

    /// Also records these events, which no generator sees.
    pub fn observing(self, events: mpsc::UnboundedReceiver<Op>) -> Interpreter {
        Interpreter { observed: Some(events), ..self }
    }

    /// Records the observed events that have arrived.
    pub fn record_observed(&mut self, sink: &mut dyn Sink) {
        while let Some(event) = self.observed.as_mut().and_then(|events| events.try_recv().ok()) {
            self.record(&mut event.at(self.now_ns()), sink);
        }
    }

    /// Sends every thread back to the node that it began with and keeps it there, so that final reads reach every node.
    ///
    /// # Errors
    /// If the process ids run out.
    pub fn return_to_nodes(&mut self) -> Result<()> {
        self.sticky = true;
        for thread in self.free.and(&Threads::clients()).iter() {
            self.return_to_node(thread)?;
        }
        Ok(())
    }

    fn return_to_node(&mut self, thread: usize) -> Result<()> {
        let generation = self.processes[thread - 1] / self.processes.len() as u32;
        self.displaced.remove(&thread);
        self.advance(thread, generation.next_multiple_of(self.nodes) - generation)
    }

    /// Whether the node of a process is a member of the cluster.
    fn has_member(&self, process: u32) -> bool {
        let at = client_node(process, self.processes.len() as u32, self.nodes as usize);
        (self.is_member)(at)
    }

    /// Gives every thread a new process at the same node, and so a new connection: an old connection may lead to a
    /// server whose role has since changed.
    ///
    /// # Errors
    /// If the process ids run out.
    pub fn renew_clients(&mut self) -> Result<()> {
        let threads: Vec<usize> = self.free.and(&Threads::clients()).iter().collect();
        threads.into_iter().try_for_each(|thread| self.advance(thread, self.nodes))
    }

    /// Runs a generator to its end and waits for all operations to complete. When the run is told to stop, no more
    /// operations are taken from the generator, and operations that do not complete soon stay open, with unknown
    /// outcome.
    pub async fn run(&mut self, generator: &mut dyn Generator, sink: &mut dyn Sink) -> Result<()> {
        let mut tick = tokio::time::interval(TICK);
        loop {
            while let Ok(done) = self.done.try_recv() {
                self.complete(done, generator, sink)?;
            }
            let next = if *self.stop.borrow() {
                Next::Done
            } else {
                generator.next(&mut self.context(self.now_ns()))
            };
            let until = match next {
                Next::Op(op) => {
                    self.begin(op, generator, sink)?;
                    continue;
                }
                Next::Done if self.free == self.threads || self.abandons() => return Ok(()),
                Next::Done => None,
                Next::Pending(None) if self.free == self.threads => {
                    bail!("the generator is stuck: it waits for an event, but no operation is running")
                }
                Next::Pending(until) => until,
            };
            let until = until.map(|ns| self.start + Duration::from_nanos(ns));
            tokio::select! {
                biased;
                Some(done) = self.done.recv() => self.complete(done, generator, sink)?,
                () = sleep_until(until), if until.is_some() => {}
                Ok(()) = self.stop.changed() => {}
                Ok(()) = self.news.changed() => {}
                _ = tick.tick() => {
                    self.record_observed(sink);
                    sink.event(Event::Tick { time_ns: self.now_ns() });
                }
            }
        }
    }

    /// Nanoseconds since the start of the run.
    pub fn now_ns(&self) -> u64 {
        self.start.elapsed().as_nanos() as u64
    }

    /// Whether a stopped run should now give up on its in-flight operations.
    fn abandons(&mut self) -> bool {
        let healed = self.healed.as_ref().is_none_or(|healed| *healed.borrow());
        if !*self.stop.borrow() || !healed {
            return false;
        }
        Instant::now() >= *self.abandon_at.get_or_insert_with(|| Instant::now() + LAST_OPS_MAX)
    }

    /// Moves the random stream on at each branch that is due.
    fn take_branches(&mut self, now: Duration) {
        for branch in self.branches.extract_if(.., |branch| branch.at <= now) {
            // Generators with random sources of their own follow a change of the stream.
            let stream = self.rng.next_u64() ^ branch.seed;
            self.rng.set_stream(stream);
        }
    }

    fn context(&mut self, time_ns: u64) -> Context<'_> {
        if !self.branches.is_empty() {
            self.take_branches(Duration::from_nanos(time_ns));
        }
        Context {
            time_ns,
            threads: self.threads,
            free: self.free,
            processes: &self.processes,
            rng: &mut self.rng,
        }
    }

    /// Records an invocation and hands it to its worker.
    fn begin(&mut self, mut op: Op, generator: &mut dyn Generator, sink: &mut dyn Sink) -> Result<()> {
        op.time_ns = self.now_ns();
        if op.kind == Type::Info {
            self.record(&mut op, sink);
            return Ok(());
        }
        let thread = self.context(op.time_ns).thread(op.process).filter(|&thread| self.free.contains(thread));
        let Some(thread) = thread else {
            bail!("the generator gave an operation to process {}, which is not free: {op}", op.process)
        };
        ensure!(op.kind == Type::Invoke, "the generator gave a completion instead of an invocation: {op}");
        self.free.remove(thread);
        self.record(&mut op, sink);
        generator.update(&mut self.context(op.time_ns), &op);
        let queue = self.queues[thread].as_ref().expect("a thread of the context has a worker");
        queue.try_send(op).map_err(|_| anyhow::anyhow!("worker {thread} is gone"))
    }

    /// Records a completion and frees its thread. An `info` ends the process, and so does the loss of its node.
    fn complete(&mut self, done: Done, generator: &mut dyn Generator, sink: &mut dyn Sink) -> Result<()> {
        let Done { thread, mut op, lost_node } = done;
        op.time_ns = self.now_ns();
        self.free.insert(thread);
        self.record(&mut op, sink);
        generator.update(&mut self.context(op.time_ns), &op);
        match op.process {
            Process::Client(_) if op.kind == Type::Info || lost_node && !self.sticky => {
                self.advance(thread, if self.sticky { self.nodes } else { 1 })
            }
            Process::Client(process) if !self.has_member(process) => self.advance(thread, 0),
            _ if self.may_reconnect
                && self.displaced.contains(&thread)
                && self.has_member(thread as u32 - 1) =>
            {
                self.return_to_node(thread)
            }
            _ => Ok(()),
        }
    }

    /// Advances a thread's process id by `generations` times the number of client threads, so that ids stay unique.
    /// It advances further if that leads to a node that is no member.
    fn advance(&mut self, thread: usize, generations: u32) -> Result<()> {
        let process = self.processes[thread - 1];
        let threads = self.processes.len() as u32;
        let candidates = (generations..generations + self.nodes)
            .filter_map(|generations| process.checked_add(generations.checked_mul(threads)?));
        let next = candidates.clone().find(|&next| self.has_member(next)).or_else(|| candidates.min());
        self.processes[thread - 1] = next.ok_or_else(|| anyhow::anyhow!("process ids ran out"))?;
        if !self.has_member(thread as u32 - 1) {
            self.displaced.insert(thread);
        }
        Ok(())
    }

    fn record(&mut self, op: &mut Op, sink: &mut dyn Sink) {
        op.index = self.next_index;
        self.next_index += 1;
        sink.event(Event::Op(op));
    }
}

async fn sleep_until(until: Option<Instant>) {
    if let Some(until) = until {
        tokio::time::sleep_until(until.into()).await;
    }
}
