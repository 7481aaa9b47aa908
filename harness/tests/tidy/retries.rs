//! A test that tries a run again says so through `squall_testkit::tries`, and never waits for a verdict.

use crate::sources::{assert_none, rust_files};

/// Whether a line searches a list of numbers, such as time limits, for one with which a run succeeds.
fn retries_silently(line: &str) -> bool {
    let follows_number = |call: &&str| {
        line.split_once(call).is_some_and(|(before, _)| before.ends_with(|c: char| c.is_ascii_digit()))
    };
    let searches = [".any(", ".find(", ".find_map("].iter().any(|call| line.contains(call));
    ["for seconds in [", "TRIES)"].iter().any(|start| line.contains(start))
        || searches && ["].into_iter()", ").find_map(", ").map(|_|"].iter().any(follows_number)
}

fn awaits_verdict(line: &str) -> bool {
    ["squall_until(", ".repeated("].iter().any(|call| line.contains(call))
        && ["|_| false", ".code ==", ".code !="].iter().any(|condition| line.contains(condition))
}

#[test]
fn runs_are_repeated_openly_and_not_for_their_verdict() {
    assert!(
        retries_silently("[2, 10].into_iter().any(run)") && !retries_silently("tries([2, 10], why).any(run)")
    );
    assert!(awaits_verdict("folder.squall_until(args, |said| said.code == 1)"));
    let mut places = Vec::new();
    for (path, text) in rust_files() {
        if path.starts_with("harness/tests") && !path.starts_with("harness/tests/tidy") {
            let lines =
                text.lines().zip(1..).filter(|(line, _)| retries_silently(line) || awaits_verdict(line));
            places.extend(lines.map(|(_, number)| format!("{}:{number}", path.display())));
        }
    }
    assert_none("Use squall_testkit::tries, or squall_finds_race for a bug that needs luck", places);
}
