//! The transport of segments between simulated sockets.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::Shutdown;

use nix::errno::Errno;
use nix::libc;
use nix::sys::epoll::{EpollEvent, EpollFlags};
use squall_faults::simulated::{Fate, Route};
use squall_node::cluster::local::TCP_RTO_MAX_MS;

use super::{CONTROLLER, Event, Network, Segment, SendContext, Socket, SocketId, Stage};
use crate::chance::{self, mix};
use crate::sys;

/// The shortest time that a segment takes between two hosts, and within the controller's.
const LATENCY_NS: u64 = 50_000;
const LOOPBACK_NS: u64 = 10_000;

/// The interval at which a SYN is offered to a listener that ignores it.
const DEAF_EVERY_NS: u64 = 10_000_000;
/// The first retransmission time-out, as in Linux. It doubles up to [`TCP_RTO_MAX_MS`].
const RTO_NS: u64 = 200_000_000;

/// How long the end that closed a connection first keeps its port, as in Linux.
const TIME_WAIT_NS: u64 = 60_000_000_000;

/// The number of writes after which the network reads a socket, although the writer's turn goes on. The buffer of a
/// Unix socket holds only a few hundred writes, however small.
const UNREAD_WRITES_MAX: u32 = 64;

impl Network {
    pub(crate) fn next_event_ns(&self) -> Option<u64> {
        self.events.first_key_value().map(|((at_ns, _), _)| *at_ns)
    }

    pub(crate) fn perform_next_event(&mut self, around: &mut SendContext<'_>) {
        match self.events.pop_first() {
            Some((_, Event::Arrival(sender, segment))) => self.receive(sender, segment, around),
            Some((_, Event::Retransmission(id))) => {
                self.sockets[id].sending.is_waiting = false;
                self.transmit(id, around);
            }
            None => {}
        }
    }

    /// Handles the events that epoll has reported for a socket.
    pub(crate) fn serve(&mut self, id: SocketId, events: EpollFlags, around: &mut SendContext<'_>) {
        self.flush(id);
        self.sockets[id].sending.unread_writes = 0;
        while let Some(segment) = self.read(id, around.now_ns) {
            // A short read has emptied the socket. If the end of the stream follows, epoll reports it again.
            let is_short = matches!(&segment, Segment::Data(data) if data.len() < self.buffer.len());
            self.send(id, segment, around);
            if is_short && events == EpollFlags::EPOLLIN {
                break;
            }
        }
        let socket = &self.sockets[id];
        let has_hung_up = events.contains(EpollFlags::EPOLLHUP) && !socket.sends();
        // A listener has an event only when the program has closed it or shut it down.
        if has_hung_up || matches!(socket.stage, Stage::Listening(_)) {
            self.close(id);
        }
        self.update_interest(id);
    }

    /// Handles a socket's events without waiting for the end of the turn.
    pub(super) fn serve_now(&mut self, id: SocketId, around: &mut SendContext<'_>) {
        let socket = &self.sockets[id];
        let Some(end) = &socket.end else { return };
        let events = EpollFlags::from_bits_retain(sys::poll(end, libc::POLLRDHUP).into());
        if socket.stage == Stage::Connected || !events.is_empty() {
            self.serve(id, events, around);
        }
    }

    /// Notes that the running thread is about to write to a socket, or to shut it down.
    pub(crate) fn note_write(&mut self, id: SocketId) {
        self.sockets[id].sending.unread_writes += 1;
        self.written = Some(id);
    }

    /// Sends the bytes of the last write before the end of the turn, if the writer could notice the delay.
    pub(crate) fn follow_write(&mut self, around: &mut SendContext<'_>) {
        let Some(id) = self.written.take() else { return };
        if self.is_immediate(id) || self.sockets[id].sending.unread_writes >= UNREAD_WRITES_MAX {
            self.serve_now(id, around);
        }
    }

    /// Whether a socket's segments arrive at once. Within a node they do, as Linux delivers them during the call that
    /// sends them. The controller's threads wake without a delay, so its segments take time instead.
    fn is_immediate(&self, id: SocketId) -> bool {
        self.sockets[id].host != CONTROLLER && self.sockets[id].is_local(&self.wiring)
    }

    /// The next segment that the program has written, if the window has room for it.
    fn read(&mut self, id: SocketId, now_ns: u64) -> Option<Segment> {
        let socket = &mut self.sockets[id];
        let (resets, is_full) = (socket.resets_on_close(), socket.is_window_full());
        let Socket { end: Some(end), stage: Stage::Connected, sending, .. } = socket else { return None };
        if sending.is_over || is_full {
            return None;
        }
        let last = match end.read(&mut self.buffer) {
            // A hang-up tells `close` from `shutdown`.
            Ok(0) if resets && sys::poll(end, 0) != 0 => Segment::Reset,
            Ok(0) => Segment::Fin,
            Ok(length) => {
                sending.outstanding += length;
                return Some(Segment::Data(self.buffer[..length].to_vec()));
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => return None,
            // The program has closed the socket with data unread.
            Err(_) => Segment::Reset,
        };
        sending.is_over = true;
        if matches!(last, Segment::Fin) && !socket.has_received_fin {
            socket.keeps_port_until_ns = now_ns + TIME_WAIT_NS;
        }
        Some(last)
    }

    /// Delivers as much of the received data as fits into the buffer of the program's socket.
    pub(super) fn flush(&mut self, id: SocketId) {
        let socket = &mut self.sockets[id];
        let Some(end) = &mut socket.end else { return };
        let before = socket.inbox.len();
        while !socket.inbox.is_empty() {
            match end.write(socket.inbox.as_slices().0) {
                Ok(written) => drop(socket.inbox.drain(..written)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(_) => socket.inbox.clear(),
            }
        }
        if socket.has_received_fin && socket.inbox.is_empty() {
            let _ = end.shutdown(Shutdown::Write);
        }
        let delivered = before - socket.inbox.len();
        if let Some(peer) = socket.peer.filter(|_| delivered > 0) {
            self.sockets[peer].sending.outstanding -= delivered;
            self.update_interest(peer);
        }
        self.update_interest(id);
    }

    pub(super) fn update_interest(&mut self, id: SocketId) {
        let socket = &mut self.sockets[id];
        let Some(end) = &socket.end else { return };
        let sends = socket.sends();
        let is_full = sends && socket.is_window_full();
        let mut events = EpollFlags::empty();
        events.set(EpollFlags::EPOLLIN, sends && !is_full);
        events.set(EpollFlags::EPOLLOUT, !socket.inbox.is_empty());
        events.set(EpollFlags::EPOLLRDHUP, matches!(socket.stage, Stage::Listening(_)));
        // Epoll reports a hang-up even if not asked to. Unregister while the window is full, so that the hang-up is not
        // handled before the data that precedes it.
        let wanted = (!is_full || !events.is_empty()).then_some(events);
        let mut event = EpollEvent::new(events, id as u64);
        let changed = match (std::mem::replace(&mut socket.interest, wanted), wanted) {
            (before, _) if before == wanted => Ok(()),
            (None, _) => self.epoll.add(end, event),
            (_, None) => self.epoll.delete(end),
            _ => self.epoll.modify(end, &mut event),
        };
        changed.expect("the end of a socket can be watched");
    }

    fn close(&mut self, id: SocketId) {
        let socket = &mut self.sockets[id];
        (socket.end, socket.interest, socket.inbox) = (None, None, VecDeque::new());
        match std::mem::replace(&mut socket.stage, Stage::Closed) {
            Stage::Connecting(_) => socket.sending.queue.clear(),
            Stage::Listening(waiting) => {
                self.listeners.retain(|&listener| listener != id);
                for unaccepted in waiting {
                    self.reset_both_ends(unaccepted);
                }
            }
            Stage::New | Stage::Connected | Stage::Closed => {}
        }
    }

    fn reset(&mut self, id: SocketId) {
        let socket = &mut self.sockets[id];
        socket.keeps_port_until_ns = 0;
        socket.error = Some(match socket.stage {
            Stage::Connecting(_) => Errno::ECONNREFUSED,
            _ if socket.has_received_fin => Errno::EPIPE,
            Stage::Closed => return socket.sending.queue.clear(),
            _ => Errno::ECONNRESET,
        });
        socket.sending.queue.clear();
        self.close(id);
    }

    pub(super) fn reset_both_ends(&mut self, id: SocketId) {
        self.sockets[id].peer.into_iter().chain([id]).for_each(|end| self.reset(end));
    }

    pub(super) fn send(&mut self, id: SocketId, segment: Segment, around: &mut SendContext<'_>) {
        if self.is_immediate(id) {
            return self.receive(id, segment, around);
        }
        self.sockets[id].sending.queue.push_back(segment);
        self.transmit(id, around);
    }

    /// Sends the queued segments of a socket, until one of them or its acknowledgement is lost.
    fn transmit(&mut self, id: SocketId, around: &mut SendContext<'_>) {
        let socket = &self.sockets[id];
        let Some(route) = socket.route() else { return };
        let (key, is_local) = (socket.key, socket.is_local(&self.wiring));
        loop {
            let sending = &mut self.sockets[id].sending;
            let Some(next) = sending.queue.front().filter(|_| !sending.is_waiting) else { return };
            let bytes = if let Segment::Data(data) = next { data.len() } else { 0 };
            // Without the acknowledgement of an earlier segment, only that segment is sent again.
            let is_stalled = sending.timeout_ns > 0 && !around.faults.acknowledges(route);
            let fate = if is_stalled {
                Fate::Lost
            } else {
                around.faults.fate(&self.wiring, around.now_ns, route, bytes)
            };
            match fate {
                Fate::Refused => return self.reset(id),
                Fate::Lost => {}
                Fate::Arrives { delay_ns } => {
                    sending.count += 1;
                    let least_ns = if is_local { LOOPBACK_NS } else { LATENCY_NS };
                    let takes_ns =
                        chance::delay_ns(mix(key ^ around.salt, sending.count), least_ns) + delay_ns;
                    sending.last_arrival_ns = sending.last_arrival_ns.max(around.now_ns + takes_ns);
                    let (at_ns, segment) = (sending.last_arrival_ns, sending.queue.pop_front());
                    self.schedule(at_ns, Event::Arrival(id, segment.expect("the queue is not empty")));
                    if around.faults.acknowledges(route) {
                        self.sockets[id].sending.timeout_ns = 0;
                        continue;
                    }
                }
            }
            let sending = &mut self.sockets[id].sending;
            sending.timeout_ns =
                (2 * sending.timeout_ns).clamp(RTO_NS, u64::from(TCP_RTO_MAX_MS) * 1_000_000);
            sending.is_waiting = true;
            let at_ns = around.now_ns + sending.timeout_ns;
            self.schedule(at_ns, Event::Retransmission(id));
        }
    }

    fn schedule(&mut self, at_ns: u64, event: Event) {
        self.serial += 1;
        self.events.insert((at_ns, self.serial), event);
    }

    fn receive(&mut self, sender: SocketId, segment: Segment, around: &mut SendContext<'_>) {
        let Some(route) = self.sockets[sender].route() else { return };
        let word = match segment {
            Segment::Syn => "SYN",
            Segment::SynAck => "SYN-ACK",
            Segment::Data(_) => "data",
            Segment::Fin => "FIN",
            Segment::Reset => "RST",
        };
        around.steps.add(around.now_ns, format_args!("{} > {}: {word}", route.from, route.to));
        let Some(id) = self.sockets[sender].peer else { return self.answer_syn(sender, route, around) };
        let socket = &mut self.sockets[id];
        match (segment, &socket.stage) {
            (Segment::Reset, _) => self.reset(id),
            (Segment::Data(_) | Segment::SynAck, Stage::Closed) => {
                socket.keeps_port_until_ns = 0;
                self.send(id, Segment::Reset, around);
            }
            (Segment::SynAck, &Stage::Connecting(filled)) => {
                if let Some(end) = &socket.end {
                    let _ = std::io::copy(&mut end.take(filled as u64), &mut std::io::sink());
                }
                socket.stage = Stage::Connected;
            }
            (Segment::Data(data), _) => socket.inbox.extend(data),
            (Segment::Fin, _) => socket.has_received_fin = true,
            (Segment::Syn | Segment::SynAck, _) => {}
        }
        self.flush(id);
    }

    fn answer_syn(&mut self, client: SocketId, route: Route, around: &mut SendContext<'_>) {
        let Some(host) = self.sockets[client].host.find(&self.wiring, route.to.ip()) else { return };
        let serves = |id: &SocketId| self.sockets[*id].host == host && self.sockets[*id].covers(route.to);
        let mut listeners = Vec::from_iter(self.listeners.iter().copied().filter(serves));
        if self.is_immediate(client) {
            // The program may have closed a listener during this turn.
            listeners.iter().for_each(|&listener| self.serve_now(listener, around));
            listeners.retain(|listener| self.listeners.contains(listener));
        }
        let listener = listeners.get(self.sockets[client].key as usize % listeners.len().max(1)).copied();
        if listener.is_some_and(|listener| self.sockets[listener].is_deaf) {
            return self.schedule(around.now_ns + DEAF_EVERY_NS, Event::Arrival(client, Segment::Syn));
        }
        let is_ipv6 = listener.is_some_and(|listener| self.sockets[listener].is_ipv6);
        let id = self.create(host, !self.sockets[client].key, is_ipv6);
        self.sockets[client].peer = Some(id);
        let options = listener.map(|listener| self.sockets[listener].options.clone());
        let socket = &mut self.sockets[id];
        socket.options = options.unwrap_or_default();
        (socket.local, socket.remote, socket.peer) = (Some(route.to), Some(route.from), Some(client));
        socket.stage = if listener.is_some() { Stage::Connected } else { Stage::Closed };
        let Some(listener) = listener else { return self.send(id, Segment::Reset, around) };
        if let Stage::Listening(waiting) = &mut self.sockets[listener].stage {
            waiting.push_back(id);
        }
        self.announce(listener);
        self.send(id, Segment::SynAck, around);
    }

    /// Makes a listener readable if a connection waits to be accepted.
    pub(crate) fn announce(&mut self, listener: SocketId) {
        if let Socket { stage: Stage::Listening(waiting), end: Some(end), .. } = &mut self.sockets[listener]
            && !waiting.is_empty()
        {
            // Ignore the error: if the buffer is full, the listener is already readable.
            let _ = end.write(&[0]);
        }
    }
}
