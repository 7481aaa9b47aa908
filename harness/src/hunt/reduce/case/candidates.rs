//! Turns a set of parts into the test of a trial.

use std::time::Duration;

use super::Case;
use crate::environment::Environment;
use crate::hunt::candidate::{Candidate, ONE_KEY, is_silence};
use crate::hunt::reduce::experiments::{Part, Parts, Size};

/// Up to this many nodes, every size is tried, since a bug may need an odd or an even number.
const SMALL_CLUSTER: usize = 5;

/// Runs with the same faults differ in length by about this much.
const JITTER: Duration = Duration::from_millis(500);

/// The least number of clients with which a race is sought.
const RACING_CLIENTS: usize = 4;

impl Case {
    /// The smallest test that has shown the violation.
    pub(in crate::hunt::reduce) fn smallest(&self) -> Candidate {
        self.candidate(&self.experiments.best)
    }

    /// The test with only these parts.
    pub(super) fn candidate(&self, kept: &Parts) -> Candidate {
        // A control is as long as the test that has shown the violation, and has the same clients. A test with a
        // silent connection is far longer than its form says.
        let best =
            self.forms.get(&self.experiments.best).filter(|_| !self.has_only_silence(&self.experiments.best));
        let short = match *kept == self.experiments.with_faults(&[]) {
            true => best.map(|short| short.with_entries(|_, _| None)),
            false => self.forms.get(kept).cloned(),
        };
        if let Some(mut short) = short.filter(|_| !self.is_burst(kept)) {
            short.spec.keep_going = self.keeps_going_from.is_some();
            return short;
        }
        let all = self.experiments.parts.iter().enumerate();
        let [has, lacks]: [Vec<&Part>; 2] = [true, false].map(|is_kept| {
            all.clone().filter(|(at, _)| kept.contains(at) == is_kept).map(|(_, part)| part).collect()
        });
        let mut test =
            self.test.with_timings(|at, faults| !lacks.contains(&&Part::Timing { nth: at, faults }));
        if self.names_all_faults || !self.faults.is_empty() {
            let kill = self.kill.filter(|_| self.experiments.is_weakened(kept));
            test = test.with_entries(|at, entry| {
                let weaker = kill.filter(|_| self.faults[at].1.is_more_than_a_kill());
                kept.contains(&at)
                    .then(|| weaker.map_or(entry.fault.clone(), |kill| entry.fault.with_kind(kill)))
            });
        }
        let size = |of: Size| {
            let steps = has.iter().filter_map(|part| match part {
                Part::Size(size, step) if *size == of => Some(*step),
                _ => None,
            });
            steps.max().unwrap_or(1).to_string()
        };
        let spec = &mut test.spec;
        // The recovery from a fault prolongs a run, and a bug may need nothing but that time.
        let is_fault = |part: &&Part| matches!(part, Part::Fault { .. });
        let jitter = if has.iter().any(is_fault) { JITTER } else { Duration::ZERO };
        let waits_as_long = kept.range(..self.faults.len()).any(|&at| is_silence(&self.faults[at].0.fault));
        if lacks.iter().any(is_fault) && !waits_as_long && self.active > spec.time_limit + jitter {
            spec.time_limit = Duration::from_secs((self.active + JITTER).as_secs() + 1);
        }
        spec.keep_going = self.keeps_going_from.is_some();
        if self.is_burst(kept) {
            (spec.rate, spec.time_limit, spec.keep_going) = (Some(0.0), self.bursts.length(), false);
            spec.concurrency = self.test.clients().max(RACING_CLIENTS).to_string();
        }
        for part in lacks {
            match part {
                Part::Option(lacking) => spec.options.retain(|option| option != lacking),
                Part::Pauses(lacking) => spec.pauses.retain(|item| !lacking.contains(item)),
                Part::Action(_) => {
                    let actions = has.iter().filter_map(|part| match part {
                        Part::Action(action) => Some(action.as_str()),
                        _ => None,
                    });
                    spec.actions = Some(actions.collect::<Vec<_>>().join(","));
                }
                Part::Size(lacking, _) => {
                    // The clients may have been given as a multiple of the nodes.
                    spec.concurrency = size(Size::Clients);
                    if *lacking == Size::Nodes {
                        spec.environment.nodes = Some(size(Size::Nodes));
                    }
                }
                Part::LargeValues => spec.value_size = 0,
                Part::Keys => spec.ops_per_key = ONE_KEY,
                Part::Fault { .. } | Part::Loss | Part::Timing { .. } => {}
            }
        }
        test
    }
}

/// The parts that only `shrink` leaves out. The smallest sizes come first, and so are tried first.
pub(super) fn scale(test: &Candidate) -> Vec<Part> {
    let steps = |size: Size, mut step: usize, below: fn(usize) -> usize| {
        let mut steps = Vec::new();
        while step > 1 {
            steps.insert(0, Part::Size(size, step));
            step = below(step);
        }
        steps
    };
    let mut parts = Vec::new();
    if Environment::of(&test.spec).is_ok_and(|environment| environment.is_local()) {
        let below = |nodes: usize| (nodes * 3 / 4).max(SMALL_CLUSTER).min(nodes - 1);
        parts.extend(steps(Size::Nodes, test.nodes(), below));
    }
    parts.extend(steps(Size::Clients, test.clients(), |clients| clients.div_ceil(2)));
    if test.spec.ops_per_key < ONE_KEY {
        parts.push(Part::Keys);
    }
    test.with_timings(|nth, faults| {
        parts.push(Part::Timing { nth, faults });
        true
    });
    parts
}
