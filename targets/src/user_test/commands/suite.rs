//! A load that is an existing test suite. Its tests may fail with their requests during faults, but those that passed
//! before the faults must pass again after them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;
use squall_history::parallel::Locked as _;
use squall_history::text::{count, one_line};
use squall_history::{Evaluation, Rule, RuleKind, Subject, Truth};
use squall_workloads::Completion;
use tokio::time::sleep;

use super::assertions::{Assertions, Failure, Pass, Requests, Test, Tests, Unexplained};
use super::{Role, Session, State};
use crate::cluster::{Cluster, TestCalls};
use crate::step::{Job, Outcome, Step};
use crate::user_test::host::Task;
use crate::user_test::polled::{Polled, Timing};

/// The time limit of a suite without `timeout`.
const TIMEOUT: Duration = Duration::from_secs(600);

/// The length at which the message of a failed test is cut.
const MESSAGE_CHARS: usize = 300;

/// After the faults, a suite is as reliable as before once it has this many good passes in a row, unless this many bad
/// ones come first.
const GOOD_PASSES: u32 = 4;
const BAD_PASSES: u32 = 3;

/// A suite whose tests have not failed since the faults gets only this long for those passes.
const CONFIRMING_MAX: Duration = Duration::from_secs(2);

/// The times of a suite's rule.
pub(in crate::user_test) fn timing(step: &Step) -> Timing {
    Timing {
        every: Duration::MAX,
        within: step.within,
        timeout: step.timeout.unwrap_or(TIMEOUT),
        during_faults: false,
    }
}

impl Session {
    /// Runs each suite without faults, and returns the rules that their tests pass again. The commands
    /// `are_workload` unless they run beside another one.
    ///
    /// # Errors
    /// No test of a suite passes.
    pub async fn rules_of_suites(&self, cluster: &Cluster, are_workload: bool) -> Result<Vec<Polled>> {
        if are_workload && self.is_one_suite() {
            self.0.progress().suite_calls = cluster.local().and_then(|local| local.suite_calls()).cloned();
        }
        let (mut rules, mut seen) = (Vec::new(), BTreeSet::new());
        for command in self.0.commands.iter().filter(|it| it.is_suite && seen.insert(&it.task.name)) {
            let task = &command.task;
            let passing =
                self.0.passing_tests(task).await.with_context(|| format!("the suite {}", task.name))?;
            rules.push(self.rule(task.clone(), passing));
        }
        Ok(rules)
    }

    /// Whether all commands are one copy of one suite, which runs on the controller.
    fn is_one_suite(&self) -> bool {
        let Some(first) = self.0.commands.first() else { return false };
        let is_single = first.is_suite && first.role == Role::Load(1) && first.task.process.is_none();
        is_single && self.0.commands.iter().all(|command| command.task.name == first.task.name)
    }

    fn rule(&self, task: Task, passing: BTreeSet<String>) -> Polled {
        let rule = Rule::new(format!("the tests of {} pass again", task.name), RuleKind::Eventually);
        let (state, open) = (self.0.clone(), Arc::new(Mutex::new(passing.clone())));
        let (judged, has_failed) = (Arc::new(passing), Arc::new(AtomicBool::new(false)));
        state.sdk.ledger().record(Evaluation::new(rule.clone(), Truth::True));
        state.sdk.ledger().obligations().show(Subject::Command, &task.name);
        state.sdk.ledger().obligations().owe(Subject::Rule, &rule.name);
        Polled::new(rule.clone(), timing(&task.step), vec![Vec::new()], move |_, _| {
            let (state, task, rule, open) = (state.clone(), task.clone(), rule.clone(), open.clone());
            let (judged, has_failed) = (judged.clone(), has_failed.clone());
            async move {
                let patience = state.progress().by_name[&task.name].patience_with_suite();
                let pass = state.run_suite(&task, patience).await?;
                let evaluation = evaluate(rule, &mut open.locked(), &pass.tests)?;
                if evaluation.result == Truth::True {
                    state.confirm(&task, &judged, has_failed.load(Ordering::Relaxed)).await;
                } else {
                    has_failed.store(true, Ordering::Relaxed);
                }
                Ok(evaluation)
            }
        })
    }
}

/// Removes the tests that have passed from the `open` ones. The rule holds once none is left.
fn evaluate(rule: Rule, open: &mut BTreeSet<String>, tests: &Tests) -> Result<Evaluation> {
    open.retain(|name| tests.get(name).is_none_or(|test| test.failure.is_some()));
    // The command as a whole sorts first, so this is a named test if there is one.
    let Some(example) = open.last() else { return Ok(Evaluation::new(rule, Truth::True)) };
    // A suite that fails while it collects its tests reports that under another name.
    let has_none =
        named(&*open).all(|name| !tests.contains_key(name)) && failures(tests).count() == tests.len();
    let (name, failure) = failures(tests)
        .find(|(name, _)| has_none || open.contains(*name))
        .with_context(|| format!("{example} did not run"))?;
    let all = named(&*open).count();
    let more = if all > 1 { format!(" ({all} tests in all)") } else { String::new() };
    let mut evaluation = Evaluation::new(rule, Truth::False);
    (evaluation.assertion, evaluation.details) = (name.clone(), format!("{failure}{more}").into());
    Ok(evaluation)
}

/// The tests besides the command as a whole.
fn named<'a>(names: impl IntoIterator<Item = &'a String>) -> impl Iterator<Item = &'a String> {
    names.into_iter().filter(|name| !name.is_empty())
}

/// The failed tests, each with a clause about it. The command as a whole comes last.
fn failures(tests: &Tests) -> impl Iterator<Item = (&String, String)> {
    let all = tests.iter().filter(|(name, _)| !name.is_empty()).chain(tests.get_key_value(""));
    all.filter_map(|(name, test)| Some((name, clause(name, &test.failure.as_ref()?.message))))
}

fn clause(test: &str, message: &str) -> String {
    let subject = if test.is_empty() { "the command" } else { test };
    format!("{subject} fails: {}", one_line(message, MESSAGE_CHARS))
}

/// The rule that the tests of a suite break by an assertion that no fault explains.
fn rule_of_assertions(suite: &str) -> Rule {
    Rule::new(format!("the tests of {suite} pass if their requests succeed"), RuleKind::Always)
}

impl State {
    /// The tests that pass twice. One that passes only on empty data would otherwise be blamed on the faults.
    async fn passing_tests(&self, task: &Task) -> Result<BTreeSet<String>> {
        let (began, limit) = (Instant::now(), timing(&task.step).timeout);
        let (first, mut second) = (self.run_suite(task, limit).await?, self.run_suite(task, limit).await?);
        self.progress().by_name.entry(task.name.clone()).or_default().longest_success =
            Some(began.elapsed() / 2);
        let tests = &mut second.tests;
        // The name of a test may have a random parameter.
        let renamed = Vec::from_iter(tests.keys().filter(|name| !first.tests.contains_key(*name)).cloned());
        tests.retain(|name, _| first.tests.contains_key(name));
        tests.extend(first.tests.into_iter().filter(|(_, test)| test.failure.is_some()));
        let passing = tests.iter().filter(|(_, test)| test.failure.is_none()).map(|(name, _)| name.clone());
        let passing = BTreeSet::from_iter(passing);
        ensure!(
            !passing.is_empty(),
            "no test passes twice without faults; {}",
            failures(tests).next().map_or("none ran".to_owned(), |(_, failure)| failure)
        );
        self.doubt_unjudged(&task.name, tests, &renamed);
        self.progress().assertions.insert(task.name.clone(), Assertions::new(second));
        self.sdk.ledger().record(Evaluation::new(rule_of_assertions(&task.name), Truth::True));
        Ok(passing)
    }

    /// Each of the `judged` tests has passed again, but one that mostly fails does so too. So this repeats the suite,
    /// and raises a doubt if they keep failing.
    async fn confirm(&self, task: &Task, judged: &BTreeSet<String>, has_failed: bool) {
        let (usual, patience) = {
            let results = &self.progress().by_name[&task.name];
            (results.longest_success.unwrap_or_default(), results.patience_with_suite())
        };
        let (began, mut good, mut bad) = (Instant::now(), 1, 0);
        while good < GOOD_PASSES && (has_failed || bad > 0 || began.elapsed() + usual < CONFIRMING_MAX) {
            let failure = match self.run_suite(task, patience).await {
                Ok(pass) => {
                    failures(&pass.tests).find(|(name, _)| judged.contains(*name)).map(|(_, clause)| clause)
                }
                Err(error) => Some(format!("{error:#}")),
            };
            let Some(failure) = failure else {
                good += 1;
                continue;
            };
            good = 0;
            bad += 1;
            if bad == BAD_PASSES {
                let sentence =
                    format!("the tests of {} pass only now and then since the faults: {failure}", task.name);
                return self.sdk.ledger().obligations().lack(Subject::Recovery, &task.name, &sentence);
            }
        }
    }

    /// Raises a doubt about each test that has failed without faults, and one about all that have no lasting name.
    fn doubt_unjudged(&self, suite: &str, tests: &Tests, renamed: &[String]) {
        let has_failed_test = failures(tests).any(|(name, _)| !name.is_empty());
        for (name, failure) in failures(tests).filter(|(name, _)| !name.is_empty() || !has_failed_test) {
            let sentence = format!(
                "a test of {suite} is not judged, because it does not pass twice without faults; make it repeatable, \
                 or skip it: {failure}"
            );
            self.doubt(suite, name, &sentence);
        }
        if let Some(example) = renamed.first() {
            let tests = count(renamed.len(), "test");
            let sentence = format!(
                "{tests} of {suite} ran in only one of two passes, such as {example}: give them fixed names"
            );
            self.doubt(suite, "", &sentence);
        }
    }

    /// Raises the doubt `tests:SUITE:TEST`, or `tests:SUITE` for the command as a whole.
    fn doubt(&self, suite: &str, test: &str, sentence: &str) {
        let which = if test.is_empty() { suite.to_owned() } else { format!("{suite}:{test}") };
        self.sdk.ledger().obligations().lack(Subject::Tests, &which, sentence);
    }

    async fn run_suite(&self, task: &Task, limit: Duration) -> Result<Pass> {
        let (outcome, pass) = self.run_pass(task, sleep(limit)).await;
        match outcome? {
            Outcome::Succeeded(_) | Outcome::Failed(..) | Outcome::Unexpected(_) => pass,
            Outcome::Unanswered(error) => Err(error),
            Outcome::Stopped => bail!("it did not end within {} s", limit.as_secs()),
            Outcome::NodeIsDown | Outcome::KilledByFault => bail!("{} is down", task.node.name()),
        }
    }

    /// Runs a suite once while faults may act, and judges its failed assertions.
    pub(super) async fn run_as_load(
        &self,
        task: &Task,
        stop: impl Future<Output = ()>,
    ) -> (Result<Outcome>, Option<Pass>) {
        let (outcome, pass) = self.run_pass(task, stop).await;
        let pass = pass.ok();
        let has_ended = matches!(outcome, Ok(Outcome::Succeeded(_) | Outcome::Failed(..)));
        if let Some(assertions) = self.progress().assertions.get_mut(&task.name) {
            match &pass {
                Some(pass) if has_ended => self.report(&task.name, assertions.judge(pass)),
                _ => assertions.note_unfinished(),
            }
        }
        (outcome, pass)
    }

    fn report(&self, suite: &str, failed: Vec<Unexplained<'_>>) {
        if failed.is_empty() {
            self.sdk.ledger().record(Evaluation::new(rule_of_assertions(suite), Truth::True));
        }
        for Unexplained { test, message, doubt } in failed {
            let failure = clause(test, message);
            if let Some(doubt) = doubt {
                self.doubt(
                    suite,
                    test,
                    &format!("an assertion of {suite} may have found a bug; {doubt}; {failure}"),
                );
            } else {
                let mut evaluation = Evaluation::new(rule_of_assertions(suite), Truth::False);
                (evaluation.assertion, evaluation.details) = (test.to_owned(), failure.into());
                self.sdk.ledger().record(evaluation);
            }
        }
    }

    /// Runs a suite once.
    async fn run_pass(&self, task: &Task, stop: impl Future<Output = ()>) -> (Result<Outcome>, Result<Pass>) {
        // The copies of a load run at the same time.
        let (mut file, pass) = (PathBuf::new(), self.passes.fetch_add(1, Ordering::Relaxed));
        let watcher = self.progress().suite_calls.clone();
        let prepare = |job: &mut Job, folder: &Path| {
            file = folder.join(format!(".{}-{pass}.xml", task.name));
            let given =
                std::env::var("PYTEST_ADDOPTS").ok().filter(|_| task.process.is_none()).unwrap_or_default();
            // pytest expands the variable itself.
            let variables = [
                ("SQUALL_JUNIT", file.display().to_string()),
                ("PYTEST_ADDOPTS", given + " --junitxml=$SQUALL_JUNIT"),
            ];
            job.site.env.extend(variables.map(|(name, value)| (name.to_owned(), value)));
            job.site.test_calls = watcher.clone().or(job.site.test_calls.take());
        };
        let (began, before) = (Instant::now(), watcher.as_ref().map_or(0, TestCalls::connections));
        let outcome = task.run_with(&self.sdk, &self.logs, stop, prepare).await;
        let whole = Test { failure: outcome.as_ref().ok().and_then(failure_of), took: began.elapsed() };
        let requests =
            watcher.and_then(|it| Requests::of(&it.calls_after(before), it.connections() - before));
        let xml = fs::read_to_string(&file).and_then(|xml| fs::remove_file(&file).map(|()| xml)).ok();
        (outcome, all_tests(whole, xml).map(|tests| Pass { tests, requests }))
    }
}

/// The failure of a command that has ended by itself.
fn failure_of(outcome: &Outcome) -> Option<Failure> {
    match outcome {
        Outcome::Failed(status, last) => Some(Failure::of_class("", format!("{status}: {last}"))),
        Outcome::Unexpected(answer) => Some(Failure::error(answer)),
        _ => None,
    }
}

/// The tests in the XML, if the command has written any, and the command as a `whole`.
fn all_tests(mut whole: Test, xml: Option<String>) -> Result<Tests> {
    let mut tests = Tests::new();
    if let Some(xml) = xml {
        tests = tests_in(&xml).context("its XML")?;
        if tests.is_empty() {
            whole.failure.get_or_insert(Failure::error("it ran no test"));
        }
    }
    tests.insert(String::new(), whole);
    Ok(tests)
}

/// The completion of a pass in which some test has passed. The others may fail, also without any fault.
pub(super) fn completion(mut value: Value, tests: &Tests) -> Option<Completion> {
    let failed = named(failures(tests).map(|(name, _)| name)).count();
    let passed = named(tests.keys()).count() - failed;
    (value["passed"], value["failed"]) = (passed.into(), failed.into());
    (passed > 0).then(|| Completion { value: Some(value), ..Completion::ok() })
}

/// Reads JUnit's XML. A name may occur twice, as when a test passes and its clean-up fails.
fn tests_in(xml: &str) -> Result<Tests> {
    let mut tests = Tests::new();
    for case in roxmltree::Document::parse(xml)?.descendants().filter(|it| it.has_tag_name("testcase")) {
        let part = |tag| case.children().find(|it| it.has_tag_name(tag));
        let words = ["classname", "name"]
            .into_iter()
            .filter_map(|key| case.attribute(key))
            .filter(|it| !it.is_empty());
        let name = Vec::from_iter(words).join(".");
        let seconds = case.attribute("time").and_then(|time| time.parse().ok()).unwrap_or_default();
        let took = Duration::try_from_secs_f64(seconds).unwrap_or_default();
        if let Some(element) = part("failure").or(part("error")) {
            tests.insert(name, Test { failure: Some(failure_in(element)), took });
        } else if part("skipped").is_none() {
            tests.entry(name).or_insert(Test { failure: None, took });
        }
    }
    Ok(tests)
}

fn failure_in(element: roxmltree::Node<'_, '_>) -> Failure {
    // The reporters for Go have this message for every failure.
    let message = element.attribute("message").filter(|message| *message != "Failed");
    let message = message.or(element.text()).unwrap_or_default().to_owned();
    match element.has_tag_name("failure") {
        true => Failure::of_class(element.attribute("type").unwrap_or_default(), message),
        false => Failure::error(message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression: with one test that always fails, no operation was ok, and a longer run was unknown.
    #[test]
    fn a_pass_is_ok_if_any_test_passes() {
        let of = |other| {
            let xml = format!("<s><testcase name='a'><failure/></testcase>{other}</s>");
            completion(Value::Null, &tests_in(&xml).unwrap())
        };
        assert_eq!(
            of("<testcase name='b'/>").unwrap().value,
            Some(serde_json::json!({ "passed": 1, "failed": 1 }))
        );
        assert!(of("").is_none());
    }

    #[test]
    fn a_command_that_has_succeeded_must_do_so_again_even_if_its_tests_pass() {
        let whole = Test { failure: Some(Failure::error("exit status: 1")), ..Test::default() };
        let tests = all_tests(whole, Some("<testcase name='a'/>".to_owned())).unwrap();
        let result =
            evaluate(Rule::new("", RuleKind::Eventually), &mut tests.keys().cloned().collect(), &tests);
        assert_eq!(result.unwrap().details, "the command fails: exit status: 1");
    }

    #[test]
    fn each_test_must_pass_once_but_not_all_at_the_same_time() {
        let mut open = BTreeSet::from(["a", "b"].map(str::to_owned));
        let mut after = |a: &str, b: &str| {
            let xml = format!(
                "<testsuite><testcase name='a'>{a}</testcase><testcase name='b'>{b}</testcase>\
                 <testcase name='always-broken'><failure/></testcase><testcase name='c'/></testsuite>"
            );
            let result = evaluate(Rule::new("", RuleKind::Eventually), &mut open, &tests_in(&xml).unwrap());
            result.map_or_else(|error| error.to_string(), |it| format!("{:?} {}", it.result, it.details))
        };
        assert_eq!(after("<error>down</error>", "<failure/>"), "False \"a fails: down (2 tests in all)\"");
        assert_eq!(after("", "<failure message='409'/>"), "False \"b fails: 409\"");
        assert_eq!(after("", "<skipped/>"), "b did not run");
        assert_eq!(after("<failure/>", ""), "True null");
    }
}
