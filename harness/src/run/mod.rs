//! One run, from its plan to its stored verdict, as a list of phases.

mod actions;
mod cluster;
mod commands;
mod drive;
mod examine;
mod final_reads;
mod judge;
mod loads;
mod monitors;
mod obligations;
mod plan;
mod procedures;
mod record;
mod recover;
mod rereads;
mod scenario;
mod start;
mod store;
mod system;
pub(crate) mod up;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use squall_checkers::history::Origin;
use squall_checkers::history::exchanges::Exchanges;
use squall_checkers::{Doubt, FaultEvent, History, Judge, Remark, Valid};
use squall_nemeses::Effects;
use squall_results::{Run, RunConfig, RunData, Store};
use squall_targets::Unavailable;
use squall_targets::user_test::Ledger;
use squall_targets::user_test::commands::COMMANDS;
use squall_targets::user_test::program::ACTIONS;
use tracing::{Instrument as _, debug, debug_span};

pub(crate) use self::actions::action_name;
use self::cluster::OpenCluster;
pub(crate) use self::cluster::warm;
use self::cluster::warm::{Past, Warm};
pub(crate) use self::commands::fetch_to_plan;
pub(crate) use self::judge::BROKEN;
pub(crate) use self::plan::{Plan, StackKind, UnsupportedWorkload, plan};
pub(crate) use self::recover::{Notice, Outlook, Wait};
use self::scenario::Scenario;
pub(crate) use self::system::{System, find_bug, system};
use crate::Squall;
use crate::controller::hold::Released;
use crate::environment::supervised;
use crate::exit::Exit;
use crate::output::progress::Display;
use crate::programs::Names;
use crate::signals::{SecondSignal, Stop};
use crate::spec::values::parse_duration;

#[cfg(test)]
pub(crate) use self::plan::usual_workload;

/// The time limit for checking a run's history. It equals the default of `squall check`, where the user can raise it.
pub(crate) const JUDGE_MAX: Duration = Duration::from_secs(600);

/// Runs a plan, and judges and stores the result, however the run ends. Call [`Plan::enter`] first.
/// Further runs follow for as long as the stack stays [warm].
///
/// # Errors
/// The run could not start, or it was aborted before it found a violation.
pub(crate) async fn run(
    squall: &Squall,
    mut plan: Plan,
    options: Options,
    results: &Store,
    print: Print<'_>,
) -> Result<Ended> {
    let is_held_at = options.shortcuts.hold_at.is_some();
    let next = if is_held_at { "ending the cluster" } else { "healing faults and saving the run" };
    // Handle signals before creating the folder, so that a signal cannot leave an unexplained folder behind.
    let (mut stop, ledger) = (Stop::on_signal(next, SecondSignal::Exit)?, Ledger::default());
    let mut warm = None::<Warm>;
    loop {
        plan.config.set_tested(&plan.system.tested());
        let past = warm.as_ref().map(|warm| warm.past.clone()).unwrap_or_default();
        let (mut run, record) = Context::new(&plan, options, results, stop, ledger.clone(), past)?;
        let span = debug_span!("run", id = run.folder.id());
        debug!(parent: &span, again = run.config.again(), is_warm = warm.is_some(), "planned");
        let ended = perform(squall, &run, plan, &mut warm, record, print).instrument(span).await?;
        let Some(stack) = warm else { return Ok(ended) };
        run.running = None;
        ledger.renew();
        match stack.next(squall, &run, results).await {
            Ok(Some(next)) => (plan, warm, stop) = (next, Some(stack), run.stop),
            none => {
                stack.close().await;
                return none.map(|_| ended);
            }
        }
    }
}

/// The phases of one run. It takes the `warm` stack, if there is one, and may leave one there.
async fn perform(
    squall: &Squall,
    run: &Context,
    plan: Plan,
    warm: &mut Option<Warm>,
    mut record: Record,
    print: Print<'_>,
) -> Result<Ended> {
    let mut cluster = match start_and_record(run, plan, warm.take(), None, &mut record).await {
        Ok(cluster) => cluster,
        Err(error) => return run.abandon(error),
    };
    let verdict = judge::judge(run, &mut cluster, &mut record).await?;
    debug!(valid = verdict.valid.word(), summary = &*verdict.summary, remarks = ?record.remarks, "judged");
    if run.system.spec.has_pauses() {
        supervised::store_pauses(&run.folder, verdict.valid == Valid::False).unwrap_or_else(warn);
    }
    store::traces(run, &mut record, &verdict).unwrap_or_else(warn);
    let hold = examine::hold(squall, run, &mut cluster, &mut record, &verdict, print).await;
    let evidence = examine::examine(run, &mut cluster, &record, &verdict, hold.as_ref()).await;
    match Past::after(run, &record, &verdict) {
        Some(past) => *warm = Some(Warm::keep(cluster, past, None, &mut record).await?),
        None => cluster.close(&mut record).await,
    }
    store::finish(run, record, &verdict, evidence, hold.map(|hold| hold.printed), print).map(Ended::Judged)
}

/// The phases that make the history. If they fail, [abandon](Context::abandon) the run.
async fn start_and_record<'a>(
    run: &'a Context,
    plan: Plan,
    warm: Option<Warm>,
    scenario: Option<&mut Scenario<'_>>,
    record: &mut Record,
) -> Result<OpenCluster<'a>> {
    let (mut cluster, ready) = start::start(run, plan, warm, record).await?;
    record::record(run, &mut cluster, ready, scenario, record).await.map(|()| cluster)
}

/// The settings that do not affect the test itself, and so are left out of the command that repeats it.
#[derive(Clone, Copy, Default)]
pub(crate) struct Options {
    /// Whether to show no progress.
    pub(crate) quiet: bool,
    /// Whether the cluster stays up after a violation, with its faults in force.
    pub(crate) hold: bool,
    pub(crate) shortcuts: Shortcuts,
}

/// Work that a run may skip when it is part of a search.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::Args)]
pub(crate) struct Shortcuts {
    /// Write no report unless the run is invalid or failed midway, because its folder is about to be removed.
    #[arg(long)]
    pub(crate) discarded: bool,
    /// End at the first crash that is a finding, without looking for its consequences.
    #[arg(long)]
    pub(crate) ends_at_crash: bool,
    /// End at a failed recovery that is a finding, without waiting for the rules.
    #[arg(long)]
    pub(crate) ends_unrecovered: bool,
    /// Stop the target of a deterministic run at this time, and hold the cluster.
    #[arg(long, value_parser = parse_duration)]
    pub(crate) hold_at: Option<Duration>,
    /// Have the supervisor of a deterministic run print its progress.
    #[arg(long)]
    pub(crate) shows_progress: bool,
    /// After a valid run, keep the stack up, and read another test from the input.
    #[arg(long)]
    pub(crate) stays_warm: bool,
    /// Print notices about the waits after the faults.
    #[arg(long)]
    pub(crate) tells_waits: bool,
}

/// Prints the summary of a run, given the path of its report and the sentence about its state after healing. A held
/// run calls it before the hold.
pub(crate) type Print<'a> = &'a dyn Fn(&RunData, Option<String>, Option<String>) -> Result<()>;

/// How a run ended.
pub(crate) enum Ended {
    /// The run has a verdict, which was printed.
    Judged(Exit),
    /// A signal came before the clients began.
    Stopped { id: String, why: String, exit: Exit },
    /// The run was held by `--hold-at`, so it has no verdict and no folder.
    Released,
}

/// The parts of a run that all phases read.
struct Context {
    system: System,
    /// The configuration as it was planned.
    config: RunConfig,
    judge: Arc<Judge>,
    op_set: String,
    /// Takes the evaluations of the user's rules.
    ledger: Ledger,
    /// The kinds of fault in the run, with their effects.
    faults: Vec<(String, Effects)>,
    /// The kinds of fault for which the nodes are prepared.
    prepared: Vec<String>,
    options: Options,
    folder: Run,
    stop: Stop,
    past: Past,
    /// While this lock is held, listings show the run as running. A file system may have no locks.
    running: Option<std::fs::File>,
}

/// The results of a run so far, which are kept even if it does not finish.
#[derive(Default)]
struct Record {
    /// The whole history, unless it is long and was left on disk. Judging such a history puts an excerpt here.
    history: Option<History>,
    /// The fault journal.
    faults: Vec<FaultEvent>,
    /// The latest calls between services, if the run has actions and watches calls.
    calls: Exchanges,
    /// All that is printed with the verdict, and does not change it.
    remarks: Vec<Remark>,
    /// The doubts that hold however the run ends.
    doubts: Vec<Doubt>,
    /// The nemeses that never injected a fault because a machine lacks a feature, each with the missing feature.
    lacking: Vec<(String, Unavailable)>,
    /// Whether a signal or a failure ended the run.
    is_interrupted: bool,
    /// Why the controller stopped early, if it did. The history recorded until then is still checked.
    broken: Option<anyhow::Error>,
    /// Why the run has no verdict unless it has a violation, although the controller has worked.
    doubt: Option<String>,
}

impl Context {
    /// Creates the run's folder, with copies of its input files.
    fn new(
        plan: &Plan,
        options: Options,
        results: &Store,
        stop: Stop,
        ledger: Ledger,
        past: Past,
    ) -> Result<(Context, Record)> {
        let folder = results.create(&plan.config)?;
        let running = folder.hold().ok();
        let (mut config, mut record) = (plan.config.clone(), Record::default());
        record.remarks.extend(past.remark());
        let [target_file, program] = plan.system.input_files();
        if let Err(error) = folder.keep_inputs(&mut config, target_file.as_deref(), program.as_deref()) {
            record.remarks.push(Remark::not_stored("a copy of its input files", error));
        }
        let run = Context {
            system: plan.system.clone(),
            judge: plan.judge.clone(),
            op_set: plan.workload.op_set.clone(),
            ledger,
            faults: plan.schedule.effects(config.seed),
            prepared: plan.schedule.preparations(config.seed),
            config,
            options,
            folder,
            stop,
            past,
            running,
        };
        Ok((run, record))
    }

    /// Whether a script outside of the run acts in place of its clients and its schedule.
    fn is_scenario(&self) -> bool {
        self.op_set == Origin::SCENARIO
    }

    /// Whether a checker or a model of the user's reads the values of the history.
    fn has_own_checkers(&self) -> bool {
        let is_built_in = self.is_scenario()
            || [ACTIONS, COMMANDS].contains(&self.op_set.as_str())
            || squall_workloads::workload::ALL.iter().any(|entry| entry.name == self.config.workload);
        !is_built_in || Names::of_test(&self.system.spec).is_ok_and(|programs| !programs.is_empty())
    }

    fn display(&self) -> Display {
        Display::new(Duration::from_secs_f64(self.config.time_limit_s), self.options.quiet)
    }

    /// The folder of the nodes' logs.
    fn logs(&self) -> PathBuf {
        self.folder.dir().join("nodes")
    }

    /// The folder of the nodes' logs, if the nodes write to it themselves.
    fn local_logs(&self) -> Option<PathBuf> {
        self.system.environment.is_local().then(|| self.logs())
    }

    /// The configuration with the facts that the run has added to its file.
    fn stored_config(&self) -> RunConfig {
        self.folder.config().unwrap_or_else(|_| self.config.clone())
    }

    /// Ends a run that has no history to judge.
    fn abandon(&self, error: anyhow::Error) -> Result<Ended> {
        let signal = self.stop.signal();
        if error.is::<Released>() || (self.options.shortcuts.hold_at.is_some() && signal.is_some()) {
            std::fs::remove_dir_all(self.folder.dir()).unwrap_or_else(|error| warn(error.into()));
            return Ok(Ended::Released);
        }
        let why = format!("{error:#}");
        debug!(why, "abandoned");
        if let Some(exit) = signal {
            return Ok(Ended::Stopped { id: self.folder.id().to_owned(), why, exit });
        }
        // Ignore a failure to store the error: it is printed in any case.
        let _ = self.folder.refuse(&crate::secrets::hidden(why));
        Err(error)
    }
}

fn warn(error: anyhow::Error) {
    eprintln!("warning  {error:#}");
}
