//! The files and messages that CI servers read, for suites and hunts: JUnit XML, job summaries and annotations.

use std::fmt::Write as _;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::Path;

use anyhow::Result;
use squall_results::{Run, Store, TestRecord};

use super::try_to_write;
use crate::exit::BadArgument;

/// The variable that names the file to which a GitHub step appends its summary.
const GITHUB_SUMMARY: &str = "GITHUB_STEP_SUMMARY";

/// The result of a test, with what a reader needs to understand a failure.
pub(crate) struct Test {
    pub(crate) record: TestRecord,
    /// The worst anomaly in a sentence, or the reason why the verdict is unknown.
    pub(crate) sentence: Option<String>,
    /// The path of the report, with the anchor of the anomaly.
    pub(crate) report: Option<String>,
}

impl Test {
    /// Reads the sentence of a failed test from its stored run, so that resumed and merged results have one too.
    pub(crate) fn of(record: &TestRecord, store: &Store) -> Test {
        let mut test = Test { record: record.clone(), sentence: None, report: None };
        if !record.is_wrong() || record.run.is_empty() {
            return test;
        }
        let run = Run::at(store.dir().join(&record.run));
        let verdict = run.load().ok().and_then(|data| data.verdict_with_nodes());
        let worst = verdict.as_ref().and_then(|it| Some(it.all_anomalies().first()?.sentence.clone()));
        let (report, anchor) = (run.report_path(), if worst.is_some() { "#anomaly-1" } else { "" });
        test.report = report.exists().then(|| format!("{}{anchor}", report.display()));
        test.sentence = worst.or_else(|| verdict?.reason).map(|sentence| sentence.as_str().to_owned());
        test
    }

    /// The expected verdict and the verdicts of the runs, in one line.
    pub(crate) fn mismatch(&self) -> String {
        format!("expected {}, got {}", self.record.expected(), self.record.seen())
    }

    /// The expected and actual verdicts, followed by the description of the anomaly.
    fn message(&self) -> String {
        self.mismatch() + &self.sentence.as_ref().map(|sentence| format!(": {sentence}")).unwrap_or_default()
    }

    /// The message, then the report, the command and the run, one per line. Some CI servers show only this text.
    fn details(&self) -> String {
        let TestRecord { again, run, .. } = &self.record;
        let lines = [("report", self.report.as_deref().unwrap_or_default()), ("again", again), ("run", run)];
        let lines = lines.iter().filter(|(_, text)| !text.is_empty());
        self.message() + &String::from_iter(lines.map(|(name, text)| format!("\n{name}: {text}")))
    }
}

/// Checks before the first test that the results can be written after the last.
pub(crate) fn check_writable(junit: Option<&Path>, summary: Option<&Path>) -> Result<(), BadArgument> {
    for (flag, path) in [("--junit", junit), ("--summary", summary)] {
        let Some(path) = path else { continue };
        let tried =
            if path.is_dir() { Err(std::io::ErrorKind::IsADirectory.into()) } else { try_to_write(path) };
        tried.map_err(|error| BadArgument(format!("{flag} {}: {error}", path.display())))?;
    }
    Ok(())
}

/// Writes a summary in Markdown. The summary of a GitHub step is appended to; any other file is replaced.
///
/// # Errors
/// [`BadArgument`], if the file cannot be written.
pub(crate) fn write_summary(path: &Path, text: &str) -> Result<()> {
    let adds = std::env::var_os(GITHUB_SUMMARY).is_some_and(|summary| Path::new(&summary) == path);
    let file = OpenOptions::new().create(true).write(true).append(adds).truncate(!adds).open(path);
    let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
    Ok(written.map_err(|error| BadArgument(format!("--summary {}: {error}", path.display())))?)
}

/// Writes the results as JUnit XML, which CI servers display.
///
/// # Errors
/// [`BadArgument`], if the file cannot be written.
pub(crate) fn write_junit(path: &Path, title: &str, tests: &[Test]) -> Result<()> {
    let text = junit(title, tests);
    Ok(std::fs::write(path, text)
        .map_err(|error| BadArgument(format!("--junit {}: {error}", path.display())))?)
}

pub(crate) fn junit(title: &str, tests: &[Test]) -> String {
    let done = Vec::from_iter(tests.iter().map(|test| &test.record));
    let number = |wanted: fn(&TestRecord) -> bool| done.iter().filter(|done| wanted(done)).count();
    let counts = format!(
        "tests=\"{}\" failures=\"{}\" errors=\"{}\" time=\"{:.3}\"",
        done.len(),
        number(|done| done.is_wrong() && !done.unable),
        number(|done| done.is_wrong() && done.unable),
        done.iter().map(|done| done.took_s).sum::<f64>()
    );
    // The schema of Jenkins' xUnit plugin allows this count only on a single suite.
    let skipped = number(|done| done.skipped.is_some());
    let name = xml(title);
    let mut text = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites {counts}>\n\
         <testsuite name=\"{name}\" {counts} skipped=\"{skipped}\">\n"
    );
    for test @ Test { record: done, .. } in tests {
        let (case, took) = (xml(&done.name), done.took_s);
        let _ = write!(text, "<testcase classname=\"{name}\" name=\"{case}\" time=\"{took:.3}\">");
        if let Some(why) = &done.skipped {
            let _ = write!(text, "<skipped message=\"{}\"/>", xml(why));
        } else if !done.right {
            let tag = if done.unable { "error" } else { "failure" };
            let _ =
                write!(text, "<{tag} message=\"{}\">{}</{tag}>", xml(&test.message()), xml(&test.details()));
        }
        text += "</testcase>\n";
    }
    text + "</testsuite>\n</testsuites>\n"
}

/// Escapes text for XML, and replaces the control characters that XML cannot hold.
fn xml(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\n' | '\t' => out.push(c),
            '\u{fffe}' | '\u{ffff}' => out.push('\u{fffd}'),
            c if c.is_control() => out.push('\u{fffd}'),
            c => out.push(c),
        }
    }
    out
}

/// Whether this process runs in GitHub Actions, which shows annotations.
pub(crate) fn annotates() -> bool {
    std::env::var_os("GITHUB_ACTIONS").is_some_and(|value| value == "true")
}

/// The line that makes GitHub show a failed test beside the step.
pub(crate) fn annotation(title: &str, test: &Test) -> String {
    let data = |text: &str| text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A");
    let property = |text: &str| data(text).replace(':', "%3A").replace(',', "%2C");
    format!(
        "::error title={}::{}",
        property(&format!("{title}: {}", test.record.name)),
        data(&test.details())
    )
}
