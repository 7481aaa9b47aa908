//! What a search has found: equal findings are one.

use std::collections::BTreeMap;
use std::time::Duration;

use squall_checkers::{Valid, Verdict};

use crate::runner::ChildRun;

/// Violations that the same checker found under the same workload: one bug shows as a stale read here and as a lost
/// write there.
pub(crate) struct Finding {
    /// The checker.
    pub(crate) judge: String,
    /// The kinds of the worst anomalies, with the number of runs.
    pub(crate) kinds: BTreeMap<String, usize>,
    /// When the first run that showed it ended, from the beginning of the search.
    pub(crate) after: Duration,
    /// The run with the shortest history.
    pub(crate) shortest: ChildRun,
}

impl Finding {
    /// Its name: `register: stale-read, lost-write`.
    pub(crate) fn title(&self) -> String {
        let kinds: Vec<&str> = self.kinds.keys().map(String::as_str).collect();
        format!("{}: {}", self.shortest.spec.workload.as_deref().unwrap_or_default(), kinds.join(", "))
    }

    /// The number of runs that showed it.
    pub(crate) fn runs(&self) -> usize {
        self.kinds.values().sum()
    }

    /// The sentence of the shortest run.
    pub(crate) fn sentence(&self) -> String {
        self.shortest.anomaly().map_or_else(String::new, |anomaly| anomaly.sentence.clone())
    }
}

/// All findings, in the order in which they were made.
#[derive(Default)]
pub(crate) struct Findings(pub(crate) Vec<Finding>);

impl Findings {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes note of an invalid run that ended so long after the search began. The folders of longer runs that show the
    /// same are removed.
    pub(crate) fn add(&mut self, mut child: ChildRun, after: Duration) {
        let (Some(judge), Some(anomaly)) =
            (child.verdict(Valid::False).and_then(judge), child.anomaly().cloned())
        else {
            return;
        };
        let same = |finding: &&mut Finding| {
            finding.judge == judge && finding.shortest.spec.workload == child.spec.workload
        };
        let Some(finding) = self.0.iter_mut().find(same) else {
            let kinds = [(anomaly.kind, 1)].into();
            self.0.push(Finding { judge, kinds, after, shortest: child });
            return;
        };
        *finding.kinds.entry(anomaly.kind).or_default() += 1;
        if child.totals.duration_ns < finding.shortest.totals.duration_ns {
            std::mem::swap(&mut child, &mut finding.shortest);
        }
        child.forget();
    }
}

/// The name of the checker that found the worst anomaly of an invalid run.
pub(crate) fn judge(verdict: &Verdict) -> Option<String> {
    let mut parts = verdict.parts.iter().filter(|part| !part.all_anomalies().is_empty());
    (verdict.valid == Valid::False).then(|| parts.next().unwrap_or(verdict).checker.clone())
}
