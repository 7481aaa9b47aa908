//! Rounds with two kinds of fault. The kinds, their pairs, their settings and their targets are chosen in turn. A fault
//! that only causes latent damage is followed by one that reveals it.

use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use squall_nemeses::registry::Entry;
use squall_results::Coverage;

use super::dealer::Dealer;
use super::exclusions::kind;
use super::script::{Script, Step};

/// The nodes at which a fault is aimed.
const ANY: &[&str] = &["leader", "follower", "majority", "all"];

/// The targets of faults that destroy data: a majority quorum survives the loss of one node's data, but no more.
const ONE: &[&str] = &["leader", "follower"];

/// Each built-in kind of fault with its settings and its targets. An empty string leaves the choice to the nemesis.
///
/// `files:truncate` and `files:restore` are left out because a node that silently loses synced data breaks every system
/// that relies on majority quorums. `regions` is left out because it is only a permanent `packets:delay`.
const KINDS: &[(&str, &[&str], &[&str])] = &[
    (
        "partition",
        &["", "reset", "one-way", "flap=300ms/300ms"],
        &["leader", "leader", "follower", "minority"],
    ),
    ("packets", &["delay", "jitter", "loss", "burst", "duplicate", "reorder", "corrupt", "slow"], ANY),
    (
        "clock",
        &["ahead", "behind", "hour", "hour-behind", "fast", "slow", "strobe", "frozen"],
        &["leader", "follower", "majority"],
    ),
    ("kill", &[""], ANY),
    ("term", &[""], ANY),
    ("restart", &[""], ANY),
    ("rolling", &[""], &["all"]),
    ("crash-loop", &[""], ANY),
    ("pause", &[""], ANY),
    ("power", &["", "torn"], ANY),
    ("disk", &["eio-fsync", "eio-write", "eio-read", "slow-fsync", "slow", "full"], ANY),
    ("files", &["bitflip", "copy"], &["one"]),
    ("slow", &["half", "slow", "crawl"], ANY),
    ("cpu", &["little", "least"], ANY),
    ("memory", &["some", "little", "none"], ANY),
    ("flags", &[""], &[""]),
    ("leader", &["transfer", "ask"], &[""]),
    ("replace", &[""], ONE),
    ("membership", &[""], ONE),
];

/// Built-in nemeses that are not used in pairs.
const NO_CARDS: [&str; 3] = ["none", "regions", "maintenance"];

/// Faults that restart a node on its saved data. Only these can harm a single node by themselves.
const CRASHES: [&str; 5] = ["kill", "power", "restart", "term", "crash-loop"];

/// Faults during which a node cannot vote.
const STOPPING: [&str; 9] =
    ["kill", "power", "restart", "term", "crash-loop", "pause", "rolling", "replace", "memory"];

/// Faults that destroy one replica of the data. Two of them in one run may destroy the last replica.
const LOSING_A_COPY: [&str; 3] = ["files", "replace", "membership"];

/// A fault with its setting and its target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Card {
    pub(super) kind: &'static str,
    setting: &'static str,
    target: &'static str,
}

impl Card {
    /// The fault's key in [`Coverage::SETTINGS`], if it has a setting.
    pub(super) fn setting(&self) -> Option<String> {
        (!self.setting.is_empty()).then(|| format!("{}:{}", self.kind, self.setting))
    }

    /// The fault's key in [`Coverage::TARGETS`], if it has a target.
    pub(super) fn target(&self) -> Option<String> {
        (!self.target.is_empty()).then(|| format!("{}@{}", self.kind, self.target))
    }

    /// The fault in the syntax of a schedule, where `n1` is the leader. Faults on a follower or on any one node, such
    /// as file damage, always hit the last node.
    fn text(&self, nodes: usize) -> String {
        let target = match self.target {
            "" => String::new(),
            "leader" => "@n1".to_owned(),
            "follower" | "one" => format!("@n{nodes}"),
            target => format!("@{target}"),
        };
        self.setting().unwrap_or_else(|| self.kind.to_owned()) + &target
    }

    /// Whether the fault's effect appears only when a node reads its disk again.
    pub(super) fn causes_latent_damage(&self) -> bool {
        ["files", "disk"].contains(&self.kind)
    }
}

/// The key of a pair of fault kinds in [`Coverage::PAIRS`].
pub(super) fn pair(one: &str, other: &str) -> String {
    format!("{} + {}", one.min(other), one.max(other))
}

/// The faults that are available on a cluster of one size.
pub(super) struct Cards {
    nodes: usize,
    cards: Vec<Card>,
}

impl Cards {
    /// Collects the `allowed` faults, including one for each user-defined nemesis.
    pub(super) fn new(nodes: usize, known: &[Entry], allowed: &dyn Fn(&str) -> bool) -> Cards {
        let is_own = |entry: &&Entry| {
            !NO_CARDS.contains(&entry.name) && KINDS.iter().all(|(kind, ..)| *kind != entry.name)
        };
        let own = known.iter().filter(is_own).map(|entry| (entry.name, &[""][..], &[""][..]));
        let mut cards = Vec::new();
        for (kind, settings, targets) in KINDS.iter().copied().chain(own) {
            let targets: &[&str] = match nodes {
                1 if ["packets", "rolling"].contains(&kind) => &[],
                ..=2 if kind == "files" => &[],
                1 if targets != [""] => &["all"],
                _ => targets,
            };
            for (setting, target) in
                settings.iter().flat_map(|setting| targets.iter().map(move |at| (setting, at)))
            {
                cards.push(Card { kind, setting, target });
            }
        }
        cards.retain(|card| allowed(&card.text(nodes)));
        Cards { nodes, cards }
    }

    pub(super) fn kinds(&self) -> Vec<&'static str> {
        let mut kinds: Vec<_> = self.cards.iter().map(|card| card.kind).collect();
        kinds.dedup();
        kinds
    }

    /// The kinds that may follow `first` in a round.
    fn partners(&self, first: &str) -> Vec<&'static str> {
        let loses = |kind: &str| LOSING_A_COPY.contains(&kind) || kind == "disk";
        let fits = |kind: &&str| match self.nodes {
            1 => CRASHES.contains(kind),
            _ => *kind != first && !(loses(first) && loses(kind)),
        };
        self.kinds().into_iter().filter(fits).collect()
    }

    /// Registers these faults, their settings and their pairs as coverage goals.
    pub(super) fn expect(&self, coverage: &mut Coverage) {
        for card in &self.cards {
            coverage.expect(Coverage::FAULTS, card.kind);
            card.setting().map(|setting| coverage.expect(Coverage::SETTINGS, &setting));
        }
        for kind in self.kinds() {
            for partner in self.partners(kind).into_iter().filter(|partner| *partner != kind) {
                coverage.expect(Coverage::PAIRS, &pair(kind, partner));
            }
        }
    }

    /// Chooses the next setting and target for this kind of fault.
    pub(super) fn card(&self, kind: &str, dealer: &mut Dealer, rng: &mut ChaCha8Rng) -> Option<Card> {
        let of_kind = || self.cards.iter().filter(|card| card.kind == kind);
        let name = |name: Option<String>| (name.unwrap_or_else(|| kind.to_owned()), 1.0);
        let setting = dealer.deal(Coverage::SETTINGS, of_kind(), |card| name(card.setting()), rng)?.setting;
        let with_setting = of_kind().filter(|card| card.setting == setting);
        dealer.deal(Coverage::TARGETS, with_setting, |card| name(card.target()), rng).cloned()
    }

    /// Chooses the next one or two faults.
    pub(super) fn deal(&self, dealer: &mut Dealer, rng: &mut ChaCha8Rng) -> Option<Vec<Card>> {
        // Choose disk and clock faults more often: each has several settings that do very different things.
        let weight = |kind: &&str| match *kind {
            "disk" | "clock" => 2.0,
            "kill" | "power" if self.nodes == 1 => 3.0,
            _ => 1.0,
        };
        let group = if self.nodes == 1 { "faults of a single node" } else { Coverage::FAULTS };
        let first = dealer.deal(group, self.kinds(), |kind| ((*kind).to_owned(), weight(kind)), rng)?;
        // Most bugs need a partition or a crash, whatever else they need.
        let often = |kind: &str| match kind {
            "partition" => 6.0,
            "kill" | "power" => 3.0,
            _ => 1.0,
        };
        let second =
            dealer.deal(Coverage::PAIRS, self.partners(first), |kind| (pair(first, kind), often(kind)), rng);
        [first].into_iter().chain(second).map(|kind| self.card(kind, dealer, rng)).collect()
    }

    /// A round with these faults. `interval` is the length in seconds of a fault that leaves time for a failover.
    pub(super) fn script(
        &self,
        cards: &[Card],
        interval: f64,
        allowed: &dyn Fn(&str) -> bool,
        rng: &mut ChaCha8Rng,
    ) -> Script {
        let mut steps: Vec<Step> = Vec::new();
        for card in cards {
            let lasts = self.length(card, interval, rng);
            // The second fault starts during the first, or just after it ends.
            let at = match steps.first_mut() {
                None => interval.min(1.0) * rng.random_range(0.3..0.8),
                Some(first) if rng.random_bool(0.6) => {
                    let at = first.at + first.lasts.unwrap_or(0.0) * rng.random_range(0.05..0.6);
                    // A fault that only slows a node down matters only in combination, so extend it until the second
                    // fault ends.
                    if ["packets", "clock", "disk", "slow", "cpu"].contains(&cards[0].kind) {
                        first.lasts = Some(first.end().max(at + lasts) - first.at);
                    }
                    at
                }
                Some(first) => first.end() + interval.min(1.0) * rng.random_range(0.0..0.3),
            };
            steps.push(Step::new(at, lasts, card.text(self.nodes)));
        }
        for (card, step) in cards.iter().zip(steps.clone()) {
            steps.extend(self.reveal(card, &step, interval, allowed, rng));
        }
        Cards::leave_time_for_failover(cards, &mut steps, interval);
        let end = steps.iter().map(Step::end).fold(0.0, f64::max);
        steps.extend(self.widen_races(cards, allowed, rng).map(|fault| Step::new(0.0, end, fault)));
        let names: Vec<String> = cards.iter().map(|card| card.text(self.nodes)).collect();
        Script {
            name: names.join(", "),
            steps,
            length: Some(end + 0.1),
            recovery: 3.0 * interval,
            // File damage is permanent, so it must hit the same node in every round instead of following the leader.
            follows_leader: self.nodes > 1 && !cards.iter().any(Card::causes_latent_damage),
            lists_points: false,
        }
    }

    /// Keeps the leader isolated for one more interval after any overlapping faults that may prevent an election.
    fn leave_time_for_failover(cards: &[Card], steps: &mut [Step], interval: f64) {
        let isolates = |card: &Card| card.kind == "partition" && card.target == "leader";
        let Some(at) = cards.iter().position(isolates) else { return };
        let cut = steps[at].clone();
        let others = steps.iter().enumerate().filter(|(other, step)| *other != at && step.at < cut.end());
        let outages = others.filter(|(_, step)| STOPPING.contains(&kind(&step.faults[0])));
        let end = outages.map(|(_, step)| step.end() + interval).fold(cut.end(), f64::max);
        steps[at].lasts = Some(end - cut.at);
    }

    /// Sometimes chooses a fault that slows fsyncs or messages for the whole round. On one machine they take
    /// microseconds, so a crash or a partition would seldom interrupt one.
    fn widen_races(
        &self,
        cards: &[Card],
        allowed: &dyn Fn(&str) -> bool,
        rng: &mut ChaCha8Rng,
    ) -> Option<String> {
        let has = |kinds: &[&str]| cards.iter().any(|card| kinds.contains(&card.kind));
        let milliseconds = *[10, 20, 50].choose(rng)?;
        let fault =
            if has(&CRASHES) && !has(&["disk"]) && rng.random_bool(if self.nodes == 1 { 0.7 } else { 0.3 }) {
                format!("disk:slow-fsync={milliseconds}ms@all")
            } else if self.nodes > 1 && !has(&["packets"]) && rng.random_bool(0.2) {
                format!("packets:delay={milliseconds}ms@all")
            } else {
                return None;
            };
        allowed(&fault).then_some(fault)
    }

    /// The duration of a fault. No failover is possible when a majority is affected, and a crash often ends before one
    /// happens.
    fn length(&self, card: &Card, interval: f64, rng: &mut ChaCha8Rng) -> f64 {
        let is_crash = CRASHES.contains(&card.kind);
        let is_outage = ["majority", "all"].contains(&card.target) || self.nodes == 1;
        if card.kind == "files" || (is_crash && (is_outage || rng.random_bool(0.3))) {
            rng.random_range(0.02..0.3)
        } else if is_outage && card.causes_latent_damage() {
            rng.random_range(0.3..1.0)
        } else if is_outage && card.kind != "packets" && card.kind != "clock" {
            interval.min(3.0) * rng.random_range(1.0..1.6)
        } else {
            interval * rng.random_range(1.0..1.6)
        }
    }

    /// The steps that reveal the latent damage of a fault.
    fn reveal(
        &self,
        card: &Card,
        planted: &Step,
        interval: f64,
        allowed: &dyn Fn(&str) -> bool,
        rng: &mut ChaCha8Rng,
    ) -> Vec<Step> {
        let nodes = Card { kind: "", setting: "", target: card.target }.text(self.nodes);
        let first_allowed = |kinds: &[&str], nodes: &str| {
            kinds.iter().map(|kind| format!("{kind}{nodes}")).find(|fault| allowed(fault))
        };
        let mut steps = Vec::new();
        match card.kind {
            // Restart the node so that it reads the damaged files. They do harm once it leads, so also force an
            // election.
            "files" => {
                let (at, lasts) = (planted.at - 0.05, planted.lasts.unwrap_or(0.0) + 0.1);
                let at_once = if rng.random_bool(0.6) { first_allowed(&["kill"], "@all") } else { None };
                let is_elected = at_once.is_some();
                let restart = at_once.or_else(|| first_allowed(&["kill"], &nodes));
                steps.extend(restart.map(|fault| Step::new(at, lasts, fault)));
                // Repeat the damage, because each injection hits only one of several files.
                steps.extend([0.01, 0.02].map(|later| Step { at: planted.at + later, ..planted.clone() }));
                let at = planted.end() + interval.min(2.0) * rng.random_range(0.1..1.0);
                let other = *["@n1", "@n2"].choose(rng).expect("not empty");
                let election = first_allowed(&["kill", "partition"], other).filter(|_| !is_elected);
                steps.extend(election.map(|fault| Step::new(at, interval, fault)));
            }
            // Cut the power, which loses data that was acknowledged but not synced. The node restarts after the disk is
            // healed.
            "disk" => {
                let at = planted.at + planted.lasts.unwrap_or(0.0) * rng.random_range(0.7..1.0);
                let lasts = planted.end() - at + 0.05;
                steps.extend(
                    first_allowed(&["power", "kill"], &nodes).map(|fault| Step::new(at, lasts, fault)),
                );
            }
            _ => {}
        }
        steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_isolated_leader_stays_so_for_an_interval_after_other_nodes_are_back() {
        let cut_lasts = |other: &'static str| {
            let cards = [("partition", "leader"), (other, "follower")].map(|(kind, target)| Card {
                kind,
                setting: "",
                target,
            });
            let mut steps = [Step::new(1.0, 4.0, "partition@n1"), Step::new(2.0, 2.5, format!("{other}@n2"))];
            Cards::leave_time_for_failover(&cards, &mut steps, 4.0);
            steps[0].lasts
        };
        assert_eq!((cut_lasts("kill"), cut_lasts("clock")), (Some(7.5), Some(4.0)));
    }
}
