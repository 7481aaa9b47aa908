//! Access to a stopped thread: its registers, its memory, and its entries in `/proc`.

use std::fs;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io::{IoSlice, IoSliceMut};

use nix::errno::Errno;
use nix::libc::{self, user_regs_struct};
use nix::sys::ptrace;
use nix::sys::uio::{RemoteIoVec, process_vm_readv, process_vm_writev};
use nix::unistd::Pid;
use squall_node::procfs::{Fields, Process};

use crate::statistics::{Statistics, is_mount_table};
use crate::sys;

/// The major and minor number of `/dev/fuse`.
const FUSE_DEVICE: [u32; 2] = [10, 229];

/// The id of a traced thread in the supervisor's pid namespace. A process has the id of its first thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Tid(pub(crate) i32);

/// The kind of file behind a descriptor.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Descriptor {
    /// A socket with this inode number.
    Socket(u64),
    /// A pipe, a terminal, an eventfd or another file that can be waited for, with a hash of its name.
    Pollable(u64),
    /// `/dev/random` or `/dev/urandom`.
    Random,
    /// A file of `/proc` whose contents are replaced.
    Statistics(Statistics),
    /// The file `mountinfo` in `/proc`.
    Mounts,
    /// A file that is always ready.
    File,
}

/// The signal masks of a thread. Bit 0 is signal 1.
#[derive(Clone, Copy, Default)]
pub(crate) struct Signals {
    pub(crate) pending: u64,
    pub(crate) blocked: u64,
    caught: u64,
    ignored: u64,
}

pub(crate) const fn bit(signal: i32) -> u64 {
    1 << (signal - 1)
}

impl Signals {
    pub(crate) fn has_default_action(&self, signal: i32) -> bool {
        (self.caught | self.ignored) & bit(signal) == 0
    }

    /// Whether a pending signal would run a handler or end the process, if the signals in `blocked` are blocked.
    pub(crate) fn interrupts(&self, blocked: u64) -> bool {
        const NOT_FATAL: u64 = bit(libc::SIGCHLD)
            | bit(libc::SIGCONT)
            | bit(libc::SIGURG)
            | bit(libc::SIGWINCH)
            | bit(libc::SIGSTOP)
            | bit(libc::SIGTSTP)
            | bit(libc::SIGTTIN)
            | bit(libc::SIGTTOU);
        self.pending & !blocked & (self.caught | !(self.ignored | NOT_FATAL)) != 0
    }
}

impl Tid {
    pub(crate) fn pid(self) -> Pid {
        Pid::from_raw(self.0)
    }

    pub(crate) fn registers(self) -> nix::Result<user_regs_struct> {
        ptrace::getregs(self.pid())
    }

    /// Does nothing if the thread has been killed, which the next wait reports.
    pub(crate) fn set_registers(self, registers: user_regs_struct) {
        let _ = ptrace::setregs(self.pid(), registers);
    }

    /// Whether a thread that was stopped has left its stop, which only SIGKILL can cause.
    pub(crate) fn is_dying(self) -> bool {
        ptrace::getevent(self.pid()).is_err()
    }

    pub(crate) fn read(self, address: u64, length: usize) -> nix::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        let from = [RemoteIoVec { base: address as usize, len: length }];
        let read = process_vm_readv(self.pid(), &mut [IoSliceMut::new(&mut bytes)], &from)?;
        if read == length { Ok(bytes) } else { Err(Errno::EFAULT) }
    }

    pub(crate) fn write(self, address: u64, bytes: &[u8]) -> nix::Result<()> {
        let to = [RemoteIoVec { base: address as usize, len: bytes.len() }];
        let written = process_vm_writev(self.pid(), &[IoSlice::new(bytes)], &to)?;
        if written == bytes.len() { Ok(()) } else { Err(Errno::EFAULT) }
    }

    /// Replaces a byte of code, if `change` returns one for the eight bytes at the address.
    pub(crate) fn patch(self, address: u64, change: impl FnOnce([u8; 8]) -> Option<u8>) -> Option<()> {
        let mut bytes = ptrace::read(self.pid(), address as ptrace::AddressType).ok()?.to_ne_bytes();
        bytes[0] = change(bytes)?;
        ptrace::write(self.pid(), address as ptrace::AddressType, i64::from_ne_bytes(bytes)).ok()
    }

    pub(crate) fn read_int(self, address: u64) -> nix::Result<i32> {
        Ok(i32::from_ne_bytes(self.read(address, 4)?.try_into().expect("four bytes were read")))
    }

    pub(crate) fn read_words<const N: usize>(self, address: u64) -> nix::Result<[u64; N]> {
        let bytes = self.read(address, 8 * N)?;
        let words = bytes.as_chunks::<8>().0;
        Ok(std::array::from_fn(|at| u64::from_ne_bytes(words[at])))
    }

    /// Writes words to the thread's memory. Does nothing for a null address, which marks an unwanted output of a call.
    pub(crate) fn write_words(self, address: u64, words: &[u64]) -> nix::Result<()> {
        if address == 0 {
            return Ok(());
        }
        self.write(address, &Vec::from_iter(words.iter().flat_map(|word| word.to_ne_bytes())))
    }

    /// Classifies a descriptor by its name and its cached type. Opening or closing a copy of it instead would send a
    /// request to a FUSE server, which cannot answer while the supervisor waits.
    pub(crate) fn descriptor(self, number: i32) -> nix::Result<Descriptor> {
        let path = Process::of(self.0).path(format_args!("fd/{number}"));
        let link = fs::read_link(&path).map_err(|_| Errno::EBADF)?;
        let name = link.to_string_lossy();
        let inode = name.strip_prefix("socket:[").and_then(|rest| rest.trim_end_matches(']').parse().ok());
        let pollable = || Descriptor::Pollable(BuildHasherDefault::<DefaultHasher>::new().hash_one(&link));
        Ok(match inode {
            Some(inode) => Descriptor::Socket(inode),
            None if !name.starts_with('/') => pollable(),
            // The devices with the major number 1 never block. Of them, 8 is `random` and 9 is `urandom`.
            None => match sys::cached_type(&path) {
                Ok((libc::S_IFCHR, [1, 8 | 9])) => Descriptor::Random,
                Ok((libc::S_IFCHR, [1, _] | FUSE_DEVICE)) => Descriptor::File,
                Ok((libc::S_IFCHR | libc::S_IFIFO, _)) => pollable(),
                _ if is_mount_table(&link, &self.procfs()) => Descriptor::Mounts,
                _ => Statistics::at(&link, &self.procfs()).map_or(Descriptor::File, Descriptor::Statistics),
            },
        })
    }

    /// The thread's folder in `/proc`.
    pub(crate) fn procfs(self) -> Process {
        Process::of(self.0).thread(self.0)
    }

    /// The thread's status; empty if the thread is gone.
    pub(crate) fn status(self) -> Fields {
        self.procfs().status().unwrap_or_default()
    }

    pub(crate) fn signals(self) -> Signals {
        self.signals_without(0)
    }

    /// The signals, apart from those in `mask` that were sent to this very thread.
    pub(crate) fn signals_without(self, mask: u64) -> Signals {
        let status = self.status();
        let [own, shared, blocked, caught, ignored] =
            ["SigPnd", "ShdPnd", "SigBlk", "SigCgt", "SigIgn"].map(|name| status.mask(name));
        Signals { pending: own & !mask | shared, blocked, caught, ignored }
    }
}
