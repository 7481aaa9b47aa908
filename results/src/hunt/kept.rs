//! Chooses the runs of a finding whose folders are kept.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::{Cause, Finding, Hunt, HuntRun};
use crate::Run;

impl Hunt {
    /// The stored runs that can be deleted, because each of their findings keeps `keep_per_finding` others.
    pub(super) fn surplus(&self, findings: &[Finding]) -> Vec<Run> {
        let Some(cap) = self.header.keep_per_finding else { return Vec::new() };
        let invalid = self.runs.iter().enumerate().filter(|(_, run)| !run.causes.is_empty());
        let mut kept: BTreeMap<usize, Run> =
            invalid.filter_map(|(at, run)| Some((at, self.kept(run)?))).collect();
        let within_cap = |finding: &Finding| {
            let stored = finding.hits.iter().filter(|(at, _)| kept.contains_key(at));
            let described =
                |&(at, nth): &(usize, usize)| (at, traits(&self.runs[at], &self.runs[at].causes[nth]));
            most_different(stored.map(described).collect(), cap)
        };
        // The page links to a report of each variant.
        let variants = findings.iter().flat_map(|finding| &finding.variants);
        let examples = variants.filter_map(|variant| within_cap(variant).first().copied());
        for at in Vec::from_iter(findings.iter().flat_map(within_cap).chain(examples)) {
            kept.remove(&at);
        }
        kept.into_values().collect()
    }
}

/// The facts by which a run may differ from the other runs of its finding.
fn traits(run: &HuntRun, cause: &Cause) -> BTreeSet<String> {
    let setup = run.setup();
    let settings = setup.options.iter().map(|(name, value)| format!("option {name}={value}"));
    let whole = [
        format!("nodes {}", setup.nodes),
        format!("workload {}", run.workload),
        format!("anomaly {}", cause.kind),
        format!("guess {}", cause.signature.key()),
        format!("faults {:?}", cause.earlier),
        format!("violations {:?}", Vec::from_iter(run.causes.iter().map(|it| &it.signature.anomaly))),
    ];
    whole.into_iter().chain(settings).chain(cause.points.iter().cloned()).collect()
}

/// The first run, and then each time the one with the most traits that the chosen ones lack. Earlier runs win ties.
fn most_different(mut left: Vec<(usize, BTreeSet<String>)>, cap: usize) -> Vec<usize> {
    let (mut chosen, mut seen) = (Vec::new(), BTreeSet::new());
    while chosen.len() < cap && !left.is_empty() {
        let news =
            |&at: &usize| Reverse(if chosen.is_empty() { 0 } else { left[at].1.difference(&seen).count() });
        let (run, traits) = left.remove((0..left.len()).min_by_key(news).unwrap_or_default());
        chosen.push(run);
        seen.extend(traits);
    }
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression: the only two runs that differed were deleted, because twenty others were shorter.
    #[test]
    fn the_first_run_and_those_that_differ_are_kept() {
        let run = |at: usize| {
            let workload = if at == 25 { "append" } else { "set" }.to_owned();
            let again = if at == 28 { "squall test -o sync=never" } else { "squall test" }.to_owned();
            (at, traits(&HuntRun { workload, again, ..HuntRun::default() }, &Cause::default()))
        };
        assert_eq!(most_different((0..30).map(run).collect(), 4), [0, 25, 28, 1]);
    }
}
