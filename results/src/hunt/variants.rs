//! Gathers the new findings that the hunt's evidence attributes to one defect. One of them leads, and the others are
//! its *variants*. A variant keeps its own signature, so that a known finding never accepts more than was seen.

use std::collections::BTreeSet;

use super::{Finding, Hunt, Need, Status};
use crate::anomalies::{LOST_WRITE, STALE_READ, are_related};

impl Finding {
    /// This finding, and then its variants.
    pub fn with_variants(&self) -> impl Iterator<Item = &Finding> {
        [self].into_iter().chain(&self.variants)
    }

    fn run_indices(&self) -> BTreeSet<usize> {
        self.hits.iter().map(|&(run, _)| run).collect()
    }

    /// Whether it is new, and has no log line, rule, crash point or call that tells its defect from others.
    fn is_plain(&self, hunt: &Hunt) -> bool {
        let signature = &self.signature;
        self.status == Status::New
            && signature.log.is_empty()
            && signature.point.is_empty()
            && signature.rule().is_none()
            && self.hits.first().is_some_and(|&hit| hunt.cause(hit).calls.is_empty())
    }

    fn absorb(&mut self, mut other: Finding) {
        let own = self.run_indices();
        self.hits.extend(other.hits.iter().filter(|(run, _)| !own.contains(run)));
        self.inquiries.extend(&other.inquiries);
        let further = std::mem::take(&mut other.variants);
        self.variants.extend([other].into_iter().chain(further));
    }
}

impl Hunt {
    /// Turns findings into variants of earlier ones. They must be in the order of their first violations.
    pub(super) fn gather_variants(&self, findings: &mut Vec<Finding>) {
        let is_by_delay = |it: &&Finding| it.is_established && it.needs(self).iter().all(Need::only_delays);
        let by_delay = findings.iter().filter(is_by_delay).filter_map(|it| self.symptom_of_timing(it));
        let by_delay = BTreeSet::from_iter(by_delay.map(str::to_owned));
        self.gather(findings, |one, other| {
            let symptom = self.symptom_of_timing(one).filter(|symptom| by_delay.contains(*symptom));
            symptom.is_some() && symptom == self.symptom_of_timing(other)
        });
        self.gather(findings, |one, other| self.accompanies(other, one));
    }

    /// Joins each finding with the first earlier one that `is_same_defect`. An established one leads a guess.
    fn gather(&self, findings: &mut Vec<Finding>, is_same_defect: impl Fn(&Finding, &Finding) -> bool) {
        for mut next in std::mem::take(findings) {
            let joins =
                |it: &&mut Finding| next.is_plain(self) && it.is_plain(self) && is_same_defect(it, &next);
            let Some(lead) = findings.iter_mut().find(joins) else {
                findings.push(next);
                continue;
            };
            if next.is_established && !lead.is_established {
                std::mem::swap(lead, &mut next);
            }
            lead.absorb(next);
        }
    }

    /// The anomaly of a finding whose faults may have done no more than make a node late. If a mere delay is known to
    /// cause that anomaly, such a fault is no sign of another defect.
    fn symptom_of_timing<'a>(&self, finding: &'a Finding) -> Option<&'a str> {
        let may_be_stale = finding.hits.first().is_some_and(|&hit| self.cause(hit).may_be_stale);
        let anomaly =
            if may_be_stale && !finding.is_established { STALE_READ } else { &finding.signature.anomaly };
        let is_late =
            |need: &Need| need.only_makes_late() && !(anomaly == LOST_WRITE && need.effects.may_lose_data());
        let needs = finding.needs(self);
        (finding.is_plain(self) && !needs.is_empty() && needs.iter().all(is_late)).then_some(anomaly)
    }

    /// Whether most runs of a finding also show an earlier one with a related anomaly, and no trials have told them
    /// apart. Checkers report one mistake under every name that fits it.
    fn accompanies(&self, finding: &Finding, earlier: &Finding) -> bool {
        let runs = finding.run_indices();
        let needs_other = |it: &Finding| it.is_established && it.signature.faults != finding.signature.faults;
        are_related([&finding.signature.anomaly, &earlier.signature.anomaly])
            && !(finding.is_established && earlier.with_variants().all(needs_other))
            && 2 * runs.intersection(&earlier.run_indices()).count() > runs.len()
    }
}

#[cfg(test)]
mod tests {
    use super::super::inquiry::tests::{hunt, titles};
    use super::super::tests::{data, run};
    use super::super::{HuntRun, Known};
    use super::*;

    /// A hunt in which each of these faults, with its settings, is established as a cause of the anomaly.
    fn caused_by(kind: &str, faults: &[(&str, &str)]) -> Hunt {
        let runs = faults.iter().map(|&(fault, settings)| {
            let mut data = data(kind, &[(fault, 12, 21)]);
            data.faults.iter_mut().for_each(|event| event.what = settings.into());
            run(&data)
        });
        let mut hunt = hunt(runs, &Vec::from_iter((0..faults.len()).map(|at| (at, at, &[][..]))));
        for (trials, run) in hunt.header.inquiries.iter_mut().zip(&hunt.runs) {
            trials.needs.clone_from(&run.causes[0].earlier);
        }
        hunt
    }

    const FAULTS: [(&str, &str); 4] =
        [("partition", ""), ("kill", ""), ("clock", ""), ("disk", "slow-fsync=20ms")];

    #[test]
    fn faults_that_make_a_node_late_are_one_cause_only_if_a_delay_suffices() {
        assert_eq!(titles(&caused_by("duplicate", &FAULTS[..3])).len(), 3);
        assert_eq!(
            titles(&caused_by("duplicate", &FAULTS)),
            ["new 3: duplicate after a network fault", "new 1: duplicate after a clock skew"]
        );
        let lost = titles(&caused_by("lost-write", &FAULTS));
        assert_eq!(
            lost[..2],
            ["new 2: lost-write after a network fault", "new 1: lost-write after a kill or restart"]
        );
    }

    #[test]
    fn a_known_finding_accepts_no_variant_without_an_entry() {
        let mut hunt = caused_by("duplicate", &FAULTS);
        let entry = |it: &Finding| Known::new("", it.signature.clone(), "reported");
        let entries = Vec::from_iter(hunt.findings()[0].with_variants().map(entry));
        let mut new_with = |entries: &[Known]| {
            hunt.header.known = entries.to_vec();
            hunt.findings().iter().filter(|it| it.status == Status::New).count()
        };
        assert_eq!([new_with(&entries[..1]), new_with(&entries)], [2, 1]);
    }

    #[test]
    fn a_wrong_order_that_mostly_comes_with_another_is_its_variant() {
        let shows = |kinds: &[&str]| {
            let causes = kinds.iter().flat_map(|kind| run(&data(kind, &[("partition", 9, 21)])).causes);
            HuntRun { causes: causes.collect(), ..HuntRun::default() }
        };
        let runs = [shows(&["lost-update", "G-single", "write-skew", "duplicate"]), shows(&["write-skew"])];
        let names =
            |it: &Finding| Vec::from_iter(it.with_variants().map(|it| &*it.signature.anomaly)).join(" ");
        let findings = Vec::from_iter(hunt(runs, &[]).findings().iter().map(names));
        assert_eq!(findings, ["lost-update G-single", "write-skew", "duplicate"]);
    }
}
