//! Pauses the target's threads between two instructions, as a kernel may at any time, so that races can happen that no
//! system call separates.
//!
//! A pause only takes a thread off the agenda for a while. A hit without a pause takes no virtual time, and has no
//! effect on the history.

mod blocks;
mod breakpoints;
mod files;

use std::collections::BTreeMap;
use std::rc::Rc;

use squall_history::pauses::{self, Choice, Pause, PauseLog};
use squall_history::{Doubt, Subject};

pub(crate) use self::blocks::may_store;
use self::breakpoints::Reason;
pub(crate) use self::breakpoints::{Armed, Breakpoints, INT3};
use self::files::CodeFile;
use crate::chance::mix;
use crate::tracee::Tid;

/// The lengths of pauses are spread evenly over the powers of two in this range.
const LENGTHS_NS: [u64; 2] = [20_000, 40_000_000];

/// The lengths in Go programs. They see one processor, so another goroutine runs only after the runtime has preempted
/// the paused one, which takes 10 to 20 ms.
const GO_LENGTHS_NS: [u64; 2] = [12_000_000, 48_000_000];

/// The lengths after a sync: from one round trip of a client to a few short transactions.
const SYNC_LENGTHS_NS: [u64; 2] = [200_000, 3_200_000];

/// A process gets one more armed point at this interval, and at most this many at a time.
const ARM_EVERY_NS: u64 = 1_000_000;
const ARMINGS_MAX: u64 = 8;

/// A process is paused for at most half of its time, and for this much more in a burst.
const BURST_NS: u64 = 50_000_000;

/// One first hit in this many is a pause. That covers the code which runs only once.
const FIRST_HITS: u64 = 16;

/// Each stack needs the unwind tables of its files.
const STACKS_MAX: usize = 4;

pub(crate) struct Pauses {
    /// The items of `--pauses`, as written and as parsed.
    choices: (Vec<String>, Vec<Choice>),
    /// Whether threads are paused only between a sync and their next wait, where a commit becomes visible. They are
    /// then paused one at a time, since a race needs another commit to overtake the paused one.
    follows_syncs: bool,
    seed: u64,
    /// The virtual times of the start of the history, and of the end of the pauses.
    pub(crate) zero_ns: Option<u64>,
    pub(crate) until_ns: u64,
    /// By device and inode.
    files: BTreeMap<String, Option<Rc<CodeFile>>>,
    made: Vec<Pause>,
    /// The stack at the first pause of some named points. It stands for their place in a file without symbols.
    stacks: BTreeMap<String, Option<String>>,
}

/// The thread whose turn it is.
pub(crate) struct Turn<'a> {
    pub(crate) thread: Tid,
    /// The name under which its program was started.
    pub(crate) program: &'a str,
    pub(crate) breakpoints: &'a mut Breakpoints,
    pub(crate) now_ns: u64,
    /// A random number for this thread at this time.
    pub(crate) chance: u64,
}

/// The way in which a thread goes on from a pause point.
pub(crate) enum Onward {
    AtOnce,
    /// It executes one instruction, and the point is armed again.
    Step(Armed),
    /// After a pause at the point with this name, for this many nanoseconds.
    After(String, u64),
}

impl Pauses {
    pub(crate) fn new(items: &[String], seed: u64) -> Pauses {
        let parsed = items.iter().filter_map(|item| Some((item.clone(), item.parse().ok()?)));
        let choices = parsed.filter(|(_, choice)| *choice != Choice::None).unzip();
        Pauses {
            choices,
            follows_syncs: Choice::follow_syncs(items),
            seed,
            zero_ns: None,
            until_ns: u64::MAX,
            files: BTreeMap::new(),
            made: Vec::new(),
            stacks: BTreeMap::new(),
        }
    }

    pub(crate) fn is_used(&self) -> bool {
        !self.choices.1.is_empty()
    }

    pub(crate) fn is_active(&self, now_ns: u64) -> bool {
        self.is_used() && self.zero_ns.is_some() && now_ns < self.until_ns
    }

    /// Whether the latest pause still lasts.
    fn is_pausing(&self, now_ns: u64) -> bool {
        let latest = self.made.last().zip(self.zero_ns);
        latest.is_some_and(|(pause, zero_ns)| now_ns < zero_ns + pause.time_ns + pause.length_ns)
    }

    /// Arms the points of new code, and those that are due.
    ///
    /// # Errors
    /// The memory of the process cannot be changed.
    pub(crate) fn arm(
        &mut self,
        Turn { thread, program, breakpoints, now_ns, chance }: Turn<'_>,
    ) -> std::io::Result<()> {
        if !breakpoints.is_current {
            breakpoints.update(thread, now_ns, |mapping| {
                let open =
                    || CodeFile::open(thread, program, mapping, &self.choices.1, self.seed).map(Rc::new);
                self.files.entry(mapping.id.clone()).or_insert_with(open).clone()
            })?;
        }
        if self.follows_syncs {
            return Ok(());
        }
        let earliest_ns = now_ns.saturating_sub((ARMINGS_MAX - 1) * ARM_EVERY_NS).max(breakpoints.free_ns);
        breakpoints.next_ns = breakpoints.next_ns.max(earliest_ns);
        while breakpoints.next_ns <= now_ns {
            breakpoints.arm_one(thread, mix(chance, breakpoints.next_ns), now_ns);
            breakpoints.next_ns += ARM_EVERY_NS;
        }
        Ok(())
    }

    /// Arms a point ahead of a thread that syncs a file.
    pub(crate) fn arm_after_sync(&self, Turn { thread, breakpoints, now_ns, chance, .. }: Turn<'_>) {
        if self.follows_syncs && self.is_active(now_ns) && !self.is_pausing(now_ns) {
            breakpoints.arm_after_sync(thread, mix(chance, 0), now_ns);
        }
    }

    /// Handles a thread that has received SIGTRAP. `None` unless it is at a pause point.
    pub(crate) fn hit(&mut self, turn: Turn<'_>) -> Option<Onward> {
        let Turn { thread, breakpoints, now_ns, chance, .. } = turn;
        let mut registers = thread.registers().ok()?;
        registers.rip -= 1;
        let hit = breakpoints.hit(thread, registers.rip, now_ns)?;
        thread.set_registers(registers);
        // The target runs on in real time while the history is judged, so later hits differ from run to run.
        if self.is_active(now_ns) {
            hit.file.reached.borrow_mut().insert(hit.point);
        }
        if let Some(armed) = hit.passes {
            return Some(Onward::Step(armed));
        }
        let random = mix(chance, hit.point);
        let is_due = match hit.reason {
            Reason::Sync => breakpoints.synced.contains(&thread) && !self.is_pausing(now_ns),
            _ if self.follows_syncs => false,
            Reason::New if !hit.file.named.contains(&hit.point) => {
                breakpoints.free_ns <= now_ns && random.is_multiple_of(FIRST_HITS)
            }
            _ => breakpoints.free_ns <= now_ns + BURST_NS,
        };
        if !is_due || !self.is_active(now_ns) {
            return Some(Onward::AtOnce);
        }
        let lengths = if self.follows_syncs { SYNC_LENGTHS_NS } else { LENGTHS_NS };
        let length_ns = length_ns(random >> 8, if hit.file.is_go { GO_LENGTHS_NS } else { lengths });
        breakpoints.free_ns = breakpoints.free_ns.max(now_ns) + 2 * length_ns;
        hit.file.paused.borrow_mut().insert(hit.point);
        let point = pauses::point(hit.file.code.name(), hit.point);
        if hit.file.named.contains(&hit.point) && self.stacks.len() < STACKS_MAX {
            self.stacks.entry(point.clone()).or_insert_with(|| files::stack(thread));
        }
        Some(Onward::After(point, length_ns))
    }

    pub(crate) fn add(&mut self, now_ns: u64, thread: String, point: String, length_ns: u64) {
        self.made.push(Pause {
            time_ns: now_ns - self.zero_ns.unwrap_or_default(),
            length_ns,
            thread,
            point,
        });
    }

    /// A doubt for each item of `--pauses` that nothing has matched.
    pub(crate) fn doubts(&self) -> Vec<Doubt> {
        let mut doubts = Vec::new();
        if !self.is_active(self.zero_ns.unwrap_or(0)) {
            return doubts;
        }
        for (item, choice) in self.choices.0.iter().zip(&self.choices.1) {
            let why = match choice {
                _ if self.files.values().flatten().any(|file| file.serves(choice)) => continue,
                Choice::Point(..) => "has no such point, since addresses change with each build",
                _ => "has loaded no such program or library",
            };
            let sentence = format!("--pauses {item}: the target {why}");
            doubts.push(Doubt::new(Subject::Fault, &format!("pauses:{item}"), sentence));
        }
        if self.follows_syncs && self.made.is_empty() {
            let sentence = "--pauses: no thread was paused after an fsync or fdatasync";
            doubts.push(Doubt::new(Subject::Fault, "pauses", sentence));
        }
        doubts
    }

    pub(crate) fn log(&self, with_places: bool) -> PauseLog {
        let mut log = PauseLog { pauses: self.made.clone(), ..PauseLog::default() };
        let stacks = self.stacks.clone().into_iter().filter(|_| with_places);
        log.places.extend(stacks.filter_map(|(point, stack)| Some((point, stack?))));
        for file in self.files.values().flatten().filter(|file| !file.reached.borrow().is_empty()) {
            let (name, paused) = (file.code.name(), Vec::from_iter(file.paused.borrow().iter().copied()));
            log.reached.entry(name.to_owned()).or_default().extend(file.reached.borrow().iter());
            if with_places && !paused.is_empty() {
                let places = file.code.places(&paused).into_iter();
                log.places.extend(places.map(|(address, place)| (pauses::point(name, address), place)));
            }
        }
        log
    }
}

fn length_ns(random: u64, [least, most]: [u64; 2]) -> u64 {
    let from = least << (random % u64::from((most / least).next_power_of_two().ilog2()));
    (from + (random >> 8) % from).min(most)
}
