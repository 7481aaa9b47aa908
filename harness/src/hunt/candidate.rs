//! A test whose faults can be listed and edited.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use squall_checkers::FaultEvent;
use squall_checkers::history::call_acts::{Deed, covers};
use squall_nemeses::{FaultSpec, Injections, Length, Mention, ScheduleSpec};
use squall_results::hunt::Need;
use squall_results::{CallFault, Store};

use crate::Squall;
use crate::run::plan;
use crate::spec::values::parse_concurrency;
use crate::spec::{Faults, TestSpec};

/// More operations per key than a run ever makes, so that each group of clients stays on its first key.
pub(super) const ONE_KEY: u32 = 1_000_000;

/// A hastened step begins at this time. Unless it lasts, it comes this often at this interval, since its harm may
/// depend on the data of the call.
const HASTENED: Duration = Duration::from_secs(1);
const REPEATS: (u32, Duration) = (3, Duration::from_millis(600));

/// A hastened test keeps the time for this many operations, so that each action gets its turn.
const OPERATIONS_MIN: f64 = 25.0;

/// The need that a fault meets. The effects of a user's nemesis are known only from a run.
pub(super) fn need_of(fault: &FaultSpec) -> Need {
    let kind = fault.act().map_or(fault.kind(), |act| act.kind());
    match squall_nemeses::registry::BUILT_IN
        .iter()
        .find(|entry| entry.name == kind)
        .and_then(|entry| entry.nemesis())
    {
        Some(nemesis) => Need::new(kind, nemesis.effects(), nemesis.only_delays(fault.settings())),
        None => Need::named(kind),
    }
}

/// Whether a fault leaves a connection silent for ever. Its run then waits minutes for the caller to give up.
pub(super) fn is_silence(fault: &FaultSpec) -> bool {
    fault.act().is_some_and(|act| act.deed() == Deed::Forget)
}

/// Whether a fault of a schedule may be the one that a run has had.
pub(super) fn is_seen_as(Mention { fault, call, .. }: &Mention, seen: &CallFault) -> bool {
    let has_act = match fault.act() {
        Some(act) => seen.act.parse().ok() == Some(act) && !seen.is_on_others(),
        None => fault.kind() == seen.kind && seen.is_on_others(),
    };
    let Some(pattern) = call else { return false };
    let (call, nth) =
        pattern.split_once('#').map_or((&**pattern, None), |(call, nth)| (call, nth.parse().ok()));
    has_act
        && nth.unwrap_or(1) == seen.nth.unwrap_or(1)
        && (seen.call.starts_with(call) || covers(&call.replacen(" =", " ", 1), &seen.call))
}

/// The specification of a run, with its parsed schedule.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Candidate {
    pub(crate) spec: TestSpec,
    /// Its schedule, if it has one.
    schedule: Option<ScheduleSpec>,
}

impl Candidate {
    /// Creates a candidate from a test.
    ///
    /// # Errors
    /// If its schedule cannot be read.
    pub(crate) fn new(spec: TestSpec) -> Result<Candidate> {
        let Faults::File(path) = &spec.faults else { return Candidate::with_schedule(spec, "") };
        let text =
            std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
        Candidate::with_schedule(spec, &text)
    }

    /// Creates a candidate from a test and the text of its schedule, which is empty for a list of faults.
    pub(crate) fn with_schedule(spec: TestSpec, text: &str) -> Result<Candidate> {
        let schedule = (!text.is_empty()).then(|| ScheduleSpec::parse("the schedule", text)).transpose()?;
        Ok(Candidate { spec, schedule })
    }

    /// The faults in the order in which they are written.
    pub(super) fn entries(&self) -> Vec<Mention> {
        let mut entries = Vec::new();
        self.with_entries(|_, entry| {
            entries.push(entry.clone());
            None
        });
        entries
    }

    /// A copy in which each of the [`entries`](Self::entries), given with its index, is replaced or left out. Steps and
    /// phases that lose all their faults are left out too.
    pub(super) fn with_entries(
        &self,
        mut change: impl FnMut(usize, &Mention) -> Option<FaultSpec>,
    ) -> Candidate {
        let mut copy = self.clone();

        let Some(schedule) = &mut copy.schedule else {
            let mentions = self.specs().into_iter().map(Mention::of);
            let kept = mentions.enumerate().filter_map(|(index, mention)| change(index, &mention));
            let faults: Vec<String> = kept.map(|fault| fault.to_string()).collect();
            return Candidate { spec: copy.spec.nemesis(listed(&faults)), ..copy };
        };
        let mut indices = 0..;
        schedule.edit(|mention| change(indices.next()?, &mention));
        if schedule.is_empty() {
            Candidate { spec: copy.spec.nemesis(listed(&[])), schedule: None }
        } else {
            copy
        }
    }

    /// For a schedule with a single step, which met its call at `met`: a copy in which it comes early, and which ends
    /// `tail` after it.
    pub(super) fn hastened(&self, met: Duration, tail: Duration) -> Option<Candidate> {
        let mut copy = self.clone();
        let [phase] = &mut copy.schedule.as_mut()?.phases[..] else { return None };
        let [step] = &mut phase.injections.steps[..] else { return None };
        let waited = met.checked_sub(step.at)?;
        let lasts = step.lasts?;
        step.at = step.at.min(HASTENED);
        if lasts < REPEATS.1 / 2 && step.every.is_none() {
            step.times = Some(REPEATS.0);
            step.every = Some(REPEATS.1);
        }
        let for_operations =
            self.spec.rate.filter(|&rate| rate > 0.0).map_or(0.0, |rate| OPERATIONS_MIN / rate);
        let length =
            Duration::from_secs((step.at + waited + lasts + tail).as_secs().max(for_operations as u64) + 1);
        copy.spec.time_limit = length.min(copy.spec.time_limit);
        Some(copy)
    }

    /// A copy that owes each of its faults, and so has only those that are in the `journal` of a run.
    pub(crate) fn requiring(&self, journal: &[FaultEvent]) -> Candidate {
        let (mut copy, at_calls) = (self.clone(), CallFault::all(journal));
        if let Some(schedule) = copy.schedule.as_mut().filter(|schedule| schedule.skips_unavailable) {
            schedule.edit(|entry| {
                let was_met = match entry.call {
                    Some(_) => at_calls.iter().any(|seen| is_seen_as(&entry, seen)),
                    None => {
                        entry.fault.is("all") || journal.iter().any(|event| event.fault == entry.fault.kind())
                    }
                };
                was_met.then_some(entry.fault)
            });
            schedule.skips_unavailable = false;
        }
        if copy.schedule.take_if(|schedule| schedule.is_empty()).is_some() {
            copy.spec = copy.spec.nemesis(listed(&[]));
        }
        copy
    }

    /// A copy whose clients act for this long before its phases begin.
    pub(crate) fn with_lead_in(&self, time: Duration) -> Candidate {
        let mut copy = self.clone();
        copy.spec.time_limit += time;
        if let Some(schedule) = &mut copy.schedule {
            schedule.begin_after(time);
        }
        copy
    }

    /// A copy whose clients spread the same number of operations over this much more time.
    pub(super) fn stretched(&self, more: Duration) -> Candidate {
        let mut copy = self.clone();
        copy.spec.time_limit += more;
        let share = self.spec.time_limit.div_duration_f64(copy.spec.time_limit);
        copy.spec.rate = self.spec.rate.map(|rate| (rate * share * 100.0).ceil() / 100.0);
        copy
    }

    /// The text of the schedule; empty if there is none.
    pub(crate) fn schedule_text(&self) -> String {
        self.schedule.iter().map(ScheduleSpec::to_string).collect()
    }

    /// Writes the schedule, if any, to `path`, and returns the test that uses it.
    pub(crate) fn written_to(&self, path: &Path) -> Result<TestSpec> {
        let mut spec = self.spec.clone();
        if let Some(schedule) = &self.schedule {
            std::fs::write(path, schedule.to_string())
                .with_context(|| format!("cannot write {}", path.display()))?;
            spec = spec.schedule(path);
        }
        Ok(spec)
    }

    /// Like [`written_to`](Self::written_to), with this seed. `None` if the test cannot be run, which leaves no file.
    pub(super) fn prepare(
        &self,
        seed: u64,
        path: &Path,
        squall: &Squall,
        store: &Store,
    ) -> Result<Option<TestSpec>> {
        let spec = self.written_to(path)?.seed(seed);
        if plan(squall, &spec, store, seed).is_ok() {
            return Ok(Some(spec));
        }
        // The file exists only if the test has a schedule.
        let _ = std::fs::remove_file(path);
        Ok(None)
    }

    /// A copy without those counted repetitions of steps, and those phases that only let time pass, which `keep`
    /// rejects. It is given the number of each, and the range of the [`entries`](Self::entries) that it affects.
    pub(super) fn with_timings(&self, mut keep: impl FnMut(usize, Range<usize>) -> bool) -> Candidate {
        let mut copy = self.clone();
        let mut nth = 0;
        let Some(ScheduleSpec { top, phases, .. }) = &mut copy.schedule else { return copy };
        let mut end = 0;
        for injections in [top].into_iter().chain(phases.iter_mut().map(|phase| &mut phase.injections)) {
            for step in &mut injections.steps {
                // A step without faults has one entry, for the call that it holds.
                let entries = end..end + step.faults.len().max(1);
                end = entries.end;
                if step.times.is_some() {
                    if !keep(nth, entries) {
                        step.every = None;
                        step.times = None;
                    }
                    nth += 1;
                }
            }
            end += injections.mix.len() + injections.swarm.len();
        }
        phases.retain(|phase| {
            let is_idle = matches!(phase.length, Length::For(_)) && phase.injections == Injections::default();
            let is_kept = !is_idle || keep(nth, 0..end);
            nth += usize::from(is_idle);
            is_kept
        });
        copy
    }

    /// The faults. For a schedule, a fault appears once for each list that contains it.
    fn specs(&self) -> Vec<FaultSpec> {
        if let Some(schedule) = &self.schedule {
            return schedule.faults().cloned().collect();
        }
        let mut faults = self.spec.faults.list().map(FaultSpec::list).unwrap_or_default();
        faults.retain(|fault| !fault.is("none"));
        faults
    }

    /// The faults as they were written.
    pub(crate) fn faults(&self) -> Vec<String> {
        self.specs().iter().map(FaultSpec::to_string).collect()
    }

    pub(crate) fn nodes(&self) -> usize {
        self.spec.environment.node_count()
    }

    /// Describes the number of keys: a single key, or one key per N operations.
    pub(crate) fn keys(&self) -> String {
        match self.spec.ops_per_key {
            ONE_KEY.. => "one".to_owned(),
            ops => format!("one per {ops} operations"),
        }
    }

    pub(crate) fn clients(&self) -> usize {
        parse_concurrency(&self.spec.concurrency, self.nodes()).unwrap_or_default()
    }
}

/// Faults as `-n` takes them.
fn listed(faults: &[String]) -> String {
    if faults.is_empty() { "none".to_owned() } else { faults.join(",") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidate(words: &str, schedule: Option<&str>) -> Candidate {
        let spec = TestSpec::from_flags(words.split_whitespace()).unwrap();
        Candidate::with_schedule(spec, schedule.unwrap_or_default()).unwrap()
    }

    #[test]
    fn a_phase_without_remaining_faults_is_removed_with_its_wait() {
        let text = r#"phase = [
            { for = "1s" },
            { for = "1s", mix = ["pause"], step = [{ faults = ["kill", "disk:slow@n1"], pick = 2 }] },
            { until = "settled" },
            { step = [{ when = "point:fsync", hold = "1s" }, { fault = "call:kill-after@a>b GET" }] },
            { until = "recovered" },
        ]"#;
        let all = candidate("", Some(text));
        let described = |it: &Mention| {
            format!("{} {}{}", it.phase, need_of(&it.fault).words(), if it.waits { "?" } else { "" })
        };
        assert_eq!(
            all.entries().iter().map(described).collect::<Vec<_>>().join(", "),
            "1 a kill or restart, 1 a slow disk, 1 a pause or slowdown, 3 a delayed call?, 3 a kill or restart?"
        );
        let only = |kept| all.with_entries(|at, it| (at == kept).then(|| it.fault.with_kind("term")));
        let expected = r#"phase = [
            { for = "1s" }, { for = "1s", step = [{ faults = ["term"], pick = 1 }] }, { until = "settled" },
        ]"#;
        assert_eq!(only(0).schedule, ScheduleSpec::parse("", expected).ok());
        assert_eq!(only(3).schedule.unwrap().phases.len(), 3);
        assert_eq!((only(9).schedule, only(9).spec.faults), (None, Faults::List("none".into())));
        let list =
            candidate("-n kill,pause", None).with_entries(|at, it| (at == 1).then(|| it.fault.clone()));
        assert_eq!(list.faults(), ["pause"]);
    }
}
