//! Compares a deterministic run with a second run of the same test.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader};

use squall_checkers::history::text::{printable, thousands};
use squall_results::{Determinism, Run};
use squall_targets::supervision::EPOCH_UNIX_S;

/// Stores the result of comparing a run with another of the same test, and returns what is stored.
pub(crate) fn note_repetition(run: &Run, difference: Option<String>) -> anyhow::Result<Option<Determinism>> {
    run.update_determinism(|it| (it.repeats, it.difference) = (Some(difference.is_none()), difference))
}

/// Returns `None` if the two runs have the same hash, and otherwise a sentence about their first difference.
pub(crate) fn difference(first: &Run, second: &Run) -> Option<String> {
    let (config, other) = (first.config().ok(), second.config().ok());
    let [hash, other_hash] = [&config, &other].map(|config| Some(config.as_ref()?.determinism()?.hash));
    if hash.is_some() && hash == other_hash {
        return None;
    }
    let zero_ns = config.and_then(|config| config.zero_unix_ns());
    let zero_s = zero_ns.map_or(0.0, |ns| ns.saturating_sub(EPOCH_UNIX_S * 1_000_000_000) as f64 / 1e9);
    let found = || first_difference(steps(first)?, steps(second)?, zero_s);
    Some(match found() {
        Ok(Some(sentence)) => sentence,
        Ok(None) => "the stored steps are equal, but a hash is missing or differs".to_owned(),
        Err(error) => format!("the steps cannot be compared: {error}"),
    })
}

fn steps(run: &Run) -> io::Result<impl Iterator<Item = io::Result<String>>> {
    Ok(BufReader::new(zstd::Decoder::new(File::open(run.steps_path())?)?).lines())
}

/// Describes the first step at which two runs differ. Each step begins with its virtual time; `zero_s` is the virtual
/// time at which the history starts.
fn first_difference(
    mut first: impl Iterator<Item = io::Result<String>>,
    mut second: impl Iterator<Item = io::Result<String>>,
    zero_s: f64,
) -> io::Result<Option<String>> {
    let describe = |step: Option<String>| {
        let parts = step.as_deref().and_then(|step| step.split_once(' '));
        let timed =
            parts.and_then(|(time, what)| Some((time.parse::<f64>().ok()? - zero_s, printable(what))));
        timed.map_or_else(|| "missing".to_owned(), |(time_s, what)| format!("`{what}` at {time_s:.6} s"))
    };
    for number in 1.. {
        match (first.next().transpose()?, second.next().transpose()?) {
            (None, None) => break,
            (one, other) if one == other => {}
            (one, other) => {
                let (number, one, other) = (thousands(number), describe(one), describe(other));
                return Ok(Some(format!("step {number} was {one}, and is now {other}")));
            }
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_step_that_differs_is_named_with_its_time_in_the_history() {
        let compare = |first: &'static str, second: &'static str| {
            let steps = |text: &'static str| text.lines().map(|line| Ok(line.to_owned()));
            first_difference(steps(first), steps(second), 1.0).unwrap()
        };
        let both = "0.5 n1 db thread 1: read\n1.25 n2 db thread 3: futex";
        assert_eq!(compare(both, both), None);
        assert_eq!(
            compare(both, "0.5 n1 db thread 1: read\n1.5 n2 db thread 3: poll").unwrap(),
            "step 2 was `n2 db thread 3: futex` at 0.250000 s, and is now `n2 db thread 3: poll` at 0.500000 s"
        );
        assert_eq!(
            compare("", both).unwrap(),
            "step 1 was missing, and is now `n1 db thread 1: read` at -0.500000 s"
        );
    }
}
