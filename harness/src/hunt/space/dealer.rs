//! Chooses items in turn, in proportion to their weights.
//!
//! This is called *dealing*, as with playing cards: every item gets its turn, in a random order. An item's *card* is
//! its name and its weight. Independent random choices take about four times as long to cover every item, and starve
//! the rare ones.

use std::collections::HashMap;

use rand::Rng as _;
use rand_chacha::ChaCha8Rng;

/// Chooses the item that is furthest behind its share.
#[derive(Default)]
pub(crate) struct Dealer {
    /// How often each item was chosen, by group and name.
    dealt: HashMap<(String, String), u64>,
    /// For each item, the random place of its next turn within a round, from 0 to 1.
    places: HashMap<(String, String), f64>,
}

impl Dealer {
    /// Chooses the next of `items`. `card` returns an item's name and weight. Items of weight zero are never chosen.
    pub(crate) fn deal<T>(
        &mut self,
        group: &str,
        items: impl IntoIterator<Item = T>,
        card: impl Fn(&T) -> (String, f64),
        rng: &mut ChaCha8Rng,
    ) -> Option<T> {
        let due = |item: T| {
            let (name, weight) = card(&item);
            let key = (group.to_owned(), name);
            let dealt = self.dealt.get(&key).copied().unwrap_or(0);
            let place = *self.places.entry(key.clone()).or_insert_with(|| rng.random());
            (weight > 0.0).then(|| ((dealt as f64 + place) / weight, key, item))
        };
        let (_, key, item) = items.into_iter().filter_map(due).min_by(|a, b| a.0.total_cmp(&b.0))?;
        self.places.remove(&key);
        *self.dealt.entry(key).or_default() += 1;
        Some(item)
    }

    /// Makes the first turns of these items come in this order.
    pub(crate) fn begin_in_order(&mut self, group: &str, items: &[String]) {
        for (nth, item) in items.iter().enumerate() {
            if !self.has_dealt(group, item) {
                let place = nth as f64 / items.len() as f64;
                self.places.entry((group.to_owned(), item.clone())).or_insert(place);
            }
        }
    }

    /// Chooses the next of `items`, which all have the same weight.
    pub(crate) fn deal_evenly<T: ToString>(
        &mut self,
        group: &str,
        items: impl IntoIterator<Item = T>,
        rng: &mut ChaCha8Rng,
    ) -> Option<T> {
        self.deal(group, items, |item| (item.to_string(), 1.0), rng)
    }

    pub(crate) fn has_dealt(&self, group: &str, item: &str) -> bool {
        self.dealt.contains_key(&(group.to_owned(), item.to_owned()))
    }

    /// Undoes one choice of an item that could not be used.
    pub(crate) fn take_back(&mut self, group: &str, item: &str) {
        self.dealt
            .entry((group.to_owned(), item.to_owned()))
            .and_modify(|dealt| *dealt = dealt.saturating_sub(1));
    }

    /// Counts an item as chosen `times` more times.
    pub(crate) fn skip(&mut self, group: &str, item: &str, times: u64) {
        *self.dealt.entry((group.to_owned(), item.to_owned())).or_default() += times;
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;

    #[test]
    fn items_come_in_the_proportion_of_their_weights() {
        let (mut dealer, rng) = (Dealer::default(), &mut ChaCha8Rng::seed_from_u64(1));
        let items = [("often", 3.0), ("seldom", 1.0), ("never", 0.0)];
        for _ in 0..10 {
            let card = |&(name, weight): &(&str, f64)| (name.to_owned(), weight);
            let mut round = [(); 4].map(|()| dealer.deal("group", items, card, rng).unwrap().0);
            round.sort_unstable();
            assert_eq!(round, ["often", "often", "often", "seldom"]);
        }
    }
}
