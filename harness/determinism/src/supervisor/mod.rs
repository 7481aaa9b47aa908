//! The main loop: gives each thread its turn, and follows processes and threads from their start to their end.

mod inits;
mod preemption;

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use nix::errno::Errno;
use nix::libc;
use nix::poll::PollTimeout;
use nix::sys::epoll::EpollEvent;
use nix::sys::ptrace::{self, Options as Traced};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{Signal, kill};
use squall_node::Unavailable;
use squall_node::procfs;

use crate::calls::{self, Next};
use crate::chance::mix;
use crate::network::{CONTROLLER, Host};
use crate::options::Options;
use crate::processor::Processor;
use crate::program::VirtualVdso;
use crate::progress::Progress;
use crate::state::{Futex, Phase, Process, Role, State, THREAD_TOKEN, World};
use crate::tracee::Tid;
use crate::watchdog::{Alarm, LIMIT_S, TICK, Watchdog};
use crate::{program, sys};

/// The stop signal that ptrace reports when a tracee returns from a system call.
const CALL_RETURNS: i32 = libc::SIGTRAP | 0x80;

struct Supervisor {
    world: World,
    /// The controller's exit code, once it has ended.
    code: Option<i32>,
    processor: Processor,
    progress: Option<Progress>,
    vdso: VirtualVdso,
    /// New threads whose first stop was reported before their creation was.
    unannounced: BTreeSet<Tid>,
    /// Whether a signal from the user has been passed on to the controller.
    is_stopping: bool,
    inits: Vec<inits::Init>,
}

/// Runs `command` and all its descendants deterministically, and returns its exit code. Call it in a cell, from a
/// process with one thread and no children. SIGINT, SIGTERM and SIGHUP are passed on to the command.
///
/// # Errors
/// [`Unavailable`] if processes cannot be traced here, or if a program waits in a way that is not simulated.
pub fn supervise(command: Command, options: Options) -> Result<i32> {
    sys::forbid_time_stamps(true).context("intercepting the time stamp counter")?;
    let code = start(command, options).and_then(|mut supervisor| supervisor.run());
    sys::tick_every(Duration::ZERO)?;
    sys::forbid_time_stamps(false)?;
    code
}

fn start(mut command: Command, options: Options) -> Result<Supervisor> {
    let (seed, progress) = (options.seed, options.shows_progress.then(Progress::new));
    let processor = Processor::bind().context("choosing a processor")?;
    Processor::hide_others();
    let (mut world, mut vdso) = (World::new(options)?, VirtualVdso::new()?);
    sys::be_traced(&mut command, calls::filter(&world));
    let child = command.spawn().map_err(|error| {
        let remedy =
            "allow ptrace and seccomp (kernel.yama.ptrace_scope below 3), and use no debugger on squall";
        Unavailable::new(format!("processes cannot be traced here ({error})"), remedy)
    })?;
    let controller = Tid(child.id() as i32);
    sys::wait(controller.0).context("waiting for the controller to start")?;
    let options = Traced::PTRACE_O_EXITKILL
        | Traced::PTRACE_O_TRACESYSGOOD
        | Traced::PTRACE_O_TRACESECCOMP
        | Traced::PTRACE_O_TRACECLONE
        | Traced::PTRACE_O_TRACEFORK
        | Traced::PTRACE_O_TRACEVFORK
        | Traced::PTRACE_O_TRACEEXEC;
    ptrace::setoptions(controller.pid(), options).context("tracing the controller")?;
    world.controller = controller;
    world.processes.insert(controller, Process::new(controller, mix(seed, 0), 0)?);
    world.add_thread(controller, controller);
    program::prepare(&mut world, &mut vdso, controller)?;
    world.wake(controller);
    // The network holds one descriptor for each socket of the whole cluster.
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
    sys::catch(&[Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGALRM])?;
    sys::tick_every(TICK)?;
    let (code, unannounced, is_stopping, inits) = Default::default();
    Ok(Supervisor { world, code, processor, progress, vdso, unannounced, is_stopping, inits })
}

impl Supervisor {
    fn run(&mut self) -> Result<i32> {
        loop {
            self.handle_own_signals()?;
            if let Some(code) = self.code {
                return Ok(code);
            }
            self.collect_events(PollTimeout::ZERO)?;
            let world = &mut self.world;
            let turn = world.agenda.first().map(|&((at_ns, _), thread)| (at_ns, thread));
            let timer = world.timers.iter().map(|(&timer, &[at_ns, _])| (at_ns, timer)).min();
            let segment_ns = world.network.next_event_ns();
            let times = [segment_ns, timer.map(|it| it.0), turn.map(|it| it.0)];
            let next_ns = times.into_iter().flatten().min().context("every thread is blocked forever")?;
            if world.phase == Phase::Held && next_ns > world.now_ns {
                self.follow_real_time(next_ns)?;
                continue;
            }
            world.advance_to(next_ns);
            if segment_ns == Some(next_ns) {
                world.on_network(|network, around| network.perform_next_event(around));
            } else if let Some((_, timer)) = timer.filter(|it| it.0 == next_ns) {
                world.expire(timer);
            } else if let Some((_, thread)) = turn {
                self.give_turn(thread)?;
            }
        }
    }

    /// Handles the effects of the last step: segments that programs have written, and descriptors that have become
    /// ready.
    fn collect_events(&mut self, timeout: PollTimeout) -> Result<()> {
        let mut events = vec![EpollEvent::empty(); 64];
        let count = loop {
            match self.world.epoll.wait(&mut events, timeout) {
                Ok(count) if count == events.len() => events.resize(4 * count, EpollEvent::empty()),
                Ok(count) => break count,
                Err(Errno::EINTR) => return Ok(()),
                Err(errno) => return Err(errno).context("waiting for descriptors"),
            }
        };
        events.truncate(count);
        events.sort_unstable_by_key(EpollEvent::data);
        for event in &events {
            if event.data() & THREAD_TOKEN != 0 {
                self.world.wake(Tid(event.data() as i32));
            } else {
                let id = event.data() as usize;
                self.world.on_network(|network, around| network.serve(id, event.events(), around));
            }
        }
        // Serving a socket can make another ready, which must be noticed before the clock advances.
        match events.first().is_some_and(|event| event.data() & THREAD_TOKEN == 0) {
            true => self.collect_events(PollTimeout::ZERO),
            false => Ok(()),
        }
    }

    /// Advances the virtual time at the speed of real time, up to `next_ns` at most.
    fn follow_real_time(&mut self, next_ns: u64) -> Result<()> {
        let (began, wait_ms) = (sys::real_time(), (next_ns - self.world.now_ns).div_ceil(1_000_000).min(100));
        self.collect_events(PollTimeout::from(wait_ms as u8))?;
        self.world.now_ns += (sys::real_time() - began).as_nanos() as u64;
        Ok(())
    }

    /// Forwards the user's signals to the controller. Returns whether the supervisor's periodic timer has fired.
    fn handle_own_signals(&mut self) -> Result<bool> {
        let mut has_ticked = false;
        while let Some(signal) = sys::take_signal() {
            if signal == Signal::SIGALRM {
                self.processor.balance(self.world.threads.keys().copied());
                if let Some(progress) =
                    self.progress.as_mut().filter(|_| self.world.phase == Phase::Recording)
                {
                    progress.tick(self.world.now_ns, self.world.pauses.zero_ns);
                }
                has_ticked = true;
            } else if std::mem::replace(&mut self.is_stopping, true) {
                // On a second signal, exit at once: the controller may not get a turn soon. That ends all processes of
                // the run.
                std::process::exit(128 + signal as i32);
            } else {
                kill(self.world.controller.pid(), signal)?;
                self.world.notice_signals(|_, process| process.host == CONTROLLER);
            }
        }
        Ok(has_ticked)
    }

    /// Runs a thread until it waits or ends.
    fn give_turn(&mut self, thread: Tid) -> Result<()> {
        if self.world.process_of(thread).is_paused {
            self.world.postpone(thread);
            return Ok(());
        }
        self.world.stop_waiting(thread);
        if !self.world.process_of(thread).is_squall {
            self.world.file_times.advance(self.world.now_ns);
        }
        self.world.turn = Some(thread);
        self.world.turn_began = (self.world.phase != Phase::Recording).then(sys::real_time);
        let mut next = match std::mem::replace(&mut self.world.thread(thread).state, State::Runnable) {
            State::InCall(call) => calls::evaluate(&mut self.world, call),
            _ => Next::Resume,
        };
        if !matches!(next, Next::Yield) {
            calls::show_time(&mut self.world, thread);
            self.world.arm_pauses(thread);
        }
        let (mut thread, mut signal) = (thread, 0);
        loop {
            let then = match next {
                Next::Yield => break,
                Next::Resume => None,
                Next::Return(then) => Some(then),
            };
            if self.world.process_of(thread).role == Role::Device {
                let _ = sys::resume(thread.0, then.is_some(), signal);
                break;
            }
            let Some(status) = self.run_to_stop(&mut thread, then.is_some(), std::mem::take(&mut signal))?
            else {
                break;
            };
            self.reap_lingering();
            next = match (libc::WSTOPSIG(status), status >> 16, then) {
                (CALL_RETURNS, _, Some(then)) => self.after_call(thread, then)?,
                (_, libc::PTRACE_EVENT_SECCOMP, _) => calls::enter(&mut self.world, thread),
                (_, 0, _) => {
                    let next;
                    (signal, next) = self.handle_signal(thread, libc::WSTOPSIG(status));
                    signal = self.spare_init(thread, signal);
                    next
                }
                (_, event, _) => self.handle_event(thread, event)?,
            };
            if self.world.threads.get(&thread).is_some_and(|it| matches!(it.state, State::Zombie)) {
                self.let_first_thread_exit(thread);
            }
        }
        self.world.turn = None;
        Ok(())
    }

    /// Handles a thread that is about to receive a signal. Returns the signal to deliver instead, or 0 for none.
    fn handle_signal(&mut self, thread: Tid, signal: i32) -> (i32, Next) {
        match signal {
            libc::SIGSEGV => {
                calls::read_counter(&mut self.world, thread).map_or((signal, Next::Resume), |next| (0, next))
            }
            libc::SIGTRAP => self.at_breakpoint(thread).map_or((signal, Next::Resume), |next| (0, next)),
            // A real stop would keep the thread from ending its turn. Pauses work without the delivery of the signal.
            libc::SIGSTOP | libc::SIGTSTP | libc::SIGTTIN | libc::SIGTTOU => (0, Next::Resume),
            _ => (signal, Next::Resume),
        }
    }

    fn after_call(&mut self, thread: Tid, then: calls::Then) -> Result<Next> {
        if then.may_kill() {
            self.reap_killed()?;
        }
        Ok(match self.world.threads.contains_key(&thread) {
            true => then.finish(&mut self.world, thread),
            false => Next::Yield,
        })
    }

    /// Waits until the running thread stops, and returns the status. `None` if it has ended. If it computes for
    /// long and `may_interrupt` is set, it is sent SIGSTOP.
    fn wait_for(
        &mut self,
        running: &mut Tid,
        watchdog: &mut Watchdog,
        may_interrupt: bool,
    ) -> Result<Option<i32>> {
        let process = self.world.threads[running].process;
        // A wait for any tracee makes the kernel look at each. Others matter only if they are FUSE servers, or end
        // with the running thread's program, which can wait for the next tick.
        let mut only = Some(*running).filter(|_| !self.world.has_devices);
        loop {
            match self.next_status(only.take())? {
                Some((thread, status)) if !libc::WIFSTOPPED(status) => {
                    if thread == *running {
                        self.reap_killed()?;
                        return Ok(None);
                    }
                }
                Some((thread, status)) if thread == *running => return Ok(Some(status)),
                // A thread that starts a program takes over the id of its process.
                Some((thread, status)) if thread == process && status >> 16 == libc::PTRACE_EVENT_EXEC => {
                    let moved = self.world.remove_thread(*running).expect("the running thread");
                    self.world.remove_thread(thread);
                    self.world.threads.insert(thread, moved);
                    *running = thread;
                    return Ok(Some(status));
                }
                Some((thread, status)) => {
                    // The running thread may be blocked on a FUSE server that is still working, so reset the watchdog.
                    watchdog.has_progressed();
                    self.serve_device(thread, status)?;
                }
                None if !self.world.threads.contains_key(running) => {
                    return self.reap_killed().map(|()| None);
                }
                None if process == self.world.controller => {}
                None => {
                    let &mut Process { host, has_spun, .. } = self.world.process_of(*running);
                    let Some(alarm) = watchdog.check(*running, has_spun) else { continue };
                    if self.world.phase == Phase::Judging && host == CONTROLLER {
                        // This is the user's model or checker. Without it the run still gets a verdict.
                        if matches!(alarm, Alarm::Sleeps(_)) || watchdog.computed().as_secs() >= LIMIT_S {
                            let _ = kill(process.pid(), Signal::SIGKILL);
                        }
                    } else if let Alarm::Sleeps(what) = alarm {
                        let what = format!("{} {what}", self.world.name(*running));
                        bail!(Unavailable::new(what, "run this system without --deterministic"));
                    } else if may_interrupt {
                        self.world.thread(*running).is_interrupted =
                            sys::stop_thread(process.0, running.0).is_ok();
                    }
                }
            }
        }
    }

    /// Waits until the `only` tracee, or else any, stops or exits; `None` if the periodic timer fires first. Exits are
    /// also handled here.
    fn next_status(&mut self, mut only: Option<Tid>) -> Result<Option<(Tid, i32)>> {
        loop {
            match sys::wait(only.map_or(-1, |thread| thread.0)) {
                Ok((thread, status)) => {
                    if !libc::WIFSTOPPED(status) {
                        self.remove(Tid(thread), status);
                    }
                    return Ok(Some((Tid(thread), status)));
                }
                Err(Errno::EINTR) if self.handle_own_signals()? => {
                    self.set_lingering_aside();
                    return Ok(None);
                }
                Err(Errno::EINTR) => {}
                // The thread has started a program, and now has the id of its process.
                Err(Errno::ECHILD) if only.is_some() => only = None,
                Err(errno) => return Err(errno).context("waiting for a traced process"),
            }
        }
    }

    /// Handles a stop of a thread whose turn it is not: a thread of a FUSE server, or a new thread.
    fn serve_device(&mut self, thread: Tid, status: i32) -> Result<()> {
        if !self.world.threads.contains_key(&thread) {
            self.unannounced.insert(thread);
            return Ok(());
        }
        let signal = match status >> 16 {
            0 => self.handle_signal(thread, libc::WSTOPSIG(status)).0,
            libc::PTRACE_EVENT_SECCOMP => {
                calls::enter(&mut self.world, thread);
                0
            }
            event => self.handle_event(thread, event).map(|_| 0)?,
        };
        let _ = sys::resume(thread.0, false, signal);
        Ok(())
    }

    /// Handles the start of a thread, a process or a program.
    fn handle_event(&mut self, thread: Tid, event: i32) -> Result<Next> {
        if event == libc::PTRACE_EVENT_EXEC {
            program::prepare(&mut self.world, &mut self.vdso, thread)?;
            let process = self.world.threads[&thread].process;
            self.release_parent(process);
            return Ok(Next::Resume);
        }
        let Ok(child) = ptrace::getevent(thread.pid()).map(|id| Tid(id as i32)) else {
            return Ok(Next::Resume);
        };
        if !self.unannounced.remove(&child) {
            while sys::wait(child.0) == Err(Errno::EINTR) {}
        }
        let (mut process, now_ns) = (self.world.threads[&thread].process, self.world.now_ns);
        if !std::fs::exists(procfs::Process::of(process.0).thread(child.0).path("")).unwrap_or(false) {
            let parent = self.world.process_of(thread);
            parent.children += 1;
            let forked = Process {
                host: parent.host,
                role: parent.role,
                observed_by: parent.observed_by,
                is_squall: parent.is_squall,
                clock_page: parent.clock_page,
                syscall_instruction: parent.syscall_instruction,
                segv_action: parent.segv_action,
                trap_action: parent.trap_action,
                has_trapped: parent.has_trapped,
                program: parent.program.clone(),
                breakpoints: parent.breakpoints.clone(),
                suspended_parent: (event == libc::PTRACE_EVENT_VFORK).then_some(thread),
                ..Process::new(child, mix(parent.key, parent.children), now_ns)?
            };
            self.world.processes.insert(child, forked);
            if self.world.processes[&child].is_squall {
                self.note_namespace(child);
            }
            process = child;
        }
        self.world.add_thread(child, process);
        if self.world.process_of(child).role == Role::Device {
            sys::resume(child.0, false, 0)?;
            return Ok(Next::Resume);
        }
        self.world.wake(child);
        if event != libc::PTRACE_EVENT_VFORK {
            return Ok(Next::Resume);
        }
        self.world.thread(thread).state = State::Suspended;
        self.world.record(thread, "vfork");
        Ok(Next::Yield)
    }

    fn release_parent(&mut self, child: Tid) {
        let parent = self.world.processes.get_mut(&child).and_then(|child| child.suspended_parent.take());
        if let Some(parent) = parent.filter(|parent| self.world.threads.contains_key(parent)) {
            self.world.wake(parent);
        }
    }

    /// Lets a process's main thread exit, and polls until it has: the kernel reports its exit only after all other
    /// threads'.
    fn let_first_thread_exit(&mut self, thread: Tid) {
        let _ = sys::resume(thread.0, false, 0);
        while thread.procfs().stat().is_some_and(|stat| stat.state != 'Z') {
            std::thread::yield_now();
        }
        self.wake_joiners(thread);
    }

    /// Wakes all of a process's waiters on shared futexes. When a thread exits, the kernel wakes its joiner through a
    /// shared futex whose address the supervisor does not know. The other waiters tolerate a spurious wake-up.
    fn wake_joiners(&mut self, process: Tid) {
        let threads = BTreeSet::from_iter(self.world.threads_of(process));
        self.world.wake_from_futex(usize::MAX, |waiter| {
            matches!(waiter.futex, Futex::Shared(..)) && threads.contains(&waiter.thread)
        });
    }

    /// Waits until every thread that has received SIGKILL is gone, so that none of them acts during a later turn.
    fn reap_killed(&mut self) -> Result<()> {
        loop {
            let world = &self.world;
            let mut dying = world.threads.iter().filter(|&(&id, thread)| match thread.state {
                State::Zombie => !world.leads_others(id),
                _ => world.processes[&thread.process].role != Role::Device && id.is_dying(),
            });
            if self.code.is_some() || dying.next().is_none() {
                return Ok(());
            }
            if let Some((thread, status)) = self.next_status(None)?.filter(|it| libc::WIFSTOPPED(it.1)) {
                self.serve_device(thread, status)?;
            }
        }
    }

    /// Removes a thread that has exited, and wakes the threads that may be waiting for its exit.
    fn remove(&mut self, id: Tid, status: i32) {
        self.unannounced.remove(&id);
        let Some(thread) = self.world.remove_thread(id) else { return };
        if id != thread.process {
            return self.wake_joiners(thread.process);
        }
        if id == self.world.controller {
            let by_signal = libc::WIFSIGNALED(status).then(|| 128 + libc::WTERMSIG(status));
            self.code = Some(by_signal.unwrap_or(libc::WEXITSTATUS(status)));
        }
        self.release_parent(id);
        if let Some(ended) = self.world.remove_process(id) {
            self.announce_exit(ended.host);
        }
    }

    /// Wakes the threads that may be waiting for a process of this host to exit.
    fn announce_exit(&mut self, host: Host) {
        self.world.notice_signals(|_, process| [host, CONTROLLER].contains(&process.host));
        let waiting = self.world.threads.iter().filter(|(_, thread)| thread.waits_for_child());
        for thread in Vec::from_iter(waiting.map(|(&id, _)| id)) {
            if [host, CONTROLLER].contains(&self.world.process_of(thread).host) {
                self.world.wake(thread);
            }
        }
    }
}
