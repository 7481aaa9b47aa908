//! The calling end of a TCP connection, as the agent acts on it from outside its process.
//!
//! Bytes are withheld by a socket filter that drops the segments with data. The peer retransmits them, so they arrive
//! once the filter is gone. In a deterministic run the supervisor does the same to its simulated socket.

use std::net::{Shutdown, TcpStream};
use std::os::fd::AsFd as _;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, Result};
use nix::libc;
use nix::sys::socket::{setsockopt, sockopt};
use nix::sys::stat::fstat;

use crate::agent::calls::data_dropping_filter;
use crate::supervision::{self, Request, SocketAct};
use crate::sys::{self, tcp};

/// The state of a connection that outlasts one call on it.
#[derive(Default)]
pub(super) struct Flags {
    /// Whether a crash point or a fault is acting on the connection. No other may then do so.
    pub(super) is_taken: AtomicBool,
    /// Whether the sends on the connection succeed without reaching the peer.
    pub(super) is_cut: AtomicBool,
    /// Whether the next send is the restart of one that was counted already.
    pub(super) repeats: AtomicBool,
}

/// Reads a flag and changes it.
pub(super) fn swap(flag: &AtomicBool, value: bool) -> bool {
    flag.swap(value, Ordering::SeqCst)
}

/// A socket of the target. The agent keeps no descriptor of it, since that would delay its closing.
#[derive(Clone, Copy)]
pub(super) struct Socket {
    pub(super) process: i32,
    pub(super) descriptor: i32,
    pub(super) inode: u64,
}

impl Socket {
    /// A copy of the descriptor. `None` if the program has closed it, or has ended.
    pub(super) fn copy(self) -> Option<TcpStream> {
        let copy = sys::copy_descriptor(self.process, self.descriptor).ok()?;
        (fstat(&copy).ok()?.st_ino == self.inode).then(|| copy.into())
    }

    /// Performs an act, and returns a number that grows whenever bytes are withheld. `None` if the socket is closed.
    pub(super) fn perform(self, act: SocketAct) -> Result<Option<u64>> {
        let Some(copy) = self.copy() else { return Ok(None) };
        if supervision::is_active() {
            return supervision::ask(&Request::Socket(self.inode, act));
        }
        let socket = copy.as_fd();
        let drops = tcp::drops(socket).context("counting the segments that a socket has dropped")?;
        match act {
            SocketAct::Look => {}
            SocketAct::Withhold(true) => {
                tcp::filter(socket, &data_dropping_filter()).context("attaching a socket filter")?;
            }
            // This fails only if there is no filter.
            SocketAct::Withhold(false) => drop(tcp::filter(socket, &[])),
            SocketAct::Reset => tcp::abort(socket).context("resetting the connection")?,
            SocketAct::Answer(text) => {
                tcp::receive(socket, text.as_bytes()).context("answering through TCP_REPAIR")?;
                // The sequence numbers now disagree with the peer's, which accepts nothing but a reset.
                setsockopt(&socket, sockopt::Linger, &libc::linger { l_onoff: 1, l_linger: 0 })?;
                copy.shutdown(Shutdown::Read).context("ending the answer")?;
            }
        }
        Ok(Some(drops.into()))
    }

    /// Like `perform`, but an error counts as a closed connection.
    pub(super) fn try_to(self, act: SocketAct) -> Option<u64> {
        self.perform(act).map_err(|error| eprintln!("{error:#}")).ok()?
    }
}
