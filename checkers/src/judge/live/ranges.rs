//! A set of integers that takes little memory if most of them are consecutive.

use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(in crate::judge) struct Ranges {
    /// The first and the last member of each range.
    ranges: BTreeMap<i64, i64>,
    len: usize,
}

impl Ranges {
    pub(in crate::judge) fn len(&self) -> usize {
        self.len
    }

    pub(in crate::judge) fn contains(&self, number: i64) -> bool {
        self.ranges.range(..=number).next_back().is_some_and(|(_, &last)| number <= last)
    }

    pub(in crate::judge) fn insert(&mut self, number: i64) {
        let before = self.ranges.range(..=number).next_back();
        let first = match before {
            Some((_, &last)) if number <= last => return,
            Some((&first, &last)) if last + 1 == number => first,
            _ => number,
        };
        let last = number.checked_add(1).and_then(|next| self.ranges.remove(&next)).unwrap_or(number);
        self.ranges.insert(first, last);
        self.len += 1;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::testing::Random;

    #[test]
    fn it_agrees_with_a_plain_set_and_joins_neighbours() {
        let (mut rng, mut ranges, mut plain) = (Random::of(1), Ranges::default(), BTreeSet::new());
        while plain.len() < 50 {
            let number = rng.below(50) as i64;
            ranges.insert(number);
            plain.insert(number);
            assert_eq!(ranges.len(), plain.len());
            assert!((-1..=50).all(|number| ranges.contains(number) == plain.contains(&number)));
        }
        assert_eq!(ranges.ranges.len(), 1);
    }
}
