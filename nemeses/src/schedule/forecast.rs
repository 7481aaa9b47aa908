//! Predicts the faults of a schedule by playing it without a cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize as _, Serialize};
use serde_json::Value;
use squall_history::text::count;
use squall_history::{FaultSummary, Op, Process, Type};
use squall_workloads::generator::{GeneratorExt as _, Reply, Simulation};

use super::player::Player;
use crate::nemesis::Ops;
use crate::recovery::RECOVER;
use crate::runner::roles::FIND_LEADER;
use crate::runner::values::{InjectValue, TOGETHER, Together};

/// Everything that a schedule will do, found by playing it without a cluster.
#[derive(Clone, Debug, Serialize)]
pub struct Forecast {
    /// The predicted operations, in order.
    pub acts: Vec<Foreseen>,
    /// The time at which the main phase ends and all remaining faults are healed.
    pub until_s: f64,
    /// The parts of the schedule that the run or a phase is too short for, one sentence each.
    pub never: Vec<String>,
}

/// A predicted operation.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Foreseen {
    /// Seconds from the start of the main phase.
    pub at_s: f64,
    /// Whether `at_s` is only a lower bound: the operation follows an event or a wait for recovery, which take no time
    /// in a forecast.
    pub at_least: bool,
    /// The kind of operation.
    pub act: ActKind,
    /// The name of the operation, as it will appear in the history.
    pub f: String,
    /// Its value: what to inject, before nodes are chosen.
    pub value: Value,
}

/// The kind of a predicted operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ActKind {
    /// A phase begins.
    Phase,
    /// One or several faults are injected.
    Inject,
    /// All faults of a kind are healed.
    Heal,
    /// The schedule waits until every node answers, or until there is a leader.
    Recover,
}

impl Forecast {
    pub(super) fn of(player: Player, limit: Duration, never: Vec<String>) -> Forecast {
        let ops: Vec<Ops> = player.plot().kinds.iter().map(|kind| kind.ops.clone()).collect();
        // The operations that heal event-triggered faults.
        let mut heals_later: Vec<&str> = Vec::new();
        let played = Simulation::new(1).run_with(player.time_limit(limit), |op, _| reply(op));
        let mut acts: Vec<Foreseen> = Vec::new();
        let mut has_waited = false;
        for op in played.expect("a player keeps the rules of generators").events {
            let begins = op.kind == Type::Invoke || op.f == "log";
            if op.process == Process::Nemesis && begins {
                let Op { time_ns, f, value, .. } = op;
                let act = match f.as_ref() {
                    "log" => ActKind::Phase,
                    RECOVER | FIND_LEADER => ActKind::Recover,
                    f if ops.iter().any(|ops| ops.heal == f) => ActKind::Heal,
                    _ => ActKind::Inject,
                };
                let is_after = value.get("after").is_some();
                if is_after {
                    let injected = ops.iter().filter(|ops| f == TOGETHER || ops.inject == f);
                    heals_later.extend(injected.map(|ops| ops.heal.as_str()));
                }
                let at_least = has_waited || is_after || heals_later.contains(&f.as_ref());
                acts.push(Foreseen { at_s: time_ns as f64 / 1e9, at_least, act, f: f.into_owned(), value });
                has_waited |= act == ActKind::Recover;
            }
        }
        Forecast { acts, until_s: limit.as_secs_f64(), never }
    }

    /// A short summary: the phases, the number of faults of each kind, and the time of the first fault.
    pub fn brief(&self) -> Vec<String> {
        const LOGGED: usize = 4;
        let phases: Vec<&Foreseen> = self.acts.iter().filter(|act| act.act == ActKind::Phase).collect();
        let mut lines: Vec<String> = phases
            .iter()
            .take(LOGGED)
            .map(|act| format!("{}: {}", act.when().trim_start(), act.what()))
            .collect();
        if phases.len() > LOGGED {
            lines.push(format!("and {}", count((phases.len() - LOGGED) as u64, "more phase")));
        }
        let injections: Vec<&Foreseen> = self.acts.iter().filter(|act| act.act == ActKind::Inject).collect();
        let Some(first) = injections.first() else {
            lines.push(format!("no fault within {} s", self.until_s));
            return lines;
        };
        let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
        for act in &injections {
            *counts.entry(act.kind()).or_default() += 1;
        }
        let counts: Vec<String> =
            counts.into_iter().map(|(fault, count)| FaultSummary::counted(fault, count)).collect();
        let least = if first.at_least { "after" } else { "at" };
        lines.push(format!(
            "{} in {} s; the first {least} {:.1} s",
            counts.join(", "),
            self.until_s,
            first.at_s
        ));
        lines
    }
}

impl Foreseen {
    /// The kind of fault that this operation injects.
    fn kind(&self) -> &str {
        match self.f.as_str() {
            TOGETHER => "combination",
            f => f.strip_prefix("start-").unwrap_or(f),
        }
    }

    fn when(&self) -> String {
        format!("{}{:>8.3} s", if self.at_least { "≥" } else { " " }, self.at_s)
    }

    fn what(&self) -> String {
        if self.f == "log" {
            return self.value.as_str().unwrap_or_default().to_owned();
        }
        if self.act == ActKind::Heal {
            return self.f.clone();
        }
        if self.f == FIND_LEADER {
            return format!("wait for a leader, and call it {}", self.value.as_str().unwrap_or_default());
        }
        if self.f == RECOVER {
            let within = self.value["within_s"].as_f64().unwrap_or_default();
            let end =
                if self.value["settled"] == true { "the cluster has settled" } else { "every node answers" };
            return format!("wait until {end}, at most {within} s");
        }
        if self.f == TOGETHER
            && let Ok(Together { nodes, faults, after }) = Together::deserialize(&self.value)
        {
            let faults: Vec<String> = faults.iter().map(|(kind, value)| described(kind, value)).collect();
            let after = after.map_or_else(String::new, |after| format!(", after {after}"));
            let on = nodes.map_or_else(String::new, |nodes| format!(" on {nodes}"));
            return format!("together{on}: {}{after}", faults.join(", "));
        }
        match InjectValue::deserialize(&self.value) {
            Ok(value) => described(&self.f, &value),
            Err(_) => format!("{} {}", self.f, self.value),
        }
    }
}

/// An injection in words, beginning with the name of its operation or its kind.
fn described(name: &str, value: &InjectValue) -> String {
    let what = match value {
        InjectValue::New(inject) | InjectValue::After { inject, .. } => format!("{name} {inject}"),
        InjectValue::Again { again } => format!("{name} {}", again.what),
    };
    match value.after() {
        Some(after) => format!("{}, after {after}", what.trim_end()),
        None => what.trim_end().to_owned(),
    }
}

/// The completion of an operation in a forecast. Time must advance even if a schedule only waits for recovery.
fn reply(op: &Op) -> Reply {
    let after = if op.f == RECOVER { Duration::from_millis(1) } else { Duration::ZERO };
    Reply { after, ..Reply::info() }
}

/// One line per operation, with its time.
impl fmt::Display for Forecast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for act in &self.acts {
            writeln!(f, "{}  {}", act.when(), act.what())?;
        }
        writeln!(f, " {:>8.3} s  heal, and wait until every node answers", self.until_s)?;
        self.never.iter().try_for_each(|never| writeln!(f, "     never    {never}"))
    }
}
