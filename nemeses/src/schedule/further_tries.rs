//! Tries again, after a schedule's time, the faults that have met nothing so far. A random partition may have cut only
//! idle links, and the next one will not.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use squall_history::{Fault, Op, Process, Type};
use squall_workloads::generator::Threads;
use squall_workloads::{Context, Generator, Next};

use super::ScheduleData;
use super::evidence::{Parts, by_id};
use super::fault::Occasion;
use super::lane::nanos;
use crate::journal;
use crate::runner::chaos::ids_of;
use crate::streams::stream;

/// The most further injections of one fault.
const ROUNDS: u32 = 5;

/// The generator of those injections, for the nemesis.
#[derive(Clone)]
pub struct FurtherTries {
    plot: Arc<ScheduleData>,
    seed: u64,
    journal: PathBuf,
    /// The longest time for which an injection lasts.
    lasts_max: Duration,
    round: u32,
    /// The operations of this round, each with the fault that it injects.
    queue: VecDeque<(Op, Option<usize>)>,
    /// The fault whose injection is in progress.
    injecting: Option<usize>,
    /// No operation is due before this time.
    due_ns: u64,
}

impl Parts {
    /// Whether some fault would be tried again if it had no effect. The replay of a run that waits for events ends at
    /// the time limit, and so could not repeat such tries.
    pub fn may_be_tried_again(&self) -> bool {
        self.plot.triggers.is_empty() && self.plot.repeatable().next().is_some()
    }

    /// The further tries in a run with this time limit, whose journal is at this path.
    pub fn further_tries(&self, journal: PathBuf, limit: Duration) -> FurtherTries {
        // Faults that are in force must end first. Only then do their receipts show what they have met.
        let used = self.plot.used(self.seed);
        let healings = used.iter().map(|&kind| (Op::new(self.plot.kinds[kind].ops.heal.clone()), None));
        FurtherTries {
            plot: self.plot.clone(),
            seed: self.seed,
            journal,
            lasts_max: limit / ROUNDS,
            round: 0,
            queue: healings.collect(),
            injecting: None,
            due_ns: 0,
        }
    }
}

impl ScheduleData {
    /// The named faults that come and go, in a phase that lasts to the end. A step has its own time, and a procedure
    /// does not fail by chance.
    fn repeatable(&self) -> impl Iterator<Item = usize> {
        let last = self.phases.last().filter(|phase| matches!(phase.length, super::Length::Endless));
        let mixed = last.into_iter().flat_map(|phase| &phase.mix).copied();
        mixed.filter(|&fault| self.is_named(fault) && !self.kind_of(fault).effects.is_procedure())
    }
}

impl FurtherTries {
    /// Whether a fault has been tried, and may yet turn out to have had no effect.
    pub fn are_needed(&self) -> bool {
        !self.without(|injection| injection.confirmed && injection.healed).is_empty()
    }

    /// The faults that have been tried, and have no such injection.
    fn without(&self, is_good: fn(&Fault) -> bool) -> Vec<usize> {
        let all = by_id(&journal::read(&self.journal).unwrap_or_default());
        let lacks = |fault: &usize| {
            self.plot.injections(*fault, &all).is_some_and(|own| !own.into_iter().any(is_good))
        };
        self.plot.repeatable().filter(lacks).collect()
    }

    fn begin_round(&mut self) {
        self.round += 1;
        for fault in self.without(|injection| injection.confirmed) {
            let mut rng =
                stream(self.seed, &format!("further/{}/{}", self.round, self.plot.faults[fault].spec));
            let occasion = Occasion { seen: None, exchange: None, names: &self.plot.names };
            let value = self.plot.faults[fault].value(occasion, &mut rng);
            let ops = &self.plot.kind_of(fault).ops;
            self.queue.push_back((Op::new(ops.inject.clone()).value(json!(value)), Some(fault)));
            self.queue.push_back((Op::new(ops.heal.clone()), None));
        }
    }
}

impl Generator for FurtherTries {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        if !ctx.free.contains(Threads::NEMESIS) {
            return Next::Pending(None);
        }
        if ctx.time_ns < self.due_ns {
            return Next::Pending(Some(self.due_ns));
        }
        if self.queue.is_empty() && self.round < ROUNDS {
            self.begin_round();
        }
        let Some((op, fault)) = self.queue.pop_front() else { return Next::Done };
        self.injecting = fault;
        Next::Op(op.process(Process::Nemesis).at(ctx.time_ns))
    }

    fn update(&mut self, _: &mut Context<'_>, event: &Op) {
        let Some(fault) = self.injecting else { return };
        let is_completion = event.process == Process::Nemesis && event.kind == Type::Info;
        if is_completion && event.f == self.plot.kind_of(fault).ops.inject {
            self.injecting = None;
            self.plot.turns.add(&[fault], &ids_of(&event.value));
            self.due_ns = event.time_ns + nanos(self.plot.faults[fault].interval.min(self.lasts_max));
        }
    }
}
