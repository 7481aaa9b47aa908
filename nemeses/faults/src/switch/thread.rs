//! The thread of the switch, and access to its state.

use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::time::TimeSpec;
use nix::unistd::{getpid, getsid};
use squall_node::cluster::local::Port;

use super::forwarding::Forwarding;

/// The number of frames that the thread handles before it yields to a request from the agent.
const BATCH: usize = 64;

/// A running user-space switch. When it is dropped, the kernel's bridge forwards the frames again.
pub(super) struct Running {
    pub(super) ports: Vec<Port>,
    shared: Arc<Shared>,
    /// Whether calls of [`with`](Running::with) leave waiting frames to the thread.
    is_in_batch: AtomicBool,
    /// Writing a byte makes the thread recheck its timers; closing the stream stops the thread.
    wake: UnixStream,
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    state: Mutex<Forwarding>,
    /// Held while waiting for `state`. Otherwise a busy thread would lock `state` again before a waiting request wakes.
    turnstile: Mutex<()>,
}

impl Shared {
    /// Locks the state. `None` if a thread has panicked while holding it.
    fn lock(&self) -> Option<MutexGuard<'_, Forwarding>> {
        let _turn = self.turnstile.lock().ok()?;
        self.state.lock().ok()
    }
}

impl Running {
    /// Starts forwarding between these ports in place of the kernel's bridge. A packet that is sent during the handover
    /// may arrive twice, so runs start the switch before the target.
    pub(super) fn start(ports: Vec<Port>) -> Result<Running> {
        let forwarding = Forwarding::open(ports.clone()).context("opening a packet socket")?;
        let socket = forwarding.ring.as_fd().try_clone_to_owned()?;
        let shared = Arc::new(Shared { state: Mutex::new(forwarding), turnstile: Mutex::new(()) });
        let (wake, woken) = UnixStream::pair()?;
        wake.set_nonblocking(true)?;
        // With scheduler autogroups, the agent's session competes with one session per node, so raise its priority.
        // Only root may do this; without it the switch is just slower on a busy machine.
        if getsid(None) == Ok(getpid()) {
            let _ = std::fs::write("/proc/self/autogroup", "-15");
        }
        let (own, isolated) = (shared.clone(), Isolated::new(ports.clone()).context("isolating the ports")?);
        // The thread inherits this network namespace. It owns `isolated`, so the bridge takes over however it exits.
        let thread = crate::threads::spawn("switch", move || {
            let _isolated = isolated;
            crate::sys::prefer_this_thread();
            if let Err(error) = serve(&own, &socket, &woken) {
                eprintln!("the switch stopped: {error}");
            }
        })?;
        Ok(Running { ports, shared, is_in_batch: AtomicBool::new(false), wake, thread: Some(thread) })
    }

    /// Reads or changes the state. Frames that were sent before the call are handled before `act`.
    pub(super) fn with<T>(&self, act: impl FnOnce(&mut Forwarding) -> T) -> Result<T> {
        const STOPPED: &str = "the switch has stopped: see nodes/switch/agent.log";
        ensure!(self.thread.as_ref().is_some_and(|thread| !thread.is_finished()), STOPPED);
        let mut state = self.shared.lock().context(STOPPED)?;
        if !self.is_in_batch.load(Ordering::Relaxed) {
            let all = state.ring.slots();
            state.work(all);
        }
        let result = act(&mut state);
        // If the stream is full, the thread will wake anyway.
        let _ = (&self.wake).write(&[0]);
        Ok(result)
    }

    /// Handles the waiting frames once, instead of at each call of `with` in `act`. An overloaded switch would have a
    /// full ring to process at every call.
    pub(super) fn batch<T>(&self, act: impl FnOnce() -> Result<T>) -> Result<T> {
        self.with(|_| ())?;
        self.is_in_batch.store(true, Ordering::Relaxed);
        let result = act();
        self.is_in_batch.store(false, Ordering::Relaxed);
        result
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Ok((sent, overflowed)) = self.with(|state| (state.sent, state.overflowed())) {
            eprintln!("the switch sent {sent} frames, and lost {overflowed} to full buffers");
        }
        let _ = self.wake.shutdown(std::net::Shutdown::Both);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Ports between which the bridge does not forward, until this is dropped.
struct Isolated(Vec<Port>);

impl Isolated {
    fn new(ports: Vec<Port>) -> io::Result<Isolated> {
        let isolated = Isolated(ports);
        Port::isolate(&isolated.0, true).map(|()| isolated)
    }
}

impl Drop for Isolated {
    fn drop(&mut self) {
        // Restore each port separately, because the ports of nodes that have exited no longer exist.
        self.0.chunks(1).for_each(|port| drop(Port::isolate(port, false)));
    }
}

fn serve(shared: &Shared, socket: &OwnedFd, mut woken: &UnixStream) -> io::Result<()> {
    loop {
        let due = shared.lock().ok_or_else(|| io::Error::other("a request panicked"))?.work(BATCH);
        let timeout = due.map(|due| TimeSpec::from_duration(due.saturating_duration_since(Instant::now())));
        let mut ends = [socket.as_fd(), woken.as_fd()].map(|end| PollFd::new(end, PollFlags::POLLIN));
        match ppoll(&mut ends, timeout, None) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(errno) => return Err(errno.into()),
        }
        if ends[1].any().unwrap_or(true) && woken.read(&mut [0; 256])? == 0 {
            return Ok(());
        }
    }
}
