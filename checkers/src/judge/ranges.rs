//! A set of integers that takes little memory if most of them are consecutive.

use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub(super) struct Ranges {
    /// The first and the last member of each range.
    ranges: BTreeMap<i64, i64>,
    len: usize,
}

impl Ranges {
    /// The set of these ascending numbers, which may repeat.
    pub(super) fn of_sorted(numbers: &[i64]) -> Ranges {
        let runs = numbers.chunk_by(|a, b| b.abs_diff(*a) <= 1);
        let ranges: BTreeMap<i64, i64> = runs.map(|run| (run[0], run[run.len() - 1])).collect();
        Ranges { len: ranges.iter().map(|(first, last)| last.abs_diff(*first) as usize + 1).sum(), ranges }
    }

    /// The members that `other` lacks, in ascending order. Common ranges are skipped as a whole.
    pub(super) fn without(&self, other: &Ranges) -> impl Iterator<Item = i64> {
        let first_lacking = |number: i64| match other.ranges.range(..=number).next_back() {
            Some((_, &last)) if number <= last => last.checked_add(1),
            _ => Some(number),
        };
        self.ranges.iter().flat_map(move |(&first, &last)| {
            let next = move |number: &i64| first_lacking(number.checked_add(1)?);
            std::iter::successors(first_lacking(first), next).take_while(move |&number| number <= last)
        })
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn contains(&self, number: i64) -> bool {
        self.ranges.range(..=number).next_back().is_some_and(|(_, &last)| number <= last)
    }

    pub(super) fn insert(&mut self, number: i64) {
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
            let sorted =
                Ranges::of_sorted(&Vec::from_iter(plain.iter().flat_map(|&number| [number, number])));
            assert_eq!((&sorted.ranges, sorted.len), (&ranges.ranges, ranges.len));
            let some = [3, 4, 5, 9, 30, 31];
            assert!(
                ranges
                    .without(&Ranges::of_sorted(&some))
                    .eq(plain.iter().copied().filter(|n| !some.contains(n)))
            );
            assert!((-1..=50).all(|number| ranges.contains(number) == plain.contains(&number)));
        }
        assert_eq!(ranges.ranges.len(), 1);
    }
}
