//! `squall new regression`: turns a finding into a suite that needs nothing from the folder of results.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng as _;
use squall_base::shell::shell_quoted;
use squall_checkers::history::text::one_line;
use squall_checkers::history::{RuleKind, RuleTotals};
use squall_results::hunt::{Cause, Finding, Hunt, Status, Symptom, reports_successes};
use squall_results::{Run, RunData, Store};

use crate::chance::clean_runs_needed;
use crate::exit::{BadArgument, Exit};
use crate::hunt::{self, Candidate, EarlierLoad, Until};
use crate::spec::{Faults, TestSpec};
use crate::{Squall, run, suite};

/// The end of the names of the suites that pytest collects.
const SUFFIX: &str = ".squall.toml";

/// The most runs of a test.
const RUNS_MAX: usize = 20;

/// The runs that try the test of a violation on a warm stack. They run at the same time.
const TRIES: usize = 4;

/// The most words in the name of a file.
const WORDS_MAX: usize = 8;

/// `squall new regression`.
#[derive(Debug, Args)]
pub(crate) struct RegressionArgs {
    /// The id of a hunt's finding, or an invalid run. By default each new finding of the latest hunt.
    #[arg(value_name = "FINDING|RUN")]
    finding: Option<String>,
    /// Folder to write to.
    #[arg(long, value_name = "DIR", default_value = ".")]
    folder: PathBuf,
}

/// A violation to keep as a test.
struct Violation {
    run: Run,
    /// The broken rule, or the kind of anomaly.
    name: String,
    title: String,
    symptom: Symptom,
    /// The repetitions of the run that have shown it, and all of them.
    rate: (usize, usize),
}

pub(in crate::cli) fn write(squall: &Squall, args: &RegressionArgs, store: &Store) -> Result<Exit> {
    let violations = match args.finding.as_ref().map(|id| (hunt::finding(id, store), store.find(id))) {
        Some((Ok((hunt, finding)), _)) => vec![Violation::of_finding(&hunt, &finding)?],
        Some((_, Ok(run))) => vec![Violation::of_run(run)?],
        Some((Err(no_finding), Err(no_run))) => bail!(BadArgument(format!("{no_finding}, and {no_run}"))),
        None => {
            let none = || {
                BadArgument::of("the latest hunt has no new finding: give the id of one, or an invalid run")
            };
            let hunt = store.hunts(|_| true).next().ok_or_else(none)?;
            let new = Vec::from_iter(hunt.findings().into_iter().filter(|it| it.status == Status::New));
            ensure!(!new.is_empty(), none());
            new.iter().map(|finding| Violation::of_finding(&hunt, finding)).collect::<Result<_>>()?
        }
    };
    fs::create_dir_all(&args.folder)
        .map_err(|error| BadArgument(format!("{}: {error}", args.folder.display())))?;
    for mut violation in violations {
        let text = violation.suite(squall, &args.folder, store)?;
        let path = violation.path(&args.folder, &text);
        fs::write(&path, text).with_context(|| format!("writing {}", path.display()))?;
        let path = path.strip_prefix(".").unwrap_or(&path).to_string_lossy();
        println!("written  {path}\nnext     squall suite {}", shell_quoted(&path));
        if violation.rate.0 == 0 {
            eprintln!(
                "warning  no trial has repeated this violation: check that the test fails before you fix the bug"
            );
        }
    }
    Ok(Exit::Valid)
}

impl Violation {
    fn of_finding(hunt: &Hunt, finding: &Finding) -> Result<Violation> {
        let title = finding.title(hunt);
        let Some((run, cause)) =
            finding.example(hunt).and_then(|(run, cause)| Some((hunt.kept(run)?, cause)))
        else {
            bail!(BadArgument(format!("no run is left of the finding {title}: hunt again")));
        };
        Ok(Violation {
            run,
            symptom: Symptom::of(cause),
            name: finding.signature.rule().unwrap_or(&finding.signature.anomaly).to_owned(),
            rate: finding.inquiries(hunt).next().map(|it| (it.hits, it.runs)).unwrap_or_default(),
            title,
        })
    }

    fn of_run(run: Run) -> Result<Violation> {
        let data = run.load()?;
        let worst = data.verdict.as_ref().and_then(|it| it.all_anomalies().first().copied());
        let Some((worst, symptom)) = worst.zip(Cause::of_run(&data).first().map(Symptom::of)) else {
            bail!(BadArgument(format!("the run {} has no violation", run.id())));
        };
        let name = squall_results::broken_evaluation(&data.history, worst)
            .map_or(worst.kind.clone(), |it| it.rule.name);
        Ok(Violation { run, name, title: worst.sentence.to_string(), symptom, rate: (0, 0) })
    }

    /// The first name that no file with another text has.
    fn path(&self, folder: &Path, text: &str) -> PathBuf {
        let words = self.name.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
        let stem = Vec::from_iter(words.take(WORDS_MAX)).join("-").to_lowercase();
        let names = [stem.clone()].into_iter().chain((2..).map(|nth| format!("{stem}-{nth}")));
        let is_free = |path: &PathBuf| !path.exists() || fs::read_to_string(path).is_ok_and(|it| it == text);
        names.map(|name| folder.join(name + SUFFIX)).find(is_free).unwrap_or_default()
    }

    fn suite(&mut self, squall: &Squall, folder: &Path, store: &Store) -> Result<String> {
        let data = self.run.load_without_history()?;
        let spec = TestSpec::of_run(&data.config).filter(|spec| !matches!(spec.faults, Faults::Replay(_)));
        let spec = spec.ok_or_else(|| {
            BadArgument::of("a replay, a scenario or an imported history cannot become a test")
        })?;
        ensure!(
            !Path::new(&spec.target).starts_with(store.dir()),
            BadArgument::of("this run used a stored copy of its target file: name the original run")
        );
        let mut spec = TestSpec { keep_going: false, ..spec };
        // The test must outlive the addition of a service.
        if run::system(squall, &spec).is_ok_and(|it| it.environment.is_local() && it.target.nodes().is_some())
        {
            spec.environment.nodes = None;
        }
        let mut test = Candidate::with_schedule(spec, &data.config.schedule)?.requiring(&data.faults);
        if data.config.earlier_faults().is_some() {
            test = self.on_fresh_stack(&test, squall, store)?;
        }
        let (rule, runs) =
            (if self.is_owed_rule(&data) { self.name.as_str() } else { "" }, runs_for(self.rate));
        let body = suite::file::of_test(&self.name, rule, &test.spec, &test.schedule_text(), runs, folder)?;
        Ok(format!("{}\n# {}\n\n{body}", suite::file::REGRESSION, one_line(&self.title, 300)))
    }

    /// Whether the violation is that of a rule which also reports when it holds.
    fn is_owed_rule(&self, data: &RunData) -> bool {
        let mut rules = data.verdict.iter().flat_map(RuleTotals::in_verdict);
        reports_successes(&self.name)
            && rules.any(|it| it.rule.name == self.name && it.rule.kind != RuleKind::Never)
    }

    /// A test that shows the violation of a run which took over a stack, and so may need the data of earlier runs. It
    /// begins with as many actions as those had. Measures its rate.
    fn on_fresh_stack(&mut self, test: &Candidate, squall: &Squall, store: &Store) -> Result<Candidate> {
        let (earlier, id) = (EarlierLoad::of(&self.run, &test.spec)?, self.run.id());
        let test = test.with_lead_in(earlier.length);
        eprintln!(
            "trying   {id} took over a stack, so its test is tried on fresh ones, with {} more actions",
            earlier.actions
        );
        let spec = test.written_to(&self.run.schedule_path())?;
        let until = Until {
            hits: TRIES,
            runs: TRIES,
            deadline: None,
            jobs: TRIES,
            first_seed: spec.seed,
            from: None,
        };
        let rng = &mut ChaCha8Rng::seed_from_u64(crate::seed::fresh());
        let sought = (Some(&self.symptom), None);
        let series = crate::cli::runtime()?.block_on(hunt::series(
            &spec,
            sought,
            until,
            rng,
            squall,
            store,
            |_| {},
        ))?;
        ensure!(
            !series.hits.is_empty(),
            BadArgument(format!(
                "no fresh stack has shown the violation of {id}, so its test would pass with the bug present: hunt \
                 again with more --trials, or write a test with the faults of the earlier runs too"
            ))
        );
        self.rate = (series.hits.len(), series.runs);
        Ok(test)
    }
}

/// The number of runs of a test whose bug has shown in this many of its trials.
fn runs_for((hits, runs): (usize, usize)) -> u32 {
    // The run that found the bug was selected for its hit, so it counts only if there are no trials.
    let needed = if runs == 0 { clean_runs_needed(1, 1) } else { clean_runs_needed(hits, runs) };
    needed.min(RUNS_MAX) as u32
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_rarer_bug_gets_more_runs() {
        assert_eq!([(3, 3), (1, 1), (0, 0), (3, 12), (0, 16)].map(super::runs_for), [3, 5, 5, 13, 20]);
    }
}
