//! The page of a hunt, the list of hunts, and the page of a merged suite. Each is plain HTML that needs no other file.

mod call_map;

use std::collections::HashMap;
use std::time::Duration;

use maud::{DOCTYPE, Markup, PreEscaped, html};
use squall_history::text::{count, printable, shortened, thousands};

use super::{Assessment, Finding, FindingView, Hunt, Occurrence, Outcome, Seen, State, Status};
use crate::report::rules::table;
use crate::report::{capitalized, percent_encoded, prose};
use crate::{Coverage, TestRecord, layout};

const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'";
const STYLES: [&str; 3] = [
    include_str!("../../web/report/report.css"),
    include_str!("../../web/site/site.css"),
    include_str!("../../web/site/hunt.css"),
];
/// A script that applies the dark or light color scheme that the user chose on a report.
const THEME: &str =
    "try { document.documentElement.dataset.theme = localStorage['squall-theme'] ?? ''; } catch {}";

/// The maximum number of runs without a verdict that the page lists.
const ERRORS_MAX: usize = 20;
/// The maximum number of faults at calls that a finding lists.
const CALLS_MAX: usize = 20;
/// A coverage group with more items than this starts collapsed.
const OPEN_ITEMS_MAX: usize = 24;
/// An item of the coverage that was reached at most this often is pointed out as barely tested.
const BARELY: u64 = 2;
/// The maximum number of bars in the chart.
const BARS_MAX: u64 = 60;
/// The CSS class and label of each series of the chart, from bottom to top.
const SERIES: [(&str, &str); 5] = [
    ("is-new", "new finding"),
    ("is-known", "known finding"),
    ("is-error", "no verdict"),
    ("is-unknown", "unknown"),
    ("is-valid", "valid"),
];

/// Where the links of a page lead.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Links {
    /// To the files of the store.
    Files,
    /// To the routes of `squall serve`.
    Server,
}

impl Links {
    fn report(self, occurrence: &Occurrence<'_>) -> String {
        let store = if self == Links::Files { "../.." } else { "/runs" };
        format!(
            "{store}/{}/report.html#anomaly-{}",
            percent_encoded(&occurrence.run.id),
            occurrence.cause.nth
        )
    }
}

impl Hunt {
    /// The result in a few words: `1 new finding, 2 known, 1 gone`.
    pub fn headline(&self, findings: &[Finding]) -> String {
        let mut text = match number_with(findings, Status::New) {
            0 => "no new finding".to_owned(),
            new => count(new, "new finding"),
        };
        for status in [Status::Known, Status::Untested, Status::Gone] {
            if let number @ 1.. = number_with(findings, status) {
                text += &format!(", {number} {status}");
            }
        }
        if let gaps @ 1.. = self.gaps().len() {
            text += &format!(", {} in the test", count(gaps, "gap"));
        }
        text
    }

    /// The headline with the runs behind it: `no new finding in 8 decided runs of 22`.
    pub fn headline_with_runs(&self, findings: &[Finding], assessment: &Assessment) -> String {
        let headline = self.headline(findings);
        let comma = if headline.contains(',') { "," } else { "" };
        format!("{headline}{comma} in {}", assessment.runs())
    }

    pub(crate) fn page(&self, findings: &[Finding], links: Links) -> String {
        let assessment = self.assessment(findings);
        let headline = self.headline_with_runs(findings, &assessment);
        let body = html! {
            (self.hero(&headline, &assessment))
            @if !findings.is_empty() {
                section.card #findings {
                    h2 { "Findings" }
                    @if let Some(cap) = self.header.keep_per_finding {
                        p.quiet {
                            "Runs with the same cause are one finding. Each finding keeps at most "
                            (count(cap, "run")) "."
                        }
                    }
                    @if !self.header.avoided.is_empty() {
                        p.quiet {
                            @for sentence in self.avoided() { "The hunt avoided " (printable(&sentence)) "." br; }
                        }
                    }
                    @for finding in findings { (self.finding(&finding.view(self), links)) }
                }
            }
            (self.rules_table(findings))
            @if !self.runs.is_empty() { section.card #runs { h2 { "Runs over time" } (self.chart(findings)) } }
            (call_map::section(&self.header.coverage))
            (coverage(&self.header.coverage))
            (self.errors())
        };
        frame(&format!("{headline} · {}", self.id()), &self.id(), links, &body)
    }

    fn hero(&self, headline: &str, assessment: &Assessment) -> Markup {
        let header = &self.header;
        let reach = assessment.reach();
        let facts = [
            (
                if self.runs.iter().any(|run| run.trial) { "runs and trials" } else { "runs" },
                thousands(self.runs.len()),
            ),
            ("operations", thousands(self.ops())),
            ("faults that took effect", thousands(self.faults())),
            ("time", duration(header.elapsed_s as u64)),
            (if header.merged.is_empty() { "started" } else { "merged" }, header.started.human()),
            ("seed", header.seed.clone()),
        ];
        html! {
            section.hero.(assessment.conclusion.class()) {
                span.verdict { (assessment.conclusion) }
                h1 { "Hunt in " (header.name()) ": " (headline) }
                @if !reach.is_empty() { p.lead { (capitalized(&reach)) "." } }
                @if !assessment.doubts.is_empty() {
                    div.warning {
                        "Doubts:"
                        (lines(assessment.doubt_lines()))
                    }
                }
                @if let Some(calibration) = &header.calibration { p.coverage { "Calibrated for: " (calibration) } }
                @match header.state {
                    State::Running => p.warning { "The hunt is under way, or was killed. " (resumable()) },
                    State::Interrupted => p.warning { "The hunt was interrupted. " (resumable()) },
                    State::Finished => {},
                }
                @for warning in &header.warnings { p.warning { "Incomplete: " (warning) "." } }
                @if let Some(sentence) = self.stopped() { p.coverage { (capitalized(&sentence)) "." } }
                (command(&header.command))
                dl.facts {
                    @for (name, value) in facts { div { dt { (name) } dd { (value) } } }
                    @if let Some(shard) = &header.shard { div { dt { "shard" } dd { (shard.to_string()) } } }
                    @if !header.merged.is_empty() {
                        div title=(header.merged.join("\n")) {
                            dt { "merged from" } dd { (count(header.merged.len(), "hunt")) }
                        }
                    }
                }
            }
        }
    }

    fn finding(&self, finding: &FindingView<'_>, links: Links) -> Markup {
        let kept = finding.kept();
        html! {
            article.finding id=(format!("finding-{}", finding.id)) {
                h3 {
                    span.word.(finding.status.to_string()) { (finding.status.to_string()) } " "
                    (prose(&printable(&finding.title))) " " code.id { (finding.id) }
                }
                @if let Some(reason) = finding.reason { p { b { "Accepted because: " } (reason) } }
                @if let Some(seen) = &finding.seen {
                    (details(finding, seen, links))
                } @else {
                    p.quiet {
                        "Not seen in " (count(self.runs.len(), "run")) "."
                        @if finding.status == Status::Untested { " Too few of them had its faults and its rule." }
                        @if finding.reason.is_none() { " The previous hunt saw it." }
                    }
                }
                @if kept.len() > 1 {
                    details {
                        summary { (count(kept.len(), "kept run")) }
                        div.scroll tabindex="0" { table {
                            thead { tr { th { "run" } th { "anomaly" } th { "faults near it" } th.n { "length" } } }
                            tbody { @for occurrence in kept { tr {
                                @let Occurrence { run, cause, .. } = occurrence;
                                td { a href=(links.report(occurrence)) { (run.id) } }
                                td { (cause.kind) }
                                td {
                                    (cause.suspects.join(", "))
                                    @if !cause.calls.is_empty() { " (" (cause.calls.len()) " at calls)" }
                                }
                                td.n { (format!("{:.1} s", run.duration_s)) }
                            } } }
                        } }
                    }
                }
            }
        }
    }

    fn rules_table(&self, findings: &[Finding]) -> Markup {
        let all = self.rules();
        html! {
            @if !all.is_empty() {
                section.card #rules {
                    h2 { "Rules " small { (table::standings(all.iter().map(|rule| &rule.totals))) } }
                    @if !self.gaps().is_empty() {
                        p.quiet {
                            "A rule that was never true or never reached is a gap in the test: no run did what the \
                             rule was written for. "
                            @if self.fails_on_gaps() { "Gaps make this hunt fail." }
                            @else if !self.header.fail_on_gaps { code { "--fail-on-gaps" } " makes such a hunt fail." }
                        }
                    }
                    div.scroll.tall tabindex="0" { table {
                        thead { tr {
                            th { "result" } th { "rule" } th { "kind" } th.n { "runs held" } th.n { "runs broken" }
                            th.n { "true" } th.n { "false" } th.n { "errors" }
                        } }
                        tbody { @for rule in all.iter().take(table::ROWS_MAX) { tr {
                            @let totals = &rule.totals;
                            @let name = &totals.rule.name;
                            @let link = if totals.broken { link_of_rule(self, findings, name) } else { None };
                            (table::cells(totals, link))
                            @let runs = [rule.held_runs, rule.broken_runs];
                            @let results = [totals.true_count, totals.false_count, totals.unknown_count];
                            @for n in runs.into_iter().chain(results) {
                                td.n { (thousands(n)) }
                            }
                        } } }
                    } }
                    @if let Some(more @ 1..) = all.len().checked_sub(table::ROWS_MAX) {
                        p.quiet { "and " (thousands(more)) " more, in hunt.json" }
                    }
                }
            }
        }
    }

    /// Stacked bars of the runs that ended in each period.
    fn chart(&self, findings: &[Finding]) -> Markup {
        let width = 1000.0;
        let height = 130.0;
        let left = 36.0;
        let top = 8.0;
        let seconds = self.runs.iter().map(|run| run.after_s).fold(self.header.elapsed_s, f64::max) as u64;
        let steps = [1, 2, 5, 10, 30, 60, 120, 300, 600, 1800, 3600];
        let step = steps.into_iter().find(|step| seconds / step < BARS_MAX).unwrap_or(seconds / BARS_MAX + 1);
        let mut bars = vec![[0_usize; SERIES.len()]; (seconds / step) as usize + 1];
        // New findings come first in the list, so in reverse order they take precedence if a run shows several.
        let hits =
            findings.iter().rev().flat_map(|finding| finding.hits.iter().map(|hit| (hit.0, finding.status)));
        let statuses: HashMap<usize, Status> = hits.collect();
        for (at, run) in self.runs.iter().enumerate() {
            let series = match run.outcome {
                Outcome::Invalid => usize::from(statuses.get(&at) == Some(&Status::Known)),
                Outcome::Error => 2,
                Outcome::Unknown => 3,
                Outcome::Valid => 4,
            };
            bars[(run.after_s as u64 / step) as usize][series] += 1;
        }
        let most = bars.iter().map(|bar| bar.iter().sum::<usize>()).max().unwrap_or(1);
        let slot = (width - left) / bars.len() as f64;
        let x = |bar: usize| left + slot * bar as f64;
        let y = |runs: usize| top + height * (1.0 - runs as f64 / most as f64);
        let totals: [usize; SERIES.len()] =
            std::array::from_fn(|series| bars.iter().map(|bar| bar[series]).sum());
        html! {
            div.legend {
                span { "Runs that ended in each period of " (duration(step)) }
                @for ((class, label), total) in SERIES.iter().zip(totals).filter(|&(_, total)| total > 0) {
                    span { i.swatch.(class) {} (label) ": " (thousands(total)) }
                }
            }
            div.scroll tabindex="0" {
                svg.chart.over-time viewBox="0 0 1000 160" role="img"
                    aria-label=(format!("The runs that ended in each period of {}", duration(step))) {
                    @for runs in [0, most] {
                        line.rule x1=(left) x2=(width) y1=(px(y(runs))) y2=(px(y(runs))) {}
                        text x=(left - 6.0) y=(px(y(runs) + 4.0)) text-anchor="end" { (runs) }
                    }
                    @for (at, bar) in bars.iter().enumerate() {
                        @for (series, &runs) in bar.iter().enumerate().filter(|&(_, &runs)| runs > 0) {
                            @let below = bar[..series].iter().sum::<usize>();
                            rect.(SERIES[series].0) x=(px(x(at))) width=(px(slot * 0.85)) y=(px(y(below + runs)))
                                height=(px(y(below) - y(below + runs))) {
                                title { (duration(at as u64 * step)) ", " (SERIES[series].1) ": " (count(runs, "run")) }
                            }
                        }
                        @if at % bars.len().div_ceil(6) == 0 && x(at) < width - 50.0 {
                            text x=(px(x(at))) y="154" { (duration(at as u64 * step)) }
                        }
                    }
                }
            }
        }
    }

    fn errors(&self) -> Markup {
        let errors = Vec::from_iter(self.runs_with(Outcome::Error));
        html! {
            @if !errors.is_empty() {
                section.card #errors {
                    h2 { (count(errors.len(), "run")) " without a verdict" }
                    @for run in errors.iter().take(ERRORS_MAX) {
                        div.finding { p { (printable(&shortened(&run.reason, 1000))) } (command(&run.again)) }
                    }
                }
            }
        }
    }
}

/// The description of a finding that has runs.
fn details(finding: &FindingView<'_>, seen: &Seen<'_>, links: Links) -> Markup {
    let Occurrence { run, cause, kept } = &seen.example;
    let kinds = Vec::from_iter(seen.kinds.iter().map(|(kind, runs)| format!("{kind} ({runs})")));
    html! {
        p { (prose(&printable(&seen.sentence))) (report_link(&seen.example, links)) }
        (lines(seen.calls.lines(CALLS_MAX)))
        @if !seen.other_causes.is_empty() { p.quiet { "Other runs show it with a single fault at a call:" } }
        (lines(seen.other_causes.iter().take(CALLS_MAX).cloned().collect()))
        @if !finding.variants.is_empty() {
            p.quiet { "These are probably the same bug:" }
            ul {
                @for variant in &finding.variants {
                    li {
                        (prose(&printable(&variant.title))) ", in " (variant.counted) "."
                        @if let Some(example) = &variant.example { (report_link(example, links)) }
                    }
                }
            }
        }
        p.quiet {
            "In " (finding.counted) ", first after " (duration(seen.after_s as u64))
            ". Anomalies: " (kinds.join(", ")) ". Workloads: " (seen.workloads.join(", ")) "."
            @if seen.was_in_previous_hunt { " The previous hunt saw it too." }
        }
        @if let Some(point) = &cause.point {
            p.quiet {
                "Crash point " code { (point.key) } " on " (point.node)
                @if !point.stack.is_empty() { ": " code { (point.stack.join(" ← ")) } }
            }
        }
        @if let Some(sentence) = &cause.lost_data { p.quiet { "Age of the data: " (printable(sentence)) "." } }
        @if let Some(ordinary) = &seen.ordinary {
            p.quiet {
                "Found in a deterministic run, and " (ordinary.to_string()) "."
                @if !ordinary.is_seen() && kept.is_some() {
                    " To try ordinary runs: " code { "squall rerun " (run.id) " --ordinary" }
                }
            }
        }
        @if let Some(experiments) = seen.experiments() {
            p { b { "Experiments: " } (printable(&experiments)) "." }
        } @else if finding.status == Status::New {
            p.quiet { "The hunt has made no experiments on this finding." }
        }
        @if let Some(best) = seen.inquiries.first().filter(|best| best.hits > 0 && !best.schedule.is_empty()) {
            details open[best.schedule.lines().count() <= OPEN_ITEMS_MAX] {
                summary { "The smallest schedule" }
                pre.schedule tabindex="0" { (printable(&best.schedule)) }
            }
        }
        (command(&run.again))
        @if finding.status == Status::New {
            p.hint { "To accept it: " code { "squall known add " (finding.id) " --reason '...'" } }
        }
    }
}

/// A link to the report of a run, if its folder exists.
fn report_link(occurrence: &Occurrence<'_>, links: Links) -> Markup {
    html! { @if occurrence.kept.is_some() { " " a href=(links.report(occurrence)) { "Report" } } }
}

fn number_with(findings: &[Finding], status: Status) -> usize {
    findings.iter().filter(|finding| finding.status == status).count()
}

/// The link to the finding in which the rule of this name was broken.
fn link_of_rule(hunt: &Hunt, findings: &[Finding], name: &str) -> Option<String> {
    let finding = findings
        .iter()
        .find(|finding| finding.with_variants().any(|variant| variant.signature.rule() == Some(name)))?;
    Some(format!("#finding-{}", finding.id(hunt)))
}

fn px(value: f64) -> String {
    format!("{value:.1}")
}

fn coverage(coverage: &Coverage) -> Markup {
    let unlisted = [Coverage::LEFT_OUT, Coverage::CALLS, Coverage::PAUSES];
    let groups = Vec::from_iter(coverage.groups().filter(|(group, _)| !unlisted.contains(group)));
    html! {
        @if !groups.is_empty() {
            section.card #coverage {
                h2 { "Coverage" }
                p.quiet { "The runs that tried each item, and those in which it took effect or led to a verdict." }
                ul.gaps { @for gap in coverage.gaps() { li { (printable(&gap)) } } }
                div.groups { @for (group, items) in groups {
                    details open[items.len() <= OPEN_ITEMS_MAX] {
                        @let reached = items.values().filter(|reach| reach.reached > 0).count();
                        @let barely = items.values().filter(|reach| (1..=BARELY).contains(&reach.reached)).count();
                        summary {
                            (group) " "
                            span.quiet.missed[barely > 0 || reached < items.len()] {
                                (reached) " of " (items.len())
                                @if barely > 0 { ", " (barely) " only once or twice" }
                            }
                        }
                        table {
                            thead { tr { th {} th.n { "tried" } th.n { "reached" } } }
                            tbody { @for (item, reach) in items {
                                tr.missed[reach.reached == 0] {
                                    td { (printable(item)) }
                                    td.n { (thousands(reach.tried)) }
                                    td.n { (thousands(reach.reached)) }
                                }
                            } }
                        }
                    }
                } }
            }
        }
    }
}

/// The page of a suite, for a file in the folder `suites` of a store.
pub fn suite_page(title: &str, headline: &str, tests: &[TestRecord]) -> String {
    let body = html! {
        section.hero { h1 { "Suite " (title) ": " (headline) } }
        section.card { div.scroll tabindex="0" { table {
            thead { tr { th {} th { "test" } th { "expected" } th { "verdicts" } th.n { "took" } } }
            tbody { @for test in tests { tr {
                @let (class, word) = class_and_word(test);
                td { span.word.(class) { (word) } }
                td {
                    @if test.run.is_empty() { (test.name) }
                    @else { a href=(format!("../{}/report.html", percent_encoded(&test.run))) { (test.name) } }
                }
                td { (test.expected()) }
                td { (printable(&test.seen())) }
                td.n { (format!("{:.1} s", test.took_s)) }
            } } }
        } } }
    };
    frame(&format!("{headline} · {title}"), "", Links::Files, &body)
}

fn class_and_word(test: &TestRecord) -> (&'static str, &'static str) {
    if test.skipped.is_some() {
        ("incomplete", "skipped")
    } else if test.right {
        ("right", "right")
    } else if test.runs == 0 {
        ("unknown", "not run")
    } else {
        ("wrong", "wrong")
    }
}

/// The list of hunts for `squall serve`.
pub(crate) fn list_page(hunts: &[Hunt]) -> String {
    let body = html! {
        section.card {
            h2 { "Hunts" }
            @if hunts.is_empty() {
                p.empty { "There are no hunts yet. " code { "squall hunt" } " makes one." }
            } @else {
                div.scroll { table {
                    thead { tr { th { "result" } th { "hunt" } th { "findings" } th.n { "runs" } th.n { "time" } } }
                    tbody { @for hunt in hunts { tr {
                        @let findings = hunt.findings();
                        @let assessment = hunt.assessment(&findings);
                        td {
                            @if hunt.is_running() { span.word.running { "running" } }
                            @else { span.word.(assessment.conclusion.class()) { (assessment.conclusion) } }
                        }
                        td { a href=(format!("/hunts/{}", percent_encoded(&hunt.id()))) { (hunt.id()) } }
                        td { (hunt.headline_with_runs(&findings, &assessment)) div.quiet { (assessment.reach()) } }
                        td.n { (thousands(hunt.runs.len())) }
                        td.n { (duration(hunt.header.elapsed_s as u64)) }
                    } } }
                } }
            }
        }
    };
    frame("Hunts", "", Links::Server, &body)
}

fn frame(title: &str, id: &str, links: Links, body: &Markup) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                (layout::head(title, POLICY, &STYLES))
                script { (PreEscaped(THEME)) }
            }
            body {
                header.bar {
                    (layout::navigation(links != Links::Files, "Hunts"))
                    span.run-id { (id) }
                }
                main { (body) }
            }
        }
    };
    page.into_string()
}

fn lines(lines: Vec<String>) -> Markup {
    html! { @if !lines.is_empty() { ul { @for line in &lines { li { (prose(line)) } } } } }
}

fn command(text: &str) -> Markup {
    html! { @if !text.is_empty() { div.again { code tabindex="0" { (printable(text)) } } } }
}

fn resumable() -> Markup {
    html! { "The same command with " code { "--resume" } " continues it." }
}

fn duration(seconds: u64) -> String {
    humantime::format_duration(Duration::from_secs(seconds)).to_string()
}
