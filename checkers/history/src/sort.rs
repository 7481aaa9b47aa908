//! Stable sorts that are compiled once.
//!
//! The standard library compiles a sort again for each type of item and each closure, which slows the build
//! of the checkers. These functions sort positions instead, and then move the items.

use std::cmp::Ordering;

/// Sorts by a number, which is computed once for each item.
pub fn by_number<T>(items: &mut [T], number: impl Fn(&T) -> u32) {
    if items.len() > 1 {
        let order = order_of_numbers(items.len(), &|at| number(&items[at]));
        permute(order, &mut |a, b| items.swap(a, b));
    }
}

/// Sorts by any key. Each comparison is an indirect call, so this suits lists that are short or nearly sorted.
pub fn by_key<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    let order = order_of_keys(items.len(), &|a, b| key(&items[a]).cmp(&key(&items[b])));
    permute(order, &mut |a, b| items.swap(a, b));
}

/// The positions of the items in sorted order, in the low half of each entry. It may be empty if no item moves.
type Order = Vec<u64>;

fn positions(len: usize) -> Order {
    (0..u32::try_from(len).expect("indices have 32 bits")).map(u64::from).collect()
}

#[inline(never)]
fn order_of_numbers(len: usize, number: &dyn Fn(usize) -> u32) -> Order {
    let mut order = positions(len);
    order.iter_mut().for_each(|at| *at |= u64::from(number(*at as usize)) << 32);
    order.sort_unstable();
    order
}

#[inline(never)]
fn order_of_keys(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Order {
    if (1..len).all(|at| compare(at - 1, at).is_le()) {
        return Order::new();
    }
    let mut order = positions(len);
    order.sort_by(|&a, &b| compare(a as usize, b as usize));
    order
}

/// Moves the items into this order, one cycle of the permutation after the other.
#[inline(never)]
fn permute(mut order: Order, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..order.len() {
        let mut at = start;
        loop {
            let from = std::mem::replace(&mut order[at], at as u64) as u32 as usize;
            if from == start || from == at {
                break;
            }
            swap(at, from);
            at = from;
        }
    }
}

#[cfg(test)]
mod tests {
    use squall_testkit::Random;

    #[test]
    fn both_agree_with_the_stable_sort_of_the_standard_library() {
        let mut rng = Random::of(1);
        for len in 0..300 {
            let items = Vec::from_iter((0..len).map(|at| (!(rng.below(1 + len / 3) as u32), at)));
            let [mut expected, mut by_number, mut by_key] = [(); 3].map(|()| items.clone());
            expected.sort_by_key(|item| item.0);
            super::by_number(&mut by_number, |item| item.0);
            super::by_key(&mut by_key, |item| item.0);
            assert_eq!([&by_number, &by_key], [&expected; 2]);
        }
    }
}
