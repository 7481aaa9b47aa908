//! Explanations of terms, models and anomalies for `squall explain`. The manual takes its tables from here.

pub(crate) mod examples;
#[cfg(test)]
mod pages;
#[cfg(test)]
mod picture;
pub(crate) mod text;

use std::sync::LazyLock;

use serde::Deserialize;
use serde::de::DeserializeOwned;

/// One entry of the files in `texts/`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Topic {
    /// The established name of the term.
    pub(crate) name: String,
    /// `model`, `anomaly`, `guide` or `word`.
    pub(crate) kind: String,
    /// The definition, in one sentence.
    pub(crate) about: String,
    /// The cause, an example, and advice.
    pub(crate) text: String,
    /// The source that defines the term.
    pub(crate) source: String,
}

/// The files that define the topics.
pub(crate) const TEXTS: [&str; 6] = [
    include_str!("texts/guides.toml"),
    include_str!("texts/words.toml"),
    include_str!("texts/models.toml"),
    include_str!("texts/anomalies.toml"),
    include_str!("texts/transactions.toml"),
    include_str!("texts/uses.toml"),
];

/// All topics: guides, words, models, then anomalies.
pub(crate) fn topics() -> impl Iterator<Item = &'static Topic> {
    static TOPICS: LazyLock<Vec<Topic>> = LazyLock::new(|| TEXTS.into_iter().flat_map(entries).collect());
    TOPICS.iter()
}

/// The `[[entry]]` tables of a file in `texts/`.
fn entries<T: DeserializeOwned>(text: &str) -> Vec<T> {
    #[derive(Deserialize)]
    struct File<T> {
        entry: Vec<T>,
    }
    toml::from_str::<File<T>>(text).expect("the tests parse every built-in text").entry
}

/// Looks up a topic by name. A compound name from a checker maps to its general topic: `G-single-realtime` is
/// `G-single` in a cycle closed by a real-time edge, `int-poll-skip` is a `poll-skip` within one operation, and
/// `duplicate-pop` is `duplicate-dequeue` on a stack.
pub(crate) fn topic(name: &str) -> Option<&'static Topic> {
    let find = |name: &str| topics().find(|topic| topic.name == name);
    let base = name.trim_start_matches("int-").trim_end_matches("-realtime").trim_end_matches("-process");
    let taken = |part: &str| ["dequeue", "pop", "poll", "remove"].contains(&part);
    let general = match name.split('-').collect::<Vec<_>>()[..] {
        [what, "from", "nowhere"] if taken(what) => Some("element-from-nowhere"),
        ["duplicate", what] if taken(what) => Some("duplicate-dequeue"),
        [what, "before", _] if taken(what) => Some("dequeue-before-enqueue"),
        ["process", "regression"] => Some("regression"),
        ["not", _, "atomic"] => Some("stale-read"),
        _ => None,
    };
    // The manual writes "crash point".
    find(&name.replace(' ', "-")).or_else(|| find(base)).or_else(|| general.and_then(find))
}

/// The names of all anomalies.
pub(crate) fn anomalies() -> impl Iterator<Item = &'static str> {
    topics().filter(|topic| topic.kind == "anomaly").map(|topic| topic.name.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bug_shows_as_something_that_is_explained() {
        for bug in squall_refkv::catalog::BUGS {
            bug.anomalies.iter().for_each(|kind| assert!(topic(kind).is_some(), "{}: {kind}", bug.name));
        }
    }

    /// The target `refkv` has its own copy of the guarantees in the server's catalog, because it treats the server as a
    /// black box. The two must agree.
    #[test]
    fn the_reference_kv_is_judged_by_what_its_designs_promise() {
        for design in squall_refkv::catalog::DESIGNS {
            let options =
                squall_targets::target::TargetOptions::parse([format!("design={}", design.name)]).unwrap();
            let target = squall_targets::target::find("refkv").unwrap().make(&options).unwrap();
            for op_set in target.op_sets() {
                let promised = design.promises.iter().find(|(name, _)| name == op_set);
                let (_, promised) = promised.unwrap_or_else(|| panic!("{} serves no {op_set}", design.name));
                let strong = design.promises.contains(&("register", "linearizable"));
                let judged = target.promises(op_set);
                assert!(judged == Some(promised) || judged.is_none() && strong, "{}: {op_set}", design.name);
            }
        }
    }

    #[test]
    fn names_are_unique_and_cycles_are_explained_however_they_close() {
        let mut names: Vec<&str> = topics().map(|topic| topic.name.as_str()).collect();
        names.sort_unstable();
        assert!(names.windows(2).all(|pair| pair[0] != pair[1]));
        assert_eq!(topic("G-single-realtime").unwrap().name, "G-single");
        assert_eq!(topic("pop-before-push").unwrap().name, "dequeue-before-enqueue");
        assert!(topic("no-such-thing").is_none());
    }
}
