//! Decides when the processes that have a restart policy are started again.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use squall_history::Restarted;

use super::Spawn;
use crate::restart::{Backoff, Restart, STEADY, Tended};

/// After a failure a process must stay up for this long, and twice as long again as it did before.
const STAYS_UP: Duration = Duration::from_secs(1);

/// The policies and the latest starts of a node's processes, by name.
#[derive(Default)]
pub(super) struct Restarts {
    pub(super) policies: BTreeMap<String, Restart>,
    lives: BTreeMap<String, Life>,
}

struct Life {
    spawn: Spawn,
    pid: i32,
    started: Instant,
    /// How long it ran, if it has ended by itself, and the longest of the lives before.
    lasted: Option<Duration>,
    longest: Duration,
    record: Record,
}

/// The restarts since the controller last started a process.
#[derive(Clone, Copy, Default)]
struct Record {
    restarts: u32,
    backoff: Backoff,
    due: Option<Instant>,
    /// The time for which it must run to count as up, if its last exit was a failure.
    probation: Option<Duration>,
}

impl Restarts {
    pub(super) fn started(&mut self, spawn: &Spawn, pid: i32, is_restart: bool) {
        let last = self.lives.get(&spawn.name);
        let longest =
            last.map_or(Duration::ZERO, |it| it.longest.max(it.lasted.unwrap_or(it.started.elapsed())));
        let earlier = last.filter(|_| is_restart).map(|life| life.record);
        let life = Life {
            spawn: spawn.clone(),
            pid,
            started: Instant::now(),
            lasted: None,
            longest,
            record: earlier.unwrap_or_default(),
        };
        self.lives.insert(spawn.name.clone(), life);
    }

    /// Plans the restart of a process that has ended by itself, if its policy asks for one.
    pub(super) fn ended(&mut self, name: &str, is_success: bool) -> Option<Restarted> {
        let Life { started, lasted, longest, record, .. } =
            self.lives.get_mut(name).filter(|life| life.record.due.is_none())?;
        let uptime = *lasted.get_or_insert(started.elapsed());
        self.policies.get(name)?.covers(is_success, record.restarts).then_some(())?;
        let delay = record.backoff.after(uptime);
        let before = if uptime < STEADY && record.restarts > 0 { uptime } else { Duration::ZERO };
        // A process that used to run for long, and now ends at once, has not done its work either.
        let gives_up = uptime < STAYS_UP && *longest > STAYS_UP.max(10 * uptime);
        record.probation = (!is_success || gives_up).then(|| STEADY.min(STAYS_UP + 2 * before));
        (record.restarts, record.due) = (record.restarts + 1, Some(Instant::now() + delay));
        Some(Restarted { uptime_ns: uptime.as_nanos() as u64, delay_ns: delay.as_nanos() as u64 })
    }

    /// Plans one restart of a process, whatever its policy.
    pub(super) fn grant(&mut self, name: &str) {
        self.policies.entry(name.to_owned()).or_default();
        self.lives.get_mut(name).into_iter().for_each(|Life { record, .. }| {
            record.due = Some(Instant::now() + record.backoff.after(Duration::ZERO))
        });
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.lives.values().filter_map(|life| life.record.due).min()
    }

    /// Takes the starts whose time has come.
    pub(super) fn take_due(&mut self) -> Vec<Spawn> {
        let take = |life: &mut Life| {
            life.record.due.take_if(|due| *due <= Instant::now()).map(|_| life.spawn.clone())
        };
        self.lives.values_mut().filter_map(take).collect()
    }

    /// Ends all waits, and lets the next ones be short again.
    pub(super) fn hurry(&mut self) {
        for Life { record, .. } in self.lives.values_mut() {
            (record.due, record.backoff) = (record.due.map(|_| Instant::now()), Backoff::default());
        }
    }

    /// Cancels the planned restarts of the chosen processes, and returns their names.
    pub(super) fn cancel(&mut self, is_chosen: impl Fn(&str) -> bool) -> Vec<String> {
        let chosen = self.lives.iter_mut().filter(|(name, _)| is_chosen(name));
        chosen.filter_map(|(name, life)| life.record.due.take().map(|_| name.clone())).collect()
    }

    pub(super) fn states(&self) -> Vec<Tended> {
        let state = |name: &String| {
            let Life { pid, started, record, .. } = self.lives.get(name)?;
            let is_waiting = record.due.is_some();
            let is_unsteady = record.probation.is_some_and(|time| is_waiting || started.elapsed() < time);
            Some(Tended { name: name.clone(), pid: *pid, is_waiting, is_unsteady })
        };
        self.policies.keys().filter_map(state).collect()
    }
}
