//! The state of a supervised run: its clock, its processes and threads, and the time at which each thread runs next.

mod history;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::io::{ErrorKind, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use nix::libc::{self, user_regs_struct};
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags};
use nix::sys::signal::{Signal, kill};
use squall_faults::simulated::Faults;
use squall_node::agent::calls::Watched;
use squall_node::agent::points::Recording;
use squall_node::wiring::Wiring;

use crate::chance::{self, Bytes, mix};
use crate::file_times::FileTimes;
use crate::network::{CONTROLLER, Host, Network, SendContext};
use crate::open_files::OpenFiles;
use crate::options::Options;
use crate::pauses::{Armed, Breakpoints, Pauses};
use crate::polling::Polling;
use crate::spin::Spin;
use crate::steps::Steps;
use crate::sys;
use crate::tracee::{Descriptor, Signals, Tid, bit};

/// The shortest time from the event that wakes a thread of the target until the thread runs.
const WAKE_NS: u64 = 5_000;

/// Marks the epoll tokens of waiting threads. The other tokens belong to the network.
pub(crate) const THREAD_TOKEN: u64 = 1 << 63;

pub(crate) struct World {
    /// The virtual time since the supervisor started.
    pub(crate) now_ns: u64,
    /// The controller, which is the first traced process.
    pub(crate) controller: Tid,
    pub(crate) processes: BTreeMap<Tid, Process>,
    pub(crate) threads: BTreeMap<Tid, Thread>,
    /// The run queue: the threads that are scheduled to run, ordered by when they are due.
    pub(crate) agenda: BTreeSet<(Due, Tid)>,
    /// The threads that wait for a futex, the earliest first.
    pub(crate) futex_waiters: Vec<FutexWaiter>,
    /// The next expiry and the interval of each armed timer.
    pub(crate) timers: BTreeMap<Timer, [u64; 2]>,
    /// The timerfds and signalfds, by the inode numbers of the sockets that stand for them.
    pub(crate) notifiers: BTreeMap<u64, Notifier>,
    pub(crate) notifiers_created: u64,
    /// The system calls that count as crash points. Empty unless the run records crash points.
    pub(crate) points: Vec<Watched>,
    pub(crate) observers: BTreeMap<Host, Observer>,
    /// Watches the descriptors for which threads wait, and the sockets of the network.
    pub(crate) epoll: Rc<Epoll>,
    pub(crate) network: Network,
    pub(crate) faults: Faults,
    pub(crate) file_times: FileTimes,
    pub(crate) open_files: OpenFiles,
    /// Whether any process has become a [`Role::Device`].
    pub(crate) has_devices: bool,
    pub(crate) steps: Steps,
    pub(crate) pauses: Pauses,
    /// The options, with the branches that are still ahead.
    pub(crate) options: Options,
    /// The seeds of the branches so far, mixed. It takes part in every random decision.
    pub(crate) salt: u64,
    pub(crate) phase: Phase,
    /// The thread whose turn it is.
    pub(crate) turn: Option<Tid>,
    /// The real time at which the turn began. `None` while the history is recorded.
    pub(crate) turn_began: Option<Duration>,
    /// The real time at which the history began.
    pub(crate) history_began: Option<Duration>,
    /// The unsupported features that programs asked for, as sentences.
    pub(crate) warnings: BTreeSet<String>,
    /// The programs that listen for UDP, which network faults do not affect, each with its port.
    pub(crate) udp_ports: BTreeSet<(String, u16)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The history is being recorded. Real time has no effect on the run.
    Recording,
    /// The history is complete. Computing takes virtual time now, so that the checkers' time limits apply.
    Judging,
    /// The target is stopped for the user, and virtual time follows real time.
    Held,
}

/// When a thread runs next: a virtual time, and a random number that breaks ties.
pub(crate) type Due = (u64, u64);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// The controller or an agent.
    Harness,
    /// A program that an agent has started.
    Target,
    /// A FUSE server. Like a device, it is not scheduled: it runs during the turn of the thread that calls it.
    Device,
}

pub(crate) struct Process {
    /// A function of the seed and of the process's place in the process tree. Unlike the pid, it is the same in every
    /// run.
    pub(crate) key: u64,
    pub(crate) host: Host,
    pub(crate) role: Role,
    pub(crate) program: String,
    /// Whether its program is the supervisor's own.
    pub(crate) is_squall: bool,
    /// The remaining time and the interval of its armed timers of CPU time, by their signals.
    pub(crate) cpu_timers: BTreeMap<Signal, [u64; 2]>,
    pub(crate) pidfd: OwnedFd,
    pub(crate) started_ns: u64,
    /// The address of the memory from which the process reads the virtual time.
    pub(crate) clock_page: u64,
    /// The address of a `syscall` instruction, which the supervisor uses to make the process execute a call.
    pub(crate) syscall_instruction: u64,
    /// The `sigaction`s of SIGSEGV and SIGTRAP, unless they are the default.
    pub(crate) segv_action: Option<[u64; 4]>,
    pub(crate) trap_action: Option<[u64; 4]>,
    /// Whether a breakpoint or a single step may have reset the action of SIGTRAP.
    pub(crate) has_trapped: bool,
    /// Whether SIGSTOP is pending. The process is not scheduled then, so the signal is never delivered, and SIGCONT
    /// removes it.
    pub(crate) is_paused: bool,
    pub(crate) breakpoints: Breakpoints,
    /// Whether one of its threads was preempted because it spun, and because it computed for too long.
    pub(crate) has_spun: bool,
    pub(crate) has_overrun: bool,
    /// The operation by which it has asked that its crash points go to the node's agent.
    pub(crate) observed_by: Option<u64>,
    /// The thread that called `vfork`, and waits until this process starts a program or ends.
    pub(crate) suspended_parent: Option<Tid>,
    /// The numbers of threads, child processes and sockets that it has created.
    pub(crate) threads: u64,
    pub(crate) children: u64,
    pub(crate) sockets: u64,
}

impl Process {
    pub(crate) fn new(pid: Tid, key: u64, now_ns: u64) -> nix::Result<Process> {
        Ok(Process {
            key,
            host: CONTROLLER,
            role: Role::Harness,
            program: String::new(),
            is_squall: true,
            cpu_timers: BTreeMap::new(),
            pidfd: sys::open_process(pid.0)?,
            started_ns: now_ns,
            clock_page: 0,
            syscall_instruction: 0,
            segv_action: None,
            trap_action: None,
            has_trapped: false,
            is_paused: false,
            breakpoints: Breakpoints::default(),
            has_spun: false,
            has_overrun: false,
            observed_by: None,
            suspended_parent: None,
            threads: 0,
            children: 0,
            sockets: 0,
        })
    }
}

pub(crate) struct Thread {
    pub(crate) process: Tid,
    /// The thread's number within its process, starting at 1.
    pub(crate) number: u64,
    key: u64,
    random: Bytes,
    pub(crate) state: State,
    due: Option<Due>,
    /// Copies of the descriptors for which it waits.
    watched: Vec<Rc<OwnedFd>>,
    /// Whether the thread became due to run while its process was paused.
    pub(crate) is_overdue: bool,
    /// Whether a signal may have become pending since this was last checked.
    pub(crate) may_be_signalled: bool,
    /// Whether the supervisor has sent it a SIGSTOP that it has not received yet.
    pub(crate) is_interrupted: bool,
    /// The pause point over which it steps next.
    pub(crate) steps_over: Option<Armed>,
    pub(crate) spin: Option<Spin>,
    pub(crate) polling: Polling,
    /// The delay to add to the thread's next intercepted call, for a slow disk or the start of a program.
    pub(crate) owed_ns: u64,
    /// Whether the kernel executes its calls unchanged, while it talks to a [`Role::Device`].
    pub(crate) is_direct: bool,
    /// Whether it is about to repeat a call that it has tried without blocking.
    pub(crate) has_tried: bool,
    /// The progress of the call that it is about to repeat.
    pub(crate) continued: Option<Progress>,
    /// The calls that it must execute before its next intercepted one, each as a number and three arguments.
    pub(crate) inserted_calls: VecDeque<[u64; 4]>,
    /// The registers with which it continues after the action of SIGSEGV has been installed again.
    pub(crate) after_repair: Option<Box<user_regs_struct>>,
    /// The answer to its last request to the supervisor, until it has been fetched.
    pub(crate) answer: Vec<u8>,
}

impl Thread {
    /// Its signals, without a SIGSTOP of the supervisor's.
    fn signals(&self, id: Tid) -> Signals {
        if self.is_interrupted { id.signals_without(bit(libc::SIGSTOP)) } else { id.signals() }
    }

    pub(crate) fn waits_for_child(&self) -> bool {
        matches!(&self.state, State::InCall(call) if [libc::SYS_wait4, libc::SYS_waitid].contains(&call.number()))
    }
}

/// The state of a blocking call that acts on a file. As in Linux, the call stays with that file even if its descriptor
/// is closed meanwhile.
#[derive(Clone)]
pub(crate) struct Progress {
    /// A copy of the descriptor.
    pub(crate) file: Rc<OwnedFd>,
    pub(crate) kind: Descriptor,
    /// The number of bytes that the call has transferred.
    pub(crate) done: u64,
}

pub(crate) enum State {
    /// The thread is running, or will continue with its next instruction at its next turn.
    Runnable,
    /// The thread is stopped at the entry of a system call, which is evaluated at its next turn.
    InCall(Box<Call>),
    /// The thread is stopped at a crash point, until the node's agent releases it.
    Observed(Box<Call>),
    /// The thread waits for its child after `vfork`.
    Suspended,
    /// The main thread has exited, but other threads of its process still run.
    Zombie,
}

/// An intercepted system call.
pub(crate) struct Call {
    pub(crate) thread: Tid,
    pub(crate) registers: user_regs_struct,
    /// The time from which its time-out counts.
    pub(crate) since_ns: u64,
    /// `None` until it has waited for its file, or transferred a part of its bytes.
    pub(crate) progress: Option<Progress>,
    /// Whether it has been evaluated before.
    pub(crate) has_waited: bool,
    /// Whether another thread has woken it from a futex.
    pub(crate) is_woken: bool,
    /// Whether it is a crash point that the agent has yet to see.
    pub(crate) awaits_agent: bool,
    /// The value with which the agent has answered it.
    pub(crate) returns: Option<i64>,
    /// The signals that are known not to end its wait.
    pub(crate) blocks: u64,
}

impl Call {
    pub(crate) fn number(&self) -> i64 {
        self.registers.orig_rax as i64
    }

    pub(crate) fn args(&self) -> [u64; 6] {
        let registers = &self.registers;
        [registers.rdi, registers.rsi, registers.rdx, registers.r10, registers.r8, registers.r9]
    }
}

/// The crash points of a node that its agent has yet to see.
#[derive(Default)]
pub(crate) struct Observer {
    pub(crate) callers: VecDeque<Tid>,
    /// The agent's thread, while it waits for a caller.
    pub(crate) waiting: Option<Tid>,
}

pub(crate) struct FutexWaiter {
    pub(crate) thread: Tid,
    pub(crate) futex: Futex,
    pub(crate) bits: u32,
}

/// The identity of a futex, which includes its address.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Futex {
    Private(Tid, u64),
    /// A shared futex, identified only by its offset in the page: processes can map shared memory at different
    /// addresses.
    Shared(Host, u64),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// The `ITIMER_REAL` of a process.
    Alarm(Tid),
    /// A timerfd. Timers that expire together do so in the order of `serial`, since inode numbers vary.
    Descriptor { serial: u64, inode: u64 },
}

pub(crate) struct Notifier {
    pub(crate) process: Tid,
    /// The supervisor's end of the program's descriptor.
    pub(crate) end: UnixStream,
    pub(crate) reports: Reports,
    pub(crate) serial: u64,
    /// How often its timer has expired since the last read.
    pub(crate) expirations: u64,
}

impl Notifier {
    pub(crate) fn timer(&self, inode: u64) -> Timer {
        Timer::Descriptor { serial: self.serial, inode }
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Reports {
    Timer { clock: i32 },
    Signals { mask: u64 },
}

impl World {
    pub(crate) fn new(options: Options) -> Result<World> {
        let epoll = Rc::new(Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?);
        Ok(World {
            now_ns: 0,
            controller: Tid(0),
            processes: BTreeMap::new(),
            threads: BTreeMap::new(),
            agenda: BTreeSet::new(),
            futex_waiters: Vec::new(),
            timers: BTreeMap::new(),
            notifiers: BTreeMap::new(),
            notifiers_created: 0,
            points: options.points.map(Recording::watched).unwrap_or_default(),
            observers: BTreeMap::new(),
            network: Network::new(epoll.clone())?,
            epoll,
            faults: Faults::default(),
            file_times: FileTimes::new(),
            open_files: OpenFiles::default(),
            has_devices: false,
            steps: Steps::new(),
            pauses: Pauses::new(&options.pauses, options.seed),
            options,
            salt: 0,
            phase: Phase::Recording,
            turn: None,
            turn_began: None,
            history_began: None,
            warnings: BTreeSet::new(),
            udp_ports: BTreeSet::new(),
        })
    }

    pub(crate) fn thread(&mut self, thread: Tid) -> &mut Thread {
        self.threads.get_mut(&thread).expect("a traced thread")
    }

    pub(crate) fn process_of(&mut self, thread: Tid) -> &mut Process {
        self.processes.get_mut(&self.threads[&thread].process).expect("a thread has a process")
    }

    /// Runs an operation of the network that may send segments.
    pub(crate) fn on_network<T>(&mut self, act: impl FnOnce(&mut Network, &mut SendContext<'_>) -> T) -> T {
        let World { now_ns, network, faults, steps, salt, .. } = self;
        act(network, &mut SendContext { now_ns: *now_ns, salt: *salt, faults, steps })
    }

    pub(crate) fn threads_of(&self, process: Tid) -> impl Iterator<Item = Tid> {
        self.threads.iter().filter(move |(_, thread)| thread.process == process).map(|(&id, _)| id)
    }

    /// Whether this is the main thread of a process that still has other threads.
    pub(crate) fn leads_others(&self, thread: Tid) -> bool {
        self.threads_of(thread).any(|other| other != thread)
    }

    pub(crate) fn add_thread(&mut self, thread: Tid, process: Tid) {
        let owner = self.processes.get_mut(&process).expect("the process was added before");
        owner.threads += 1;
        let key = mix(!owner.key, owner.threads);
        let added = Thread {
            process,
            number: owner.threads,
            key,
            random: Bytes::new(!key),
            state: State::Runnable,
            due: None,
            watched: Vec::new(),
            is_overdue: false,
            may_be_signalled: false,
            is_interrupted: false,
            steps_over: None,
            spin: None,
            polling: Polling::default(),
            owed_ns: 0,
            is_direct: false,
            has_tried: false,
            continued: None,
            inserted_calls: VecDeque::new(),
            after_repair: None,
            answer: Vec::new(),
        };
        self.threads.insert(thread, added);
    }

    pub(crate) fn remove_thread(&mut self, thread: Tid) -> Option<Thread> {
        self.threads.get(&thread)?;
        self.stop_waiting(thread);
        self.open_files.forget_thread(thread);
        self.threads.remove(&thread)
    }

    pub(crate) fn remove_process(&mut self, process: Tid) -> Option<Process> {
        self.timers.remove(&Timer::Alarm(process));
        // A child may have inherited a timerfd or signalfd, so remove only those that no process has open.
        self.notifiers
            .retain(|_, notifier| notifier.process != process || (&notifier.end).write(&[]).is_ok());
        self.processes.remove(&process)
    }

    /// Arms or disarms a timer, and returns the remaining time and the interval that it had.
    pub(crate) fn set_timer(&mut self, timer: Timer, setting: Option<[u64; 2]>) -> [u64; 2] {
        let old = self.timers.remove(&timer);
        self.timers.extend(setting.map(|setting| (timer, setting)));
        old.map_or([0, 0], |[at_ns, interval_ns]| [at_ns.saturating_sub(self.now_ns), interval_ns])
    }

    pub(crate) fn expire(&mut self, timer: Timer) {
        let [_, interval_ns] = self.set_timer(timer, None);
        let has_owner = match timer {
            Timer::Alarm(process) => {
                let sent = kill(process.pid(), Signal::SIGALRM);
                self.notice_signals(|id, _| id == process);
                sent.is_ok()
            }
            Timer::Descriptor { inode, .. } => self.notifiers.get_mut(&inode).is_some_and(|notifier| {
                notifier.expirations += 1;
                let written = (&notifier.end).write(&[0]);
                !written.is_err_and(|error| error.kind() == ErrorKind::BrokenPipe)
            }),
        };
        if has_owner && interval_ns > 0 {
            self.timers.insert(timer, [self.now_ns.saturating_add(interval_ns), interval_ns]);
        }
    }

    /// A random number that depends only on the seed, the thread and the time.
    pub(crate) fn chance(&self, thread: Tid) -> u64 {
        mix(self.threads[&thread].key ^ self.salt, self.now_ns)
    }

    pub(crate) fn random_bytes(&mut self, thread: Tid, length: usize) -> Vec<u8> {
        let salt = self.salt;
        self.thread(thread).random.take(length, salt)
    }

    /// Gives a thread a turn at this time, unless it has an earlier one.
    pub(crate) fn run_at(&mut self, id: Tid, at_ns: u64) {
        let thread = self.threads.get_mut(&id).expect("a traced thread");
        let due = (at_ns.max(self.now_ns), mix(!thread.key ^ self.salt, at_ns));
        if thread.due.is_none_or(|earlier| due < earlier) {
            thread.due.replace(due).map(|later| self.agenda.remove(&(later, id)));
            self.agenda.insert((due, id));
        }
    }

    /// Wakes a thread at this time. A thread of the target runs a little later, which varies the order of threads.
    pub(crate) fn wake_at(&mut self, thread: Tid, at_ns: u64) {
        let is_target = self.process_of(thread).role == Role::Target;
        let delay_ns = if is_target { chance::delay_ns(self.chance(thread), WAKE_NS) } else { 0 };
        self.run_at(thread, at_ns.saturating_add(delay_ns));
    }

    pub(crate) fn wake(&mut self, thread: Tid) {
        self.unwatch(thread);
        self.wake_at(thread, self.now_ns);
    }

    /// Wakes a thread when one of these descriptors has one of its events.
    pub(crate) fn watch(
        &mut self,
        thread: Tid,
        descriptors: Vec<(Rc<OwnedFd>, EpollFlags)>,
    ) -> nix::Result<()> {
        for (descriptor, events) in descriptors {
            self.epoll.add(&descriptor, EpollEvent::new(events, THREAD_TOKEN | thread.0 as u64))?;
            self.thread(thread).watched.push(descriptor);
        }
        Ok(())
    }

    fn unwatch(&mut self, thread: Tid) {
        for descriptor in std::mem::take(&mut self.thread(thread).watched) {
            // Closing the copy would not remove it, because the file stays open.
            let _ = self.epoll.delete(&descriptor);
        }
    }

    /// Removes a thread from the agenda, and stops watching its descriptors.
    fn unschedule(&mut self, thread: Tid) {
        self.unwatch(thread);
        if let Some(due) = self.thread(thread).due.take() {
            self.agenda.remove(&(due, thread));
        }
    }

    /// Removes a thread from the agenda and from everything that could wake it.
    pub(crate) fn stop_waiting(&mut self, thread: Tid) {
        self.unschedule(thread);
        self.futex_waiters.retain(|waiter| waiter.thread != thread);
    }

    /// Takes a thread of a paused process off the agenda. It remains a futex waiter, so that it misses no wake-up.
    pub(crate) fn postpone(&mut self, thread: Tid) {
        self.unschedule(thread);
        self.thread(thread).is_overdue = true;
    }

    /// Ends the wait of the first `most` futex waiters that are chosen, and returns their number.
    pub(crate) fn wake_from_futex(&mut self, most: usize, is_chosen: impl Fn(&FutexWaiter) -> bool) -> usize {
        let chosen = self.futex_waiters.extract_if(.., |waiter| is_chosen(waiter)).take(most);
        let woken = Vec::from_iter(chosen.map(|waiter| waiter.thread));
        for &thread in &woken {
            if let State::InCall(call) = &mut self.thread(thread).state {
                call.is_woken = true;
            }
            self.wake(thread);
        }
        woken.len()
    }

    /// Looks for new signals in the chosen processes: pauses and resumes them, and wakes their waiting threads.
    pub(crate) fn notice_signals(&mut self, is_chosen: impl Fn(Tid, &Process) -> bool) {
        self.notice_signal(0, is_chosen);
    }

    /// The same after a process was sent the signal with this bit. Threads that block it in a wait are left alone.
    pub(crate) fn notice_signal(&mut self, sent: u64, is_chosen: impl Fn(Tid, &Process) -> bool) {
        let threads = self.threads.iter_mut().filter_map(|(id, thread)| {
            let process = &self.processes[&thread.process];
            (process.role != Role::Device && is_chosen(thread.process, process)).then_some(())?;
            let blocks = matches!(&thread.state, State::InCall(call) if call.blocks & sent != 0);
            thread.may_be_signalled |= blocks;
            (!blocks || *id == thread.process).then_some((id, thread))
        });
        let threads = Vec::from_iter(threads.map(|(&id, thread)| (id, thread.process, thread.signals(id))));
        let stopped = threads.iter().filter(|(.., signals)| signals.pending & bit(libc::SIGSTOP) != 0);
        let paused = BTreeSet::from_iter(stopped.map(|(_, process, _)| *process));
        for (id, process, signals) in threads {
            self.process_of(id).is_paused = paused.contains(&process);
            for notifier in self.notifiers.values().filter(|notifier| notifier.process == process) {
                if matches!(notifier.reports, Reports::Signals { mask } if signals.pending & mask != 0) {
                    // Ignore the error: if the buffer is full, the signalfd is already readable.
                    let _ = (&notifier.end).write(&[0]);
                }
            }
            let thread = self.thread(id);
            thread.may_be_signalled |= signals.pending != 0;
            if !paused.contains(&process) && std::mem::take(&mut thread.is_overdue) {
                self.wake(id);
            } else if signals.pending != 0 && matches!(thread.state, State::InCall(_)) {
                // Like the kernel, prefer the main thread for a signal that is sent to the process.
                if id == process { self.run_at(id, self.now_ns) } else { self.wake(id) }
            }
        }
    }

    /// The name of a thread in steps and messages, such as `n2 etcd thread 5`.
    pub(crate) fn name(&self, thread: Tid) -> Name<'_> {
        let thread = &self.threads[&thread];
        Name {
            process: &self.processes[&thread.process],
            thread: thread.number,
            wiring: &self.network.wiring,
        }
    }

    /// Records a step: a thread of the target has ended its turn, for the reason `how`.
    pub(crate) fn record(&mut self, thread: Tid, how: &str) {
        let thread = &self.threads[&thread];
        let process = &self.processes[&thread.process];
        if process.role == Role::Target {
            let name = Name { process, thread: thread.number, wiring: &self.network.wiring };
            self.steps.add(self.now_ns, format_args!("{name}: {how}"));
        }
    }
}

pub(crate) struct Name<'a> {
    process: &'a Process,
    thread: u64,
    wiring: &'a Wiring,
}

impl fmt::Display for Name<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} thread {}", self.process.host.name(self.wiring), self.process.program, self.thread)
    }
}
