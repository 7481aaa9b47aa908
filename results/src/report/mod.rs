//! The report of a run: one self-contained HTML file that needs no network and no other files.
//!
//! Rust renders the text, the tables and the diagrams of the proofs, so that they appear without JavaScript. The
//! operations are embedded as binary columns (see [`columns`]), from which `report.js` and its parts draw the charts on
//! a shared time axis.

mod anomaly;
mod bands;

mod blame;
mod card;
mod columns;
pub(crate) mod context;
mod graph;
mod header;

mod html;
mod issue;
mod lost_data;
mod meta;
pub(crate) mod nodes;
mod ops;
pub(crate) mod rules;
mod score;
mod sections;
mod sketch;
mod tables;
mod units;
mod words;

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use serde::Serialize;
use squall_history::{Evaluation, Fault, FinalRecovery, JournalEffects, RuleTotals, faults};

use crate::store::files;
use crate::{CallStory, Run, RunData};
pub(crate) use anomaly::{counted as anomalies_counted, with_parts};
use base64::prelude::{BASE64_STANDARD, Engine as _};
pub(crate) use blame::{DESTROYS, Witnesses, dormant_damage};
use blame::{Near, When};
use context::Context;
pub(crate) use html::{capitalized, json_in_script, percent_encoded, prose};
pub(crate) use lost_data::lost_data;
use meta::Meta;
use ops::Ops;
pub use score::Losses;
use score::Scorecard;
pub(crate) use units::span;

const PAGE: &str = include_str!("../web/report/report.html");
const STYLE: &str = include_str!("../web/report/report.css");
/// The page's scripts in dependency order: later ones use earlier ones.
const SCRIPTS: [&str; 20] = [
    include_str!("../web/report/data.js"),
    include_str!("../web/report/rows.js"),
    include_str!("../web/report/words.js"),
    include_str!("../web/report/charts/density.js"),
    include_str!("../web/report/charts/axis.js"),
    include_str!("../web/report/charts/track.js"),
    include_str!("../web/report/charts/charts.js"),
    include_str!("../web/report/charts/latency.js"),
    include_str!("../web/report/charts/clocks.js"),
    include_str!("../web/report/charts/futures.js"),
    include_str!("../web/report/charts/timeline.js"),
    include_str!("../web/report/charts/nodes.js"),
    include_str!("../web/report/logs.js"),
    include_str!("../web/report/search.js"),
    include_str!("../web/report/filter.js"),
    include_str!("../web/report/inspect.js"),
    include_str!("../web/report/charts/marks.js"),
    include_str!("../web/report/cluster.js"),
    include_str!("../web/report/replay.js"),
    include_str!("../web/report/report.js"),
];

/// The report of one run.
pub struct Report<'a> {
    data: &'a RunData,
    /// The folder with the logs and other evidence.
    run: Option<&'a Run>,
}

/// A short summary of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outline {
    /// The run's coverage: `2,391 ops in 60.0 s: 2,301 ok, 60 fail, 30 info; 6 partitions, 4 kills, all confirmed`.
    pub coverage: String,
    /// The remarks on the run, one sentence each.
    pub warnings: Vec<String>,
    /// The faults that were in force at the worst anomaly, with their receipts.
    pub during: Vec<String>,
}

/// The availability and latency that clients observed in one state of the cluster.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Availability {
    /// `normal`, or a kind of fault. An operation counts towards every fault that was active while it ran. `partition`
    /// may be followed by `partition, majority side` and `partition, minority side`, split by the client's node.
    pub state: String,
    /// The number of client operations.
    pub ops: u64,
    /// The number of operations that the system answered, with ok or with a compare-and-set mismatch. An answer that
    /// arrived only after the fault was healed does not count.
    pub answered: u64,
    /// Median latency of operations that were ok.
    pub p50_ns: Option<u64>,
    /// The 99th percentile latency of operations that were ok.
    pub p99_ns: Option<u64>,
    /// The longest time from a healing until every node that the fault had touched answered again.
    pub recovered_ns: Option<u64>,
    /// The stale reads and lost writes among these operations.
    pub losses: Losses,
}

impl<'a> Report<'a> {
    /// Creates the report of a run. Nothing is computed yet.
    pub fn new(data: &'a RunData) -> Report<'a> {
        Report { data, run: None }
    }

    /// Adds the logs, messages and other evidence in the folder of the run.
    #[must_use]
    pub fn with_evidence_of(self, run: &'a Run) -> Report<'a> {
        Report { run: Some(run), ..self }
    }

    /// The summary at the top of the page, as plain text, so that the terminal and the page agree.
    pub fn outline(&self) -> Outline {
        self.outline_and_nearest_fault().0
    }

    /// The outline, and the fault nearest to the worst anomaly if none was in force:
    /// `0.2 s after kill n1 was healed (receipt: …)`.
    pub fn outline_and_nearest_fault(&self) -> (Outline, Option<String>) {
        let data = self.data;
        let bands = self.bands();
        let worst = self.worst(&bands);
        let in_force = |Near { fault, .. }: &Near<'_>| {
            format!("{} {} (receipt: {})", fault.fault, fault.what, fault.evidence())
        };
        let outline = Outline {
            coverage: header::coverage(data, &bands, data.history.is_keyed()),
            warnings: data.notes.clone(),
            during: worst.iter().filter(|near| near.when == When::During).map(in_force).collect(),
        };
        let nearest = worst.first().filter(|near| near.when != When::During);
        (outline, nearest.map(|near| format!("{} (receipt: {})", near.name(), near.fault.evidence())))
    }

    /// A sentence on the age of the data that a power failure discarded before the worst anomaly.
    pub fn lost_data(&self) -> Option<String> {
        lost_data(self.data, self.data.verdict.as_ref()?.all_anomalies().first()?)
    }

    /// The faults of the run. A fault that was never healed lasts until the end of the history.
    fn bands(&self) -> Vec<Fault> {
        faults(&self.data.faults, self.data.history.end_ns())
    }

    /// The faults to show with the worst anomaly, except those that its [`CallStory`] lists.
    fn worst<'b>(&self, bands: &'b [Fault]) -> Vec<Near<'b>> {
        let Some(verdict) = &self.data.verdict else { return Vec::new() };
        let anomalies = verdict.all_anomalies();
        let Some(worst) = anomalies.first() else { return Vec::new() };
        let effects = JournalEffects::new(&self.data.faults);
        let (history, calls) = (&self.data.history, CallStory::before(worst, self.data));
        let mut faults = blame::faults(self.data, &effects, worst, &Ops::of(history).witness(worst), bands);
        faults.retain(|near| !calls.lists(near.fault.id));
        faults
    }

    /// The stale reads and lost writes of the whole run.
    pub fn losses(&self) -> Losses {
        Losses::of(&self.data.history)
    }

    /// Availability, latency and losses, in normal operation first and then under each kind of fault.
    pub fn availability(&self) -> Vec<Availability> {
        let scorecard = Scorecard::of(self.data, &Ops::of(&self.data.history), &self.bands());
        let availability = |score: score::Score| Availability {
            recovered_ns: score.recoveries.iter().filter_map(|recovery| recovery.took_ns).max(),
            state: score.name(),
            losses: score.losses,
            ops: score.ops,
            answered: score.answered,
            p50_ns: score.p50_ns,
            p99_ns: score.p99_ns,
        };
        scorecard.scores.into_iter().map(availability).collect()
    }

    /// For each state of [`availability`](Report::availability) in which clients were active, the fraction of client
    /// time in which they were served, from 0 to 1. Unlike a fraction of operations, this gives blocked clients their
    /// full weight.
    pub fn time_served(&self) -> Vec<(String, f64)> {
        let scores = Scorecard::of(self.data, &Ops::of(&self.data.history), &self.bands()).scores;
        let at_work = scores.iter().filter(|score| score.client_ns > 0);
        at_work.map(|score| (score.name(), score.served_ns as f64 / score.client_ns as f64)).collect()
    }

    /// The longest time from any healing until the nodes answered again, to clients or to the final probe. `None`
    /// without a healing, or if the cluster never recovered.
    pub fn worst_recovery_ns(&self) -> Option<u64> {
        let (data, bands) = (self.data, self.bands());
        let probed = match FinalRecovery::last(&data.history) {
            Some(last) if !last.is_complete() => return None,
            last => last.map(|last| (last.recovery.took_s * 1e9) as u64),
        };
        let recoveries = score::recoveries(data, &Ops::of(&data.history), &bands);
        recoveries.iter().filter_map(|(_, recovery)| recovery.took_ns).chain(probed).max()
    }

    /// Renders the whole page to a string.
    pub fn render(&self) -> String {
        let mut page = Vec::new();
        self.write(&mut page).expect("writing to memory does not fail");
        String::from_utf8(page).expect("the page is made of strings")
    }

    /// Writes the page to a file, replacing it atomically.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn save(&self, path: &Path) -> anyhow::Result<()> {
        files::replace(path, |out| self.write(out))
    }

    /// Writes the page.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let data = self.data;
        let ops = Ops::of(&data.history);
        let bands = faults(&data.faults, ops.end_ns);
        let judged = data.verdict_with_nodes();
        let verdict = judged.as_ref();
        let found = verdict.map(|verdict| anomaly::find(verdict, data, &ops, &bands));
        let found = found.unwrap_or_default();
        let columns = columns::encode(&data.history, &ops);
        let keyed = columns.layout.keyed;
        let context = Context::of(self.run, data, found.first());
        for (nth, piece) in PAGE.split("{{").enumerate() {
            let (name, rest) =
                if nth == 0 { ("", piece) } else { piece.split_once("}}").unwrap_or(("", piece)) };
            match name {
                "" => {}
                "title" => write!(out, "{}", maud::html! { (header::shown_status(data)) " · " (data.id) }.0)?,
                "status" => write!(out, "{}", header::shown_status(data))?,
                "id" => write!(out, "{}", maud::html! { (data.id) }.0)?,
                "style" => out.write_all(STYLE.as_bytes())?,
                "header" => {
                    write!(
                        out,
                        "{}",
                        header::render(data, verdict, &bands, &found, &context.evidence, keyed).0
                    )?;
                }
                "anomalies" => {
                    let counted = verdict.map_or(0, anomaly::counted);
                    write!(out, "{}", card::section(data, &ops, &found, &context, keyed, counted).0)?;
                }
                "rules" => {
                    let card = |totals: &RuleTotals| {
                        let is_same = |rule: &Evaluation| rule.rule.id() == totals.rule.id();
                        let mut cards = found.iter().take(anomaly::CARDS);
                        cards.position(|found| found.rule.as_ref().is_some_and(is_same)).map(|at| at + 1)
                    };
                    if let Some(verdict) = verdict {
                        write!(out, "{}", rules::table::section(verdict, card).0)?;
                    }
                }
                "logs" => write!(out, "{}", sections::logs(&context.logs, &data.config.nodes).0)?,
                "log-lines" => {
                    out.write_all(
                        json_in_script(&context::lanes::log_columns(&context.logs).to_string()).as_bytes(),
                    )?;
                }
                "settings" => write!(out, "{}", header::settings(data).0)?,
                // Without timestamps there are no durations or latencies to show.
                "scorecard" if !data.history.is_timed() => {}
                // The gaps of an excerpt would count as outages.
                "scorecard" if data.history.excerpt_ns().is_some() => {}
                "scorecard" if ops.clients().next().is_none() => {}
                "scorecard" => {
                    let card = Scorecard::of(data, &ops, &bands);
                    write!(out, "{}", tables::scorecard(&card).0)?;
                }
                "sections" => {
                    write!(out, "{}", sections::checkers(data.verdict.as_ref()).0)?;
                    write!(out, "{}", sections::faults(data, &bands).0)?;
                    write!(
                        out,
                        "{}",
                        context::links::section(context.traffic.as_ref(), &data.config.nodes).0
                    )?;
                    write!(out, "{}", sections::files(data, &context.evidence).0)?;
                }
                "version" => out.write_all(env!("CARGO_PKG_VERSION").as_bytes())?,
                "meta" => {
                    let meta = Meta::of(data, &ops, &bands, verdict, &found, &columns.layout, &context);
                    out.write_all(json_in_script(&serde_json::to_string(&meta)?).as_bytes())?;
                }
                "texts" => write_texts(out, &columns.texts)?,
                "columns" => out.write_all(BASE64_STANDARD.encode(&columns.bytes).as_bytes())?,
                "script" => SCRIPTS.iter().try_for_each(|script| out.write_all(script.as_bytes()))?,
                other => return Err(io::Error::other(format!("the page has no part named {other}"))),
            }
            out.write_all(rest.as_bytes())?;
        }
        Ok(())
    }
}

impl Run {
    /// See [`Report::worst_recovery_ns`]. Reads the history of a run that had faults.
    pub fn worst_recovery_ns(&self) -> Option<u64> {
        let totals = self.totals()?;
        let data = if totals.faults > 0 { self.load().ok() } else { None };
        data.and_then(|data| Report::new(&data).worst_recovery_ns()).or(totals.recovery_ns)
    }

    /// Renders `report.html` from the files in the run's directory, and returns its path.
    pub fn write_report(&self) -> anyhow::Result<PathBuf> {
        self.write_report_of(&self.load()?)
    }

    /// Renders `report.html` from data that is already in memory, and returns its path.
    pub fn write_report_of(&self, data: &RunData) -> anyhow::Result<PathBuf> {
        let path = self.report_path();
        Report::new(data).with_evidence_of(self).save(&path)?;
        Ok(path)
    }
}

/// Writes one JSON text per line. This is unambiguous because the texts contain no raw line breaks.
fn write_texts(out: &mut dyn Write, texts: &[String]) -> io::Result<()> {
    for text in texts {
        out.write_all(json_in_script(text).as_bytes())?;
        out.write_all(b"\n")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
