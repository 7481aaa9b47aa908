//! The top of the report, with the verdict and what the run covered, and the later section on the run's settings.

use maud::{Markup, html};
use squall_history::text::{count, printable, thousands};
use squall_history::{
    DeadLoop, Evaluation, Fault, FaultSummary, FinalRecovery, History, Obligation, Subject, Verdict,
    node_names, oks_by_key,
};

use super::anomaly::Found;

use super::html::{capitalized, prose};
use super::units;
use crate::{Evidence, RunConfig, RunData, RunStatus, Timestamp, Totals};

/// A key with fewer ok operations than this is reported as barely tested.
const FEW: u64 = 10;

/// A headline longer than this many characters uses a smaller font.
const LONG: usize = 72;
/// The most doubts that are shown.
const DOUBTS_MAX: usize = 8;

/// The maximum number of faults that the header lists.
const FAULTS: usize = 2;

pub(crate) fn status(data: &RunData) -> RunStatus {
    data.verdict.as_ref().map_or(RunStatus::Incomplete, |verdict| verdict.valid.into())
}

/// The status in the title and the banner.
pub(crate) fn shown_status(data: &RunData) -> RunStatus {
    status(data).shown(data.config.is_cut_off())
}

/// One line on what a run covered: `2,391 ops: 2,301 ok, 60 fail, 30 info; 6 partitions, 4 kills, all confirmed`.
pub(crate) fn coverage(data: &RunData, bands: &[Fault], keyed: bool) -> String {
    let totals = Totals::of(&data.history, &data.faults);
    if totals.ops == 0 && Evaluation::all(&data.history).is_empty() {
        return "No client operation was recorded.".to_owned();
    }
    let lasted = match data.history.is_timed() {
        true => format!(" in {}", units::span(totals.duration_ns)),
        false => String::new(),
    };
    let [ok, fail, info] = [totals.ok, totals.fail, totals.info].map(thousands);
    let mut line = match totals.ops {
        0 => format!("no client operations{lasted}"),
        ops => format!("{}{lasted}: {ok} ok, {fail} fail, {info} info", count(ops, "op")),
    };
    // The faults of an imported history are unknown.
    if !bands.is_empty() || !data.config.argv.is_empty() {
        line += &format!("; {}", FaultSummary::of(bands));
    }
    if let Some(last) = FinalRecovery::last(&data.history) {
        let took_ns = (last.recovery.took_s * 1e9) as u64;
        let is_doubted = data.verdict.as_ref().is_some_and(|verdict| verdict.lacks(Subject::Recovery));
        let has_dead_loop = !DeadLoop::all(&data.history).is_empty();
        line += &match last.is_complete() {
            true if is_doubted || has_dead_loop => {
                format!("; all nodes answered in {}", units::span(took_ns))
            }
            true => format!("; recovered in {}", units::span(took_ns)),
            false => "; not recovered".to_owned(),
        };
    }
    let keyed = keyed && !data.history.has_own_operations();
    let few = if keyed && data.history.excerpt_ns().is_none() { keys_with_few_ok(&data.history) } else { 0 };
    if few > 0 {
        line += &format!("; {} had fewer than {FEW} ok ops", count(few, "key"));
    }
    line
}

fn keys_with_few_ok(history: &History) -> u64 {
    oks_by_key(history).iter().filter(|ok| **ok < FEW).count() as u64
}

/// Renders the header: the verdict, the worst anomaly if there is one, the coverage and any warnings.
pub(crate) fn render(
    data: &RunData,
    verdict: Option<&Verdict>,
    bands: &[Fault],
    found: &[Found<'_>],
    evidence: &Evidence,
    keyed: bool,
) -> Markup {
    let status = status(data);
    let worst = found.first().filter(|_| status == RunStatus::Invalid);
    let summary = summary(data, verdict, status);
    // If the summary ends with the anomaly's sentence, which is already the headline, keep only the part before it.
    let sentence = worst.map_or("", |worst| worst.anomaly.sentence.as_str());
    let found = summary.strip_suffix(sentence).map_or(summary.as_str(), |found| found.trim_end_matches(": "));
    let first = worst.map_or_else(|| capitalized(&summary), |worst| worst.headline().0);
    let lead = worst.map(Found::lead).filter(|lead| lead.iter().any(|part| !part.is_empty()));
    let told = |line: &&String| !line.is_empty() && capitalized(line) != first && *line != sentence;
    let coverage = coverage(data, bands, keyed);
    let faults = worst.map(Found::named_faults).unwrap_or_default();
    html! {
        section class=(format!("hero {}", shown_status(data))) {
            p.verdict { (shown_status(data)) }
            h1.long[first.chars().count() > LONG] { (prose(&first)) }
            @if let Some([then, calls]) = &lead { p.lead { (prose(then)) (prose(calls)) } }
            @for line in leads(data, verdict, status).iter().filter(told) { p.lead { (prose(line)) } }
            @for near in faults.iter().take(FAULTS) {
                @let [before, after] = near.around();
                p.during {
                    (before) " " (near.fault.fault) " " b { (near.fault.what) } (after) " "
                    span { "receipt: " (near.fault.evidence()) }
                }
            }
            @if let Some(sentence) = worst.and_then(|worst| super::lost_data(data, worst.anomaly)) {
                p.during { (sentence) }
            }
            @if let Some(after) = worst.and_then(|worst| evidence.after_healing_of(worst.anomaly)) {
                p.during { "after healing, " b { (after.sentence) } }
            }
            (pauses_and_futures(data))
            p.coverage {
                @if worst.is_some() && told(&&found.to_owned()) { (prose(found)) br; }
                (coverage)
            }
            @if let Some(shown) = data.history.excerpt_ns() {
                p.warning { (prose(&format!(
                    "This run is long, so the page shows only the operations from {:.1} s to {:.1} s and those of the \
                     anomalies. `squall report {}` writes the whole page, with its scorecard.",
                    shown.start as f64 / 1e9,
                    shown.end as f64 / 1e9,
                    data.id
                ))) }
            }
            @let doubts = if worst.is_some() { Vec::new() } else { doubts(data) };
            @for warning in doubts.iter().chain(&data.notes) {
                p.warning { (prose(warning)) }
            }
        }
    }
}

/// The pauses of a deterministic run, and the moment at which it was decided.
fn pauses_and_futures(data: &RunData) -> Markup {
    let determinism = data.config.determinism().unwrap_or_default();
    html! {
        @if let [first, points @ ..] = determinism.pauses.as_slice() {
            p.during { (first) @for point in points { br; b { (point) } } }
        }
        @if let Some(curve) = &determinism.futures {
            p.during {
                (curve.sentence())
                @for event in &curve.events { br; b { (event) } }
                @if let Some(command) = curve.hold_command(&data.id) {
                    br; "to look at that moment: " code { (command) }
                }
            }
        }
    }
}

/// Renders the run's settings and the command that repeats it. Empty for an imported history.
pub(crate) fn settings(data: &RunData) -> Markup {
    html! {
        @if !data.config.target.is_empty() {
            section.card #settings {
                h2 { "How to run it again" }
                div.again {
                    code #again tabindex="0" { (data.config.again()) }
                    button.button type="button" data-copy="again" { "Copy" }
                }
                @if let Some(again) = data.config.again_in_folder() {
                    p.quiet.elsewhere { "On another machine, inside a copy of this run's folder:" }
                    div.again {
                        code #again-in-folder tabindex="0" { (again) }
                        button.button type="button" data-copy="again-in-folder" { "Copy" }
                    }
                    @if let Some(missing) = data.config.missing_inputs() { p.quiet { (missing) } }
                }
                (facts(&data.config))
            }
        }
    }
}

/// A one-line summary of the result.
fn summary(data: &RunData, verdict: Option<&Verdict>, status: RunStatus) -> String {
    match (verdict, status) {
        (_, RunStatus::Valid) if data.config.is_cut_off() => {
            let lasted = units::span(data.history.end_ns());
            format!("The run was cut off after {lasted}. Nothing was found until then.")
        }
        (Some(verdict), _) if !verdict.summary.is_empty() => verdict.summary.to_string(),
        (_, RunStatus::Valid) => "Nothing was found.".to_owned(),
        (_, RunStatus::Incomplete) => "There is no verdict.".to_owned(),
        _ => format!("{} on {}", data.config.workload, data.config.target),
    }
}

/// The sentences below the headline.
fn leads(data: &RunData, verdict: Option<&Verdict>, status: RunStatus) -> Vec<String> {
    let mut leads: Vec<String> =
        verdict.and_then(|verdict| verdict.reason.as_deref()).map(str::to_owned).into_iter().collect();
    if status == RunStatus::Incomplete {
        leads.push(format!(
            "The run was cut short, or is still running. `squall check {}` checks the recorded part.",
            data.id
        ));
    }
    leads
}

/// A sentence for each doubt of the run, with its name. One that the reason of the verdict quotes is only named.
pub(crate) fn doubts(data: &RunData) -> Vec<String> {
    let reason = data.verdict.as_ref().and_then(|verdict| verdict.reason.as_deref()).unwrap_or_default();
    let doubts = Obligation::doubts(&Obligation::all(&data.history));
    let mut sentences = Vec::new();
    for doubt in doubts.iter().take(DOUBTS_MAX) {
        let label = if doubt.accepted { "Accepted doubt" } else { "Doubt" };
        let sentence = if reason.contains(&doubt.sentence) { "see above" } else { &doubt.sentence };
        sentences.push(printable(&format!("{label} `{}`: {sentence}.", doubt.name)).into_owned());
    }
    if doubts.len() > DOUBTS_MAX {
        sentences
            .push(format!("The history's event `obligations` lists {} more.", doubts.len() - DOUBTS_MAX));
    }
    sentences
}

fn facts(config: &RunConfig) -> Markup {
    let options = [&config.target_options, &config.workload_options, &config.nemesis_options];
    let options: Vec<String> = options
        .iter()
        .flat_map(|table| table.iter())
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    let rate = config.rate_hz.filter(|rate| rate.is_finite()).map(|rate| format!("{rate} ops/s"));
    let clock = |seconds: f64| (seconds > 0.0 && seconds.is_finite()).then(|| format!("{seconds} s"));
    let started = (config.started.unix_ms > 0).then(|| config.started.human());
    let zero = config.zero_unix_ns().map(|ns| Timestamp::from_unix_ms(ns / 1_000_000).to_string());
    let tested = config.tested().facts();
    let facts = [
        ("Target", config.target.clone()),
        ("Server version", config.server_version().unwrap_or_default().to_owned()),
        ("Workload", config.workload.clone()),
        ("Nemeses", config.nemeses.join(", ")),
        ("Nodes", node_names::brief(&config.nodes, ", ")),
        ("Clients", if config.concurrency > 0 { config.concurrency.to_string() } else { String::new() }),
        ("Rate", rate.unwrap_or_default()),
        ("Time limit", clock(config.time_limit_s).unwrap_or_default()),
        ("Options", options.join(" ")),
        ("Seed", if started.is_some() { crate::seed_hex(config.seed) } else { String::new() }),
        ("Started", started.unwrap_or_default()),
        ("Second 0", zero.unwrap_or_default()),
        ("squall", config.version.clone()),
    ];
    html! {
        dl.facts {
            @for (name, value) in facts.iter().chain(&tested).filter(|(_, value)| !value.is_empty()) {
                div { dt { (name) } dd { (value) } }
            }
        }
    }
}
