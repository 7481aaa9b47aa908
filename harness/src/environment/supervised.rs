//! The controller's part in a deterministic run. The run is a new process under the supervisor of
//! [`squall_determinism`], where all of the controller's waits take virtual time.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use squall_checkers::History;
use squall_checkers::{Doubt, Remark};
use squall_node::containers::Image;
use squall_results::{Determinism, Run, RunConfig, Timestamp, seed_hex};
use squall_targets::agent::points::Recording;
use squall_targets::supervision::{self, Recorded, Request};
use tokio::sync::oneshot;

use crate::TestSpec;

/// The variable that gives the supervised controller the real time of its start, in milliseconds since 1970.
const STARTED: &str = "SQUALL_STARTED_MS";

/// Whether [`finish`] has ended the recording.
static IS_RECORDED: AtomicBool = AtomicBool::new(false);

/// Runs this program's command line again under the supervisor, and returns its exit code. Under the supervisor,
/// returns `None`. Call it in the cell.
pub(crate) fn supervise(
    (spec, config): (&TestSpec, &RunConfig),
    points: Option<Recording>,
    shows_progress: bool,
) -> Result<Option<u8>> {
    if supervision::is_active() {
        return Ok(None);
    }
    let mut command = Command::new("/proc/self/exe");
    command.arg0("squall").args(std::env::args_os().skip(1)).env(STARTED, config.started.unix_ms.to_string());
    command.envs(Image::handover());
    #[cfg(target_arch = "x86_64")]
    {
        let branches = spec.branches.iter().map(|branch| (branch.at, branch.seed)).collect();
        let (seed, pauses, calm_from) = (config.seed, spec.pauses.clone(), spec.calm_from);
        let options =
            squall_determinism::Options { seed, points, pauses, branches, calm_from, shows_progress };
        squall_determinism::supervise(command, options).map(crate::exit::code_of_child).map(Some)
    }
    #[cfg(not(target_arch = "x86_64"))]
    anyhow::bail!(squall_targets::Unavailable::new(
        "--deterministic needs an x86-64 machine",
        "leave the flag out"
    ))
}

/// The real time at which a run began, which names its folder.
pub(crate) fn started() -> Timestamp {
    let passed = std::env::var(STARTED).ok().filter(|_| supervision::is_active());
    passed.and_then(|ms| ms.parse().ok()).map_or_else(Timestamp::now, Timestamp::from_unix_ms)
}

/// The name from which clients derive their keys. A deterministic run uses its seed, because its id holds the real
/// time.
pub(crate) fn name_for_keys(run: &Run, config: &RunConfig) -> String {
    if supervision::is_active() { seed_hex(config.seed) } else { run.id().to_owned() }
}

/// Begins to record the steps of a deterministic run.
pub(crate) fn record(run: &Run) -> Result<()> {
    supervision::tell(&Request::Record(run.steps_path()))
}

/// Tells the supervisor, if there is one, that the history begins. Threads may be paused from now on.
pub(crate) fn begin_history() -> Result<()> {
    supervision::tell(&Request::Begin)
}

pub(crate) fn end_pauses() -> Result<()> {
    supervision::tell(&Request::EndPauses)
}

/// Stores the pauses of a run. Only for an invalid one are their places in the source looked up.
pub(crate) fn store_pauses(run: &Run, is_invalid: bool) -> Result<()> {
    run.write_pauses(&supervision::ask(&Request::Pauses { with_places: is_invalid })?)
}

/// Whether this process is the controller of a deterministic run.
pub(crate) fn is_active() -> bool {
    supervision::is_active()
}

/// Whether this is a deterministic run whose history could still change.
pub(crate) fn is_recording() -> bool {
    supervision::is_active() && !IS_RECORDED.load(Ordering::Relaxed)
}

/// The doubts of a deterministic run.
pub(crate) fn doubts(has_network_faults: bool) -> Result<Vec<Doubt>> {
    if !supervision::is_active() {
        return Ok(Vec::new());
    }
    supervision::ask(&Request::Doubts { has_network_faults })
}

/// Ends the recording of a deterministic run, and stores its hash. Returns remarks.
pub(crate) fn finish(run: &Run, history: &History) -> Result<Vec<Remark>> {
    if !supervision::is_active() {
        return Ok(Vec::new());
    }
    let mut hasher = DefaultHasher::new();
    for event in history.iter() {
        format!("{:?}", event.to_op()).hash(&mut hasher);
    }
    let last_step = format!("history: {} events, hash {:016x}", history.len(), hasher.finish());
    let Recorded { steps, hash, real_ms, warnings } = supervision::ask(&Request::Finish { last_step })?;
    IS_RECORDED.store(true, Ordering::Relaxed);
    let (mut config, mut determinism) = (run.config()?, Determinism::default());
    (determinism.steps, determinism.hash) = (steps, format!("{hash:016x}"));
    config.set_real_ms(real_ms);
    config.set_determinism(&determinism);
    run.write_config(&config)?;
    Ok(warnings.into_iter().map(|sentence| Remark::Simulated { sentence }).collect())
}

/// Adds the unsupported features that programs asked for to the error of a target that did not start.
pub(crate) fn with_warnings(error: anyhow::Error) -> anyhow::Error {
    let finish =
        || supervision::ask::<Recorded>(&Request::Finish { last_step: "no history".to_owned() }).ok();
    match supervision::is_active().then(finish).flatten() {
        Some(Recorded { warnings, .. }) if !warnings.is_empty() => {
            error.context(warnings.join(" ").trim_end_matches('.').to_owned())
        }
        _ => error,
    }
}

/// Stops the target after this time, and then completes. Without a time it never completes.
///
/// This waits on a thread, because a tokio timer would shift the controller's other timers and so change the history.
/// The thread is started in every deterministic run, because the scheduling order depends on the number of threads.
pub(crate) fn hold_after(time: Option<Duration>) -> impl Future<Output = Result<()>> {
    let (held, is_held) = oneshot::channel();
    if supervision::is_active() {
        std::thread::spawn(move || {
            if let Some(time) = time {
                std::thread::sleep(time);
                let _ = held.send(supervision::tell(&Request::Hold));
            }
        });
    }
    async move {
        match time {
            Some(_) => is_held.await.context("the run is not deterministic")?,
            None => std::future::pending().await,
        }
    }
}
