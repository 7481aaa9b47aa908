//! The first process of a service's pid namespace, which the kernel treats differently from all others.

use std::fs;

use nix::errno::Errno;
use nix::libc::{self, user_regs_struct};
use nix::sys::ptrace;

use super::Supervisor;
use crate::network::Host;
use crate::sys;
use crate::tracee::Tid;

/// The signals that the processor causes.
const FAULTS: [i32; 5] = [libc::SIGSEGV, libc::SIGBUS, libc::SIGILL, libc::SIGFPE, libc::SIGTRAP];

pub(super) struct Init {
    pid: Tid,
    host: Host,
    /// The processes that the agent has started in its namespace, such as health checks. Its exit is complete only when
    /// the agent has reaped them, so the agent must get a turn before.
    guests: Vec<Tid>,
    /// Its threads, once it waits for that. They are no longer part of the world.
    lingering: Vec<Tid>,
}

impl Init {
    fn has_guests(&mut self) -> bool {
        self.guests.retain(|guest| guest.procfs().stat().is_some());
        !self.guests.is_empty()
    }
}

impl Supervisor {
    /// Notes a new process of an agent, if it is in the pid namespace of a service.
    pub(super) fn note_namespace(&mut self, child: Tid) {
        let namespace = |process: Tid| fs::read_link(process.procfs().path("ns/pid")).ok();
        let (host, processes) = (self.world.processes[&child].host, &self.world.processes);
        self.inits.retain(|init| !init.lingering.is_empty() || processes.contains_key(&init.pid));
        match child.status().numbers("NSpid")[..] {
            [_, _, 1] => {
                self.inits.push(Init { pid: child, host, guests: Vec::new(), lingering: Vec::new() })
            }
            [_, _, _] => {
                let parent = child.procfs().stat().map(|stat| Tid(stat.parent));
                let joined = self.inits.iter_mut().find(|init| namespace(init.pid) == namespace(child));
                if let Some(init) = joined.filter(|init| Some(init.pid) != parent) {
                    init.has_guests();
                    init.guests.push(child);
                }
            }
            _ => {}
        }
    }

    /// Removes from the world each init that has killed the others of its namespace, and waits for the agent.
    pub(super) fn set_lingering_aside(&mut self) {
        for at in 0..self.inits.len() {
            let init = &mut self.inits[at];
            let mut threads = Vec::from_iter(self.world.threads_of(init.pid));
            let is_quiet = |id: &Tid| {
                id.procfs().stat().is_none_or(|stat| matches!(stat.state, 'S' | 'I') || stat.is_zombie())
            };
            let has_ended = |id: &Tid| !self.world.processes.contains_key(id);
            if !threads.is_empty()
                && init.has_guests()
                && init.guests.iter().all(has_ended)
                && init.pid.procfs().is_exiting()
                && threads.iter().all(is_quiet)
            {
                threads.sort_by_key(|thread| *thread == init.pid);
                init.lingering.clone_from(&threads);
                threads.into_iter().for_each(|thread| self.remove(thread, 0));
            }
        }
    }

    /// Completes the exit of each init whose guests the agent has reaped by now.
    pub(super) fn reap_lingering(&mut self) {
        let ended = Vec::from_iter(
            self.inits.extract_if(.., |init| !init.lingering.is_empty() && !init.has_guests()),
        );
        for Init { host, lingering, .. } in ended {
            lingering.iter().for_each(|thread| while sys::wait(thread.0) == Err(Errno::EINTR) {});
            self.announce_exit(host);
        }
    }

    /// The signal to deliver in place of this one. A fault does not end an init that is traced, which would repeat the
    /// instruction for ever. It exits instead, with the code by which Docker reports the signal.
    pub(super) fn spare_init(&mut self, thread: Tid, signal: i32) -> i32 {
        let is_fatal = FAULTS.contains(&signal)
            && self.inits.iter().any(|init| init.pid == self.world.threads[&thread].process)
            && ptrace::getsiginfo(thread.pid()).is_ok_and(|info| info.si_code > 0)
            && thread.signals().has_default_action(signal);
        let Some(Ok(registers)) = is_fatal.then(|| thread.registers()) else { return signal };
        let (rip, rax) = (self.world.process_of(thread).syscall_instruction, libc::SYS_exit_group as u64);
        thread.set_registers(user_regs_struct { rip, rax, rdi: 128 + signal as u64, ..registers });
        0
    }
}
