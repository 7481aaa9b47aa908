//! Tracks which faults, workloads, options, leader changes and crash points a hunt has tried, and which of them it has
//! *reached*, meaning that they had an effect.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use squall_history::text::{count, list, thousands};

use crate::calls::parts;

/// A sentence names at most this many items.
const NAMED_MAX: usize = 8;

/// Counts of named items, in groups. The counts of two hunts or shards add up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Coverage(BTreeMap<String, BTreeMap<String, Reach>>);

/// The faults at the calls on one link, by the name of the call and then by act.
pub(crate) type LinkCalls<'a> = BTreeMap<&'a str, BTreeMap<&'a str, Reach>>;

/// The links, by their calling and called service.
pub(crate) type CallLinks<'a> = BTreeMap<[&'a str; 2], LinkCalls<'a>>;

/// How often the runs of a hunt tried an item, and how often it had an effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Reach {
    /// The number of runs that tried it.
    pub tried: u64,
    /// The number of those runs in which the item had an effect.
    pub reached: u64,
}

impl Reach {
    /// The number of attempts without any effect after which a hunt gives an item up.
    const ATTEMPTS_MAX: u64 = 4;

    /// Whether the item has been tried so often without effect that another run is not worthwhile.
    pub fn is_futile(self) -> bool {
        self.tried >= Self::ATTEMPTS_MAX && self.reached == 0
    }
}

impl Coverage {
    /// The group for strategies. An item is reached if its run had a verdict of valid or invalid.
    pub const RUNS: &str = "kinds of run";
    /// The group for workloads. An item is reached if its run had a verdict of valid or invalid.
    pub const WORKLOADS: &str = "workloads";
    /// The group for cluster sizes. An item is reached if its run had a verdict of valid or invalid.
    pub const NODES: &str = "cluster sizes";
    /// The group for values of the target's options. An item is reached if its run had a verdict of valid or invalid.
    pub const OPTIONS: &str = "options";
    /// The group for kinds of fault. An item is reached if a receipt confirmed that such a fault took effect.
    pub const FAULTS: &str = "faults";
    /// The group for fault settings, such as `clock:behind`. An item is reached if a fault of that kind was confirmed.
    pub const SETTINGS: &str = "fault settings";
    /// The group for fault targets, such as `kill@majority`. An item is reached if a fault of that kind was confirmed.
    pub const TARGETS: &str = "fault targets";
    /// The group for pairs of fault kinds in one run. An item is reached if both faults were confirmed.
    pub const PAIRS: &str = "pairs of faults";
    /// The group with the items [`ALL_RUNS`](Self::ALL_RUNS) and [`ISOLATED`](Self::ISOLATED). An item is reached if
    /// another node became leader.
    pub const LEADER: &str = "leader changes";
    /// The group for crash points, by key. An item is reached if a fault was injected at that point.
    pub const POINTS: &str = "crash points";
    /// The group for faults at calls between services, as in `lose-reply@api>db COMMIT`. An item is reached if that
    /// fault was injected at that call.
    pub const CALLS: &str = "faults at calls";
    /// The group for pause points, by file. Its counts are of points: those that threads reached count as tried, and
    /// those with a pause as reached.
    pub const PAUSES: &str = "pause points";
    /// Faults that the hunt must not or cannot inject, each with the reason. They have no counts.
    pub const LEFT_OUT: &str = "left out";

    /// The item of [`LEADER`](Self::LEADER) for all runs with faults on several nodes.
    pub const ALL_RUNS: &str = "runs with faults";
    /// The item of [`LEADER`](Self::LEADER) for the runs in which a partition isolated the leader.
    pub const ISOLATED: &str = "runs that isolated the leader";

    /// Registers an item that could be tried. The item counts as a gap until a run tries it.
    pub fn expect(&mut self, group: &str, item: &str) -> &mut Reach {
        self.0.entry(group.to_owned()).or_default().entry(item.to_owned()).or_default()
    }

    /// Counts a run that tried an item.
    pub fn add(&mut self, group: &str, item: &str, is_reached: bool) {
        let reach = self.expect(group, item);
        reach.tried += 1;
        reach.reached += u64::from(is_reached);
    }

    /// Removes the items that were expected, but that no run has tried.
    pub fn forget_untried(&mut self) {
        self.0.values_mut().for_each(|items| items.retain(|_, reach| reach.tried > 0));
        self.0.retain(|_, items| !items.is_empty());
    }

    /// Adds the counts of another hunt.
    pub fn merge(&mut self, other: &Coverage) {
        for (group, items) in other.groups() {
            for (item, theirs) in items {
                let ours = self.expect(group, item);
                ours.tried = ours.tried.saturating_add(theirs.tried);
                ours.reached = ours.reached.saturating_add(theirs.reached);
            }
        }
    }

    /// All groups with their items, in alphabetical order.
    pub fn groups(&self) -> impl Iterator<Item = (&str, &BTreeMap<String, Reach>)> {
        self.0.iter().map(|(group, items)| (group.as_str(), items))
    }

    /// The items of a group.
    pub fn items(&self, group: &str) -> impl Iterator<Item = (&str, Reach)> {
        self.0.get(group).into_iter().flatten().map(|(item, reach)| (item.as_str(), *reach))
    }

    /// The counts of an item; zero if it is unknown.
    pub fn get(&self, group: &str, item: &str) -> Reach {
        self.0.get(group).and_then(|items| items.get(item)).copied().unwrap_or_default()
    }

    /// Short sentences that say what the hunt did not reach.
    pub fn gaps(&self) -> Vec<String> {
        let untried = |reach: Reach| reach.tried == 0;
        let in_vain = |reach: Reach| reach.tried > 0 && reach.reached == 0;
        let sentences = [
            self.calls(),
            self.positions(),
            self.leader_changes(),
            self.names(Self::FAULTS, in_vain, " or ").map(|names| format!("no {names} fault took effect")),
            self.names(Self::FAULTS, untried, ", ").map(|names| format!("faults not tried: {names}")),
            self.share(Self::SETTINGS, "were tried and took effect"),
            self.share(Self::PAIRS, "took effect"),
            self.share(Self::POINTS, "hit"),
            self.pauses(),
            self.names(Self::RUNS, untried, ", ").map(|names| format!("strategies not tried: {names}")),
            self.names(Self::WORKLOADS, untried, ", ").map(|names| format!("workloads not run: {names}")),
            self.names(Self::WORKLOADS, in_vain, ", ").map(|names| format!("no verdict for {names}")),
            self.names(Self::OPTIONS, untried, ", ").map(|names| format!("options not tried: {names}")),
            self.names(Self::LEFT_OUT, |_| true, ", ").map(|names| format!("left out: {names}")),
        ];
        sentences.into_iter().flatten().collect()
    }

    /// The items of [`CALLS`](Self::CALLS), by link.
    pub(crate) fn links(&self) -> CallLinks<'_> {
        let mut links = CallLinks::new();
        for (item, reach) in self.items(Self::CALLS) {
            if let Some((act, call)) = item.split_once('@')
                && let Some([from, to, name]) = parts(call)
            {
                links.entry([from, to]).or_default().entry(name).or_default().insert(act, reach);
            }
        }
        links
    }

    /// The links whose calls are known only by their positions, as `api>db`, each with those calls.
    pub(crate) fn unread_links(&self) -> BTreeMap<String, LinkCalls<'_>> {
        let mut unread = BTreeMap::new();
        for ([from, to], mut calls) in self.links() {
            calls.retain(|name, _| name.starts_with("send "));
            if !calls.is_empty() {
                unread.insert(format!("{from}>{to}"), calls);
            }
        }
        unread
    }

    fn positions(&self) -> Option<String> {
        let links = self.unread_links();
        (!links.is_empty()).then(|| format!("calls on {} are known only by position", list(links.keys())))
    }

    /// For example `61 of 90 faults at 14 calls on 5 links were injected`. `None` if no call was seen.
    pub(crate) fn calls(&self) -> Option<String> {
        let links = self.links();
        let calls = links.values().flat_map(BTreeMap::values);
        let faults = calls.clone().flat_map(BTreeMap::values);
        let injected = faults.clone().filter(|reach| reach.reached > 0).count();
        let (faults, calls) = (count(faults.count(), "fault"), count(calls.count(), "call"));
        let verb = if injected == 1 { "was" } else { "were" };
        (!links.is_empty()).then(|| {
            format!("{injected} of {faults} at {calls} on {} {verb} injected", count(links.len(), "link"))
        })
    }

    fn pauses(&self) -> Option<String> {
        let sum = |of: fn(Reach) -> u64| self.items(Self::PAUSES).map(|(_, reach)| of(reach)).sum::<u64>();
        let (points, files) = (count(sum(|it| it.tried), "pause point"), self.items(Self::PAUSES).count());
        let paused = thousands(sum(|it| it.reached));
        (files > 0)
            .then(|| format!("threads reached {points} in {}, and paused at {paused}", count(files, "file")))
    }

    fn leader_changes(&self) -> Option<String> {
        let [all, isolated] = [Self::ALL_RUNS, Self::ISOLATED].map(|item| self.get(Self::LEADER, item));
        let mut text =
            format!("the leader changed in {} of {} with faults", all.reached, count(all.tried, "run"));
        if isolated.tried > 0 {
            text += &format!(", and in {} of {} that isolated it", isolated.reached, isolated.tried);
        }
        (all.tried > 0).then_some(text)
    }

    /// Summarizes a group, as in `61 of 70 crash points hit`. `None` if the group has no items.
    fn share(&self, group: &str, verb: &str) -> Option<String> {
        let all = self.items(group).count();
        let reached = self.items(group).filter(|(_, reach)| reach.reached > 0).count();
        (all > 0).then(|| format!("{reached} of {all} {group} {verb}"))
    }

    fn names(&self, group: &str, is_meant: impl Fn(Reach) -> bool, separator: &str) -> Option<String> {
        let mut names: Vec<&str> =
            self.items(group).filter(|(_, reach)| is_meant(*reach)).map(|(item, _)| item).collect();
        let more = names.len().saturating_sub(NAMED_MAX);
        names.truncate(NAMED_MAX);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        (!names.is_empty()).then(|| names.join(separator) + &more)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_name_what_neither_shard_reached() {
        let (mut first, mut second) = (Coverage::default(), Coverage::default());
        for kind in ["clock", "kill", "pause", "power"] {
            first.expect(Coverage::FAULTS, kind);
        }
        first.add(Coverage::FAULTS, "clock", false);
        first.add(Coverage::FAULTS, "kill", false);
        second.add(Coverage::FAULTS, "kill", true);
        second.add(Coverage::FAULTS, "pause", true);
        first.add(Coverage::LEADER, Coverage::ALL_RUNS, false);
        second.add(Coverage::LEADER, Coverage::ALL_RUNS, true);
        first.add(Coverage::POINTS, "fsync:wal", true);
        second.expect(Coverage::POINTS, "rename:meta");
        first.merge(&second);
        let expected = [
            "the leader changed in 1 of 2 runs with faults",
            "no clock fault took effect",
            "faults not tried: power",
            "1 of 2 crash points hit",
        ];
        assert_eq!(first.gaps(), expected);
    }
}
