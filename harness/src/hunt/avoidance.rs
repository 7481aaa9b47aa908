//! Keeps frequent findings from hiding the others.
//!
//! A run is *prone* to a finding if it has the faults that the finding needs, and nothing in its workload or options
//! that the finding's runs lacked. The more of the prone runs show the finding, the more of them are skipped or
//! changed. The rest show whether it is still there, and go on after it to show others.

use std::collections::{BTreeSet, HashSet, VecDeque};

use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use squall_checkers::history::text::list;
use squall_results::hunt::{Finding, Hunt, Need};

use super::candidate::{Candidate, need_of};
use crate::TestSpec;
use crate::run::action_name;

/// The number of recent runs from which rates are estimated.
const RECENT: usize = 400;

/// A finding is frequent if at least this share of the prone runs show it.
const FREQUENT: f64 = 0.25;

/// The share of prone runs that are avoided, as a multiple of the share that shows the finding, and its maximum.
const FACTOR: f64 = 1.5;
const AVOIDED_MAX: f64 = 0.9;

/// The facts of a run that decide which findings it can show.
#[derive(Clone, Debug, Default)]
pub(super) struct Traits {
    workload: String,
    options: Vec<String>,
    /// The operations, as `--actions` lists them. Empty if none can be left out.
    actions: Vec<String>,
    /// The kinds of fault, each with the need that it meets.
    faults: Vec<(String, Need)>,
}

impl Traits {
    pub(super) fn of(test: &Candidate, actions: Vec<String>) -> Traits {
        let faults =
            test.entries().into_iter().map(|entry| (entry.fault.kind().to_owned(), need_of(&entry.fault)));
        let TestSpec { workload, options, .. } = test.spec.clone();
        Traits { workload: workload.unwrap_or_default(), options, actions, faults: faults.collect() }
    }
}

/// A finding, and the runs that are prone to it.
struct Prone {
    is_rule: bool,
    needs: Vec<Need>,
    needed_options: Vec<String>,
    needed_actions: Vec<String>,
    /// The workloads, options and kinds of fault of the runs that have shown the finding.
    seen: [BTreeSet<String>; 3],
    /// The share of the prone runs that is avoided.
    avoided: f64,
}

impl Prone {
    fn includes(&self, run: &Traits) -> bool {
        let [workloads, options, kinds] = &self.seen;
        let faults = run.faults.iter().filter(|(kind, _)| kinds.contains(kind));
        let faults: Vec<_> = faults.map(|(_, need)| need.clone()).collect();
        let performs = |needed: &String| run.actions.iter().any(|action| action_name(action) == needed);
        workloads.contains(&run.workload)
            && run.options.iter().all(|option| options.contains(option))
            && self.needs.iter().all(|need| need.is_met_by(&faults))
            && self.needed_options.iter().all(|option| run.options.contains(option))
            && (run.actions.is_empty() || self.needed_actions.iter().all(performs))
    }
}

/// The decision on a run that was drawn.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Advice {
    /// The thing, in words, that is avoided by drawing another run instead.
    pub(super) skip: Option<String>,
    /// The things that were left out of the run.
    pub(super) changes: Vec<String>,
    /// Whether the run is still prone to a frequent finding.
    pub(super) is_prone: bool,
}

/// The recent runs of the search, and the findings that they have shown.
#[derive(Default)]
pub(super) struct Avoidance {
    /// Each run with its id.
    recent: VecDeque<(String, Traits)>,
    findings: Vec<Prone>,
}

impl Avoidance {
    pub(super) fn add(&mut self, id: String, traits: Traits) {
        self.recent.push_front((id, traits));
        self.recent.truncate(RECENT);
    }

    /// Estimates anew which runs are prone to each finding.
    pub(super) fn update(&mut self, hunt: &Hunt, findings: &[Finding]) {
        self.findings = findings
            .iter()
            .flat_map(Finding::with_variants)
            .filter_map(|finding| self.prone(hunt, finding))
            .collect();
    }

    fn prone(&self, hunt: &Hunt, finding: &Finding) -> Option<Prone> {
        let ids: HashSet<&str> = finding.runs(hunt).into_iter().map(|(run, _)| run.id.as_str()).collect();
        let hits: Vec<_> =
            self.recent.iter().filter(|(id, _)| ids.contains(&**id)).map(|(_, traits)| traits).collect();
        let (rule, inquiry) = (finding.signature.rule(), finding.inquiries(hunt).next());
        let mut prone = Prone {
            is_rule: rule.is_some(),
            needs: if rule.is_some() { Vec::new() } else { finding.needs(hunt) },
            needed_options: inquiry.map(|trials| trials.options.clone()).unwrap_or_default(),
            needed_actions: inquiry.map(|trials| trials.actions.clone()).unwrap_or_default(),
            seen: [
                hits.iter().map(|run| run.workload.clone()).collect(),
                hits.iter().flat_map(|run| run.options.clone()).collect(),
                hits.iter().flat_map(|run| &run.faults).map(|(kind, _)| kind.clone()).collect(),
            ],
            avoided: 0.0,
        };
        let runs: Vec<_> = self.recent.iter().filter(|(_, run)| prone.includes(run)).collect();
        let shown = runs.iter().filter(|(id, _)| ids.contains(&**id)).count();
        let rate = shown as f64 / (runs.len() + 1) as f64;
        if shown > 1 && rate >= FREQUENT {
            prone.avoided = (rate * FACTOR).min(AVOIDED_MAX);
        }
        (prone.avoided > 0.0 || prone.is_rule && !hits.is_empty()).then_some(prone)
    }

    /// Changes a run that is prone to frequent findings, and says whether to skip it.
    pub(super) fn advise(&self, spec: &mut TestSpec, run: &mut Traits, rng: &mut ChaCha8Rng) -> Advice {
        let mut advice = Advice::default();
        for finding in &self.findings {
            // Each rule is judged on its own, so a run that goes on hides no other.
            spec.keep_going |= finding.is_rule;
            if !finding.includes(run) {
                continue;
            }
            let is_avoided = rng.random_bool(finding.avoided / if finding.is_rule { 2.0 } else { 1.0 });
            let action = finding.needed_actions.last().filter(|_| is_avoided && run.actions.len() > 1);
            if let Some(action) = action {
                run.actions.retain(|other| action_name(other) != action);
                spec.actions = Some(run.actions.join(","));
                advice.changes.push(format!("the operation {action}"));
                continue;
            }
            (spec.keep_going, advice.is_prone) = (true, true);
            if is_avoided && !finding.is_rule {
                let options = finding.needed_options.iter().map(|option| format!("-o {option}"));
                let needed = list(finding.needs.iter().map(Need::words).chain(options));
                let workload = || format!("the workload {}", run.workload);
                advice.skip = Some(if needed.is_empty() { workload() } else { needed });
            }
        }
        advice
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use rand::SeedableRng as _;
    use squall_results::hunt::{Cause, Header, HuntRun, Inquiry, Outcome, Sighting, Signature};

    use super::*;

    /// The test with these flags, and its traits.
    fn test(flags: &str) -> (TestSpec, Traits) {
        let test = Candidate::new(TestSpec::from_flags(flags.split(' ')).unwrap()).unwrap();
        let traits = Traits::of(&test, ["read", "write", "cas"].map(str::to_owned).to_vec());
        (test.spec, traits)
    }

    /// After 20 runs with `flags`, of which `hits` showed a finding that needs the `faults` and the `actions`.
    fn after(flags: &str, hits: usize, faults: &[&str], actions: &[&str]) -> Avoidance {
        let owned = |names: &[&str]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
        let needs: Vec<_> = faults.iter().map(|class| Need::named(class)).collect();
        let signature =
            Signature { anomaly: "lost-write".into(), faults: owned(faults), ..Signature::default() };
        let causes =
            vec![Cause { signature, earlier: needs.clone(), operations: owned(actions), ..Cause::default() }];
        let run = |nth: usize| HuntRun {
            id: nth.to_string(),
            outcome: Outcome::Invalid,
            causes: causes.clone(),
            ..HuntRun::default()
        };
        let origin = Sighting { run: "0".into(), cause: 0 };
        let (smallest, actions) = (origin.clone(), owned(actions));
        let inquiries =
            vec![Inquiry { origin, smallest, needs, actions, is_established: true, ..Inquiry::default() }];
        let header = Header { inquiries, ..Header::default() };
        let hunt = Hunt { dir: PathBuf::new(), header, runs: (0..hits).map(run).collect() };
        let mut avoidance = Avoidance::default();
        (0..20).for_each(|nth| avoidance.add(nth.to_string(), test(flags).1));
        avoidance.update(&hunt, &hunt.findings());
        avoidance
    }

    /// Of 100 runs with these flags, the numbers that are skipped, changed, and made to go on after a violation.
    fn advice(avoidance: &Avoidance, flags: &str) -> [usize; 3] {
        let (rng, mut counts) = (&mut ChaCha8Rng::seed_from_u64(1), [0; 3]);
        for (mut spec, mut traits) in vec![test(flags); 100] {
            let advice = avoidance.advise(&mut spec, &mut traits, rng);
            assert_eq!(spec.actions.as_deref(), advice.changes.first().map(|_| "read,write"));
            let facts = [advice.skip.is_some(), !advice.changes.is_empty(), spec.keep_going];
            (0..3).for_each(|at| counts[at] += usize::from(facts[at]));
        }
        counts
    }

    #[test]
    fn a_frequent_finding_is_mostly_avoided_and_a_rare_one_is_not() {
        let loud = after("-w set -n power,clock", 18, &["power"], &[]);
        assert!(matches!(advice(&loud, "-w set -n power,pause"), [80..=97, 0, 100]));
        for other in ["-w set -n kill,clock", "-w register -n power", "-w set -n power -o sync=always"] {
            assert_eq!(advice(&loud, other), [0; 3], "{other}");
        }
        assert_eq!(advice(&after("-w set -n power", 3, &["power"], &[]), "-w set -n power"), [0; 3]);
    }

    #[test]
    fn an_operation_that_a_frequent_finding_needs_is_mostly_left_out() {
        let [skipped, changed, whole] =
            advice(&after("-w register", 20, &[], &["cas"]), "-w register -n kill");
        assert!(skipped == 0 && (80..=97).contains(&changed) && changed + whole == 100, "{changed}");
    }
}
