//! Distinct names for the tests of a suite file. Trends and CI servers follow a test by its name, so the name must
//! not change when tests are reordered.

use std::collections::{BTreeMap, BTreeSet};

use super::case::{Case, redacted};

/// Where several tests share a name, appends the settings in which they differ. Tests get a number only if they are
/// equal in every setting that may be shown.
pub(super) fn make_distinct(cases: &mut [Case]) {
    for group in groups(cases) {
        let all: Vec<BTreeSet<String>> = group.iter().map(|&at| settings(&cases[at])).collect();
        let mut common = all[0].clone();
        common.retain(|setting| all.iter().all(|other| other.contains(setting)));
        for (&at, settings) in group.iter().zip(&all) {
            let own = Vec::from_iter(settings.difference(&common).map(String::as_str));
            if !own.is_empty() {
                cases[at].name += &format!(" ({})", own.join(", "));
            }
        }
    }
    for group in groups(cases) {
        for (at, number) in group.into_iter().zip(1..).skip(1) {
            cases[at].name += &format!(" #{number}");
        }
    }
}

/// The indices of the tests, grouped by name.
fn groups(cases: &[Case]) -> Vec<Vec<usize>> {
    let mut groups: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (at, case) in cases.iter().enumerate() {
        groups.entry(&case.name).or_default().push(at);
    }
    groups.into_values().collect()
}

/// Each flag of a test with its value, and the keys of the suite that are not at their defaults.
fn settings(case: &Case) -> BTreeSet<String> {
    let mut settings: BTreeSet<String> =
        case.words.chunk_by(|_, next| !next.starts_with("--")).map(redacted).collect();
    settings.extend((!case.finds.is_empty()).then(|| format!("expect {}", case.expected())));
    settings.extend((case.runs != default_runs(&case.finds)).then(|| format!("runs {}", case.runs)));
    settings.extend(case.strict.then(|| "strict".to_owned()));
    settings
}

/// The default number of runs: three for a test that must find one of `finds`, and one for a test that must be valid.
pub(super) fn default_runs(finds: &[String]) -> u32 {
    if finds.is_empty() { 1 } else { 3 }
}
