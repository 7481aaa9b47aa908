//! The parts of a run that follow the clock of its history: branches and pauses.

use super::{Role, World};
use crate::chance::mix;
use crate::pauses::{Pauses, Turn};
use crate::tracee::Tid;

impl World {
    pub(crate) fn begin_history(&mut self) {
        self.pauses.zero_ns = Some(self.now_ns);
        self.history_began = Some(crate::sys::real_time());
        if let Some(calm_from) = self.options.calm_from {
            self.pauses.until_ns =
                self.now_ns.saturating_add(calm_from.as_nanos().try_into().unwrap_or(u64::MAX));
        }
    }

    /// Advances the virtual time, and takes the branches on the way.
    pub(crate) fn advance_to(&mut self, next_ns: u64) {
        self.now_ns = next_ns.max(self.now_ns);
        let Some(time_ns) = self.pauses.zero_ns.map(|zero_ns| u128::from(self.now_ns - zero_ns)) else {
            return;
        };
        for (_, seed) in self.options.branches.extract_if(.., |(at, _)| at.as_nanos() <= time_ns) {
            self.salt = mix(self.salt, seed);
        }
    }

    pub(crate) fn pauses_of(&mut self, thread: Tid) -> (&mut Pauses, Turn<'_>) {
        let (chance, now_ns) = (self.chance(thread), self.now_ns);
        let process = self.processes.get_mut(&self.threads[&thread].process).expect("a thread has a process");
        (
            &mut self.pauses,
            Turn { thread, program: &process.program, breakpoints: &mut process.breakpoints, now_ns, chance },
        )
    }

    /// Arms pause points in the process of a thread that is about to run.
    pub(crate) fn arm_pauses(&mut self, thread: Tid) {
        if self.pauses.is_active(self.now_ns) && self.process_of(thread).role == Role::Target {
            let (pauses, turn) = self.pauses_of(thread);
            if let Err(error) = pauses.arm(turn) {
                let warning = format!("{} got no pause points: {error}.", self.process_of(thread).program);
                self.warnings.insert(warning);
            }
        }
    }
}
