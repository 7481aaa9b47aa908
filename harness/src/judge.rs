//! From a history to a verdict.

use std::time::Duration;

use squall_checkers::checker::check_all;
use squall_checkers::{Budget, Checker, History, Profile, Recovered, Type, UnhandledErrors, Valid, Verdict};

/// How long the search for the models that hold may take besides.
const PROFILE_MAX: Duration = Duration::from_secs(1);

/// Fewer ok operations than this say nothing about a system.
const OK_MIN: usize = 10;

/// Checkers that take the end of a history for a time at which all is healed and quiet.
const JUDGE_THE_END: [&str; 8] = [
    "answered",
    "convergence",
    "eventual-consistency",
    "exactly-once",
    "kafka",
    "set",
    "total-queue",
    "watch",
];

/// The verdict of a workload's checkers on the history of a run, with the errors that clients met. A run in which
/// hardly anything took effect is unknown: an empty pass must not look like a pass.
pub(crate) fn judge(
    workload: &str,
    checkers: &[Box<dyn Checker>],
    history: &History,
    budget: &Budget,
) -> Verdict {
    let mut verdict = check_all(workload, checkers, history, budget);
    verdict.parts.push(UnhandledErrors.check(history));
    if Recovered::applies(history) {
        verdict.parts.push(Recovered.check(history));
        verdict = Verdict::compose(workload, verdict.parts);
    }
    let ok = history.iter().filter(|op| op.is_client() && op.kind() == Type::Ok).count();
    if ok >= OK_MIN {
        let profile = profile(history, &verdict.parts);
        verdict.parts.extend(profile);
        return verdict;
    }
    let mut parts = verdict.parts;
    parts.push(Verdict::unknown(
        "coverage",
        format!("only {ok} operations took effect: too few to say anything"),
    ));
    Verdict::compose(workload, parts)
}

/// The verdict on a run that was cut off. Replicas that differ and work that is not done prove nothing before the final
/// reads.
pub(crate) fn cut_off(verdict: Verdict, checkers: &[Box<dyn Checker>]) -> Verdict {
    let is_proof =
        |name: &str| checkers.iter().any(|checker| checker.name() == name && checker.judges_live_prefixes());
    let is_premature = |part: &Verdict| {
        part.valid == Valid::False
            && JUDGE_THE_END.contains(&part.checker.as_str())
            && !is_proof(&part.checker)
    };
    if !verdict.parts.iter().any(is_premature) {
        return verdict;
    }
    let doubted = |part: Verdict| match is_premature(&part) {
        true => Verdict::unknown(
            part.checker,
            format!("the run was cut off before its final reads; until then: {}", part.summary),
        ),
        false => part,
    };
    Verdict::compose(verdict.checker, verdict.parts.into_iter().map(doubted).collect())
}

/// Which models the history satisfies, from strong to weak, beyond what these verdicts tell.
fn profile(history: &History, known: &[Verdict]) -> Option<Verdict> {
    let profile = Profile::beside(history, &Budget::default().time(PROFILE_MAX), known).ok()?;
    let names = |valid| {
        let levels = profile.levels.iter().filter(move |level| level.verdict.valid == valid);
        levels.map(|level| level.model).collect::<Vec<_>>().join(", ")
    };
    let told = [("holds", Valid::True), ("refuted", Valid::False), ("undecided", Valid::Unknown)];
    let told = told.map(|(word, valid)| (word, names(valid)));
    let said =
        told.iter().filter(|(_, names)| !names.is_empty()).map(|(word, names)| format!("{word}: {names}"));
    Some(Verdict::valid("profile", said.collect::<Vec<_>>().join("; ")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use squall_checkers::{Op, Process, Valid, from_fn};

    use super::*;

    /// Ctrl-C, or the end of a hunt, made runs of correct stores invalid: their replicas had not met yet.
    #[test]
    fn a_run_that_was_cut_off_is_not_judged_by_its_end() {
        let valid = |name| {
            let wrong =
                Verdict::invalid(name, "wrong", vec![squall_checkers::Anomaly::new("kind", "wrong", [0])]);
            cut_off(Verdict::compose("w", vec![wrong]), &[]).valid
        };
        assert_eq!(JUDGE_THE_END.map(valid), [Valid::Unknown; 8]);
        assert_eq!(valid("linearizable"), Valid::False);
        for name in JUDGE_THE_END {
            assert!(squall_checkers::registry::all().any(|entry| entry.name == name), "{name}");
        }
    }

    #[test]
    fn an_empty_pass_is_not_a_pass() {
        let checkers = [from_fn("fine", |_| Verdict::valid("fine", "ok"))];
        assert_eq!(judge("w", &checkers, &History::new(), &Budget::default()).valid, Valid::Unknown);
        let enough: History =
            (0..20).map(|i| Op::new("read").kind([Type::Invoke, Type::Ok][i % 2])).collect();
        assert_eq!(judge("w", &checkers, &enough, &Budget::default()).valid, Valid::True);
        let silent =
            json!({"took_s": 30.0, "nodes": {}, "silent": {"n1": "503"}, "expected": {"within_s": 30.0}});
        let recovery = Op::new("recover").process(Process::Nemesis).kind(Type::Info).value(silent);
        let unrecovered: History = enough.iter().map(|op| op.to_op()).chain([recovery]).collect();
        assert_eq!(judge("w", &checkers, &unrecovered, &Budget::default()).valid, Valid::False);
    }
}
