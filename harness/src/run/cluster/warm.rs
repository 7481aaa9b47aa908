//! A *warm* stack: one that stays up after a valid run of a hunt, so that the next run need not start another.
//!
//! The process prints [`AWAITS_TEST`] after the verdict, and reads the flags of the next test from a line of its input,
//! as a JSON array. The test program lives on, since its rules know what the stack has accepted. The agents hold their
//! log folders open, so the logs move from run to run by renaming. Each run has a history and a verdict of its own.

use std::fs::{self, File};
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use squall_checkers::Remark;
use squall_checkers::history::exchanges::FIRST_NUMBER;
use squall_checkers::history::{Subject, faults};
use squall_checkers::{FaultEvent, Phase, Type, Valid, Verdict};
use squall_node::containers::{Ownership, fill};
use squall_node::procfs::Process;
use squall_results::Store;
use squall_results::hunt::HuntRun;
use squall_targets::Cluster;
use squall_targets::user_test::program::Session;
use squall_workloads::generator::GeneratorExt as _;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::OpenCluster;
use crate::controller::points;
use crate::run::plan::plan_on;
use crate::run::{Context, Plan, Record, System};
use crate::secrets::{self, LogWatch};
use crate::{Squall, TestSpec};

/// The line with which a process says that its stack awaits another test.
pub(crate) const AWAITS_TEST: &str = "warm";

/// Between two runs, the logs are in a folder of the results whose name begins like this.
const PARKED: &str = ".warm-";

/// The most runs and actions on one stack. Rules get slower as the data grows, and a fresh stack should be able to show
/// whatever a warm one does.
const RUNS_MAX: u32 = 5;
const ACTIONS_MAX: u64 = 3000;

/// A stack that gets no test for this long is stopped.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// The earlier runs on a stack.
#[derive(Clone, Default)]
pub(in crate::run) struct Past {
    runs: u32,
    actions: u64,
    faults: u32,
    /// The last healing, as if it had come at the start of this run.
    pub(in crate::run) healing: Option<FaultEvent>,
}

impl Past {
    /// The past of the next run, if this one has left the stack fit for it.
    pub(in crate::run) fn after(run: &Context, record: &Record, verdict: &Verdict) -> Option<Past> {
        let is_well = match verdict.valid {
            Valid::Unknown => verdict.lacks_only(HuntRun::TOLERATED) && !verdict.lacks(Subject::Recovery),
            valid => valid == Valid::True,
        };
        let history = record.history.as_ref().filter(|_| run.options.shortcuts.stays_warm && is_well)?;
        let invoked = history.iter().filter(|op| op.is_client() && op.kind() == Type::Invoke);
        let past = Past {
            runs: run.past.runs + 1,
            actions: invoked.filter_map(|op| op.value().as_u64()).max()? + 1 - FIRST_NUMBER,
            faults: run.past.faults + faults(&record.faults, 0).len() as u32,
            ..Past::of_healing(run, record)
        };
        let is_whole = !record.is_interrupted && record.lacking.is_empty() && !run.stop.is_requested();
        (is_whole && past.runs < RUNS_MAX && past.actions < ACTIONS_MAX).then_some(past)
    }

    /// A past that has only the last healing.
    pub(in crate::run) fn of_healing(run: &Context, record: &Record) -> Past {
        let healing =
            record.faults.iter().rfind(|event| event.phase == Phase::Healed).or(run.past.healing.as_ref());
        Past { healing: healing.map(|event| FaultEvent { time_ns: 0, ..event.clone() }), ..Past::default() }
    }

    /// The remark of a run on a warm stack.
    pub(in crate::run) fn remark(&self) -> Option<Remark> {
        (self.runs > 0).then_some(Remark::WarmStack { actions: self.actions, faults: self.faults })
    }
}

/// A stack between two runs.
pub(in crate::run) struct Warm {
    cluster: Cluster,
    program: Option<Session>,
    logs: Option<File>,
    parked: PathBuf,
    log_watch: LogWatch,
    pub(in crate::run) past: Past,
}

impl Warm {
    /// A stack that has started outside of any run, with its logs in the folder `parked`.
    pub(in crate::run) fn new(
        cluster: Cluster,
        program: Option<Session>,
        logs: Option<File>,
        parked: PathBuf,
        log_watch: LogWatch,
    ) -> Warm {
        Warm { cluster, program, logs, log_watch, parked, past: Past::default() }
    }

    /// Ends a run, and leaves its stack up. The logs move to their `home`, if they have one, and the run keeps a copy.
    pub(in crate::run) async fn keep(
        mut open: OpenCluster<'_>,
        past: Past,
        home: Option<PathBuf>,
        record: &mut Record,
    ) -> Result<Warm> {
        record.remarks.extend(open.store_traffic().await);
        (open.stamps, open.log_watch) = (None, None);
        let (folder, logs) = (&open.run.folder, open.run.logs());
        let parked = home.unwrap_or_else(|| folder.dir().with_file_name(format!("{PARKED}{}", folder.id())));
        fs::rename(&logs, &parked).context("moving the logs")?;
        fill(&logs, &parked, Ownership::Dropped, None).context("copying the logs")?;
        secrets::hide_in_logs(&logs);
        let OpenCluster { cluster, program, logs, .. } = open;
        Ok(Warm { cluster, program, logs, log_watch: LogWatch::start(&parked), parked, past })
    }

    /// Waits for the next test, and plans it. `None` if there is none.
    pub(in crate::run) async fn next(
        &self,
        squall: &Squall,
        last: &Context,
        store: &Store,
    ) -> Result<Option<Plan>> {
        println!("{AWAITS_TEST}");
        let (sender, line) = oneshot::channel();
        // The runtime would wait for a blocking task when it ends.
        std::thread::spawn(move || sender.send(std::io::stdin().lines().next()));
        let line = tokio::select! {
            line = timeout(IDLE_MAX, line) => line,
            () = last.stop.requested() => return Ok(None),
        };
        let Ok(Ok(Some(Ok(line)))) = line else { return Ok(None) };
        let spec = TestSpec::from_flags(serde_json::from_str::<Vec<String>>(&line)?)?;
        let spec = TestSpec { environment: last.system.spec.environment.clone(), ..spec };
        let seed = spec.seed.unwrap_or_default();
        let mut plan =
            plan_on(System { spec: spec.clone(), ..last.system.clone() }, squall, &spec, store, seed)?;
        let earlier = self.past.actions;
        plan.workload.generator = Box::new(plan.workload.generator.map(move |op| {
            let number = op.value.as_u64().map(|number| number + earlier);
            op.value(number)
        }));
        plan.config.set_earlier_faults(self.past.faults);
        Ok(Some(plan))
    }

    /// Hands the stack to a run.
    pub(in crate::run) async fn open(self, run: &Context) -> Result<OpenCluster<'_>> {
        drop(self.log_watch);
        fs::rename(&self.parked, run.logs()).context("moving the logs")?;
        points::renew(&self.cluster, &run.prepared).await?;
        let open = OpenCluster::of(run, self.cluster, run.display(), LogWatch::start(&run.logs()));
        Ok(OpenCluster { program: self.program, logs: self.logs, ..open })
    }

    pub(in crate::run) async fn close(self) {
        drop((self.program, self.log_watch));
        self.cluster.close().await;
        // The next hunt tries again.
        let _ = fs::remove_dir_all(self.parked);
    }
}

/// Opens and locks the folder of a stack's logs, to show that it is in use.
pub(in crate::run) fn hold(logs: &Path) -> std::io::Result<File> {
    // A file system may have no locks, and then nothing counts as abandoned.
    File::open(logs).inspect(|folder| drop(folder.lock()))
}

/// A path that leads this process to an open folder, wherever it moves.
pub(in crate::run) fn path_of(folder: &File) -> PathBuf {
    Process::own().path(format!("fd/{}", folder.as_raw_fd()))
}

/// Removes the logs of the warm stacks that were killed between two runs.
pub(crate) fn remove_abandoned(store: &Store) {
    for entry in fs::read_dir(store.dir()).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(PARKED)
            && File::open(entry.path()).is_ok_and(|folder| folder.try_lock().is_ok())
        {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}
