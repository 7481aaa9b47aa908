//! Measures every checker against its target time ("bar"): `cargo bench -p squall-checkers --bench bars`.
//!
//! For each row, prints its size, the CPU time summed over all cores (the best of a few rounds), the wall-clock time,
//! the peak memory beyond the input, and the targets. `-- TEXT` runs the rows whose names contain the text.
//!
//! As a test (`cargo test`, or `-- --quick`) it measures no time: each row runs on a small input and fails where its
//! checker allocates more bytes, or takes more steps, for each operation than the row allows. That does not depend on
//! the machine.

mod case;
mod collection;
mod domain;
mod isolation;
mod linear;
mod lists;
mod polygraph;
mod weak;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use case::Case;
use nix::time::{ClockId, clock_gettime};
use squall_checkers::Verdict;
use squall_testkit::counting::{Counting, counted};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// How often each row is measured, unless the rounds together take longer than `ENOUGH`.
const ROUNDS: usize = 5;
const ENOUGH: Duration = Duration::from_secs(5);

fn main() -> ExitCode {
    let cases = [
        linear::cases(),
        collection::cases(),
        weak::cases(),
        isolation::cases(),
        lists::cases(),
        domain::cases(),
        polygraph::cases(),
    ];
    let cases = cases.into_iter().flatten();
    let args: Vec<String> = std::env::args().skip(1).collect();
    if !args.iter().any(|arg| arg == "--bench") || args.iter().any(|arg| arg == "--quick") {
        return squall_testkit::harness::main(
            cases.map(|case| (case.name.to_owned(), case)),
            keeps_its_bounds,
        );
    }
    table(cases.filter(|case| args.iter().all(|arg| arg == "--bench" || case.name.contains(arg.as_str()))))
}

fn cpu() -> Duration {
    clock_gettime(ClockId::CLOCK_PROCESS_CPUTIME_ID).expect("Linux has this clock").into()
}

fn table(cases: impl Iterator<Item = Case>) -> ExitCode {
    println!(
        "{:<46} {:>9} {:>9} {:>9} {:>7} {:>9} {:>7}  met",
        "row", "size", "CPU ms", "bar", "wall ms", "MiB", "bar"
    );
    let mut code = ExitCode::SUCCESS;
    for case in cases {
        let (input, checker) = ((case.input)(case.size), (case.checker)());
        let (Some(verdict), allocated) = counted(|| input.judge(checker.as_ref())) else {
            println!("{:<46} {:>9}", case.name, "no file");
            continue;
        };
        let (mut cpu_ms, mut wall_ms) = (f64::INFINITY, f64::INFINITY);
        let begun = Instant::now();
        for _ in 0..ROUNDS {
            let (cpu_before, wall_before) = (cpu(), Instant::now());
            drop(input.judge(checker.as_ref()));
            cpu_ms = cpu_ms.min((cpu() - cpu_before).as_secs_f64() * 1e3);
            wall_ms = wall_ms.min(wall_before.elapsed().as_secs_f64() * 1e3);
            if begun.elapsed() > ENOUGH {
                break;
            }
        }
        let mib = allocated.peak as f64 / (1 << 20) as f64;
        let met = case.bar_ms.is_none_or(|bar| cpu_ms <= bar) && case.bar_mib.is_none_or(|bar| mib <= bar);
        let bar = |bar: Option<f64>| bar.map_or_else(|| "-".to_owned(), |bar| format!("{bar:.0}"));
        println!(
            "{:<46} {:>9} {cpu_ms:>9.1} {:>9} {wall_ms:>7.1} {mib:>9.1} {:>7}  {}",
            case.name,
            case.size,
            bar(case.bar_ms),
            bar(case.bar_mib),
            if met { "yes" } else { "NO" }
        );
        if let Err(why) = right(&case, &verdict) {
            println!("  {why}");
            code = ExitCode::FAILURE;
        }
    }
    code
}

fn keeps_its_bounds(case: Case) -> Result<(), String> {
    let (input, checker) = ((case.input)(case.quick), (case.checker)());
    let (Some(verdict), allocated) = counted(|| input.judge(checker.as_ref())) else {
        squall_testkit::skip(squall_testkit::histories::foreign::MISSING);
        return Ok(());
    };
    let bytes = allocated.total / case.quick;
    let steps = ["configurations", "steps"].iter().find_map(|name| verdict.stats.get(*name)?.as_f64());
    let steps = steps.map(|steps| steps / case.quick as f64);
    let (bytes_max, steps_max) = (case.quick_bytes_per_op, case.quick_steps_per_op);
    let work = format!("per operation: {bytes} bytes of {bytes_max}, {steps:.1?} steps of {steps_max:?}");
    println!("{work}");
    if bytes > bytes_max || steps_max.is_some_and(|bound| steps.is_none_or(|steps| steps > bound)) {
        return Err(format!("too much work {work}"));
    }
    right(&case, &verdict)
}

/// An error unless the verdict is as expected.
fn right(case: &Case, verdict: &Verdict) -> Result<(), String> {
    if verdict.valid == case.valid {
        return Ok(());
    }
    Err(format!("expected {:?}, got {:?}: {}", case.valid, verdict.valid, verdict.summary.as_str()))
}
