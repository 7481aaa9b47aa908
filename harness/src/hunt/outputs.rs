//! The result of a hunt: the last lines, the JSON document, JUnit's XML, the job summary and the exit code.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::Result;
use serde_json::{Value, json};
use squall_base::shell::shell_quoted;
use squall_checkers::history::text::{count, markdown, printable, thousands};
use squall_checkers::history::{RuleTotals, Standing};
use squall_results::hunt::{Finding, Hunt, HuntRule, HuntRun, HuntWriter, Outcome, State, Status};
use squall_results::{Run, Store, TestRecord, one_line, standings};

use crate::exit::Exit;
use crate::output::{ci, summary};

/// The most runs without a verdict that are listed as text.
const ERRORS_MAX: usize = 10;

/// The most rules that are listed as text, and in Markdown.
const RULES_MAX: usize = 20;
const MARKDOWN_RULES_MAX: usize = 200;

/// Where the result of a hunt goes.
pub(crate) struct Outputs<'a> {
    pub(crate) store: &'a Store,
    /// The value of `--known`.
    pub(crate) known: Option<&'a Path>,
    pub(crate) junit: Option<&'a Path>,
    pub(crate) summary: Option<&'a Path>,
    pub(crate) json: bool,
}

impl Outputs<'_> {
    /// Prints and writes the result, and returns the exit code. `behaviour` counts the kinds of log lines.
    pub(crate) fn report(
        &self,
        stored: &HuntWriter,
        behaviour: Option<usize>,
        signalled: Option<Exit>,
    ) -> Result<Exit> {
        let HuntWriter { hunt, findings, .. } = stored;
        let exit = exit(hunt, findings, signalled);
        if self.json {
            println!("{:#}", document(hunt, findings, behaviour));
        } else {
            print!("{}", self.text(hunt, findings));
        }
        let (title, tests) = (format!("hunt in {}", hunt.header.target), tests(hunt, findings, signalled));
        for test in tests.iter().filter(|test| test.record.is_wrong() && ci::annotates()) {
            eprintln!("{}", ci::annotation(&title, test));
        }
        // An error in writing one file does not prevent writing the other.
        let junit = self.junit.map(|path| ci::write_junit(path, &title, &tests));
        let summary = self.summary.map(|path| ci::write_summary(path, &self.markdown(hunt, findings)));
        junit.into_iter().chain(summary).collect::<Result<()>>()?;
        Ok(exit)
    }

    /// A command that takes the id of a finding, and maybe a file of known findings.
    fn command(&self, words: &str, finding: &Finding, known: Option<&Path>) -> String {
        let flag = |name, path: &Path| format!(" --{name} {}", shell_quoted(&path.to_string_lossy()));
        let results = Some(self.store.dir()).filter(|dir| *dir != Path::new(summary::RESULTS));
        let flags =
            results.map(|dir| flag("results", dir)).into_iter().chain(known.map(|it| flag("known", it)));
        format!("squall {words} {}{}", finding.signature.id(), String::from_iter(flags))
    }

    /// The command that marks a finding as known.
    fn accept(&self, finding: &Finding) -> String {
        self.command("known add", finding, self.known) + " --reason '...'"
    }

    fn text(&self, hunt: &Hunt, findings: &[Finding]) -> String {
        let mut text = String::new();
        for finding in findings {
            let name = format!("{} [{}]", finding.title(hunt), finding.signature.id());
            let runs = finding.runs(hunt);
            let Some((example, cause)) = finding.example(hunt) else {
                let before = if finding.reason.is_some() { "known" } else { "in the previous hunt" };
                let _ = writeln!(text, "gone     {name}: {before}, and not seen now");
                continue;
            };
            if let Some(reason) = &finding.reason {
                let _ = writeln!(text, "known    {name}, in {}: {reason}", finding.counted(hunt));
                continue;
            }
            let story = finding.story(hunt);
            let _ = writeln!(text, "INVALID  {name}\n  {}", story.told(&cause.sentence));
            text.extend(story.lines(summary::CALLS_MAX).iter().map(|line| format!("    {line}\n")));
            let others = finding.other_causes(hunt).into_iter().take(summary::CALLS_MAX);
            text.extend(others.map(|fault| format!("  also after {fault}\n")));
            text.extend(finding.variants.iter().map(|it| format!("  also {}\n", it.title(hunt))));
            text.extend(cause.lost_data.iter().map(|sentence| format!("  {}\n", printable(sentence))));
            if let Some(point) = &cause.point {
                let stack =
                    String::from_iter(point.stack.iter().take(4).map(|function| format!(" < {function}")));
                let _ = writeln!(text, "  crash point on {}: {}{stack}", point.node, point.key);
            }
            let _ = writeln!(
                text,
                "  found after {:.0} s; seen in {} of {}; the shortest took {:.1} s",
                finding.after_s(hunt),
                finding.counted(hunt),
                Vec::from_iter(finding.workloads(hunt)).join(", "),
                runs.iter().map(|(run, _)| run.duration_s).fold(example.duration_s, f64::min)
            );
            text.extend(
                finding.inquiries(hunt).take(1).map(|it| format!("cause    {}\n", printable(&it.sentence()))),
            );
            if let Some(run) = hunt.kept(example) {
                let determinism = run.config().ok().and_then(|config| config.determinism());
                text.extend(determinism.as_ref().map(summary::steps_line));
                let _ = writeln!(text, "report   {}#anomaly-{}", run.report_path().display(), cause.nth);
                let _ = writeln!(text, "again    {}", example.again);
                let name = summary::name(run.dir());
                if determinism.is_none_or(|determinism| determinism.repeats != Some(true)) {
                    let _ = writeln!(text, "often?   squall rerun {name}");
                }
                let _ = writeln!(text, "smaller? squall shrink {name}");
                let _ = writeln!(text, "keep?    {}", self.command("new regression", finding, None));
            }
            let kept = hunt.kept(example);
            text.extend(
                hunt.ordinary(finding).map(|it| summary::ordinary_line(&it, kept.as_ref().map(Run::dir))),
            );
            let _ = writeln!(text, "accept?  {}", self.accept(finding));
        }
        for run in hunt.runs_with(Outcome::Error).take(ERRORS_MAX) {
            let _ = writeln!(text, "error    a run without a verdict: {}\n  {}", run.reason, run.again);
        }
        hunt.avoided().iter().for_each(|what| text += &format!("avoided  {}\n", printable(what)));
        text += &rules_text(hunt);
        warnings(hunt).iter().for_each(|warning| text += &format!("warning  {warning}\n"));
        if let Some(calibration) = &hunt.header.calibration {
            let _ = writeln!(text, "system   {calibration}");
        }
        for (gap, nth) in hunt.header.coverage.gaps().iter().zip(0..).filter(|_| !hunt.runs.is_empty()) {
            let _ = writeln!(text, "{:<9}{gap}", if nth == 0 { "coverage" } else { "" });
        }
        let _ = writeln!(text, "total    {}", totals(hunt));
        let _ = writeln!(text, "hunt     {}", hunt.page_path().display());
        text + &last_lines(hunt, findings)
    }

    fn markdown(&self, hunt: &Hunt, findings: &[Finding]) -> String {
        let shard = hunt.header.shard.as_ref().map(|shard| format!(", shard {shard}")).unwrap_or_default();
        let (target, assessment) = (markdown(hunt.header.name()), hunt.assessment(findings));
        let (headline, conclusion) = (hunt.headline_with_runs(findings, &assessment), assessment.conclusion);
        let mut text = format!("## Hunt in {target}{shard}: {headline} ({conclusion})\n\n");
        let facts = [assessment.reach(), totals(hunt)].into_iter().filter(|fact| !fact.is_empty());
        let doubts = assessment.doubts.iter().map(|doubt| format!("**too little tested**: {doubt}"));
        text.extend(facts.chain(doubts).map(|line| format!("- {line}\n")));
        text.push('\n');
        let code = |line: &str| format!("    {}\n", printable(&line.replace('\n', " ")));
        if !findings.is_empty() {
            text += "| | finding | id | runs | reason |\n|---|---|---|---|---|\n";
            for finding @ Finding { signature, status, reason, .. } in findings {
                let [title, reason] =
                    [finding.title(hunt), reason.clone().unwrap_or_default()].map(|it| markdown(&it));
                let mark = if *status == Status::New { "**NEW**".to_owned() } else { status.to_string() };
                let (id, runs) = (signature.id(), finding.runs(hunt).len());
                let _ = writeln!(text, "| {mark} | {title} | `{id}` | {runs} | {reason} |");
            }
            text.push('\n');
        }
        for finding in findings.iter().filter(|finding| finding.status == Status::New) {
            let Some((run, cause)) = finding.example(hunt) else { continue };
            let (title, sentence) =
                (markdown(&finding.title(hunt)), markdown(&finding.story(hunt).told(&cause.sentence)));
            let _ = write!(text, "### {title}\n\n{sentence}\n\n");
            text.extend(
                finding
                    .inquiries(hunt)
                    .take(1)
                    .map(|it| format!("Experiments: {}.\n\n", markdown(&it.sentence()))),
            );
            let _ = write!(text, "Run {}. To repeat it, or to ", markdown(&run.id));
            let _ =
                writeln!(text, "accept it as known:\n\n{}{}", code(&run.again), code(&self.accept(finding)));
        }
        text += &rules_markdown(hunt);
        let errors = hunt.runs_with(Outcome::Error).take(ERRORS_MAX);
        let errors = errors.map(|run| format!("a run without a verdict: {}", run.reason));
        for (heading, lines) in [
            ("Warnings", Vec::from_iter(errors.chain(warnings(hunt)))),
            ("Coverage", hunt.header.coverage.gaps()),
        ] {
            if !lines.is_empty() {
                let lines = String::from_iter(lines.iter().map(|line| format!("- {}\n", markdown(line))));
                let _ = writeln!(text, "### {heading}\n\n{lines}");
            }
        }
        text
    }
}

/// The runs in which a rule had its standing, or the evaluations behind a gap.
fn evidence(rule: &HuntRule) -> String {
    match rule.totals.standing() {
        Standing::Broken => format!("in {}", count(rule.broken_runs, "run")),
        Standing::Held => format!("in {}", count(rule.held_runs, "run")),
        Standing::NeverTrue => format!("in {}", count(rule.totals.false_count, "evaluation")),
        Standing::NotEvaluated => format!("in {}", count(rule.totals.unknown_count, "attempt")),
        _ => String::new(),
    }
}

fn rules_text(hunt: &Hunt) -> String {
    let rules = hunt.rules();
    if rules.is_empty() {
        return String::new();
    }
    let mut text = format!("rules    {}\n", standings(rules.iter().map(|rule| &rule.totals)));
    let shown = &rules[..rules.len().min(RULES_MAX)];
    let result = |rule: &HuntRule| format!("{} {}", rule.totals.standing().words(), evidence(rule));
    let width = shown.iter().map(|rule| result(rule).len()).max().unwrap_or(0);
    for rule in shown {
        let (kind, name) = (rule.totals.rule.kind.name(), one_line(&rule.totals.rule.name));
        let _ = writeln!(text, "  {:<width$}  {kind:<10}  {name}", result(rule));
    }
    if let Some(more @ 1..) = rules.len().checked_sub(RULES_MAX) {
        let _ = writeln!(text, "  and {} more on the hunt's page", thousands(more));
    }
    if let gaps @ 1.. = hunt.gaps().len() {
        let consequence = match (hunt.fails_on_gaps(), hunt.header.fail_on_gaps) {
            (true, _) => "so the hunt fails",
            (false, true) => "`squall merge` fails unless another shard does",
            (false, false) => "--fail-on-gaps makes such a hunt fail",
        };
        let rules = count(gaps, "rule");
        let _ = writeln!(text, "gaps     the test does not reach the case of {rules}; {consequence}");
    }
    text
}

fn rules_markdown(hunt: &Hunt) -> String {
    let row = |rule: &&HuntRule| {
        let (totals, gap) = (&rule.totals, if rule.totals.is_gap() { "**gap**: " } else { "" });
        let (standing, kind) = (totals.standing().words(), totals.rule.kind.name());
        format!("| {gap}{standing} {} | {} | {kind} |\n", evidence(rule), markdown(&totals.rule.name))
    };
    let rules = hunt.rules();
    let rows = String::from_iter(rules.iter().take(MARKDOWN_RULES_MAX).map(row));
    let all = standings(rules.iter().map(|rule| &rule.totals));
    if rows.is_empty() {
        rows
    } else {
        format!("### Rules: {all}\n\n| result | rule | kind |\n|---|---|---|\n{rows}\n")
    }
}

/// The reasons why the hunt is no pass, and a line with its conclusion.
fn last_lines(hunt: &Hunt, findings: &[Finding]) -> String {
    let assessment = hunt.assessment(findings);
    let number = |status| findings.iter().filter(|finding| finding.status == status).count();
    let found = match (number(Status::New), number(Status::Known)) {
        (0, 0) => "nothing found".to_owned(),
        (0, _) => "nothing new found".to_owned(),
        (new, _) => count(new, "new finding"),
    };
    let doubts = String::from_iter(assessment.doubts.iter().map(|doubt| format!("doubt    {doubt}\n")));
    doubts + &assessment.line(&found) + "\n"
}

fn totals(hunt: &Hunt) -> String {
    let (runs, ops) = (HuntRun::counted(&hunt.runs), count(hunt.ops(), "operation"));
    format!("{runs}: {ops}, {} took effect", count(hunt.faults(), "fault"))
}

fn warnings(hunt: &Hunt) -> Vec<String> {
    let mut warnings = hunt.header.warnings.clone();
    warnings.extend(hunt.failed_maintenance());
    warnings.extend(hunt.unread_links());
    warnings.extend(hunt.header.unanswered.clone());
    warnings.extend(hunt.ids_in_rules());
    let best = Vec::from_iter(hunt.findings().iter().filter_map(|finding| finding.inquiries(hunt).next()));
    let unconfirmed = best.iter().filter(|it| it.hits == 0 && it.trials > 0);
    for run in unconfirmed.filter_map(|it| hunt.kept(hunt.sighted(&it.origin)?.0)) {
        if run.config().is_ok_and(|config| config.earlier_faults().is_some()) {
            let id = run.id();
            warnings.push(format!(
                "the run {id} took over the stack of earlier runs, and may need their data or faults"
            ));
        }
    }
    warnings.dedup();
    if let Some(more @ 1..) = hunt.runs_with(Outcome::Error).count().checked_sub(ERRORS_MAX) {
        warnings.push(format!("{} had no verdict", count(more, "more run")));
    }
    if let Some(last) = hunt.runs_with(Outcome::Unknown).last() {
        let runs = count(hunt.runs_with(Outcome::Unknown).count(), "run");
        warnings.push(format!("{runs} undecided; the last: {}", last.reason));
    }
    if hunt.header.state == State::Interrupted {
        warnings.push("the hunt was interrupted; the same command with --resume continues it".to_owned());
    } else if hunt.runs.is_empty() && hunt.header.warnings.is_empty() {
        warnings.push("no run finished: give the hunt more time with --for".to_owned());
    }
    warnings
}

fn document(hunt: &Hunt, findings: &[Finding], behaviour: Option<usize>) -> Value {
    let variant = |it: &Finding| {
        let again = it.example(hunt).map(|(run, _)| &run.again);
        json!({ "title": it.title(hunt), "signature": it.signature, "again": again })
    };
    let finding = |finding: &Finding| {
        let mut document = json!({
            "id": finding.signature.id(),
            "title": finding.title(hunt),
            "status": finding.status,
            "reason": finding.reason,
            "signature": finding.signature,
            "variants": Vec::from_iter(finding.variants.iter().map(variant)),
        });
        if let Some(rule) = finding.signature.rule() {
            document["rule"] = rule.into();
        }
        let Some((example, cause)) = finding.example(hunt) else { return document };
        let (runs, kept) = (finding.runs(hunt), hunt.kept(example));
        let story = finding.story(hunt);
        if !story.is_empty() {
            document["calls"] = json!(story);
        }
        let details = json!({
            "workload": example.workload,
            "workloads": finding.workloads(hunt),
            "checker": cause.checker,
            "kinds": finding.kinds(hunt),
            "sentence": story.told(&cause.sentence),
            "point": cause.point,
            "after_s": finding.after_s(hunt),
            "runs": runs.len(),
            "run": kept.as_ref().map(|run| run.id()),
            "kept": Vec::from_iter(runs.iter().filter(|(run, _)| hunt.kept(run).is_some()).map(|(run, _)| &run.id)),
            "report": kept.as_ref().map(|run| run.report_path().to_string_lossy().into_owned()),
            "again": example.again,
            "established": finding.is_established,
            "inquiries": Vec::from_iter(finding.inquiries(hunt)),
        });
        if let Some(ordinary) = hunt.ordinary(finding) {
            document["seen_in_ordinary_run"] = ordinary.is_seen().into();
        }
        details.as_object().into_iter().flatten().for_each(|(key, value)| document[key] = value.clone());
        document
    };
    let (gone, seen): (Vec<_>, Vec<_>) = findings.iter().partition(|finding| finding.status == Status::Gone);
    let trouble = |run: &HuntRun| json!({"again": run.again, "why": run.reason});
    let mut document = json!({
        "id": hunt.id(),
        "report": hunt.page_path().to_string_lossy(),
        "seed": hunt.header.seed,
        "shard": hunt.header.shard,
        "runs": hunt.runs.len(),
        "unknown": hunt.runs_with(Outcome::Unknown).count(),
        "ops": hunt.ops(),
        "faults": hunt.faults(),
        "behaviour": behaviour,
        "trials": hunt.runs.iter().filter(|run| run.trial).count(),
        "avoided": hunt.header.avoided,
        "assessment": hunt.assessment(findings),
        "findings": Value::from_iter(seen.into_iter().map(finding)),
        "gone": Value::from_iter(gone.into_iter().map(finding)),
        "trouble": Value::from_iter(hunt.runs_with(Outcome::Error).map(trouble)),
        "warnings": warnings(hunt),
        "calibration": hunt.header.calibration,
        "coverage": hunt.header.coverage,
        "gaps": hunt.header.coverage.gaps(),
    });
    let rule = |rule: &HuntRule| {
        let mut document = json!(rule);
        (document["result"], document["gap"]) =
            (rule.totals.standing().words().into(), rule.totals.is_gap().into());
        document
    };
    if !hunt.header.rules.is_empty() {
        document["rules"] = hunt.rules().into_iter().map(rule).collect();
    }
    document
}

/// The hunt as CI test results: a new finding is a failed test, a known finding is skipped, and a known finding that no
/// longer appears passes. A gap is skipped unless it fails the hunt. One more test says whether the hunt itself worked.
fn tests(hunt: &Hunt, findings: &[Finding], signalled: Option<Exit>) -> Vec<ci::Test> {
    let test = |finding: &Finding| {
        let example = finding.example(hunt);
        let record = TestRecord {
            name: format!("{} [{}]", finding.signature.title(), finding.signature.id()),
            right: example.is_none(),
            skipped: example.and(finding.reason.as_ref()).map(|reason| format!("known: {reason}")),
            verdicts: example.iter().map(|_| "INVALID".to_owned()).collect(),
            run: example.iter().map(|(run, _)| run.id.as_str()).collect(),
            again: example.iter().map(|(run, _)| run.again.as_str()).collect(),
            ..TestRecord::default()
        };
        let report = example.and_then(|(run, cause)| {
            Some(format!("{}#anomaly-{}", hunt.kept(run)?.report_path().display(), cause.nth))
        });
        let sentence = example.map(|(_, cause)| finding.story(hunt).told(&cause.sentence));
        ci::Test { record, sentence, report }
    };
    let error = hunt.runs_with(Outcome::Error).next();
    let itself = TestRecord {
        name: "the hunt completes its runs".to_owned(),
        right: exit_of_runs(hunt, &[], signalled) == Exit::Valid,
        unable: true,
        verdicts: error.iter().map(|run| run.reason.clone()).chain(warnings(hunt)).collect(),
        took_s: hunt.header.elapsed_s,
        run: error.map_or_else(|| hunt.id(), |run| run.id.clone()),
        again: error.map_or(&hunt.header.command, |run| &run.again).clone(),
        ..TestRecord::default()
    };
    let itself =
        ci::Test { record: itself, sentence: None, report: Some(hunt.page_path().display().to_string()) };
    let fails = hunt.fails_on_gaps();
    let gap = |gap: &RuleTotals| {
        let standing = gap.standing().words();
        let record = TestRecord {
            name: format!("the test reaches the rule \"{}\"", one_line(&gap.rule.name)),
            skipped: (!fails).then(|| format!("a gap in the test: {standing}")),
            verdicts: vec!["a gap in the test".to_owned()],
            again: hunt.header.command.clone(),
            ..TestRecord::default()
        };
        let sentence = Some(format!("{standing} in {}", count(hunt.runs.len(), "run")));
        ci::Test { record, sentence, report: Some(format!("{}#rules", hunt.page_path().display())) }
    };
    findings.iter().map(test).chain(hunt.gaps().into_iter().map(gap)).chain([itself]).collect()
}

fn exit(hunt: &Hunt, findings: &[Finding], signalled: Option<Exit>) -> Exit {
    match exit_of_runs(hunt, findings, signalled) {
        Exit::Valid if hunt.fails_on_gaps() => Exit::Unknown,
        exit => exit,
    }
}

fn exit_of_runs(hunt: &Hunt, findings: &[Finding], signalled: Option<Exit>) -> Exit {
    let [errors, unknown] = [Outcome::Error, Outcome::Unknown].map(|outcome| hunt.runs_with(outcome).count());
    match signalled {
        _ if findings.iter().any(|finding| finding.status == Status::New) => Exit::Invalid,
        Some(exit) => exit,
        None if errors == hunt.runs.len() && hunt.ops() == 0 => Exit::NothingRan,
        None if errors > 0 || unknown == hunt.runs.len() || !hunt.header.warnings.is_empty() => Exit::Unknown,
        None if hunt.lacks_faults() => Exit::Unknown,
        None => Exit::Valid,
    }
}
