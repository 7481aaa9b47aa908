//! Measures the live checker on a long run: `cargo bench -p squall-checkers --bench live`.
//!
//! It feeds 10^8 register operations and 10^7 transactions, or a hundredth of that with `-- --quick`, and plants a
//! violation 99 % of the way through. It prints the peak memory in the first tenth and in the whole run, and how long
//! it took to find the violation. The CPU time includes generating the events.

use std::time::Instant;

use squall_checkers::{Budget, Judge, LiveJudge, LiveVerdict, registry};
use squall_testkit::counting::{Counting, counted};
use squall_testkit::histories::endless::Endless;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn main() {
    let divisor = if std::env::args().any(|arg| arg == "--quick") { 100 } else { 1 };
    println!("workload  operations  seconds  MiB, first tenth  MiB, all  violation found after");
    for (workload, operations) in [("register", 100_000_000 / divisor), ("append", 10_000_000 / divisor)] {
        let (_, tenth) = counted(|| soak(workload, operations / 10));
        let began = Instant::now();
        let (found_after_s, all) = counted(|| soak(workload, operations / 100 * 99));
        let [tenth, all] = [tenth, all].map(|allocated| allocated.peak as f64 / f64::from(1 << 20));
        let seconds = began.elapsed().as_secs_f64();
        println!(
            "{workload:<8} {operations:>11} {seconds:>8.1} {tenth:>17.1} {all:>9.1} {found_after_s:>20.3} s"
        );
    }
}

/// Feeds `operations` valid operations, then a violation, and continues until the violation is found. Returns the
/// seconds from planting it to finding it.
fn soak(workload: &'static str, operations: usize) -> f64 {
    let judge = Judge::new(registry::of_workload(workload).expect("a built-in workload"));
    let (mut live, mut clients) = (LiveJudge::new(&judge), Endless::new(workload, 1));
    let (mut done, mut planted) = (0, None);
    loop {
        let plants = done >= operations && planted.is_none();
        planted = planted.or_else(|| plants.then(Instant::now));
        let events = if plants { clients.violation() } else { clients.round() };
        done += events.len() / 2;
        events.into_iter().for_each(|event| live.push(event));
        if live.is_full() && live.check(&Budget::default()) != LiveVerdict::NothingFound {
            return planted.expect("the history is valid before the violation").elapsed().as_secs_f64();
        }
        assert!(done < operations + 1_000_000, "the violation was missed");
    }
}
