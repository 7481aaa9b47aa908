//! Builds a schedule that replays a fault journal.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail};
use squall_history::call_acts::TEST_NODE;
use squall_history::text::count;
use squall_history::{FaultEvent, Phase, node_names};
use squall_targets::agent::points::Pattern;

use super::builder::Builder;
use super::trigger::Trigger;
use super::{Remainder, Schedule, Step};
use crate::entry::{Entry, Setting};
use crate::nemesis::Plan;
use crate::runner::at_point::Hit;

impl Schedule {
    /// A schedule that replays a journal exactly: the same faults at the same times, on the same nodes, with the same
    /// arguments. Nothing is drawn at random, and leaders are not looked up. A fault that was injected at a crash point
    /// waits for that point again. If the run ended early, its `remainder` follows.
    ///
    /// # Errors
    /// Fails if the journal has a kind of fault that none of the nemeses provides, or that the cluster or the target
    /// does not support.
    pub fn of_journal(
        events: &[FaultEvent],
        remainder: Option<&Remainder>,
        setting: &Setting,
        known: &[Entry],
    ) -> Result<Schedule> {
        let mut injected_ns = BTreeMap::new();
        let mut over_ns = BTreeMap::new();
        for event in events {
            let (times, time_ns) = match event.phase {
                Phase::Intent => continue,
                Phase::Injected => (&mut injected_ns, event.time_ns),
                Phase::Healed | Phase::Failed => (&mut over_ns, event.began_ns.unwrap_or(event.time_ns)),
            };
            times.insert(event.id, time_ns);
        }
        let cluster = setting.node_names();
        let names = cluster.exposed();
        let mut hits: BTreeMap<u64, Hit> =
            events.iter().filter_map(|event| Some((event.id, Hit::of(event)?))).collect();
        for Hit { call, .. } in hits.values_mut() {
            call.node = name_now(&call.node, names).unwrap_or_else(|| call.node.clone());
        }
        let mut builder = Builder::new(setting, known);
        let mut steps: Vec<ReplayStep> = Vec::new();
        for event in events.iter().filter(|event| event.phase == Phase::Intent) {
            let FaultEvent { what, nodes, args, .. } = event.clone();
            if let Some(node) =
                nodes.iter().find(|node| *node != TEST_NODE && name_now(node, names).is_none())
            {
                if node_names::order(node).0 != "n" {
                    let nodes = node_names::brief(names, ", ");
                    bail!("the journal has a {} at {node}, and the nodes are {nodes}", event.fault);
                }
                bail!(
                    "the journal has a {} at {node}, and there are {}: replay it with as many nodes as that run had",
                    event.fault,
                    count(setting.nodes as u64, "node")
                );
            }
            let plan = Plan { what, nodes, args }.renamed(&|word| name_now(word, names));
            let fault = builder.fault_again(&event.fault, plan)?;
            let injected_ns = injected_ns.get(&event.id).copied().unwrap_or(event.time_ns);
            let over_ns = over_ns.get(&event.id).copied();
            match steps.last_mut().filter(|step| event.time_ns < step.first_injected_ns) {
                Some(step) => step.join(fault, injected_ns, over_ns),
                None => steps.push(ReplayStep {
                    faults: vec![fault],
                    at_ns: event.time_ns,
                    first_injected_ns: injected_ns,
                    injected_ns,
                    over_ns,
                    hit: hits.get(&event.id).cloned(),
                }),
            }
        }
        let mut steps = steps.into_iter().map(|again| again.step(&mut builder)).collect::<Result<_>>()?;
        if let Some(remainder) = remainder {
            remainder.complete(&mut steps, &mut builder)?;
        }
        let phase = super::Phase { steps, ..Default::default() };
        Ok(builder.finish(vec![phase], Some(1)))
    }
}

/// The name of the node that a word of a journal stands for. A journal may have the numbers of nodes that have names
/// now.
fn name_now(word: &str, names: &[String]) -> Option<String> {
    let index = node_names::resolve(word, names)?[0];
    (names[index] == word || node_names::numbered(index) == word).then(|| names[index].clone())
}

/// Faults that were injected together: all of them were planned before any was in force.
struct ReplayStep {
    faults: Vec<usize>,
    at_ns: u64,
    /// The time at which the first fault was in force. `injected_ns` is that of the last.
    first_injected_ns: u64,
    injected_ns: u64,
    /// The earliest time at which the healing of one of the faults began.
    over_ns: Option<u64>,
    /// The crash point at which they were injected.
    hit: Option<Hit>,
}

impl ReplayStep {
    fn join(&mut self, fault: usize, injected_ns: u64, over_ns: Option<u64>) {
        self.faults.push(fault);
        self.first_injected_ns = self.first_injected_ns.min(injected_ns);
        self.injected_ns = self.injected_ns.max(injected_ns);
        self.over_ns = self.over_ns.into_iter().chain(over_ns).min();
    }

    fn step(self, builder: &mut Builder<'_>) -> Result<Step> {
        let lasts = self.over_ns.map(|over_ns| over_ns.saturating_sub(self.injected_ns));
        let step = Step {
            at: Duration::from_nanos(self.at_ns),
            lasts: lasts.map(Duration::from_nanos),
            took: Duration::from_nanos(self.injected_ns.saturating_sub(self.at_ns)),
            every: None,
            times: None,
            pick: self.faults.len(),
            faults: self.faults,
            nodes: None,
            when: None,
            delay: Duration::ZERO,
            hold: Duration::ZERO,
        };
        let Some(Hit { point, call }) = self.hit else { return Ok(step) };
        let (pattern, at_ns) = match call.pattern.split_once('#') {
            None => (&point.key, call.armed_ns),
            Some((counted, _)) if counted == point.key => (&call.pattern, call.armed_ns),
            // The `#N` count included calls at other points, so select the call by its time instead.
            Some(_) => (&point.key, self.at_ns),
        };
        let mut pattern: Pattern = pattern.parse()?;
        if let Some((calls, armed)) = pattern.remote_mut().zip(call.pattern.parse::<Pattern>()?.remote()) {
            calls.restrict_like(armed);
        }
        builder.reached_by(&step.faults, &call.node);
        Ok(Step {
            at: Duration::from_nanos(at_ns),
            took: Duration::ZERO,
            when: Some(builder.trigger(Trigger::Point(pattern), &step.faults)),
            hold: Duration::from_millis(call.hold_ms),
            ..step
        })
    }
}
