//! Answers the calls that set and read the ids of a process whose users are [imitated](crate::containers::imitation).

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use nix::libc::{self, user_regs_struct};
use nix::sys::ptrace;

use super::{Answer, Answers, Call, Watched};
use crate::agent::tracee::{Stop, Tracee};
use crate::containers::imitation::{self, Credentials, Imitated};
use crate::sys::{self, Reply};

/// How long a thread may take to stop, even on a busy machine.
const STOP_MAX: Duration = Duration::from_secs(20);

pub(in crate::agent) struct ImitatedUsers;

impl Answers for ImitatedUsers {
    fn watched(&self) -> Vec<Watched> {
        imitation::calls().map(Watched::every).into()
    }

    fn answer(&self, call: &Call<'_>) -> Answer {
        let Some(Imitated { result, moves }) = imitation::perform(call.thread, call.number, call.args) else {
            return Answer::Pass;
        };
        // A fault may be tracing the process. Its next call is another chance.
        if let Some((credentials, value)) = moves.zip(result.ok())
            && let Err(error) = answer_in_namespace(call, value, credentials)
        {
            eprintln!("giving pid {} a user namespace: {error:#}", call.thread);
        }
        // A second answer to a call has no effect.
        result.map_or_else(Answer::Fail, Answer::Return)
    }
}

/// Answers a call, and makes the caller enter a new user namespace before it continues.
fn answer_in_namespace(call: &Call<'_>, value: i64, credentials: Credentials) -> Result<()> {
    let thread = Tracee::seize(call.thread)?;
    ptrace::interrupt(thread.id())?;
    let is_in_call = call.still_waits().is_ok();
    sys::answer_call(call.listener.context("the call has no listener")?, call.id, Reply::Value(value))?;
    ensure!(thread.wait(STOP_MAX)? == Stop::Interrupt, "it has ended");
    let saved = ptrace::getregs(thread.id())?;
    // Before Linux 5.19, the interruption or a signal ends the wait for the answer.
    ptrace::setregs(thread.id(), unsharing(saved, call.number, is_in_call).context("it has left its call")?)?;
    let stepped = thread.without_signals(|| thread.step(STOP_MAX));
    ptrace::setregs(thread.id(), saved)?;
    stepped.and_then(|()| Ok(credentials.map(call.thread)?))
}

/// The registers with which a thread, stopped after the call of this number, executes `unshare` in its place.
#[cfg(target_arch = "x86_64")]
fn unsharing(after: user_regs_struct, number: i64, _is_in_call: bool) -> Option<user_regs_struct> {
    let (rax, rdi) = (libc::SYS_unshare as u64, libc::CLONE_NEWUSER as u64);
    let registers = user_regs_struct { rip: after.rip - 2, orig_rax: u64::MAX, rax, rdi, ..after };
    (after.orig_rax == number as u64).then_some(registers)
}

#[cfg(target_arch = "aarch64")]
fn unsharing(mut after: user_regs_struct, _number: i64, is_in_call: bool) -> Option<user_regs_struct> {
    (after.pc, after.regs[8], after.regs[0]) =
        (after.pc - 4, libc::SYS_unshare as u64, libc::CLONE_NEWUSER as u64);
    is_in_call.then_some(after)
}
