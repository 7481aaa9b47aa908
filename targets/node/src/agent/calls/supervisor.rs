//! The thread that answers the intercepted system calls of one process and of its children.

use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::Arc;
use std::thread;

use anyhow::{Context as _, Result};
use nix::errno::Errno;
use nix::libc::seccomp_notif;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::{Answer, Call, Observed, Release, Table};
use crate::sys::{self, Reply};

/// Starts the thread, which first receives the seccomp listener descriptor over `socket`.
pub(super) fn start(socket: OwnedFd, answers: Arc<Table>) -> Result<()> {
    let thread = thread::Builder::new().name("calls".into()).spawn(move || {
        let served = sys::receive_descriptor(&socket).and_then(|listener| match listener {
            Some(listener) => serve(Arc::new(listener), &answers),
            // The process was not started.
            None => Ok(()),
        });
        if let Err(error) = served {
            eprintln!("answering system calls: {error}; from now on they fail");
        }
    });
    thread.map(drop).context("starting a thread for system calls")
}

/// Answers calls until the last process with this filter has exited.
fn serve(listener: Arc<OwnedFd>, answers: &Arc<Table>) -> std::io::Result<()> {
    sys::wake_at_once(listener.as_fd());
    loop {
        let mut ends = [PollFd::new(listener.as_fd(), PollFlags::POLLIN)];
        match poll(&mut ends, PollTimeout::NONE) {
            Ok(_) => {}
            Err(Errno::EINTR) => continue,
            Err(errno) => return Err(errno.into()),
        }
        if !ends[0].revents().is_some_and(|events| events.contains(PollFlags::POLLIN)) {
            return Ok(());
        }
        // `None` if the calling thread was killed or interrupted in the meantime.
        let Some(waiting) = sys::next_call(listener.as_fd())? else { continue };
        let observed =
            answers.observer.as_ref().and_then(|it| it.observe(&call(&listener, &waiting, answers)));
        if let Some(Observed::Now(how)) = observed {
            release(&listener, answers, &waiting, how)?;
            continue;
        } else if let Some(Observed::Later(wait)) = observed {
            let (listener, answers) = (listener.clone(), answers.clone());
            let held = move || {
                if let Err(error) = release(&listener, &answers, &waiting, wait()) {
                    eprintln!("answering a held system call: {error}");
                }
            };
            let Err(error) = thread::Builder::new().name("held".into()).spawn(held) else { continue };
            eprintln!("cannot start a thread to hold a system call: {error}; the call continues");
        }
        answer(&listener, answers, &waiting)?;
    }
}

fn call<'a>(listener: &'a OwnedFd, waiting: &seccomp_notif, table: &Table) -> Call<'a> {
    Call {
        number: i64::from(waiting.data.nr),
        args: waiting.data.args,
        thread: waiting.pid as i32,
        is_test: table.is_test,
        id: waiting.id,
        listener: Some(listener.as_fd()),
    }
}

fn release(
    listener: &Arc<OwnedFd>,
    table: &Table,
    held: &seccomp_notif,
    how: Release,
) -> std::io::Result<()> {
    match how {
        Release::Return(value) => reply(listener, held.id, Answer::Return(value)),
        Release::Pass => answer(listener, table, held),
    }
}

fn answer(listener: &Arc<OwnedFd>, table: &Table, waiting: &seccomp_notif) -> std::io::Result<()> {
    let call = call(listener, waiting, table);
    let answer = table.answers.get(&call.number).map_or(Answer::Pass, |who| who.answer(&call));
    let is_skipped =
        matches!(answer, Answer::Pass) && table.skipped.iter().any(|it| it.matches(call.number, &call.args));
    reply(listener, call.id, if is_skipped { Answer::Return(0) } else { answer })
}

fn reply(listener: &Arc<OwnedFd>, id: u64, answer: Answer) -> std::io::Result<()> {
    match answer {
        Answer::Pass => sys::answer_call(listener.as_fd(), id, Reply::Pass),
        Answer::Return(value) => sys::answer_call(listener.as_fd(), id, Reply::Value(value)),
        Answer::Fail(errno) => sys::answer_call(listener.as_fd(), id, Reply::Error(errno as i32)),
        Answer::PassAfter(wait) => {
            let its = listener.clone();
            let late = move || {
                wait();
                if let Err(error) = sys::answer_call(its.as_fd(), id, Reply::Pass) {
                    eprintln!("answering a system call late: {error}");
                }
            };
            let Err(error) = thread::Builder::new().name("late".into()).spawn(late) else { return Ok(()) };
            eprintln!("cannot start a thread to delay a system call: {error}; the call is not delayed");
            sys::answer_call(listener.as_fd(), id, Reply::Pass)
        }
    }
}
