//! The breakpoints in the memory of one process.
//!
//! A point is *armed* while its first byte is `int3`. A hit restores the byte, so the program then runs at full speed.
//! All points are armed at first; later, one at a time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::rc::Rc;

use squall_node::procfs::Mapping;

use super::files::{CodeFile, Function};
use crate::chance::mix;
use crate::tracee::Tid;

pub(crate) const INT3: u8 = 0xcc;

/// The number of points among which the next one to arm is chosen.
const RIVALS: u64 = 3;

/// Half of the points that are armed again let up to this many hits pass. A point is armed between two turns, and would
/// otherwise pause only in the first round of a loop, or for the first request of a batch.
const PASSES_MAX: u64 = 6;

/// At this sync of a process all its points are armed, to learn which of them follow a sync. The first syncs are not
/// typical.
const SURVEY: u64 = 8;

/// A child process inherits a copy, with the memory.
#[derive(Clone, Default)]
pub(crate) struct Breakpoints {
    /// Whether all code that the process has mapped was looked at.
    pub(crate) is_current: bool,
    mapped: Vec<Mapped>,
    /// The points that were reached and are not armed.
    idle: Vec<Idle>,
    /// The points that were armed again, by address.
    rearmed: BTreeMap<u64, Armed>,
    /// The time from which the next point may be armed.
    pub(super) next_ns: u64,
    /// The time from which the process has run for as long as it was paused.
    pub(super) free_ns: u64,
    /// The number of its syncs of files.
    syncs: u64,
    /// The threads that have synced a file since they last waited.
    pub(crate) synced: BTreeSet<Tid>,
    /// The points that such threads have reached, and the named points that any thread has.
    after_sync: BTreeSet<u64>,
}

#[derive(Clone)]
struct Mapped {
    file: Rc<CodeFile>,
    range: Range<u64>,
    /// The address in memory minus the link-time address.
    bias: u64,
    armed_ns: u64,
}

/// The reason why a point is armed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    /// No thread has reached it yet.
    New,
    /// It is its turn.
    Turn,
    /// To learn whether it follows a sync.
    Survey,
    /// A thread has just synced a file.
    Sync,
}

#[derive(Clone, Copy)]
pub(crate) struct Armed {
    reason: Reason,
    address: u64,
    since_ns: u64,
    tries: u32,
    /// The number of hits that are still to pass without a pause.
    passes: u64,
}

#[derive(Clone, Copy)]
struct Idle {
    address: u64,
    tries: u32,
    /// The time from its last arming to the hit, which is long for a point that is seldom reached.
    waited_ns: u64,
}

/// A thread has reached an armed point.
pub(super) struct Hit {
    pub(super) file: Rc<CodeFile>,
    /// The link-time address.
    pub(super) point: u64,
    pub(super) reason: Reason,
    /// If the hit is to pass, the point as it must be armed once the thread has stepped over it.
    pub(super) passes: Option<Armed>,
}

impl Breakpoints {
    /// Arms the points of the code that a thread's process has newly mapped.
    pub(super) fn update(
        &mut self,
        thread: Tid,
        now_ns: u64,
        mut file_of: impl FnMut(&Mapping) -> Option<Rc<CodeFile>>,
    ) -> std::io::Result<()> {
        self.is_current = true;
        let memory = OpenOptions::new().read(true).write(true).open(thread.procfs().path("mem"))?;
        let mut mapped = Vec::new();
        for mapping in &thread.procfs().code_mappings()? {
            let Some(file) = file_of(mapping) else { continue };
            let Some((address, offset)) = file.code.text() else { continue };
            let bias =
                mapping.range.start.wrapping_sub(mapping.offset).wrapping_add(offset).wrapping_sub(address);
            let old = self.mapped.iter().find(|old| old.bias == bias && Rc::ptr_eq(&old.file, &file));
            let new = Mapped {
                range: mapping.range.clone(),
                bias,
                armed_ns: old.map_or(now_ns, |it| it.armed_ns),
                file,
            };
            if old.is_none() {
                new.file.functions.iter().for_each(|function| _ = new.arm(function, &memory));
            }
            mapped.push(new);
        }
        // A program may move its code to other pages, such as huge ones. The breakpoints move with it.
        let overlap = |one: &Mapped, other: &Mapped| {
            one.range.start < other.range.end && other.range.start < one.range.end
        };
        self.mapped.retain(|old| !mapped.iter().any(|new| overlap(old, new)));
        self.mapped.extend(mapped);
        Ok(())
    }

    fn find(&self, address: u64) -> Option<(&Mapped, &[u8])> {
        let mapped = self.mapped.iter().find(|mapped| mapped.range.contains(&address))?;
        Some((mapped, mapped.file.code_at(address.wrapping_sub(mapped.bias))?))
    }

    /// Disarms the point at an address at which a thread has executed `int3`. `None` if that is the program's own.
    pub(super) fn hit(&mut self, thread: Tid, address: u64, now_ns: u64) -> Option<Hit> {
        let (mapped, code) = self.find(address)?;
        thread.patch(address, |bytes| (bytes[0] == INT3).then_some(code[0]))?;
        // `syscall` and `pushf` would notice a single step.
        let can_step = !matches!(code, [0x0f, 0x05, ..] | [0x9c, ..]);
        let (file, point) = (mapped.file.clone(), address.wrapping_sub(mapped.bias));
        let first = Armed { reason: Reason::New, address, since_ns: mapped.armed_ns, tries: 0, passes: 0 };
        let armed = self.rearmed.remove(&address).unwrap_or(first);
        let passes = armed.passes.checked_sub(1).filter(|_| can_step).map(|passes| Armed { passes, ..armed });
        if passes.is_none() {
            self.idle.push(Idle { address, tries: armed.tries, waited_ns: now_ns - armed.since_ns });
        }
        let follows_sync = self.synced.contains(&thread) || file.named.contains(&point);
        self.after_sync.extend(follows_sync.then_some(address));
        Some(Hit { file, point, reason: armed.reason, passes })
    }

    /// Takes back a point that a hit was to pass, if the thread could not step over it.
    pub(crate) fn rest(&mut self, Armed { address, tries, .. }: Armed) {
        self.idle.push(Idle { address, tries, waited_ns: 0 });
    }

    /// Arms a point that was reached. Of a few random ones it takes the least tried, and then the most seldom reached.
    pub(super) fn arm_one(&mut self, thread: Tid, random: u64, now_ns: u64) {
        let rivals = (0..RIVALS).filter_map(|nth| (mix(random, nth) as usize).checked_rem(self.idle.len()));
        let best = rivals.min_by_key(|&at| (self.idle[at].tries, Reverse(self.idle[at].waited_ns)));
        let Some(Idle { address, tries, .. }) = best.map(|at| self.idle.swap_remove(at)) else { return };
        let passes = (random >> 32) % (2 * PASSES_MAX);
        let passes = (passes + 1).saturating_sub(PASSES_MAX);
        self.arm(thread, Armed { reason: Reason::Turn, address, since_ns: now_ns, tries: tries + 1, passes });
    }

    /// Arms one of the points that a thread is likely to reach between its sync of a file and its next wait.
    pub(super) fn arm_after_sync(&mut self, thread: Tid, random: u64, now_ns: u64) {
        self.synced.insert(thread);
        self.syncs += 1;
        let reason = if self.syncs == SURVEY { Reason::Survey } else { Reason::Sync };
        let drawn = self.after_sync.iter().nth(random as usize % self.after_sync.len().max(1)).copied();
        let chosen = self.idle.extract_if(.., |idle| reason == Reason::Survey || Some(idle.address) == drawn);
        for Idle { address, tries, .. } in Vec::from_iter(chosen) {
            self.arm(thread, Armed { reason, address, since_ns: now_ns, tries, passes: 0 });
        }
    }

    pub(crate) fn arm(&mut self, thread: Tid, armed: Armed) {
        let Some((_, code)) = self.find(armed.address) else { return };
        // The library may have been unloaded, and its addresses used for something else.
        let is_same = |bytes: [u8; 8]| bytes.iter().zip(code).all(|(byte, own)| [*own, INT3].contains(byte));
        if thread
            .patch(armed.address, |bytes| (bytes[0] == code[0] && is_same(bytes)).then_some(INT3))
            .is_some()
        {
            self.rearmed.insert(armed.address, armed);
        }
    }
}

impl Mapped {
    /// Arms all points of a function, unless its code in memory is not that of the file.
    fn arm(&self, function: &Function, memory: &File) -> std::io::Result<()> {
        let (start, mut bytes) =
            (function.range.start.wrapping_add(self.bias), vec![0; function.bytes.len()]);
        if !self.range.contains(&start) || start + bytes.len() as u64 > self.range.end {
            return Ok(());
        }
        memory.read_exact_at(&mut bytes, start)?;
        if bytes != function.bytes {
            return Ok(());
        }
        function.points.iter().for_each(|point| bytes[(point - function.range.start) as usize] = INT3);
        memory.write_all_at(&bytes, start)
    }
}
