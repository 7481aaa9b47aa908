//! Imitates changes of user for a container in which only one user exists.
//!
//! The calls that set and read ids are answered from [`Credentials`]. A process carries the number of its credentials
//! in its limit on file locks, which Linux does not use and which children inherit. A process that has left root for
//! good also gets a user namespace, in which the only user has its new id: files and peers then seem to be its own.

use std::io::{IoSlice, IoSliceMut};
use std::sync::Mutex;
use std::{fs, io};

use nix::errno::Errno;
use nix::libc::{
    SYS_getegid, SYS_geteuid, SYS_getgid, SYS_getgroups, SYS_getresgid, SYS_getresuid, SYS_getuid,
};
use nix::libc::{
    SYS_setgid, SYS_setgroups, SYS_setregid, SYS_setresgid, SYS_setresuid, SYS_setreuid, SYS_setuid,
};
use nix::sys::uio::{RemoteIoVec, process_vm_readv, process_vm_writev};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use squall_history::parallel::Locked as _;

use crate::procfs::Process;
use crate::sys::container::limit_on_locks;

/// The limit on file locks that stands for the first credentials.
const FIRST: u64 = 1 << 40;

/// The argument that leaves an id as it is.
const SAME: u32 = u32::MAX;

/// The most supplementary groups that Linux allows.
const GROUPS_MAX: u32 = 65_536;

/// All different credentials that a process has had.
static KNOWN: Mutex<Vec<Credentials>> = Mutex::new(Vec::new());

/// The system calls that are imitated.
#[rustfmt::skip]
pub fn calls() -> [i64; 14] {
    [
        SYS_getuid, SYS_geteuid, SYS_getresuid, SYS_getgid, SYS_getegid, SYS_getresgid, SYS_getgroups,
        SYS_setuid, SYS_setreuid, SYS_setresuid, SYS_setgid, SYS_setregid, SYS_setresgid, SYS_setgroups,
    ]
}

/// The ids that a process believes to have (credentials(7)).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    /// The real, the effective and the saved id.
    uids: [u32; 3],
    gids: [u32; 3],
    groups: Vec<u32>,
    /// Whether the process is in a user namespace of its own.
    has_namespace: bool,
}

/// The result of an imitated call.
pub struct Imitated {
    pub result: nix::Result<i64>,
    /// If this is set, the caller should execute `unshare(CLONE_NEWUSER)`, and then be [mapped](Credentials::map).
    pub moves: Option<Credentials>,
}

/// Performs one of the [`calls`] for a stopped thread. `None` if its users are not imitated.
pub fn perform(thread: i32, number: i64, args: [u64; 6]) -> Option<Imitated> {
    let at = limit_on_locks(thread, None).ok()?.checked_sub(FIRST)?;
    let old = KNOWN.locked().get(usize::try_from(at).ok()?)?.clone();
    let mut new = old.clone();
    let result = new.perform(Pid::from_raw(thread), number, args);
    if new != old {
        limit_on_locks(thread, Some(new.clone().register())).ok()?;
    }
    // A program asks for its user before it compares that with the owner of a file, and after it has set its groups.
    let moves = [SYS_getuid, SYS_geteuid].contains(&number)
        && !new.has_namespace
        && !new.uids.contains(&0)
        && Process::of(thread).threads().is_ok_and(|threads| threads.len() == 1);
    Some(Imitated { result, moves: moves.then_some(new) })
}

impl Credentials {
    /// The credentials of a new process, which begins in a user namespace unless it is root.
    pub(super) fn new(uid: u32, gid: u32, groups: Vec<u32>) -> Credentials {
        Credentials { uids: [uid; 3], gids: [gid; 3], groups, has_namespace: uid != 0 }
    }

    /// The limit on file locks by which [`perform`], in this process, finds these credentials.
    pub fn register(self) -> u64 {
        let mut known = KNOWN.locked();
        let at = known.iter().position(|other| *other == self).unwrap_or(known.len());
        if at == known.len() {
            known.push(self);
        }
        FIRST + at as u64
    }

    /// Makes these ids those of the user namespace that a thread has just created.
    pub fn map(self, thread: i32) -> io::Result<()> {
        let [users, groups] = [self.uids, self.gids].map(|[_, effective, _]| format!("{effective} 0 1"));
        limit_on_locks(thread, Some(Credentials { has_namespace: true, ..self }.register()))?;
        let process = Process::of(thread);
        fs::write(process.path("uid_map"), users).and_then(|()| fs::write(process.path("gid_map"), groups))
    }

    #[expect(non_upper_case_globals, reason = "the names of system calls")]
    fn perform(&mut self, thread: Pid, number: i64, args: [u64; 6]) -> nix::Result<i64> {
        let [first, second, third, ..] = args.map(|argument| argument as u32);
        let is_root = self.uids[1] == 0;
        // `setpriv` keeps its capabilities while it changes its user, and changes its groups afterwards.
        let may_regroup = is_root || !self.has_namespace;
        let (ids, is_privileged) = match number {
            SYS_getuid | SYS_geteuid | SYS_getresuid | SYS_setuid | SYS_setreuid | SYS_setresuid => {
                (&mut self.uids, is_root)
            }
            _ if self.gids[1] == 0 => (&mut self.gids, may_regroup),
            _ => (&mut self.gids, is_root),
        };
        let wanted = match number {
            SYS_getuid | SYS_getgid => return Ok(ids[0].into()),
            SYS_geteuid | SYS_getegid => return Ok(ids[1].into()),
            SYS_getresuid | SYS_getresgid => {
                return ids.iter().zip(args).try_for_each(|(&id, at)| write(thread, at, &[id])).map(|()| 0);
            }
            SYS_getgroups if first == 0 => return Ok(self.groups.len() as i64),
            SYS_getgroups if (first as usize) < self.groups.len() => return Err(Errno::EINVAL),
            SYS_getgroups => return write(thread, args[1], &self.groups).map(|()| self.groups.len() as i64),
            SYS_setgroups if !may_regroup => return Err(Errno::EPERM),
            SYS_setgroups if first > GROUPS_MAX => return Err(Errno::EINVAL),
            SYS_setgroups => {
                self.groups = read(thread, args[1], first as usize)?;
                self.groups.sort_unstable();
                return Ok(0);
            }
            SYS_setuid | SYS_setgid if is_privileged => [first; 3],
            SYS_setuid | SYS_setgid => [SAME, first, SAME],
            SYS_setreuid | SYS_setregid if first == SAME && [SAME, ids[0]].contains(&second) => {
                [SAME, second, SAME]
            }
            SYS_setreuid | SYS_setregid => [first, second, if second == SAME { ids[1] } else { second }],
            _ => [first, second, third],
        };
        if !is_privileged && wanted.iter().any(|id| *id != SAME && !ids.contains(id)) {
            return Err(Errno::EPERM);
        }
        ids.iter_mut().zip(wanted).filter(|(_, new)| *new != SAME).for_each(|(id, new)| *id = new);
        Ok(0)
    }
}

fn read(thread: Pid, address: u64, count: usize) -> nix::Result<Vec<u32>> {
    let mut ids = vec![[0; 4]; count];
    let from = [RemoteIoVec { base: address as usize, len: 4 * count }];
    process_vm_readv(thread, &mut [IoSliceMut::new(ids.as_flattened_mut())], &from)?;
    Ok(ids.into_iter().map(u32::from_ne_bytes).collect())
}

fn write(thread: Pid, address: u64, ids: &[u32]) -> nix::Result<()> {
    let bytes = Vec::from_iter(ids.iter().flat_map(|id| id.to_ne_bytes()));
    process_vm_writev(
        thread,
        &[IoSlice::new(&bytes)],
        &[RemoteIoVec { base: address as usize, len: bytes.len() }],
    )
    .map(drop)
}
