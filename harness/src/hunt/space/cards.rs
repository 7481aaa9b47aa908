//! The faults that a hunt combines in pairs. The kinds, their pairs, their settings and their targets are chosen in
//! turn, from the variants that each nemesis declares.

use rand_chacha::ChaCha8Rng;
use squall_nemeses::registry::Entry;
use squall_nemeses::{Aim, Effects, FaultSpec, Place};
use squall_results::Coverage;

use super::dealer::Dealer;
use super::script::Allowed;

/// The effects that may destroy one replica of the data. Two of them in one run may destroy the last replica.
const LOSING_A_COPY: Effects = LATENT.union(Effects::WIPES).union(Effects::CHANGES_MEMBERS);

/// The effects that appear only when a node reads its disk again.
const LATENT: Effects = Effects::DAMAGES_FILES.union(Effects::FAILS_DISK);

/// A fault with its setting and its target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Card {
    pub(crate) kind: &'static str,
    pub(crate) effects: Effects,
    setting: &'static str,
    pub(crate) aim: Aim,
}

impl Card {
    /// The fault's key in [`Coverage::SETTINGS`], if it has a setting.
    pub(crate) fn setting(&self) -> Option<String> {
        (!self.setting.is_empty()).then(|| self.unaimed().to_string())
    }

    /// The fault's key in [`Coverage::TARGETS`], if it has a target.
    pub(crate) fn target(&self) -> Option<String> {
        (self.aim != Aim::Default)
            .then(|| FaultSpec::plain(self.kind, Place::named(&self.aim.name())).to_string())
    }

    /// The fault in a cluster of this size.
    pub(crate) fn fault(&self, nodes: usize) -> FaultSpec {
        self.aimed(self.unaimed(), nodes)
    }

    /// Any fault on the target of this card, in a cluster of this size.
    pub(crate) fn aimed(&self, fault: FaultSpec, nodes: usize) -> FaultSpec {
        match self.aim.place(nodes) {
            Some(place) => fault.on(place),
            None => fault,
        }
    }

    /// The fault with its setting, but without its target.
    pub(crate) fn unaimed(&self) -> FaultSpec {
        FaultSpec::new(self.kind, self.setting)
    }

    fn may_lose_a_copy(&self) -> bool {
        self.effects.intersects(LOSING_A_COPY)
    }

    pub(crate) fn causes_latent_damage(&self) -> bool {
        self.effects.intersects(LATENT)
    }

    /// Whether the fault restarts a node unchanged on its saved data. Only such a fault can harm a single node.
    pub(crate) fn is_crash(&self) -> bool {
        self.effects.contains(Effects::RESTARTS) && !self.effects.contains(Effects::MAY_EXIT)
    }

    /// Whether the fault ends a node without warning, and keeps it down.
    pub(crate) fn is_kill(&self) -> bool {
        self.effects.kills() && self.effects.contains(Effects::KEEPS_DOWN)
    }

    /// Whether calls of the disk fail, and are not just slow.
    pub(crate) fn is_disk_error(&self) -> bool {
        self.effects.contains(Effects::FAILS_DISK) && !self.setting.starts_with("slow")
    }

    /// Whether the fault asks the leader to hand over, and lets other faults go on meanwhile.
    pub(crate) fn only_asks_for_handover(&self) -> bool {
        self.effects.contains(Effects::MOVES_LEADER) && self.setting == "ask"
    }

    /// Whether the fault removes members, and leaves their data alone.
    pub(crate) fn only_changes_members(&self) -> bool {
        self.effects - Effects::MAY_EXIT == Effects::CHANGES_MEMBERS
    }

    /// Whether the fault may join a run with these others. Only one kind in a run may destroy a replica.
    pub(crate) fn goes_with(&self, others: &[Card]) -> bool {
        !self.may_lose_a_copy()
            || others.iter().all(|other| other.kind == self.kind || !other.may_lose_a_copy())
    }

    /// The weight of the fault as the companion of another. Most bugs need a partition or a crash, whatever else they
    /// need.
    fn weight_as_partner(&self) -> f64 {
        match self.effects {
            effects if effects.contains(Effects::CUTS_NETWORK) => 6.0,
            _ if self.is_kill() => 3.0,
            _ => 1.0,
        }
    }
}

/// The key of a pair of fault kinds in [`Coverage::PAIRS`].
pub(crate) fn pair(one: &str, other: &str) -> String {
    format!("{} + {}", one.min(other), one.max(other))
}

/// The faults that are available on a cluster of one size.
pub(crate) struct Cards {
    pub(crate) nodes: usize,
    cards: Vec<Card>,
    /// The procedures that are not combined in pairs.
    unpaired: Vec<Card>,
}

impl Cards {
    /// Collects the `allowed` variants of the `known` nemeses, for a compose stack or another target.
    pub(crate) fn new(nodes: usize, is_stack: bool, known: &[Entry], allowed: Allowed<'_>) -> Cards {
        let mut cards = Vec::new();
        let mut unpaired = Vec::new();
        for (kind, nemesis) in known.iter().filter_map(|entry| Some((entry.name, entry.nemesis()?))) {
            let effects = nemesis.effects();
            let variants = nemesis.variants();
            let aims: &[Aim] = match variants.aims {
                _ if nodes < variants.nodes_min => &[],
                [first, ..] if nodes == 1 && *first != Aim::Default => &[Aim::All],
                aims => aims,
            };
            for setting in variants.settings {
                cards.extend(aims.iter().map(|&aim| Card { kind, effects, setting, aim }));
                if effects.is_procedure() && variants.aims.is_empty() {
                    unpaired.push(Card { kind, effects, setting, aim: Aim::Default });
                }
            }
            if is_stack {
                for &setting in variants.stack_settings {
                    cards.push(Card { kind, effects, setting, aim: Aim::Default });
                }
            }
        }
        cards.retain(|card| allowed(&card.fault(nodes)));
        unpaired.retain(|card| allowed(&card.fault(nodes)));
        Cards { nodes, cards, unpaired }
    }

    pub(crate) fn procedures(&self) -> impl Iterator<Item = &Card> {
        self.unpaired.iter().chain(self.cards.iter().filter(|card| card.effects.is_procedure()))
    }

    /// The first card of each kind of fault.
    pub(crate) fn kinds(&self) -> impl Iterator<Item = &Card> {
        self.cards.chunk_by(|one, next| one.kind == next.kind).map(|of_kind| &of_kind[0])
    }

    pub(crate) fn has(&self, fits: impl Fn(&Card) -> bool) -> bool {
        self.cards.iter().any(fits)
    }

    /// The effects of a fault of one of these kinds.
    pub(crate) fn effects_of(&self, fault: &FaultSpec) -> Effects {
        self.kinds().filter(|card| card.kind == fault.kind()).map(|card| card.effects).collect()
    }

    /// The first kind of fault that damages files.
    pub(crate) fn damage(&self) -> Option<&'static str> {
        Some(self.kinds().find(|card| card.effects.contains(Effects::DAMAGES_FILES))?.kind)
    }

    /// The kinds that may follow `first` in a round.
    fn partners(&self, first: &Card) -> impl Iterator<Item = &Card> {
        self.kinds().filter(move |card| match self.nodes {
            1 => card.is_crash(),
            _ => card.kind != first.kind && card.goes_with(std::slice::from_ref(first)),
        })
    }

    /// Registers these faults, their settings and their pairs as coverage goals.
    pub(crate) fn expect(&self, coverage: &mut Coverage) {
        for card in self.cards.iter().chain(&self.unpaired) {
            coverage.expect(Coverage::FAULTS, card.kind);
            if let Some(setting) = card.setting() {
                coverage.expect(Coverage::SETTINGS, &setting);
            }
        }
        for first in self.kinds() {
            for partner in self.partners(first).filter(|partner| partner.kind != first.kind) {
                coverage.expect(Coverage::PAIRS, &pair(first.kind, partner.kind));
            }
        }
    }

    /// Chooses the next setting and target for this kind of fault.
    pub(crate) fn card(&self, kind: &str, dealer: &mut Dealer, rng: &mut ChaCha8Rng) -> Option<Card> {
        self.variant(kind, &|_| true, dealer, rng)
    }

    /// Chooses the next of the faults that `fits`, with its setting and target. Each `group` takes its own turns.
    pub(crate) fn any(
        &self,
        group: &str,
        fits: &dyn Fn(&Card) -> bool,
        dealer: &mut Dealer,
        rng: &mut ChaCha8Rng,
    ) -> Option<Card> {
        let fitting = self.cards.iter().filter(|card| fits(card));
        let kind =
            dealer.deal(group, fitting, |card| (card.kind.to_owned(), card.weight_as_partner()), rng)?.kind;
        self.variant(kind, fits, dealer, rng)
    }

    fn variant(
        &self,
        kind: &str,
        fits: &dyn Fn(&Card) -> bool,
        dealer: &mut Dealer,
        rng: &mut ChaCha8Rng,
    ) -> Option<Card> {
        let mut cards: Vec<&Card> = self.cards.iter().filter(|card| card.kind == kind).collect();
        let settings: Vec<String> = cards.iter().map(|card| card.unaimed().to_string()).collect();
        dealer.begin_in_order(Coverage::SETTINGS, &settings);
        cards.retain(|card| fits(card));
        let setting =
            dealer.deal(Coverage::SETTINGS, &cards, |card| (card.unaimed().to_string(), 1.0), rng)?.setting;
        cards.retain(|card| card.setting == setting);
        let card = dealer.deal(
            Coverage::TARGETS,
            cards,
            |card| (card.target().unwrap_or_else(|| kind.to_owned()), 1.0),
            rng,
        );
        card.cloned()
    }

    /// The weight of a fault as the first of a round. Disk and clock faults are chosen more often: each has several
    /// settings that do very different things.
    fn weight(&self, card: &Card) -> f64 {
        match card.effects {
            // A single node has nothing but its files.
            effects if self.nodes == 1 && effects.contains(Effects::FAILS_DISK) => 8.0,
            effects if effects.intersects(Effects::FAILS_DISK | Effects::SKEWS_CLOCKS) => 2.0,
            _ if card.is_kill() && self.nodes == 1 => 3.0,
            _ => 1.0,
        }
    }

    /// Chooses the next one or two faults for a run whose `earlier` rounds have these.
    pub(crate) fn deal(
        &self,
        earlier: &[Card],
        dealer: &mut Dealer,
        rng: &mut ChaCha8Rng,
    ) -> Option<Vec<Card>> {
        let group = if self.nodes == 1 { "faults of a single node" } else { Coverage::FAULTS };

        let first = dealer.deal(
            group,
            self.kinds().filter(|card| card.goes_with(earlier)),
            |card| (card.kind.to_owned(), self.weight(card)),
            rng,
        )?;
        let second = dealer.deal(
            Coverage::PAIRS,
            self.partners(first).filter(|card| card.goes_with(earlier)),
            |card| (pair(first.kind, card.kind), card.weight_as_partner()),
            rng,
        );
        [first].into_iter().chain(second).map(|card| self.card(card.kind, dealer, rng)).collect()
    }
}
