//! Runs of `squall test` side by side, each in a process of its own: a crash of one cannot hurt the others.

use std::process::{ExitStatus, Output, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use squall_checkers::{Anomaly, Valid, Verdict};
use squall_results::{Run, Store, Totals, seed_hex, shell_quoted};
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::cli::args::TestArgs;

/// Longest time that a run takes beside that of its clients: start, healing, recovery, final reads, verdict.
const BESIDE_MAX: Duration = Duration::from_secs(150);

/// Longest time that a run takes to heal after a signal.
const HEAL_MAX: Duration = Duration::from_secs(20);

/// Why a run that was stopped has no verdict.
pub(crate) const STOPPED: &str = "it was stopped";

/// What came of a run.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// Its place among the runs that were started, from 0.
    pub(crate) nth: usize,
    /// What was asked for.
    pub(crate) args: TestArgs,
    /// The run, if it came so far.
    pub(crate) run: Option<Run>,
    pub(crate) totals: Totals,
    /// The verdict, or why there is none.
    pub(crate) verdict: Result<Verdict, String>,
    /// The command that repeats it.
    pub(crate) again: String,
}

impl Outcome {
    /// The name of the checker that found it invalid.
    pub(crate) fn judge(&self) -> Option<String> {
        judge(self.verdict.as_ref().ok()?)
    }

    /// The worst anomaly of an invalid run.
    pub(crate) fn anomaly(&self) -> Option<Anomaly> {
        let verdict = self.verdict.as_ref().ok().filter(|verdict| verdict.valid == Valid::False)?;
        verdict.all_anomalies().first().map(|&anomaly| anomaly.clone())
    }

    /// The reason of a verdict that is unknown.
    pub(crate) fn undecided(&self) -> Option<&str> {
        self.verdict.as_ref().ok().filter(|_| self.is(Valid::Unknown)).map(|verdict| verdict.summary.as_str())
    }

    pub(crate) fn is(&self, valid: Valid) -> bool {
        self.verdict.as_ref().is_ok_and(|verdict| verdict.valid == valid)
    }

    /// The command that was run, for a shell.
    pub(crate) fn command(&self) -> String {
        let seed = self.args.seed.map(|seed| ["--seed".to_owned(), seed_hex(seed)]);
        let words = self.args.argv().into_iter().chain(seed.into_iter().flatten());
        words.map(|word| shell_quoted(&word)).collect::<Vec<_>>().join(" ")
    }

    /// Removes the folder of the run.
    pub(crate) fn forget(&self) {
        if let Some(run) = &self.run {
            // A folder that stays does no harm.
            let _ = std::fs::remove_dir_all(run.dir());
        }
    }
}

/// The name of the checker that found the worst anomaly of an invalid run.
pub(crate) fn judge(verdict: &Verdict) -> Option<String> {
    let mut parts = verdict.parts.iter().filter(|part| !part.all_anomalies().is_empty());
    (verdict.valid == Valid::False).then(|| parts.next().unwrap_or(verdict).checker.clone())
}

/// The runs under way.
pub(crate) struct Children {
    begun: usize,
    store: Store,
    running: JoinSet<Result<Outcome>>,
    /// Turns true when all are to heal and end.
    stop: tokio::sync::watch::Sender<bool>,
}

impl Children {
    pub(crate) fn new(store: &Store) -> Children {
        Children {
            begun: 0,
            store: store.clone(),
            running: JoinSet::new(),
            stop: tokio::sync::watch::Sender::new(false),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.running.len()
    }

    /// The number of runs that were started so far.
    pub(crate) fn begun(&self) -> usize {
        self.begun
    }

    /// Starts one more.
    pub(crate) fn start(&mut self, args: TestArgs) {
        let (nth, store, stop) = (self.begun, self.store.clone(), self.stop.subscribe());
        self.begun += 1;
        self.running.spawn(async move { Ok(Outcome { nth, ..run(args, store, stop).await? }) });
    }

    /// The next that ends; `None` if none is under way.
    ///
    /// # Errors
    /// If a process could not be started.
    pub(crate) async fn next(&mut self) -> Option<Result<Outcome>> {
        let ended = self.running.join_next().await?;
        Some(ended.context("a task that waits for a run has failed").and_then(|outcome| outcome))
    }

    /// Has all heal and end.
    pub(crate) fn stop(&self) {
        self.stop.send_replace(true);
    }
}

async fn run(args: TestArgs, store: Store, mut stop: tokio::sync::watch::Receiver<bool>) -> Result<Outcome> {
    let mut command = std::process::Command::new(std::env::current_exe()?);
    command.args(&args.argv()[1..]).args(["--json", "--quiet", "--results"]).arg(store.dir());
    if let Some(seed) = args.seed {
        command.args(["--seed", &seed_hex(seed)]);
    }
    crate::sys::kill_with_parent(&mut command);
    let mut command = Command::from(command);
    // A signal of the terminal's reaches this process, which passes it on once.
    command.process_group(0).kill_on_drop(true);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let began = Instant::now();
    let child = command.spawn().context("cannot run squall test")?;
    let pid = child.id().map(|pid| Pid::from_raw(pid.cast_signed()));
    let output = child.wait_with_output();
    tokio::pin!(output);
    let overdue = sleep(args.time_limit.saturating_add(BESIDE_MAX));
    let cut_short = tokio::select! {
        ended = &mut output => return Ok(outcome(args, &store, &ended?)),
        () = overdue => format!("it was still running after {} s", began.elapsed().as_secs()),
        _ = stop.wait_for(|&stop| stop) => STOPPED.to_owned(),
    };
    if let Some(pid) = pid {
        // It may have ended in between.
        let _ = kill(pid, Signal::SIGTERM);
    }
    let output = timeout(HEAL_MAX, &mut output).await.ok().transpose()?;
    let output = output.unwrap_or_else(|| Output {
        status: ExitStatus::default(),
        stdout: Vec::new(),
        stderr: Vec::new(),
    });
    let outcome = outcome(args, &store, &output);
    // What was proven until then stays proven.
    Ok(if outcome.is(Valid::False) { outcome } else { Outcome { verdict: Err(cut_short), ..outcome } })
}

fn outcome(args: TestArgs, store: &Store, output: &Output) -> Outcome {
    let document: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let text = |name: &str| document[name].as_str().unwrap_or_default().to_owned();
    let run = Some(text("id")).filter(|id| !id.is_empty()).map(|id| Run::at(store.dir().join(id)));
    let verdict = serde_json::from_value::<Verdict>(document["verdict"].clone()).map_err(|_| {
        let stderr = String::from_utf8_lossy(&output.stderr);
        let said = stderr
            .lines()
            .rev()
            .find(|line| !line.trim().is_empty() && !line.starts_with("seed "))
            .unwrap_or("it said nothing");
        format!("{}: {said}", output.status)
    });
    Outcome {
        nth: 0,
        args,
        totals: run.as_ref().and_then(Run::totals).unwrap_or_default(),
        run,
        verdict,
        again: text("again"),
    }
}
