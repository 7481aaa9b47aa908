//! Collects the evaluations of rules from all their sources, and keeps their share of the history small.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use serde_json::Value;
use squall_history::parallel::Locked as _;
use squall_history::text::{shortened, thousands};
use squall_history::{Evaluation, Rule, RuleKind, Truth};
use squall_history::{Remark, Subject};

use super::Obligations;

/// The number of different rules in a run. Further ones are admitted only if they are broken.
const RULES_MAX: usize = 5000;

/// The number of broken rules whose names differ only in ids. Further ones are one rule, with `N` for the ids.
const SIMILAR_MAX: usize = 20;

/// The number of all broken rules. Further ones are one rule, called [`FURTHER`].
const BROKEN_MAX: usize = 100;
const FURTHER: &str = "all further rules hold";

/// The length at which the name and the source of a rule are cut.
const NAME_CHARS: usize = 300;

/// The length at which details are cut, and so become text.
const DETAILS_CHARS: usize = 4000;

/// A fact for the history.
#[derive(Clone, Debug, PartialEq)]
pub enum Entry {
    /// One or several evaluations of a rule.
    Evaluation(Evaluation),
    /// The test itself has failed, so that the run can be neither valid nor blamed on the system.
    TestError(String),
}

/// The evaluations of one run. Clones share them.
///
/// Of the evaluations of a rule with one result, the first, second, fourth, eighth and so on become entries, and each
/// entry counts those since the last. A million evaluations thus make about twenty events, with exact totals.
#[derive(Clone, Default)]
pub struct Ledger(Arc<Mutex<State>>);

type Receiver = Box<dyn Fn(Entry) + Send>;

#[derive(Default)]
struct State {
    /// For each rule, its evaluations by result and assertion.
    rules: BTreeMap<(String, RuleKind), BTreeMap<(Truth, String), Series>>,
    /// The names of the broken rules, by their form without ids.
    broken: BTreeMap<String, BTreeSet<String>>,
    has_merged_rules: bool,
    obligations: Obligations,
    /// The start of the history's clock and the receiver of the entries, once the history has begun.
    history: Option<(Instant, Receiver)>,
    /// The entries from before that.
    early: Vec<Entry>,
    has_test_error: bool,
    dropped: u64,
}

/// The evaluations of one rule with one result.
#[derive(Default)]
struct Series {
    entered: u64,
    /// The latest evaluation that is not yet entered, with the count of all such.
    pending: Option<Evaluation>,
}

impl Ledger {
    /// Passes all entries to `receive`, the earlier ones too. Those have the time 0.
    pub fn begin(&self, start: Instant, receive: impl Fn(Entry) + Send + 'static) {
        let mut state = self.0.locked();
        state.early.drain(..).for_each(&receive);
        state.history = Some((start, Box::new(receive)));
    }

    /// Empties the ledger for another run of the same test program.
    pub fn renew(&self) {
        *self.0.locked() = State::default();
    }

    /// Records an evaluation that has just been made, and sets its time.
    pub fn record(&self, mut evaluation: Evaluation) {
        let state = &mut *self.0.locked();
        evaluation.time_ns = state.history.as_ref().map_or(0, |(start, _)| start.elapsed().as_nanos() as u64);
        for text in [Some(&mut evaluation.rule.name), evaluation.rule.source.as_mut()].into_iter().flatten() {
            if text.len() > NAME_CHARS || text.contains('\n') {
                *text = shortened(text, NAME_CHARS).replace('\n', " ");
            }
        }
        if evaluation.breaks_rule() {
            state.limit_broken(&mut evaluation);
        }
        let id = evaluation.rule.id();
        if state.rules.len() >= RULES_MAX && !state.rules.contains_key(&id) && !evaluation.breaks_rule() {
            state.dropped += 1;
            return;
        }
        let result = (evaluation.result, evaluation.assertion.clone());
        let series = state.rules.entry(id).or_default().entry(result).or_default();
        if evaluation.result == Truth::Declared && series.entered > 0 {
            return;
        }
        // The order of the results of such a rule matters, and squall itself limits their number.
        let is_awaited = evaluation.rule.kind == RuleKind::Eventually || evaluation.deadline_s.is_some();
        evaluation.details = match series.entered == 0 || is_awaited {
            true => cut(evaluation.details),
            false if evaluation.result == Truth::Unknown => cut(evaluation.details),
            false => Value::Null,
        };
        evaluation.count = evaluation.count.saturating_add(series.pending.take().map_or(0, |it| it.count));
        if is_awaited || evaluation.count >= series.entered {
            series.entered = series.entered.saturating_add(evaluation.count);
            state.enter(Entry::Evaluation(evaluation));
        } else {
            series.pending = Some(evaluation);
        }
    }

    /// The obligations of the run.
    pub fn obligations(&self) -> Obligations {
        self.0.locked().obligations.clone()
    }

    /// Records that the test itself has failed. Only the first error is kept.
    pub fn test_error(&self, error: impl AsRef<str>) {
        let mut state = self.0.locked();
        if !std::mem::replace(&mut state.has_test_error, true) {
            state.enter(Entry::TestError(shortened(error.as_ref(), DETAILS_CHARS)));
        }
    }

    /// Whether the test itself has failed.
    pub fn has_test_error(&self) -> bool {
        self.0.locked().has_test_error
    }

    /// Enters the evaluations that were held back. Returns a remark if broken rules were merged.
    pub fn finish(&self) -> Option<Remark> {
        let mut state = self.0.locked();
        let all = state.rules.values_mut().flat_map(BTreeMap::values_mut);
        let mut pending = Vec::from_iter(all.filter_map(|series| series.pending.take()));
        pending.sort_by_key(|evaluation| evaluation.time_ns);
        pending.into_iter().for_each(|evaluation| state.enter(Entry::Evaluation(evaluation)));
        if state.dropped > 0 {
            let (rules, dropped) = (thousands(RULES_MAX), thousands(state.dropped));
            let sentence = format!(
                "the run has more than {rules} rules, so {dropped} evaluations were dropped. {}",
                Rule::ADVICE.trim_end_matches('.')
            );
            state.obligations.lack(Subject::Rule, "too many", &sentence);
        }
        state.has_merged_rules.then_some(Remark::RulesMerged)
    }
}

impl State {
    /// Gives a broken rule a shared name if there are too many, since each becomes an anomaly and a finding.
    fn limit_broken(&mut self, evaluation: &mut Evaluation) {
        let (name, general) = (&evaluation.rule.name, Rule::without_ids(&evaluation.rule.name));
        let shared = match self.broken.get(&general) {
            Some(similar) if similar.contains(name) => return,
            Some(similar) if similar.len() >= SIMILAR_MAX => general,
            _ if self.broken.values().map(BTreeSet::len).sum::<usize>() >= BROKEN_MAX => FURTHER.to_owned(),
            _ => {
                self.broken.entry(general).or_default().insert(name.clone());
                return;
            }
        };
        evaluation.details = format!("\"{name}\" {}", evaluation.details_text()).trim_end().into();
        (evaluation.rule.name, self.has_merged_rules) = (shared, true);
    }

    fn enter(&mut self, entry: Entry) {
        match &self.history {
            Some((_, receive)) => receive(entry),
            None => self.early.push(entry),
        }
    }
}

fn cut(details: Value) -> Value {
    let text = if let Value::String(text) = &details { text } else { &details.to_string() };
    if text.len() > DETAILS_CHARS { shortened(text, DETAILS_CHARS).into() } else { details }
}

#[cfg(test)]
mod tests {
    use squall_history::{Rule, RuleTotals};

    use super::*;

    fn entered(record: impl FnOnce(&Ledger)) -> (Vec<Evaluation>, Option<String>) {
        let (ledger, (sender, entries)) = (Ledger::default(), std::sync::mpsc::channel());
        record(&ledger);
        ledger.begin(Instant::now(), move |entry| sender.send(entry).unwrap());
        let remark = ledger.finish().map(|remark| remark.to_string());
        let warning = ledger.obligations().all(&[]).pop().and_then(|owed| owed.missing).or(remark);
        let evaluation =
            |entry| if let Entry::Evaluation(evaluation) = entry { Some(evaluation) } else { None };
        (entries.try_iter().filter_map(evaluation).collect(), warning)
    }

    fn always(name: impl Into<String>, result: Truth) -> Evaluation {
        Evaluation::new(Rule::new(name, RuleKind::Always), result)
    }

    #[test]
    fn a_million_evaluations_make_few_events_with_exact_totals() {
        let result = |n: u32| if n % 1000 == 999 { Truth::False } else { Truth::True };
        let (events, warning) =
            entered(|ledger| (0..1_000_000).for_each(|n| ledger.record(always("a", result(n)))));
        assert!(events.len() < 40 && warning.is_none(), "{}", events.len());
        let totals = RuleTotals::merged(events.iter().map(RuleTotals::of));
        assert_eq!((totals[0].true_count, totals[0].false_count), (999_000, 1000));
    }

    #[test]
    fn the_limit_on_rules_does_not_hide_a_broken_one() {
        let (events, warning) = entered(|ledger| {
            (0..RULES_MAX + 3).for_each(|n| ledger.record(always(n.to_string(), Truth::True)));
            ledger.record(always("late", Truth::False));
        });
        assert_eq!((events.len(), events[RULES_MAX].rule.name.as_str()), (RULES_MAX + 1, "late"));
        assert!(warning.unwrap().contains("3 evaluations were dropped"));
    }

    #[test]
    fn broken_rules_with_ids_in_their_names_are_merged_and_hide_no_other() {
        let (events, warning) = entered(|ledger| {
            (0..8000).for_each(|n| ledger.record(always(format!("order {n} is paid"), Truth::False)));
            ledger.record(always("late", Truth::False));
            (1..=2 * BROKEN_MAX).for_each(|n| ledger.record(always("x".repeat(n), Truth::False)));
        });
        let names: BTreeSet<&str> = events.iter().map(|event| event.rule.name.as_str()).collect();
        assert_eq!(names.len(), BROKEN_MAX + 2);
        assert!(names.is_superset(&["order 0 is paid", "order N is paid", "late", FURTHER].into()));
        assert!(warning.unwrap().ends_with(Rule::ADVICE));
    }

    #[test]
    fn long_names_and_details_are_cut() {
        let mut long = always("é".repeat(10_000), Truth::False);
        long.details = serde_json::json!({ "rows": "é".repeat(1 << 20) });
        let (events, _) = entered(|ledger| ledger.record(long));
        assert!(events[0].rule.name.chars().count() <= NAME_CHARS + 1);
        assert!(events[0].details_text().chars().count() <= DETAILS_CHARS + 1);
    }
}
