//! Decides each test's outcome, and prints the progress and the summary.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use squall_testkit::{reasons_in, retries_in};

use crate::list::DOC_TESTS;
use crate::schedule::Ended;

/// A passed test is listed only if it took at least this long.
const SLOW: Duration = Duration::from_secs(2);

/// The summary shows this many of the last lines of a failed test, each cut to this many characters.
const LINES_SHOWN: usize = 80;
const LINE_LENGTH: usize = 2000;
const PANIC_LINES: usize = 6;

/// A run may have one further try for this many tests, and a few in any case.
const TESTS_PER_RETRY: usize = 100;
const BUDGET_MIN: usize = 5;

pub(crate) struct Report {
    began: Instant,
    passed: usize,
    failed: Vec<Ended>,
    /// The names of the skipped tests, grouped by the reason for skipping.
    skipped: BTreeMap<String, BTreeSet<String>>,
    /// The tests that needed another try, whatever their outcome, with the reason for each further try.
    repeated: BTreeMap<String, Vec<String>>,
    /// The wall-clock time and the CPU time of the tests of each binary.
    times: BTreeMap<String, [Duration; 2]>,
}

impl Report {
    pub(crate) fn new() -> Report {
        let (failed, skipped, repeated, times) = Default::default();
        Report { began: Instant::now(), passed: 0, failed, skipped, repeated, times }
    }

    pub(crate) fn is_success(&self) -> bool {
        self.failed.is_empty() && self.retries() <= self.budget()
    }

    fn retries(&self) -> usize {
        self.repeated.values().map(Vec::len).sum()
    }

    /// The most further tries of all tests together. More of them would hide a fault that has become unreliable.
    fn budget(&self) -> usize {
        BUDGET_MIN.max(self.passed / TESTS_PER_RETRY)
    }

    pub(crate) fn add(&mut self, ended: Ended) {
        let binary = ended.name.split(' ').next().unwrap_or_default();
        let [wall, cpu] = self.times.entry(binary.to_owned()).or_default();
        (*wall, *cpu) = (*wall + ended.wall, *cpu + ended.cpu);
        for why in retries_in(&ended.output) {
            self.repeated.entry(ended.name.clone()).or_default().push(why.to_owned());
        }
        let show = |word: &str| {
            println!(
                "{word:<7} {:>5.1} s {:>5.1} CPU s  {}",
                ended.wall.as_secs_f64(),
                ended.cpu.as_secs_f64(),
                ended.name
            );
        };
        // The result lines of Rust's test harness: one per doc test, and one for a test that is marked as ignored.
        let results =
            ended.output.lines().filter_map(|line| line.strip_prefix("test ")?.rsplit_once(" ... "));
        let mut reasons: BTreeSet<&str> = reasons_in(&ended.output).collect();
        if ended.name == DOC_TESTS {
            self.passed += results.clone().filter(|(_, result)| *result == "ok").count();
            for (name, _) in results.filter(|(_, result)| result.starts_with("ignored")) {
                self.skip("marked as ignored", name);
            }
        } else if results.into_iter().any(|(_, result)| result.starts_with("ignored")) {
            reasons.insert("marked as ignored");
        }
        // A test that calls `exit(0)` has not reached its last assertion, so it counts as failed.
        let has_begun = ended.output.lines().any(|line| line == "running 1 test");
        if !ended.status.success() || has_begun && !ended.output.contains("test result: ok") {
            show("FAILED");
            // Print the reason immediately, in case the run is interrupted before its summary.
            let mark = if ended.output.contains("panicked at") { "panicked at" } else { " ... FAILED" };
            let panic = ended.output.lines().skip_while(|line| !line.contains(mark));
            panic.take(PANIC_LINES).for_each(print_cut);
            self.failed.push(ended);
        } else if !reasons.is_empty() {
            self.skip(&Vec::from_iter(reasons).join("; "), &ended.name);
        } else {
            self.passed += usize::from(ended.name != DOC_TESTS);
            if ended.wall >= SLOW {
                show("passed");
            }
        }
    }

    fn skip(&mut self, reason: &str, name: &str) {
        self.skipped.entry(reason.to_owned()).or_default().insert(name.to_owned());
    }

    pub(crate) fn print(&self) {
        println!("\n== time of the tests, by binary");
        for (binary, [wall, cpu]) in &self.times {
            println!("{:>7.1} s {:>6.1} CPU s  {binary}", wall.as_secs_f64(), cpu.as_secs_f64());
        }
        for ended in &self.failed {
            println!("\n== output of {} ({})", ended.name, ended.status);
            let lines: Vec<&str> = ended.output.lines().collect();
            let (earlier, last) = lines.split_at(lines.len().saturating_sub(LINES_SHOWN));
            let panics = earlier.windows(2).filter(|pair| pair[0].contains("panicked at")).flatten();
            panics.chain(last).copied().for_each(print_cut);
        }
        if !self.skipped.is_empty() {
            println!("\n== skipped tests");
        }
        for (reason, names) in &self.skipped {
            println!("{reason}");
            names.iter().for_each(|name| println!("    {name}"));
        }
        if !self.repeated.is_empty() {
            println!("\n== tests that needed another try");
        }
        for (name, reasons) in &self.repeated {
            println!("{name}");
            for why in reasons {
                println!("    {why}");
            }
        }
        if self.retries() > self.budget() {
            println!("FAILED: {} further tries exceed the budget of {}", self.retries(), self.budget());
        }
        if !self.failed.is_empty() {
            println!("\n== failed tests");
        }
        self.failed.iter().for_each(|ended| println!("    {}", ended.name));
        let skipped: usize = self.skipped.values().map(BTreeSet::len).sum();
        let (passed, failed, seconds) = (self.passed, self.failed.len(), self.began.elapsed().as_secs());
        let repeated = self.repeated.len();
        println!(
            "\n{passed} passed, {failed} failed, {skipped} skipped in {seconds} s; {repeated} needed another try"
        );
    }
}

fn print_cut(line: &str) {
    println!("{}", String::from_iter(line.chars().take(LINE_LENGTH)));
}
