//! The faults and workloads that a hunt leaves out: those in `--without`, and those the target does not claim to
//! tolerate.

use std::time::Duration;

use anyhow::Result;
use squall_checkers::Unknown;
use squall_nemeses::registry::Entry;
use squall_nemeses::{Effects, FaultSpec, KnownFault, NodeNames, Setting};
use squall_targets::target::HuntHints;

use crate::Squall;
use crate::exit::BadArgument;

/// The faults and workloads that a hunt leaves out.
pub(crate) struct Exclusions<'a> {
    nemeses: &'a [Entry],
    /// The names by which entries may choose nodes.
    pub(super) nodes: NodeNames,
    /// Faults and workloads, each with the reason.
    without: Vec<(String, &'static str)>,
    /// The only faults that are allowed, if the target lists them.
    survives: Option<Vec<String>>,
}

impl<'a> Exclusions<'a> {
    /// # Errors
    /// [`BadArgument`], if an entry names no nemesis or workload, or is no valid fault on these nodes.
    pub(crate) fn new(
        without: &[String],
        hints: &HuntHints,
        squall: &'a Squall,
        nodes: Vec<String>,
    ) -> Result<Exclusions<'a>> {
        let anything = Setting::of(None, nodes.len().max(5), Duration::from_secs(1));
        let nodes = NodeNames::new(nodes);
        let nemeses = || squall.nemeses.iter().map(|entry| entry.name).filter(|name| *name != "none");
        let check = |place: &str, fault: &str| {
            let kind = FaultSpec::kind_of(fault);
            let why = if squall.find_workload(fault).is_ok() {
                return Ok(());
            } else if nemeses().all(|name| name != kind) {
                let names = nemeses().chain(squall.workloads.iter().map(|entry| entry.name));
                Unknown::new("nemesis or workload", kind, names).to_string()
            } else if let Some(error) =
                nodes.scope(|| squall.schedule_of_list(fault, &anything)).err().filter(|_| kind != fault)
            {
                format!("{error:#}")
            } else {
                return Ok(());
            };
            Err(BadArgument(format!("{place} {fault}: {why}")))
        };
        let mut exclusions = Exclusions {
            nemeses: &squall.nemeses,
            nodes: nodes.clone(),
            without: Vec::new(),
            survives: hints.survives.clone(),
        };
        for fault in without {
            check("--without", fault)?;
            exclusions.add(fault, "--without");
        }
        for fault in &hints.without {
            check("[hunt] without:", fault)?;
            exclusions.add(fault, "not promised");
        }
        hints.survives.iter().flatten().try_for_each(|fault| check("[hunt] survives:", fault))?;
        Ok(exclusions)
    }

    pub(crate) fn add(&mut self, fault: &str, why: &'static str) {
        if !self.names(fault) {
            self.without.push((fault.to_owned(), why));
        }
    }

    /// Whether an entry equals this name, such as that of a workload.
    pub(crate) fn names(&self, name: &str) -> bool {
        self.without.iter().any(|(known, _)| known == name)
    }

    /// Each entry with its reason: `power (--without)`.
    pub(crate) fn described(&self) -> impl Iterator<Item = String> {
        let others = self
            .survives
            .iter()
            .map(|faults| format!("faults other than {} (not promised)", faults.join(", ")));
        self.without.iter().map(|(fault, why)| format!("{fault} ({why})")).chain(others)
    }

    /// Whether a fault may be injected into a cluster of this size.
    pub(crate) fn allow(&self, fault: &KnownFault, size: usize) -> bool {
        // The entries that are no faults are workloads.
        let parse =
            |text: &String| self.nodes.scope(|| FaultSpec::from(text.as_str()).resolve(self.nemeses)).ok();
        let is_survived = |survived: &Vec<String>| {
            fault.effects() == Effects::MAINTAINS
                || survived.iter().filter_map(parse).any(|other| fault.is_within(&other, size))
        };
        let mut excluded = self.without.iter().filter_map(|(text, _)| parse(text));
        self.survives.as_ref().is_none_or(is_survived) && !excluded.any(|other| fault.could_be(&other, size))
    }
}

#[cfg(test)]
mod tests {
    use squall_checkers::history::node_names::numbered;

    use super::*;

    /// The faults of a fixed sample that are allowed on a cluster of `size` nodes.
    fn allowed(size: usize, without: &[&str], survives: Option<&[&str]>) -> String {
        let owned = |names: &[&str]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
        let mut hints = HuntHints::default();
        hints.survives = survives.map(owned);
        let squall = Squall::new();
        let exclusions =
            Exclusions::new(&owned(without), &hints, &squall, (0..size).map(numbered).collect()).unwrap();
        let parse = |fault| FaultSpec::from(fault).resolve(&squall.nemeses).unwrap();
        let faults = "kill kill@n1 restart:n1..n2 power:torn@one disk:eio-fsync=5%@all disk:full";
        faults.split(' ').filter(|fault| exclusions.allow(&parse(*fault), size)).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn an_entry_excludes_every_fault_that_could_do_the_same() {
        assert_eq!(allowed(3, &["power", "disk"], None), "kill kill@n1 restart:n1..n2");
        assert_eq!(allowed(3, &["kill", "disk:eio-fsync"], None), "disk:full");
        assert_eq!(allowed(3, &["kill:majority", "disk"], None), "kill@n1 power:torn@one");
        assert_eq!(allowed(1, &["kill:all", "disk"], None), "");
        assert_eq!(allowed(3, &["kill@primaries", "disk"], None), "");
    }

    #[test]
    fn only_faults_within_those_that_are_survived_are_allowed() {
        assert_eq!(allowed(3, &[], Some(&["kill"])), "kill kill@n1 restart:n1..n2");
        assert_eq!(allowed(3, &[], Some(&["power", "restart"])), "restart:n1..n2 power:torn@one");
        assert_eq!(allowed(3, &[], Some(&["kill:one", "disk:full"])), "kill@n1 disk:full");
    }
}
