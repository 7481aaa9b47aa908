//! Judges a stored run, and updates its verdict and its report.

use std::fs::File;
use std::path::Path;
use std::time::Instant;

use anyhow::{Result, bail};
use squall_checkers::history::ReadOptions;
use squall_checkers::registry::Facts;
use squall_checkers::{Budget, History, Spent, Valid, Verdict};
use squall_results::{Run, RunData, Store, Totals};

use super::choice::Chosen;
use super::{Checking, Judged};
use crate::exit::{BadArgument, NothingRan};
use crate::long_run;
use crate::programs::Names;
use crate::run::BROKEN;

/// A history whose file is no larger than this is read even if the time is up, so that the verdict has its totals.
const LOADED_ANYWAY: u64 = 1 << 20;

impl Checking<'_> {
    pub(super) fn run(&self, wanted: &str) -> Result<Judged> {
        let run = find(self.store, wanted).map_err(|error| match wanted {
            "latest" => error,
            folder if Path::new(folder).is_dir() => {
                let files = Path::new(folder).join("*");
                let why = "is a folder, but not that of a run: name the files in it, such as";
                BadArgument(format!("{folder} {why} {}", files.display())).into()
            }
            "" => BadArgument("the name of a history is empty".to_owned()).into(),
            _ => BadArgument(format!("there is no file {wanted}, and {error}")).into(),
        })?;
        let begun = Instant::now();
        let mut data = run.load_without_history()?;
        // A truncated history is judged as far as it goes. A damaged or missing one must not replace the stored
        // verdict.
        if !run.history_path().exists() {
            bail!(NothingRan(format!("{} has no history: it ended before its clients began", run.id())));
        }
        let own = self.choice.keeps_judge(&programs(&data)) && !self.args.profile;
        let budget = self.budget(begun);
        let (mut verdict, profile, damage) = match self.long_run(&run, &data, own, &budget)? {
            Some((verdict, excerpt)) => {
                data.history = excerpt;
                (verdict, None, None)
            }
            None => {
                let loaded = match budget.ask() {
                    Err(spent) if run.history_path().metadata()?.len() > LOADED_ANYWAY => Err(spent),
                    _ => self.load(&run, &mut data, begun)?,
                };
                if let Err(spent) = loaded {
                    return Ok(Judged::unread(run.id(), spent));
                }
                let damage = damage(&run, &data.history);
                if damage.is_some() {
                    data.history.mark_cut_off();
                }
                let chosen = self.choose_for_run(&mut data, own)?;
                let (verdict, profile) = self.judge(&chosen.judge, &mut data.history, &budget)?;
                (verdict, profile, damage)
            }
        };
        // Add the problems that the history cannot show: that the run was aborted, or that its folder is damaged.
        let stored_parts = data.verdict.iter().flat_map(|stored| &stored.parts);
        let mut doubts: Vec<Verdict> = stored_parts.filter(|part| part.checker == BROKEN).cloned().collect();
        if let Some(damage) = &damage {
            data.notes.push(format!("The run is damaged, and keeps its stored verdict: {damage}."));
            doubts.push(Verdict::unknown("history", format!("the run is damaged: {damage}")));
        }
        if !doubts.is_empty() && verdict.valid != Valid::False {
            doubts.extend(verdict.parts);
            verdict = Verdict::compose(verdict.checker, doubts);
        }
        let stored = data.verdict.replace(verdict.clone());
        // Overwrite the stored verdict only if the run's own checkers finished, on the history as it was recorded.
        let mut keeps =
            own && damage.is_none() && self.args.initial.is_none() && self.interrupt.received().is_none();
        keeps &= self.choice.programs.names == programs(&data);
        let undecided = verdict.parts.iter().any(|part| part.valid == Valid::Unknown);
        let capped = budget.ask().is_err() || self.args.memory_cap.is_some() && undecided;
        if let Some(stored) = stored.filter(|_| keeps)
            && (capped || verdict.valid == Valid::Unknown && stored.valid == Valid::False)
        {
            data.notes.push(format!(
                "This check did not decide everything; the run keeps its verdict, {}.",
                stored.valid.word()
            ));
            keeps = false;
        }
        let report = if keeps { keep(&run, &mut data, &verdict) } else { None };
        Ok(Judged { data, format: None, of_transactions: false, why: None, report, profile })
    }

    /// Judges a long run in parts, unless a flag or damage to the run calls for its whole history.
    fn long_run(
        &self,
        run: &Run,
        data: &RunData,
        has_own_checkers: bool,
        budget: &Budget,
    ) -> Result<Option<(Verdict, History)>> {
        if !has_own_checkers || self.args.key.is_some() || self.args.initial.is_some() {
            return Ok(None);
        }
        let config = &data.config;
        let chosen = self.choice.of_run(&config.origin(), Some(config), &programs(data))?;
        let judged = long_run::judge(&chosen.judge, run, config, run.is_cut_off(config), budget)?;
        Ok(judged.filter(|(_, excerpt)| damage(run, excerpt).is_none()))
    }

    /// Reads the whole history of a run into `data`.
    fn load(&self, run: &Run, data: &mut RunData, begun: Instant) -> Result<Result<(), Spent>> {
        if self.args.memory_cap.is_some() {
            let path = run.history_path();
            match self
                .parse(&path.display().to_string(), ReadOptions::default(), begun, || File::open(path))?
            {
                Ok(parsed) => data.set_history(parsed),
                Err(spent) => return Ok(Err(spent)),
            }
        } else {
            run.load_history(data)?;
        }
        run.complete_history(&data.config, &mut data.history);
        Ok(Ok(()))
    }

    /// Applies `--key` to the history of a run, and chooses its judge.
    fn choose_for_run(&self, data: &mut RunData, has_own_checkers: bool) -> Result<Chosen> {
        if let Some(keyed) = self.args.key {
            if has_own_checkers && keyed != data.history.is_keyed() {
                bail!(BadArgument(
                    "the checkers of the run's workload do not support --key: choose others with --model or -c"
                        .to_owned()
                ));
            }
            data.history.set_keyed(keyed);
        }
        Ok(match has_own_checkers {
            true => self.choice.of_run(&data.config.origin(), Some(&data.config), &programs(data))?,
            false => self.choice.of_operations(&data.history, &Facts::of(&data.history))?,
        })
    }
}

/// The programs that judged a run.
fn programs(data: &RunData) -> Names {
    Names::of_run(&data.config.origin(), Some(&data.config), &data.history)
}

/// A description of the damage, if a run's history is shorter than the totals stored with its verdict say.
fn damage(run: &Run, history: &History) -> Option<String> {
    let events = |totals: Totals| totals.ops + totals.ok + totals.fail;
    let (stored, found) = (run.totals()?, Totals::of(history, &[]));
    let (had, has) = (stored.ops, found.ops);
    let is_shorter = found.duration_ns < stored.duration_ns || events(found) < events(stored);
    is_shorter.then(|| format!("its history ends early, after {has} of {had} operations"))
}

/// The run of this name, or in this folder.
pub(super) fn find(store: &Store, wanted: &str) -> Result<Run> {
    // A bare name refers to a stored run, unless the current directory has a folder of that name.
    match Path::new(".").join(wanted) {
        folder if folder.is_dir() => store.find(&folder.to_string_lossy()).or_else(|_| store.find(wanted)),
        _ => store.find(wanted),
    }
}

/// Stores the verdict and writes the report. A write error is only a warning.
fn keep(run: &Run, data: &mut RunData, verdict: &Verdict) -> Option<String> {
    let warn = |error: anyhow::Error| eprintln!("warning  {error:#}");
    if !run.verdict_path().exists() && data.config.notes.is_empty() {
        let note = "The run was cut short before it was judged; the verdict covers the recorded part only."
            .to_owned();
        data.config.set_cut_off(true);
        data.config.notes.push(note.clone());
        data.notes.push(note);
        run.write_config(&data.config).unwrap_or_else(warn);
    }
    run.write_verdict_on(verdict, &data.history, &data.faults).unwrap_or_else(warn);
    run.write_report_of(data).map_err(warn).ok().map(|path| path.display().to_string())
}
