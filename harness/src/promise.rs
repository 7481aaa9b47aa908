//! What judges a run of a system that promises less than linearizability.

use squall_checkers::history::Origin;
use squall_checkers::registry::{self, CheckerEntry, Facts, ModelEntry};
use squall_checkers::{Budget, Checker, History, SetFull, Unknown, Verdict};
use squall_results::RunConfig;

/// Promises for which workloads are made: their own checkers judge.
const STRONGEST: [&str; 2] = ["linearizable", "strict-serializable"];

/// Key in `run.toml` for the promise by which a run was judged.
pub(crate) const RECORDED: &str = "model";

/// The workload and the promise by which a run is judged.
pub(crate) fn origin(config: &RunConfig) -> Origin {
    let model = config.extra.get(RECORDED).and_then(toml::Value::as_str);
    Origin { workload: config.workload.clone(), model: model.map(str::to_owned) }
}

/// Consistency checkers of workloads, and the weaker promises that include each. Checkers that are not here judge what
/// an object is, such as `total-queue`, and stay whatever is promised.
const INCLUDED_IN: &[(&str, &[&str])] = &[
    ("linearizable", &[]),
    ("set", &[]),
    ("append", &[]),
    ("rw-register", &[]),
    ("rw-register-serializable", &["strong-session-serializable", "serializable"]),
    ("sequential", &["sequential"]),
    ("causal-convergence", &["sequential", "causal-convergence"]),
    ("causal-memory", &["sequential", "causal-memory"]),
    ("causal", CAUSAL),
    ("session", CAUSAL),
    ("pram", &["sequential", "causal", "causal-convergence", "causal-memory", "pram"]),
    ("bank", SNAPSHOTS),
    ("long-fork", PREFIXES),
];

const CAUSAL: &[&str] = &["sequential", "causal", "causal-convergence", "causal-memory"];
const SNAPSHOTS: &[&str] = &[
    "strong-session-serializable",
    "serializable",
    "strong-session-snapshot-isolation",
    "snapshot-isolation",
    "parallel-snapshot-isolation",
];
const PREFIXES: &[&str] = &[
    "strong-session-serializable",
    "serializable",
    "strong-session-snapshot-isolation",
    "snapshot-isolation",
    "prefix",
];

/// Whether a promise, if there is one, is weaker than what workloads are made for.
pub(crate) fn is_weaker(promise: Option<&str>) -> bool {
    promise.is_some_and(|promise| !STRONGEST.contains(&promise))
}

/// The checkers of a workload as far as this promise includes them, and the checker of the promise itself. A promise is
/// `linearizable`, a model (`squall list models`) or, where no model says it, a checker (`squall list checkers`).
///
/// # Errors
/// A promise that is none of these.
pub(crate) fn judges(
    promise: &str,
    of_workload: Vec<Box<dyn Checker>>,
) -> Result<Vec<Box<dyn Checker>>, Unknown> {
    if !is_weaker(Some(promise)) {
        return Ok(of_workload);
    }
    let promised = Promised::find(promise)?;
    let own = promised.checkers();
    let mut judges: Vec<Box<dyn Checker>> = Vec::new();
    // Where the final reads wait until all is quiet, a counter must be right in the end though nothing is promised
    // before.
    let waits = of_workload.iter().any(|checker| checker.name() == "convergence");
    let late = !waits && ["convergence", "eventual-consistency"].contains(&promised.name());
    for checker in of_workload.into_iter().filter(|checker| !(late && checker.name() == "counter")) {
        let name = checker.name();
        let included = INCLUDED_IN.iter().find(|(known, _)| *known == name || is_linearizable(known, name));
        if own.contains(&name) || included.is_none_or(|(_, promises)| promises.contains(&promised.name())) {
            judges.push(checker);
        } else if name == "set" {
            // Whatever order is promised, what was acknowledged is there in the end.
            judges.push(Box::new(SetFull::new()));
        }
    }
    let covered = judges.iter().any(|judge| own.contains(&judge.name()));
    let alone = judges.iter().all(|judge| judge.name() == "stats");
    if !covered {
        judges.insert(0, Box::new(Judge { promised, alone }));
    }
    Ok(judges)
}

/// All checkers of linearizability are named after their object.
fn is_linearizable(known: &str, name: &str) -> bool {
    known == "linearizable" && name.starts_with("linearizable-")
}

#[derive(Clone, Copy)]
enum Promised {
    Model(&'static ModelEntry),
    Checker(&'static CheckerEntry),
}

impl Promised {
    fn find(name: &str) -> Result<Promised, Unknown> {
        registry::find_model(name).map(Promised::Model).or_else(|unknown| {
            let checker = registry::all().find(|entry| entry.name == name);
            checker.map(Promised::Checker).ok_or(unknown)
        })
    }

    fn name(self) -> &'static str {
        match self {
            Promised::Model(model) => model.name,
            Promised::Checker(checker) => checker.name,
        }
    }

    fn checkers(self) -> Vec<&'static str> {
        match self {
            Promised::Model(model) => model.checkers.to_vec(),
            Promised::Checker(checker) => vec![checker.name],
        }
    }

    fn checker(self, facts: &Facts) -> Result<&'static CheckerEntry, String> {
        match self {
            Promised::Model(model) => model.checker(facts),
            Promised::Checker(checker) => Ok(checker),
        }
    }
}

/// Finds the checker that decides a promise when the operations are known.
struct Judge {
    promised: Promised,
    /// Whether no other checker judges more than whether operations succeed.
    alone: bool,
}

impl Checker for Judge {
    fn name(&self) -> &str {
        self.promised.name()
    }

    fn judges_live_prefixes(&self) -> bool {
        let named = |name: &str| registry::all().find(|entry| entry.name == name);
        let mut checkers = self.promised.checkers().into_iter().filter_map(named);
        checkers.all(|entry| (entry.build)(&Facts::default()).judges_live_prefixes())
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        let facts = Facts::of(history);
        match self.promised.checker(&facts) {
            Ok(entry) => (entry.build)(&facts).check_within(history, budget),
            Err(why) if self.alone => Verdict::unknown(self.name(), why),
            Err(_) => Verdict::valid(self.name(), "says nothing of these operations"),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use squall_checkers::{Op, Process, Type, Valid};
    use squall_workloads::workload::{ALL, Options};

    use super::*;
    use crate::judge::judge;

    fn of(workload: &str, promise: &str) -> Vec<Box<dyn Checker>> {
        let options = Options { concurrency: 2, nodes: vec!["n1".to_owned()], ops_per_key: 10 };
        let entry = ALL.iter().find(|entry| entry.name == workload).unwrap();
        judges(promise, (entry.build)(&options).checkers).unwrap()
    }

    fn names(workload: &str, promise: &str) -> Vec<String> {
        of(workload, promise).iter().map(|checker| checker.name().to_owned()).collect()
    }

    #[test]
    fn a_weaker_promise_replaces_the_checkers_that_it_does_not_include() {
        let own = names("register", "linearizable");
        assert_eq!(own[0], "linearizable");
        let sequential = ["sequential", "causal", "causal-convergence", "causal-memory", "session", "stats"];
        assert_eq!(names("register", "sequential"), sequential);
        assert_eq!(names("register", "causal"), ["causal", "session", "stats"]);
        assert_eq!(names("register", "regular"), ["regular-register", "stats"]);
        assert_eq!(names("register", "eventual-consistency"), ["eventual-consistency", "stats"]);
        assert_eq!(names("append", "si"), ["snapshot-isolation", "stats"]);
        assert_eq!(names("write-skew", "si"), ["snapshot-isolation", "stats"]);
        assert_eq!(names("set", "snapshot-isolation"), ["snapshot-isolation", "set-full", "stats"]);
        assert_eq!(names("counter", "convergence"), ["convergence", "stats"]);
        assert_eq!(names("convergence-counter", "convergence"), ["counter", "convergence", "stats"]);
        assert_eq!(judges("serialisable", Vec::new()).err().unwrap().nearest(), Some("serializable"));
    }

    /// Two transactions that read each other's key and append to their own: write skew.
    #[test]
    fn a_run_is_judged_by_its_promise() {
        let txn =
            |process, mops, kind| Op::new("txn").process(Process::Client(process)).kind(kind).value(mops);
        let skew = |process, read, write, kind| {
            let seen = if kind == Type::Ok { json!([]) } else { json!(null) };
            txn(process, json!([["r", read, seen], ["append", write, 1]]), kind)
        };
        let [invoke, ok] = [Type::Invoke, Type::Ok];
        let mut history: History =
            [skew(0, 1, 2, invoke), skew(1, 2, 1, invoke), skew(0, 1, 2, ok), skew(1, 2, 1, ok)]
                .into_iter()
                .collect();
        for _ in 0..10 {
            let last = |seen: bool| json!([["r", 1, seen.then_some([1])], ["r", 2, seen.then_some([1])]]);
            history.push(&txn(0, last(false), invoke));
            history.push(&txn(0, last(true), ok));
        }
        let verdict = |promise| judge("append", &of("append", promise), &history, &Budget::default());
        assert_eq!(verdict("strict-serializable").valid, Valid::False);
        assert_eq!(verdict("serializable").valid, Valid::False);
        assert_eq!(verdict("snapshot-isolation").valid, Valid::True, "{:?}", verdict("snapshot-isolation"));
    }
}
