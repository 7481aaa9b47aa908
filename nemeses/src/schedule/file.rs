//! A schedule as a TOML file: see `harness/docs/guide/SCHEDULES.md`.

use std::time::Duration;

use anyhow::Result;
use squall_targets::agent::points::Recording;

use super::builder::{Builder, is_at_call, names_event};
use super::swarm::Swarm;
use super::tables::{At, Source, Table};
use super::trigger::{EVENT, Trigger};
use super::{Length, Phase, Schedule, Step};
use crate::entry::{Entry, Setting};
use crate::kinds::call::check_names;
use crate::nodes::{NodeChoice, known, names};

/// The default time-out of a phase that waits for recovery.
const WITHIN: Duration = Duration::from_secs(30);

/// The minimum length of a phase. Shorter phases would end before doing anything.
const SHORTEST: Duration = Duration::from_millis(10);

/// The error for using `event` as a node choice in a step that waits for no event.
const NO_EVENT: &str = "the node `event` needs a step that waits for one: add when = \"leader\"";

const NO_LEADER: &str = "this target cannot tell which node leads";

/// The keys that define faults in a phase, or at the top level of a file without phases.
const ACTS: [&str; 4] = ["interval", "mix", "swarm", "step"];

struct Reader<'a> {
    builder: Builder<'a>,
    setting: &'a Setting,
    /// The faults in the top-level `swarm` list. The seed picks one subset of them for the whole run.
    swarm: Vec<usize>,
}

impl Schedule {
    /// Parses a schedule file, given its name and text and the `known` nemeses.
    ///
    /// # Errors
    /// `storm.toml:7:11: there is no nemesis `kil`, did you mean `kill`?`
    pub fn of_file(name: &str, text: &str, setting: &Setting, known: &[Entry]) -> Result<Schedule> {
        let source = Source::new(name, text);
        let parsed = source.parse()?;
        let file = source.table(&parsed);
        let mut reader = Reader { builder: Builder::new(setting, known), setting, swarm: Vec::new() };
        reader.builder.skips = skips(&file)?;
        reader.builder.points = points(&file)?;
        let phases = file.tables("phase")?;
        if phases.is_empty() {
            file.only(&[&ACTS[..], &["phase", "unavailable", "points"]].concat())?;
            let mut phase = reader.acts(&file, setting.interval, Length::Endless)?;
            phase.swarm.iter_mut().for_each(|swarm| swarm.once = true);
            if phase.mix.is_empty()
                && phase.swarm.is_none()
                && phase.steps.is_empty()
                && reader.builder.points.is_none()
            {
                return Err(
                    file.error("the schedule is empty: it needs a mix, a swarm, a [[step]] or a [[phase]]")
                );
            }
            return Ok(reader.builder.finish(vec![phase], Some(1)));
        }
        file.only(&["interval", "swarm", "repeat", "phase", "unavailable", "points"])?;
        let interval = file.time("interval", false)?.map_or(setting.interval, |at| at.value);
        reader.swarm = reader.listed(&file, "swarm", interval)?;
        let rounds = rounds(&file)?;
        let last = phases.len() - 1;
        let phases: Vec<Phase> = phases
            .iter()
            .enumerate()
            .map(|(at, table)| reader.phase(table, interval, at == last && rounds == Some(1)))
            .collect::<Result<_>>()?;
        if rounds != Some(1) && phases.iter().all(|phase| matches!(phase.length, Length::Recovered { .. })) {
            return Err(file.error("none of the phases that are repeated lasts for any time"));
        }
        if !reader.swarm.is_empty() && phases.iter().all(|phase| phase.swarm.is_none()) {
            return Err(file.error("no phase has swarm = true, so the top-level swarm is never used"));
        }
        Ok(reader.builder.finish(phases, rounds))
    }
}

/// Whether unavailable faults are skipped.
fn skips(file: &Table<'_>) -> Result<bool> {
    match file.text("unavailable")? {
        None | Some(At { value: "error", .. }) => Ok(false),
        Some(At { value: "skip", .. }) => Ok(true),
        Some(At { span, .. }) => Err(file.error_at(span, "unavailable is \"skip\" or \"error\"")),
    }
}

/// The crash points that a run records even if no step waits for one.
fn points(file: &Table<'_>) -> Result<Option<Recording>> {
    match file.text("points") {
        Ok(Some(At { value: "calls", .. })) => Ok(Some(Recording::Calls)),
        Ok(Some(At { span, .. })) => Err(file.error_at(span, "points must be true or false, or \"calls\"")),
        _ => Ok(file.switch("points")?.then_some(Recording::All)),
    }
}

/// How many times the phases are run. `None` means forever.
fn rounds(file: &Table<'_>) -> Result<Option<u32>> {
    match file.is_true("repeat") {
        true => Ok(None),
        false => Ok(Some(file.count("repeat")?.map_or(1, |at| at.value))),
    }
}

impl Reader<'_> {
    fn phase(&mut self, table: &Table<'_>, interval: Duration, may_be_endless: bool) -> Result<Phase> {
        table.only(&[&ACTS[..], &["name", "for", "until", "within", "leader"]].concat())?;
        let name = table.text("name")?.map(|at| at.value.to_owned());
        if let Some(At { value, span }) = table.text("until")? {
            if !["recovered", "settled"].contains(&value) {
                let what = format_args!(
                    "unknown end of a phase `{value}`: until must be \"recovered\" or \"settled\""
                );
                return Err(table.error_at(span, what));
            }
            let why = "makes no sense in a phase that only waits until all nodes answer: give it a phase of its own";
            table.without(&[&ACTS[..], &["for", "leader"]].concat(), why)?;
            let within = table.time("within", false)?.map_or(WITHIN, |at| at.value);
            let length = Length::Recovered { within, settled: value == "settled" };
            return Ok(Phase { name, length, ..Phase::default() });
        }
        table.without(&["within"], "requires until = \"recovered\" or \"settled\"")?;
        let length = match table.time("for", false)? {
            Some(At { value, span }) if value < SHORTEST => {
                let what = format_args!("for: a phase lasts {} ms or more", SHORTEST.as_millis());
                return Err(table.error_at(span, what));
            }
            Some(length) => Length::For(length.value),
            None if may_be_endless => Length::Endless,
            None => {
                return Err(
                    table.error("how long does this phase last? for = \"10s\", or until = \"recovered\"")
                );
            }
        };
        Ok(Phase { name, leader: self.leader(table)?, ..self.acts(table, interval, length)? })
    }

    /// The node name that is an alias for the leader in a phase.
    fn leader(&self, table: &Table<'_>) -> Result<Option<String>> {
        let Some(At { value, span }) = table.text("leader")? else { return Ok(None) };
        if !self.setting.primaries {
            return Err(table.error_at(span, NO_LEADER));
        }
        let nodes = known(&[value.to_owned()], &names(self.setting.nodes));
        match nodes.map_err(|error| table.error_at(span.clone(), error))?.as_slice() {
            [node] => Ok(Some(node.clone())),
            nodes => Err(table.error_at(span, format_args!("the leader is one node, such as {}", nodes[0]))),
        }
    }

    /// Parses the keys of a phase that define faults: `interval`, `mix`, `swarm` and `step`.
    fn acts(&mut self, table: &Table<'_>, interval: Duration, length: Length) -> Result<Phase> {
        let interval = table.time("interval", false)?.map_or(interval, |at| at.value);
        let mix = self.listed(table, "mix", interval)?;
        let swarm = match table.is_true("swarm") {
            true if self.swarm.is_empty() => {
                return Err(table.error("swarm = true needs a top-level swarm list"));
            }
            true => Some(Swarm::new(self.swarm.clone(), true)),
            false => {
                let of = self.listed(table, "swarm", interval)?;
                (!of.is_empty()).then_some(Swarm::new(of, false))
            }
        };
        let steps = table.tables("step")?;
        let steps = steps.iter().map(|step| self.step(step, length)).collect::<Result<_>>()?;
        Ok(Phase { length, mix, swarm, steps, ..Phase::default() })
    }

    /// Parses a list of faults, in which each kind may appear only once.
    fn listed(&mut self, table: &Table<'_>, key: &str, interval: Duration) -> Result<Vec<usize>> {
        let mut faults: Vec<usize> = Vec::new();
        for At { value, span } in table.texts(key)? {
            if key == "swarm" && value == "all" {
                faults.extend(self.builder.all(interval));
                continue;
            }
            if key == "swarm" && is_at_call(value) {
                return Err(table.error_at(span, "a swarm cannot wait for a call: put this fault in mix"));
            }
            let fault = self
                .builder
                .fault(value, None, interval)
                .map_err(|error| table.error_at(span.clone(), format_args!("{error:#}")))?;
            let Some(fault) = fault else { continue };
            if self.builder.is_repeated(fault, &faults) {
                return Err(table.error_at(span, format_args!("{} is given twice", self.builder.kind(fault))));
            }
            faults.push(fault);
        }
        Ok(faults)
    }

    /// The event that a step waits for.
    fn event(&self, table: &Table<'_>) -> Result<Option<Trigger>> {
        let Some(At { value, span }) = table.text("when")? else { return Ok(None) };
        let trigger = value.parse().map_err(|error| table.error_at(span.clone(), error))?;
        if trigger == Trigger::Leader && !self.setting.primaries {
            return Err(table.error_at(span, NO_LEADER));
        }
        if let Trigger::Point(point) = &trigger {
            check_names(point).map_err(|error| table.error_at(span, error))?;
        }
        Ok(Some(trigger))
    }

    /// The crash point that a step waits for because one of its faults is at a call.
    fn awaited_call(&self, table: &Table<'_>, faults: &[usize]) -> Result<Option<Trigger>> {
        let mut points = faults.iter().filter_map(|&fault| self.builder.point(fault));
        let Some(point) = points.next() else { return Ok(None) };
        table
            .without(&["when", "pick"], "cannot be used with a fault at a call, which waits for that call")?;
        if points.next().is_some() {
            return Err(table.error("a step waits for one call: give each fault at a call a step of its own"));
        }
        Ok(Some(Trigger::Point(point.clone())))
    }

    fn step(&mut self, table: &Table<'_>, within: Length) -> Result<Step> {
        table.only(&["at", "for", "every", "times", "fault", "faults", "pick", "nodes", "when", "hold"])?;
        let when = self.event(table)?;
        if !matches!(when, Some(Trigger::Point(_))) {
            table.without(&["hold"], "delays the call of a crash point: add when = \"point:KEY\"")?;
        }
        let hold = table.time("hold", false)?;
        let nodes = table.text("nodes")?;
        match &nodes {
            Some(At { value: EVENT, span }) if when.is_none() => {
                return Err(table.error_at(span.clone(), NO_EVENT));
            }
            None | Some(At { value: EVENT, .. }) => {}
            Some(At { value, span }) => {
                let spec = value.parse::<NodeChoice>().and_then(|spec| spec.checked(self.setting.nodes));
                spec.map_err(|error| table.error_at(span.clone(), error))?;
            }
        }
        let mut faults = Vec::new();
        for At { value, span } in table.texts("fault")?.into_iter().chain(table.texts("faults")?) {
            if when.is_none() && names_event(value) {
                return Err(table.error_at(span, NO_EVENT));
            }
            let (nodes, interval) = (nodes.as_ref().map(|at| at.value), self.setting.interval);
            let fault = match when {
                Some(_) => self.builder.fault_after_event(value, nodes, interval),
                None => self.builder.fault(value, nodes, interval),
            };
            faults.extend(fault.map_err(|error| table.error_at(span, format_args!("{error:#}")))?);
        }
        let when = self.awaited_call(table, &faults)?.or(when);
        let only_holds = hold.clone().filter(|_| faults.is_empty());
        if let Some(hold) = &only_holds {
            table.without(&["for", "nodes"], "applies to faults, and this step only holds a call")?;
            faults.push(self.builder.hold(hold.value)?);
        }
        if faults.is_empty() {
            return Err(table
                .error("this step has no fault: fault = \"kill:one\", or faults = [\"kill\", \"clock\"]"));
        }
        let at = table.time("at", true)?;
        if let (Some(At { value, span }), Length::For(length)) = (&at, within)
            && *value >= length
        {
            let what =
                format_args!("the phase is over by then: it lasts {}", humantime::format_duration(length));
            return Err(table.error_at(span.clone(), what));
        }
        let lasts = table.time("for", false)?.or(only_holds);
        let every = table.time("every", false)?;
        match (&every, &lasts) {
            (Some(every), None) => {
                return Err(
                    table.error_at(every.span.clone(), "a repeated step needs a duration: add for = \"3s\"")
                );
            }
            (Some(every), Some(lasts)) if lasts.value >= every.value => {
                return Err(
                    table.error_at(lasts.span.clone(), "the step must be shorter than its repeat interval")
                );
            }
            (None, _) => table.without(&["times"], "requires every")?,
            _ => {}
        }
        let pick = match table.count("pick")? {
            Some(At { value, span }) if value as usize > faults.len() => {
                return Err(table.error_at(span, format_args!("pick {value} of {} faults", faults.len())));
            }
            pick => pick.map_or(faults.len(), |at| at.value as usize),
        };
        let when = when.map(|when| self.builder.trigger(when, &faults));
        Ok(Step {
            when,
            at: at.map_or(Duration::ZERO, |at| at.value),
            lasts: lasts.map(|at| at.value),
            took: Duration::ZERO,
            hold: hold.map_or(Duration::ZERO, |at| at.value),
            every: every.map(|at| at.value),
            times: table.count("times")?.map(|at| at.value),
            faults,
            pick,
            nodes: nodes.map(|at| at.value.to_owned()),
        })
    }
}
