//! Closes the sources of time and randomness that a program can use without a system call.

use anyhow::{Context as _, Result};
use nix::libc;

use crate::network::CONTROLLER;
use crate::state::{Role, World};
use crate::tracee::Tid;

/// The rate of the virtual time stamp counter, in cycles per nanosecond.
const CYCLES_PER_NS: u64 = 2;

/// Prepares a process that is stopped before the first instruction of a program. It hides the vDSO, so that clocks are
/// read by system calls, and replaces the random bytes that the kernel has put on the stack.
pub(crate) fn prepare(world: &mut World, thread: Tid) -> Result<()> {
    let random = world.thread(thread).random.take(16);
    let rewrite = || {
        let word = |address| thread.read_words::<1>(address).map(|[word]| word);
        // The stack holds argc, the arguments and the environment, each ended by null, and then the auxiliary vector.
        let stack = thread.registers()?.rsp;
        let mut at = stack + 8 * (word(stack)? + 2);
        while word(at)? != 0 {
            at += 8;
        }
        at += 8;
        loop {
            match thread.read_words(at)? {
                [libc::AT_NULL, _] => return nix::Result::Ok(()),
                [libc::AT_SYSINFO_EHDR, _] => thread.write_words(at, &[libc::AT_IGNORE])?,
                [libc::AT_RANDOM, address] => thread.write(address, &random)?,
                _ => {}
            }
            at += 16;
        }
    };
    rewrite().context("preparing a new program")?;
    let (command, process) = (thread.proc_file("cmdline"), world.process_of(thread));
    let path = command.split('\0').next().unwrap_or_default();
    process.program = path.rsplit('/').next().unwrap_or_default().to_owned();
    if process.host != CONTROLLER {
        process.role = Role::Target;
    }
    Ok(())
}

/// The signal that a thread receives in place of the one that has stopped it. That is none if the thread has read the
/// time stamp counter, which is emulated here.
pub(crate) fn signal_to_deliver(world: &World, thread: Tid, signal: i32) -> i32 {
    let emulate = || {
        let mut registers = thread.registers().ok()?;
        match thread.read(registers.rip, 3).ok()?[..] {
            // rdtsc
            [0x0f, 0x31, _] => registers.rip += 2,
            // rdtscp, which also returns the processor's number
            [0x0f, 0x01, 0xf9] => (registers.rip, registers.rcx) = (registers.rip + 3, 0),
            _ => return None,
        }
        let cycles = (crate::calls::BOOTED_NS + world.now_ns) * CYCLES_PER_NS;
        (registers.rax, registers.rdx) = (cycles & 0xffff_ffff, cycles >> 32);
        thread.set_registers(registers);
        Some(())
    };
    match signal {
        libc::SIGSEGV if emulate().is_some() => 0,
        // A real stop would keep the thread from ending its turn. Pauses work without the delivery of the signal.
        libc::SIGSTOP | libc::SIGTSTP | libc::SIGTTIN | libc::SIGTTOU => 0,
        _ => signal,
    }
}
