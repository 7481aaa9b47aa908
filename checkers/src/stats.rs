//! Counts of outcomes by function.

use std::collections::BTreeMap;

use serde_json::json;

use crate::history::OpRef;
use crate::history::text::thousands;
use crate::{Budget, Checker, History, Type, Valid, Verdict};

/// Counts how many operations of each function ended as ok, fail or info.
///
/// As in Jepsen, the verdict is unknown if some function never succeeded, because it went untested. `cas` and `delete`
/// are exempt if they failed while writes succeeded, because many stores do not support them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stats;

/// Functions that a store need not support.
const OPTIONAL: [&str; 2] = ["cas", "delete"];

/// The function with which the Kafka workload crashes a client. It never succeeds.
const CRASH: &str = "crash";

#[derive(Clone, Copy, Default)]
struct Counts {
    ok: usize,
    fail: usize,
    info: usize,
}

impl Counts {
    fn json(self) -> serde_json::Value {
        json!({"ok": self.ok, "fail": self.fail, "info": self.info, "count": self.ok + self.fail + self.info})
    }
}

impl Checker for Stats {
    fn name(&self) -> &str {
        "stats"
    }

    /// Stats: `ok`, `fail`, `info` and `count` over all operations, and the same per function under `by_f`.
    fn check_within(&self, history: &History, _budget: &Budget) -> Verdict {
        let mut all = Counts::default();
        let mut by_f: BTreeMap<&str, Counts> = BTreeMap::new();
        let pairs = history.pairs();
        let mut add = |f, kind, count| {
            for counts in [by_f.entry(f).or_default(), &mut all] {
                *match kind {
                    Type::Ok => &mut counts.ok,
                    Type::Fail => &mut counts.fail,
                    // An operation that never completed is of unknown outcome.
                    Type::Info | Type::Invoke => &mut counts.info,
                } += count;
            }
        };
        let is_last = |event: &OpRef<'_>| event.kind() != Type::Invoke || pairs.of(event.index()).is_none();
        history
            .iter()
            .filter(|event| event.is_client())
            .filter(is_last)
            .for_each(|it| add(it.f(), it.kind(), 1));
        history.omitted().iter().for_each(|omitted| add(&omitted.f, omitted.kind, omitted.count));
        let writes = ["write", "put"].iter().any(|f| by_f.get(f).is_some_and(|counts| counts.ok > 0));
        // Even an unsupported function has a few unknown outcomes, when a node is killed before it can reject the
        // request.
        let is_lacking =
            |f: &str, counts: &Counts| writes && counts.info < counts.fail && OPTIONAL.contains(&f);
        let (lacking, never): (Vec<_>, Vec<_>) = by_f
            .iter()
            .filter(|&(&f, counts)| counts.ok == 0 && f != CRASH)
            .partition(|(f, counts)| is_lacking(f, counts));
        let [lacking, never] = [lacking, never].map(|of| of.into_iter().map(|(&f, _)| f).collect::<Vec<_>>());
        let [ok, fail, info] = [all.ok, all.fail, all.info].map(thousands);
        let mut summary = format!("{ok} ok, {fail} fail, {info} info");
        lacking.iter().for_each(|f| summary += &format!("; no {f} was ok"));
        let mut verdict = Verdict::valid("stats", &summary);
        if !never.is_empty() {
            let mut reason = format!("no {} was ok: {summary}", never.join(", no "));
            if let Some((error, _)) = history.usual_error(|f| never.contains(&f)) {
                reason += &format!("; most often: {error}");
            }
            verdict = Verdict { valid: Valid::Unknown, ..Verdict::unknown("stats", reason) };
        }
        let by_f: serde_json::Map<_, _> = by_f.iter().map(|(&f, c)| (f.to_owned(), c.json())).collect();
        verdict
            .stat("ok", all.ok)
            .stat("fail", all.fail)
            .stat("info", all.info)
            .stat("count", all.ok + all.fail + all.info)
            .stat("by_f", by_f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Op, Process};

    fn op(p: u32, f: &'static str, kind: Type) -> Op {
        Op::new(f).process(Process::Client(p)).kind(kind)
    }

    #[test]
    fn counts_by_function_and_wants_one_ok_of_each() {
        let mut ops = vec![
            op(0, "read", Type::Invoke),
            op(0, "read", Type::Ok),
            op(0, "read", Type::Invoke),
            op(0, "read", Type::Fail),
            op(1, "write", Type::Invoke),
            op(1, "write", Type::Info),
            op(2, "write", Type::Invoke),
            Op::new("kill").process(Process::Nemesis).kind(Type::Info),
        ];
        let verdict = Stats.check(&ops.iter().cloned().collect());
        assert_eq!(verdict.valid, Valid::Unknown);
        assert_eq!(verdict.reason.as_deref(), Some("no write was ok: 1 ok, 1 fail, 2 info"));
        let write = json!({"ok": 0, "fail": 0, "info": 2, "count": 2});
        assert_eq!(verdict.stats["by_f"]["write"], write);
        assert_eq!(verdict.stats["by_f"].as_object().unwrap().len(), 2);

        // A store with get and put only.
        let without_cas = [Type::Invoke, Type::Fail].map(|kind| op(3, "cas", kind));
        ops.extend(without_cas.iter().chain(&without_cas).cloned());
        ops.extend([Type::Invoke, Type::Info].map(|kind| op(4, "cas", kind)));
        let verdict = Stats.check(&ops.iter().cloned().collect());
        assert_eq!(verdict.reason.as_deref(), Some("no cas, no write was ok: 1 ok, 3 fail, 3 info"));

        ops.push(op(2, "write", Type::Ok));
        let verdict = Stats.check(&ops.into_iter().collect());
        assert_eq!(
            (verdict.valid, verdict.stats["ok"].as_u64(), verdict.stats["info"].as_u64()),
            (Valid::True, Some(2), Some(2))
        );
        assert_eq!(verdict.summary, "2 ok, 3 fail, 2 info; no cas was ok");
        assert_eq!(Stats.check(&History::new()).valid, Valid::True);
    }
}
