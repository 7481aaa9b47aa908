//! The rule that enough operations succeed, in a run that was started with `--availability`.

use crate::history::sentence::Mark::Detail;
use crate::history::text::{count, thousands};
use crate::{Anomaly, History, Type, Verdict, sentence};

/// The name of this rule in the verdict, and the `f` of the event that records the required share of successes.
pub(super) const NAME: &str = "availability";

/// The verdict on the share of operations that are `ok`; `None` if the history requires no share.
pub(super) fn judge(history: &History) -> Option<Verdict> {
    let required = super::recorded(history, NAME, "at_least")?.as_f64()?;
    let (pairs, is_cut_off) = (history.pairs(), history.is_cut_off());
    let (mut invoked, mut missed, mut first_missed) = (0, 0, None);
    for invocation in history.iter().filter(|event| event.is_client() && event.kind() == Type::Invoke) {
        let completion = pairs.of(invocation.index()).map(|index| history.get(index));
        // If the run was cut off, do not count the operations that were still open: they might have succeeded.
        if completion.is_none() && is_cut_off {
            continue;
        }
        invoked += 1;
        if completion.is_none_or(|completion| completion.kind() != Type::Ok) {
            missed += 1;
            first_missed.get_or_insert(completion.unwrap_or(invocation));
        }
    }
    for omitted in history.omitted() {
        invoked += omitted.count;
        missed += if omitted.kind == Type::Ok { 0 } else { omitted.count };
    }
    let share = if invoked == 0 { 1.0 } else { (invoked - missed) as f64 / invoked as f64 };
    let summary = format!("{} of {} succeeded", thousands(invoked - missed), count(invoked, "operation"));
    let verdict = match first_missed.filter(|_| share < required) {
        None => Verdict::valid(NAME, summary),
        Some(_) if is_cut_off && required < 1.0 => {
            Verdict::unknown(NAME, format!("the run was cut off; until then, {summary}"))
        }
        Some(first) => {
            let wanted = if required < 1.0 { format!("a share of {required}") } else { "all".to_owned() };
            let why = first.error().unwrap_or("no answer");
            let sentence = sentence!(
                "{summary}, but {wanted} must{Detail}the first {} that did not succeed got: {why}",
                first.f()
            );
            Verdict::invalid(NAME, summary, vec![Anomaly::new("unavailable", sentence, [first.index()])])
        }
    };
    Some(verdict.stat("ok_fraction", share).stat("at_least", required))
}
