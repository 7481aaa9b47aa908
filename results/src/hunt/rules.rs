//! The user's own rules over all runs of a hunt.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use squall_history::{Rule, RuleKind, RuleTotals, Standing, Verdict};

use super::{Header, Hunt};

/// The most rules that a hunt counts, besides broken ones.
const RULES_MAX: usize = 10_000;

/// From this many rules on whose names differ only in ids, a hunt advises against them.
const SIMILAR_MIN: usize = 20;

/// Whether a run shows that it has evaluated the rule of this name. The libraries for test programs report the plain
/// assertions of an action only when they fail, as one rule.
pub fn reports_successes(rule: &str) -> bool {
    !rule.starts_with("the assertions of ")
}

/// The evaluations of one rule in the runs of a hunt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HuntRule {
    #[serde(flatten)]
    pub totals: RuleTotals,
    /// The number of runs in which the rule held, without trials.
    pub held_runs: u64,
    /// The number of those in which it was broken.
    pub broken_runs: u64,
}

impl Header {
    /// The kind of the rule with this name, if a run has evaluated it.
    pub fn rule_kind(&self, name: &str) -> Option<RuleKind> {
        self.rules.iter().map(|it| &it.totals.rule).find(|rule| rule.name == name).map(|rule| rule.kind)
    }

    /// Counts the rules of a run. Returns whether it broke one that no earlier run did.
    pub fn count_rules(&mut self, verdict: &Verdict, is_trial: bool) -> bool {
        let broken = |header: &Header| header.rules.iter().filter(|rule| rule.totals.broken).count();
        let before = broken(self);
        self.add_rules(RuleTotals::in_verdict(verdict).into_iter().map(|totals| HuntRule {
            held_runs: (!is_trial && totals.standing() == Standing::Held).into(),
            broken_runs: (!is_trial && totals.broken).into(),
            totals,
        }));
        broken(self) > before
    }

    pub(super) fn add_rules(&mut self, more: impl IntoIterator<Item = HuntRule>) {
        let mut runs: BTreeMap<_, (u64, u64)> = BTreeMap::new();
        let totals = RuleTotals::merged(self.rules.drain(..).chain(more).map(|rule| {
            let (held, broken) = runs.entry(rule.totals.rule.id()).or_default();
            (*held, *broken) = (held.saturating_add(rule.held_runs), broken.saturating_add(rule.broken_runs));
            rule.totals
        }));
        // Both are ordered by the rules' ids.
        let rule = |(totals, (held_runs, broken_runs))| HuntRule { totals, held_runs, broken_runs };
        self.rules = totals.into_iter().zip(runs.into_values()).map(rule).collect();
        let mut room = 0..RULES_MAX;
        self.rules.retain(|rule| rule.totals.broken || room.next().is_some());
    }
}

impl Hunt {
    /// The rules: the broken ones first, then the gaps, and last those that held.
    pub fn rules(&self) -> Vec<&HuntRule> {
        let mut rules = Vec::from_iter(&self.header.rules);
        rules.sort_by_key(|rule| rule.totals.standing());
        rules
    }

    /// The rules for which no run reached what they were written for.
    pub fn gaps(&self) -> Vec<&RuleTotals> {
        self.rules().into_iter().map(|rule| &rule.totals).filter(|totals| totals.is_gap()).collect()
    }

    /// Advice, if the names of many rules differ only in ids.
    pub fn ids_in_rules(&self) -> Option<String> {
        let mut similar = BTreeMap::<_, usize>::new();
        for rule in &self.header.rules {
            *similar.entry(Rule::without_ids(&rule.totals.rule.name)).or_default() += 1;
        }
        let (name, _) = similar.into_iter().find(|(_, rules)| *rules >= SIMILAR_MIN)?;
        Some(format!("many rules have a name like \"{}\". {}", crate::one_line(&name), Rule::ADVICE))
    }

    /// Whether gaps make this hunt fail. Those of a shard do not, because another shard may close them.
    pub fn fails_on_gaps(&self) -> bool {
        self.header.fail_on_gaps && self.header.shard.is_none() && !self.gaps().is_empty()
    }
}
