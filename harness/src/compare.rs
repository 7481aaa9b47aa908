//! `squall compare`: several systems under one schedule of faults, side by side.
//!
//! CAP says that a system gives up answers or consistency while its nodes cannot reach each other, PACELC that it gives
//! up latency or consistency while they can (Abadi, IEEE Computer 2012). A comparison measures both sides: how many
//! requests were answered and how fast, and how old reads were, which writes were lost and which models held.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde::Serialize;
use squall_checkers::history::FinalRecovery;
use squall_checkers::{Budget, Judge, Unknown};
use squall_results::{Availability, Losses, Report, RunData, Store, seed_hex};

use crate::controller::plan::{UnsupportedWorkload, plan};
use crate::exit::{BadArgument, Exit, NothingRan};
use crate::runner::{Caller, Runner};
use crate::{Squall, TestSpec};

/// How long the search for the strongest model of a history may take.
const PROFILE_MAX: Duration = Duration::from_secs(20);

/// Reads and writes, of which age and order can be told.
const REGISTERS: &str = "staleness";

/// Elements that must stay.
const ELEMENTS: &str = "set";

/// What a system showed.
#[derive(Debug, Serialize)]
struct Measured {
    system: String,
    availability: Vec<Availability>,
    /// By state, the share of the clients' time in which they were served.
    time_served: BTreeMap<String, f64>,
    /// Old reads, and last writes of keys that are gone.
    losses: Losses,
    /// The strongest models that its reads and writes satisfy.
    holds: Vec<&'static str>,
    /// Elements of a set that are gone; none where a system has no sets.
    elements: Option<Losses>,
    /// The runs.
    runs: Vec<String>,
    /// Time until every node answered after the last healing.
    recovered_s: Option<f64>,
}

/// Runs every system under the faults and the load of `base`, and prints a table or one JSON document.
///
/// # Errors
/// A name that there is not, or a run that did not begin.
pub(crate) async fn compare(
    squall: &Squall,
    systems: &[String],
    base: TestSpec,
    store: &Store,
    json: bool,
) -> Result<Exit> {
    let seed = base.seed.unwrap_or_else(crate::seed::fresh);
    let base = TestSpec { keep_going: true, allow_unrecovered: true, ..base.seed(seed) };
    let specs: Vec<TestSpec> =
        systems.iter().map(|name| of_system(squall, name, &base)).collect::<Result<_, _>>()?;
    eprintln!("seed     {}", seed_hex(seed));
    let runner = Runner::new(squall, store, Caller::Batch)?;
    let mut measured = Vec::new();
    for (name, spec) in systems.iter().zip(specs) {
        let mut runs = Vec::new();
        for workload in [REGISTERS, ELEMENTS] {
            eprintln!("running  {name}, workload {workload}");
            let spec = spec.clone().workload(workload);
            let planned = plan(squall, &spec, store, seed, true);
            if workload == ELEMENTS && planned.is_err_and(|error| error.is::<UnsupportedWorkload>()) {
                continue;
            }
            let child = runner.run(spec).await?;
            if let Some(exit) = runner.stop.signal() {
                return Ok(exit);
            }
            let outcome = child.outcome.map_err(|error| NothingRan(error.to_string()));
            runs.push(store.find(&outcome.with_context(|| format!("{name}, {workload}"))?.id)?.load()?);
        }
        // On a thread of its own, so that signals are handled during the search for models.
        let name = name.clone();
        measured.push(tokio::task::spawn_blocking(move || measure(&name, &runs[0], runs.get(1))).await?);
    }
    if json {
        println!("{}", serde_json::to_string_pretty(&measured)?);
    } else {
        print!("{}", table(&measured));
    }
    Ok(Exit::Valid)
}

/// The test `base` for a design of the reference KV, a target or a target file.
fn of_system(squall: &Squall, name: &str, base: &TestSpec) -> Result<TestSpec, BadArgument> {
    let of_target = |target: &str| TestSpec { target: target.to_owned(), ..base.clone() };
    let designs = || squall_refkv::catalog::DESIGNS.iter().map(|design| design.name);
    if designs().any(|design| design == name) {
        return Ok(TestSpec { options: vec![format!("design={name}")], ..of_target("refkv") });
    }
    if squall.find_target(name).is_ok() || std::path::Path::new(name).is_file() {
        return Ok(of_target(name));
    }
    let names = designs().chain(squall.targets.iter().map(|target| target.name));
    Err(BadArgument(Unknown::new("design or target", name, names).to_string()))
}

fn measure(system: &str, registers: &RunData, elements: Option<&RunData>) -> Measured {
    let profile = Judge::profile(&registers.history, &Budget::default().time(PROFILE_MAX));
    let report = Report::new(registers);
    Measured {
        system: system.to_owned(),
        availability: report.availability(),
        time_served: report.time_served().into_iter().collect(),
        losses: report.losses(),
        holds: profile.map(|(profile, _)| profile.strongest).unwrap_or_default(),
        elements: elements.map(|elements| Report::new(elements).losses()),
        runs: [registers].into_iter().chain(elements).map(|run| run.id.clone()).collect(),
        recovered_s: FinalRecovery::last(&registers.history)
            .filter(FinalRecovery::is_complete)
            .map(|last| last.recovery.took_s),
    }
}

/// A column for each system.
fn table(measured: &[Measured]) -> String {
    let mut rows: Vec<Vec<String>> = Vec::new();
    let mut row = |name: String, cell: &dyn Fn(&Measured) -> String| {
        rows.push([name].into_iter().chain(measured.iter().map(cell)).collect());
    };
    row(String::new(), &|of| of.system.clone());
    let mut states: Vec<&str> = Vec::new();
    for state in measured.iter().flat_map(|of| &of.availability).map(|state| state.state.as_str()) {
        if !states.contains(&state) {
            states.push(state);
        }
    }
    for state in states {
        let of = |cell: fn(&Availability) -> String| {
            move |of: &Measured| {
                of.availability.iter().find(|other| other.state == state).map_or_else(none, cell)
            }
        };
        let when = if state == "normal" { "normally".to_owned() } else { format!("during {state}") };
        row(format!("time served {when}"), &|of| {
            of.time_served.get(state).map_or_else(none, |share| format!("{:.1} %", 100.0 * share))
        });
        row("  latency, half of the requests".to_owned(), &of(|state| milliseconds(state.p50_ns)));
        row("  latency, 99 % of them".to_owned(), &of(|state| milliseconds(state.p99_ns)));
        let heals = |of: &Measured| {
            of.availability.iter().any(|other| other.state == state && other.recovered_ns.is_some())
        };
        if measured.iter().any(heals) {
            row("  slowest recovery".to_owned(), &of(|state| milliseconds(state.recovered_ns)));
        }
    }
    row("recovery after the last fault".to_owned(), &|of| {
        of.recovered_s.map_or_else(none, |took| format!("{:.1} ms", took * 1e3))
    });
    row("stale reads".to_owned(), &|of| share(of.losses.stale, of.losses.reads));
    row("  the oldest".to_owned(), &|of| format!("{:.0} ms", of.losses.oldest_ns as f64 / 1e6));
    let lost = |losses: Losses| format!("{} of {}", losses.lost, losses.writes);
    if measured.iter().any(|of| of.elements.is_some()) {
        row("acknowledged elements lost".to_owned(), &|of| of.elements.map_or_else(none, lost));
    }
    row("last writes of keys lost".to_owned(), &|of| lost(of.losses));
    row("strongest model that held".to_owned(), &|of| match of.holds.as_slice() {
        [] => "none".to_owned(),
        holds => holds.join(", "),
    });
    let columns = measured.len() + 1;
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..columns).map(width).collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}"));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}

fn none() -> String {
    "-".to_owned()
}

fn share(part: u64, whole: u64) -> String {
    if whole == 0 { none() } else { format!("{:.1} %", 100.0 * part as f64 / whole as f64) }
}

fn milliseconds(ns: Option<u64>) -> String {
    ns.map_or_else(none, |ns| format!("{:.1} ms", ns as f64 / 1e6))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use squall_checkers::{Op, Process, Type};

    use super::*;

    fn system(name: &str, state: &str, answered: u64) -> Measured {
        let availability = Availability {
            state: state.to_owned(),
            ops: 200,
            answered,
            p50_ns: Some(1_500_000),
            p99_ns: Some(9_000_000),
            recovered_ns: None,
            losses: Losses::default(),
        };
        Measured {
            system: name.to_owned(),
            availability: vec![availability],
            time_served: [(state.to_owned(), answered as f64 / 200.0)].into(),
            losses: Losses { reads: 100, stale: 7, oldest_ns: 120_400_000, writes: 9, lost: 2 },
            holds: vec!["causal"],
            elements: Some(Losses { writes: 50, lost: 3, ..Losses::default() }),
            runs: Vec::new(),
            recovered_s: Some(0.25),
        }
    }

    #[test]
    fn a_system_that_answers_and_takes_no_writes_has_not_recovered() {
        for (error, recovered_s) in [(None, Some(0.5)), (Some("no quorum"), None)] {
            let expected = json!({"within_s": 30.0, "write_error": error});
            let value = json!({"took_s": 0.5, "nodes": {"n1": 0.5}, "expected": expected});
            let event = Op::new("recover").process(Process::Nemesis).kind(Type::Info).value(value);
            let run = RunData { history: [event].into_iter().collect(), ..RunData::default() };
            assert_eq!(measure("raft", &run, None).recovered_s, recovered_s);
        }
    }

    #[test]
    fn systems_stand_side_by_side() {
        let table = table(&[system("raft", "normal", 200), system("quorum", "partition", 199)]);
        let row = |name: &str| -> Vec<&str> {
            let line = table.lines().find(|line| line.starts_with(name)).unwrap();
            line[name.len()..].split("  ").map(str::trim).filter(|cell| !cell.is_empty()).collect()
        };
        assert_eq!(row("time served normally"), ["100.0 %", "-"]);
        assert_eq!(row("time served during partition"), ["-", "99.5 %"]);
        assert_eq!(row("stale reads"), ["7.0 %", "7.0 %"]);
        assert_eq!(row("acknowledged elements lost"), ["3 of 50", "3 of 50"]);
        assert_eq!(row("last writes of keys lost"), ["2 of 9", "2 of 9"]);
        assert_eq!(row("strongest model that held"), ["causal", "causal"]);
    }
}
