//! How much a hunt has tested, and whether that is enough to call it a pass. A hunt takes its headline and its exit
//! code from an [`Assessment`].

mod doubts;

use std::collections::HashSet;
use std::fmt;
use std::time::Duration;

use serde::{Serialize, Serializer};
use squall_history::text::{count, thousands};
use squall_history::{Doubt, Subject};

use super::{Finding, Hunt, HuntRun, Outcome, State, Status};
use crate::Coverage;

/// The number of valid runs that a pass needs. A bug that shows in one run of ten passes them all with a probability
/// below 5 %.
const VALID_RUNS_MIN: usize = 30;

/// From this many valid runs on, a hunt passes although behaviour is still growing, as it may do for ever.
const VALID_RUNS_AMPLE: usize = 100;

/// A hunt without a time limit gives up after this many runs.
const RUNS_MAX: usize = 300;

/// A pass has at most one undecided run in this many.
const UNDECIDED_ONE_IN: usize = 3;

/// The end of a hunt is the last of this many equal parts of its runs.
const PARTS: usize = 4;

/// Behaviour is still growing if more than this percentage of it first appeared at the end of the hunt. Lines of
/// concurrent threads keep forming a few new pairs, so the share seldom reaches zero.
const LATE_PERCENT_MAX: usize = 5;

/// The result of a hunt in one word.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Conclusion {
    /// There is a new finding.
    Invalid,
    /// The hunt is under way, or was interrupted.
    Incomplete,
    /// A run or a shard failed, no run was decided, no fault was in force, a doubt is open that more runs would not
    /// remove, or a gap in the rules fails the hunt.
    Unknown,
    /// There is no new finding, but too little was tested.
    Inconclusive,
    /// There is no new finding after a substantial test.
    Passed,
}

impl Conclusion {
    /// The CSS class that gives the word its colour.
    pub(super) fn class(self) -> String {
        if self == Conclusion::Passed { "valid".to_owned() } else { self.to_string() }
    }
}

impl fmt::Display for Conclusion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Conclusion::Invalid => "invalid",
            Conclusion::Incomplete => "incomplete",
            Conclusion::Unknown => "unknown",
            Conclusion::Inconclusive => "inconclusive",
            Conclusion::Passed => "passed",
        })
    }
}

/// The conclusion of a hunt, and the figures behind it.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Assessment {
    pub conclusion: Conclusion,
    /// The open doubts keep the hunt from passing. Beside a new finding, none says that too little was tested.
    #[serde(serialize_with = "open_sentences")]
    pub doubts: Vec<Doubt>,
    /// Whether no run or record has failed, a run was decided, and every doubt is accepted.
    #[serde(skip)]
    pub is_sound: bool,
    runs: usize,
    /// The runs that count towards a pass.
    #[serde(skip)]
    valid: usize,
    /// The runs whose verdict is valid or invalid.
    decided: usize,
    /// The decided runs in which a fault took effect.
    decided_with_faults: usize,
    /// The faults that the hunt meant to inject. Empty if the user chose them.
    plan: Vec<Planned>,
    /// `None` if the nodes logged nothing, or the hunt did not record their behaviour.
    behaviour: Option<Growth>,
    /// The number of faults at calls that no run has tried yet.
    #[serde(skip)]
    untried_calls: usize,
}

fn open_sentences<S: Serializer>(doubts: &[Doubt], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(doubts.iter().filter(|doubt| !doubt.accepted).map(|doubt| &doubt.sentence))
}

/// A group of the coverage, and how many of its items took effect.
#[derive(Clone, Debug, PartialEq, Serialize)]
struct Planned {
    group: &'static str,
    planned: usize,
    reached: usize,
}

/// The kinds of behaviour that a hunt saw, and how many of them were new in its last runs.
#[derive(Clone, Debug, PartialEq, Serialize)]
struct Growth {
    kinds: usize,
    last_runs: usize,
    new_in_last_runs: usize,
    still_appearing: bool,
}

impl Growth {
    /// Each shard records the kinds that were new to it, so a merged hunt may list a kind several times.
    fn of(runs: &[&HuntRun]) -> Option<Growth> {
        let mut seen = HashSet::new();
        let recorded = runs.iter().filter_map(|run| run.behaviour.as_ref());
        let new = Vec::from_iter(recorded.map(|kinds| kinds.iter().filter(|&&it| seen.insert(it)).count()));
        let last_runs = new.len().div_ceil(PARTS);
        let (kinds, new_in_last_runs) = (seen.len(), new.iter().rev().take(last_runs).sum::<usize>());
        let still_appearing = new_in_last_runs * 100 > kinds * LATE_PERCENT_MAX;
        // The records say nothing about the end of a hunt if they stop before it.
        let ending = runs.iter().rev().take(last_runs);
        let covers_end = ending.filter(|run| run.behaviour.is_some()).count() * 2 > last_runs;
        (kinds > 0 && covers_end).then_some(Growth { kinds, last_runs, new_in_last_runs, still_appearing })
    }

    fn last(&self) -> String {
        match self.last_runs {
            1 => "the last run".to_owned(),
            runs => format!("the last {}", count(runs, "run")),
        }
    }

    fn clause(&self) -> String {
        match self.new_in_last_runs {
            _ if self.still_appearing => "new behaviour was still appearing".to_owned(),
            0 => format!("no new behaviour in {}", self.last()),
            _ => format!("little new behaviour in {}", self.last()),
        }
    }
}

impl Assessment {
    /// The runs that count: `22 runs`, or `8 decided runs of 22`.
    pub fn runs(&self) -> String {
        match self.decided == self.runs {
            true => count(self.runs, "run"),
            false => format!("{} of {}", count(self.decided, "decided run"), thousands(self.runs)),
        }
    }

    /// For example `14 of 36 fault settings took effect; new behaviour was still appearing`. Empty without runs.
    pub fn reach(&self) -> String {
        let share = |it: &Planned| format!("{} of {} {}", it.reached, it.planned, it.group);
        let faults = match self.decided_with_faults {
            _ if self.runs == 0 => None,
            _ if !self.plan.is_empty() => {
                // The hunt of an application may end before it gets to the settings, which its gaps then say.
                let begun = self.plan[..1].iter().chain(self.plan[1..].iter().filter(|it| it.reached > 0));
                Some(format!("{} took effect", Vec::from_iter(begun.map(share)).join(" and ")))
            }
            _ if self.decided == 0 => None,
            0 => Some("no fault took effect".to_owned()),
            runs => Some(format!("faults took effect in {}", count(runs, "run"))),
        };
        Vec::from_iter(faults.into_iter().chain(self.behaviour.as_ref().map(Growth::clause))).join("; ")
    }

    /// One line that begins with the conclusion, and says in how large a test the hunt `found` something or nothing.
    pub fn line(&self, found: &str) -> String {
        let conclusion = match self.conclusion {
            Conclusion::Invalid => String::new(),
            other => format!("{other}: "),
        };
        let (runs, reach) = (self.runs(), self.reach());
        let separator = if reach.is_empty() { "" } else { "; " };
        match self.decided {
            0 if self.runs > 0 => format!("{conclusion}no verdict in {}", count(self.runs, "run")),
            _ => format!("{conclusion}{found} in {runs}{separator}{reach}"),
        }
    }

    /// One line for each doubt, with the name by which it is accepted.
    pub fn doubt_lines(&self) -> Vec<String> {
        let line = |doubt: &Doubt| {
            format!("{}{}: {}", doubt.name, if doubt.accepted { " (accepted)" } else { "" }, doubt.sentence)
        };
        self.doubts.iter().map(line).collect()
    }

    /// Whether the hunt has passed, or is inconclusive only in ways that the user accepts.
    pub fn is_success(&self) -> bool {
        self.is_sound && matches!(self.conclusion, Conclusion::Passed | Conclusion::Inconclusive)
    }

    /// An estimate of the further runs after which the hunt can conclude. It is 0 if the hunt has tested enough for a
    /// pass, or if it is no use going on.
    pub fn runs_left(&self) -> usize {
        if self.runs >= VALID_RUNS_MIN && self.valid * RUNS_MAX < self.runs * VALID_RUNS_MIN {
            return 0;
        }
        // Until a few runs have ended, assume that the next ones will be valid.
        let mut needed =
            (VALID_RUNS_MIN.saturating_sub(self.valid) * (self.runs + 1)).div_ceil(self.valid + 1);
        let (planned, reached) = self.planned();
        if reached * 2 < planned {
            let missing = planned.div_ceil(2) - reached;
            // A group that is complete adds no more.
            let growing = self.plan.iter().filter(|it| it.reached < it.planned);
            let gained = growing.map(|it| it.reached).sum::<usize>().max(1);
            needed = needed.max((missing * self.runs).div_ceil(gained)).max(1);
        }
        if self.untried_calls > 0 && self.valid < VALID_RUNS_AMPLE {
            let tried = self.plan[0].planned - self.untried_calls;
            let runs = (self.untried_calls * self.runs.max(1)).div_ceil(tried.max(1));
            needed = needed.max(runs.min(VALID_RUNS_AMPLE - self.valid));
        }
        // Further valid runs outweigh the undecided ones, unless those are as many.
        if self.decided * 2 > self.runs {
            needed = needed.max(((self.runs - self.decided) * UNDECIDED_ONE_IN).saturating_sub(self.runs));
        }
        // The first few runs always show new behaviour.
        if self.growth().is_some() && self.runs > 2 * PARTS {
            needed = needed.max(VALID_RUNS_AMPLE - self.valid);
        }
        needed.min(RUNS_MAX.saturating_sub(self.runs))
    }

    /// The number of faults that the hunt meant to inject, and of those that took effect.
    fn planned(&self) -> (usize, usize) {
        (self.plan.iter().map(|it| it.planned).sum(), self.plan.iter().map(|it| it.reached).sum())
    }

    /// The behaviour, if its growth prevents a pass.
    fn growth(&self) -> Option<&Growth> {
        self.behaviour.as_ref().filter(|growth| growth.still_appearing && self.valid < VALID_RUNS_AMPLE)
    }

    /// The doubts that more runs may remove.
    fn shortfalls(&self, hunt: &Hunt) -> Vec<Doubt> {
        let mut doubts = Vec::new();
        let mut raise =
            |which, sentence: String| doubts.push(Doubt::new(Subject::Inconclusive, which, sentence));
        let undecided = self.runs - self.decided;
        if undecided * UNDECIDED_ONE_IN > self.runs {
            let (undecided, runs) = (thousands(undecided), count(self.runs, "run"));
            raise(
                "undecided",
                format!("{undecided} of {runs} had no definite verdict: --keep-runs keeps them"),
            );
        }
        if self.valid < VALID_RUNS_MIN {
            let mut sentence =
                format!("a pass needs {VALID_RUNS_MIN} valid runs, and this hunt has {}", self.valid);
            let minutes = (hunt.header.elapsed_s * VALID_RUNS_MIN as f64 / self.valid as f64 / 60.0).ceil();
            if let Ok(time) = Duration::try_from_secs_f64(minutes * 60.0).map(humantime::format_duration)
                && minutes > 0.0
            {
                sentence += &format!("; at its pace they take about {time}");
            }
            if self.decided > 2 * self.valid {
                sentence += "; most runs ended at a known finding, so fix it or leave out its fault";
            }
            raise("runs", sentence);
        }
        let (planned, reached) = self.planned();
        if reached * 2 < planned {
            let advice = "hunt for longer, or leave out with --without those that cannot";
            raise("faults", format!("fewer than half of the planned faults took effect: {advice}"));
        } else if planned == 0 && self.decided_with_faults * 2 < self.decided && hunt.header.wants_faults() {
            raise(
                "faults",
                "in most runs no fault took effect: raise --time-limit, or choose other faults".into(),
            );
        }
        if let Some(growth) = self.growth() {
            let (new, kinds) = (thousands(growth.new_in_last_runs), count(growth.kinds, "kind"));
            let last = growth.last();
            raise(
                "behaviour",
                format!(
                    "{new} of {kinds} of behaviour in the logs first appeared in {last}: hunt for longer"
                ),
            );
        }
        doubts
    }
}

impl Hunt {
    /// Assesses the hunt, whose [`findings`](Hunt::findings) these are.
    pub fn assessment(&self, findings: &[Finding]) -> Assessment {
        let runs = Vec::from_iter(self.searched());
        let decided = runs.iter().filter(|run| run.is_decided());
        let plan = [Coverage::CALLS, Coverage::SETTINGS].map(|group| {
            let items = || self.header.coverage.items(group);
            let reached = items().filter(|(_, reach)| reach.reached > 0).count();
            Planned { group, planned: items().count(), reached }
        });
        let mut it = Assessment {
            conclusion: Conclusion::Invalid,
            doubts: self.lasting_doubts(),
            is_sound: false,
            untried_calls: self
                .header
                .coverage
                .items(Coverage::CALLS)
                .filter(|(_, reach)| reach.tried == 0)
                .count(),
            runs: runs.len(),
            // A run ends at its first violation, so one with a known finding has not tested the rest.
            valid: runs.iter().filter(|run| run.counts_as_valid()).count(),
            decided: decided.clone().count(),
            decided_with_faults: decided.clone().filter(|run| run.faults > 0).count(),
            plan: plan.into_iter().filter(|group| group.planned > 0).collect(),
            behaviour: Growth::of(&runs),
        };
        let has_found = findings.iter().any(|finding| finding.status == Status::New);
        if !has_found && it.decided > 0 {
            let shortfalls = it.shortfalls(self);
            it.doubts.extend(shortfalls);
        }
        for doubt in &mut it.doubts {
            doubt.accepted = doubt.name.is_among(&self.header.accepted);
        }
        let has_fault = decided.clone().any(|run| run.faults > 0 && run.strategy != HuntRun::CALIBRATION);
        if !has_found && !has_fault && it.decided > 0 && self.header.wants_faults() {
            let sentence = "no fault took effect in a run that came to a verdict, which cannot be accepted: hunt for \
                            longer, choose other faults, or give -n none";
            it.doubts.push(Doubt::new(Subject::Fault, "", sentence));
        }
        let has_failed = !self.header.warnings.is_empty() || self.runs_with(Outcome::Error).next().is_some();
        let is_whole = !has_failed && (has_found || it.decided > 0);
        let is_short = |doubt: &Doubt| doubt.name.subject == Subject::Inconclusive;
        let has_lasting_doubt = it.doubts.iter().any(|doubt| !doubt.accepted && !is_short(doubt));
        it.is_sound = is_whole && it.doubts.iter().all(|doubt| doubt.accepted);
        it.conclusion = match () {
            () if has_found => Conclusion::Invalid,
            () if self.header.state != State::Finished => Conclusion::Incomplete,
            () if !is_whole || has_lasting_doubt || self.fails_on_gaps() => Conclusion::Unknown,
            () if it.doubts.iter().any(is_short) => Conclusion::Inconclusive,
            () => Conclusion::Passed,
        };
        it
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Store;
    use crate::hunt::{Header, HuntWriter, Links, list_page};

    /// A finished hunt of four minutes, in each of whose runs a fault took effect.
    fn hunt(valid: usize, unknown: usize) -> Hunt {
        let outcomes = [vec![Outcome::Valid; valid], vec![Outcome::Unknown; unknown]].concat();
        let run = |(outcome, at): (Outcome, u32)| HuntRun {
            outcome,
            faults: 1,
            after_s: at.into(),
            ..HuntRun::default()
        };
        let header = Header { state: State::Finished, elapsed_s: 240.0, ..Header::default() };
        Hunt { dir: "hunt".into(), header, runs: outcomes.into_iter().zip(0..).map(run).collect() }
    }

    fn planned(mut hunt: Hunt, group: &str, reached: usize, all: usize) -> Hunt {
        (0..all).for_each(|item| hunt.header.coverage.add(group, &item.to_string(), item < reached));
        hunt
    }

    /// The first run shows the kinds 0 to 99, and the last one the kinds `late`.
    fn behaving(mut hunt: Hunt, late: std::ops::Range<u32>) -> Hunt {
        hunt.runs.iter_mut().for_each(|run| run.behaviour = Some(Vec::new()));
        hunt.runs[0].behaviour = Some((0..100).collect());
        hunt.runs.last_mut().unwrap().behaviour = Some(late.collect());
        hunt
    }

    fn line(hunt: &Hunt) -> String {
        hunt.assessment(&[]).line("nothing found")
    }

    fn open_doubts(hunt: &Hunt) -> Vec<String> {
        let doubts = hunt.assessment(&[]).doubts;
        doubts.iter().filter(|doubt| !doubt.accepted).map(|doubt| doubt.name.to_string()).collect()
    }

    #[test]
    fn only_a_short_hunt_with_a_fault_can_be_accepted() {
        let mut short = hunt(3, 0);
        assert!(!short.assessment(&[]).is_success());
        short.header.accepted = vec!["inconclusive".parse().unwrap(), "fault".parse().unwrap()];
        assert!(short.assessment(&[]).is_success() && line(&short).starts_with("inconclusive"));
        short.runs.iter_mut().for_each(|run| run.strategy = HuntRun::CALIBRATION.to_owned());
        assert!(!short.assessment(&[]).is_success());
    }

    #[test]
    fn other_runs_make_up_for_missed_evidence_but_not_for_other_doubts() {
        let mut hunt = hunt(1, 39);
        for run in &mut hunt.runs[1..] {
            (run.has_worked, run.missed) =
                (true, vec![Doubt::new(Subject::Fault, "pause", "it met nothing")]);
        }
        assert!(line(&hunt).starts_with("passed"));
        hunt.runs[5].doubts.push(Doubt::new(Subject::Exit, "worker", "it ended"));
        hunt.runs[6].maintenance.insert("compact".into(), "no such command".into());
        hunt.header.coverage.add(Coverage::CALLS, "lose-reply@api>db send 1", false);
        hunt.header.coverage.add(Coverage::CALLS, "lose-reply@api>mail send 1", true);
        hunt.runs.remove(0);
        assert_eq!(open_doubts(&hunt), ["fault:pause", "exit:worker", "procedure:compact", "setup:api>db"]);
        assert!(line(&hunt).starts_with("unknown"));
        hunt.header.accepted = open_doubts(&hunt).iter().map(|name| name.parse().unwrap()).collect();
        assert!(line(&hunt).starts_with("passed"));
    }

    #[test]
    fn a_hunt_goes_on_until_it_can_pass_or_has_no_prospect() {
        let left = |hunt: Hunt| hunt.assessment(&[]).runs_left();
        assert_eq!([hunt(0, 0), hunt(29, 0), hunt(30, 0), hunt(2, 28)].map(left), [30, 1, 0, 0]);
        assert_eq!(left(planned(hunt(40, 0), Coverage::SETTINGS, 12, 36)), 20);
        assert_eq!(left(planned(hunt(300, 0), Coverage::SETTINGS, 12, 36)), 0);
        assert_eq!([40, 100].map(|runs| left(behaving(hunt(runs, 0), 100..150))), [60, 0]);
    }

    #[test]
    fn ten_runs_are_no_pass_on_any_page() {
        let few = planned(hunt(10, 0), Coverage::RUNS, 7, 7);
        let doubt = "a pass needs 30 valid runs, and this hunt has 10; at its pace they take about 12m";
        assert_eq!(few.assessment(&[]).doubt_lines(), [format!("inconclusive:runs: {doubt}")]);
        let page = few.page(&[], Links::Files);
        assert!(page.contains("7 of 7, 7 only once or twice") && page.contains(doubt));
        for page in [page, list_page(&[few])] {
            assert!(page.contains(">inconclusive<") && page.contains("no new finding in 10 runs"));
            assert!(!page.contains(">passed<") && !page.contains(" valid\""));
        }
        assert!(hunt(30, 0).page(&[], Links::Files).contains(">passed<"));
    }

    #[test]
    fn undecided_runs_do_not_count() {
        let expected = "inconclusive: nothing found in 8 decided runs of 22; faults took effect in 8 runs";
        assert_eq!(line(&hunt(8, 14)), expected);
        assert_eq!(open_doubts(&hunt(80, 140)), ["inconclusive:undecided"]);
        assert!(line(&hunt(80, 40)).starts_with("passed: nothing found in 80 decided runs of 120"));
        assert_eq!(line(&hunt(0, 3)), "unknown: no verdict in 3 runs");
        assert_eq!(line(&hunt(0, 0)), "unknown: nothing found in 0 runs");
    }

    #[test]
    fn a_pass_needs_half_of_the_plan() {
        let store = |reached| line(&planned(hunt(40, 0), Coverage::SETTINGS, reached, 36));
        assert_eq!(store(17), "inconclusive: nothing found in 40 runs; 17 of 36 fault settings took effect");
        assert!(store(18).starts_with("passed"));
        let application = planned(planned(hunt(40, 0), Coverage::CALLS, 61, 90), Coverage::SETTINGS, 2, 9);
        let expected = "61 of 90 faults at calls and 2 of 9 fault settings took effect";
        assert_eq!(line(&application), format!("passed: nothing found in 40 runs; {expected}"));
    }

    #[test]
    fn given_faults_must_take_effect_unless_there_are_none() {
        let mut given = hunt(40, 0);
        given.runs.iter_mut().for_each(|run| run.faults = 0);
        for (flag, word) in [("-n clock", "unknown"), ("-n none", "passed"), ("--nemesis=none", "passed")] {
            given.header.command = format!("squall hunt {flag}");
            assert_eq!(line(&given), format!("{word}: nothing found in 40 runs; no fault took effect"));
        }
    }

    #[test]
    fn growing_behaviour_is_no_pass_and_unrecorded_behaviour_is_not_mentioned() {
        for (late, word, clause) in [
            (0, "passed", "no new behaviour in the last 10 runs"),
            (5, "passed", "little new behaviour in the last 10 runs"),
            (6, "inconclusive", "new behaviour was still appearing"),
        ] {
            let line = line(&behaving(hunt(40, 0), 100..100 + late));
            assert!(line.starts_with(word) && line.ends_with(clause), "{line}");
        }
        let mut stopped = behaving(hunt(40, 0), 0..0);
        stopped.runs[25..].iter_mut().for_each(|run| run.behaviour = None);
        for hunt in [hunt(40, 0), stopped] {
            assert_eq!(line(&hunt), "passed: nothing found in 40 runs; faults took effect in 40 runs");
        }
    }

    #[test]
    fn behaviour_that_another_shard_saw_earlier_is_not_new() {
        let (late, mut early) = (behaving(hunt(20, 0), 100..150), behaving(hunt(20, 0), 0..0));
        early.runs[1].behaviour = Some((100..150).collect());
        assert!(line(&late).ends_with("still appearing"));
        let dir = tempfile::tempdir().unwrap();
        let merged = HuntWriter::merge(&Store::open(dir.path()), &[late, early], None).unwrap();
        assert!(
            line(&Hunt::load(&merged.hunt.dir).unwrap()).ends_with("no new behaviour in the last 10 runs")
        );
    }
}
