//! Repeats the runs in which too little has happened, as on a busy machine. Every further try is reported.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::panic::Location;
use std::path::PathBuf;
use std::time::Duration;

use squall_checkers::history::{RuleTotals, Subject};
use squall_checkers::{History, Type, Valid, history};
use squall_testkit::retry;

use crate::squall::{Folder, HANG, RunDir, Said};

/// The number of successful operations in which a bug that needs no fault must show.
const OKS_MIN: usize = 20;

impl Folder {
    /// Runs `squall` with these arguments until it exits. A run with too few operations for a verdict is [`repeated`].
    ///
    /// [`repeated`]: Folder::repeated
    #[track_caller]
    pub(crate) fn squall(&self, args: &str) -> Said {
        self.squall_until(args, |_| true)
    }

    /// Like [`squall`](Folder::squall), but also repeats the run until `enough` says that what the test needs has
    /// happened. It must not ask for a verdict.
    #[track_caller]
    pub(crate) fn squall_until(&self, args: &str, enough: impl Fn(&Said) -> bool) -> Said {
        self.repeated(args, enough, |args| self.squall_once(args))
    }

    /// Like [`squall`](Folder::squall), but repeats the run until it has confirmed a fault of each of these kinds.
    #[track_caller]
    pub(crate) fn squall_with_faults(&self, args: &str, kinds: &[&str]) -> Said {
        self.squall_until(args, |_| self.latest().confirms(kinds))
    }

    /// Asserts that a run finds a bug that shows whenever it [gets its chance](had_its_chance). Only a run without that
    /// chance is repeated, so one wrong VALID fails the test.
    #[track_caller]
    pub(crate) fn squall_finds(&self, args: &str) -> Said {
        self.squall_until(args, |_| had_its_chance(&self.latest())).code(1)
    }

    /// Asserts that some run finds a bug that also needs luck: see [`until_race`](Folder::until_race).
    #[track_caller]
    pub(crate) fn squall_finds_race(&self, args: &str) -> Said {
        self.until_race(args, |args| self.squall_once(args)).code(1)
    }

    /// Repeats a run whose bug needs luck, such as a kill between a write and its sync, so that VALID may be right. The
    /// test fails if a second opinion contradicts that verdict. Otherwise the run is kept, and the summary names it.
    #[track_caller]
    pub(crate) fn until_race(&self, args: &str, run: impl Fn(&str) -> Said) -> Said {
        let missed = |said: &Said| {
            let run = self.latest();
            if !had_its_chance(&run) {
                return Some("the bug did not get its chance".to_owned());
            }
            assert_eq!(said.code, 0, "{said:#?}");
            assert_eq!(lost_element(&run.history()), None, "a wrong VALID: {said:#?}");
            let again = self.squall_once(&format!("check {}", run.id()));
            assert_ne!(again.code, 1, "a wrong VALID: {again:#?}");
            Some(format!("the race did not occur in {}", run.keep().display()))
        };
        self.repeat_while(args, missed, run)
    }

    /// Like [`squall_until`](Folder::squall_until), for a run that the caller starts.
    #[track_caller]
    pub(crate) fn repeated(
        &self,
        args: &str,
        enough: impl Fn(&Said) -> bool,
        run: impl Fn(&str) -> Said,
    ) -> Said {
        self.repeat_while(
            args,
            |said| (!enough(said)).then(|| "an awaited event did not occur".to_owned()),
            run,
        )
    }

    /// A run that has too few operations for a verdict, or for which `lack` gives a reason, is deleted and made again
    /// with a longer `--time-limit`. A violation or an error is never repeated. Returns the last try.
    #[track_caller]
    fn repeat_while(
        &self,
        args: &str,
        lack: impl Fn(&Said) -> Option<String>,
        run: impl Fn(&str) -> Said,
    ) -> Said {
        let before: Vec<String> = self.runs().iter().map(RunDir::id).collect();
        let (suites, mut said) = (self.suite_results(), run(args));
        for factor in [2, 4, 8] {
            let new: Vec<RunDir> =
                self.runs().into_iter().filter(|run| !before.contains(&run.id())).collect();
            // `rerun` deletes the runs that are not invalid.
            let is_starved = args.starts_with("rerun") && said.code == 2 || new.iter().any(is_starved);
            let is_open = match said.code {
                0 | 2 => true,
                // A suite exits with 1 for an unknown verdict too.
                1 => is_starved && args.starts_with("suite ") && !self.has_wrong_suite_verdict(),
                _ => false,
            };
            if new.is_empty() && !is_starved || !is_open {
                break;
            }
            let why =
                if is_starved { Some("too little happened for a verdict".to_owned()) } else { lack(&said) };
            let Some(why) = why else { break };
            retry(format_args!("{why} (exit code {} at {})", said.code, Location::caller()));
            println!("this run is repeated: {said:#?}");
            for run in &new {
                fs::remove_dir_all(run.path("")).unwrap();
            }
            for file in self.suite_results().difference(&suites) {
                fs::remove_file(file).unwrap();
            }
            self.lengthen_in_files(args, factor);
            said = run(&longer(args, factor));
        }
        said
    }

    /// Multiplies a time limit of 1 s by `factor` in the files from which `suite` and `rerun` read it.
    fn lengthen_in_files(&self, args: &str, factor: u32) {
        let files = match args.split_whitespace().collect::<Vec<_>>()[..] {
            ["suite", file, ..] if file.ends_with(".toml") && !args.contains("--resume") => {
                vec![self.path().join(file)]
            }
            ["rerun", ..] => self.runs().iter().map(|run| run.path("run.toml")).collect(),
            _ => Vec::new(),
        };
        for file in files {
            let text = fs::read_to_string(&file).unwrap();
            fs::write(file, text.replace(&format!("\"{}s\"", factor / 2), &format!("\"{factor}s\"")))
                .unwrap();
        }
    }

    /// Whether a test of a suite has failed with a verdict other than UNKNOWN, by the suite's progress file.
    fn has_wrong_suite_verdict(&self) -> bool {
        let files = fs::read_dir(self.results()).unwrap();
        let lines: String = files.flat_map(|file| fs::read_to_string(file?.path())).collect();
        let tests = lines.lines().flat_map(serde_json::from_str::<serde_json::Value>);
        tests
            .filter(|test| test["done"]["right"] == false)
            .any(|test| test["done"]["unexpected"].to_string().contains("VALID"))
    }

    fn suite_results(&self) -> BTreeSet<PathBuf> {
        fs::read_dir(self.results().join("suites"))
            .into_iter()
            .flatten()
            .map(|entry| entry.unwrap().path())
            .collect()
    }
}

/// Whether a run is unknown because too little has happened in it: it lacks a fault, or successful operations.
fn is_starved(run: &RunDir) -> bool {
    let data = squall_results::Run::at(run.path("")).load().unwrap();
    let Some(verdict) = data.verdict.filter(|verdict| verdict.valid == Valid::Unknown) else { return false };
    let mut oks = BTreeMap::<&str, usize>::new();
    for op in data.history.iter().filter(|op| op.is_client()) {
        *oks.entry(op.f()).or_default() += usize::from(op.kind() == Type::Ok);
    }
    // A run that rules judge needs no operations.
    let has_too_few = oks.values().sum::<usize>() < OKS_MIN && RuleTotals::in_verdict(&verdict).is_empty();
    // More time does not bring an event that the system never has. Such a test says itself what it waits for.
    let schedule: toml::Table = data.config.schedule.parse().unwrap_or_default();
    let mut steps = schedule.get("step").and_then(toml::Value::as_array).into_iter().flatten();
    let awaits_event = steps.any(|step| step.get("when").is_some());
    if verdict.lacks(Subject::Fault) {
        return !awaits_event && !verdict.lacks(Subject::Procedure);
    }
    has_too_few || oks.values().any(|&oks| oks == 0) || verdict.lacks(Subject::Action)
}

/// Whether a fault has taken effect after a successful write or, in a run without faults, enough has succeeded.
pub(crate) fn had_its_chance(run: &RunDir) -> bool {
    let history = run.history();
    let mut oks = history.iter().filter(|op| op.is_client() && op.kind() == Type::Ok);
    let config: squall_results::RunConfig = run.config().try_into().unwrap();
    let faults = history::faults(&run.faults(), 0);
    if faults.is_empty() && config.schedule.is_empty() && config.nemeses.iter().all(|name| name == "none") {
        return oks.count() >= OKS_MIN;
    }
    let Some(write) = oks.find(|op| op.f() != "read") else { return false };
    faults.iter().any(|fault| fault.confirmed && fault.start_ns > write.time_ns())
}

/// An element of a set that was acknowledged before the last read began, and is missing from it. No checker is used.
fn lost_element(history: &History) -> Option<u64> {
    history.origin().filter(|origin| ["set", "broadcast"].contains(&origin.workload.as_str()))?;
    let oks = history.iter().filter(|op| op.is_client() && op.kind() == Type::Ok);
    let (reads, adds): (Vec<_>, Vec<_>) = oks.partition(|op| op.f() == "read");
    let (began, seen) = (history.pairs().of(reads.last()?.index())?, reads.last()?.value());
    let seen: BTreeSet<u64> = serde_json::from_value(seen).expect("a set of numbers");
    let mut added = adds.iter().filter(|add| add.index() < began).filter_map(|add| add.value().as_u64());
    added.find(|element| !seen.contains(element))
}

/// The arguments with their `--time-limit` multiplied by `factor`, capped so that the run does not count as hung.
fn longer(args: &str, factor: u32) -> String {
    let mut words: Vec<String> = args.split_whitespace().map(str::to_owned).collect();
    if let Some(at) = words.iter().position(|word| word == "--time-limit") {
        let seconds = words[at + 1].parse().map(Duration::from_secs);
        let limit = seconds.unwrap_or_else(|_| humantime::parse_duration(&words[at + 1]).unwrap());
        words[at + 1] = format!("{}ms", (limit * factor).min(HANG / 10).max(limit).as_millis());
    }
    words.join(" ")
}

#[cfg(target_arch = "x86_64")]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;

    const RUN: &str = "test -q --deterministic --seed 1 -w set --nodes 1 --rate 50 --time-limit 1s";

    /// Regression: a run that should have been invalid was repeated up to three times, and then deleted.
    #[test]
    fn an_unexpected_verdict_is_not_repeated_and_keeps_its_folder() {
        let folder = Folder::new();
        let (path, results) = (folder.path().to_owned(), folder.results());
        assert!(catch_unwind(move || folder.squall_finds(RUN)).is_err());
        let runs = fs::read_dir(results).unwrap().map(|run| run.unwrap().path().join("run.toml"));
        let configs: Vec<String> = runs.flat_map(fs::read_to_string).collect();
        assert!(configs.len() == 1 && configs[0].contains("time_limit_s = 1.0"), "{configs:?}");
        fs::remove_dir_all(path).unwrap();
    }

    #[test]
    fn a_wrong_valid_is_not_taken_for_a_missed_race() {
        let folder = Folder::new();
        folder.write("kill.toml", "step = [{ at = '600ms', for = '100ms', fault = 'kill:all' }]");
        let lies = |args: &str| Said { code: 0, ..folder.squall_once(args).code(1) };
        let args = format!("{RUN} --schedule kill.toml --bug ack-before-fsync --keep-going");
        let panic = catch_unwind(AssertUnwindSafe(|| folder.until_race(&args, lies))).unwrap_err();
        assert!(panic.downcast_ref::<String>().unwrap().contains("a wrong VALID"));
        assert!(lost_element(&folder.run().history()).is_some());
    }
}
