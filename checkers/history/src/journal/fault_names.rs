//! The meaning of the names of built-in faults, for data that holds nothing but a name: runs that were stored before
//! effects were recorded, the histories of other tools, and the signatures of findings.

use serde_json::Value;

use crate::text::count;
use crate::{Effects, Effects as E};

/// Each kind of fault: its name, the operation that injects it, the noun by which it is counted, and its effects.
const KINDS: [(&str, &str, &str, &[Effects]); 27] = [
    ("partition", "start-partition", "partition", &[E::CUTS_NETWORK]),
    ("packets", "start-packets", "packet fault", &[E::DEGRADES_NETWORK]),
    ("regions", "start-regions", "region map", &[E::DEGRADES_NETWORK, E::BACKGROUND]),
    ("clock", "start-clock", "clock skew", &[E::SKEWS_CLOCKS]),
    ("kill", "kill", "kill", &[E::KILL]),
    ("term", "term", "termination", &[E::KILL, E::GRACEFUL]),
    ("restart", "restart", "restart", &[E::RESTARTS]),
    ("rolling", "roll", "rolling restart", &[E::RESTARTS]),
    ("crash-loop", "start-crash-loop", "crash-loop", &[E::RESTARTS]),
    ("flags", "start-flags", "restart with other flags", &[E::RESTARTS, E::MAY_EXIT]),
    ("pause", "pause", "pause", &[E::PAUSES]),
    ("slow", "start-slow", "slow node", &[E::SLOWS]),
    ("cpu", "start-cpu", "processor quota", &[E::SLOWS, E::LIMITS_CPU]),
    ("memory", "start-memory", "memory limit", &[E::LIMITS_MEMORY, E::MAY_EXIT]),
    ("power", "power-off", "power failure", &[E::KILL, E::LOSES_UNSYNCED]),
    ("disk", "start-disk", "disk fault", &[E::FAILS_DISK, E::MAY_EXIT]),
    ("files", "start-files", "damaged file", &[E::DAMAGES_FILES]),
    ("leader", "transfer-leader", "leadership transfer", &[E::MOVES_LEADER]),
    ("membership", "leave", "membership change", &[E::CHANGES_MEMBERS, E::MAY_EXIT]),
    ("replace", "replace", "replacement", &[E::CHANGES_MEMBERS, E::MAY_EXIT, E::RESTARTS, E::WIPES]),
    ("upgrade", "upgrade", "upgrade", &[E::UPGRADES, E::RESTARTS, E::GRACEFUL]),
    ("restore", "restore", "restore", &[E::RESTORES, E::RESTARTS, E::GRACEFUL]),
    ("maintenance", "start-maintenance", "maintenance operation", &[E::MAINTAINS]),
    ("custom", "start-custom", "custom fault", &[E::CUSTOM]),
    ("call", "start-call", "failed call", &[E::CUTS_NETWORK, E::DELAYS_CALL]),
    ("dns", "start-dns", "DNS fault", &[E::DEGRADES_NETWORK]),
    ("hold", "start-hold", "delayed call", &[E::DELAYS_CALL]),
];

/// The classes by which a finding names its faults: the name, its wording in a title, and the effects that put a
/// built-in fault in the class. The first class that fits counts. Stored hunts and known findings hold these names.
const CLASSES: [(&str, &str, Effects); 15] = [
    ("network", "a network fault", E::CUTS_NETWORK.union(E::DEGRADES_NETWORK)),
    ("membership", "a membership change", E::CHANGES_MEMBERS),
    ("upgrade", "an upgrade", E::UPGRADES),
    ("restore", "a restore from a backup", E::RESTORES),
    ("power", "a power failure", E::LOSES_UNSYNCED),
    ("kill", "a kill or restart", E::RESTARTS),
    ("pause", "a pause or slowdown", E::PAUSES.union(E::SLOWS)),
    ("files", "file damage", E::DAMAGES_FILES),
    ("disk", "a disk fault", E::FAILS_DISK),
    ("clock", "a clock skew", E::SKEWS_CLOCKS),
    ("memory", "a memory limit", E::LIMITS_MEMORY),
    ("maintenance", "a maintenance operation", E::MAINTAINS),
    ("hold", "a delayed call", E::DELAYS_CALL),
    ("leader", "a leadership transfer", E::MOVES_LEADER),
    ("custom", "a custom fault", E::CUSTOM),
];

/// The words that mark a setting of a disk or packet fault as a delay.
const DELAYS: [&str; 3] = ["slow", "delay", "jitter"];

impl Effects {
    /// The effects of the built-in fault of this name. Ask a nemesis or a journal instead, if there is one.
    pub fn of_name(fault: &str) -> Effects {
        let kind = KINDS.iter().find(|(name, ..)| *name == fault);
        kind.map_or(Effects::UNDECLARED, |(.., effects)| effects.iter().copied().collect())
    }

    /// The effects of a nemesis' event that records none.
    pub(super) fn of_operation(f: &str, value: &Value) -> Effects {
        // An operation that injects several faults lists their kinds.
        let together = value["faults"].as_array().into_iter().flatten();
        let injected = KINDS.iter().find(|(_, inject, ..)| *inject == f).map(|(name, ..)| *name);
        match f {
            // Most faults at a crash point are kills.
            "crash" | "at-point" | "stop-flags" => Effects::RESTARTS,
            _ => {
                together.filter_map(|it| it["kind"].as_str()).chain(injected).map(Effects::of_name).collect()
            }
        }
    }
}

/// A number of faults of one kind in words.
pub(super) fn counted(fault: &str, number: u64) -> String {
    let noun = KINDS.iter().find(|(name, ..)| *name == fault).map_or(fault, |(_, _, noun, _)| noun);
    let (noun, rest) = noun.split_at(noun.find(" with ").unwrap_or(noun.len()));
    count(number, noun) + rest
}

/// The class of a kind of fault: `network` for `partition`. A class, and a fault that is not built in, map to
/// themselves.
pub fn class(fault: &str) -> &str {
    let effects = Effects::of_name(fault);
    CLASSES.iter().find(|(.., any)| effects.intersects(*any)).map_or(fault, |(class, ..)| class)
}

/// The effects that stand for a built-in class: those of the fault with its name, or else those that define it.
pub fn class_effects(class: &str) -> Option<Effects> {
    let (.., defining) = CLASSES.iter().find(|(name, ..)| *name == class)?;
    Some(Some(Effects::of_name(class)).filter(|effects| *effects != E::UNDECLARED).unwrap_or(*defining))
}

/// Whether a fault only delayed, if its journal does not say. Its description `what` begins with its settings.
pub(super) fn only_delayed(fault: &str, what: &str) -> bool {
    let settings = what.split([' ', ',']).next().unwrap_or_default();
    Effects::of_name(fault).intersects(E::FAILS_DISK | E::DEGRADES_NETWORK)
        && settings.split('+').all(|setting| DELAYS.iter().any(|word| setting.contains(word)))
}

/// The names of the classes, each with its wording in a title.
pub fn classes() -> impl Iterator<Item = (&'static str, &'static str)> {
    CLASSES.into_iter().map(|(class, words, _)| (class, words))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The id of a finding is a hash of these names, so they must never change.
    #[test]
    fn each_fault_stays_in_the_class_that_stored_findings_name() {
        let in_other_class = KINDS.iter().map(|(name, ..)| *name).filter(|name| class(name) != *name);
        assert_eq!(
            Vec::from_iter(in_other_class.map(|name| format!("{name}={}", class(name)))).join(" "),
            "partition=network packets=network regions=network term=kill restart=kill rolling=kill \
             crash-loop=kill flags=kill slow=pause cpu=pause replace=membership call=network dns=network"
        );
        assert!(classes().all(|(name, _)| class(name) == name) && class("hiccup") == "hiccup");
    }

    #[test]
    fn the_plural_belongs_to_the_head_noun() {
        let counts = ["flags", "power", "hiccup"].map(|fault| counted(fault, 2));
        assert_eq!(counts, ["2 restarts with other flags", "2 power failures", "2 hiccups"]);
    }
}
