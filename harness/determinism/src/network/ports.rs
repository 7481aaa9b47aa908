//! The local addresses of simulated sockets: `bind` and `listen`.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;

use nix::errno::Errno;
use nix::libc;

use super::{Host, Network, SendContext, Socket, SocketId, Stage, wildcard};

const EPHEMERAL_PORTS: std::ops::Range<u32> = 32_768..61_000;

impl Network {
    pub(crate) fn bind(
        &mut self,
        id: SocketId,
        mut address: SocketAddr,
        around: &mut SendContext<'_>,
    ) -> nix::Result<()> {
        let (host, is_chosen) = (self.sockets[id].host, address.port() != 0);
        if self.sockets[id].local.is_some() {
            return Err(Errno::EINVAL);
        }
        if host.find(&self.wiring, address.ip()) != Some(host) {
            return Err(Errno::EADDRNOTAVAIL);
        }
        if !is_chosen {
            address.set_port(self.ephemeral_port(host));
        }
        self.sockets[id].local = Some(address);
        if is_chosen && self.is_in_use(id, around) {
            self.sockets[id].local = None;
            return Err(Errno::EADDRINUSE);
        }
        self.sockets[id].bound = Some(address);
        Ok(())
    }

    /// Whether another socket has the local address of this one, and the two may not share it (socket(7)).
    fn is_in_use(&mut self, id: SocketId, around: &mut SendContext<'_>) -> bool {
        let own = &self.sockets[id];
        let overlaps = |one: &Socket, other: &Socket| other.local.is_some_and(|at| one.covers(at));
        let is_rival =
            |other: &Socket| other.host == own.host && (overlaps(own, other) || overlaps(other, own));
        let rivals =
            Vec::from_iter((0..self.sockets.len()).filter(|&at| at != id && is_rival(&self.sockets[at])));
        rivals.into_iter().any(|rival| {
            // The program may have closed it during this turn.
            self.serve_now(rival, around);
            let (own, other) = (&self.sockets[id], &self.sockets[rival]);
            let both_have = |option| own.has(libc::SOL_SOCKET, option) && other.has(libc::SOL_SOCKET, option);
            let may_share = both_have(libc::SO_REUSEPORT)
                || both_have(libc::SO_REUSEADDR) && !matches!(other.stage, Stage::Listening(_));
            (other.stage != Stage::Closed || other.keeps_port_until_ns > around.now_ns) && !may_share
        })
    }

    /// The addresses at which the sockets of a host listen.
    pub(crate) fn listening(&self, host: Host) -> Vec<SocketAddr> {
        let listeners = self.listeners.iter().map(|&id| &self.sockets[id]);
        let open = listeners.filter(|it| it.host == host && matches!(it.stage, Stage::Listening(_)));
        open.filter_map(|it| it.local).collect()
    }

    /// The next ephemeral port of a host on which no socket listens.
    pub(super) fn ephemeral_port(&mut self, host: Host) -> u16 {
        let used = self.ports.entry(host).or_default();
        let listeners = self.listeners.iter().map(|&id| &self.sockets[id]).filter(|it| it.host == host);
        let mut next = || {
            *used += 1;
            (EPHEMERAL_PORTS.start + *used % EPHEMERAL_PORTS.len() as u32) as u16
        };
        let is_free = |port: &u16| listeners.clone().all(|it| it.local.is_none_or(|at| at.port() != *port));
        EPHEMERAL_PORTS.map(|_| next()).find(is_free).unwrap_or_default()
    }

    pub(crate) fn listen(
        &mut self,
        id: SocketId,
        theirs: &OwnedFd,
        around: &mut SendContext<'_>,
    ) -> nix::Result<()> {
        match self.sockets[id].stage {
            Stage::New => {}
            Stage::Listening(_) => return Ok(()),
            _ => return Err(Errno::EINVAL),
        }
        if self.sockets[id].local.is_none() {
            self.bind(id, wildcard(self.sockets[id].is_ipv6), around)?;
        } else if self.sockets[id].has(libc::SOL_SOCKET, libc::SO_REUSEADDR) && self.is_in_use(id, around) {
            return Err(Errno::EADDRINUSE);
        }
        // A listener is never writable.
        self.fill(theirs)?;
        self.sockets[id].stage = Stage::Listening(VecDeque::new());
        self.listeners.push(id);
        Ok(())
    }
}
