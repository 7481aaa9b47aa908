//! Writes a schedule as TOML. Keys that have their default values are left out.

use std::fmt;
use std::time::Duration;

use serde::ser::{Serialize, SerializeMap, Serializer};
use squall_targets::agent::points::Recording;

use super::{Injections, Length, PhaseSpec, Repeat, ScheduleSpec, StepSpec};

impl fmt::Display for ScheduleSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&toml::to_string(self).map_err(|_| fmt::Error)?)
    }
}

// TOML has no null, so its serializer leaves out every entry whose value is `None`.
impl Serialize for ScheduleSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut table = serializer.serialize_map(None)?;
        table.serialize_entry("unavailable", &self.skips_unavailable.then_some("skip"))?;
        match self.points {
            None => {}
            Some(Recording::All) => table.serialize_entry("points", &true)?,
            Some(Recording::Calls | Recording::Sends) => table.serialize_entry("points", "calls")?,
        }
        table.serialize_entry("once-per-action", &self.once_per_action.then_some(true))?;
        match self.repeat {
            Repeat::Times(1) => {}
            Repeat::Times(times) => table.serialize_entry("repeat", &times)?,
            Repeat::Forever => table.serialize_entry("repeat", &true)?,
        }
        self.top.write(&mut table)?;
        table.serialize_entry("phase", &non_empty(&self.phases))?;
        table.end()
    }
}

impl Serialize for PhaseSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut table = serializer.serialize_map(None)?;
        table.serialize_entry("name", &self.name)?;
        table.serialize_entry("leader", &self.leader)?;
        match self.length {
            Length::Endless => {}
            Length::For(length) => table.serialize_entry("for", &time(length))?,
            Length::Recovered { within, settled } => {
                table.serialize_entry("until", if settled { "settled" } else { "recovered" })?;
                table.serialize_entry("within", &time(within))?;
            }
        }
        self.injections.write(&mut table)?;
        table.end()
    }
}

impl Injections {
    fn write<M: SerializeMap>(&self, table: &mut M) -> Result<(), M::Error> {
        table.serialize_entry("interval", &self.interval.map(time))?;
        table.serialize_entry("mix", &non_empty(&self.mix))?;
        if self.shares_swarm {
            table.serialize_entry("swarm", &true)?;
        } else {
            table.serialize_entry("swarm", &non_empty(&self.swarm))?;
        }
        table.serialize_entry("step", &non_empty(&self.steps))
    }
}

impl Serialize for StepSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut table = serializer.serialize_map(None)?;
        table.serialize_entry("at", &(!self.at.is_zero()).then(|| time(self.at)))?;
        table.serialize_entry("when", &self.when.as_ref().map(ToString::to_string))?;
        table.serialize_entry("delay", &(!self.delay.is_zero()).then(|| time(self.delay)))?;
        match &self.faults[..] {
            [fault] => table.serialize_entry("fault", fault)?,
            faults => table.serialize_entry("faults", &non_empty(faults))?,
        }
        table.serialize_entry("pick", &self.pick)?;
        table.serialize_entry("nodes", &self.nodes)?;
        table.serialize_entry("for", &self.lasts.map(time))?;
        table.serialize_entry("hold", &self.hold.map(time))?;
        table.serialize_entry("every", &self.every.map(time))?;
        table.serialize_entry("times", &self.times)?;
        table.end()
    }
}

fn non_empty<T>(items: &[T]) -> Option<&[T]> {
    (!items.is_empty()).then_some(items)
}

/// A duration without loss. `1250ms` is easier to compare and to edit than `1s 250ms`.
fn time(duration: Duration) -> String {
    if duration.subsec_millis() > 0 && duration.subsec_nanos().is_multiple_of(1_000_000) {
        format!("{}ms", duration.as_millis())
    } else {
        humantime::format_duration(duration).to_string()
    }
}
