//! Writes the text of a schedule that repeats rounds of faults.

use std::time::Duration;

use squall_targets::agent::points::Recording;
use toml::{Table, Value};

/// The usual time from the end of a round until the cluster has settled, in intervals.
pub(super) const SETTLING: f64 = 0.5;

/// The most different rounds that are drawn for a run. A longer run repeats them.
const ROUNDS_MAX: usize = 8;

/// Whether `room` seconds leave time for another round like those that have `used` a part of them.
pub(super) fn has_room(used: f64, rounds: usize, room: f64) -> bool {
    rounds < ROUNDS_MAX && used + used / rounds.max(1) as f64 <= room
}

/// Faults that start together in a round. Times are in seconds.
#[derive(Clone, Default)]
pub(super) struct Step {
    pub(super) at: f64,
    /// `None` means until the end of the round.
    pub(super) lasts: Option<f64>,
    /// The event that the step waits for.
    pub(super) when: Option<String>,
    /// How long the call at a crash point is held.
    pub(super) hold: Option<f64>,
    /// The interval at which the step repeats, and how often it comes at most.
    pub(super) repeats: Option<(f64, u32)>,
    pub(super) faults: Vec<String>,
}

impl Step {
    pub(super) fn new(at: f64, lasts: f64, fault: impl Into<String>) -> Step {
        Step { at, lasts: Some(lasts), faults: vec![fault.into()], ..Step::default() }
    }

    pub(super) fn end(&self) -> f64 {
        self.at + self.lasts.unwrap_or(0.0)
    }

    fn table(&self) -> Value {
        let (every, most) = self.repeats.unzip();
        let times = [("at", Some(self.at)), ("for", self.lasts), ("hold", self.hold), ("every", every)];
        let mut table: Table =
            times.into_iter().filter_map(|(key, seconds)| Some((key.to_owned(), time(seconds?)))).collect();
        table.extend(most.map(|most| ("times".to_owned(), most.into())));
        table.extend(self.when.clone().map(|when| ("when".to_owned(), when.into())));
        table.extend((!self.faults.is_empty()).then(|| ("faults".to_owned(), self.faults.clone().into())));
        table.into()
    }
}

fn time(seconds: f64) -> Value {
    format!("{}ms", (seconds * 1e3).ceil().max(1.0)).into()
}

/// A round of steps.
#[derive(Clone, Default)]
pub(super) struct Script {
    /// The name of the round in the history and the report.
    pub(super) name: String,
    pub(super) steps: Vec<Step>,
    /// The length of a round; `None` is one round that lasts for the whole run.
    pub(super) length: Option<f64>,
    /// The longest wait for recovery between two rounds.
    pub(super) recovery: f64,
    /// Whether `n1` stands for the node that leads when a round begins.
    pub(super) follows_leader: bool,
    /// The crash points that the run records.
    pub(super) points: Option<Recording>,
}

impl Script {
    /// The round as a `[[phase]]` table of a schedule.
    pub(super) fn round(&self) -> Table {
        let mut round = Table::from_iter([("name".to_owned(), self.name.clone().into())]);
        round.extend(self.length.map(|length| ("for".to_owned(), time(length))));
        round.extend(self.follows_leader.then(|| ("leader".to_owned(), "n1".into())));
        round.insert("step".to_owned(), self.steps.iter().map(Step::table).collect::<Vec<_>>().into());
        round
    }

    pub(super) fn schedule(&self) -> Table {
        let mut schedule = match self.length {
            Some(_) => repeating(vec![self.round()], "recovered", self.recovery),
            None => of_phases(vec![self.round()]),
        };
        let points = |recording: Recording| match recording {
            Recording::All => true.into(),
            Recording::Calls => recording.name().into(),
        };
        schedule.extend(self.points.map(|recording| ("points".to_owned(), points(recording))));
        schedule
    }
}

fn of_phases(phases: Vec<Table>) -> Table {
    Table::from_iter([("unavailable".to_owned(), "skip".into()), ("phase".to_owned(), phases.into())])
}

/// A schedule that repeats these rounds. After each round it waits `until` the cluster has `recovered` or `settled`,
/// for at most `within` seconds.
pub(super) fn repeating(rounds: Vec<Table>, until: &str, within: f64) -> Table {
    let wait = [("name", "recovery".into()), ("until", until.into()), ("within", time(within))];
    let wait = Table::from_iter(wait.map(|(key, value)| (key.to_owned(), value)));
    let mut schedule = of_phases(rounds.into_iter().flat_map(|round| [round, wait.clone()]).collect());
    schedule.insert("repeat".to_owned(), true.into());
    schedule
}

/// Adds a fault that is injected and healed at this mean interval throughout a schedule, except during waits for
/// recovery.
pub(super) fn mix_in(schedule: &mut Table, fault: &str, interval: Duration) {
    let add = |part: &mut Table| {
        if !part.contains_key("mix") {
            part.insert("interval".to_owned(), time(interval.as_secs_f64()));
        }
        if let Value::Array(mix) = part.entry("mix").or_insert_with(|| Value::Array(Vec::new())) {
            mix.push(fault.into());
        }
    };
    match schedule.get_mut("phase").and_then(Value::as_array_mut) {
        Some(phases) => {
            let phases = phases.iter_mut().filter_map(Value::as_table_mut);
            phases.filter(|phase| !phase.contains_key("until")).for_each(add);
        }
        None => add(schedule),
    }
}
