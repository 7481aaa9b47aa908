//! Records the runs of a hunt as they end.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use squall_base::shell::shell_quoted;
use squall_checkers::history::Subject;
use squall_checkers::{Doubt, Valid};
use squall_nemeses::maintenance_errors;
use squall_results::hunt::{
    Cause, Finding, Header, HuntRun, HuntWriter, Injected, Outcome, Setup, State, Status,
};
use squall_results::{Run, RunData, Store};

use super::behaviour::Behaviour;
use crate::TestSpec;
use crate::runner::{ChildRun, RunError};

/// A hunt under way.
pub(crate) struct Tally {
    pub(crate) stored: HuntWriter,
    /// The behaviour seen in the nodes' logs.
    pub(crate) behaviour: Behaviour,
    /// The time from the start of the hunt at which new behaviour was last seen.
    pub(crate) news: Duration,
    /// The progress of the sweep, in words.
    pub(super) sweep: Option<String>,
    /// The expected time from the start of the hunt until it can conclude, once that is known.
    pub(super) estimate: Option<Duration>,
    /// For each run that was stopped, what it was waiting for if its clients had not begun.
    stopped: Vec<Option<String>>,
    /// The tests of the invalid runs that are kept, by id. Unlike the stored flags, they include secrets.
    pub(super) specs: BTreeMap<String, TestSpec>,
}

impl Tally {
    /// Stores a new hunt.
    pub(crate) fn begin(store: &Store, header: Header) -> Result<Tally> {
        HuntWriter::create(store, header).map(Tally::of)
    }

    /// Continues the last hunt with the command and the shard of `header`, and with its seed if that was given. `None`
    /// if there is no such hunt, if it belongs to another job, or if it has finished: after `max`, with enough runs if
    /// there is no `max`, or with a failure that it would only report again. A hunt that did not finish has not
    /// reported its findings, however long it ran.
    pub(crate) fn resume(
        store: &Store,
        header: &Header,
        has_seed: bool,
        max: Option<Duration>,
        keep_going: bool,
    ) -> Result<Option<Tally>> {
        let part = |header: &Header| header.shard.as_ref().map(ToString::to_string);
        let is_same = |other: &Header| {
            (&other.command, part(other)) == (&header.command, part(header))
                && other.merged.is_empty()
                && (!has_seed || other.seed == header.seed)
        };
        // Another job may have begun the same hunt in this store since.
        let is_own = |other: &Header| is_same(other) && (header.job.is_none() || other.job == header.job);
        let Some(mut hunt) = store.hunts(is_own).next() else { return Ok(None) };
        let Header { known, shard, keep_per_finding, fail_on_gaps, accepted, .. } = header.clone();
        hunt.header.known = known;
        let has_failed = hunt.runs_with(Outcome::Error).next().is_some()
            || (!keep_going && hunt.findings().iter().any(|finding| finding.status == Status::New));
        let is_over = match max {
            Some(max) => hunt.header.elapsed_s >= max.as_secs_f64(),
            None => hunt.assessment(&[]).runs_left() == 0,
        };
        if hunt.header.state == State::Finished && (has_failed || is_over) {
            return Ok(None);
        }
        let mut hunt = hunt.reread()?;
        let (resumed, state) = (hunt.header.resumed + 1, State::Running);
        hunt.header =
            Header { shard, keep_per_finding, fail_on_gaps, accepted, resumed, state, ..hunt.header };
        Ok(Some(Tally::of(HuntWriter::open(hunt)?)))
    }

    fn of(stored: HuntWriter) -> Tally {
        let last =
            stored.hunt.runs.iter().rfind(|run| run.behaviour.as_ref().is_some_and(|new| !new.is_empty()));
        let news_s = last.map_or(stored.hunt.header.elapsed_s, |run| run.after_s);
        let news = Duration::try_from_secs_f64(news_s).unwrap_or_default();
        Tally {
            behaviour: Behaviour::of(&stored.hunt.runs),
            stored,
            news,
            sweep: None,
            estimate: None,
            stopped: Vec::new(),
            specs: BTreeMap::new(),
        }
    }

    /// The findings that a run of this hunt has shown.
    pub(super) fn seen(&self) -> impl Iterator<Item = &Finding> {
        self.stored.findings.iter().filter(|finding| finding.status.is_seen())
    }

    /// The deterministic runs that stand for the new findings, each with its test.
    pub(crate) fn deterministic_examples(&self) -> impl Iterator<Item = (Run, TestSpec)> {
        let (hunt, new) = (&self.stored.hunt, self.seen().filter(|it| it.status == Status::New));
        let examples =
            BTreeMap::from_iter(new.filter_map(|it| it.example(hunt)).map(|(run, _)| (&run.id, run)));
        let kept =
            examples.into_iter().filter_map(|(id, run)| hunt.kept(run).zip(self.specs.get(id).cloned()));
        kept.filter(|(_, spec)| spec.deterministic)
    }

    /// Records an invalid run that ended after its hunt was killed, or too shortly before.
    pub(super) fn adopt(&mut self, run: &Run, trial: bool, strategy: String) -> Result<()> {
        let data = run.load().or_else(|_| run.load_without_history())?;
        let totals = run.totals().unwrap_or_default();
        if let Some(verdict) = &data.verdict {
            self.stored.hunt.header.count_rules(verdict, trial);
        }
        self.stored.add([HuntRun {
            id: run.id().to_owned(),
            outcome: Outcome::Invalid,
            trial,
            strategy,
            workload: data.config.workload.clone(),
            after_s: self.stored.hunt.header.elapsed_s,
            duration_s: (totals.duration_ns / 1_000_000) as f64 / 1e3,
            ops: totals.ops,
            faults: totals.faults_confirmed,
            again: data.config.again(),
            setup: Some(Setup::of(&data.config)),
            causes: Cause::of_run(&data),
            maintenance: maintenance_errors(&data.faults),
            ..HuntRun::default()
        }])?;
        self.stored.save()
    }

    /// Adds a warning with the reason if the time ran out before the clients of any run had begun.
    pub(super) fn warn_if_nothing_began(&mut self) {
        let hunt = &mut self.stored.hunt;
        if hunt.runs.is_empty()
            && self.stopped.iter().all(Option::is_some)
            && let Some(Some(why)) = self.stopped.first()
        {
            let advice = "check the target with `squall test`, or give the hunt more time with --for";
            hunt.header.warnings.push(format!("no run began: {why}; {advice}"));
        }
    }

    /// Stores the [`record`] of a run. Removes the folder of a valid or unknown run, unless `keep` is set or the run
    /// is the first with one of its doubts.
    pub(super) fn add(&mut self, child: &ChildRun, record: HuntRun, keep: bool) -> Result<()> {
        if matches!(child.outcome, Err(RunError::Stopped)) {
            self.stored.hunt.header.stopped += 1;
            self.stopped.extend(child.run.as_ref().map(|_| child.not_begun.clone()));
            child.forget();
            return Ok(());
        }
        let behaviour = child.run.as_ref().and_then(|run| self.behaviour.add(run));
        if behaviour.as_ref().is_some_and(|new| !new.is_empty()) {
            self.news = Duration::from_secs_f64(record.after_s);
        }
        let record = HuntRun { behaviour, ..record };
        if matches!(record.outcome, Outcome::Valid | Outcome::Unknown)
            && !keep
            && !self.has_new_doubt(&record)
        {
            child.forget();
        } else if record.outcome == Outcome::Invalid {
            let hunt = &self.stored.hunt;
            for run in &hunt.runs {
                if self.specs.contains_key(&run.id) && hunt.kept(run).is_none() {
                    self.specs.remove(&run.id);
                }
            }
            self.specs.insert(record.id.clone(), child.spec.clone());
        }
        let header = &mut self.stored.hunt.header;
        // The violation may be a known one, which must not hide that the test failed too.
        if let Some(error) =
            child.test_error().filter(|_| record.outcome == Outcome::Invalid && header.warnings.is_empty())
        {
            header.warnings.push(format!("in the run {}, {error}", record.id));
        }
        let broke_new_rule =
            child.outcome.as_ref().is_ok_and(|outcome| header.count_rules(&outcome.verdict, record.trial));
        self.stored.add([record])?;
        // The table of a hunt that is killed must not say that a rule of one of its findings held.
        if broke_new_rule { self.stored.save() } else { Ok(()) }
    }

    fn has_new_doubt(&self, run: &HuntRun) -> bool {
        let earlier = || self.stored.hunt.searched().flat_map(|other| &other.doubts);
        !run.trial && run.doubts.iter().any(|doubt| earlier().all(|other| other.name != doubt.name))
    }
}

/// Separates the doubts of a run about evidence that another run may supply.
pub(super) fn separate_missed(run: &mut HuntRun, spec: &TestSpec, handlers: &[String]) {
    let is_stressed = run.faults > 0 || spec.rate == Some(0.0);
    let has_damage = run.injected.has_damage();
    let is_missed = |doubt: &mut Doubt| match doubt.name.subject {
        Subject::Fault | Subject::Action | Subject::Load | Subject::Command | Subject::Procedure => true,
        Subject::Outside => handlers.contains(&doubt.name.which),
        Subject::Errors => is_stressed,
        Subject::Rule | Subject::Recovery | Subject::Exit | Subject::Health => has_damage,
        _ => false,
    };
    run.missed = run.doubts.extract_if(.., is_missed).collect();
}

/// The record of a run that ended at time `after` in the hunt.
pub(super) fn record(child: &ChildRun, after: Duration) -> HuntRun {
    let judged = child.run.as_ref().filter(|_| child.outcome.is_ok());
    let journal = judged.and_then(|run| run.load_without_history().ok()).unwrap_or_default().faults;
    let run = HuntRun {
        id: child.run.iter().map(|run| run.id()).collect(),
        workload: child.spec.workload.clone().unwrap_or_default(),
        after_s: after.as_millis() as f64 / 1e3,
        duration_s: (child.totals.duration_ns / 1_000_000) as f64 / 1e3,
        cpu_s: child.cpu.map(|cpu| cpu.as_millis() as f64 / 1e3),
        ops: child.totals.ops,
        faults: child.totals.faults_confirmed,
        injected: Injected::of(&journal),
        maintenance: maintenance_errors(&journal),
        ..HuntRun::default()
    };
    let verdict = match &child.outcome {
        Ok(outcome) => &outcome.verdict,
        Err(why) => return HuntRun { again: command(&child.spec), reason: why.to_string(), ..run },
    };
    match verdict.valid {
        Valid::True => HuntRun { outcome: Outcome::Valid, ..run },
        // An action that is refused for good shows a bug of either the system or the test.
        Valid::Unknown if child.test_error().is_some() || verdict.lacks(Subject::Refusals) => HuntRun {
            outcome: Outcome::Error,
            again: child.again().to_owned(),
            reason: verdict.summary.to_string(),
            ..run
        },
        Valid::Unknown => {
            let (has_worked, doubts) = (child.has_worked(), verdict.open_doubts().cloned().collect());
            HuntRun {
                outcome: Outcome::Unknown,
                reason: verdict.summary.to_string(),
                has_worked,
                doubts,
                ..run
            }
        }
        Valid::False => {
            // If the run's files cannot be loaded, the cause is derived from the anomaly alone.
            let data = child.run.as_ref().and_then(|run| run.load().ok()).unwrap_or_default();
            let setup = Some(Setup::of(&data.config));
            let causes = Cause::of_run(&RunData { verdict: Some(verdict.clone()), ..data });
            HuntRun { outcome: Outcome::Invalid, again: child.again().to_owned(), setup, causes, ..run }
        }
    }
}

/// The shell command that runs a test, without its secrets.
fn command(spec: &TestSpec) -> String {
    let flags = spec.redacted(|_| false).flags();
    format!("squall test {}", flags.iter().map(|word| shell_quoted(word)).collect::<Vec<_>>().join(" "))
}

#[cfg(test)]
mod tests {
    use squall_results::hunt::{Known, Signature};

    use super::*;

    #[test]
    fn a_hunt_is_not_resumed_for_another_job_or_to_repeat_its_failure() {
        let signature = Signature { anomaly: "lost-write".into(), ..Signature::default() };
        let causes = vec![Cause { signature: signature.clone(), ..Cause::default() }];
        let of_job = |job: &str| Header { job: Some(job.to_owned()), ..Header::default() };
        let resumes = |outcome, state, header: Header| {
            let dir = tempfile::tempdir().unwrap();
            let store = Store::open(dir.path());
            let mut earlier = HuntWriter::create(&store, Header { state, ..of_job("1") }).unwrap();
            let causes = if outcome == Outcome::Invalid { causes.clone() } else { Vec::new() };
            earlier.add([HuntRun { outcome, causes, ..HuntRun::default() }]).unwrap();
            drop(earlier);
            // An error also counts as resumed: a process forked by another test may still hold the hunt's lock.
            !matches!(Tally::resume(&store, &header, false, Some(Duration::MAX), false), Ok(None))
        };
        assert!(resumes(Outcome::Valid, State::Running, of_job("1")));
        assert!(!resumes(Outcome::Valid, State::Running, of_job("2")));
        assert!(!resumes(Outcome::Error, State::Finished, of_job("1")));
        assert!(!resumes(Outcome::Invalid, State::Finished, of_job("1")));
        assert!(resumes(Outcome::Invalid, State::Running, of_job("1")), "the finding was never reported");
        let known = vec![Known::new("", signature, "reported")];
        assert!(resumes(Outcome::Invalid, State::Finished, Header { known, ..of_job("1") }));
    }

    /// Regression: a hunt that was killed after its time was up began anew, and never reported its findings.
    #[test]
    fn a_hunt_whose_time_is_up_is_resumed_unless_it_has_finished() {
        for (state, resumes) in [(State::Running, true), (State::Interrupted, true), (State::Finished, false)]
        {
            let dir = tempfile::tempdir().unwrap();
            let store = Store::open(dir.path());
            drop(HuntWriter::create(&store, Header { state, elapsed_s: 9.0, ..Header::default() }).unwrap());
            let resumed =
                Tally::resume(&store, &Header::default(), false, Some(Duration::from_secs(5)), true);
            assert_eq!(!matches!(resumed, Ok(None)), resumes, "{state:?}");
        }
    }
}
