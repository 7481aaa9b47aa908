//! A test that `squall shrink` or an inquiry of a hunt reduces.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use squall_checkers::FaultEvent;
use squall_checkers::history::node_names::FEW;
use squall_nemeses::{CallAct, FaultSpec};
use squall_results::PointHit;
use squall_results::hunt::Need;
use toml::{Table, Value};

use crate::environment::Environment;
use crate::spec::values::parse_concurrency;
use crate::spec::{Faults, TestSpec};

/// Lists of a schedule whose items can be left out.
const LISTS: [&str; 5] = ["phase", "step", "mix", "swarm", "faults"];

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

/// The name by which a step that only delays a call counts as a fault.
const HOLD: &str = "hold";

/// One mention of a fault in a list or a schedule.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) fault: String,
    /// The index of its phase.
    pub(super) phase: usize,
    /// Whether it waits for a crash point or a call.
    pub(super) waits: bool,
}

impl Entry {
    fn new(fault: &str, phase: usize, when: Option<&str>) -> Entry {
        let waits = when.is_some_and(|when| when.starts_with("point:")) || act(fault).is_some();
        Entry { fault: fault.to_owned(), phase, waits }
    }

    pub(super) fn need(&self) -> Need {
        let kind = act(&self.fault).map_or(FaultSpec::kind_of(&self.fault), |act| act.kind());
        Need::of(kind, settings(&self.fault))
    }

    /// Whether it is a fault at a call that names the call without wildcards.
    pub(super) fn is_at_one_call(&self) -> bool {
        act(&self.fault).is_some() && is_exact(&self.fault)
    }
}

fn settings(fault: &str) -> &str {
    fault.split('@').next().and_then(|rest| rest.split_once(':')).map_or("", |(_, settings)| settings)
}

/// The act of a fault at a call.
fn act(fault: &str) -> Option<CallAct> {
    let act = settings(fault).parse::<CallAct>().ok()?;
    (FaultSpec::kind_of(&act.at("")) == FaultSpec::kind_of(fault)).then_some(act)
}

fn is_exact(call: &str) -> bool {
    call.contains('>') && !call.contains(['*', '#'])
}

/// The specification of a run, with its parsed schedule.
#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    pub(crate) spec: TestSpec,
    /// Its schedule, if it has one.
    schedule: Option<Table>,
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
        let schedule = Some(text).filter(|text| !text.is_empty()).map(str::parse).transpose()?;
        Ok(Candidate { spec, schedule, reached: Vec::new() })
    }

    /// The faults in the order in which they are written.
    pub(super) fn entries(&self) -> Vec<Entry> {
        let mut entries = Vec::new();
        self.with_entries(|_, entry| {
            entries.push(entry.clone());
            None
        });
        entries
    }

    /// A copy in which each of the [`entries`](Self::entries), given with its index, is replaced or left out. Steps and
    /// phases that lose all their faults are left out too.
    pub(super) fn with_entries(&self, mut change: impl FnMut(usize, &Entry) -> Option<String>) -> Candidate {
        let (mut copy, mut indices) = (self.clone(), 0..);
        let mut change = |entry: Entry| change(indices.next()?, &entry);
        let Some(schedule) = &mut copy.schedule else {
            let faults = self.faults().into_iter().filter_map(|fault| change(Entry::new(&fault, 0, None)));
            return Candidate { spec: copy.spec.nemesis(listed(&Vec::from_iter(faults))), ..copy };
        };
        match rewrite(schedule, 0, &mut change) {
            None | Some(0) => Candidate { spec: copy.spec.nemesis(listed(&[])), schedule: None, ..copy },
            _ => copy,
        }
    }

    /// The text of the schedule; empty if there is none.
    pub(super) fn schedule_text(&self) -> String {
        self.schedule.iter().map(Table::to_string).collect()
    }

    /// Notes the faults at calls in the journal of the original run.
    pub(crate) fn reached(self, journal: &[FaultEvent]) -> Candidate {
        let written = |event| Some(CallAct::of(event, journal)?.at(&PointHit::of(event)?.file));
        Candidate { reached: journal.iter().filter_map(written).collect(), ..self }
    }

    /// Whether a step has only faults at calls that the original run did not inject.
    fn is_unreached(&self, step: &Table) -> bool {
        let is_unreached = |fault: &String| {
            let is_like = |reached: &String| FaultSpec::kind_of(reached) == FaultSpec::kind_of(fault);
            is_exact(fault)
                && self.reached.iter().any(is_like)
                && !self.reached.iter().any(|it| it.starts_with(fault))
        };
        named_faults(step).iter().all(is_unreached) && !step.contains_key("when")
    }

    /// Writes the schedule, if any, to `path`, and returns the test that uses it.
    pub(crate) fn written_to(&self, path: &Path) -> Result<TestSpec> {
        let mut spec = self.spec.clone();
        if let Some(schedule) = &self.schedule {
            let text = toml::to_string(schedule).context("a smaller schedule")?;
            std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))?;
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
                let phases = smaller.schedule.as_mut()?.get_mut("phase")?.as_array_mut()?;
                for steps in phases.iter_mut().filter_map(|phase| phase.get_mut("step")?.as_array_mut()) {
                    steps.retain(|step| !step.as_table().is_some_and(|step| self.is_unreached(step)));
                }
                return (at == 0 && smaller.schedule != self.schedule).then_some(smaller);
            }
            Part::Faults => match &mut smaller.schedule {
                Some(schedule) => {
                    let place = places(schedule).into_iter().rev().nth(at)?;
                    remove(schedule, &place);
                }
                None => {
                    let mut faults = self.faults();
                    faults.remove(faults.len().checked_sub(at + 1)?);
                    spec.faults = Faults::List(listed(&faults));
                }
            },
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
            Some(schedule) => named_faults(schedule),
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

/// The paths to all removable list items, and to the counted repetitions of steps. A path is a sequence of keys and
/// indices.
fn places(table: &Table) -> Vec<Vec<(String, usize)>> {
    let mut found = Vec::new();
    for list in LISTS {
        for (at, item) in table.get(list).and_then(Value::as_array).into_iter().flatten().enumerate() {
            let here = (list.to_owned(), at);
            if item.get("times").is_some() {
                found.push(vec![here.clone(), ("times".to_owned(), 0)]);
            }
            found.push(vec![here.clone()]);
            let inner = item.as_table().map(places).unwrap_or_default();
            found.extend(inner.into_iter().map(|rest| std::iter::once(here.clone()).chain(rest).collect()));
        }
    }
    found
}

fn remove(table: &mut Table, place: &[(String, usize)]) {
    let Some(((list, at), rest)) = place.split_first() else { return };
    if list == "times" {
        return table.retain(|key, _| !["every", "times"].contains(&key));
    }
    let Some(items) = table.get_mut(list).and_then(Value::as_array_mut) else { return };
    match items.get_mut(*at).and_then(Value::as_table_mut).filter(|_| !rest.is_empty()) {
        Some(inner) => remove(inner, rest),
        None => drop(items.remove(*at)),
    }
    if items.is_empty() {
        table.remove(list);
    }
}

/// Faults as `-n` takes them.
fn listed(faults: &[String]) -> String {
    if faults.is_empty() { "none".to_owned() } else { faults.join(",") }
}

/// Replaces or removes the faults in a schedule, a phase or a step. Returns the number that is left, or `None` if it
/// had none.
fn rewrite(
    table: &mut Table,
    phase: usize,
    change: &mut dyn FnMut(Entry) -> Option<String>,
) -> Option<usize> {
    let when = table.get("when").and_then(Value::as_str).map(str::to_owned);
    let entry = |fault: &str| Entry::new(fault, phase, when.as_deref());
    let mut left: Option<usize> = None;
    if let Some(Value::String(fault)) = table.get_mut("fault") {
        let changed = change(entry(fault));
        left = Some(usize::from(changed.is_some()));
        *fault = changed.unwrap_or_default();
    }
    for list in LISTS {
        let Some(Value::Array(items)) = table.get_mut(list) else { continue };
        let (mut at, mut is_after_removal) = (0.., false);
        items.retain_mut(|item| {
            let phase = at.next().filter(|_| list == "phase").unwrap_or(phase);
            let faults = match item {
                Value::String(fault) => {
                    Some(change(entry(fault)).map(|changed| *fault = changed).iter().len())
                }
                Value::Table(inner) => rewrite(inner, phase, change),
                _ => None,
            };
            left = left.into_iter().chain(faults).reduce(|sum, more| sum + more);
            // The wait for a recovery goes with its phase.
            is_after_removal = faults == Some(0) || is_after_removal && item.get("until").is_some();
            !is_after_removal
        });
        if items.is_empty() {
            table.remove(list);
        }
    }
    if let Some((Value::Integer(pick), left)) = table.get_mut("pick").zip(left) {
        *pick = (*pick).min(i64::try_from(left).unwrap_or(i64::MAX));
    }
    left.or_else(|| table.contains_key(HOLD).then(|| change(entry(HOLD)).iter().len()))
}

/// The faults that a schedule names.
pub(super) fn named_faults(table: &Table) -> Vec<String> {
    let mut found: Vec<String> =
        table.get("fault").and_then(Value::as_str).map(str::to_owned).into_iter().collect();
    for list in LISTS {
        for item in table.get(list).and_then(Value::as_array).into_iter().flatten() {
            match item {
                Value::String(text) => found.push(text.clone()),
                Value::Table(inner) => found.extend(named_faults(inner)),
                _ => {}
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidate(words: &str, schedule: Option<&str>) -> Candidate {
        let spec = TestSpec::from_flags(words.split_whitespace()).unwrap();
        Candidate { spec, schedule: schedule.map(|text| text.parse().unwrap()), reached: Vec::new() }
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
        let once = reached.smaller(Part::Faults, 1).unwrap();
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
        let described =
            |it: &Entry| format!("{} {}{}", it.phase, it.need().words(), if it.waits { "?" } else { "" });
        assert_eq!(
            Vec::from_iter(all.entries().iter().map(described)).join(", "),
            "1 a kill or restart, 1 a slow disk, 1 a pause or slowdown, 3 a delayed call?, 3 a kill or restart?"
        );
        let only = |kept| all.with_entries(|at, it| (at == kept).then(|| it.fault.replace("kill", "term")));
        let expected = r#"phase = [
            { for = "1s" }, { for = "1s", step = [{ faults = ["term"], pick = 1 }] }, { until = "settled" },
        ]"#;
        assert_eq!(only(0).schedule, expected.parse().ok());
        assert_eq!(only(3).schedule.unwrap()["phase"].as_array().unwrap().len(), 3);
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
            Some("restart:all kill"),
            None,
        ];
        assert_eq!((0..6).map(fewer).collect::<Vec<_>>(), expected.map(|text| text.map(str::to_owned)));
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
