//! An adopted system, which was already running on the node: finding its processes, stopping it and starting it.
//!
//! The agent does not own this system. However the agent ends, the processes that it paused are resumed, and the system
//! is started again if the agent stopped it: see [`Guard`](super::Guard).

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Mutex;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, getpid};
use squall_history::parallel::Locked;

use super::network::Network;
use super::process_table;
use super::service::Service;
use crate::procfs::Stat;
use crate::sys;
use crate::unavailable::Unavailable;

/// A placeholder pid in replies to `pids`, for a node whose processes are not monitored.
pub(crate) const UNWATCHED: i32 = 0;

/// How long the system's pids are cached, since the command that lists them may be slow. The first duration applies
/// while one of the processes is alive, and the second while none is.
const KNOWN_FOR: [Duration; 2] = [Duration::from_secs(2), Duration::from_millis(250)];
/// The time limit for starting the system. It is below the controller's timeout of 30 s.
const START_MAX: Duration = Duration::from_secs(25);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// For this long after a start, processes may give way to others: a server detaches, or a script launches it.
const HANDOVER_MAX: Duration = Duration::from_secs(2);

/// The adopted system, if the agent acts on one instead of on processes that it started.
static ADOPTED: Mutex<Option<Adopted>> = Mutex::new(None);

/// An adopted system and its cached pids.
#[derive(Clone)]
pub(super) struct Adopted {
    service: Service,
    /// A marker file that exists while squall keeps the system down. It contains the script that restarts the system.
    down: PathBuf,
    pids: Vec<i32>,
    looked: Option<Instant>,
    /// The processes that were last seen alive. The system has ended when all of them are gone.
    watched: Vec<i32>,
    /// The end of the time in which the processes of the last start may give way to others.
    handover_until: Option<Instant>,
    /// The ends that have not been reported yet.
    ends: Vec<End>,
}

/// An end of the adopted system that squall did not cause.
#[derive(Clone)]
pub(super) struct End {
    pub(super) at: Instant,
    /// Whether something other than squall has started the system again.
    pub(super) is_restarted: bool,
}

impl Adopted {
    /// `data` is the node's data directory.
    pub(super) fn new(service: Service, data: &Path) -> Adopted {
        let down = data.with_file_name("service-is-down");
        let (pids, looked, watched, handover_until, ends) = Default::default();
        Adopted { service, down, pids, looked, watched, handover_until, ends }
    }

    /// Adopts this system: from now on, faults act on its processes.
    pub(super) fn adopt(&self) {
        ADOPTED.locked().insert(self.clone()).watch(false);
        process_table::act_on(|| ADOPTED.locked().as_mut().map(Adopted::look).unwrap_or_default());
    }

    /// A name that distinguishes this node from others on the same network. `None` if the network is not shared.
    pub(super) fn own_name(&self) -> Option<String> {
        let mut hasher = DefaultHasher::new();
        self.service.pids.hash(&mut hasher);
        self.service.shares_network.then(|| format!("{:x}", hasher.finish()))
    }

    /// The system's network namespace, if it differs from the agent's.
    pub(super) fn network(&self) -> Option<Network> {
        self.ask().into_iter().find_map(Network::of)
    }

    /// Runs the service's `pids` command and returns the pids that it prints.
    fn ask(&self) -> Vec<i32> {
        if self.service.pids.is_empty() {
            return Vec::new();
        }
        let asked = self.service.shell(&self.service.pids).output();
        let printed = asked.map(|output| output.stdout).unwrap_or_default();
        let words = String::from_utf8_lossy(&printed);
        // systemctl prints 0 for a service without processes.
        words.split_whitespace().filter_map(|word| word.parse().ok()).filter(|&pid| pid > 0).collect()
    }

    /// The pids that may be signalled. Pid 1 and the agent's ancestors are excluded, or the agent would stop itself.
    fn look(&mut self) -> Vec<i32> {
        let lives = self.pids.iter().any(|&pid| process_table::lives(pid));
        if self.looked.is_none_or(|looked| looked.elapsed() > KNOWN_FOR[usize::from(!lives)]) {
            self.pids = self.ask();
            self.looked = Some(Instant::now());
        }
        let above = process_table::above(getpid().as_raw());
        self.pids.iter().copied().filter(|pid| *pid != 1 && !above.contains(pid)).collect()
    }

    /// Notes whether the system has ended by itself, or is back since. With `is_last`, no handover is waited for.
    fn watch(&mut self, is_last: bool) {
        if self.down.exists() {
            return;
        }
        let mut present = self.look();
        present.retain(|&pid| process_table::lives(pid));
        if !self.watched.is_empty() && !self.watched.iter().any(|&pid| process_table::lives(pid)) {
            let is_handover = self.handover_until.is_some_and(|until| Instant::now() < until);
            if is_handover && present.is_empty() && !is_last {
                return;
            }
            if !is_handover || present.is_empty() {
                self.ends.push(End { at: Instant::now(), is_restarted: false });
            }
            self.watched.clear();
        }
        if !present.is_empty() {
            self.ends.iter_mut().for_each(|end| end.is_restarted = true);
            self.watched = present;
        }
    }

    /// Resumes the system's processes, and starts the system if squall has stopped it.
    pub(super) fn restore(&mut self) {
        self.looked = None;
        for Stat { pid, .. } in process_table::family(&self.look()) {
            let _ = kill(Pid::from_raw(pid), Signal::SIGCONT);
        }
        if self.down.exists()
            && let Err(error) = self.start(None)
        {
            eprintln!("the service is down: {error:#}; start it by hand: {}", self.service.start);
        }
    }

    /// Starts the system and returns its first pid.
    fn start(&mut self, log: Option<File>) -> Result<i32> {
        let start = self.service.start.clone();
        ensure!(!start.is_empty(), "no start command is configured");
        let mut command = self.service.shell(&start);
        match log {
            Some(log) => command.stdout(log.try_clone()?).stderr(log),
            None => command.stdout(Stdio::null()).stderr(Stdio::null()),
        };
        sys::detach(&mut command);
        let mut starting = command.spawn().context("starting sh")?;
        let began = Instant::now();
        loop {
            // The start command may be the server itself, in which case it never exits.
            if let Some(status) = starting.try_wait()? {
                ensure!(status.success(), "`{start}` failed ({status})");
            }
            self.looked = None;
            self.look();
            if let Some(&pid) = self.pids.iter().find(|&&pid| process_table::lives(pid)) {
                let _ = fs::remove_file(&self.down);
                return Ok(pid);
            }
            ensure!(
                began.elapsed() < START_MAX,
                "no process is running {} s after `{start}`",
                START_MAX.as_secs()
            );
            sleep(POLL_INTERVAL);
        }
    }
}

/// Whether the agent acts on a system that it did not start.
pub(super) fn is_there() -> bool {
    ADOPTED.locked().is_some()
}

/// The live processes of the adopted system, including those on which no fault can act.
pub(super) fn pids() -> Vec<i32> {
    let mut adopted = ADOPTED.locked();
    let Some(adopted) = adopted.as_mut() else { return Vec::new() };
    if adopted.service.pids.is_empty() {
        return vec![UNWATCHED];
    }
    let mut pids: Vec<i32> = process_table::family(&adopted.look()).iter().map(|entry| entry.pid).collect();
    if pids.is_empty() {
        pids.extend(adopted.pids.iter().filter(|&&pid| process_table::lives(pid)));
    }
    pids
}

/// Records that squall is about to stop the adopted system. Does nothing if no system is adopted.
pub(super) fn goes_down() -> Result<()> {
    if let Some(adopted) = ADOPTED.locked().as_mut() {
        adopted.watch(true);
        adopted.watched.clear();
        let start = &adopted.service.start;
        ensure!(!start.is_empty(), "the system is not stopped, because no start command is configured");
        fs::write(&adopted.down, adopted.service.start_script())
            .with_context(|| format!("writing {}", adopted.down.display()))?;
        adopted.looked = None;
    }
    Ok(())
}

/// Runs the service's stop command and waits at most `within` for it. Returns `false` if there is no stop command.
pub(super) fn stop(within: Duration) -> Result<bool> {
    let service = ADOPTED.locked().as_ref().map(|adopted| adopted.service.clone()).unwrap_or_default();
    let stop = &service.stop;
    if stop.is_empty() {
        return Ok(false);
    }
    let mut stopping = service.shell(stop).spawn()?;
    let began = Instant::now();
    while began.elapsed() < within {
        if let Some(status) = stopping.try_wait()? {
            ensure!(status.success(), "`{stop}` failed ({status}); the agent's log says why");
            break;
        }
        sleep(POLL_INTERVAL);
    }
    ADOPTED.locked().iter_mut().for_each(|adopted| adopted.looked = None);
    Ok(true)
}

/// Takes the ends of the adopted system. While it is down, its manager may still restart it, so the last end is held
/// back, unless this `is_last` chance to report it.
pub(super) fn take_ends(is_last: bool) -> Vec<End> {
    let mut adopted = ADOPTED.locked();
    let Some(adopted) = adopted.as_mut() else { return Vec::new() };
    adopted.watch(is_last);
    adopted.ends.extract_if(.., |end| is_last || end.is_restarted).collect()
}

/// Starts the adopted system again. Only a system that `may_hand_over` can replace its first process.
pub(super) fn start(log: File, may_hand_over: bool) -> Result<i32> {
    // The lock is not held during the start, so faults that watch the system's processes keep running.
    let Some(mut service) = ADOPTED.locked().clone() else { bail!("no system was adopted") };
    let started = service.start(Some(log));
    if let Some(adopted) = ADOPTED.locked().as_mut() {
        adopted.looked = None;
        adopted.watched = Vec::from_iter(started.as_ref().ok().copied());
        adopted.handover_until = may_hand_over.then(|| Instant::now() + HANDOVER_MAX);
    }
    started
}

/// Leaves the adopted system as it was found.
pub(super) fn restore() {
    let service = ADOPTED.locked().clone();
    service.into_iter().for_each(|mut service| service.restore());
}

/// Checks in advance that a fault of this kind can act on the adopted system. The error gives the reason if not.
pub(super) fn probe(fault: &str) -> Result<()> {
    let Some(mut adopted) = ADOPTED.locked().clone() else { return Ok(()) };
    let unavailable = |what: String, remedy: &str| Err(Unavailable::new(what, remedy).into());
    let pids = adopted.ask();
    match fault {
        "cut" | "packets" | "regions" => return Ok(()),
        "disk" | "files" | "memory" | "machine-clock" => {
            return unavailable(
                format!("the fault {fault} acts only on systems that squall has started"),
                "leave it out",
            );
        }
        _ => {}
    }
    if adopted.service.pids.is_empty() {
        let remedy =
            "add service = \"NAME.service\", container = \"NAME\" or pids = \"pidof NAME\" to [running]";
        return unavailable("the system's processes are not specified".to_owned(), remedy);
    }
    if fault == "kill" && adopted.service.start.is_empty() {
        let remedy = "add start = \"COMMAND\" to [running]";
        return unavailable("no command to restart the system is configured".to_owned(), remedy);
    }
    let service = &adopted.service;
    for (key, command) in [("start", &service.start), ("stop", &service.stop)] {
        if fault == "kill"
            && let Some(flaw) = service.flaw(command)
        {
            let what = format!("`{command}` cannot run in {}: {flaw}", service.folder());
            return unavailable(what, &format!("correct {key} in [running]"));
        }
    }
    if pids.contains(&1) {
        let what = "the system is pid 1 there, which cannot be paused or killed from inside".to_owned();
        return unavailable(what, "connect to the container's host instead, and set container = \"NAME\"");
    }
    let Some(&pid) = adopted.look().first() else {
        let what = format!("`{}` names no process that a fault can act on", adopted.service.pids);
        return unavailable(what, "start the system, or correct [running]");
    };
    match kill(Pid::from_raw(pid), None) {
        Err(Errno::EPERM) => {
            unavailable(format!("pid {pid} belongs to another user"), "log in as root, or pass --sudo")
        }
        _ => Ok(()),
    }
}

/// Removes the agent's binary and its folder, if squall copied them to this machine.
pub(super) fn remove_program() {
    let Ok(program) = std::env::current_exe() else { return };
    let is_ours = |name: Option<&std::ffi::OsStr>| {
        name.is_some_and(|name| name.to_string_lossy().starts_with("squall-"))
    };
    let Some(folder) = program.parent().filter(|folder| is_ours(folder.file_name())) else { return };
    if is_ours(program.file_name()) {
        let _ = fs::remove_file(&program);
        let _ = fs::remove_dir(folder.join("runs"));
        let _ = fs::remove_dir(folder);
    }
}
