//! A test that `squall shrink` or an inquiry of a hunt reduces.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use squall_checkers::FaultEvent;
use squall_checkers::history::node_names::FEW;
use squall_nemeses::{CallAct, FaultSpec, Mention, ScheduleSpec};
use squall_results::PointHit;
use squall_results::hunt::Need;

use crate::environment::Environment;
use crate::spec::values::parse_concurrency;
use crate::spec::{Faults, TestSpec};

/// More operations per key than a run ever makes, so that each group of clients stays on its first key.
const ONE_KEY: u32 = 1_000_000;

/// An aspect of a run that shrinking can reduce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// The steps with faults at calls that the original run did not inject. They are removed all at once.
    Unreached,
    /// The faults in the list or the schedule. They are removed one by one, starting with the last.
    Faults,
    /// The items of `--pauses`. They are removed one by one.
    Pauses,
    Nodes,
    Clients,
    Keys,
    /// The target's options. They are removed one by one.
    Options,
}

impl Part {
    /// All parts, starting with those whose reduction speeds up the later trials.
    pub(crate) const ALL: [Part; 7] =
        [Part::Unreached, Part::Faults, Part::Pauses, Part::Nodes, Part::Clients, Part::Keys, Part::Options];
}

/// The need that a fault meets. The effects of a user's nemesis are known only from a run.
pub(super) fn need_of(fault: &FaultSpec) -> Need {
    let kind = fault.act().map_or(fault.kind(), |act| act.kind());
    match squall_nemeses::registry::built_in()
        .find(|entry| entry.name == kind)
        .and_then(|entry| entry.nemesis())
    {
        Some(nemesis) => Need::new(kind, nemesis.effects(), nemesis.only_delays(fault.settings())),
        None => Need::named(kind),
    }
}

/// The specification of a run, with its parsed schedule.
#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    pub(crate) spec: TestSpec,
    /// Its schedule, if it has one.
    schedule: Option<ScheduleSpec>,
    /// The faults at calls that the original run injected, as a schedule writes them.
    reached: Vec<String>,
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
    pub(super) fn with_schedule(spec: TestSpec, text: &str) -> Result<Candidate> {
        let schedule = (!text.is_empty()).then(|| ScheduleSpec::parse("the schedule", text)).transpose()?;
        Ok(Candidate { spec, schedule, reached: Vec::new() })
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
        let (mut copy, mut indices) = (self.clone(), 0..);
        let change = |mention: Mention| change(indices.next()?, &mention);
        let Some(schedule) = &mut copy.schedule else {
            let mentions = self.faults().into_iter().map(|fault| Mention::of(fault.into()));
            let faults: Vec<String> = mentions.filter_map(change).map(|fault| fault.to_string()).collect();
            return Candidate { spec: copy.spec.nemesis(listed(&faults)), ..copy };
        };
        schedule.edit(change);
        if schedule.is_empty() {
            Candidate { spec: copy.spec.nemesis(listed(&[])), schedule: None, ..copy }
        } else {
            copy
        }
    }

    /// The text of the schedule; empty if there is none.
    pub(super) fn schedule_text(&self) -> String {
        self.schedule.iter().map(ScheduleSpec::to_string).collect()
    }

    /// Notes the faults at calls in the journal of the original run.
    pub(crate) fn reached(self, journal: &[FaultEvent]) -> Candidate {
        let written = |event| Some(CallAct::of(event, journal)?.at(&PointHit::of(event)?.file));
        Candidate { reached: journal.iter().filter_map(written).collect(), ..self }
    }

    /// Whether this is a fault at a call that the original run did not inject.
    fn is_unreached(&self, fault: &FaultSpec) -> bool {
        fault.exact_call().is_some()
            && !self.reached.is_empty()
            && !self.reached.iter().any(|reached| reached.starts_with(fault.as_str()))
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

    /// A copy that is one step smaller in this part. `at` is the number of reductions already rejected. Returns `None`
    /// if no reduction is left.
    pub(crate) fn smaller(&self, part: Part, at: usize) -> Option<Candidate> {
        let mut smaller = self.clone();
        let spec = &mut smaller.spec;
        match part {
            Part::Unreached => {
                let smaller = self
                    .with_entries(|_, entry| (!self.is_unreached(&entry.fault)).then(|| entry.fault.clone()));
                return (at == 0 && smaller.schedule != self.schedule).then_some(smaller);
            }
            Part::Faults => {
                let count = self.entries().len();
                if at < count {
                    return Some(self.with_entries(|index, entry| {
                        (index + at + 1 != count).then(|| entry.fault.clone())
                    }));
                }
                let step = smaller
                    .schedule
                    .as_mut()?
                    .steps_mut()
                    .filter(|step| step.times.is_some())
                    .nth(at - count)?;
                (step.every, step.times) = (None, None);
            }
            Part::Nodes => {
                // A large cluster loses half of its nodes, or else a quarter, an eighth and so on.
                let nodes = match self.nodes() {
                    nodes @ ..=FEW => nodes.checked_sub(at + 1).filter(|&nodes| nodes > 0)?,
                    nodes => nodes - nodes.checked_shr(at as u32 + 1).filter(|&fewer| fewer > 0)?,
                };
                spec.environment.nodes =
                    Environment::of(spec).is_ok_and(|it| it.is_local()).then(|| Some(nodes.to_string()))?;
                // Keep the number of clients, which may have been given as a multiple of the nodes.
                spec.concurrency = self.clients().to_string();
            }
            Part::Clients => {
                let fewer = self.clients() >> (at + 1);
                spec.concurrency = Some(fewer).filter(|&clients| clients > 0)?.to_string();
            }
            Part::Keys if at == 0 && spec.ops_per_key < ONE_KEY => spec.ops_per_key = ONE_KEY,
            Part::Keys => return None,
            Part::Pauses => drop(spec.pauses.remove(spec.pauses.len().checked_sub(at + 1)?)),
            Part::Options => drop(spec.options.remove(spec.options.len().checked_sub(at + 1)?)),
        }
        Some(smaller)
    }

    /// A copy with this time limit.
    pub(crate) fn for_time(&self, time: Duration) -> Candidate {
        let mut shorter = self.clone();
        shorter.spec.time_limit = time;
        shorter
    }

    /// The faults as they were written. For a schedule, a fault appears once for each list that contains it.
    pub(crate) fn faults(&self) -> Vec<String> {
        match &self.schedule {
            Some(schedule) => schedule.faults().map(FaultSpec::to_string).collect(),
            None => {
                let items = squall_nemeses::registry::items(self.spec.faults.list().unwrap_or("none"));
                items.filter(|&item| item != "none").map(str::to_owned).collect()
            }
        }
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
    fn shrinking_drops_unreached_call_faults_at_once_and_then_repetitions() {
        let step = |fault| format!("[[phase.step]]\nfault = '{fault}'\nevery = '1s'\ntimes = 3\n");
        let steps = ["call:error@a>b GET", "partition:a>b", "call:error@a>b PUT", "call:kill-after@a>b PUT"];
        let mut all = candidate("", Some(&format!("[[phase]]\n{}", steps.map(step).concat())));
        all.reached = vec!["call:error@a>b PUT /x".to_owned()];
        let reached = all.smaller(Part::Unreached, 0).unwrap();
        assert_eq!(reached.faults(), steps[1..3]);
        assert!(reached.smaller(Part::Unreached, 0).is_none());
        let once = reached.smaller(Part::Faults, 2).unwrap();
        assert_eq!(
            (once.faults().len(), once.schedule.unwrap().to_string().matches("every").count()),
            (2, 1)
        );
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
            Vec::from_iter(all.entries().iter().map(described)).join(", "),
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

    #[test]
    fn faults_are_removed_one_by_one_starting_with_the_last() {
        let list = candidate("-n partition:halves,kill", None);
        let fewer =
            |at| list.smaller(Part::Faults, at).map(|smaller| smaller.spec.faults.list().unwrap().to_owned());
        assert_eq!(
            [fewer(0), fewer(1), fewer(2)],
            [Some("partition:halves".into()), Some("kill".into()), None]
        );

        let text = r#"
            mix = ["kill"]
            [[step]]
            at = "1s"
            faults = ["pause", "clock"]
            [[step]]
            fault = "restart:all"
        "#;
        let schedule = candidate("", Some(text));
        assert_eq!(schedule.faults(), ["pause", "clock", "restart:all", "kill"]);
        let fewer = |at| schedule.smaller(Part::Faults, at).map(|smaller| smaller.faults().join(" "));
        let expected = [
            Some("pause clock restart:all"),
            Some("pause clock kill"),
            Some("pause restart:all kill"),
            Some("clock restart:all kill"),
            None,
        ];
        assert_eq!((0..5).map(fewer).collect::<Vec<_>>(), expected.map(|text| text.map(str::to_owned)));
    }

    #[test]
    fn shrinking_reduces_nodes_clients_keys_and_options() {
        let five = candidate("--nodes 5 -c 2n -o design=raft", None);
        let three = five.smaller(Part::Nodes, 1).unwrap();
        assert_eq!((three.nodes(), three.clients()), (3, 10));
        assert!(five.smaller(Part::Nodes, 4).is_none());
        let clients = |at| five.smaller(Part::Clients, at).map(|smaller| smaller.clients());
        assert_eq!([clients(0), clients(2), clients(3)], [Some(5), Some(1), None]);
        assert_eq!(five.smaller(Part::Keys, 0).unwrap().spec.ops_per_key, ONE_KEY);
        assert!(five.smaller(Part::Options, 0).unwrap().spec.options.is_empty());
        assert!(five.smaller(Part::Options, 1).is_none());
    }
}
