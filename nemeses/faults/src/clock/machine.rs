//! Skews the clock of a whole machine, for every program on it. Used only on ssh nodes, and only on request.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use nix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use squall_history::Receipt;
use squall_history::text::count;
use squall_node::Unavailable;
use squall_node::agent::NodeFault;
use squall_node::procfs::{self, Process};

use super::skew::Skew;
use super::words::{ahead, seconds};

/// The kind of the fault.
pub const MACHINE_CLOCK: &str = "machine-clock";

/// The file from which the true time is restored after an agent was killed. It holds the boot id, and the wall-clock
/// time minus the time since boot in nanoseconds. `squall heal` reads it too.
const STATE: &str = "/run/squall-clock";

/// How often the clock is checked and, if necessary, set again.
const STEP: Duration = Duration::from_millis(10);

/// A smaller deviation is not corrected.
const FINE_NS: u64 = 100_000;

/// A larger deviation from the offset that we set means that another program has set the clock.
const OTHERS_NS: u64 = 20_000_000;

/// Services and programs that set clocks.
const SETTERS: [&str; 7] = ["systemd-timesyncd", "chronyd", "chrony", "ntpd", "ntp", "ntpsec", "openntpd"];

/// The arguments of the fault.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MachineClockArgs {
    /// The skew to apply. `None` for a probe.
    pub skew: Option<Skew>,
    /// The boot id of the controller's machine, whose clock is never changed.
    pub controller: String,
}

impl MachineClockArgs {
    /// Arguments that name this machine as the controller's.
    pub fn from_here(skew: Option<Skew>) -> Result<MachineClockArgs> {
        Ok(MachineClockArgs { skew, controller: boot_id()? })
    }
}

/// Skews the wall clock of the agent's machine. Every program there sees the skew, and waits for a wall-clock deadline
/// follow it. The true time is derived from the time since boot, which cannot be set.
#[derive(Default)]
pub(crate) struct MachineClock {
    acting: Option<(Arc<Shared>, JoinHandle<()>, bool)>,
}

/// The state shared between the fault and the keeper thread, which maintains the skew.
struct Shared {
    skew: Skew,
    truth: TrueTime,
    /// The start time of the skew.
    since_ns: i64,
    stop: AtomicBool,
    /// How many times another program set the clock.
    others: AtomicU64,
}

impl Shared {
    fn error_ns(&self) -> i64 {
        self.skew.error_ns(self.truth.now_ns() - self.since_ns)
    }

    /// Sets the clock again whenever the skew changes or another program has set it.
    fn keep(&self) {
        let mut put = self.error_ns();
        while !self.stop.load(Ordering::Acquire) {
            thread::sleep(STEP);
            let (is, shall) = (self.truth.ahead_ns(), self.error_ns());
            if is.abs_diff(put) > OTHERS_NS {
                self.others.fetch_add(1, Ordering::Relaxed);
            }
            if is.abs_diff(shall) > FINE_NS {
                if let Err(error) = step(shall - is) {
                    eprintln!("{error:#}");
                }
                put = shall;
            }
        }
    }
}

/// The true wall-clock time, derived from the time since boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TrueTime {
    /// The true wall-clock time minus the time since boot.
    day_ns: i64,
}

impl TrueTime {
    fn now_ns(self) -> i64 {
        self.day_ns + read(ClockId::CLOCK_BOOTTIME)
    }

    /// How far the clock of the machine is ahead.
    fn ahead_ns(self) -> i64 {
        boot_time_ns(read) - self.day_ns
    }

    /// Takes the current clock as the true time, and records it in the state file.
    fn write_down() -> Result<TrueTime> {
        let truth = TrueTime { day_ns: boot_time_ns(read) };
        let mut file = match OpenOptions::new().write(true).create_new(true).open(STATE) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                bail!(
                    "{STATE} exists: another agent has set this machine's clock; if it died, run squall heal"
                )
            }
            Err(error) => return Err(error).with_context(|| format!("making {STATE}")),
        };
        writeln!(file, "{} {}", boot_id()?, truth.day_ns).with_context(|| format!("writing {STATE}"))?;
        file.sync_all()?;
        Ok(truth)
    }

    /// The true time that an agent recorded during this boot. `None` if the clock is not skewed.
    fn written_down() -> Option<TrueTime> {
        let text = fs::read_to_string(STATE).ok()?;
        let (boot, day_ns) = text.trim().split_once(' ')?;
        (boot == boot_id().ok()?).then_some(TrueTime { day_ns: day_ns.parse().ok()? })
    }

    /// Restores the clock, and returns how far it was ahead.
    fn restore(self) -> Result<i64> {
        let was = self.ahead_ns();
        step(-was)?;
        fs::remove_file(STATE).with_context(|| format!("removing {STATE}"))?;
        Ok(was)
    }
}

/// How far an agent has skewed this machine's clock ahead; 0 if it is not skewed.
#[cfg(any(test, target_arch = "x86_64"))]
pub(super) fn machine_ahead_ns() -> i64 {
    TrueTime::written_down().map_or(0, TrueTime::ahead_ns)
}

impl NodeFault for MachineClock {
    fn kind(&self) -> &'static str {
        MACHINE_CLOCK
    }

    fn probe(&mut self, args: &Value) -> Result<()> {
        let args = MachineClockArgs::deserialize(args).context("the arguments of a machine's clock")?;
        if args.controller == boot_id()? {
            let what = "the controller runs on this machine, whose clock is left alone";
            let remedy = "leave machine out, which skews the clocks of the target only, or use --env ssh with \
                other machines";
            return Err(Unavailable::new(what, remedy).into());
        }
        if !may_set_clocks() {
            let what = "the clock of this machine cannot be set without root (CAP_SYS_TIME)";
            return Err(Unavailable::new(what, "log in as root, or give --sudo").into());
        }
        if let Some(setter) = setter() {
            let what = format!("{setter} synchronizes the clock of this machine, and would undo the skew");
            return Err(
                Unavailable::new(what, format!("stop it for the run: sudo systemctl stop {setter}")).into()
            );
        }
        Ok(())
    }

    fn inject(&mut self, args: &Value, _pids: &[i32]) -> Result<Receipt> {
        self.probe(args)?;
        let skew = MachineClockArgs::deserialize(args)?.skew.context("no skew")?;
        self.end()?;
        let truth = TrueTime::write_down()?;
        let (stop, others) = Default::default();
        let shared = Arc::new(Shared { skew, truth, since_ns: truth.now_ns(), stop, others });
        let asked_ns = shared.error_ns();
        if let Err(error) = step(asked_ns) {
            fs::remove_file(STATE)?;
            return Err(error);
        }
        let is_ns = truth.ahead_ns();
        let keeper = {
            let shared = shared.clone();
            crate::threads::spawn("machine-clock", move || shared.keep())
        };
        let confirmed = is_ns.abs_diff(asked_ns) < OTHERS_NS;
        match keeper {
            Ok(keeper) => self.acting = Some((shared, keeper, confirmed)),
            Err(error) => {
                truth.restore()?;
                return Err(error.into());
            }
        }
        let evidence = format!("the clock of the machine is {}", ahead(is_ns));
        Ok(Receipt { confirmed, ..Receipt::confirmed(evidence) }
            .with("offset_ns", is_ns)
            .with("asked_ns", asked_ns))
    }

    fn heal(&mut self, _pids: &[i32]) -> Result<Receipt> {
        let Some((shared, _, bit)) = &self.acting else {
            return Ok(Receipt::unconfirmed("no machine's clock was skewed"));
        };
        let (shared, bit) = (shared.clone(), *bit);
        let was_ns = self.end()?.unwrap_or_default();
        let off_ns = shared.truth.ahead_ns();
        let others = shared.others.load(Ordering::Relaxed);
        let mut evidence = format!(
            "the clock of the machine was {} before healing, and is restored to within {}",
            ahead(was_ns),
            seconds(off_ns.abs())
        );
        if others > 0 {
            evidence += &format!("; another process set it {}", count(others, "time"));
        }
        let confirmed = bit && others == 0 && off_ns.abs_diff(0) < OTHERS_NS;
        Ok(Receipt { confirmed, ..Receipt::confirmed(evidence) }
            .with("offset_ns", was_ns)
            .with("off_ns", off_ns)
            .with("set_by_others", others))
    }

    fn sweep(&mut self) -> Result<Vec<String>> {
        let Some(truth) = TrueTime::written_down() else { return Ok(Vec::new()) };
        let was_ns = truth.restore()?;
        Ok(vec![format!("the clock of the machine was {}", ahead(was_ns))])
    }
}

impl MachineClock {
    /// Restores the machine's clock, and returns how far it was ahead.
    fn end(&mut self) -> Result<Option<i64>> {
        let Some((shared, keeper, _)) = self.acting.take() else { return Ok(None) };
        shared.stop.store(true, Ordering::Release);
        let kept = keeper.join();
        let was_ns = shared.truth.restore()?;
        ensure!(kept.is_ok(), "the machine clock thread panicked");
        Ok(Some(was_ns))
    }
}

impl Drop for MachineClock {
    fn drop(&mut self) {
        if let Err(error) = self.end() {
            eprintln!("the clock of the machine: {error:#}");
        }
    }
}

fn read(clock: ClockId) -> i64 {
    let time = clock_gettime(clock).expect("Linux has this clock");
    time.tv_sec() * 1_000_000_000 + time.tv_nsec()
}

/// The wall-clock time minus the time since boot. A thread that is suspended between reading the two clocks would take
/// its pause for a skew, so the quickest of several readings counts.
fn boot_time_ns(mut read: impl FnMut(ClockId) -> i64) -> i64 {
    const READINGS: usize = 5;
    let readings = (0..READINGS).map(|_| {
        let before = read(ClockId::CLOCK_BOOTTIME);
        let wall = read(ClockId::CLOCK_REALTIME);
        let took = read(ClockId::CLOCK_BOOTTIME) - before;
        (took, wall - before - took / 2)
    });
    readings.min().expect("there are readings").1
}

/// Moves the clock. Setting it to a computed time would lose any pause between the computation and the call.
fn step(by_ns: i64) -> Result<()> {
    crate::sys::step_wall_clock(by_ns).context("setting the clock of the machine")
}

fn boot_id() -> Result<String> {
    let path = "/proc/sys/kernel/random/boot_id";
    Ok(fs::read_to_string(path).with_context(|| format!("reading {path}"))?.trim().to_owned())
}

/// Whether this process has CAP_SYS_TIME on the host, rather than only within a user namespace.
fn may_set_clocks() -> bool {
    const CAP_SYS_TIME: u32 = 25;
    let own = Process::own();
    let all_users = own.read("uid_map").is_ok_and(|map| map.split_whitespace().eq(["0", "0", "4294967295"]));
    all_users && own.status().is_some_and(|status| status.mask("CapEff") >> CAP_SYS_TIME & 1 == 1)
}

/// The time synchronization daemon on this machine, if one is detected. Checks services as well as processes, because
/// an agent in a separate pid namespace may not see the processes.
fn setter() -> Option<&'static str> {
    let service = |name: &&&str| {
        let processes = format!("/sys/fs/cgroup/system.slice/{name}.service/cgroup.procs");
        fs::read_to_string(processes).is_ok_and(|pids| !pids.trim().is_empty())
    };
    let names = Vec::from_iter(procfs::processes().flat_map(|process| process.read("comm")));
    // The kernel truncates process names to 15 bytes.
    let process = |name: &&&str| names.iter().any(|running| *running.trim() == name[..name.len().min(15)]);
    SETTERS.iter().find(|name| service(name) || process(name)).copied()
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use nix::sys::time::TimeSpec;
    use nix::time::clock_settime;

    use super::*;
    use crate::testnet::{in_guest, sh};

    #[test]
    fn the_clock_of_the_machine_of_the_controller_is_left_alone() {
        let before = boot_time_ns(read);
        let skew = "offset=1h+machine".parse().unwrap();
        let args = serde_json::to_value(MachineClockArgs::from_here(Some(skew)).unwrap()).unwrap();
        let mut clock = MachineClock::default();
        for refused in [clock.probe(&args), clock.inject(&args, &[]).map(drop)] {
            let why = refused.unwrap_err();
            assert!(
                why.is::<Unavailable>() && why.to_string().contains("the controller runs on this machine"),
                "{why}"
            );
        }
        assert!(!clock.heal(&[]).unwrap().confirmed);
        assert_eq!(TrueTime::written_down(), None);
        let after = boot_time_ns(read);
        assert!(before.abs_diff(after) < 1_000_000_000, "{before} {after}");
    }

    #[test]
    fn a_pause_between_reading_the_two_clocks_is_no_skew() {
        const BOOTED_NS: i64 = 1_700_000_000_000_000_000;
        for paused_before in 0..20 {
            let (mut calls, mut since_boot) = (0.., 0);
            let read = |clock| {
                since_boot += if calls.next() == Some(paused_before) { 500_000_000 } else { 100 };
                since_boot + if clock == ClockId::CLOCK_REALTIME { BOOTED_NS } else { 0 }
            };
            assert_eq!(boot_time_ns(read), BOOTED_NS, "paused before call {paused_before}");
        }
    }

    /// How many seconds the timestamp of a newly created file is ahead of the true time.
    fn stamped_ahead_s(truth: TrueTime) -> f64 {
        sh("rm -f /tmp/stamped; : > /tmp/stamped");
        let stamp = fs::metadata("/tmp/stamped").unwrap().modified().unwrap();
        let stamp = stamp.duration_since(SystemTime::UNIX_EPOCH).unwrap();
        stamp.as_secs_f64() - truth.now_ns() as f64 / 1e9
    }

    /// Really sets the system clock, so it runs only in a virtual machine.
    #[test]
    fn a_guest_reports_the_skewed_time() {
        const TEST: &str = "clock::machine::tests::a_guest_reports_the_skewed_time";
        in_guest(TEST, &[], || {
            let truth = TrueTime { day_ns: boot_time_ns(read) };
            let near = |seen: f64, asked: f64| assert!((seen - asked).abs() < 2.0, "{seen} s, not {asked} s");
            let args = |text: &str| {
                let controller = "another machine".to_owned();
                serde_json::to_value(MachineClockArgs { skew: Some(text.parse().unwrap()), controller })
                    .unwrap()
            };
            near(stamped_ahead_s(truth), 0.0);
            let mut clock = MachineClock::default();
            for (text, asked_s) in [("offset=1h+machine", 3600.0), ("offset=-10s+machine", -10.0)] {
                let receipt = clock.inject(&args(text), &[]).unwrap();
                println!("{text}: {receipt:?}");
                assert!(receipt.confirmed);
                near(stamped_ahead_s(truth), asked_s);
                near(machine_ahead_ns() as f64 / 1e9, asked_s);
            }
            let receipt = clock.heal(&[]).unwrap();
            println!("healed: {receipt:?}");
            assert!(receipt.confirmed);
            near(stamped_ahead_s(truth), 0.0);
            assert!(!clock.heal(&[]).unwrap().confirmed, "healed is healed");

            // Make the clock run twice as fast, and then reset it as another program might.
            assert!(clock.inject(&args("drift=1000000ppm+machine"), &[]).unwrap().confirmed);
            let first = stamped_ahead_s(truth);
            thread::sleep(Duration::from_secs(5));
            let gained = stamped_ahead_s(truth) - first;
            println!("twice as fast: {gained:.3} s gained in 5 s");
            assert!((4.0..10.0).contains(&gained), "{gained}");
            let now = TimeSpec::from_duration(Duration::from_nanos(truth.now_ns() as u64));
            clock_settime(ClockId::CLOCK_REALTIME, now).unwrap();
            thread::sleep(Duration::from_millis(500));
            let receipt = clock.heal(&[]).unwrap();
            println!("healed: {receipt:?}");
            assert!(!receipt.confirmed && receipt.evidence.contains("another process"), "{receipt:?}");
            near(stamped_ahead_s(truth), 0.0);

            // A killed agent cannot restore the clock. A later `sweep` does so.
            let mut killed = MachineClock::default();
            killed.inject(&args("offset=1h+machine"), &[]).unwrap();
            let (shared, keeper, _) = killed.acting.take().unwrap();
            shared.stop.store(true, Ordering::Release);
            keeper.join().unwrap();
            near(stamped_ahead_s(truth), 3600.0);
            assert!(clock.inject(&args("offset=1s+machine"), &[]).is_err(), "one agent at a time");
            println!("swept: {:?}", clock.sweep().unwrap());
            near(stamped_ahead_s(truth), 0.0);
            assert!(clock.sweep().unwrap().is_empty(), "swept is swept");
        });
    }
}
