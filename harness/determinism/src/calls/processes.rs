//! Signals, child processes and processors.

use nix::errno::Errno;
use nix::libc::{self, user_regs_struct};

use super::time::{deadline, read_time};
use super::{ERESTARTSYS, Entry, Handled, Interruption, Next, Outcome, Then, Wait, entries, restarted};
use crate::network::CONTROLLER;
use crate::state::{Call, State, World};
use crate::tracee::{Tid, bit};

/// The offset of `si_pid` in `siginfo_t`.
const SI_PID: u64 = 16;

/// The interval at which a thread tries again to lock a file.
const LOCK_RETRY_NS: u64 = 1_000_000;

pub(super) const CALLS: &[Entry] = entries! {
    SYS_kill | SYS_tkill | SYS_tgkill => send_signal,
    SYS_rt_sigqueueinfo | SYS_rt_tgsigqueueinfo | SYS_pidfd_send_signal => send_signal,
    SYS_pause => |_, _| Ok(Outcome::Wait(Wait::default())),
    SYS_rt_sigsuspend => sigsuspend,
    SYS_rt_sigtimedwait => sigtimedwait,
    SYS_wait4 | SYS_waitid => wait_for_child,
    SYS_flock => flock,
    SYS_exit => exit,
    // Programs see one processor, number 0, so that they do not spin while another thread must run.
    SYS_sched_getaffinity => |_, call| call.thread.write_words(call.args()[2], &[1]).map(|()| Outcome::Return(8)),
    SYS_sched_setaffinity => |_, _| Ok(Outcome::Return(0)),
    SYS_getcpu => getcpu,
    SYS_rseq => |_, _| Err(Errno::ENOSYS),
};

fn send_signal(world: &mut World, call: &Call) -> Handled {
    let [first, second, third, ..] = call.args();
    let is_for_thread = [libc::SYS_tgkill, libc::SYS_rt_tgsigqueueinfo].contains(&call.number());
    let signal = if is_for_thread { third } else { second } as i32;
    if signal == 0 {
        return Ok(Outcome::Pass);
    }
    let (own, host) = (world.thread(call.thread).process, world.process_of(call.thread).host);
    // Go constantly signals its own threads, so recognize that case. The last id in `NStgid` is the pid as the process
    // itself sees it.
    let is_own = is_for_thread && own.status().numbers("NStgid").pop() == Some(first as i32);
    let is_plain = call.number() == libc::SYS_kill
        && (1..=64).contains(&signal)
        && ![libc::SIGKILL, libc::SIGSTOP, libc::SIGCONT].contains(&signal);
    let finish = move |world: &mut World, thread, _| {
        world.notice_signal(if is_plain { bit(signal) } else { 0 }, |id, process| {
            if is_own { id == own } else { host == CONTROLLER || process.host == host }
        });
        if !world.process_of(thread).is_paused {
            return Next::Resume;
        }
        world.wake(thread);
        Next::Yield
    };
    Ok(Outcome::Execute(
        call.registers.into(),
        Then { may_kill: signal == libc::SIGKILL, ..Then::new(finish) },
    ))
}

fn sigsuspend(_: &mut World, call: &Call) -> Handled {
    let [mask] = call.thread.read_words(call.args()[0])?;
    Ok(Outcome::Wait(Wait { mask: Some(mask), ..Wait::default() }))
}

fn sigtimedwait(world: &mut World, call: &Call) -> Handled {
    let [awaited_at, _, timeout_at, ..] = call.args();
    let [awaited] = call.thread.read_words(awaited_at)?;
    if call.thread.signals().pending & awaited != 0 {
        return Ok(Outcome::Pass);
    }
    let (until_ns, is_over) = deadline(world, call, read_time(call.thread, timeout_at, 1)?);
    if is_over {
        return Err(Errno::EAGAIN);
    }
    Ok(Outcome::Wait(Wait { until_ns, ..Wait::default() }))
}

/// Executes a call with the registers `changed`, which make it non-blocking. If `would_block` finds that the original
/// call would have blocked, the thread repeats the call, and this time waits before it tries again.
fn try_or_wait(
    world: &mut World,
    call: &Call,
    changed: user_regs_struct,
    until_ns: Option<u64>,
    would_block: impl FnOnce(Tid, i64) -> bool + 'static,
) -> Handled {
    if std::mem::take(&mut world.thread(call.thread).has_tried) {
        return Ok(Outcome::Wait(Wait {
            until_ns,
            interruption: Interruption::Restartable,
            ..Wait::default()
        }));
    }
    let entry = call.registers;
    let finish = move |world: &mut World, thread: Tid, returned: user_regs_struct| {
        let signals = thread.signals();
        thread.set_registers(match would_block(thread, returned.rax as i64) {
            false => user_regs_struct { rax: returned.rax, ..entry },
            true if signals.interrupts(signals.blocked) => {
                user_regs_struct { rax: -ERESTARTSYS as u64, ..entry }
            }
            true => {
                world.thread(thread).has_tried = true;
                restarted(entry)
            }
        });
        Next::Resume
    };
    Ok(Outcome::Execute(changed.into(), Then::new(finish)))
}

/// Handles a wait for a child process. A thread that blocks here is woken when a process exits.
fn wait_for_child(world: &mut World, call: &Call) -> Handled {
    let (mut changed, is_waitid) = (call.registers, call.number() == libc::SYS_waitid);
    let options = if is_waitid { &mut changed.r10 } else { &mut changed.rdx };
    if *options as i32 & libc::WNOHANG != 0 {
        return Ok(Outcome::Pass);
    }
    *options |= libc::WNOHANG as u64;
    let info = changed.rdx;
    try_or_wait(world, call, changed, None, move |thread, result| {
        result == 0 && (!is_waitid || thread.read_int(info + SI_PID) == Ok(0))
    })
}

fn flock(world: &mut World, call: &Call) -> Handled {
    if call.registers.rsi as i32 & libc::LOCK_NB != 0 {
        return Ok(Outcome::Pass);
    }
    let changed = user_regs_struct { rsi: call.registers.rsi | libc::LOCK_NB as u64, ..call.registers };
    let until_ns = Some(world.now_ns + LOCK_RETRY_NS);
    try_or_wait(world, call, changed, until_ns, |_, result| result == -(Errno::EWOULDBLOCK as i64))
}

fn exit(world: &mut World, call: &Call) -> Handled {
    world.record(call.thread, "exit");
    if !world.leads_others(call.thread) {
        return Ok(Outcome::Pass);
    }
    world.thread(call.thread).state = State::Zombie;
    Ok(Outcome::Yielded)
}

fn getcpu(_: &mut World, call: &Call) -> Handled {
    for address in call.args().into_iter().take(2).filter(|&address| address != 0) {
        call.thread.write(address, &[0; 4])?;
    }
    Ok(Outcome::Return(0))
}
