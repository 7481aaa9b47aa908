//! The faults and workloads that a hunt leaves out: those in `--without`, and those the target does not claim to
//! tolerate.

use anyhow::Result;
use squall_checkers::Unknown;
use squall_nemeses::NodeChoice;
use squall_targets::target::HuntHints;

use crate::Squall;
use crate::exit::BadArgument;

/// Faults that only kill and restart processes.
const KILLS: [&str; 3] = ["restart", "rolling", "crash-loop"];

/// Faults that can end a process abruptly, and do more besides.
const KILLS_AND_MORE: [&str; 3] = ["memory", "power", "flags"];

/// A parsed fault: `disk:eio-fsync=5%@all` has the kind `disk`, the setting `eio-fsync` and the nodes `all`.
struct Parts<'a> {
    kind: &'a str,
    settings: Vec<&'a str>,
    nodes: Option<NodeChoice>,
}

impl Parts<'_> {
    fn of(fault: &str) -> Parts<'_> {
        let (kind, rest) = fault.split_at(fault.find([':', '@']).unwrap_or(fault.len()));
        let rest = rest.strip_prefix(':').unwrap_or(rest);
        let (settings, nodes) = match rest.split_once('@') {
            Some((settings, nodes)) => (settings, nodes.parse().ok()),
            None => rest.parse().map_or((rest, None), |nodes| ("", Some(nodes))),
        };
        let names = settings.split('+').filter_map(|setting| setting.split('=').next());
        Parts { kind, settings: names.filter(|name| !name.is_empty()).collect(), nodes }
    }

    /// The most nodes of a cluster of this size that the fault can hit.
    fn reach(&self, size: usize) -> usize {
        let reach = match &self.nodes {
            Some(NodeChoice::One | NodeChoice::Primaries) => 1,
            Some(NodeChoice::Minority | NodeChoice::MinorityThird) => size.saturating_sub(1) / 2,
            Some(NodeChoice::Majority) => size / 2 + 1,
            Some(NodeChoice::Followers) => size.saturating_sub(1),
            Some(NodeChoice::Nodes(names)) => names.len(),
            _ => size,
        };
        reach.clamp(1, size.max(1))
    }

    fn has_settings_of(&self, other: &Parts<'_>) -> bool {
        other.settings.iter().all(|setting| self.settings.contains(setting))
    }

    /// Whether this fault could do what `excluded` does, or worse.
    fn could_be(&self, excluded: &Parts<'_>, size: usize) -> bool {
        let kills = KILLS.contains(&self.kind) || KILLS_AND_MORE.contains(&self.kind);
        let is_open = self.settings.is_empty() && self.nodes.is_none();
        let has_nodes = match excluded.nodes {
            None => true,
            // A node chosen by name or at random may be the leader when the fault is injected.
            Some(NodeChoice::Primaries) => self.nodes != Some(NodeChoice::Followers),
            Some(_) => self.reach(size) >= excluded.reach(size),
        };
        (self.kind == excluded.kind || (excluded.kind == "kill" && kills))
            && (is_open || self.has_settings_of(excluded))
            && has_nodes
    }

    /// Whether this fault is no more severe than `survived`, a fault that the target claims to survive.
    fn is_within(&self, survived: &Parts<'_>, size: usize) -> bool {
        (self.kind == survived.kind || (survived.kind == "kill" && KILLS.contains(&self.kind)))
            && self.has_settings_of(survived)
            && self.reach(size) <= survived.reach(size)
    }
}

/// The kind of a fault: `kill` of `kill:all`.
pub(super) fn kind(fault: &str) -> &str {
    Parts::of(fault).kind
}

/// The faults and workloads that a hunt leaves out.
#[derive(Default)]
pub(super) struct Exclusions {
    /// Faults and workloads, each with the reason.
    without: Vec<(String, &'static str)>,
    /// The only faults that are allowed, if the target lists them.
    survives: Option<Vec<String>>,
}

impl Exclusions {
    /// # Errors
    /// [`BadArgument`], if an entry names no nemesis or workload. `is_valid` judges the settings and nodes of an entry.
    pub(super) fn new(
        without: &[String],
        hints: &HuntHints,
        squall: &Squall,
        is_valid: impl Fn(&str) -> Result<()>,
    ) -> Result<Exclusions> {
        let nemeses = || squall.nemeses.iter().map(|entry| entry.name).filter(|name| *name != "none");
        let check = |place: &str, fault: &str| {
            let kind = kind(fault);
            let why = if squall.find_workload(fault).is_ok() {
                return Ok(());
            } else if nemeses().all(|name| name != kind) {
                let names = nemeses().chain(squall.workloads.iter().map(|entry| entry.name));
                Unknown::new("nemesis or workload", kind, names).to_string()
            } else if let Some(error) = is_valid(fault).err().filter(|_| kind != fault) {
                format!("{error:#}")
            } else {
                return Ok(());
            };
            Err(BadArgument(format!("{place} {fault}: {why}")))
        };
        let mut exclusions = Exclusions { without: Vec::new(), survives: hints.survives.clone() };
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

    pub(super) fn add(&mut self, fault: &str, why: &'static str) {
        if !self.names(fault) {
            self.without.push((fault.to_owned(), why));
        }
    }

    /// Whether an entry equals this name, such as that of a workload.
    pub(super) fn names(&self, name: &str) -> bool {
        self.without.iter().any(|(known, _)| known == name)
    }

    /// Each entry with its reason: `power (--without)`.
    pub(super) fn described(&self) -> impl Iterator<Item = String> {
        let others = self
            .survives
            .iter()
            .map(|faults| format!("faults other than {} (not promised)", faults.join(", ")));
        self.without.iter().map(|(fault, why)| format!("{fault} ({why})")).chain(others)
    }

    /// Whether a fault may be injected into a cluster of this size.
    pub(super) fn allow(&self, fault: &str, size: usize) -> bool {
        let fault = Parts::of(fault);
        let is_survived = |survived: &Vec<String>| {
            fault.kind == "maintenance" || survived.iter().any(|it| fault.is_within(&Parts::of(it), size))
        };
        self.survives.as_ref().is_none_or(is_survived)
            && !self.without.iter().any(|(excluded, _)| fault.could_be(&Parts::of(excluded), size))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The faults of a fixed sample that are allowed on a cluster of `size` nodes.
    fn allowed(size: usize, without: &[&str], survives: Option<&[&str]>) -> String {
        let owned = |names: &[&str]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
        let mut hints = HuntHints::default();
        hints.survives = survives.map(owned);
        let exclusions = Exclusions::new(&owned(without), &hints, &Squall::new(), |_| Ok(())).unwrap();
        let faults = "kill kill@n1 restart:n1..n2 power:torn@one disk:eio-fsync=5%@all disk:full";
        Vec::from_iter(faults.split(' ').filter(|fault| exclusions.allow(fault, size))).join(" ")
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
