//! The calls that return the times of a file ([`file_times`](crate::file_times)), map its code, or change its
//! descriptor ([`open_files`](crate::open_files)).

use std::time::Duration;

use nix::libc::{self, user_regs_struct};
use squall_node::agent::calls::Watched;

use super::{Next, Then, restarted};
use crate::state::{Call, World};
use crate::tracee::Tid;

/// Each call, the argument that points to its result, and the offset and the number of the times in that result.
pub(super) const CALLS: [(i64, usize, u64, u64); 5] = [
    (libc::SYS_stat, 1, 72, 3),
    (libc::SYS_lstat, 1, 72, 3),
    (libc::SYS_fstat, 1, 72, 3),
    (libc::SYS_newfstatat, 2, 72, 3),
    (libc::SYS_statx, 4, 64, 4),
];

/// Handles the calls of this module. `None` for any other call.
pub(super) fn enter(world: &mut World, call: &Call) -> Option<Next> {
    let changes = world.open_files.notice(&call.registers).then_some(Next::Resume);
    let next = changes.or_else(|| stat(world, call)).or_else(|| map_code(call))?;
    let (is_squall, thread) = (world.process_of(call.thread).is_squall, world.thread(call.thread));
    let Some(delay_ns) = thread.polling.count_file_call().filter(|_| !is_squall) else { return Some(next) };
    call.thread.set_registers(restarted(call.registers));
    world.run_at(call.thread, world.now_ns + delay_ns);
    Some(Next::Yield)
}

/// Executes one of [`CALLS`], and translates its times. `None` for any other call.
fn stat(world: &mut World, call: &Call) -> Option<Next> {
    let (_, argument, offset, times) = CALLS.into_iter().find(|it| it.0 == call.number())?;
    if world.process_of(call.thread).is_squall {
        return Some(Next::Resume);
    }
    let first = call.args()[argument].wrapping_add(offset);
    Some(Next::Return(Then::new(move |world: &mut World, thread: Tid, returned: user_regs_struct| {
        for address in (0..times).map(|nth| first + 16 * nth).filter(|_| returned.rax == 0) {
            let stamp = thread
                .read_words(address)
                .ok()
                .map(|[seconds, ns]| Duration::from_secs(seconds).saturating_add(Duration::from_nanos(ns)));
            if let Some(time) = stamp.and_then(|stamp| world.file_times.translate(stamp)) {
                // The kernel has just written to this address.
                let _ = thread.write_words(address, &[time.as_secs(), time.subsec_nanos().into()]);
            }
        }
        Next::Resume
    })))
}

/// The calls that map code from a file.
pub(super) fn mapping_of_code() -> Watched {
    let (executable, anonymous) = (libc::PROT_EXEC as u32, libc::MAP_ANONYMOUS as u32);
    Watched::every(libc::SYS_mmap).only(2, executable, &[executable]).only(3, anonymous, &[0])
}

/// Executes such a call, and arms the pause points of the new code. `None` for any other call.
fn map_code(call: &Call) -> Option<Next> {
    (call.number() == libc::SYS_mmap).then(|| {
        Next::Return(Then::new(|world: &mut World, thread: Tid, _| {
            world.process_of(thread).breakpoints.is_current = false;
            world.arm_pauses(thread);
            Next::Resume
        }))
    })
}
