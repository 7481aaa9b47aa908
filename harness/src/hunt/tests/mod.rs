//! Whole hunts against a fake executor, in virtual time. They test the logic of the search, not its power.

mod fake;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use squall_results::hunt::{Header, Hunt, HuntRun, Outcome, State};
use squall_results::{Coverage, Store};
use tempfile::TempDir;

use self::fake::{Bug, Fake, LIMIT};
use super::{Capacity, Clock, Plan, Planner, Space, Table, Tally, hunt};
use crate::{Squall, TestSpec};

const LOST: Bug = Bug { anomaly: "lost-write", needs: &["partition"] };
const STALE: Bug = Bug { anomaly: "stale-read", needs: &["clock", "partition"] };
const PHANTOM: Bug = Bug { anomaly: "phantom-read", needs: &["clock"] };

/// A hunt of the reference KV's search space, which is resumed if it is run again.
struct FakeHunt {
    folder: TempDir,
    bugs: Vec<Bug>,
    clean_runs: usize,
    waits: bool,
    passing: Vec<Bug>,
    strategies: Vec<String>,
    keep_going: bool,
    /// The seeds of all runs that have begun.
    seeds: RefCell<Vec<u64>>,
}

impl FakeHunt {
    fn new(bugs: &[Bug]) -> FakeHunt {
        let folder = tempfile::tempdir().unwrap();
        FakeHunt {
            folder,
            bugs: bugs.to_vec(),
            clean_runs: 0,
            waits: false,
            passing: Vec::new(),
            strategies: Vec::new(),
            keep_going: false,
            seeds: RefCell::default(),
        }
    }

    /// Hunts until this many seconds have passed in all, and loads the stored hunt.
    async fn until(&self, seconds: u64) -> Result<Hunt> {
        self.with_limit(Some(Duration::from_secs(seconds))).await
    }

    async fn with_limit(&self, max: Option<Duration>) -> Result<Hunt> {
        let (squall, store) = (&Squall::new(), &Store::open(self.folder.path()));
        let space = Space::new(
            squall,
            store,
            TestSpec::new("refkv").workload("set"),
            vec!["workload".to_owned()],
            &[],
        )?;
        let (planner, keep_going) = (Planner::new(space, &self.strategies)?, self.keep_going);
        let mut capacity = Capacity::new(4..=4);
        capacity.has_memory = || true;
        let plan = Plan {
            planner,
            seed: 1,
            max,
            capacity,
            keep_going,
            keep_runs: false,
            trials: 60,
            follows_previous: true,
        };
        let mut tally = match Tally::resume(store, &Header::default(), false, max, keep_going)? {
            Some(tally) => tally,
            None => Tally::begin(store, Header::default())?,
        };
        let fake = Fake {
            squall,
            store,
            bugs: &self.bugs,
            clean_runs: self.clean_runs,
            waits: self.waits,
            passing: &self.passing,
            stop: Default::default(),
            winding_down: Default::default(),
            seeds: &self.seeds,
        };
        let clock =
            Clock::start(Duration::from_secs_f64(tally.stored.hunt.header.elapsed_s), Duration::from_secs(1));
        hunt(plan, &mut tally, &fake, clock, &mut Table::new(String::new(), max, true)).await?;
        Hunt::load(&tally.stored.hunt.dir)
    }
}

/// Each finding as `ANOMALY: CLASSES OF FAULT`, with `?` if its cause is a guess.
fn findings(hunt: &Hunt) -> Vec<String> {
    let mut lines = Vec::new();
    for finding in hunt.findings() {
        let doubt = if finding.is_established { "" } else { "?" };
        lines.push(format!("{}: {}{doubt}", finding.signature.anomaly, finding.signature.faults.join(" ")));
    }
    lines.sort();
    lines
}

fn strategies(hunt: &Hunt) -> BTreeSet<&str> {
    hunt.runs.iter().map(|run| run.strategy.as_str()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_correct_system_is_hunted_with_every_strategy_until_the_time_is_up() {
    let fake = FakeHunt::new(&[]);
    let hunt = fake.until(90).await.unwrap();
    assert_eq!((hunt.header.state, hunt.header.elapsed_s, findings(&hunt).len()), (State::Finished, 90.0, 0));
    let expected = "absences,calibration,crash points,damaged files,dense faults,full load,pairs of faults,\
                    scenarios,single node";
    assert_eq!(strategies(&hunt), expected.split(',').collect());
    assert!(hunt.runs.iter().all(|run| run.cpu_s == Some(0.25) && hunt.kept(run).is_none()));
    assert_eq!(hunt.schedules_dir().read_dir().unwrap().count(), 0);
}

#[tokio::test(start_paused = true)]
async fn without_a_time_limit_a_hunt_ends_when_it_has_passed() {
    let hunt = FakeHunt::new(&[]).with_limit(None).await.unwrap();
    let assessment = hunt.assessment(&[]);
    assert!(assessment.is_success() && hunt.header.stopped == 0, "{assessment:#?}");
}

#[tokio::test(start_paused = true)]
async fn a_hunt_ends_once_its_trials_have_established_the_faults_of_a_finding() {
    let hunt = FakeHunt::new(&[STALE]).until(900).await.unwrap();
    assert_eq!(findings(&hunt), ["stale-read: clock network"]);
    let faults = Vec::from_iter(hunt.header.inquiries.iter().map(|inquiry| inquiry.faults.len()));
    assert_eq!(faults, [2], "{:#?}", hunt.header.inquiries);
    assert!(hunt.header.elapsed_s < 900.0 && hunt.runs.last().unwrap().strategy == "trials");
}

#[tokio::test(start_paused = true)]
async fn trials_do_not_wait_for_the_verdicts_of_overdue_runs_but_findings_do() {
    let hunt = FakeHunt { waits: true, clean_runs: 8, ..FakeHunt::new(&[STALE]) }.until(900).await.unwrap();
    assert_eq!(findings(&hunt), ["stale-read: clock network"]);
    let first = hunt.runs.iter().position(|run| run.outcome == Outcome::Invalid).unwrap();
    assert!(hunt.runs[first].after_s > LIMIT.as_secs_f64());
    assert!(hunt.runs[..first].iter().any(|run| run.trial), "no trial has ended before the first verdict");
    let inquiry = &hunt.header.inquiries[0];
    assert!(hunt.sighted(&inquiry.smallest).is_some_and(|(run, _)| run.trial), "{inquiry:#?}");
}

#[tokio::test(start_paused = true)]
async fn a_system_that_is_slow_after_one_kind_of_fault_has_no_finding() {
    let fake = FakeHunt { waits: true, passing: vec![LOST], clean_runs: 8, ..FakeHunt::new(&[]) };
    let hunt = fake.until(90).await.unwrap();
    assert!(hunt.runs.iter().any(|run| run.trial), "nothing was suspected");
    assert!(findings(&hunt).is_empty() && hunt.header.inquiries.is_empty(), "{:#?}", hunt.header.inquiries);
    // The hunt has learnt how long it may take.
    assert!(hunt.runs.iter().all(|run| !run.trial || run.after_s < 70.0));
}

#[tokio::test(start_paused = true)]
async fn a_fault_after_which_the_symptom_passes_is_not_named_as_the_cause() {
    let passing = vec![Bug { needs: &["partition"], ..STALE }];
    let fake = FakeHunt { waits: true, passing, keep_going: true, clean_runs: 8, ..FakeHunt::new(&[STALE]) };
    assert_eq!(findings(&fake.until(480).await.unwrap()), ["stale-read: clock network"]);
}

#[tokio::test(start_paused = true)]
async fn trials_use_the_time_for_which_the_last_runs_wait_and_do_not_prolong_it() {
    let fake = FakeHunt { waits: true, keep_going: true, clean_runs: 8, ..FakeHunt::new(&[STALE]) };
    let hunt = fake.until(60).await.unwrap();
    // A run without a violation does not wait.
    let is_late = |run: &&HuntRun| run.outcome == Outcome::Valid && run.after_s > 60.0;
    let late = Vec::from_iter(hunt.runs.iter().filter(is_late));
    assert!(!late.is_empty() && late.iter().all(|run| run.trial), "{late:#?}");
    assert!(hunt.header.elapsed_s <= 60.0 + LIMIT.as_secs_f64(), "{}", hunt.header.elapsed_s);
}

#[tokio::test(start_paused = true)]
async fn a_frequent_finding_is_avoided_and_does_not_hide_another() {
    let hunt = FakeHunt { keep_going: true, ..FakeHunt::new(&[LOST, PHANTOM]) }.until(300).await.unwrap();
    assert_eq!(findings(&hunt), ["lost-write: network", "phantom-read: clock"]);
    assert!(hunt.header.avoided.values().sum::<u64>() > 10, "{:?}", hunt.header.avoided);
    // Without avoidance, about half of the runs have a partition.
    let late: Vec<&HuntRun> = hunt.runs.iter().rev().filter(|run| !run.trial).take(60).collect();
    let invalid = late.iter().filter(|run| run.outcome == Outcome::Invalid).count();
    assert!((1..18).contains(&invalid), "{invalid}");
}

#[tokio::test(start_paused = true)]
async fn the_first_trials_of_late_findings_take_most_places_but_the_search_goes_on() {
    let fake = FakeHunt { keep_going: true, clean_runs: 60, ..FakeHunt::new(&[LOST, PHANTOM]) };
    let runs = fake.until(200).await.unwrap().runs;
    // Runs are numbered as they begin, and four more have begun than have ended.
    let trials_at = |ended: usize| {
        runs[ended..].iter().filter(|run| run.trial && run.id <= format!("run-{:04}", ended + 4)).count()
    };
    assert_eq!((0..runs.len()).map(trials_at).max(), Some(3));
}

#[tokio::test(start_paused = true)]
async fn a_resumed_hunt_keeps_its_runs_and_its_coverage_and_draws_new_runs() {
    let fake = FakeHunt::new(&[]);
    let (first, second) = (fake.until(20).await.unwrap(), fake.until(40).await.unwrap());
    assert_eq!((second.header.resumed, second.header.elapsed_s), (1, 40.0));
    assert!(second.runs.starts_with(&first.runs) && second.runs.len() > first.runs.len());
    let counted: u64 = second.header.coverage.items(Coverage::RUNS).map(|(_, reach)| reach.tried).sum();
    assert_eq!(counted, second.runs.len() as u64);
    let seeds = fake.seeds.take();
    assert_eq!(seeds.iter().collect::<BTreeSet<_>>().len(), seeds.len());
}

#[tokio::test(start_paused = true)]
async fn a_resumed_hunt_continues_the_trials_of_a_finding() {
    let fake = FakeHunt { keep_going: true, ..FakeHunt::new(&[LOST]) };
    let first = fake.until(7).await.unwrap();
    assert!(first.findings().iter().all(|finding| !finding.is_established));
    let second = fake.until(90).await.unwrap();
    assert!(second.header.inquiries[0].trials > first.header.inquiries[0].trials);
    assert_eq!(findings(&second), ["lost-write: network"]);
}

#[tokio::test(start_paused = true)]
async fn the_next_hunt_begins_with_the_test_of_an_open_finding_and_reports_it_only_if_it_recurs() {
    for is_fixed in [false, true] {
        let mut fake = FakeHunt { keep_going: true, ..FakeHunt::new(&[LOST]) };
        let first = fake.until(7).await.unwrap();
        let [open] = &first.findings()[..] else { panic!("{:?}", findings(&first)) };
        let seed = first.kept(open.example(&first).unwrap().0).unwrap().config().unwrap().seed;
        let begun = fake.seeds.borrow().len();
        fake.bugs.retain(|_| !is_fixed);
        // A hunt whose time is up is not resumed.
        let second = fake.until(7).await.unwrap();
        assert_eq!((second.header.resumed, fake.seeds.borrow()[begun]), (0, seed));
        let trial = second.runs.iter().find(|run| run.trial).unwrap();
        assert_eq!(trial.outcome == Outcome::Invalid, !is_fixed);
        assert_eq!(second.findings()[0].status.is_seen(), !is_fixed);
    }
}

#[tokio::test(start_paused = true)]
async fn selected_strategies_draw_all_runs_or_are_refused() {
    let with = async |names: &str| {
        FakeHunt { strategies: names.split(',').map(str::to_owned).collect(), ..FakeHunt::new(&[]) }
            .until(20)
            .await
    };
    let hunt = with("dense-faults,single-node").await.unwrap();
    assert_eq!(strategies(&hunt), ["calibration", "dense faults", "single node"].into());
    for (names, expected) in
        [("dense-fault", "did you mean `dense-faults`?"), ("single-calls", "no run of single calls suits")]
    {
        let error = with(names).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

/// The other tests rely on this.
#[tokio::test(start_paused = true)]
async fn a_seed_and_the_results_of_its_runs_determine_a_hunt() {
    let runs = async || {
        let fake = FakeHunt { keep_going: true, ..FakeHunt::new(&[LOST]) };
        fake.until(7).await.unwrap();
        let runs = fake.until(40).await.unwrap().runs.into_iter();
        (runs.map(|run| (run.id, run.outcome)).collect::<Vec<_>>(), fake.seeds.take())
    };
    assert_eq!(runs().await, runs().await);
}
