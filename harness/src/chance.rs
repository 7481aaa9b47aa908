//! How much a series of misses says about something that has happened at some rate before.

/// The accepted probability that a series of runs is clean although the bug is still there.
const FALSE_CLEAN_PROBABILITY: f64 = 0.05;

/// The probability that the next attempt misses, that the next two do, and so on, after this many hits and misses.
///
/// The rate of hits is estimated as Beta(hits + 1, misses + 1), from a uniform prior. The fewer attempts the estimate
/// is based on, the less a series of misses says.
pub(crate) fn of_further_misses(hits: usize, misses: usize) -> impl Iterator<Item = f64> {
    (misses + 1..).scan(1.0, move |chance, misses| {
        *chance *= misses as f64 / (hits + misses + 1) as f64;
        Some(*chance)
    })
}

/// The number of clean runs needed to conclude, with 95 % confidence, that a violation seen in `hits` of `runs` is
/// gone.
pub(crate) fn clean_runs_needed(hits: usize, runs: usize) -> usize {
    1 + of_further_misses(hits, runs - hits).take_while(|&chance| chance > FALSE_CLEAN_PROBABILITY).count()
}

/// The lowest rate of a violation that this many clean runs rule out, with the same confidence.
pub(crate) fn rate_ruled_out(clean_runs: usize) -> f64 {
    1.0 - FALSE_CLEAN_PROBABILITY.powf(1.0 / clean_runs as f64)
}

/// Fisher's exact test, one-sided: the probability that at least this many of all misses fall into the second of two
/// samples, if both have the same rate. Each sample is given as its misses and its size.
pub(crate) fn of_more_misses(first: (usize, usize), second: (usize, usize)) -> f64 {
    let misses = first.0 + second.0;
    let all_ways = ln_choose(first.1 + second.1, misses);
    let splits = second.0..=misses.min(second.1);
    splits
        .map(|later| (ln_choose(first.1, misses - later) + ln_choose(second.1, later) - all_ways).exp())
        .sum()
}

/// The logarithm of the binomial coefficient.
fn ln_choose(n: usize, k: usize) -> f64 {
    (1..=k).map(|i| ((n - k + i) as f64 / i as f64).ln()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exact_test_agrees_with_counting_all_splits() {
        for (before, after) in [(0, 0), (0, 5), (1, 3), (4, 1), (7, 5)] {
            let splits = Vec::from_iter((0u32..1 << 12).filter(|bits| bits.count_ones() == before + after));
            let as_bad = splits.iter().filter(|&&bits| (bits >> 7).count_ones() >= after).count();
            let chance = of_more_misses((before as usize, 7), (after as usize, 5));
            assert!(
                (chance - as_bad as f64 / splits.len() as f64).abs() < 1e-9,
                "{before} {after}: {chance}"
            );
        }
    }

    #[test]
    fn rare_violations_and_few_runs_ask_for_more_clean_runs() {
        assert_eq!(clean_runs_needed(3, 3), 3);
        assert_eq!(clean_runs_needed(3, 12), 13);
        assert_eq!(clean_runs_needed(30, 120), 11, "a known rate would give ln 0.05 / ln 0.75");
        assert!(clean_runs_needed(1, 12) > 40);
    }
}
