//! Runs of `squall test`, each in a process of its own, and some side by side.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, mpsc};

use anyhow::{Context as _, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use squall_checkers::Verdict;

use crate::exit::Exit;
use crate::signals::Signals;

/// What a run said.
pub(super) struct TestOutput {
    pub(super) code: Option<i32>,
    pub(super) word: String,
    /// Kinds of the anomalies.
    pub(super) anomalies: Vec<String>,
    /// What was odd.
    pub(super) warnings: Vec<String>,
    pub(super) run: String,
    pub(super) again: String,
    /// How long its clients ran: until the first violation, where that is seen at once.
    pub(super) seconds: f64,
}

impl TestOutput {
    /// The verdict in a few words.
    pub(super) fn said(&self) -> String {
        let details = if self.anomalies.is_empty() { &self.warnings } else { &self.anomalies };
        if details.is_empty() { self.word.clone() } else { format!("{} ({})", self.word, details.join(", ")) }
    }
}

/// Starts runs until a signal comes, which ends those under way.
#[derive(Default)]
pub(super) struct Runner {
    under_way: Mutex<Vec<Pid>>,
    signalled: OnceLock<Exit>,
}

impl Runner {
    /// Heeds signals from now on. The second one ends the program, and the runs with it.
    ///
    /// # Errors
    /// Signals cannot be heard.
    pub(super) fn listen() -> Result<Arc<Runner>> {
        let runner = Arc::new(Runner::default());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let mut signals = {
            let _inside = runtime.enter();
            Signals::listen()?
        };
        let heard = runner.clone();
        std::thread::spawn(move || {
            let exit = runtime.block_on(signals.next());
            eprintln!("\nstopping: healing faults and saving the runs (Ctrl-C again to stop at once)");
            heard.stop(exit);
            std::process::exit(runtime.block_on(signals.next()) as i32);
        });
        Ok(runner)
    }

    /// How the program is to end, if a signal has come.
    pub(super) fn signalled(&self) -> Option<Exit> {
        self.signalled.get().copied()
    }

    fn stop(&self, exit: Exit) {
        let under_way = self.under_way.lock().unwrap_or_else(PoisonError::into_inner);
        let _ = self.signalled.set(exit);
        for pid in under_way.iter() {
            // It may have ended in between.
            let _ = kill(*pid, Signal::SIGTERM);
        }
    }

    /// Runs `squall test --json` with these arguments. `None` once a signal has come: then a run says little.
    ///
    /// # Errors
    /// It cannot be started.
    pub(super) fn test(&self, arguments: &[String]) -> Result<Option<TestOutput>> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["test", "--json"]).args(arguments);
        crate::sys::kill_with_parent(&mut command);
        // A signal of the terminal's reaches this process, which passes it on once.
        command.process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = {
            let mut under_way = self.under_way.lock().unwrap_or_else(PoisonError::into_inner);
            if self.signalled().is_some() {
                return Ok(None);
            }
            let child = command.spawn().context("cannot run squall test")?;
            under_way.push(Pid::from_raw(child.id().cast_signed()));
            child
        };
        let pid = Pid::from_raw(child.id().cast_signed());
        let output = child.wait_with_output().context("cannot wait for squall test")?;
        self.under_way.lock().unwrap_or_else(PoisonError::into_inner).retain(|other| *other != pid);
        if self.signalled().is_some() {
            return Ok(None);
        }
        let document: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let text = |name: &str| document[name].as_str().unwrap_or_default().to_owned();
        Ok(Some(TestOutput {
            code: output.status.code(),
            word: match text("word") {
                word if word.is_empty() => exit_reason(output.status, &output.stderr),
                word => word,
            },
            anomalies: serde_json::from_value(document["verdict"].clone()).map(kinds).unwrap_or_default(),
            warnings: serde_json::from_value(document["warnings"].clone()).unwrap_or_default(),
            run: text("id"),
            again: text("again"),
            seconds: document["seconds"].as_f64().unwrap_or_default(),
        }))
    }
}

/// Why a run has no verdict: the signal that killed it, or its last line.
fn exit_reason(status: ExitStatus, said: &[u8]) -> String {
    // The outer process of a run reports the death of the inner one as a shell does.
    let number = status.signal().or_else(|| Some(status.code()? - 128));
    if let Some(signal) = number.and_then(|number| Signal::try_from(number).ok()) {
        return format!("killed by {signal}");
    }
    let said = String::from_utf8_lossy(said);
    let last = said.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or("it said nothing");
    last.trim_start_matches("error: ").to_owned()
}

/// The kinds of the anomalies of a verdict and its parts, each once.
fn kinds(verdict: Verdict) -> Vec<String> {
    let kinds: BTreeSet<String> =
        verdict.all_anomalies().iter().map(|anomaly| anomaly.kind.clone()).collect();
    kinds.into_iter().collect()
}

/// Tries rows, so many side by side, and tells each as soon as it is done. Returns the results in the order of the
/// rows; a row without one is left out.
pub(super) fn side_by_side<T: Sync, R: Send>(
    rows: &[T],
    jobs: u32,
    run: impl Fn(usize, &T) -> Result<Option<R>> + Sync,
    mut told: impl FnMut(usize, &R) -> Result<()>,
) -> Result<Vec<R>> {
    let (next, (ended, results)) = (AtomicUsize::new(0), mpsc::channel());
    let work = |ended: mpsc::Sender<(usize, Result<Option<R>>)>| {
        while let Some((at, row)) =
            Some(next.fetch_add(1, Ordering::Relaxed)).and_then(|at| Some((at, rows.get(at)?)))
        {
            if ended.send((at, run(at, row))).is_err() {
                break;
            }
        }
    };
    let mut done = BTreeMap::new();
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            let ended = ended.clone();
            scope.spawn(|| work(ended));
        }
        drop(ended);
        for (at, result) in results {
            if let Some(result) = result? {
                told(at, &result)?;
                done.insert(at, result);
            }
        }
        anyhow::Ok(())
    })?;
    Ok(done.into_values().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The verdict of a killed run was its last line, "seed 93aa675d".
    #[test]
    fn a_killed_run_names_the_signal() {
        let reasons =
            [9, 137 << 8, 254 << 8].map(|raw| exit_reason(ExitStatus::from_raw(raw), b"error: no\n"));
        assert_eq!(reasons, ["killed by SIGKILL", "killed by SIGKILL", "no"]);
    }
}
