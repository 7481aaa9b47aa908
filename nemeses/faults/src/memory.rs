//! The memory fault: limits how much more memory a process can allocate.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use squall_history::Receipt;
use squall_history::text;
use squall_node::agent::{NodeFault, target_pids};
use squall_node::procfs::Process;

use super::processes::{on_a_process, state};
use crate::sys;

/// How much memory a process may allocate beyond its current use. Text: `16M`, `512K`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Headroom {
    /// In bytes.
    pub bytes: u64,
}

const UNITS: [(char, u64); 3] = [('G', 1 << 30), ('M', 1 << 20), ('K', 1 << 10)];

impl FromStr for Headroom {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Headroom> {
        // The text of a headroom has whole KiB.
        Ok(Headroom { bytes: squall_base::units::size(text)?.next_multiple_of(1 << 10) })
    }
}

impl fmt::Display for Headroom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fits = UNITS.iter().find(|(_, bytes)| self.bytes > 0 && self.bytes.is_multiple_of(*bytes));
        let (unit, bytes) = fits.copied().unwrap_or(('K', 1 << 10));
        write!(f, "{}{unit}", self.bytes / bytes)
    }
}

/// Limits the data size of each process of a node (RLIMIT_DATA: private writable memory) to its current size plus a
/// [`Headroom`]. Allocations beyond that fail. A process that starts during the fault gets the largest existing limit,
/// or just the headroom if there is none.
///
/// The address space is not limited, because most runtimes reserve far more than they use and would never notice.
#[derive(Default)]
pub struct Memory {
    limited: BTreeMap<i32, Limit>,
    headroom: Option<Headroom>,
}

#[derive(Clone, Copy, Debug)]
struct Limit {
    /// The previous soft limit.
    before: u64,
    bytes: u64,
}

impl Memory {
    /// Limits a process, and reads the limit back. `None` if it is gone.
    fn limit(&mut self, pid: i32, bytes: u64) -> Result<Option<u64>> {
        match sys::limit_data(pid, bytes) {
            Ok(before) => {
                let before = self.limited.get(&pid).map_or(before, |limit| limit.before);
                self.limited.insert(pid, Limit { before, bytes });
                Ok(read_back(pid))
            }
            Err(_) if state(pid).is_none() => Ok(None),
            Err(error) => Err(error).with_context(|| format!("limiting the memory of pid {pid}")),
        }
    }

    fn lift(&mut self) -> Result<()> {
        self.headroom = None;
        let mut lifted = BTreeMap::new();
        // Children inherit the limit, and may be forked while it is being lifted from their parents.
        loop {
            self.find_inherited_limits();
            let limited = std::mem::take(&mut self.limited);
            let left: Vec<_> = limited.into_iter().filter(|(pid, _)| !lifted.contains_key(pid)).collect();
            if left.is_empty() {
                return Ok(());
            }
            for (pid, limit) in left {
                match sys::limit_data(pid, limit.before) {
                    Ok(_) => {}
                    Err(_) if state(pid).is_none() => {}
                    Err(error) => {
                        return Err(error).with_context(|| format!("lifting the limit of pid {pid}"));
                    }
                }
                lifted.insert(pid, limit);
            }
            // Keep these limits, so that the next round recognizes children that were forked in the meantime.
            self.limited.clone_from(&lifted);
        }
    }

    /// Records the processes that inherited one of our limits.
    fn find_inherited_limits(&mut self) {
        for pid in target_pids() {
            let Some(has) = read_back(pid).filter(|_| !self.limited.contains_key(&pid)) else { continue };
            if let Some(limit) = self.limited.values().find(|limit| limit.bytes == has && limit.before != has)
            {
                self.limited.insert(pid, *limit);
            }
        }
    }
}

impl NodeFault for Memory {
    fn kind(&self) -> &'static str {
        "memory"
    }

    /// Tries the limit on a scratch process.
    fn probe(&mut self, _args: &Value) -> Result<()> {
        on_a_process(|pid| {
            let asked = 64 << 20;
            sys::limit_data(pid, asked).with_context(|| format!("limiting the memory of pid {pid}"))?;
            let reads = read_back(pid);
            ensure!(reads == Some(asked), "a limit of {asked} bytes reads back as {reads:?}");
            Ok(())
        })
    }

    fn inject(&mut self, args: &Value, pids: &[i32]) -> Result<Receipt> {
        let headroom = Headroom::deserialize(args).context("the arguments of a memory limit")?;
        self.lift()?;
        self.headroom = Some(headroom);
        let (mut phrases, mut confirmed) = (Vec::new(), true);
        for &pid in pids {
            let Some(has) = data_bytes(pid) else { continue };
            let asked = has + headroom.bytes;
            let Some(reads) = self.limit(pid, asked)? else { continue };
            confirmed &= reads == asked;
            phrases.push(format!("pid {pid} uses {} and is limited to {}", mib(has), mib(reads)));
        }
        if phrases.is_empty() {
            return Ok(Receipt::unconfirmed("no process was running"));
        }
        Ok(Receipt { confirmed, ..Receipt::confirmed(phrases.join(", ")) }
            .with("headroom_bytes", headroom.bytes)
            .with("by", "RLIMIT_DATA"))
    }

    fn watches_starts(&self) -> bool {
        self.headroom.is_some()
    }

    fn starting(&mut self, pid: i32) -> Result<()> {
        let Some(headroom) = self.headroom else { return Ok(()) };
        let largest = self.limited.values().map(|limit| limit.bytes).max();
        self.limit(pid, largest.unwrap_or(headroom.bytes)).map(drop)
    }

    fn heal(&mut self, _pids: &[i32]) -> Result<Receipt> {
        if self.headroom.is_none() {
            return Ok(Receipt::unconfirmed("no memory was limited"));
        }
        self.find_inherited_limits();
        let limited = self.limited.clone();
        let ended: Vec<i32> = limited.keys().copied().filter(|&pid| state(pid).is_none()).collect();
        let live = || limited.iter().filter(|(pid, _)| !ended.contains(pid));
        let lasted = live().all(|(&pid, limit)| read_back(pid) == Some(limit.bytes));
        let room: Vec<u64> =
            live().filter_map(|(&pid, limit)| Some(limit.bytes.saturating_sub(data_bytes(pid)?))).collect();
        self.lift()?;
        let lifted = live().all(|(&pid, limit)| read_back(pid) == Some(limit.before) || state(pid).is_none());
        let mut phrases = Vec::new();
        if let Some(least) = room.iter().min() {
            phrases.push(format!("limits in force until now, {} left at least, then lifted", mib(*least)));
        }
        if !ended.is_empty() {
            phrases.push(format!("{} ended meanwhile", text::pids(&ended)));
        }
        let confirmed = lasted && lifted && !limited.is_empty();
        Ok(Receipt { confirmed, ..Receipt::confirmed(phrases.join("; ")) }
            .with("ended", ended)
            .with("room_bytes", room))
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        let _ = self.lift();
    }
}

/// The size of a process's private writable memory.
fn data_bytes(pid: i32) -> Option<u64> {
    Process::of(pid).status()?.bytes("VmData")
}

/// The soft limit, as the kernel reports it. `None` if the process is gone.
fn read_back(pid: i32) -> Option<u64> {
    let limits = Process::of(pid).read("limits").ok()?;
    let line = limits.lines().find_map(|line| line.strip_prefix("Max data size"))?;
    match line.split_whitespace().next()? {
        "unlimited" => Some(u64::MAX),
        bytes => bytes.parse().ok(),
    }
}

fn mib(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::process::{Child, ChildStdout, Command, Stdio};

    use super::*;
    use crate::testnet::in_namespaces;

    const TAKER: &str = "memory::tests::a_process_can_allocate_only_the_headroom";

    /// Plays the target in a child process: allocates one MiB per input line and prints whether that succeeded.
    fn take_memory() {
        let mut taken: Vec<Vec<u8>> = Vec::with_capacity(4096);
        println!("taker ready");
        for _ in std::io::stdin().lines() {
            let mut more = Vec::new();
            let got = more.try_reserve_exact(1 << 20).is_ok();
            more.resize(more.capacity(), 1);
            taken.push(more);
            println!("taker {got}");
        }
    }

    struct Taker(Child, BufReader<ChildStdout>);

    impl Taker {
        fn start() -> Taker {
            let mut child = Command::new(std::env::current_exe().unwrap())
                .args(["--exact", TAKER, "--nocapture"])
                .env("SQUALL_TEST_MEMORY", "1")
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()
                .unwrap();
            let lines = BufReader::new(child.stdout.take().unwrap());
            let mut taker = Taker(child, lines);
            taker.line();
            taker
        }

        fn line(&mut self) -> String {
            let mut line = String::new();
            while !line.contains("taker ") {
                line.clear();
                assert!(self.1.read_line(&mut line).unwrap() > 0, "the taker lives");
            }
            line
        }

        /// Makes the process allocate `mib` MiB, one at a time, and returns how many allocations succeeded.
        fn takes(&mut self, mib: usize) -> usize {
            let got = (0..mib).filter(|_| {
                self.0.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
                self.line().contains("true")
            });
            got.count()
        }
    }

    impl Drop for Taker {
        fn drop(&mut self) {
            let _ = self.0.kill();
            let _ = self.0.wait();
        }
    }

    #[test]
    fn a_process_can_allocate_only_the_headroom() {
        if squall_testkit::is_child("SQUALL_TEST_MEMORY") {
            return take_memory();
        }
        let mut taker = Taker::start();
        let pid = taker.0.id() as i32;
        assert_eq!(taker.takes(20), 20, "without a limit it gets all");
        let mut memory = Memory::default();
        let args = serde_json::to_value("8M".parse::<Headroom>().unwrap()).unwrap();
        let injected = memory.inject(&args, &[pid]).unwrap();
        let got = taker.takes(20);
        println!("{}; then it got {got} of 20 MiB", injected.evidence);
        assert!(injected.confirmed && (1..=8).contains(&got), "{injected:?}: {got}");
        let healed = memory.heal(&[pid]).unwrap();
        println!("{}", healed.evidence);
        assert!(healed.confirmed, "{healed:?}");
        assert_eq!(taker.takes(20), 20, "it gets all again");
        assert!(!memory.heal(&[pid]).unwrap().confirmed, "healed is healed");
        assert!(!memory.inject(&args, &[]).unwrap().confirmed, "nobody was limited");

        // During this fault, one process is killed and another starts.
        memory.inject(&args, &[pid]).unwrap();
        let mut late = Taker::start();
        memory.starting(late.0.id() as i32).unwrap();
        taker.0.kill().unwrap();
        taker.0.wait().unwrap();
        let got = late.takes(200);
        assert!(got < 200, "{got} of 200 MiB");
        let healed = memory.heal(&[late.0.id() as i32]).unwrap();
        assert!(healed.confirmed && healed.evidence.contains(&format!("pid {pid} ended")), "{healed:?}");
        assert_eq!(late.takes(20), 20, "it gets all again");
    }

    /// Regression: a child process inherited the limit and kept it for life, although the healing was confirmed.
    #[test]
    fn healing_lifts_the_limit_from_children_that_inherited_it() {
        let name = "memory::tests::healing_lifts_the_limit_from_children_that_inherited_it";
        in_namespaces(name, || {
            let script = "while read -r line; do sleep 60 & echo $!; done";
            let mut parent = Command::new("setsid");
            let mut parent = parent
                .args(["sh", "-c", script])
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()
                .unwrap();
            let mut lines = BufReader::new(parent.stdout.take().unwrap()).lines();
            let mut memory = Memory::default();
            let args = serde_json::to_value("8M".parse::<Headroom>().unwrap()).unwrap();
            let pid = parent.id() as i32;
            let before = read_back(pid);
            memory.inject(&args, &[pid]).unwrap();
            parent.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
            let child: i32 = lines.next().unwrap().unwrap().parse().unwrap();
            assert_eq!(read_back(child), read_back(pid));
            let healed = memory.heal(&[pid, child]).unwrap();
            let after = [read_back(pid), read_back(child)];
            for pid in [child, pid] {
                nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::Signal::SIGKILL)
                    .unwrap();
            }
            parent.wait().unwrap();
            assert!(healed.confirmed, "{healed:?}");
            assert_eq!(after, [before; 2]);
        });
    }

    #[test]
    fn headroom_is_read_and_mistakes_explained() {
        for text in ["16M", "512K", "2G", "0K"] {
            assert_eq!(text.parse::<Headroom>().unwrap().to_string(), text);
        }
        for (text, part) in
            [("16", "a size is written as"), ("xM", "a size is written as"), ("9999999T", "too large")]
        {
            let error = format!("{:#}", text.parse::<Headroom>().unwrap_err());
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
