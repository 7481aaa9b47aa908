//! The facts that are shown of a finding. The terminal, Markdown, JSON, JUnit and the hunt's page only lay them out.

use std::collections::{BTreeMap, BTreeSet};

use super::{Cause, Finding, Hunt, HuntRun, Inquiry, Ordinary, Signature, Status};
use crate::{CallStory, Run};

/// A finding as its readers see it. The texts are not escaped.
#[derive(Debug)]
pub struct FindingView<'a> {
    pub id: String,
    pub title: String,
    pub signature: &'a Signature,
    pub status: Status,
    /// Why the finding was accepted, if it is listed as known.
    pub reason: Option<&'a str>,
    /// The runs that show it, the simplest first.
    pub runs: Vec<Occurrence<'a>>,
    /// The number of these runs in words, with trials apart.
    pub counted: String,
    pub variants: Vec<Variant<'a>>,
    /// `None` for a finding that was not seen.
    pub seen: Option<Seen<'a>>,
}

/// The violation of one run.
#[derive(Debug)]
pub struct Occurrence<'a> {
    pub run: &'a HuntRun,
    pub cause: &'a Cause,
    /// The run's folder, if it still exists.
    pub kept: Option<Run>,
}

/// Another trigger or symptom of the same defect.
#[derive(Debug)]
pub struct Variant<'a> {
    pub title: String,
    pub signature: &'a Signature,
    /// The number of its runs in words, with trials apart.
    pub counted: String,
    pub example: Option<Occurrence<'a>>,
}

/// The facts that only a finding with runs has.
#[derive(Debug)]
pub struct Seen<'a> {
    /// The simplest run whose folder exists, or else the simplest.
    pub example: Occurrence<'a>,
    /// The anomaly of the example, and the fault at a call that led to it.
    pub sentence: String,
    pub calls: &'a CallStory,
    /// The other faults that were the only one at a call in some run, in words.
    pub other_causes: BTreeSet<String>,
    /// The anomalies as the checkers named them, each with its number of runs.
    pub kinds: BTreeMap<&'a str, usize>,
    pub workloads: Vec<&'a str>,
    /// When its first run ended, in seconds from the start of the hunt.
    pub after_s: f64,
    /// The length of its shortest run.
    pub shortest_s: f64,
    /// Whether experiments have shown which faults it needs.
    pub is_established: bool,
    /// The experiments, the most conclusive first.
    pub inquiries: Vec<&'a Inquiry>,
    /// The evidence from ordinary runs, if a deterministic run shows the finding.
    pub ordinary: Option<Ordinary>,
    pub was_in_previous_hunt: bool,
}

impl Finding {
    /// Selects and words the facts of the finding.
    pub fn view<'a>(&'a self, hunt: &'a Hunt) -> FindingView<'a> {
        let runs = Vec::from_iter(self.runs(hunt).into_iter().map(|hit| Occurrence::new(hunt, hit)));
        let variants = self.variants.iter().map(|variant| Variant {
            title: variant.title(hunt),
            signature: &variant.signature,
            counted: variant.counted(hunt),
            example: variant.example(hunt).map(|hit| Occurrence::new(hunt, hit)),
        });
        FindingView {
            id: self.id(hunt),
            title: self.title(hunt),
            signature: &self.signature,
            status: self.status,
            reason: self.reason.as_deref(),
            counted: self.counted(hunt),
            variants: variants.collect(),
            seen: self.seen(hunt, &runs),
            runs,
        }
    }

    fn seen<'a>(&'a self, hunt: &'a Hunt, runs: &[Occurrence<'a>]) -> Option<Seen<'a>> {
        let example = Occurrence::new(hunt, self.example(hunt)?);
        let calls = self.story(hunt);
        let mut kinds = BTreeMap::new();
        let mut workloads = BTreeSet::new();
        let mut shortest_s = example.run.duration_s;
        for &Occurrence { run, cause, .. } in runs {
            *kinds.entry(cause.kind.as_str()).or_default() += 1;
            workloads.insert(run.workload.as_str());
            shortest_s = shortest_s.min(run.duration_s);
        }
        Some(Seen {
            sentence: calls.told(&example.cause.sentence),
            calls,
            other_causes: self.other_causes(hunt),
            kinds,
            workloads: Vec::from_iter(workloads),
            after_s: self.after_s(hunt),
            shortest_s,
            is_established: self.is_established,
            inquiries: self.inquiries(hunt).collect(),
            ordinary: hunt.ordinary(self),
            was_in_previous_hunt: hunt.header.previous.iter().any(|previous| previous.matches(example.cause)),
            example,
        })
    }
}

impl<'a> FindingView<'a> {
    /// The runs whose folders exist.
    pub fn kept(&self) -> Vec<&Occurrence<'a>> {
        self.runs.iter().filter(|occurrence| occurrence.kept.is_some()).collect()
    }

    /// The name of the finding as a test in CI. Unlike the title, it stays the same from one hunt to the next.
    pub fn test_name(&self) -> String {
        format!("{} [{}]", self.signature.title(), self.id)
    }
}

impl Seen<'_> {
    /// The result of the most conclusive experiments.
    pub fn experiments(&self) -> Option<String> {
        self.inquiries.first().map(|inquiry| inquiry.sentence())
    }
}

impl<'a> Occurrence<'a> {
    fn new(hunt: &Hunt, (run, cause): (&'a HuntRun, &'a Cause)) -> Occurrence<'a> {
        Occurrence { run, cause, kept: hunt.kept(run) }
    }

    /// The path of the run's report, with the anchor of the anomaly.
    pub fn report(&self) -> Option<String> {
        let run = self.kept.as_ref()?;
        Some(format!("{}#anomaly-{}", run.report_path().display(), self.cause.nth))
    }
}
