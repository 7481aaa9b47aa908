//! Clocks, sleeps and timers.

use nix::errno::Errno;
use nix::libc;
use nix::sys::signal::{Signal, kill};
use squall_node::supervision::EPOCH_UNIX_S;

use super::{Entry, Handled, Interruption, Outcome, Wait, entries, unsupported};
use crate::chance;
use crate::polling::FREE_CALLS;
use crate::state::{Call, Phase, Role, Timer, World};
use crate::tracee::Tid;

const SECOND_NS: u64 = 1_000_000_000;

/// The monotonic time at the start of a run. Programs subtract time-outs from it, so it is not zero.
pub(crate) const BOOTED_NS: u64 = crate::statistics::BOOTED_S * SECOND_NS;

/// The number of words in a process's clock page, from which it reads the time without a system call. They hold: the
/// number of reads left; the real time and the monotonic time, each as seconds and nanoseconds; and the microseconds of
/// the real time.
pub(crate) const CLOCK_WORDS: usize = 6;

/// Linux's default timer slack, by which a sleep ends late.
const SLACK_NS: u64 = 50_000;

/// The sleep of Go's monitor thread while its program is busy, and the slack with which it oversleeps.
const MONITOR_SLEEP_NS: u64 = 20_000;
const MONITOR_SLACK_NS: u64 = 2_000_000;

/// The shortest time that an fsync takes.
const FSYNC_NS: u64 = 100_000;

pub(super) const CALLS: &[Entry] = entries! {
    SYS_clock_gettime => clock_gettime,
    SYS_gettimeofday => gettimeofday,
    SYS_time => time,
    SYS_times => times,
    SYS_getrusage => |_, call| call.thread.write_words(call.args()[1], &[0; 18]).map(|()| Outcome::Return(0)),
    SYS_nanosleep | SYS_clock_nanosleep => sleep,
    SYS_sched_yield => |_, _| Ok(Outcome::ReturnAndYield(0)),
    SYS_fsync | SYS_fdatasync => fsync,
    SYS_alarm => alarm,
    SYS_setitimer | SYS_getitimer => interval_timer,
    SYS_timer_create => |world, call| unsupported(world, call, "a POSIX timer"),
};

/// Splits `ns` into seconds and a remainder in units of `unit_ns`: 1 for a `timespec`, 1,000 for a `timeval`.
pub(super) fn split(ns: u64, unit_ns: u64) -> [u64; 2] {
    [ns / SECOND_NS, ns % SECOND_NS / unit_ns]
}

/// Reads a `timespec` or a `timeval`, as for [`split`]. `None` if the address is null.
pub(super) fn read_time(thread: Tid, address: u64, unit_ns: u64) -> nix::Result<Option<u64>> {
    if address == 0 {
        return Ok(None);
    }
    let [seconds, rest] = thread.read_words(address)?;
    if seconds.cast_signed() < 0 || rest >= SECOND_NS {
        return Err(Errno::EINVAL);
    }
    Ok(Some(seconds.saturating_mul(SECOND_NS).saturating_add(rest.saturating_mul(unit_ns))))
}

/// The time of a clock, as this thread sees it.
fn read_clock(world: &mut World, thread: Tid, clock: i32) -> u64 {
    let (now_ns, process) = (world.now_ns, world.process_of(thread));
    let (is_monotonic, true_ns) = match clock {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE | libc::CLOCK_REALTIME_ALARM | libc::CLOCK_TAI => {
            (false, EPOCH_UNIX_S * SECOND_NS + now_ns)
        }
        // The CPU time of a process or thread: a tenth of its age.
        ..0 | libc::CLOCK_PROCESS_CPUTIME_ID | libc::CLOCK_THREAD_CPUTIME_ID => {
            return (now_ns - process.started_ns) / 10;
        }
        _ => (true, BOOTED_NS + now_ns),
    };
    let (host, is_target) = (process.host, process.role == Role::Target);
    let error_ns = if is_target { world.faults.read_clock(host.0, is_monotonic, now_ns) } else { 0 };
    true_ns.saturating_add_signed(error_ns)
}

/// Writes the current time to the clock page of a thread's process. Clock reads are forced to be system calls when they
/// must be counted: to confirm that a clock fault took effect, or because the thread is polling the clock.
pub(crate) fn show_time(world: &mut World, thread: Tid) {
    let (polls, process) = (world.thread(thread).polling.has_begun(), world.process_of(thread));
    let (address, host, role) = (process.clock_page, process.host, process.role);
    let mut page = [0; CLOCK_WORDS];
    if !(polls || role == Role::Device || world.phase != Phase::Recording || world.faults.skews_clock(host.0))
    {
        let [real, monotonic] = [libc::CLOCK_REALTIME, libc::CLOCK_MONOTONIC]
            .map(|clock| split(read_clock(world, thread, clock), 1));
        page = [FREE_CALLS, real[0], real[1], monotonic[0], monotonic[1], real[1] / 1_000];
    }
    // The write fails only if the thread has been killed.
    let _ = thread.write_words(address, &page);
}

/// The virtual time at which a clock shows `deadline_ns`, if it runs at the true rate from now on.
pub(super) fn when_clock_shows(world: &mut World, thread: Tid, clock: i32, deadline_ns: u64) -> u64 {
    deadline_ns.saturating_sub(read_clock(world, thread, clock)).saturating_add(world.now_ns)
}

/// The time at which a call times out, and whether that time has been reached.
pub(super) fn deadline(world: &World, call: &Call, timeout_ns: Option<u64>) -> (Option<u64>, bool) {
    let until_ns = timeout_ns.map(|ns| call.since_ns.saturating_add(ns));
    (until_ns, until_ns.is_some_and(|until_ns| until_ns <= world.now_ns))
}

fn clock_gettime(world: &mut World, call: &Call) -> Handled {
    let [clock, address, ..] = call.args();
    if clock as i32 > libc::CLOCK_TAI {
        return Err(Errno::EINVAL);
    }
    call.thread.write_words(address, &split(read_clock(world, call.thread, clock as i32), 1))?;
    Ok(Outcome::Return(0))
}

fn gettimeofday(world: &mut World, call: &Call) -> Handled {
    let [time, zone, ..] = call.args();
    call.thread.write_words(time, &split(read_clock(world, call.thread, libc::CLOCK_REALTIME), 1_000))?;
    call.thread.write_words(zone, &[0])?;
    Ok(Outcome::Return(0))
}

fn time(world: &mut World, call: &Call) -> Handled {
    let seconds = read_clock(world, call.thread, libc::CLOCK_REALTIME) / SECOND_NS;
    call.thread.write_words(call.args()[0], &[seconds])?;
    Ok(Outcome::Return(seconds as i64))
}

fn times(world: &mut World, call: &Call) -> Handled {
    call.thread.write_words(call.args()[0], &[0; 4])?;
    Ok(Outcome::Return((read_clock(world, call.thread, libc::CLOCK_MONOTONIC) / 10_000_000) as i64))
}

fn sleep(world: &mut World, call: &Call) -> Handled {
    let [clock, flags, asked_at, remaining_at] = match (call.number(), call.args()) {
        (libc::SYS_nanosleep, [asked_at, remaining_at, ..]) => [0, 0, asked_at, remaining_at],
        (_, [clock, flags, asked_at, remaining_at, ..]) => [clock, flags, asked_at, remaining_at],
    };
    let asked_ns = read_time(call.thread, asked_at, 1)?.ok_or(Errno::EFAULT)?;
    let (until_ns, remaining_at) = match flags as i32 & libc::TIMER_ABSTIME {
        0 => (call.since_ns.saturating_add(asked_ns), remaining_at),
        _ => (when_clock_shows(world, call.thread, clock as i32, asked_ns), 0),
    };
    if until_ns <= world.now_ns {
        return Ok(Outcome::Return(0));
    }
    let is_monitor = call.number() == libc::SYS_nanosleep && asked_ns == MONITOR_SLEEP_NS;
    // Oversleeping saves stops but changes the order of threads, so the seed chooses.
    let oversleeps = is_monitor && chance::mix(world.options.seed, 1).is_multiple_of(2);
    let slack_ns = if oversleeps { MONITOR_SLACK_NS } else { SLACK_NS };
    let slack_ns = if world.process_of(call.thread).role == Role::Target { slack_ns } else { 0 };
    let interruption = Interruption::Fails { remaining_at };
    Ok(Outcome::Wait(Wait {
        until_ns: Some(until_ns.saturating_add(slack_ns)),
        interruption,
        ..Wait::default()
    }))
}

/// Delays the target's fsync, so that other threads can run and faults can occur before the data is durable.
fn fsync(world: &mut World, call: &Call) -> Handled {
    let until_ns = call.since_ns + chance::delay_ns(world.chance(call.thread), FSYNC_NS);
    if world.process_of(call.thread).role != Role::Target {
        return Ok(Outcome::Pass);
    } else if call.has_waited {
        let (pauses, turn) = world.pauses_of(call.thread);
        pauses.arm_after_sync(turn);
        return Ok(Outcome::Pass);
    }
    Ok(Outcome::Wait(Wait { until_ns: Some(until_ns), interruption: Interruption::None, ..Wait::default() }))
}

/// Replaces a process's alarm, and returns the remaining time and the interval of the old one.
fn set_alarm(world: &mut World, thread: Tid, [after_ns, interval_ns]: [u64; 2]) -> [u64; 2] {
    let timer = Timer::Alarm(world.thread(thread).process);
    world.set_timer(timer, (after_ns > 0).then_some([world.now_ns.saturating_add(after_ns), interval_ns]))
}

fn alarm(world: &mut World, call: &Call) -> Handled {
    let [remaining_ns, _] = set_alarm(world, call.thread, [u64::from(call.args()[0] as u32) * SECOND_NS, 0]);
    Ok(Outcome::Return(remaining_ns.div_ceil(SECOND_NS) as i64))
}

/// Handles `setitimer` and `getitimer`.
fn interval_timer(world: &mut World, call: &Call) -> Handled {
    let ([which, second, third, ..], thread) = (call.args(), call.thread);
    let read = |address| read_time(thread, address, 1_000).map(Option::unwrap_or_default);
    let (new, old_at) = match call.number() {
        libc::SYS_getitimer => (None, second),
        _ if second == 0 => (Some([0, 0]), third),
        _ => (Some([read(second + 16)?, read(second)?]), third),
    };
    let replace = |world: &mut World, setting: [u64; 2]| {
        let signal = match which as i32 {
            libc::ITIMER_REAL => return Ok(set_alarm(world, thread, setting)),
            libc::ITIMER_VIRTUAL => Signal::SIGVTALRM,
            libc::ITIMER_PROF => Signal::SIGPROF,
            _ => return Err(Errno::EINVAL),
        };
        let timers = &mut world.process_of(thread).cpu_timers;
        Ok(if setting[0] > 0 { timers.insert(signal, setting) } else { timers.remove(&signal) }
            .unwrap_or_default())
    };
    let old = replace(world, new.unwrap_or_default())?;
    if new.is_none() {
        replace(world, old)?;
    }
    thread.write_words(old_at, [split(old[1], 1_000), split(old[0], 1_000)].as_flattened())?;
    Ok(Outcome::Return(0))
}

/// Advances the timers of a process's CPU time. Computing takes no virtual time, so they count the time for which its
/// threads poll.
pub(super) fn charge(world: &mut World, thread: Tid, ns: u64) {
    let (process, mut has_expired) = (world.thread(thread).process, false);
    world.process_of(thread).cpu_timers.retain(|&signal, [remaining_ns, interval_ns]| {
        *remaining_ns = remaining_ns.saturating_sub(ns);
        if *remaining_ns == 0 {
            has_expired |= kill(process.pid(), signal).is_ok();
            *remaining_ns = *interval_ns;
        }
        *remaining_ns > 0
    });
    if has_expired {
        world.notice_signals(|id, _| id == process);
    }
}
