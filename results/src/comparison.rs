//! A side-by-side comparison of two runs.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde::Serialize;
use squall_history::text::thousands;
use squall_history::{FaultCount, FaultSummary, faults};

use crate::report::{anomalies_counted, span};
use crate::stats::activity::step_for;
use crate::stats::totals::mismatches;
use crate::{Activity, Figures, Report, Run, RunConfig, RunData, RunStatus, seed_hex};

/// A comparison of two runs, with one row per property.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Comparison {
    /// The ids of the runs.
    pub runs: [String; 2],
    /// Verdicts, measurements, faults and settings.
    pub rows: Vec<Row>,
    /// The operations of each run over time. Both use the same bucket width.
    pub activity: [Activity; 2],
}

/// One property of both runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Row {
    /// `result`, `operations`, `faults` or `settings`.
    pub section: &'static str,
    /// The property.
    pub name: String,
    /// The value in each run; empty if the run lacks the property.
    pub values: [String; 2],
    /// Whether the values differ.
    pub differs: bool,
}

/// The properties of one run by section and name, in the order in which they are shown.
type Properties = Vec<(&'static str, String, String)>;

impl Comparison {
    /// Reads and compares two runs.
    ///
    /// # Errors
    /// Fails if either run cannot be read.
    pub fn of(runs: [&Run; 2]) -> Result<Comparison> {
        let data = [runs[0].load()?, runs[1].load()?];
        let step = step_for(data.iter().map(|data| data.history.end_ns()).max().unwrap_or(0));
        let properties = [0, 1].map(|at| properties(runs[at], &data[at]));
        Ok(Comparison {
            runs: runs.map(|run| run.id().to_owned()),
            rows: rows(&properties),
            activity: data.map(|data| Activity::of(&data.history, &data.faults, step)),
        })
    }
}

fn rows(properties: &[Properties; 2]) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for section in ["result", "operations", "faults", "settings"] {
        let begin = rows.len();
        for (at, side) in properties.iter().enumerate() {
            for (_, name, value) in side.iter().filter(|(of, _, _)| *of == section) {
                let known = rows[begin..].iter().position(|row| row.name == *name).map(|nth| begin + nth);
                let place = known.unwrap_or_else(|| {
                    rows.push(Row {
                        section,
                        name: name.clone(),
                        values: Default::default(),
                        differs: false,
                    });
                    rows.len() - 1
                });
                rows[place].values[at].clone_from(value);
            }
        }
    }
    for row in &mut rows {
        row.differs = row.values[0] != row.values[1];
    }
    rows
}

fn properties(run: &Run, data: &RunData) -> Properties {
    let mut all = Properties::new();
    let verdict = data.verdict_with_nodes();
    let status = verdict.as_ref().map_or(RunStatus::Incomplete, |verdict| verdict.valid.into());
    let summary = verdict.as_ref().map(|verdict| verdict.summary.to_string()).unwrap_or_default();
    all.push(("result", "verdict".into(), status.shown(data.config.is_cut_off()).to_string()));
    all.push(("result", "summary".into(), summary));
    let mut kinds: BTreeMap<String, u64> = BTreeMap::new();
    for anomaly in verdict.iter().flat_map(|verdict| verdict.all_anomalies()) {
        *kinds.entry(anomaly.kind.clone()).or_default() += 1;
    }
    // Checkers count more anomalies than they explain, and only the explained ones have a kind.
    let counted = verdict.as_ref().map_or(0, anomalies_counted);
    let bound = if counted > kinds.values().sum::<u64>() { "at least " } else { "" };
    all.push(("result", "anomalies".into(), thousands(counted)));
    all.extend(
        kinds.into_iter().map(|(kind, found)| ("result", kind, format!("{bound}{}", thousands(found)))),
    );

    let Figures { totals, p50_ns, p99_ns } =
        run.figures().unwrap_or_else(|| Figures::of(&data.history, &data.faults));
    let mismatches = mismatches(&data.history);
    let counts = [
        ("operations", totals.ops),
        ("ok", totals.ok),
        ("fail", totals.fail),
        ("of them cas mismatches", mismatches),
        ("info", totals.info),
    ];
    all.extend(counts.map(|(name, n)| ("operations", name.into(), thousands(n))));
    let spans = [
        ("median latency", p50_ns),
        ("p99 latency", p99_ns),
        ("worst recovery", Report::new(data).worst_recovery_ns()),
        ("final recovery", totals.recovery_ns),
        ("duration", Some(totals.duration_ns)),
    ];
    all.extend(spans.map(|(name, ns)| ("operations", name.into(), ns.map_or(String::new(), span))));

    let summary = FaultSummary::of(&faults(&data.faults, data.history.end_ns()));
    all.extend(summary.kinds.iter().map(|(kind, of_kind)| ("faults", kind.clone(), confirmed(of_kind))));
    all.extend(settings(&data.config).into_iter().map(|(name, value)| ("settings", name, value)));
    all
}

fn confirmed(faults: &FaultCount) -> String {
    match faults.total() - faults.confirmed {
        0 => format!("{}, all confirmed", thousands(faults.total())),
        _ => format!("{}, {} confirmed", thousands(faults.total()), thousands(faults.confirmed)),
    }
}

/// The fields of `run.toml` that configure the run. Omits `argv`, which repeats them, and notes, which are results.
fn settings(config: &RunConfig) -> Vec<(String, String)> {
    let mut all = vec![("command".to_owned(), config.test()), ("seed".to_owned(), seed_hex(config.seed))];
    let left_out: BTreeSet<&str> = ["argv", "seed", "notes", "refused", "zero_unix_ns", "inputs"].into();
    let table = toml::Table::try_from(config).unwrap_or_default();
    for (name, value) in table.iter().filter(|(name, _)| !left_out.contains(name.as_str())) {
        match value {
            toml::Value::Table(options) => {
                all.extend(options.iter().map(|(option, value)| (format!("{name}.{option}"), plain(value))));
            }
            value => all.push((name.clone(), plain(value))),
        }
    }
    all
}

/// Formats a value without TOML's quotes. Lists are comma-separated.
fn plain(value: &toml::Value) -> String {
    match value {
        toml::Value::String(text) => text.clone(),
        toml::Value::Array(items) => items.iter().map(plain).collect::<Vec<_>>().join(", "),
        value => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use squall_history::{Anomaly, CAS_MISMATCH, FaultEvent, History, Op, Phase, Type, Verdict, write_jsonl};

    use super::*;
    use crate::Store;
    use crate::Totals;

    #[test]
    fn differences_are_marked_and_missing_values_are_empty() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path());
        let config = |seed, workload: &str| RunConfig {
            seed,
            target: "refkv".into(),
            workload: workload.into(),
            nodes: vec!["n1".into(), "n2".into()],
            ..RunConfig::default()
        };
        let runs = [store.create(&config(1, "set")).unwrap(), store.create(&config(2, "set")).unwrap()];
        let totals = Totals { ops: 1200, ..Totals::default() };
        let figures = Figures { totals, p50_ns: None, p99_ns: Some(4_000_000) };
        runs[0].write_verdict_with(&Verdict::valid("set", "fine"), figures).unwrap();
        let lost = Anomaly::new("lost-write", "7 is lost", [0]);
        runs[1].write_verdict_with(&Verdict::invalid("set", "1 lost", vec![lost]), figures).unwrap();

        let comparison = Comparison::of([&runs[0], &runs[1]]).unwrap();
        let row = |name: &str| {
            let row = comparison.rows.iter().find(|row| row.name == name).unwrap();
            (row.section, row.values.each_ref().map(String::as_str), row.differs)
        };
        assert_eq!(row("verdict"), ("result", ["valid", "invalid"], true));
        assert_eq!(row("lost-write"), ("result", ["", "1"], true));
        assert_eq!(row("operations"), ("operations", ["1,200", "1,200"], false));
        assert_eq!(row("p99 latency"), ("operations", ["4.00 ms", "4.00 ms"], false));
        assert_eq!(row("seed"), ("settings", ["00000001", "00000002"], true));
        assert_eq!(row("nodes"), ("settings", ["n1, n2", "n1, n2"], false));
    }

    /// Regression test: the recovery time came only from the final probe, only 8 of 26 anomalies were counted, and
    /// compare-and-set mismatches were counted as refusals.
    #[test]
    fn comparison_and_trend_have_the_figures_of_the_report() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path());
        let cas = |at, kind| Op::new("cas").at(at).kind(kind);
        let mismatch = Op { error: Some(CAS_MISMATCH.into()), ..cas(2, Type::Fail) };
        let history: History =
            [cas(1, Type::Invoke), mismatch, cas(30, Type::Invoke), cas(720, Type::Ok)].into_iter().collect();
        let faults = [(10, Phase::Injected), (20, Phase::Healed)].map(|(time_ns, phase)| FaultEvent {
            id: 1,
            time_ns,
            phase,
            fault: "kill".into(),
            ..FaultEvent::default()
        });
        let journal = faults.each_ref().map(|event| serde_json::to_string(event).unwrap()).join("\n");
        let mut verdict = Verdict::invalid("register", "stale", vec![Anomaly::new("stale-read", "old", [0])]);
        verdict.counts.insert(squall_history::Count::Anomalies, 26);
        let runs = [1, 2].map(|seed| store.create(&RunConfig { seed, ..RunConfig::default() }).unwrap());
        for run in &runs {
            write_jsonl(&history, &mut std::fs::File::create(run.history_path()).unwrap()).unwrap();
            std::fs::write(run.faults_path(), &journal).unwrap();
            run.write_verdict(&verdict, &Totals { recovery_ns: Some(3), ..Totals::of(&history, &faults) })
                .unwrap();
        }
        let rows = Comparison::of(runs.each_ref()).unwrap().rows;
        let value = |name: &str| rows.iter().find(|row| row.name == name).unwrap().values[0].as_str();
        assert_eq!(["worst recovery", "final recovery"].map(value), ["700 ns", "3 ns"]);
        assert_eq!(["anomalies", "stale-read"].map(value), ["26", "at least 1"]);
        assert_eq!(["ok", "fail", "of them cas mismatches", "info"].map(value), ["1", "1", "1", "0"]);
        let in_trend = || store.trends().unwrap()[0].tests[0].points[0].recovery_ns;
        assert_eq!(in_trend(), Some(700));
        runs.iter().for_each(|run| std::fs::remove_file(run.history_path()).unwrap());
        assert_eq!(in_trend(), Some(700), "a history is read once");
    }
}
