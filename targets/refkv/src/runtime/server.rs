//! The runtime: drives the pure node of any design over real sockets, a real disk and a real clock.
//!
//! One task owns the node. It processes all waiting inputs, takes the node's output once, writes and fsyncs the
//! records, and only then sends messages and answers. So one fsync covers all inputs that arrived during the previous
//! one (group commit).

use crate::catalog::{BugKind, Bugs};
use crate::designs::Disk;
use crate::protocol::{Answer, Input, Members, Now, Output, Protocol, Record, Setup};
use crate::runtime::args::Options;
use crate::runtime::event::Event;
use crate::runtime::event_log::EventLog;
use crate::runtime::http::{self, Api};
use crate::runtime::metrics::View;
use crate::runtime::peer::{Hello, Links, read_frames};
use crate::runtime::since_1970;
use crate::runtime::wal::{Wal, replace};
use crate::scale;
use anyhow::{Context, Result};
use std::collections::HashMap;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, lookup_host};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{LocalSet, spawn_local};

const TICK: Duration = Duration::from_millis(10);
const QUEUE_EVENTS_MAX: usize = 16_384;
const BATCH_EVENTS_MAX: usize = 1024;
/// Under the bug `ack-before-fsync`: how long records stay in memory, as in a write-back cache.
const LAZY_WRITE: Duration = Duration::from_millis(500);

/// Runs one node until it is stopped or its disk fails.
///
/// # Errors
///
/// Fails if the arguments are invalid, an address cannot be bound, the log cannot be recovered, or the disk fails.
pub fn run(options: Options) -> Result<()> {
    let cluster = options.cluster()?;
    let bugs = options.bug_set()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, serve(options, cluster, bugs))
}

async fn serve(options: Options, cluster: Members, bugs: Bugs) -> Result<()> {
    let args = &options;
    let own_addr = cluster.get(&args.id).cloned();
    let peers = bind(own_addr.as_deref(), None, args.peer_port).await?;
    let clients = bind(own_addr.as_deref(), Some(args.client_port), args.client_port).await?;
    let mut disk = Disk::new(&args.design);
    let mut wal = Wal::recover_as(options.format, &args.data, bugs, &mut |json| disk.replay(json))?;
    wal.push(disk.compact().as_slice())?;
    let boot = next_boot(&args.data)?;
    eprintln!(
        "refkv {}: design {}, peers at {}, clients at {}, data in {}{}",
        args.id,
        args.design,
        peers.local_addr()?,
        clients.local_addr()?,
        args.data.display(),
        args.bugs.iter().map(|bug| format!(", bug {bug}")).collect::<String>(),
    );
    let (events, inbox) = mpsc::channel(QUEUE_EVENTS_MAX);
    let hello = Hello { id: args.id.clone(), addr: own_addr };
    let (driver, view) = Driver::new(&options, cluster, bugs, hello, wal, disk, boot);
    spawn_local(accept_peers(peers, events.clone()));
    let api = Api { events, view, peer_port: args.peer_port, after: None };
    tokio::select! {
        end = driver.run(inbox) => end,
        end = axum::serve(clients, http::router(api)) => Ok(end?),
    }
}

/// Returns a boot number far above that of every earlier start, even if the clock has been set back since.
fn next_boot(data: &Path) -> Result<u64> {
    const BETWEEN: u64 = 1 << 21;
    let path = data.join("boot");
    let last = fs::read_to_string(&path).ok().and_then(|text| text.trim().parse::<u64>().ok());
    let now = since_1970().as_nanos() as u64;
    let boot = last.map_or(now, |last| now.max(last + BETWEEN));
    replace(&path, boot.to_string().as_bytes())
        .with_context(|| format!("cannot write {}", path.display()))?;
    Ok(boot)
}

/// Listens on loopback if `own_addr` is a loopback address, and on every interface otherwise. The port is `port` if
/// given, else the port of `own_addr`, else `default_port`.
async fn bind(own_addr: Option<&str>, port: Option<u16>, default_port: u16) -> Result<TcpListener> {
    let resolved = match own_addr {
        Some(addr) => lookup_host(addr).await.with_context(|| format!("cannot resolve {addr}"))?.next(),
        None => None,
    };
    let addr = resolved.unwrap_or_else(|| SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), default_port));
    let ip: IpAddr = match addr.ip() {
        ip if ip.is_loopback() => ip,
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let addr = SocketAddr::new(ip, port.unwrap_or(addr.port()));
    TcpListener::bind(addr).await.with_context(|| format!("cannot listen on {addr}"))
}

async fn accept_peers(listener: TcpListener, events: mpsc::Sender<Event>) {
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // Out of file descriptors, most likely: wait for some to come free.
            tokio::time::sleep(TICK).await;
            continue;
        };
        let events = events.clone();
        spawn_local(async move {
            // A send fails only if the node's task has ended, and then the process is exiting anyway.
            let hello = async |hello| drop(events.send(Event::Hello(hello)).await);
            let message = async |message| events.send(Event::Message(message)).await.or(Ok(()));
            if let Err(error) = read_frames(stream, hello, message).await {
                eprintln!("refkv: a peer's connection broke: {error}");
            }
        });
    }
}

/// The task that owns the node.
struct Driver {
    node: Box<dyn Protocol>,
    wal: Option<Wal>,
    links: Links,
    begin: Instant,
    next_ticket: u64,
    tickets: HashMap<u64, oneshot::Sender<Answer>>,
    view: watch::Sender<View>,
    lazy: bool,
    last_sync: Instant,
    log: EventLog,
    /// The size of the cluster at the start.
    nodes: usize,
}

impl Driver {
    fn new(
        args: &Options,
        cluster: Members,
        bugs: Bugs,
        hello: Hello,
        wal: Wal,
        disk: Disk,
        boot: u64,
    ) -> (Driver, watch::Receiver<View>) {
        let nodes = cluster.len();
        let slowdown = u64::from(scale::slowdown(nodes));
        let mut links = if scale::is_large(nodes) { Links::on_demand(hello) } else { Links::new(hello) };
        for (id, addr) in &cluster {
            links.learn(id, addr);
        }
        let setup = Setup {
            id: args.id.clone(),
            members: if args.join { Members::new() } else { cluster },
            election_timeout_ms: args.election_timeout_ms.saturating_mul(slowdown),
            heartbeat_ms: args.heartbeat_ms.saturating_mul(slowdown),
            snapshot_every: args.snapshot_every,
            request_timeout_ms: args.request_timeout_ms,
            seed: own_seed(args.seed.unwrap_or(boot ^ u64::from(std::process::id())), &args.id),
            boot,
            replicas: args.replicas as usize,
            places: args.places as usize,
            lease_drift_ppm: args.lease_drift_ppm,
            bugs,
        };
        let begin = Instant::now();
        let node = disk.start(setup);
        let status = node.status();
        let (view, watcher) =
            watch::channel(View { status, wal: wal.stats(), sent: 0, dropped: 0, connects: 0 });
        let lazy = bugs.has(BugKind::AckBeforeFsync);
        let tickets = HashMap::new();
        let driver = Driver {
            node,
            wal: Some(wal),
            links,
            begin,
            next_ticket: 0,
            tickets,
            view,
            lazy,
            last_sync: begin,
            log: EventLog::new(&args.id),
            nodes,
        };
        (driver, watcher)
    }

    async fn run(mut self, mut inbox: mpsc::Receiver<Event>) -> Result<()> {
        let mut ticks = tokio::time::interval(scale::tick(TICK, self.nodes));
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut events = Vec::new();
        loop {
            let has_events = !events.is_empty();
            tokio::select! {
                // A due tick comes first, so that a flood of inputs cannot starve the timers.
                biased;
                _ = ticks.tick() => self.step(Input::Tick),
                () = std::future::ready(()), if has_events => {}
                _ = inbox.recv_many(&mut events, BATCH_EVENTS_MAX) => {}
            }
            for event in events.drain(..) {
                self.take(event);
            }
            let output = self.node.output();
            let pause = scale::pause_after(output.messages.len(), self.nodes);
            self.carry_out(output).await?;
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
                // Collect the waiting events now, so that a due tick shares one output with them.
                events.extend(std::iter::from_fn(|| inbox.try_recv().ok()).take(BATCH_EVENTS_MAX));
            }
        }
    }

    fn step(&mut self, input: Input) {
        let ms = self.begin.elapsed().as_millis() as u64;
        self.node.step(Now { ms, wall_ms: since_1970().as_millis() as u64 }, input);
    }

    fn take(&mut self, event: Event) {
        match event {
            Event::Message(message) => self.step(Input::Message(message)),
            Event::Hello(Hello { id, addr: Some(addr) }) => self.links.learn(&id, &addr),
            Event::Hello(Hello { addr: None, .. }) => {}
            // Skip a request that timed out or whose client is gone: under overload it would delay all others.
            Event::Request(_, answer) if answer.is_closed() => {}
            Event::Request(request, answer) => {
                self.next_ticket += 1;
                self.tickets.insert(self.next_ticket, answer);
                self.step(Input::Request { ticket: self.next_ticket, request });
            }
        }
    }

    /// Writes the records before sending anything, so that the node never reveals state that a crash could undo.
    async fn carry_out(&mut self, output: Output) -> Result<()> {
        let due = self.lazy && self.last_sync.elapsed() >= LAZY_WRITE;
        if !output.records.is_empty() || due {
            let sync = output.sync || due;
            self.write(output.records, sync).await?;
        }
        self.log.write(&output.milestones);
        for (to, message) in output.messages {
            self.links.send_to(&to, message);
        }
        for (ticket, answer) in output.answers {
            if let Some(sender) = self.tickets.remove(&ticket) {
                // A client that has hung up wants no answer.
                let _ = sender.send(answer);
            }
        }
        self.show();
        Ok(())
    }

    async fn write(&mut self, records: Vec<Record>, sync: bool) -> Result<()> {
        let mut wal = self.wal.take().context("the log was lost")?;
        // Write on another thread, so that this one keeps receiving the next batch.
        let (wal, end) = tokio::task::spawn_blocking(move || {
            let end = wal.push(&records).and_then(|()| if sync { wal.sync() } else { Ok(()) });
            (wal, end)
        })
        .await?;
        self.wal = Some(wal);
        if sync {
            self.last_sync = Instant::now();
        }
        end.context("the disk failed; its contents are unknown, so this node stops")
    }

    fn show(&mut self) {
        self.view.send_modify(|view| {
            if self.node.update_status(&mut view.status) {
                view.status.members.iter().for_each(|(id, addr)| self.links.learn(id, addr));
            }
            let links = self.links.stats();
            view.wal = self.wal.as_ref().map(Wal::stats).unwrap_or_default();
            (view.sent, view.dropped, view.connects) =
                (links.sent.get(), links.dropped.get(), links.connects.get());
        });
    }
}

/// The seed of one node. Nodes with equal seeds would time out together and split their votes again and again.
fn own_seed(seed: u64, id: &str) -> u64 {
    id.bytes().fold(seed, |seed, byte| seed.rotate_left(8) ^ u64::from(byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression test: a node whose clock was set back by an hour got a smaller boot number than before its restart,
    /// so its new writes were mistaken for retries of old ones.
    #[test]
    fn a_later_start_has_a_larger_number_whatever_the_clock_says() {
        let data = tempfile::tempdir().unwrap();
        let first = next_boot(data.path()).unwrap();
        let ahead = first + 3_600_000_000_000;
        fs::write(data.path().join("boot"), ahead.to_string()).unwrap();
        assert!(next_boot(data.path()).unwrap() >= ahead + (1 << 21));
    }

    #[test]
    fn nodes_that_share_a_seed_have_time_outs_of_their_own() {
        let seeds = std::collections::BTreeSet::from(["n1", "n2", "n12", "n21"].map(|id| own_seed(1, id)));
        assert_eq!(seeds.len(), 4);
    }
}
