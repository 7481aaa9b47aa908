//! Checks the contents of a schedule file against a cluster, and builds its [`Schedule`].

use std::time::Duration;

use anyhow::Result;

use super::builder::Builder;
use super::spec::{Injections, Length, Mistake, PhaseSpec, Position, Repeat, ScheduleSpec, StepSpec};
use super::swarm::Swarm;
use super::trigger::Trigger;
use super::{Phase, Schedule, Step};
use crate::entry::{Entry, Setting};
use crate::injection::Place;
use crate::kinds::call::check_names;
use crate::spec::FaultSpec;

/// The minimum length of a phase. Shorter phases would end before doing anything.
const SHORTEST: Duration = Duration::from_millis(10);

/// The error for using `event` as a node choice in a step that waits for no event.
const NO_EVENT: &str = "the node `event` needs a step that waits for one: add when = \"leader\"";

const NO_LEADER: &str = "this target cannot tell which node leads";

struct Compiler<'a> {
    builder: Builder<'a>,
    setting: &'a Setting,
    /// The mean interval of a phase that has none of its own.
    interval: Duration,
    /// The faults in the top-level `swarm` list. The seed picks one subset of them for the whole run.
    swarm: Vec<usize>,
}

impl Schedule {
    /// Parses a schedule file, given its name and text and the `known` nemeses.
    ///
    /// # Errors
    /// `storm.toml:7:11: there is no nemesis `kil`, did you mean `kill`?`
    pub fn of_file(name: &str, text: &str, setting: &Setting, known: &[Entry]) -> Result<Schedule> {
        let spec = ScheduleSpec::parse(name, text)?;
        let interval = spec.top.interval.unwrap_or(setting.interval);
        let compiler =
            Compiler { builder: Builder::new(setting, known), setting, interval, swarm: Vec::new() };
        compiler.schedule(&spec).map_err(|mistake| mistake.in_file(name, text))
    }
}

impl Compiler<'_> {
    fn schedule(mut self, spec: &ScheduleSpec) -> Result<Schedule, Mistake> {
        let top = Position::default();
        self.builder.skips = spec.skips_unavailable;
        self.builder.points = spec.points;
        self.builder.once_per_action = spec.once_per_action;
        if spec.phases.is_empty() {
            let mut phase = self.injections(&spec.top, Length::Endless, top)?;
            if let Some(swarm) = &mut phase.swarm {
                swarm.once = true;
            } else if phase.mix.is_empty() && phase.steps.is_empty() && spec.points.is_none() {
                return Err(
                    top.mistake("the schedule is empty: it needs a mix, a swarm, a [[step]] or a [[phase]]")
                );
            }
            return Ok(self.builder.finish(vec![phase], Some(1)));
        }
        self.swarm = self.listed(&spec.top.swarm, "swarm", self.interval, top)?;
        let rounds = match spec.repeat {
            Repeat::Times(times) => Some(times),
            Repeat::Forever => None,
        };
        let mut phases = Vec::new();
        for (index, phase) in spec.phases.iter().enumerate() {
            let is_last = index + 1 == spec.phases.len() && rounds == Some(1);
            phases.push(self.phase(phase, is_last, top.phase(index))?);
        }
        if rounds != Some(1) && spec.phases.iter().all(PhaseSpec::is_recovery) {
            return Err(top.mistake("none of the phases that are repeated lasts for any time"));
        }
        if !self.swarm.is_empty() && phases.iter().all(|phase| phase.swarm.is_none()) {
            return Err(top.mistake("no phase has swarm = true, so the top-level swarm is never used"));
        }
        Ok(self.builder.finish(phases, rounds))
    }

    fn phase(&mut self, spec: &PhaseSpec, is_last: bool, position: Position) -> Result<Phase, Mistake> {
        if matches!(spec.length, Length::For(length) if length < SHORTEST) {
            return Err(position
                .key("for")
                .mistake(format!("for: a phase lasts {} ms or more", SHORTEST.as_millis())));
        }
        if spec.length == Length::Endless && !is_last {
            return Err(
                position.mistake("how long does this phase last? for = \"10s\", or until = \"recovered\"")
            );
        }
        let leader =
            spec.leader.as_ref().map(|alias| self.leader(alias, position.key("leader"))).transpose()?;
        Ok(Phase {
            name: spec.name.clone(),
            leader,
            ..self.injections(&spec.injections, spec.length, position)?
        })
    }

    /// The node name that is an alias for the leader in a phase.
    fn leader(&self, alias: &str, position: Position) -> Result<String, Mistake> {
        if !self.setting.primaries {
            return Err(position.mistake(NO_LEADER));
        }
        let nodes = self.setting.node_names().known(&[alias.to_owned()]);
        match nodes.map_err(|error| position.mistake(error))?.as_slice() {
            [node] => Ok(node.clone()),
            nodes => Err(position.mistake(format!("the leader is one node, such as {}", nodes[0]))),
        }
    }

    fn injections(
        &mut self,
        spec: &Injections,
        length: Length,
        position: Position,
    ) -> Result<Phase, Mistake> {
        let interval = spec.interval.unwrap_or(self.interval);
        let mix = self.listed(&spec.mix, "mix", interval, position)?;
        let swarm = match spec.shares_swarm {
            true if self.swarm.is_empty() => {
                return Err(position.mistake("swarm = true needs a top-level swarm list"));
            }
            true => self.swarm.clone(),
            false => self.listed(&spec.swarm, "swarm", interval, position)?,
        };
        let swarm = (!swarm.is_empty()).then(|| Swarm::new(swarm, spec.shares_swarm));
        let mut steps = Vec::new();
        for (index, step) in spec.steps.iter().enumerate() {
            steps.push(self.step(step, length, position.step(index))?);
        }
        Ok(Phase { length, mix, swarm, steps, ..Phase::default() })
    }

    /// Adds a list of faults, in which each kind may appear only once.
    fn listed(
        &mut self,
        list: &[FaultSpec],
        key: &'static str,
        interval: Duration,
        position: Position,
    ) -> Result<Vec<usize>, Mistake> {
        let mut faults: Vec<usize> = Vec::new();
        for (index, spec) in list.iter().enumerate() {
            let position = position.key(key).item(index);
            if key == "swarm" && spec.is("all") {
                faults.extend(self.builder.all(interval));
                continue;
            }
            if key == "swarm" && spec.is_at_call() {
                return Err(position.mistake("a swarm cannot wait for a call: put this fault in mix"));
            }
            let fault = self.builder.fault(spec, None, interval).map_err(|error| position.mistake(error))?;
            let Some(fault) = fault else { continue };
            if self.builder.is_repeated(fault, &faults) {
                return Err(position.mistake(format!("{} is given twice", self.builder.kind(fault))));
            }
            faults.push(fault);
        }
        Ok(faults)
    }

    /// Checks that the cluster has the event and the nodes of a step.
    fn check_event_and_nodes(&self, spec: &StepSpec, position: Position) -> Result<(), Mistake> {
        match &spec.when {
            Some(Trigger::Leader) if !self.setting.primaries => {
                return Err(position.key("when").mistake(NO_LEADER));
            }
            Some(Trigger::Point(point)) => check_names(point, &self.setting.names)
                .map_err(|error| position.key("when").mistake(error))?,
            _ => {}
        }
        match &spec.nodes {
            Some(Place::Event) if spec.when.is_none() => Err(position.key("nodes").mistake(NO_EVENT)),
            None | Some(Place::Event) => Ok(()),
            Some(nodes) => match nodes.choice(&self.setting.node_names()) {
                Ok(_) => Ok(()),
                Err(error) => Err(position.key("nodes").mistake(error)),
            },
        }
    }

    /// Adds the faults of a step.
    fn faults(&mut self, spec: &StepSpec, position: Position) -> Result<Vec<usize>, Mistake> {
        let nodes = spec.nodes.as_ref();
        let interval = self.setting.interval;
        let mut faults = Vec::new();
        for (index, fault) in spec.faults.iter().enumerate() {
            let position = position.key("faults").item(index);
            let fault = match spec.when {
                Some(_) => self.builder.fault_after_event(fault, nodes, interval),
                None if fault.names_event() => return Err(position.mistake(NO_EVENT)),
                None => self.builder.fault(fault, nodes, interval),
            };
            faults.extend(fault.map_err(|error| position.mistake(error))?);
        }
        Ok(faults)
    }

    /// The crash point that a step waits for because one of its faults is at a call.
    fn awaited_call(&self, faults: &[usize], position: Position) -> Result<Option<Trigger>, Mistake> {
        let mut points = faults.iter().filter_map(|&fault| self.builder.point(fault));
        let first = points.next();
        if points.next().is_some() {
            return Err(
                position.mistake("a step waits for one call: give each fault at a call a step of its own")
            );
        }
        Ok(first.cloned().map(Trigger::Point))
    }

    fn step(&mut self, spec: &StepSpec, within: Length, position: Position) -> Result<Step, Mistake> {
        let StepSpec { at, delay, mut lasts, hold, every, times, .. } = *spec;
        self.check_event_and_nodes(spec, position)?;
        let mut faults = self.faults(spec, position)?;
        let when = self.awaited_call(&faults, position)?.or(spec.when.clone());
        if faults.is_empty() {
            let what = "this step has no fault: fault = \"kill:one\", or faults = [\"kill\", \"clock\"]";
            let hold = hold.ok_or_else(|| position.mistake(what))?;
            faults.push(self.builder.hold(hold).map_err(|error| position.mistake(error))?);
            lasts = Some(hold);
        }
        if let Length::For(length) = within
            && at >= length
        {
            let length = humantime::format_duration(length);
            return Err(position.key("at").mistake(format!("the phase is over by then: it lasts {length}")));
        }
        match (every, lasts) {
            (Some(_), None) => {
                return Err(position
                    .key("every")
                    .mistake("a repeated step needs a duration: add for = \"3s\""));
            }
            (Some(every), Some(lasts)) if lasts >= every => {
                let key = if spec.lasts.is_some() { "for" } else { "hold" };
                return Err(position.key(key).mistake("the step must be shorter than its repeat interval"));
            }
            _ => {}
        }
        let pick = spec.pick.map_or(faults.len(), |pick| pick as usize);
        if pick > faults.len() {
            return Err(position.key("pick").mistake(format!("pick {pick} of {} faults", faults.len())));
        }
        let when = when.map(|when| self.builder.trigger(when, &faults));
        let hold = hold.unwrap_or_default();
        Ok(Step {
            when,
            at,
            delay,
            lasts,
            took: Duration::ZERO,
            hold,
            every,
            times,
            faults,
            pick,
            nodes: spec.nodes.clone(),
        })
    }
}
