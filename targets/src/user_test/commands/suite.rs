//! A load that is an existing test suite. Its tests may fail during faults, but those that passed before the faults
//! must pass again after them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;
use squall_history::parallel::Locked as _;
use squall_history::text::{count, one_line};
use squall_history::{Evaluation, Rule, RuleKind, Subject, Truth};
use squall_workloads::Completion;
use tokio::time::sleep;

use super::{Session, State};
use crate::step::{Job, Outcome, Step};
use crate::user_test::host::Task;
use crate::user_test::polled::{Polled, Timing};

/// The time limit of a suite without `timeout`.
const TIMEOUT: Duration = Duration::from_secs(600);

/// The length at which the message of a failed test is cut.
const MESSAGE_CHARS: usize = 300;

/// The result of each test that was not skipped. The command as a whole is one more, with an empty name.
type Tests = BTreeMap<String, Result<(), String>>;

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
    /// Runs each suite without faults, and returns the rules that their tests pass again.
    ///
    /// # Errors
    /// No test of a suite passes.
    pub async fn rules_of_suites(&self) -> Result<Vec<Polled>> {
        let (mut rules, mut seen) = (Vec::new(), BTreeSet::new());
        for command in self.0.commands.iter().filter(|it| it.is_suite && seen.insert(&it.task.name)) {
            let task = &command.task;
            let passing =
                self.0.passing_tests(task).await.with_context(|| format!("the suite {}", task.name))?;
            rules.push(self.rule(task.clone(), passing));
        }
        Ok(rules)
    }

    fn rule(&self, task: Task, passing: BTreeSet<String>) -> Polled {
        let rule = Rule::new(format!("the tests of {} pass again", task.name), RuleKind::Eventually);
        let (state, open) = (self.0.clone(), Arc::new(Mutex::new(passing)));
        state.sdk.ledger().record(Evaluation::new(rule.clone(), Truth::True));
        state.sdk.ledger().obligations().show(Subject::Command, &task.name);
        state.sdk.ledger().obligations().owe(Subject::Rule, &rule.name);
        Polled::new(rule.clone(), timing(&task.step), vec![Vec::new()], move |_, _| {
            let (state, task, rule, open) = (state.clone(), task.clone(), rule.clone(), open.clone());
            async move {
                let patience = state.progress().by_name[&task.name].patience_with_suite();
                let tests = state.run_suite(&task, patience).await?;
                evaluate(rule, &mut open.locked(), &tests)
            }
        })
    }
}

/// Removes the tests that have passed from the `open` ones. The rule holds once none is left.
fn evaluate(rule: Rule, open: &mut BTreeSet<String>, tests: &Tests) -> Result<Evaluation> {
    open.retain(|name| tests.get(name).is_none_or(Result::is_err));
    // The command as a whole sorts first, so this is a named test if there is one.
    let Some(example) = open.last() else { return Ok(Evaluation::new(rule, Truth::True)) };
    // A suite that fails while it collects its tests reports that under another name.
    let has_none = named(&*open).all(|name| !tests.contains_key(name)) && tests.values().all(Result::is_err);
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
    all.filter_map(|(name, result)| {
        let message = one_line(result.as_ref().err()?, MESSAGE_CHARS);
        Some((name, format!("{} fails: {message}", if name.is_empty() { "the command" } else { name })))
    })
}

impl State {
    /// The tests that pass twice. One that passes only on empty data would otherwise be blamed on the faults.
    async fn passing_tests(&self, task: &Task) -> Result<BTreeSet<String>> {
        let (began, limit) = (Instant::now(), timing(&task.step).timeout);
        let (first, mut tests) = (self.run_suite(task, limit).await?, self.run_suite(task, limit).await?);
        self.progress().by_name.entry(task.name.clone()).or_default().longest_success =
            Some(began.elapsed() / 2);
        // The name of a test may have a random parameter.
        for (_, result) in tests.iter_mut().filter(|(name, _)| !first.contains_key(*name)) {
            *result = Err("the first pass had no test of this name".to_owned());
        }
        tests.extend(first.into_iter().filter(|(_, result)| result.is_err()));
        let passing =
            BTreeSet::from_iter(tests.iter().filter(|(_, it)| it.is_ok()).map(|(name, _)| name.clone()));
        let example = failures(&tests).next().map(|(_, failure)| failure);
        ensure!(
            !passing.is_empty(),
            "no test passes twice without faults; {}",
            example.as_deref().unwrap_or("none ran")
        );
        if let Some(example) = example {
            let (name, all, judged) =
                (&task.name, count(named(tests.keys()).count(), "test"), named(&passing).count());
            let judged = format!("squall judges the {judged} that passed twice without faults");
            self.sdk.warn(format!("Of the {all} of {name}, {judged}; {example}"));
        }
        Ok(passing)
    }

    async fn run_suite(&self, task: &Task, limit: Duration) -> Result<Tests> {
        let (outcome, xml) = self.run_for_xml(task, sleep(limit)).await;
        let whole = match outcome? {
            Outcome::Succeeded(_) => Ok(()),
            Outcome::Failed(status, last) => Err(format!("{status}: {last}")),
            Outcome::Unexpected(answer) => Err(answer),
            Outcome::Unanswered(error) => return Err(error),
            Outcome::Stopped => bail!("it did not end within {} s", limit.as_secs()),
            Outcome::NodeIsDown | Outcome::KilledByFault => bail!("{} is down", task.node.name()),
        };
        let tests = xml.map(|xml| tests_in(&xml)).transpose().context("its XML")?;
        let has_none = tests.as_ref().is_some_and(Tests::is_empty);
        let whole = whole.and(if has_none { Err("it ran no test".to_owned()) } else { Ok(()) });
        Ok(tests.into_iter().flatten().chain([(String::new(), whole)]).collect())
    }

    /// Runs a suite once. Also returns the XML, if it has written any.
    pub(super) async fn run_for_xml(
        &self,
        task: &Task,
        stop: impl Future<Output = ()>,
    ) -> (Result<Outcome>, Option<String>) {
        // The copies of a load run at the same time.
        let (mut file, pass) = (PathBuf::new(), self.passes.fetch_add(1, Ordering::Relaxed));
        let name_file = |job: &mut Job, folder: &Path| {
            file = folder.join(format!(".{}-{pass}.xml", task.name));
            let given =
                std::env::var("PYTEST_ADDOPTS").ok().filter(|_| task.process.is_none()).unwrap_or_default();
            // pytest expands the variable itself.
            let variables = [
                ("SQUALL_JUNIT", file.display().to_string()),
                ("PYTEST_ADDOPTS", given + " --junitxml=$SQUALL_JUNIT"),
            ];
            job.site.env.extend(variables.map(|(name, value)| (name.to_owned(), value)));
        };
        let outcome = task.run_with(&self.sdk, &self.logs, stop, name_file).await;
        (outcome, fs::read_to_string(&file).and_then(|xml| fs::remove_file(&file).map(|()| xml)).ok())
    }
}

/// The completion of a pass in which some test has passed. The others may fail, also without any fault.
pub(super) fn completion(mut value: Value, xml: &str) -> Option<Completion> {
    let tests = tests_in(xml).ok()?;
    let failed = failures(&tests).count();
    (value["passed"], value["failed"]) = ((tests.len() - failed).into(), failed.into());
    (failed < tests.len()).then(|| Completion { value: Some(value), ..Completion::ok() })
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
        if let Some(failure) = part("failure").or(part("error")) {
            tests.insert(
                name,
                Err(failure.attribute("message").or(failure.text()).unwrap_or_default().to_owned()),
            );
        } else if part("skipped").is_none() {
            tests.entry(name).or_insert(Ok(()));
        }
    }
    Ok(tests)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression: with one test that always fails, no operation was ok, and a longer run was unknown.
    #[test]
    fn a_pass_is_ok_if_any_test_passes() {
        let of = |other| {
            completion(Value::Null, &format!("<s><testcase name='a'><failure/></testcase>{other}</s>"))
        };
        assert_eq!(
            of("<testcase name='b'/>").unwrap().value,
            Some(serde_json::json!({ "passed": 1, "failed": 1 }))
        );
        assert!(of("").is_none());
    }

    #[test]
    fn a_command_that_has_succeeded_must_do_so_again_even_if_its_tests_pass() {
        let tests =
            Tests::from([(String::new(), Err("exit status: 1".to_owned())), ("a".to_owned(), Ok(()))]);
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
