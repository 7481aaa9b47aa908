//! The faults and workloads that a hunt leaves out: those in `--without`, and those the target does not claim to
//! tolerate.

use std::time::Duration;

use anyhow::Result;
use squall_checkers::Unknown;

use squall_nemeses::{Effects, FaultSpec, KnownFault, Schedule, Setting};
use squall_targets::target::HuntHints;

use super::script::name_of;
use crate::Squall;
use crate::exit::BadArgument;

/// The faults and workloads that a hunt leaves out.
pub(crate) struct Exclusions<'a> {
    squall: &'a Squall,
    /// A cluster that has every capability, and the names by which entries may choose nodes.
    anything: Setting,
    without: Vec<Excluded>,
    survives: Option<Survived>,
}

/// A fault or a workload that is left out.
struct Excluded {
    spec: FaultSpec,
    /// `None` for a workload.
    fault: Option<KnownFault>,
    why: &'static str,
}

/// The only faults that are allowed, if the target lists them.
struct Survived {
    specs: Vec<FaultSpec>,
    faults: Vec<KnownFault>,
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
        let mut exclusions = Exclusions {
            squall,
            anything: Setting { names: nodes, ..anything },
            without: Vec::new(),
            survives: None,
        };
        for text in without {
            exclusions.add(exclusions.parse("--without", text)?, "--without");
        }
        for text in &hints.without {
            exclusions.add(exclusions.parse("[hunt] without:", text)?, "not promised");
        }
        if let Some(texts) = &hints.survives {
            let specs = texts.iter().map(|text| exclusions.parse("[hunt] survives:", text));
            let specs = specs.collect::<Result<Vec<_>, _>>()?;
            let faults = specs.iter().filter_map(|spec| exclusions.resolve(spec)).collect();
            exclusions.survives = Some(Survived { specs, faults });
        }
        Ok(exclusions)
    }

    /// Parses an entry from this `source`. A workload becomes a fault of that name, which no nemesis has.
    fn parse(&self, source: &str, text: &str) -> Result<FaultSpec, BadArgument> {
        let fault = FaultSpec::from(text);
        if self.squall.find_workload(text).is_ok() {
            return Ok(fault);
        }
        let mut names: Vec<&str> = self.squall.nemeses.iter().map(|entry| entry.name).collect();
        names.retain(|name| *name != "none");
        if !names.contains(&fault.kind()) {
            names.extend(self.squall.workloads.iter().map(|entry| entry.name));
            let unknown = Unknown::new("nemesis or workload", fault.kind(), names);
            return Err(BadArgument(format!("{source} {text}: {unknown}")));
        }
        if !fault.is(fault.kind())
            && let Err(error) = Schedule::of_list(text, &self.anything, &self.squall.nemeses)
        {
            return Err(BadArgument(format!("{source} {text}: {error:#}")));
        }
        Ok(fault)
    }

    /// The names of the nodes on which faults act.
    pub(super) fn nodes(&self) -> &[String] {
        &self.anything.names
    }

    pub(crate) fn add(&mut self, spec: FaultSpec, why: &'static str) {
        if self.without.iter().all(|excluded| excluded.spec != spec) {
            let fault = self.resolve(&spec);
            self.without.push(Excluded { spec, fault, why });
        }
    }

    /// Whether an entry is this name, such as that of a workload.
    pub(crate) fn names(&self, name: &str) -> bool {
        self.without.iter().any(|excluded| excluded.spec.is(name))
    }

    /// Each entry with its reason: `power (--without)`.
    pub(crate) fn described(&self) -> impl Iterator<Item = String> {
        let others = self
            .survives
            .iter()
            .map(|survived| format!("faults other than {} (not promised)", name_of(&survived.specs)));
        self.without.iter().map(|Excluded { spec, why, .. }| format!("{spec} ({why})")).chain(others)
    }

    /// Whether a fault may be injected into a cluster of this size.
    pub(crate) fn allow(&self, fault: &FaultSpec, size: usize) -> bool {
        let Some(fault) = self.resolve(fault) else { return false };
        if let Some(survived) = &self.survives
            && fault.effects() != Effects::MAINTAINS
            && !survived.faults.iter().any(|other| fault.is_within(other, size))
        {
            return false;
        }
        let mut excluded = self.without.iter().filter_map(|excluded| excluded.fault.as_ref());
        !excluded.any(|other| fault.could_be(other, size))
    }

    /// `None` for a workload.
    fn resolve(&self, fault: &FaultSpec) -> Option<KnownFault> {
        fault.resolve(&self.squall.nemeses, &self.anything).ok()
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

        let faults = "kill kill@n1 restart:n1..n2 power:torn@one disk:eio-fsync=5%@all disk:full";
        faults
            .split(' ')
            .filter(|fault| exclusions.allow(&(*fault).into(), size))
            .collect::<Vec<_>>()
            .join(" ")
    }

    #[test]
    fn an_entry_excludes_every_fault_that_could_do_the_same() {
        assert_eq!(allowed(3, &["power", "disk"], None), "kill kill@n1 restart:n1..n2");
        assert_eq!(allowed(3, &["kill", "disk:eio-fsync"], None), "disk:full");
        assert_eq!(allowed(3, &["kill:majority", "disk"], None), "kill@n1 power:torn@one");
        assert_eq!(allowed(1, &["kill:all", "disk"], None), "");
        assert_eq!(allowed(3, &["kill@primaries", "disk"], None), "");
    }

    /// Regression: the two words of the act were taken for nodes, which left out every fault at a call.
    #[test]
    fn an_act_of_two_words_excludes_only_itself() {
        let (squall, without) = (Squall::new(), ["call:lose-reply+silent".to_owned()]);
        let exclusions =
            Exclusions::new(&without, &HuntHints::default(), &squall, vec![numbered(0)]).unwrap();
        let faults = ["call:lose-reply+silent@*>*", "call:lose-reply@*>*", "call:error@*>*"];
        assert_eq!(faults.map(|fault| exclusions.allow(&fault.into(), 1)), [false, true, true]);
    }

    #[test]
    fn only_faults_within_those_that_are_survived_are_allowed() {
        assert_eq!(allowed(3, &[], Some(&["kill"])), "kill kill@n1 restart:n1..n2");
        assert_eq!(allowed(3, &[], Some(&["power", "restart"])), "restart:n1..n2 power:torn@one");
        assert_eq!(allowed(3, &[], Some(&["kill:one", "disk:full"])), "kill@n1 disk:full");
    }
}
