//! Whether a finding of deterministic runs also occurs in ordinary runs. If not, the simulation may be at fault.

use std::fmt;

use anyhow::Result;
use squall_history::text::count;

use super::{Finding, Hunt, HuntRun};
use crate::{Reruns, Run, Store};

/// The number of ordinary hunts, from the newest, in which a finding is looked up.
const HUNTS_MAX: usize = 20;

/// The evidence from ordinary runs on a deterministic finding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ordinary {
    /// No ordinary run is known to have tried it.
    Untried,
    /// The ordinary reruns, and how many of them showed it.
    Rerun(Reruns),
    /// An ordinary run of the hunt with this id showed it.
    InHunt(String),
}

impl Ordinary {
    /// The evidence in the folder of a deterministic run.
    pub fn of_run(run: &Run) -> Ordinary {
        run.evidence().ordinary_reruns.map_or(Ordinary::Untried, Ordinary::Rerun)
    }

    pub fn is_seen(&self) -> bool {
        !matches!(self, Ordinary::Untried | Ordinary::Rerun(Reruns { invalid: 0, .. }))
    }
}

impl fmt::Display for Ordinary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Ordinary::Untried => f.write_str("not yet seen in an ordinary run"),
            Ordinary::Rerun(Reruns { runs, invalid: 0 }) => {
                write!(f, "not seen in {}", count(*runs, "ordinary run"))
            }
            Ordinary::Rerun(Reruns { runs, invalid }) => {
                write!(f, "seen in {invalid} of {}", count(*runs, "ordinary run"))
            }
            Ordinary::InHunt(id) => write!(f, "seen in an ordinary run of the hunt {id}"),
        }
    }
}

impl Hunt {
    /// The evidence from ordinary runs: those of this hunt, the reruns of its runs, and other hunts in its store.
    /// `None` unless a deterministic run shows the finding.
    pub fn ordinary(&self, finding: &Finding) -> Option<Ordinary> {
        let (deterministic, ordinary): (Vec<_>, Vec<_>) =
            finding.runs(self).into_iter().map(|(run, _)| run).partition(|run| run.setup().deterministic);
        deterministic.first()?;
        if !ordinary.is_empty() {
            return Some(Ordinary::InHunt(self.id()));
        }
        let reruns = deterministic.iter().filter_map(|run| self.kept(run)?.evidence().ordinary_reruns);
        let own = reruns.reduce(Reruns::plus).map_or(Ordinary::Untried, Ordinary::Rerun);
        let Some(store) = self.dir.ancestors().nth(2).filter(|_| !own.is_seen()) else { return Some(own) };
        let shows = |run: &HuntRun| {
            !run.setup().deterministic && run.causes.iter().any(|cause| finding.signature.groups(cause))
        };
        let store = Store::open(store);
        let others = store.hunts(|other| other.target == self.header.target && !other.is_deterministic());
        let other = others.take(HUNTS_MAX).find(|hunt| hunt.runs.iter().any(shows));
        Some(other.map_or(own, |hunt| Ordinary::InHunt(hunt.id())))
    }
}

impl Run {
    /// Adds ordinary reruns to the evidence of a deterministic run, and updates the page of the hunt that made it.
    ///
    /// # Errors
    /// The evidence or the page cannot be written.
    pub fn add_ordinary_reruns(&self, more: Reruns) -> Result<()> {
        self.change_evidence(|it| {
            it.ordinary_reruns = Some(it.ordinary_reruns.unwrap_or_default().plus(more))
        })?;
        let Some(store) = self.dir().parent().map(Store::open) else { return Ok(()) };
        let is_own = |hunt: &Hunt| hunt.runs.iter().any(|run| run.id == self.id()) && !hunt.is_running();
        let target = self.config()?.target;
        let mut hunts =
            store.hunts(|header| header.is_deterministic() || header.target == target).filter(is_own);
        hunts.try_for_each(|hunt| hunt.write_page(&hunt.findings()))
    }
}
