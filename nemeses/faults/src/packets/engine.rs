//! Delays packets in user space: a thread reads a netfilter queue and accepts each packet when it is due.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use squall_history::parallel::Locked;

use super::backlog::{Backlog, Decision};
use super::copies::Copies;
use super::counts::BySender;
use super::packet::Packet;
use super::queue::{Queue, QueuedPacket};
use super::{Flow, Scope};

/// How long the thread may sleep before it looks for changed flows or a request to stop.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The thread and its queue. Dropping the engine releases all held packets immediately.
pub(super) struct Engine {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<io::Result<()>>>,
}

struct Shared {
    stop: AtomicBool,
    /// The delayed packets, each with a flag that says whether it was corrupted.
    backlog: Mutex<Backlog<(QueuedPacket, bool)>>,
}

impl Engine {
    /// Serves the queue of this number in the network namespace of the caller. All packets pass until flows are set.
    pub(super) fn start(number: u16) -> Result<Engine> {
        let queue = Queue::open(number).with_context(|| format!("netfilter queue {number}"))?;
        let shared = Arc::new(Shared { stop: AtomicBool::new(false), backlog: Mutex::new(Backlog::new()) });
        let copies = Copies::open().context("opening raw sockets")?;
        let server = Server { queue, shared: shared.clone(), copies };
        let thread = thread::Builder::new().name("packets".into()).spawn(move || server.serve())?;
        Ok(Engine { shared, thread: Some(thread) })
    }

    /// See [`Backlog::set`].
    pub(super) fn set(&self, flows: &[Flow], seed: u64) -> BySender {
        self.shared.backlog.locked().set(flows, seed)
    }

    /// See [`Backlog::set_scope`].
    pub(super) fn set_scope(&self, scope: &Scope) {
        self.shared.backlog.locked().set_scope(scope);
    }

    /// The packet counters of each sender.
    pub(super) fn counts(&self) -> BySender {
        self.shared.backlog.locked().counts()
    }

    /// Whether the thread is still running.
    pub(super) fn is_alive(&self) -> bool {
        self.thread.as_ref().is_some_and(|thread| !thread.is_finished())
    }

    /// Releases all held packets and stops the thread.
    pub(super) fn stop(mut self) -> Result<BySender> {
        self.shared.stop.store(true, Ordering::Release);
        match self.thread.take().map(JoinHandle::join) {
            Some(Ok(ended)) => ended.context("the packet engine failed")?,
            Some(Err(_)) => anyhow::bail!("the packet engine panicked"),
            None => {}
        }
        Ok(self.counts())
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Release);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// The state of the thread.
struct Server {
    queue: Queue,
    shared: Arc<Shared>,
    copies: Copies,
}

impl Server {
    fn serve(mut self) -> io::Result<()> {
        let shared = self.shared.clone();
        while !shared.stop.load(Ordering::Acquire) {
            self.receive()?;
            let next = shared.backlog.locked().next_due();
            self.queue.wait(next.map_or(POLL_INTERVAL, |due| {
                due.saturating_duration_since(Instant::now()).min(POLL_INTERVAL)
            }))?;
        }
        self.receive()?;
        while let Some((caught, corrupted)) = shared.backlog.locked().release() {
            self.queue.accept(&caught, corrupted)?;
        }
        Ok(())
    }

    /// Processes the packets that have arrived. Releases due packets between reads, so that they do not wait longer.
    fn receive(&mut self) -> io::Result<()> {
        let shared = self.shared.clone();
        loop {
            let caught = self.queue.next()?;
            let mut backlog = shared.backlog.locked();
            while let Some((due, corrupted)) = backlog.release_due(Instant::now()) {
                self.queue.accept(&due, corrupted)?;
            }
            match caught {
                Some(caught) => self.decide(caught, &mut backlog)?,
                None => return Ok(()),
            }
        }
    }

    fn decide(
        &mut self,
        mut caught: QueuedPacket,
        backlog: &mut Backlog<(QueuedPacket, bool)>,
    ) -> io::Result<()> {
        let Some(Packet { source, header, .. }) = Packet::parse(&caught.payload) else {
            return self.queue.accept(&caught, false);
        };
        let Decision::Arrives { corrupted, twice, delay } =
            backlog.decide(source, &mut caught.payload, header)
        else {
            return self.queue.drop_it(&caught);
        };
        if twice && self.copies.send(&caught.payload).is_ok() {
            backlog.count_copy(source);
        }
        let Some(delay) = delay else { return self.queue.accept(&caught, corrupted) };
        if !corrupted {
            // The kernel still has the packet, so our copy is not needed.
            caught.payload = Vec::new();
        }
        backlog.hold((caught, corrupted), delay);
        Ok(())
    }
}
