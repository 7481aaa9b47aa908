//! The last phase of a run: store its evidence, its verdict and its report, and decide its exit code.

use std::fs;

use anyhow::Result;
use squall_checkers::{Valid, Verdict};
use squall_results::{Evidence, Run, RunConfig, RunData};

use super::{Context, Print, Record, warn};
use crate::exit::Exit;
use crate::secrets::{self, hidden};

/// Completes the folder of a run whose cluster is closed, and prints the summary unless a hold has `printed` it.
pub(super) fn finish(
    run: &Context,
    mut record: Record,
    verdict: &Verdict,
    evidence: Evidence,
    printed: Option<Result<()>>,
    print: Print<'_>,
) -> Result<Exit> {
    let (folder, is_invalid, was_held) = (&run.folder, verdict.valid == Valid::False, printed.is_some());
    let after_healing = evidence.after_healing.as_ref().map(|after| after.sentence.clone());
    match verdict.valid {
        Valid::False => store_evidence(folder, &run.stored_config(), evidence).unwrap_or_else(warn),
        Valid::True => store_baseline(folder, &run.stored_config()).unwrap_or_else(warn),
        Valid::Unknown => {}
    }
    let has_report = !run.options.shortcuts.discarded || is_invalid || record.broken.is_some();
    let (data, report) = write(folder, &mut record, verdict, has_report);
    if let Some(sentence) = after_healing.as_ref().filter(|_| was_held) {
        eprintln!("after healing, {sentence}");
    }
    let printed = printed.unwrap_or_else(|| print(&data, report, after_healing));
    if let Some(error) = record.broken {
        let error = error.context("the run was aborted; what was recorded until then has been judged");
        // A violation that was found is reported despite the error.
        if !is_invalid {
            return Err(error);
        }
        warn(error);
    }
    printed?;
    for (nemesis, lacks) in &record.lacking {
        eprintln!("error: the nemesis {nemesis} never acted: {lacks}");
    }
    // A violation takes precedence over the other outcomes.
    let judged =
        if is_invalid || record.lacking.is_empty() { verdict.valid.into() } else { Exit::Environment };
    // A held cluster normally ends with a signal, so in that case the verdict decides the exit code.
    Ok(run.stop.signal().filter(|_| !was_held).unwrap_or(judged))
}

/// Relates the calls of a run to its actions, and stores the traces that matter for its verdict.
pub(super) fn traces(run: &Context, record: &mut Record, verdict: &Verdict) -> Result<()> {
    let calls = std::mem::take(&mut record.calls);
    let history = record.history.as_ref().filter(|_| !calls.calls.is_empty());
    history
        .map_or(Ok(()), |history| run.folder.write_traces(history, &record.faults, verdict, &calls, hidden))
}

/// Hides the secrets in the folder, and writes the verdict and the report. Returns the run, which takes the record's
/// history, and the report's path. A write error does not change the verdict.
pub(super) fn write(
    folder: &Run,
    record: &mut Record,
    verdict: &Verdict,
    has_report: bool,
) -> (RunData, Option<String>) {
    let history = record.history.take().unwrap_or_default();
    let mut verdict = verdict.clone();
    secrets::hide_in(&mut verdict).unwrap_or_else(warn);
    secrets::hide_in(&mut record.faults).unwrap_or_else(warn);
    let remarks = Vec::from_iter(record.remarks.iter().map(|remark| hidden(remark.to_string())));
    // A run without a verdict counts as killed, and `squall heal` searches it again.
    secrets::hide_in_run(folder, secrets::all());
    folder.write_verdict_on(&verdict, &history, &record.faults).unwrap_or_else(warn);
    let mut data = folder.load_without_history().unwrap_or_default();
    // Use the data in memory, since the files on disk may be incomplete.
    data.history = history;
    data.faults.clone_from(&record.faults);
    data.verdict = Some(verdict);
    // `squall check` may have judged the run while it was in progress, and noted that it was cut short. Drop such
    // notes.
    let noted = std::mem::take(&mut data.config.notes);
    data.notes.retain(|note| !noted.contains(note));
    if !remarks.is_empty() || !noted.is_empty() {
        data.config.notes.clone_from(&remarks);
        data.config.set_cut_off(record.is_interrupted);
        folder.write_config(&data.config).unwrap_or_else(warn);
        data.notes.extend(remarks);
    }
    let report = has_report.then(|| folder.write_report_of(&data).map_err(warn).ok()).flatten();
    (data, report.map(|path| path.display().to_string()))
}

/// Completes the evidence of an invalid run whose cluster is closed, and stores it.
fn store_evidence(run: &Run, config: &RunConfig, mut evidence: Evidence) -> Result<()> {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    evidence.machine = format!("Linux {} {}", release.trim(), std::env::consts::ARCH);
    evidence.unusual_lines = run.unusual_line_kinds(config);
    run.write_evidence(&evidence)
}

/// For a valid run: deletes the core dumps of expected stops, and stores its log lines as the baseline for later runs.
fn store_baseline(run: &Run, config: &RunConfig) -> Result<()> {
    config.nodes.iter().for_each(|node| drop(fs::remove_file(run.node_dir(node).join("core"))));
    run.remember_line_kinds(config)
}
