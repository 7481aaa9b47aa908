//! The test runner behind `.ci/test`: `run-tests ARTIFACTS [--quick] [--no-doc] [FILTER]...`
//!
//! ARTIFACTS is the output of `cargo test --no-run --message-format=json`. Each test runs in a separate process, and
//! tests from all binaries run concurrently. The report ends with the output of the failed tests, the skipped and the
//! repeated tests with their reasons, and the counts.

mod list;
mod report;
mod schedule;

use std::process::ExitCode;
use std::{env, fs, io};

use list::Selection;
use report::Report;

const USAGE: &str = "usage: .ci/test [--quick] [--no-doc] [--no-install] [FILTER]...";

fn main() -> ExitCode {
    match run() {
        Ok(report) if report.is_success() => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::from(2)
        }
    }
}

fn run() -> io::Result<Report> {
    let mut args = env::args().skip(1);
    let artifacts = fs::read_to_string(args.next().ok_or_else(|| io::Error::other(USAGE))?)?;
    let mut selection = Selection { clusters: true, doc: true, filters: Vec::new() };
    for arg in args {
        match arg.as_str() {
            "--quick" => selection.clusters = false,
            "--no-doc" => selection.doc = false,
            _ if arg.starts_with('-') => {
                return Err(io::Error::other(format!("unknown option {arg}\n{USAGE}")));
            }
            _ => selection.filters.push(arg),
        }
    }
    let tests = list::tests(&artifacts, &selection)?;
    if tests.is_empty() {
        return Err(io::Error::other(format!("no test matches {:?}", selection.filters)));
    }
    let mut report = Report::new();
    // Beside other tests, an emulated machine is so slow that the time-outs within it expire.
    let (guests, others): (Vec<_>, Vec<_>) = tests.into_iter().partition(|test| test.name.contains("guest"));
    for group in guests.into_iter().map(|guest| vec![guest]).chain([others]) {
        schedule::run(group, |ended| report.add(ended))?;
    }
    report.print();
    Ok(report)
}
