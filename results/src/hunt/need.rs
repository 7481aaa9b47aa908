//! The terms in which experiments say which faults a violation needs.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};
use squall_history::fault_names::{class, class_effects, classes};
use squall_history::text::list;
use squall_history::{Effects, Fault, JournalEffects};

/// The prefix of the need for a fault that only delays.
const SLOW: &str = "slow-";

/// A class of faults, such as `network`. Disk and packet faults that only delay are classes of their own, `slow-disk`
/// and `slow-network`: a hunt adds them to widen races, so they are rarely the cause.
///
/// A need is compared and stored by its name. The effects of a user's nemesis are stored in the violation.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Need {
    name: String,
    pub(super) effects: Effects,
}

impl Need {
    /// The need for a fault of this kind. A built-in fault has the effects of its class.
    pub fn new(kind: &str, effects: Effects, only_delays: bool) -> Need {
        let (class, prefix) = (class(kind), if only_delays { SLOW } else { "" });
        match class_effects(class) {
            Some(effects) => Need { name: format!("{prefix}{class}"), effects },
            None => Need { name: class.to_owned(), effects },
        }
    }

    /// The need with this stored name, or for the built-in fault of this kind.
    pub fn named(name: &str) -> Need {
        Need::new(slowed(name).unwrap_or(name), Effects::UNDECLARED, slowed(name).is_some())
    }

    pub(super) fn of_fault(fault: &Fault, journal: &JournalEffects) -> Need {
        Need::new(&fault.fault, journal.of(fault), journal.only_delays(fault))
    }

    /// The class, as signatures and known findings name it.
    pub fn class(&self) -> &str {
        slowed(&self.name).unwrap_or(&self.name)
    }

    pub(super) fn is_built_in(&self) -> bool {
        class_effects(self.class()).is_some()
    }

    /// Whether the fault loses nothing and stops no node.
    pub fn only_delays(&self) -> bool {
        slowed(&self.name).is_some() || self.effects == Effects::DELAYS_CALL
    }

    /// Whether the fault makes a node late or absent, and leaves its files, its clock and its version alone.
    pub(super) fn only_makes_late(&self) -> bool {
        let on_files =
            Effects::LOSES_UNSYNCED | Effects::DAMAGES_FILES | Effects::FAILS_DISK | Effects::RESTORES;
        let others = Effects::SKEWS_CLOCKS | Effects::UPGRADES | Effects::MAINTAINS | Effects::UNDECLARED;
        self.only_delays() || !self.effects.intersects(on_files | Effects::WIPES | Effects::CUSTOM | others)
    }

    /// Whether the fault is a kill that also discards unsynced data.
    pub fn is_more_than_a_kill(&self) -> bool {
        self.effects == Effects::KILL | Effects::LOSES_UNSYNCED
    }

    /// Whether one of these faults does at least what this one does.
    pub fn is_met_by(&self, faults: &[Need]) -> bool {
        faults
            .iter()
            .any(|fault| fault == self || self.effects == Effects::KILL && fault.is_more_than_a_kill())
    }

    /// The needs that identify a finding: all but the delays, unless there are only delays.
    pub fn essential(needs: &[Need]) -> Vec<Need> {
        let has_others = !needs.iter().all(Need::only_delays);
        needs.iter().filter(|need| !(has_others && need.only_delays())).cloned().collect()
    }

    /// For example `a power failure` or `a slow disk`.
    pub fn words(&self) -> String {
        match slowed(&self.name) {
            Some(class) => format!("a slow {class}"),
            None => class_in_words(&self.name),
        }
    }

    /// For example `after a power failure, with a slow disk`. `None` without needs.
    pub(super) fn clause(needs: &[Need]) -> Option<String> {
        let essential = Need::essential(needs);
        let delays = Vec::from_iter(needs.iter().filter(|need| !essential.contains(need)).map(Need::words));
        let with = if delays.is_empty() { delays.concat() } else { format!(", with {}", list(&delays)) };
        (!needs.is_empty()).then(|| format!("after {}{with}", list(essential.iter().map(Need::words))))
    }
}

impl From<String> for Need {
    fn from(name: String) -> Need {
        Need::named(&name)
    }
}

impl From<Need> for String {
    fn from(need: Need) -> String {
        need.name
    }
}

impl PartialEq for Need {
    fn eq(&self, other: &Need) -> bool {
        self.name == other.name
    }
}

impl Eq for Need {}

impl PartialOrd for Need {
    fn partial_cmp(&self, other: &Need) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Need {
    fn cmp(&self, other: &Need) -> Ordering {
        self.name.cmp(&other.name)
    }
}

/// The class in the name of a need for a delay.
fn slowed(name: &str) -> Option<&str> {
    name.strip_prefix(SLOW).filter(|class| class_effects(class).is_some())
}

/// The wording of a class of faults in a title.
pub(super) fn class_in_words(class: &str) -> String {
    match classes().find(|(name, _)| *name == class) {
        Some((_, words)) => words.to_owned(),
        None => format!("the fault {class}"),
    }
}
