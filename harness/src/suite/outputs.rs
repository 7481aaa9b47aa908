//! The results of a suite on the terminal and as Markdown.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::Result;
use squall_checkers::history::text::{count, markdown, printable};
use squall_results::{TestRecord, Trend};

use super::Suite;
use crate::output::ci;
use crate::output::table::Align::{Left, Right};
use crate::output::table::Table;

/// Whether an interruption left the test without a result.
pub(super) fn is_not_run(done: &TestRecord) -> bool {
    done.is_wrong() && done.unable && done.runs == 0
}

/// The tests with a wrong verdict, and the number of those that were not run.
fn failures(done: &[TestRecord]) -> (Vec<&TestRecord>, usize) {
    let (not_run, wrong): (Vec<_>, _) =
        done.iter().filter(|done| done.is_wrong()).partition(|done| is_not_run(done));
    (wrong, not_run.len())
}

/// The result of a test in a word.
fn mark(done: &TestRecord) -> &'static str {
    match () {
        () if done.skipped.is_some() => "skipped",
        () if done.right => "right",
        () if is_not_run(done) => "NOT RUN",
        () => "WRONG",
    }
}

/// How long the clients ran in the last run.
fn after(done: &TestRecord) -> String {
    if done.runs == 0 { String::new() } else { format!("{:.1} s", done.seconds) }
}

/// The text of a test in a column of the suite.
fn cell(done: &TestRecord, column: &str) -> String {
    match done.about.get(column) {
        _ if column == "test" => done.name.clone(),
        Some(serde_json::Value::String(text)) => text.clone(),
        Some(other) => other.to_string(),
        None if column == "expected" => done.expected(),
        None => String::new(),
    }
}

/// The table of a suite on the terminal. Its columns are fixed before the first test ends.
pub(super) struct Screen<'a> {
    suite: &'a Suite,
    table: Table,
}

impl<'a> Screen<'a> {
    /// A table for tests with these names.
    pub(super) fn new<'n>(suite: &'a Suite, names: impl Iterator<Item = &'n str>) -> Screen<'a> {
        let sample = |name| ["NOT RUN", name, "INVALID (incompatible-order)", "100.0 s"].map(str::to_owned);
        let rows = Vec::from_iter(names.chain(["test"]).map(sample));
        Screen { suite, table: Table::fitting(&[Left, Left, Left, Right], &rows) }
    }

    pub(super) fn head(&self) -> String {
        self.table.row(&["result", "test", "verdicts", "after"].map(str::to_owned))
    }

    /// Formats the row of a test, followed by the columns that its name does not already show, and why it failed or was
    /// skipped.
    pub(super) fn row(&self, test: &ci::Test) -> String {
        let done = &test.record;
        let verdicts = if done.right { done.seen() } else { String::new() };
        let mut text = self.table.row(&[mark(done).to_owned(), done.name.clone(), verdicts, after(done)]);
        let about = self.suite.columns.iter().filter(|column| done.about.contains_key(**column));
        let about = about.map(|column| (column, cell(done, column)));
        let about =
            about.filter(|(_, text)| *text != done.name && !done.name.split(' ').any(|word| word == text));
        let about = Vec::from_iter(about.map(|(column, text)| format!("{column}: {text}"))).join("; ");
        let why = match &done.skipped {
            Some(why) => why.clone(),
            None if done.right => String::new(),
            None if is_not_run(done) => done.seen(),
            None => test.mismatch(),
        };
        for note in [&about, &why].into_iter().chain(&test.sentence).filter(|note| !note.is_empty()) {
            text += &self.table.note(1, note);
        }
        text + &test.report.as_ref().map(|report| format!("report   {report}\n")).unwrap_or_default()
    }
}

/// The two header lines of a suite's table in Markdown.
fn head(suite: &Suite) -> String {
    let columns = suite.columns.join(" | ");
    let rules = "---|".repeat(suite.columns.len() + 3);
    format!("| | {columns} | verdicts | after |\n|{rules}\n")
}

/// The row of a test in Markdown.
fn row(suite: &Suite, done: &TestRecord) -> String {
    let mark = if done.is_wrong() { format!("**{}**", mark(done)) } else { mark(done).to_owned() };
    let columns = Vec::from_iter(suite.columns.iter().map(|column| markdown(&cell(done, column))));
    format!("| {mark} | {} | {} | {} |\n", columns.join(" | "), markdown(&done.seen()), after(done))
}

/// The closing lines: the number of tests with each result, and the commands that repeat the failed ones.
pub(super) fn end(done: &[TestRecord]) -> String {
    let (wrong, not_run) = failures(done);
    let skipped = done.iter().filter(|done| done.skipped.is_some()).count();
    let mut text = format!("{} right, {} wrong", done.len() - wrong.len() - skipped - not_run, wrong.len());
    if not_run > 0 {
        let _ = write!(text, ", {not_run} not run");
    }
    if skipped > 0 {
        let _ = write!(text, ", {skipped} skipped");
    }
    text.push('\n');
    for done in wrong.iter().filter(|done| !done.again.is_empty()) {
        let _ = writeln!(text, "again    {}", done.again);
    }
    text
}

/// Writes a Markdown page: changes since the previous run of the suite, wrong verdicts, then the whole table. The
/// summary of a GitHub step is appended to instead of replaced.
///
/// # Errors
/// The file cannot be written.
pub(super) fn write_summary(
    path: &Path,
    suite: &Suite,
    done: &[TestRecord],
    trend: Option<&Trend>,
) -> Result<()> {
    let (wrong, not_run) = failures(done);
    let tests = count(done.len(), "test");
    let mut text = match wrong.len() {
        wrong if not_run > 0 => {
            format!("## {}: interrupted, {not_run} of {tests} not run, {wrong} wrong\n\n", suite.title)
        }
        0 => format!("## {}: {tests}, none wrong\n\n", suite.title),
        wrong => format!("## {}: {wrong} of {tests} wrong\n\n", suite.title),
    };
    text += &trend.map(Trend::changes_in_markdown).unwrap_or_default();
    if !wrong.is_empty() {
        text += "### Wrong verdicts\n\n";
    }
    for done in &wrong {
        let _ = writeln!(
            text,
            "- **{}**: expected {}, got {}",
            markdown(&done.name),
            done.expected(),
            markdown(&done.seen())
        );
        if !done.again.is_empty() {
            let _ = writeln!(text, "  ```\n  {}\n  ```", printable(&done.again.replace('\n', " ")));
        }
    }
    if !wrong.is_empty() {
        text.push('\n');
    }
    text += &head(suite);
    done.iter().for_each(|done| text += &row(suite, done));
    ci::write_summary(path, &text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::table::assert_fits;

    fn suite() -> Suite {
        Suite {
            name: "own".into(),
            title: "own".into(),
            columns: vec!["test", "expected"],
            cases: Vec::new(),
        }
    }

    fn done() -> [TestRecord; 3] {
        let right = TestRecord {
            name: "fine".into(),
            right: true,
            verdicts: vec!["VALID".into()],
            took_s: 2.5,
            ..TestRecord::default()
        };
        let wrong = TestRecord {
            name: "a <b> | \"c\", d".into(),
            verdicts: vec!["INVALID (stale-read)\u{1b}[0m".into()],
            again: "squall test -o 'a&b'".into(),
            ..TestRecord::default()
        };
        let skipped = TestRecord {
            name: "gone".into(),
            skipped: Some("etcd is missing".into()),
            ..TestRecord::default()
        };
        [right, wrong, skipped]
    }

    #[test]
    fn hostile_names_stay_text_in_every_form() {
        let tests = done().map(|record| ci::Test { record, sentence: None, report: None });
        let text = ci::junit("own", &tests);
        assert!(text.contains(
            "<testsuite name=\"own\" tests=\"3\" failures=\"1\" errors=\"0\" time=\"2.500\" skipped=\"1\">"
        ));
        assert!(text.contains("name=\"a &lt;b&gt; | &quot;c&quot;, d\""), "{text}");
        assert!(text.contains("again: squall test -o 'a&amp;b'") && !text.contains('\u{1b}'), "{text}");
        assert_eq!(text.matches("<testcase").count(), text.matches("</testcase>").count());
        assert!(row(&suite(), &done()[1]).starts_with("| **WRONG** | a \\<b\\> \\| \"c\", d | valid |"));
        let annotation = ci::annotation("own", &tests[1]);
        assert!(
            annotation.starts_with("::error title=own%3A a <b> | \"c\"%2C d::expected valid, got INVALID")
        );
        assert_eq!(annotation.lines().count(), 1);
    }

    #[test]
    fn the_table_fits_80_columns_and_says_why_a_test_is_wrong_or_skipped() {
        let name =
            "--nemesis partition,kill,pause --target refkv --time-limit 5s --option design=primary-async";
        let install = "micromamba create -y -p /tmp/etcd -c conda-forge etcd=3.4.3";
        let mut done = done().map(|done| TestRecord { name: name.into(), runs: 9, ..done });
        done[0].verdicts = vec!["INVALID (stale-read, lost-write)".into(); 4];
        done[2].skipped = Some(format!("etcd-3.4.3 is not installed: {install}"));
        let suite = suite();
        let screen = Screen::new(&suite, [name].into_iter());
        let sentence = Some("7 is lost, and so on ".repeat(9));
        let rows =
            done.map(|record| screen.row(&ci::Test { record, sentence: sentence.clone(), report: None }));
        let whole = [install, "design=primary-async", "expected valid, got INVALID", "7 is lost"];
        assert_fits(&(screen.head() + &rows.concat()), &whole);
    }

    #[test]
    fn the_summary_has_the_counts_and_the_command_to_repeat() {
        assert_eq!(end(&done()), "1 right, 1 wrong, 1 skipped\nagain    squall test -o 'a&b'\n");
    }
}
