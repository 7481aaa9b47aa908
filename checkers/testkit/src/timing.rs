//! Times a piece of work for a bench.

use std::hint::black_box;
use std::time::Instant;

/// The number of timed runs. One more run before them warms the caches.
const RUNS: usize = 11;

/// Runs `work`, which handles this many items each time, and prints the median and the range of the time per item.
pub fn print_time_per_item<T>(name: &str, items: usize, mut work: impl FnMut() -> T) {
    black_box(work());
    let mut ns = [(); RUNS].map(|()| {
        let begun = Instant::now();
        black_box(work());
        begun.elapsed().as_secs_f64() * 1e9 / items as f64
    });
    ns.sort_by(f64::total_cmp);
    let (least, median, most) = (ns[0], ns[RUNS / 2], ns[RUNS - 1]);
    println!("{name:<40}{median:>7.0} ns ({least:.0} to {most:.0}), {:.0} per second", 1e9 / median);
}
