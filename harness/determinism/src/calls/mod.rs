//! The system calls that the supervisor intercepts.
//!
//! A thread that must wait stays stopped at the entry of its call. The call's handler runs again each time that the
//! thread is woken, and decides anew, so the kernel only ever executes calls that return at once.

mod buffers;
mod counter;
mod descriptors;
mod files;
mod futex;
mod harmless;
mod notifiers;
mod options;
mod processes;
mod requests;
mod sockets;
mod time;
mod transfers;
mod users;

use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::sync::LazyLock;
use std::time::Duration;

use nix::errno::Errno;
use nix::libc::{self, user_regs_struct};
use nix::sys::epoll::EpollFlags;
use squall_node::agent::calls::{Watched, tracing_filter};
use squall_node::containers::imitation;

pub(crate) use self::counter::read_counter;
use self::time::BOOTED_NS;
pub(crate) use self::time::{CLOCK_WORDS, show_time};
use crate::open_files::OpenFiles;
use crate::polling::Polling;
use crate::state::{Call, Futex, FutexWaiter, Process, Progress, Role, State, World};
use crate::sys;
use crate::tracee::Tid;

/// The maximum real time for which one thread runs before another gets a turn, once the history is complete.
const JUDGING_TURN: Duration = Duration::from_millis(20);

/// The length of the `syscall` instruction.
const SYSCALL_BYTES: u64 = 2;

/// The kernel's internal error for an interrupted call. The signal's action then decides whether the call restarts.
const ERESTARTSYS: i64 = 512;

/// The calls that make data durable, but that the kernel does not pass on to a FUSE server.
const SYNCS: [i64; 2] = [libc::SYS_sync, libc::SYS_syncfs];

/// A handler's decision. An error makes the call fail with it.
enum Outcome {
    /// The kernel executes the call, which will not block.
    Pass,
    /// The call returns this value without being executed.
    Return(i64),
    /// Like `Return`, but other threads may run before the caller continues.
    ReturnAndYield(i64),
    Wait(Wait),
    /// The kernel executes the call with these registers, and the supervisor then completes it.
    Execute(Box<user_regs_struct>, Then),
    /// The handler has already ended the thread's turn.
    Yielded,
}

type Handled = nix::Result<Outcome>;

/// The conditions that end a thread's wait, apart from a signal.
#[derive(Default)]
struct Wait {
    until_ns: Option<u64>,
    descriptors: Vec<(Rc<OwnedFd>, EpollFlags)>,
    /// The file with which the call stays, if it acts on one.
    progress: Option<Progress>,
    futex: Option<(Futex, u32)>,
    /// The signal mask that the call installs while it waits.
    mask: Option<u64>,
    interruption: Interruption,
}

/// The effect of a signal on a wait.
#[derive(Clone, Copy, Default)]
enum Interruption {
    /// The kernel executes the call, sees the signal, and restarts the call or makes it fail.
    #[default]
    ByKernel,
    /// Like `ByKernel`, but the remaining virtual time is then stored at `address`: the kernel would report real time.
    ByKernelWithRemainder { address: u64, unit_ns: u64 },
    /// The call is not executed. It is restarted if the signal's action has `SA_RESTART`, and fails otherwise.
    Restartable,
    /// The call fails with EINTR, and stores the remaining time at this address unless it is null.
    Fails { remaining_at: u64 },
    /// The call returns the number of bytes that it has transferred so far.
    Returns(u64),
    /// The wait goes on.
    None,
}

/// The supervisor's next action for the running thread.
pub(crate) enum Next {
    Resume,
    /// Resume the thread until its system call returns.
    Return(Then),
    /// The thread's turn is over.
    Yield,
}

type Finish = dyn FnOnce(&mut World, Tid, user_regs_struct) -> Next;

/// The work that the supervisor does to complete a call after the kernel has executed it.
pub(crate) struct Then {
    may_kill: bool,
    finish: Box<Finish>,
}

impl Then {
    /// `finish` receives the thread's registers at the return of the call.
    fn new(finish: impl FnOnce(&mut World, Tid, user_regs_struct) -> Next + 'static) -> Then {
        Then { may_kill: false, finish: Box::new(finish) }
    }

    /// Whether the call may have sent SIGKILL to any thread.
    pub(crate) fn may_kill(&self) -> bool {
        self.may_kill
    }

    pub(crate) fn finish(self, world: &mut World, thread: Tid) -> Next {
        thread.registers().map_or(Next::Resume, |registers| (self.finish)(world, thread, registers))
    }
}

struct Entry {
    number: i64,
    name: &'static str,
    handler: fn(&mut World, &Call) -> Handled,
}

/// Builds the entries of a module from lines such as `SYS_read | SYS_readv => read`.
macro_rules! entries {
    ($($($number:ident)|+ => $handler:expr,)*) => {
        &[$($($crate::calls::Entry {
            number: nix::libc::$number,
            name: stringify!($number).split_at("SYS_".len()).1,
            handler: $handler,
        }),+),*]
    };
}
use entries;

/// Every intercepted call, indexed by its number.
static ENTRIES: LazyLock<Vec<Option<&Entry>>> = LazyLock::new(|| {
    let modules = [
        counter::CALLS,
        descriptors::CALLS,
        transfers::CALLS,
        futex::CALLS,
        harmless::CALLS,
        notifiers::CALLS,
        options::CALLS,
        processes::CALLS,
        requests::CALLS,
        sockets::CALLS,
        time::CALLS,
    ];
    let mut by_number = vec![None; 512];
    modules.into_iter().flatten().for_each(|entry| by_number[entry.number as usize] = Some(entry));
    by_number
});

pub(crate) fn filter(world: &World) -> Vec<libc::sock_filter> {
    let simulated = ENTRIES.iter().flatten().map(|entry| {
        let call = Watched::every(entry.number);
        match entry.number {
            libc::SYS_rt_sigaction => call.only(0, u32::MAX, &[libc::SIGSEGV as u32, libc::SIGTRAP as u32]),
            // Only a read of a random device matters, and that has no position.
            libc::SYS_pread64 => call.only(3, u32::MAX, &[0]),
            _ => call,
        }
    });
    let watched = simulated
        .chain(world.points.iter().cloned())
        .chain(SYNCS.into_iter().chain(imitation::calls()).map(Watched::every));
    let watched =
        watched.chain(OpenFiles::watched()).chain(world.pauses.is_used().then(files::mapping_of_code));
    tracing_filter(&Vec::from_iter(watched), harmless::NUMBERS)
}

/// Looks up the handler of a call. `None` for a call that is not simulated, such as one that is only a crash point.
fn entry(call: &Call) -> Option<&'static Entry> {
    *ENTRIES.get(call.number() as usize)?
}

/// Handles a thread that has stopped at the entry of a call.
pub(crate) fn enter(world: &mut World, id: Tid) -> Next {
    let Ok(registers) = id.registers() else { return Next::Resume };
    if let Some(inserted) = world.thread(id).inserted_calls.pop_front() {
        return execute_first(world, id, inserted, registers);
    }
    if let Some(next) = counter::restore_trap_action(world, id, registers) {
        return next;
    }
    let (since_ns, progress) = (world.now_ns, world.thread(id).continued.take());
    let (has_waited, is_woken, awaits_agent, returns) = Default::default();
    let mut call = Box::new(Call {
        blocks: 0,
        thread: id,
        registers,
        since_ns,
        progress,
        has_waited,
        is_woken,
        awaits_agent,
        returns,
    });
    if let Some(next) = files::enter(world, &call).or_else(|| users::enter(&call)) {
        return next;
    }
    call.awaits_agent = concerns_agent(world, &call);
    if world.process_of(id).role == Role::Device || world.thread(id).is_direct {
        const NEVER_WAIT: [i64; 3] = [libc::SYS_clock_gettime, libc::SYS_getrandom, libc::SYS_prctl];
        return if NEVER_WAIT.contains(&call.number()) { evaluate(world, call) } else { Next::Resume };
    }
    world.on_network(|network, around| network.follow_write(around));
    let judged = world.turn_began.map(|began| sys::real_time() - began);
    let polling_ns = polling_delay_ns(world, id);
    let thread = world.thread(id);
    let delay_ns = match judged {
        Some(turn) if turn > JUDGING_TURN => turn.as_nanos() as u64,
        Some(_) => 0,
        None => polling_ns + std::mem::take(&mut thread.owed_ns),
    };
    if delay_ns == 0 {
        return evaluate(world, call);
    }
    call.since_ns += delay_ns;
    world.run_at(id, call.since_ns);
    world.thread(id).state = State::InCall(call);
    Next::Yield
}

/// Whether the node's agent must see a call: a crash point, or a sync for its faulty disk.
fn concerns_agent(world: &mut World, call: &Call) -> bool {
    // A further `connect` only asks for the outcome, or is repeated with a new socket.
    if call.number() == libc::SYS_connect && !sockets::is_new(world, call) {
        return false;
    }
    let &mut Process { observed_by, role, host, .. } = world.process_of(call.thread);
    let is_point = || world.points.iter().any(|point| point.matches(call.number(), &call.args()));
    observed_by.is_some() && call.progress.is_none() && is_point()
        || role == Role::Target && SYNCS.contains(&call.number()) && world.observers.contains_key(&host)
}

/// Makes a thread execute another call, given as its number and three arguments, and then the one that it has entered.
fn execute_first(world: &mut World, thread: Tid, inserted: [u64; 4], entry: user_regs_struct) -> Next {
    let [orig_rax, rdi, rsi, rdx] = inserted;
    let registers = user_regs_struct { orig_rax, rdi, rsi, rdx, ..entry };
    world.open_files.notice(&registers);
    thread.set_registers(registers);
    Next::Return(Then::new(move |_, thread, _| {
        thread.set_registers(restarted(entry));
        Next::Resume
    }))
}

/// Counts a call of a thread, and returns the time that it takes: see [`Polling`].
fn polling_delay_ns(world: &mut World, id: Tid) -> u64 {
    let Some(delay_ns) = world.thread(id).polling.count_call() else { return 0 };
    time::charge(world, id, delay_ns);
    delay_ns
}

/// Decides whether a call returns or waits.
pub(crate) fn evaluate(world: &mut World, call: Box<Call>) -> Next {
    let thread = call.thread;
    if call.since_ns > world.now_ns {
        // A signal woke the thread before the call's delay had elapsed, so schedule it again.
        world.run_at(thread, call.since_ns);
        world.thread(thread).state = State::InCall(call);
        return Next::Yield;
    }
    if call.awaits_agent {
        requests::forward(world, call);
        return Next::Yield;
    }
    if let Some(value) = call.returns {
        return skip(&call, value);
    }
    let entry = match entry(&call) {
        Some(entry) => entry,
        None if harmless::NUMBERS.contains(&call.number()) => return Next::Resume,
        None => &Entry { number: 0, name: "unknown", handler: harmless::unknown },
    };
    if call.has_waited {
        world.thread(thread).polling = Polling::default();
    }
    match (entry.handler)(world, &call) {
        Ok(Outcome::Pass) => Next::Resume,
        Ok(Outcome::Return(value)) => skip(&call, value),
        Err(errno) => skip(&call, -(errno as i64)),
        Ok(Outcome::ReturnAndYield(value)) => {
            skip(&call, value);
            world.record(thread, entry.name);
            world.wake(thread);
            Next::Yield
        }
        Ok(Outcome::Wait(wait)) => begin_wait(world, call, wait, entry.name),
        Ok(Outcome::Execute(registers, then)) => {
            thread.set_registers(*registers);
            Next::Return(then)
        }
        Ok(Outcome::Yielded) => Next::Yield,
    }
}

/// Makes a call return this value without being executed.
fn skip(call: &Call, value: i64) -> Next {
    call.thread.set_registers(user_regs_struct { orig_rax: u64::MAX, rax: value as u64, ..call.registers });
    Next::Resume
}

/// The registers with which a thread makes the same call again.
fn restarted(entry: user_regs_struct) -> user_regs_struct {
    user_regs_struct { rip: entry.rip - SYSCALL_BYTES, rax: entry.orig_rax, orig_rax: u64::MAX, ..entry }
}

fn begin_wait(world: &mut World, mut call: Box<Call>, wait: Wait, name: &str) -> Next {
    let thread = call.thread;
    if world.thread(thread).may_be_signalled || wait.mask.is_some() {
        let signals = thread.signals();
        world.thread(thread).may_be_signalled = signals.pending != 0;
        if call.number() != libc::SYS_rt_sigtimedwait {
            call.blocks = wait.mask.unwrap_or(signals.blocked);
        }
        let (entry, remaining_ns) =
            (call.registers, wait.until_ns.unwrap_or_default().saturating_sub(world.now_ns));
        match wait.interruption {
            _ if !signals.interrupts(wait.mask.unwrap_or(signals.blocked)) => {}
            Interruption::ByKernel => return Next::Resume,
            Interruption::ByKernelWithRemainder { address, unit_ns } => {
                return Next::Return(Then::new(move |_, thread, _| {
                    let _ = thread.write_words(address, &time::split(remaining_ns, unit_ns));
                    Next::Resume
                }));
            }
            Interruption::Restartable => {
                thread.set_registers(user_regs_struct { orig_rax: libc::SYS_getpid as u64, ..entry });
                return Next::Return(Then::new(move |_, thread, _| {
                    thread.set_registers(user_regs_struct { rax: -ERESTARTSYS as u64, ..entry });
                    Next::Resume
                }));
            }
            Interruption::Fails { remaining_at } => {
                let _ = thread.write_words(remaining_at, &time::split(remaining_ns, 1));
                return skip(&call, -(Errno::EINTR as i64));
            }
            Interruption::Returns(done) => return skip(&call, done as i64),
            Interruption::None => {}
        }
    }
    if let Err(errno) = world.watch(thread, wait.descriptors) {
        world.stop_waiting(thread);
        return skip(&call, -(errno as i64));
    }
    world.process_of(thread).breakpoints.synced.remove(&thread);
    call.progress = wait.progress.or(call.progress.take());
    world.futex_waiters.extend(wait.futex.map(|(futex, bits)| FutexWaiter { thread, futex, bits }));
    if let Some(until_ns) = wait.until_ns {
        // A real time-out always ends after its deadline. A thread that woke right at it would wait again for no time,
        // until it has used up its free calls.
        world.wake_at(thread, until_ns.max(world.now_ns).saturating_add(1));
    }
    if !std::mem::replace(&mut call.has_waited, true) {
        world.record(thread, name);
    }
    world.thread(thread).state = State::InCall(call);
    Next::Yield
}

/// Fails a call that needs a feature which is not simulated, and tells the user.
fn unsupported(world: &mut World, call: &Call, feature: &str) -> Handled {
    refuse(world, call, feature, Errno::ENOSYS)
}

fn refuse(world: &mut World, call: &Call, feature: &str, errno: Errno) -> Handled {
    let program = &world.process_of(call.thread).program;
    let warning = format!(
        "{program} asked for {feature}, which deterministic runs do not support: the call failed with {errno:?}."
    );
    world.warnings.insert(warning);
    Err(errno)
}
