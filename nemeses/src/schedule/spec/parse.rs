//! Reads a schedule from TOML, and finds the line and column of a mistake.

use std::fmt::Display;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Error, Result};
use squall_targets::agent::points::Recording;

use super::tables::{At, Source, Table};
use super::{Injections, Length, PhaseSpec, Repeat, ScheduleSpec, StepSpec};
use crate::schedule::trigger::Trigger;
use crate::spec::FaultSpec;

/// The default time-out of a phase that waits for recovery.
const WITHIN: Duration = Duration::from_secs(30);

/// The keys of [`Injections`].
const INJECTIONS: [&str; 4] = ["interval", "mix", "swarm", "step"];

impl ScheduleSpec {
    /// Parses a schedule file, given its name and its text.
    ///
    /// # Errors
    /// An unknown key, a value of the wrong type, or keys that exclude each other, with the line and the column.
    pub fn parse(name: &str, text: &str) -> Result<ScheduleSpec> {
        let source = Source::new(name, text);
        let parsed = source.parse()?;
        let file = source.table(&parsed);
        let phases = file.tables("phase")?;
        if phases.is_empty() {
            file.only(&[&INJECTIONS[..], &["phase", "unavailable", "points", "once-per-action"]].concat())?;
        } else {
            file.only(&["interval", "swarm", "repeat", "phase", "unavailable", "points", "once-per-action"])?;
        }
        Ok(ScheduleSpec {
            skips_unavailable: skips(&file)?,
            points: points(&file)?,
            once_per_action: file.switch("once-per-action")?,
            repeat: repeat(&file)?,
            top: injections(&file, false)?,
            phases: phases.iter().map(phase).collect::<Result<_>>()?,
        })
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

fn repeat(file: &Table<'_>) -> Result<Repeat> {
    if file.is_true("repeat") {
        return Ok(Repeat::Forever);
    }
    Ok(file.count("repeat")?.map(Repeat::Times).unwrap_or_default())
}

fn phase(table: &Table<'_>) -> Result<PhaseSpec> {
    table.only(&[&INJECTIONS[..], &["name", "for", "until", "within", "leader"]].concat())?;
    Ok(PhaseSpec {
        name: table.string("name")?,
        length: length(table)?,
        leader: table.string("leader")?,
        injections: injections(table, table.is_true("swarm"))?,
    })
}

fn length(phase: &Table<'_>) -> Result<Length> {
    let Some(At { value, span }) = phase.text("until")? else {
        phase.without(&["within"], "requires until = \"recovered\" or \"settled\"")?;
        return Ok(phase.time("for", false)?.map_or(Length::Endless, Length::For));
    };
    if !["recovered", "settled"].contains(&value) {
        let what = format!("unknown end of a phase `{value}`: until must be \"recovered\" or \"settled\"");
        return Err(phase.error_at(span, what));
    }
    let why = "makes no sense in a phase that only waits until all nodes answer: give it a phase of its own";
    phase.without(&[&INJECTIONS[..], &["for", "leader"]].concat(), why)?;
    Ok(Length::Recovered {
        within: phase.time("within", false)?.unwrap_or(WITHIN),
        settled: value == "settled",
    })
}

fn injections(table: &Table<'_>, shares_swarm: bool) -> Result<Injections> {
    Ok(Injections {
        interval: table.time("interval", false)?,
        mix: faults(table, "mix")?,
        swarm: if shares_swarm { Vec::new() } else { faults(table, "swarm")? },
        shares_swarm,
        steps: table.tables("step")?.iter().map(step).collect::<Result<_>>()?,
    })
}

/// The items of a list of faults. The `faults` of a step begin with those of its key `fault`.
fn items<'a>(table: &Table<'a>, key: &str) -> Result<Vec<At<&'a str>>> {
    let first = if key == "faults" { table.texts("fault")? } else { Vec::new() };
    Ok([first, table.texts(key)?].concat())
}

fn faults(table: &Table<'_>, key: &str) -> Result<Vec<FaultSpec>> {
    Ok(items(table, key)?.into_iter().map(|item| item.value.into()).collect())
}

fn step(table: &Table<'_>) -> Result<StepSpec> {
    table.only(&[
        "at", "for", "every", "times", "fault", "faults", "pick", "nodes", "when", "delay", "hold",
    ])?;
    let when = match table.text("when")? {
        Some(At { value, span }) => Some(value.parse().map_err(|error| table.error_at(span, error))?),
        None => None,
    };
    let step = StepSpec {
        at: table.time("at", true)?.unwrap_or_default(),
        when,
        delay: table.time("delay", true)?.unwrap_or_default(),
        faults: faults(table, "faults")?,
        pick: table.count("pick")?,
        nodes: table.string("nodes")?.map(Into::into),
        lasts: table.time("for", false)?,
        hold: table.time("hold", false)?,
        every: table.time("every", false)?,
        times: table.count("times")?,
    };
    if !matches!(step.when, Some(Trigger::Point(_))) {
        table.without(&["hold"], "delays the call of a crash point: add when = \"point:KEY\"")?;
    }
    match step.when {
        None => table.without(&["delay"], "counts from an event: add when = \"leader\", or use at")?,
        Some(Trigger::Point(_)) => {
            table.without(&["delay"], "cannot follow a crash point, whose call is held for the faults")?;
        }
        Some(_) => {}
    }
    if step.faults.iter().any(FaultSpec::is_at_call) {
        table
            .without(&["when", "pick"], "cannot be used with a fault at a call, which waits for that call")?;
    }
    if step.faults.is_empty() && step.hold.is_some() {
        table.without(&["for", "nodes"], "applies to faults, and this step only holds a call")?;
    }
    if step.every.is_none() {
        table.without(&["times"], "requires every")?;
    }
    Ok(step)
}

/// A part of a schedule: its top level, a phase or a step, or a value in one of these.
#[derive(Clone, Copy, Default)]
pub(crate) struct Position {
    phase: Option<usize>,
    step: Option<usize>,
    key: Option<&'static str>,
    item: Option<usize>,
}

impl Position {
    pub(crate) fn phase(self, index: usize) -> Position {
        Position { phase: Some(index), ..self }
    }

    pub(crate) fn step(self, index: usize) -> Position {
        Position { step: Some(index), ..self }
    }

    pub(crate) fn key(self, key: &'static str) -> Position {
        Position { key: Some(key), ..self }
    }

    /// An item of the list of faults at this position.
    pub(crate) fn item(self, index: usize) -> Position {
        Position { item: Some(index), ..self }
    }

    fn span_in(self, source: &Source<'_>) -> Option<Range<usize>> {
        let parsed = source.parse().ok()?;
        let mut table = source.table(&parsed);
        for (list, index) in [("phase", self.phase), ("step", self.step)] {
            if let Some(index) = index {
                table = table.tables(list).ok()?.into_iter().nth(index)?;
            }
        }
        match self.key.zip(self.item) {
            Some((key, item)) => Some(items(&table, key).ok()?.get(item)?.span.clone()),
            None => Some(table.span_of(self.key)),
        }
    }

    pub(crate) fn mistake(self, what: impl Display) -> Mistake {
        Mistake { position: self, what: format!("{what:#}") }
    }
}

/// A reason why a well-formed schedule cannot be run.
pub(crate) struct Mistake {
    position: Position,
    what: String,
}

impl Mistake {
    /// The error, with its position in the file from which the schedule was parsed.
    pub(crate) fn in_file(self, name: &str, text: &str) -> Error {
        let source = Source::new(name, text);
        source.error(self.position.span_in(&source).unwrap_or_default(), self.what)
    }
}
