//! A cache of the files behind the threads' descriptors.
//!
//! Asking the kernel for a descriptor's kind and flags takes four system calls, and most intercepted calls need both.
//! The supervisor instead intercepts the rarer calls that change them. The cache has no effect on a run's history.

use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::rc::Rc;

use nix::libc::{self, user_regs_struct};
use squall_node::agent::calls::Watched;

use crate::tracee::{Descriptor, Tid};

/// Higher descriptors are not cached, so that a program which closes every possible number is not stopped at each.
const NUMBER_MAX: i32 = 1023;

/// By descriptor and thread. A change is applied to the entries of all threads, whichever of them share the file.
#[derive(Default)]
pub(crate) struct OpenFiles(BTreeMap<(i32, Tid), OpenFile>);

pub(crate) struct OpenFile {
    kind: Descriptor,
    /// Whether the file is known to have `O_NONBLOCK`.
    pub(crate) never_blocks: bool,
    /// A copy of the descriptor, if it is an epoll instance. A copy of any other file would delay the effects of
    /// closing it when its process exits.
    pub(crate) epoll: Option<Rc<OwnedFd>>,
}

impl OpenFiles {
    /// The calls that [`notice`](Self::notice) must see.
    pub(crate) fn watched() -> [Watched; 6] {
        [
            Watched::every(libc::SYS_close).only(0, !NUMBER_MAX as u32, &[0]),
            Watched::every(libc::SYS_fcntl).only(1, u32::MAX, &[libc::F_SETFL as u32]),
            Watched::every(libc::SYS_ioctl).only(1, u32::MAX, &[libc::FIONBIO as u32]),
            Watched::every(libc::SYS_dup2),
            Watched::every(libc::SYS_dup3),
            Watched::every(libc::SYS_close_range),
        ]
    }

    /// Drops the entries that a call is about to outdate. Returns whether it is one of the watched calls.
    pub(crate) fn notice(&mut self, call: &user_regs_struct) -> bool {
        match call.orig_rax as i64 {
            libc::SYS_close => self.forget_number(call.rdi as i32),
            libc::SYS_dup2 | libc::SYS_dup3 => self.forget_number(call.rsi as i32),
            libc::SYS_close_range => self.0.clear(),
            libc::SYS_fcntl | libc::SYS_ioctl => self.0.values_mut().for_each(|it| it.never_blocks = false),
            _ => return false,
        }
        true
    }

    fn forget_number(&mut self, number: i32) {
        while let Some((&key, _)) = self.0.range((number, Tid(0))..=(number, Tid(i32::MAX))).next() {
            self.0.remove(&key);
        }
    }

    /// Call this when a thread has ended or has started a program.
    pub(crate) fn forget_thread(&mut self, thread: Tid) {
        self.0.retain(|&(_, owner), _| owner != thread);
    }

    pub(crate) fn kind(&mut self, thread: Tid, number: i32) -> nix::Result<Descriptor> {
        if let Some(file) = self.get(thread, number) {
            return Ok(file.kind);
        }
        let kind = thread.descriptor(number)?;
        if number <= NUMBER_MAX {
            self.0.insert((number, thread), OpenFile { kind, never_blocks: false, epoll: None });
        }
        Ok(kind)
    }

    /// The entry that [`kind`](Self::kind) has made, if it is still valid.
    pub(crate) fn get(&mut self, thread: Tid, number: i32) -> Option<&mut OpenFile> {
        self.0.get_mut(&(number, thread))
    }
}
