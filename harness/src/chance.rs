//! How much a series of misses says about something that has happened at some rate before.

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
