//! Tells for each part of a schedule whether it took effect in a run.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use squall_history::parallel::Locked as _;
use squall_history::{Effects, Fault, FaultEvent, faults};

use super::{Schedule, ScheduleData, Trigger};
use crate::nemesis::PARTIAL;

/// For each fault of a schedule whose turn has come, the ids of its injections in the journal.
#[derive(Default)]
pub(super) struct Turns(Mutex<BTreeMap<usize, Vec<u64>>>);

impl Turns {
    /// Notes an injection of these faults. It has no ids if it could not begin.
    pub(super) fn add(&self, faults: &[usize], ids: &[u64]) {
        for &fault in faults {
            self.0.locked().entry(fault).or_default().extend(ids);
        }
    }
}

/// The faults of a journal, by id. One that had an effect on some of its nodes counts as confirmed.
pub(super) fn by_id(journal: &[FaultEvent]) -> BTreeMap<u64, Fault> {
    let mut all = BTreeMap::from_iter(faults(journal, 0).into_iter().map(|fault| (fault.id, fault)));
    for event in
        journal.iter().filter(|event| event.receipt.iter().any(|it| it.measured.contains_key(PARTIAL)))
    {
        all.entry(event.id).and_modify(|fault| fault.confirmed = true);
    }
    all
}

impl ScheduleData {
    /// The injections of a fault among `all`; `None` if its turn has not come.
    pub(super) fn injections<'a>(
        &self,
        fault: usize,
        all: &'a BTreeMap<u64, Fault>,
    ) -> Option<Vec<&'a Fault>> {
        let turns = self.turns.0.locked();
        let injected = turns.get(&fault)?.iter().filter_map(|id| all.get(id));
        Some(injected.filter(|injection| injection.fault == self.kind_of(fault).name).collect())
    }
}

/// The parts of a schedule, which follow the run that plays it.
pub struct Parts {
    pub(super) plot: Arc<ScheduleData>,
    pub(super) seed: u64,
    parts: Vec<Part>,
}

/// A fault of a mix, a swarm or a step, or the faults among which a step picks.
pub struct Part {
    /// The faults as they were written. Further parts of the same name get a number.
    pub name: String,
    /// Whether the schedule requires it: it names it outside of swarms, and skips no fault.
    pub is_named: bool,
    faults: Vec<usize>,
    /// The index of the event for which its step waits.
    when: Option<usize>,
}

/// The outcome of a [`Part`] in a run.
#[derive(Debug, PartialEq, Eq)]
pub enum Fate<'a> {
    /// The receipts of some injection prove an effect.
    TookEffect,
    /// No injection had an effect.
    NoEffect {
        /// The receipts of the last.
        receipts: String,
        /// The effects of its kind.
        effects: Effects,
    },
    /// No injection of this kind of fault could begin.
    NotBegun(&'a str),
    /// Its step waited in vain for this event.
    NoEvent(&'a Trigger),
    /// The run ended before its turn.
    NotDue,
}

impl Schedule {
    /// The parts of a run with this seed. Call it after [`probe`](Schedule::probe).
    pub fn parts(&self, seed: u64) -> Parts {
        let plot = &self.plot;
        let mut groups = Vec::new();
        let mut of_swarms = plot.used_faults(seed);
        for phase in &plot.phases {
            groups.extend(phase.mix.iter().map(|&fault| (vec![fault], None)));
            for step in &phase.steps {
                let size = if step.pick < step.faults.len() { step.faults.len() } else { 1 };
                groups.extend(step.faults.chunks(size).map(|faults| (faults.to_vec(), step.when)));
            }
        }
        of_swarms.retain(|&fault| groups.iter().all(|(faults, _)| !faults.contains(&fault)));
        groups.extend(of_swarms.into_iter().map(|fault| (vec![fault], None)));

        let mut parts = Vec::new();
        let mut uses = BTreeMap::<String, usize>::new();
        for (faults, when) in groups {
            let specs = Vec::from_iter(faults.iter().map(|&fault| plot.faults[fault].spec.to_string()));
            let written = specs.join(" or ");
            let nth = uses.entry(written.clone()).or_default();
            *nth += 1;
            let name = if *nth == 1 { written } else { format!("{written} #{nth}") };
            parts.push(Part { name, is_named: plot.is_named(faults[0]), faults, when });
        }
        Parts { plot: plot.clone(), seed, parts }
    }
}

impl Parts {
    /// Each part with its fate, in a run with this journal.
    pub fn fates(&self, journal: &[FaultEvent]) -> Vec<(&Part, Fate<'_>)> {
        let injected = by_id(journal);
        self.parts.iter().map(|part| (part, self.fate(part, &injected))).collect()
    }

    fn fate(&self, part: &Part, injected: &BTreeMap<u64, Fault>) -> Fate<'_> {
        let mut fate = Fate::NotDue;
        for &fault in &part.faults {
            let Some(own) = self.plot.injections(fault, injected) else { continue };
            if own.iter().any(|injection| injection.confirmed) {
                return Fate::TookEffect;
            }
            let kind = self.plot.kind_of(fault);
            fate = match own.last() {
                Some(last) => Fate::NoEffect { receipts: last.evidence(), effects: kind.effects },
                None => Fate::NotBegun(&kind.name),
            };
        }
        match part.when {
            Some(when) if self.plot.triggers.has_waited_in_vain(when) => {
                Fate::NoEvent(self.plot.triggers.trigger(when))
            }
            _ => fate,
        }
    }
}
