//! Records which runs of a hunt are active, so that a hunt that was killed can remove their leftovers when it resumes.
//!
//! Each active run has a file in the hunt's folder `under-way`, named after its seed and holding the time at which the
//! run was generated. Errors are ignored, since a leftover file does no harm.

use std::fs;
use std::path::PathBuf;

use squall_checkers::Valid;
use squall_results::hunt::Hunt;
use squall_results::{Run, Store, Timestamp, seed_hex};

use crate::TestSpec;

fn folder(hunt: &Hunt) -> PathBuf {
    hunt.dir.join("under-way")
}

/// Notes that a run begins.
pub(super) fn begin(hunt: &Hunt, spec: &TestSpec) {
    let Some(seed) = spec.seed else { return };
    let _ = fs::create_dir_all(folder(hunt));
    let _ = fs::write(folder(hunt).join(seed_hex(seed)), Timestamp::now().compact());
}

/// Notes that a run has ended.
pub(super) fn end(hunt: &Hunt, spec: &TestSpec) {
    let _ = spec.seed.map(|seed| fs::remove_file(folder(hunt).join(seed_hex(seed))));
}

/// Removes the folders and schedules of the runs that began and were never recorded. Invalid and labelled runs stay.
/// So do runs that are not local, because `squall heal` may need their journals.
pub(crate) fn remove_abandoned(hunt: &Hunt, store: &Store, is_local: bool) {
    let Ok(notes) = fs::read_dir(folder(hunt)) else { return };
    let runs = store.runs().unwrap_or_default();
    for note in notes.flatten() {
        let seed = note.file_name().to_string_lossy().into_owned();
        let drawn = fs::read_to_string(note.path()).unwrap_or_default();
        let is_it = |run: &&Run| {
            run.config()
                .is_ok_and(|config| seed_hex(config.seed) == seed && config.started.compact() >= drawn)
        };
        // A later run with this seed is a rerun that the user requested.
        let run = runs.iter().rfind(is_it);
        if run.is_some_and(Run::is_running) {
            continue;
        }
        let is_wanted = |run: &Run| {
            let verdict = run.load_without_history().ok().and_then(|data| data.verdict);
            !is_local
                || verdict.is_some_and(|verdict| verdict.valid == Valid::False)
                || !run.remarks().labels.is_empty()
                || hunt.runs.iter().any(|recorded| recorded.id == run.id())
        };
        if !run.is_some_and(is_wanted) {
            let _ = run.map(|run| fs::remove_dir_all(run.dir()));
            let _ = fs::remove_file(hunt.schedules_dir().join(format!("{seed}.toml")));
        }
        let _ = fs::remove_file(note.path());
    }
    let _ = fs::remove_dir(folder(hunt));
}

#[cfg(test)]
mod tests {
    use squall_results::RunConfig;
    use squall_results::hunt::{Header, HuntWriter};

    use super::*;

    #[test]
    fn only_runs_that_never_ended_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path());
        let hunt = HuntWriter::create(&store, Header::default()).unwrap().hunt;
        fs::create_dir(hunt.schedules_dir()).unwrap();
        let [killed, ended, healing] = [1, 2, 3].map(|seed| {
            begin(&hunt, &TestSpec::default().seed(seed));
            let schedule = hunt.schedules_dir().join(format!("{}.toml", seed_hex(seed)));
            fs::write(&schedule, "").unwrap();
            let config = RunConfig { seed, started: Timestamp::now(), ..RunConfig::default() };
            (store.create(&config).unwrap(), schedule)
        });
        end(&hunt, &TestSpec::default().seed(2));
        let _held = healing.0.hold().unwrap();
        remove_abandoned(&hunt, &store, true);
        let exist = [killed, ended, healing].map(|(run, schedule)| [run.dir().exists(), schedule.exists()]);
        assert_eq!(exist, [[false; 2], [true; 2], [true; 2]]);
    }
}
