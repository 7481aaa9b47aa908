//! The report of a run: one HTML file that needs nothing else, neither a network nor its neighbours.
//!
//! Rust writes the text, the tables and the pictures of the proofs, so that they are there without a script. The
//! operations go along as binary columns (see [`columns`]), from which `report.js` and its parts draw the shared time
//! axis.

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
mod meta;
pub(crate) mod nodes;
mod ops;
mod score;
mod sections;
mod sketch;
mod tables;
mod units;
mod words;

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use serde::Serialize;
use squall_history::{Fault, FinalRecovery, faults};

pub use crate::compat::halves;
use crate::store::files;
use crate::{Run, RunData};
pub(crate) use anomaly::{counted as anomalies_counted, with_parts};
use base64::prelude::{BASE64_STANDARD, Engine as _};
pub(crate) use blame::Witnesses;
use blame::{Near, When};
use context::Context;
pub(crate) use html::{json_in_script, percent_encoded, prose, shortened};
use meta::Meta;
use ops::Ops;
pub use score::Losses;
use score::Scorecard;
pub(crate) use units::span;

const PAGE: &str = include_str!("../web/report/report.html");
const STYLE: &str = include_str!("../web/report/report.css");
/// In order: later parts use earlier ones.
const SCRIPTS: [&str; 19] = [
    include_str!("../web/report/data.js"),
    include_str!("../web/report/rows.js"),
    include_str!("../web/report/words.js"),
    include_str!("../web/report/charts/density.js"),
    include_str!("../web/report/charts/axis.js"),
    include_str!("../web/report/charts/track.js"),
    include_str!("../web/report/charts/charts.js"),
    include_str!("../web/report/charts/latency.js"),
    include_str!("../web/report/charts/clocks.js"),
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

/// A run in a few lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outline {
    /// What it covered: `2,391 ops in 60.0 s: 2,301 ok, 60 fail, 30 info; 6 partitions, 4 kills, all confirmed`.
    pub coverage: String,
    /// What makes it weaker than it looks, a sentence each.
    pub warnings: Vec<String>,
    /// The faults that were in force at the worst anomaly, with their receipts.
    pub during: Vec<String>,
}

/// What clients met in one state of the cluster.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Availability {
    /// `normal`, or a kind of fault: an operation counts for each one that was in force while it ran. After `partition`
    /// there may be `partition, majority side` and `partition, minority side`, by the node that was asked.
    pub state: String,
    /// Operations of clients.
    pub ops: u64,
    /// Operations that the system answered: with ok, or that a compare-and-set found another value. An answer
    /// that had to wait for the healing does not count.
    pub answered: u64,
    /// Median latency of operations that were ok.
    pub p50_ns: Option<u64>,
    /// Latency that 99 % of them did not exceed.
    pub p99_ns: Option<u64>,
    /// The longest time from a healing until every node that the fault had touched answered again.
    pub recovered_ns: Option<u64>,
    /// Old reads and lost writes of those operations.
    pub losses: Losses,
}

impl<'a> Report<'a> {
    /// The report of that data. Nothing is computed yet.
    pub fn new(data: &'a RunData) -> Report<'a> {
        Report { data, run: None }
    }

    /// Adds the logs, messages and other evidence in the folder of the run.
    #[must_use]
    pub fn with_evidence_of(self, run: &'a Run) -> Report<'a> {
        Report { run: Some(run), ..self }
    }

    /// What the page says first, for a terminal: so both say the same.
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
            warnings: header::warnings(data, header::status(data), &bands),
            during: worst.iter().filter(|near| near.when == When::During).map(in_force).collect(),
        };
        let nearest = worst.first().filter(|near| near.when != When::During);
        (outline, nearest.map(|near| format!("{} (receipt: {})", near.name(), near.fault.evidence())))
    }

    /// The faults of the run, of which the last may go on to its end.
    fn bands(&self) -> Vec<Fault> {
        faults(&self.data.faults, self.data.history.end_ns())
    }

    /// The faults with which the worst anomaly is told.
    fn worst<'b>(&self, bands: &'b [Fault]) -> Vec<Near<'b>> {
        let Some(verdict) = &self.data.verdict else { return Vec::new() };
        let anomalies = verdict.all_anomalies();
        let Some(worst) = anomalies.first() else { return Vec::new() };
        blame::faults(&self.data.history, worst, &Ops::of(&self.data.history).witness(worst), bands)
    }

    /// Old reads and lost writes of the whole run.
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

    /// For each state of [`availability`](Report::availability) in which clients were at work, the share of their time
    /// in which they were served, from 0 to 1. Unlike a share of operations, it counts blocked clients in full.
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

    /// The whole page.
    pub fn render(&self) -> String {
        let mut page = Vec::new();
        self.write(&mut page).expect("writing to memory does not fail");
        String::from_utf8(page).expect("the page is made of strings")
    }

    /// Writes the page to a file, which is replaced as a whole.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn save(&self, path: &Path) -> anyhow::Result<()> {
        files::replace(path, |out| self.write(out))
    }

    /// Writes the page.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let data = self.data;
        let ops = Ops::of(&data.history);
        let bands = faults(&data.faults, ops.end_ns);
        let judged = data.verdict_and_sentences();
        let verdict = judged.as_ref().map(|(verdict, _)| verdict);
        let found = judged
            .as_ref()
            .map(|(verdict, sentences)| anomaly::find(verdict, sentences, &data.history, &ops, &bands));
        let found = found.unwrap_or_default();
        let columns = columns::encode(&data.history, &ops);
        let keyed = columns.layout.keyed;
        let context = Context::of(self.run, data, found.first());
        for (nth, piece) in PAGE.split("{{").enumerate() {
            let (name, rest) =
                if nth == 0 { ("", piece) } else { piece.split_once("}}").unwrap_or(("", piece)) };
            match name {
                "" => {}
                "title" => write!(out, "{}", maud::html! { (header::status(data)) " · " (data.id) }.0)?,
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
                "logs" => write!(out, "{}", sections::logs(&context.logs, &data.config.nodes).0)?,
                "log-lines" => {
                    out.write_all(
                        json_in_script(&context::lanes::log_columns(&context.logs).to_string()).as_bytes(),
                    )?;
                }
                "settings" => write!(out, "{}", header::settings(data).0)?,
                // Without times nothing lasted, and nothing was late.
                "scorecard" if !data.history.is_timed() => {}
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
                    let meta = Meta::of(data, &ops, &bands, verdict, &found, &columns.layout, &context.roles);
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

    /// Renders `report.html` from what the directory holds, and returns its path.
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

/// JSON texts, one a line: JSON has no raw line breaks inside.
fn write_texts(out: &mut dyn Write, texts: &[String]) -> io::Result<()> {
    for text in texts {
        out.write_all(json_in_script(text).as_bytes())?;
        out.write_all(b"\n")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
