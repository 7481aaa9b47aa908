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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rare_violations_and_few_runs_ask_for_more_clean_runs() {
        assert_eq!(clean_runs_needed(3, 3), 3);
        assert_eq!(clean_runs_needed(3, 12), 13);
        assert_eq!(clean_runs_needed(30, 120), 11, "a known rate would give ln 0.05 / ln 0.75");
        assert!(clean_runs_needed(1, 12) > 40);
    }
}
