//! An executor without clusters. It stores the folder of a run as a real one would, after virtual time has passed.

use std::cell::RefCell;
use std::time::Duration;

use anyhow::Result;
use squall_checkers::history::write_jsonl;
use squall_checkers::{Anomaly, FaultEvent, History, Op, Phase, Process, Type, Verdict};
use squall_nemeses::{FaultSpec, Receipt, ScheduleSpec};
use squall_results::{Run, Store};

use crate::hunt::executor::Executor;
use crate::hunt::tally::record;
use crate::run::{Notice, Outlook, Wait, plan};
use crate::runner::{ChildRun, RunError, Terms};
use crate::signals::Stop;
use crate::{Squall, TestOutcome, TestSpec};

const SECOND: u64 = 1_000_000_000;

/// After its clients, a run that `waits` takes this long to give up on the system, and a slow one to settle.
pub(super) const LIMIT: Duration = Duration::from_secs(60);
const SLOW: Duration = Duration::from_secs(20);

/// The time between two notices of a run that waits.
const NOTICE_EVERY: Duration = Duration::from_secs(4);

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
    /// Whether a violation is certain only after the [`LIMIT`].
    pub(super) waits: bool,
    /// The symptoms that pass by themselves.
    pub(super) passing: &'a [Bug],
    pub(super) stop: Stop,
    pub(super) winding_down: Stop,
    /// The seeds of the runs that have begun.
    pub(super) seeds: &'a RefCell<Vec<u64>>,
}

impl Executor for Fake<'_> {
    async fn run(&self, spec: TestSpec, terms: Terms) -> Result<ChildRun> {
        self.seeds.borrow_mut().extend(spec.seed);
        // The store's ids come from the real time. Trials share a seed, so one would reuse a deleted one's id.
        let id = format!("run-{:04}", self.seeds.borrow().len());
        tokio::select! {
            biased;
            () = self.stop.requested() => return ended(spec, None),
            () = self.winding_down.requested(), if !terms.fills_wait => return ended(spec, None),
            () = tokio::time::sleep(spec.time_limit) => {}
        }
        let early = self.store(&id, &spec, &[self.bugs, self.passing].concat())?;
        let early = record(&ended(spec.clone(), Some(early))?, Duration::ZERO);
        let child = ended(spec.clone(), Some(self.store(&id, &spec, self.bugs)?))?;
        let Some(listener) = terms.listener else { return Ok(child) };
        let (wait, mut waited) = (Wait::Settling, Duration::ZERO);
        if self.waits && !early.causes.is_empty() {
            let length = if child.anomaly().is_some() { LIMIT } else { SLOW };
            while waited < length {
                if tokio::time::timeout(NOTICE_EVERY, self.stop.requested()).await.is_ok() {
                    return ended(spec, None);
                }
                waited += NOTICE_EVERY;
                let outlook = Some(Outlook::Invalid(Box::new(early.clone())));
                listener(Notice::Waits { wait, waited, outlook });
            }
        }
        listener(Notice::Ended { wait, waited });
        Ok(child)
    }

    fn wind_down(&self) {
        self.winding_down.request();
    }

    fn stop(&self) -> &Stop {
        &self.stop
    }
}

impl Fake<'_> {
    /// Stores a run in which all faults come between an add and a read, so that the run alone blames none of them.
    fn store(&self, id: &str, spec: &TestSpec, bugs: &[Bug]) -> Result<Run> {
        let config = plan(self.squall, spec, self.store, spec.seed.unwrap())?.config;
        let (run, schedule) =
            (Run::at(self.store.dir().join(id)), ScheduleSpec::parse("", &config.schedule)?);
        std::fs::create_dir_all(run.dir())?;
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
        let shown = bugs.iter().filter(|bug| is_due && bug.needs.iter().all(has));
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

/// A run without a folder was stopped.
fn ended(spec: TestSpec, run: Option<Run>) -> Result<ChildRun> {
    let outcome = match &run {
        None => Err(RunError::Stopped),
        Some(run) => Ok(TestOutcome::of(&run.load()?, None)?),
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
