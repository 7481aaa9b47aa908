//! Records which runs of a hunt are active, so that a hunt that was killed can deal with them when it resumes.
//!
//! Each active run has a file in the hunt's folder `under-way`, named after its seed and holding the time at which the
//! run was generated, and on a second line its strategy. Errors are ignored, since a leftover file does no harm.

use std::fs;
use std::path::PathBuf;

use anyhow::Result;
use squall_checkers::Valid;
use squall_results::hunt::Hunt;
use squall_results::{Run, Store, Timestamp, seed_hex};

use super::Tally;

fn folder(hunt: &Hunt) -> PathBuf {
    hunt.dir.join("under-way")
}

/// Notes that a run begins. Its name is its seed in hexadecimal; that of a trial goes on after a hyphen.
pub(super) fn begin(hunt: &Hunt, name: &str, strategy: &str) {
    let _ = fs::create_dir_all(folder(hunt));
    let _ = fs::write(folder(hunt).join(name), format!("{}\n{strategy}", Timestamp::now().compact()));
}

/// Notes that a run has ended.
pub(super) fn end(hunt: &Hunt, name: &str) {
    let _ = fs::remove_file(folder(hunt).join(name));
}

/// Deals with the runs that began and were never recorded: records the invalid ones, and removes the folders and
/// schedules of the others. Labelled runs stay. So do runs that are not local, because `squall heal` may need their
/// journals.
///
/// # Errors
/// An invalid run cannot be recorded.
pub(crate) fn settle_abandoned(tally: &mut Tally, store: &Store, is_local: bool) -> Result<()> {
    crate::run::warm::remove_abandoned(store);
    let Ok(notes) = fs::read_dir(folder(&tally.stored.hunt)) else { return Ok(()) };
    let runs = store.runs().unwrap_or_default();
    for note in notes.flatten() {
        let name = note.file_name().to_string_lossy().into_owned();
        let (seed, of_trial) = name.split_once('-').unwrap_or((&name, ""));
        let is_recorded = |run: &Run| tally.stored.hunt.runs.iter().any(|recorded| recorded.id == run.id());
        let text = fs::read_to_string(note.path()).unwrap_or_default();
        let (drawn, strategy) = text.split_once('\n').unwrap_or((&text, ""));
        let is_it = |run: &&Run| {
            run.config()
                .is_ok_and(|config| seed_hex(config.seed) == seed && config.started.compact().as_str() >= drawn)
                // The trials of a violation share its seed.
                && (of_trial.is_empty() || !is_recorded(run))
        };
        // A later run with this seed is a rerun that the user requested.
        let run = runs.iter().rfind(is_it);
        if run.is_some_and(Run::is_running) {
            continue;
        }
        let is_recorded = run.is_some_and(is_recorded);
        let invalid = run.filter(|run| {
            let verdict = run.load_without_history().ok().and_then(|data| data.verdict);
            verdict.is_some_and(|verdict| verdict.valid == Valid::False)
        });
        if let Some(run) = invalid.filter(|_| !is_recorded) {
            tally.adopt(run, !of_trial.is_empty(), strategy.to_owned())?;
        }
        let hunt = &tally.stored.hunt;
        let is_wanted =
            |run: &Run| !is_local || invalid.is_some() || is_recorded || !run.remarks().labels.is_empty();
        if !run.is_some_and(is_wanted) {
            let _ = run.map(|run| fs::remove_dir_all(run.dir()));
            let _ = fs::remove_file(hunt.schedules_dir().join(format!("{name}.toml")));
        }
        let _ = fs::remove_file(note.path());
    }
    let _ = fs::remove_dir(folder(&tally.stored.hunt));
    Ok(())
}

#[cfg(test)]
mod tests {
    use squall_checkers::{Anomaly, Verdict};
    use squall_results::hunt::Header;
    use squall_results::{RunConfig, Totals};

    use super::*;

    /// Regression: the invalid run stayed on disk, but the resumed hunt reported no finding.
    #[test]
    fn an_abandoned_run_is_recorded_if_it_is_invalid_and_removed_otherwise() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path());
        let mut tally = Tally::begin(&store, Header::default()).unwrap();
        let hunt = tally.stored.hunt.clone();
        fs::create_dir(hunt.schedules_dir()).unwrap();
        let [killed, ended, healing, invalid] = [1, 2, 3, 4].map(|seed| {
            begin(&hunt, &seed_hex(seed), "dense faults");
            let schedule = hunt.schedules_dir().join(format!("{}.toml", seed_hex(seed)));
            fs::write(&schedule, "").unwrap();
            let config = RunConfig { seed, started: Timestamp::now(), ..RunConfig::default() };
            (store.create(&config).unwrap(), schedule)
        });
        end(&hunt, &seed_hex(2));
        let _held = healing.0.hold().unwrap();
        let verdict = Verdict::of("set", vec![Anomaly::new("lost-write", "7 is lost", [])]);
        invalid.0.write_verdict(&verdict, &Totals::default()).unwrap();
        // The second time, the run is already recorded.
        for _ in 0..2 {
            settle_abandoned(&mut tally, &store, true).unwrap();
            fs::create_dir_all(folder(&hunt)).unwrap();
            fs::write(folder(&hunt).join(seed_hex(4)), "").unwrap();
        }
        let stored = Hunt::load(&hunt.dir).unwrap();
        assert_eq!(stored.runs.iter().map(|run| run.id.as_str()).collect::<Vec<_>>(), [invalid.0.id()]);
        assert_eq!(stored.headline(&stored.findings()), "1 new finding");
        assert_eq!(stored.runs[0].strategy, "dense faults");
        let exist =
            [killed, ended, healing, invalid].map(|(run, schedule)| [run.dir().exists(), schedule.exists()]);
        assert_eq!(exist, [[false; 2], [true; 2], [true; 2], [true; 2]]);
    }
}
