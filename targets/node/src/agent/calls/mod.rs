//! Lets a fault answer the target's system calls instead of the kernel, using seccomp user notification (seccomp(2),
//! `seccomp_unotify(2)`).
//!
//! A filter is installed in each process of the target before its program starts, and children inherit it. A selected
//! call blocks until the agent has answered (about 10 µs); other calls have almost no overhead. A filter cannot be
//! removed, so an inactive fault lets calls pass. If the agent dies, selected calls fail with ENOSYS. That is harmless,
//! because the target dies with its agent.

mod files;
mod filter;
mod forwarded;
mod supervisor;
mod users;

use std::collections::BTreeMap;
use std::io::{IoSlice, IoSliceMut};
use std::os::fd::BorrowedFd;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socketpair};
use nix::sys::uio::{RemoteIoVec, process_vm_readv, process_vm_writev};
use nix::unistd::Pid;

pub(super) use self::files::WouldWait;
pub(crate) use self::filter::one_user_filter;
pub use self::filter::tracing_filter;
pub use self::filter::{Test, Watched};
pub(super) use self::users::ImitatedUsers;
use crate::unavailable::Unavailable;
use crate::{supervision, sys};

/// A system call that waits for an answer.
pub struct Call<'a> {
    /// Its number on this architecture.
    pub number: i64,
    /// Its arguments.
    pub args: [u64; 6],
    /// The thread that made it.
    pub thread: i32,
    /// Whether its process belongs to the test, and not to the target.
    pub(crate) is_test: bool,
    id: u64,
    /// The seccomp listener. `None` in a deterministic run, where nothing else runs while a call is observed.
    listener: Option<BorrowedFd<'a>>,
}

impl Call<'_> {
    /// Reads `N` bytes at `address` in the caller's memory.
    pub fn read<const N: usize>(&self, address: u64) -> Result<[u8; N], Errno> {
        let mut bytes = [0; N];
        let from = [RemoteIoVec { base: address as usize, len: N }];
        let read = process_vm_readv(Pid::from_raw(self.thread), &mut [IoSliceMut::new(&mut bytes)], &from)?;
        self.still_waits()?;
        if read == N { Ok(bytes) } else { Err(Errno::EFAULT) }
    }

    /// The first `most` bytes at this address of the caller's memory, or fewer if its mapping ends before.
    pub(super) fn read_bytes(&self, address: u64, most: usize) -> Option<Vec<u8>> {
        let (mut bytes, from) = (vec![0; most], [RemoteIoVec { base: address as usize, len: most }]);
        let read =
            process_vm_readv(Pid::from_raw(self.thread), &mut [IoSliceMut::new(&mut bytes)], &from).ok()?;
        bytes.truncate(read);
        Some(bytes)
    }

    /// The NUL-terminated path at this address of the caller's memory.
    pub(super) fn read_string(&self, address: u64) -> Option<Vec<u8>> {
        let mut bytes = self.read_bytes(address, libc::PATH_MAX as usize)?;
        bytes.truncate(memchr::memchr(0, &bytes)?);
        Some(bytes)
    }

    /// Writes `bytes` at `address` in the caller's memory.
    pub fn write(&self, address: u64, bytes: &[u8]) -> Result<(), Errno> {
        self.still_waits()?;
        let to = [RemoteIoVec { base: address as usize, len: bytes.len() }];
        let written = process_vm_writev(Pid::from_raw(self.thread), &[IoSlice::new(bytes)], &to)?;
        if written == bytes.len() { Ok(()) } else { Err(Errno::EFAULT) }
    }

    /// Checks that the call is still pending. If not, its thread may have exited and the thread id may have been
    /// reused.
    pub(super) fn still_waits(&self) -> Result<(), Errno> {
        if self.listener.is_none_or(|listener| sys::call_waits(listener, self.id)) {
            Ok(())
        } else {
            Err(Errno::ESRCH)
        }
    }
}

/// The answer to an intercepted call.
pub enum Answer {
    /// The kernel executes the call.
    Pass,
    /// The kernel executes the call after this closure returns. The closure runs on a separate thread and may block.
    PassAfter(Box<dyn FnOnce() + Send>),
    /// The call returns this value, without the kernel executing it.
    Return(i64),
    /// The call fails with this error.
    Fail(Errno),
}

/// A handler of intercepted calls. While it handles one call, other calls of the same process wait.
pub trait Answers: Send + Sync {
    /// The calls that this handler receives.
    fn watched(&self) -> Vec<Watched>;

    /// Answers a watched call.
    fn answer(&self, call: &Call<'_>) -> Answer;
}

/// A closure that delays an intercepted call, and then says how the call continues.
pub(crate) type Wait = Box<dyn FnOnce() -> Release + Send>;

/// The way in which a delayed call continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Release {
    /// As if it had not been delayed.
    Pass,
    /// The call returns this value or negated error number, without the kernel executing it.
    Return(i64),
}

/// An observer's decision about a call.
pub(crate) enum Observed {
    Now(Release),
    /// The wait runs on a separate thread.
    Later(Wait),
}

/// Sees calls before they are answered, and may hold them.
pub(crate) trait Observer: Send + Sync {
    /// The calls that this observer receives from the test, or from the target.
    fn watched(&self, is_test: bool) -> Vec<Watched>;

    /// Observes a call. `None` lets it pass.
    fn observe(&self, call: &Call<'_>) -> Option<Observed>;
}

/// The handlers and the observer to which intercepted calls are dispatched.
#[derive(Default)]
struct Table {
    /// The handlers, by system call number.
    answers: BTreeMap<i64, Arc<dyn Answers>>,
    observer: Option<Arc<dyn Observer>>,
    /// See [`Call::is_test`].
    is_test: bool,
    /// The calls that succeed without the kernel, unless a handler answers them.
    skipped: Vec<Watched>,
}

/// The calls that are watched in every process of a node.
#[derive(Default)]
pub struct Calls {
    watched: Vec<Watched>,
    answers: Arc<Table>,
}

impl Calls {
    /// Routes each watched call to the handler that watches it.
    ///
    /// # Errors
    /// If two handlers watch the same system call.
    pub fn new(all: impl IntoIterator<Item = Arc<dyn Answers>>) -> Result<Calls> {
        Calls::observed(all, None, false, false)
    }

    /// Like `new`, with an observer. The observer may watch calls that a fault also answers. With
    /// `skips_syncs`, a sync succeeds without waiting for the disk.
    pub(crate) fn observed(
        all: impl IntoIterator<Item = Arc<dyn Answers>>,
        observer: Option<Arc<dyn Observer>>,
        is_test: bool,
        skips_syncs: bool,
    ) -> Result<Calls> {
        let mut watched = observer.as_ref().map(|observer| observer.watched(is_test)).unwrap_or_default();
        let mut answers = BTreeMap::new();
        for one in all {
            let calls = one.watched();
            let taken = calls.iter().find(|call| answers.contains_key(&call.number));
            ensure!(
                taken.is_none(),
                "two faults intercept system call {}",
                taken.map_or(0, |call| call.number)
            );
            answers.extend(calls.iter().map(|call| (call.number, one.clone())));
            watched.extend(calls);
        }
        let skipped = if skips_syncs { files::syncs() } else { Vec::new() };
        Ok(Calls { watched, answers: Arc::new(Table { answers, observer, is_test, skipped }) })
    }

    /// In a deterministic run, starts to handle the calls that the supervisor forwards. Call this once in an agent.
    pub(crate) fn serve_forwarded(&self) -> Result<()> {
        if supervision::is_active() && !self.is_empty() {
            forwarded::start(self.answers.clone())?;
        }
        Ok(())
    }

    /// Whether no call is watched.
    pub fn is_empty(&self) -> bool {
        self.answers.answers.is_empty() && self.answers.observer.is_none()
    }

    /// Intercepts the calls in the process that `command` starts and in its descendants, until the last of them exits.
    pub fn watch(&self, command: &mut Command) -> Result<()> {
        // The kernel's own answer would take precedence, and hide a watched call from the agent.
        let mut unwatched = self.answers.skipped.clone();
        unwatched.retain(|call| self.watched.iter().all(|watched| watched.number != call.number));
        if !unwatched.is_empty() {
            sys::container::filter_child_if_possible(command, filter::skipping(&unwatched));
        }
        if self.is_empty() {
            return Ok(());
        }
        if supervision::is_active() {
            if self.answers.observer.is_some() {
                let operation =
                    if self.answers.is_test { supervision::OBSERVE_TEST } else { supervision::OBSERVE };
                sys::be_observed(command, supervision::MARK, operation);
            }
            return Ok(());
        }
        let (own, its) = socketpair(AddressFamily::Unix, SockType::Datagram, None, SockFlag::SOCK_CLOEXEC)?;
        supervisor::start(own, self.answers.clone())?;
        sys::be_filtered(command, filter::program(&self.watched), its);
        Ok(())
    }

    /// Checks that calls can be intercepted on this machine, by answering a call from a test child.
    pub fn probe() -> Result<()> {
        let tried = || -> Result<()> {
            ensure!(!supervision::is_active(), "faults cannot intercept system calls in a deterministic run");
            let calls = Calls::new([Arc::new(ProbeHandler) as Arc<dyn Answers>])?;
            let mut command = Command::new("/proc/self/exe");
            calls.watch(&mut command)?;
            sys::issue_test_call(&mut command, ProbeHandler::ANSWER);
            let status = command.status().context("starting a test process")?;
            ensure!(status.success(), "the test process ended with {status}");
            Ok(())
        };
        tried().map_err(|error| {
            let what = format!("system calls cannot be watched here ({error:#})");
            let remedy =
                "use Linux 5.5 or later; in a container, allow seccomp (--security-opt seccomp=unconfined)";
            Unavailable::new(what, remedy).into()
        })
    }
}

/// The handler for [`Calls::probe`]. It answers with an error that the kernel would never return for the test call.
struct ProbeHandler;

impl ProbeHandler {
    const ANSWER: Errno = Errno::EDQUOT;
}

impl Answers for ProbeHandler {
    fn watched(&self) -> Vec<Watched> {
        vec![Watched::every(libc::SYS_fsync)]
    }

    fn answer(&self, _: &Call<'_>) -> Answer {
        Answer::Fail(ProbeHandler::ANSWER)
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::Read as _;
    use std::os::unix::process::CommandExt as _;
    use std::process::Stdio;
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::thread::sleep;
    use std::time::{Duration, Instant};

    use nix::sys::resource::{Resource, getrlimit, setrlimit};

    use super::*;

    /// A test handler that reports a fake nice value of 7 and delays each fsync.
    #[derive(Default)]
    struct Odd(AtomicU64);

    impl Answers for Odd {
        fn watched(&self) -> Vec<Watched> {
            let own = Test::OneOf { argument: 0, mask: u32::MAX, values: vec![0] };
            vec![Watched { number: libc::SYS_getpriority, tests: vec![own] }, Watched::every(libc::SYS_fsync)]
        }

        fn answer(&self, call: &Call<'_>) -> Answer {
            self.0.fetch_add(1, Ordering::Relaxed);
            match call.number {
                // The raw system call returns 20 minus the nice value.
                libc::SYS_getpriority => Answer::Return(20 - 7),
                _ => Answer::PassAfter(Box::new(|| sleep(Duration::from_millis(200)))),
            }
        }
    }

    #[test]
    fn calls_of_a_program_and_of_its_children_are_answered() {
        Calls::probe().unwrap();
        let folder = tempfile::tempdir().unwrap();
        File::create(folder.path().join("file")).unwrap();
        let odd = Arc::new(Odd::default());
        let calls = Calls::new([odd.clone() as Arc<dyn Answers>]).unwrap();
        let run = |script: &str, watched: bool| {
            let mut command = Command::new("sh");
            command.args(["-c", script]).current_dir(&folder);
            if watched {
                calls.watch(&mut command).unwrap();
            }
            let began = Instant::now();
            let output = command.output().unwrap();
            (String::from_utf8_lossy(&output.stdout).trim().to_owned(), began.elapsed())
        };
        assert_eq!(run("nice", true).0, "7");
        assert_eq!(run("nice; sh -c nice", true).0, "7\n7");
        assert_ne!(run("nice", false).0, "7");
        assert_eq!(odd.0.load(Ordering::Relaxed), 3);
        let (said, took) = run("sync -d file && sync file && echo synced", true);
        assert_eq!((said.as_str(), odd.0.load(Ordering::Relaxed)), ("synced", 4), "fdatasync is not watched");
        assert!(took >= Duration::from_millis(200), "{took:?}");
    }

    /// Regression: Linux before 5.19 refuses a flag before it checks rights, and then no call was watched without root.
    #[test]
    fn an_ordinary_user_on_an_older_kernel_is_watched_too() {
        if !squall_testkit::has_root() {
            return;
        }
        let flag = libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV as u32;
        let newer = Test::OneOf { argument: 1, mask: flag, values: vec![flag] };
        let mut older = filter::program(&[Watched { number: libc::SYS_seccomp, tests: vec![newer] }]);
        for line in older.iter_mut().filter(|line| line.k == libc::SECCOMP_RET_USER_NOTIF) {
            line.k = libc::SECCOMP_RET_ERRNO | libc::EINVAL as u32;
        }
        let nice = std::thread::spawn(move || {
            sys::filter_thread(&older).unwrap();
            let mut command = Command::new("nice");
            command.uid(65_534).gid(65_534);
            Calls::new([Arc::new(Odd::default()) as Arc<dyn Answers>]).unwrap().watch(&mut command).unwrap();
            command.output().unwrap().stdout
        });
        assert_eq!(nice.join().unwrap(), b"7\n");
    }

    #[test]
    fn two_faults_cannot_intercept_the_same_system_call() {
        let odd = || Arc::new(Odd::default()) as Arc<dyn Answers>;
        let error = Calls::new([odd(), Arc::new(ProbeHandler)]).err().unwrap().to_string();
        assert_eq!(error, format!("two faults intercept system call {}", libc::SYS_fsync));
    }

    /// If no thread can be started to delay a call, that call continues at once, and later calls are still answered.
    #[test]
    fn a_call_without_a_free_thread_passes_and_others_are_answered() {
        const ALONE: &str = "SQUALL_TEST_NO_THREADS";
        if std::env::var_os(ALONE).is_none() {
            let test = "agent::calls::tests::a_call_without_a_free_thread_passes_and_others_are_answered";
            let mut command = Command::new(std::env::current_exe().unwrap());
            let output = command.args(["--exact", test, "--nocapture"]).env(ALONE, "1").output().unwrap();
            assert!(output.status.success(), "{output:?}");
            let said = String::from_utf8_lossy(&output.stderr);
            assert!(said.contains("the call is not delayed"), "{said}");
        } else {
            a_call_without_room_for_a_thread();
        }
    }

    fn a_call_without_room_for_a_thread() {
        let folder = tempfile::tempdir().unwrap();
        File::create(folder.path().join("file")).unwrap();
        let calls = Calls::new([Arc::new(Odd::default()) as Arc<dyn Answers>]).unwrap();
        let mut command = Command::new("sh");
        command.args(["-c", "nice; read go; ulimit -v unlimited; sync file && nice"]).current_dir(&folder);
        calls.watch(command.stdin(Stdio::piped()).stdout(Stdio::piped())).unwrap();
        // Wait for the first answer, so that the answering thread has started before memory is limited.
        let mut child = command.spawn().unwrap();
        let mut first = [0; 2];
        child.stdout.as_mut().unwrap().read_exact(&mut first).unwrap();
        assert_eq!(&first, b"7\n");
        // Limit the address space, so that the stack of another thread cannot be allocated.
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let has = status.lines().find_map(|line| line.strip_prefix("VmSize:")).unwrap();
        let has: u64 = has.trim().trim_end_matches(" kB").parse::<u64>().unwrap() << 10;
        let (_, hard) = getrlimit(Resource::RLIMIT_AS).unwrap();
        setrlimit(Resource::RLIMIT_AS, has + (1 << 20), hard).unwrap();
        let output = child.wait_with_output().unwrap();
        setrlimit(Resource::RLIMIT_AS, hard, hard).unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), "7", "{output:?}");
    }
}
