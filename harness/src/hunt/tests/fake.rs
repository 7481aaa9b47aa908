//! An executor without clusters. It stores the folder of a run as a real one would, after virtual time has passed.

use std::cell::RefCell;
use std::time::Duration;

use anyhow::Result;
use squall_checkers::history::write_jsonl;
use squall_checkers::{Anomaly, FaultEvent, History, Op, Phase, Process, Type, Verdict};
use squall_nemeses::{FaultSpec, Receipt, ScheduleSpec};
use squall_results::{Run, Store};

use crate::hunt::executor::Executor;
use crate::run::plan;
use crate::runner::{ChildRun, RunError, Terms};
use crate::signals::Stop;
use crate::{Squall, TestOutcome, TestSpec};

const SECOND: u64 = 1_000_000_000;

/// A bug that shows as this anomaly in every run whose schedule has all these kinds of fault.
#[derive(Clone, Copy)]
pub(super) struct Bug {
    pub(super) anomaly: &'static str,
    pub(super) needs: &'static [&'static str],
}

pub(super) struct Fake<'a> {
    pub(super) squall: &'a Squall,
    pub(super) store: &'a Store,
    /// A run ends at the first of these that it has, unless it keeps going.
    pub(super) bugs: &'a [Bug],
    /// The bugs show only after this many runs have begun.
    pub(super) clean_runs: usize,
    pub(super) stop: Stop,
    /// The seeds of the runs that have begun.
    pub(super) seeds: &'a RefCell<Vec<u64>>,
}

impl Executor for Fake<'_> {
    async fn run(&self, spec: TestSpec, _: Terms) -> Result<ChildRun> {
        self.seeds.borrow_mut().extend(spec.seed);
        // The store's ids come from the real time. Trials share a seed, so one would reuse a deleted one's id.
        let id = format!("run-{:04}", self.seeds.borrow().len());
        let (run, outcome) = match tokio::time::timeout(spec.time_limit, self.stop.requested()).await {
            Ok(()) => (None, Err(RunError::Stopped)),
            Err(_) => {
                let run = self.store(&id, &spec)?;
                let outcome = TestOutcome::of(&run.load()?, None)?;
                (Some(run), Ok(outcome))
            }
        };
        Ok(ChildRun {
            exit: outcome.as_ref().ok().map(|outcome| outcome.verdict.valid.into()),
            totals: run.as_ref().and_then(Run::totals).unwrap_or_default(),
            cpu: Some(Duration::from_millis(250)),
            spec,
            run,
            outcome,
            not_begun: None,
            refused_fault: None,
            unconfirmed: None,
        })
    }

    fn wind_down(&self) {
        self.stop.request();
    }

    fn stop(&self) -> &Stop {
        &self.stop
    }
}

impl Fake<'_> {
    /// Stores a run in which all faults come between an add and a read, so that the run alone blames none of them.
    fn store(&self, id: &str, spec: &TestSpec) -> Result<Run> {
        let config = plan(self.squall, spec, self.store, spec.seed.unwrap())?.config;
        let (run, schedule) =
            (Run::at(self.store.dir().join(id)), ScheduleSpec::parse("", &config.schedule)?);
        std::fs::create_dir(run.dir())?;
        run.write_config(&config)?;
        let journal: Vec<FaultEvent> = (1..).zip(schedule.faults()).flat_map(entries).collect();
        let lines: Vec<String> = journal.iter().map(serde_json::to_string).collect::<Result<_, _>>()?;
        std::fs::write(run.faults_path(), lines.join("\n") + "\n")?;
        let operations = [Op::new("add").value(1), Op::new("read").at(3 * SECOND)];
        let events =
            |op: Op| [Type::Invoke, Type::Ok].map(|kind| op.clone().process(Process::Client(0)).kind(kind));
        let history: History = operations.into_iter().flat_map(events).collect();
        write_jsonl(
            &history,
            zstd::Encoder::new(std::fs::File::create(run.history_path())?, 1)?.auto_finish(),
        )?;
        let has = |kind: &&str| schedule.faults().any(|fault| fault.kind() == *kind);
        let is_due = self.seeds.borrow().len() > self.clean_runs;
        let shown = self.bugs.iter().filter(|bug| is_due && bug.needs.iter().all(has));
        let shown = shown.take(if spec.keep_going { usize::MAX } else { 1 });
        let anomalies = shown.map(|bug| Anomaly::new(bug.anomaly, "the read is wrong", [1, 3]));
        run.write_verdict_on(&Verdict::of("set", anomalies.collect()), &history, &journal)?;
        Ok(run)
    }
}

/// The lines of one fault in a journal.
fn entries((id, fault): (u64, &FaultSpec)) -> [FaultEvent; 3] {
    [(Phase::Intent, 1), (Phase::Injected, 1), (Phase::Healed, 2)].map(|(phase, seconds)| FaultEvent {
        id,
        time_ns: seconds * SECOND + id,
        phase,
        fault: fault.kind().to_owned(),
        what: fault.settings().to_owned(),
        nodes: vec!["n1".to_owned()],
        receipt: (phase != Phase::Intent).then(|| Receipt::confirmed("it took effect")),
        ..FaultEvent::default()
    })
}
