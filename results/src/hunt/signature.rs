//! The signature of a finding: the facts that all its runs have in common, and by which known findings are matched.

use serde::{Deserialize, Serialize};
use squall_history::RuleTotals;
use squall_history::fault_names::classes;
use squall_history::text::{list, shortened};

use super::need::class_in_words;
use crate::one_line;

/// The month and weekday names that appear in log timestamps.
const DATE_WORDS: [&str; 19] = [
    "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec", "Mon", "Tue", "Wed",
    "Thu", "Fri", "Sat", "Sun",
];

/// The maximum length of a log line in a title.
const TITLE_LOG_CHARS: usize = 100;

/// Follows a cause that trials have not established.
pub(super) const GUESS: &str = " (a guess)";

/// The identity of a finding. An empty field matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Signature {
    /// The family of the anomaly; `broken-rule:NAME` for one of the user's rules.
    pub anomaly: String,
    /// For a rule of a test program: the line of its source that found it false.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub assertion: String,
    /// The classes of the faults that are blamed, sorted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<String>,
    /// The crash point as `call:file`. The stack is left out, because it changes with each build of the target.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub point: String,
    /// The log line that says why a node crashed or did not recover, with numbers replaced by `N`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub log: String,
    /// The operations that a finding without faults needs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub operations: Vec<String>,
}

impl Signature {
    /// The signature of every violation of a rule, whichever faults came before.
    pub(super) fn of_rule(name: &str) -> Signature {
        Signature { anomaly: format!("{}:{name}", RuleTotals::ANOMALY), ..Signature::default() }
    }

    /// The name of the rule, if this is the signature of one.
    pub fn rule(&self) -> Option<&str> {
        self.anomaly.strip_prefix(RuleTotals::ANOMALY)?.strip_prefix(':')
    }

    /// Eight hexadecimal digits that are the same in every hunt of this target.
    pub fn id(&self, target: &str) -> String {
        let text =
            [&self.anomaly, &self.faults.join(","), &self.point, &self.log].map(String::as_str).join("\n");
        let text = self.operations.iter().fold(text, |text, name| text + "\n" + name) + &self.assertion;
        format!("{:08x}", squall_base::fnv::hash_32(text.bytes().chain(target.bytes())))
    }

    /// The name under which a hunt's files refer to it.
    pub(super) fn key(&self) -> String {
        self.id("")
    }

    /// This signature without its crash point.
    #[must_use]
    pub(crate) fn without_point(&self) -> Signature {
        Signature { point: String::new(), ..self.clone() }
    }

    /// For example `lost-write after a power failure at fsync:wal/N.log`.
    pub fn title(&self) -> String {
        self.title_with(None, false)
    }

    /// The title, in which a `clause` such as "after a kill" replaces the classes of the faults. It says whether they
    /// are a guess.
    pub(super) fn title_with(&self, clause: Option<String>, is_guess: bool) -> String {
        let names_faults = clause.is_some() || !self.faults.is_empty();
        let mut title = self.name();
        if let Some(clause) = clause {
            title += &format!(" {clause}");
        } else if !self.faults.is_empty() {
            title += &format!(" after {}", list(self.faults.iter().map(|class| class_in_words(class))));
        } else if self.log.is_empty() && self.point.is_empty() && self.rule().is_none() {
            title += " with or without faults";
        }
        if !self.point.is_empty() {
            title += &format!(" at {}", self.point);
        }
        if !self.operations.is_empty() {
            title += &format!(", with {}", list(&self.operations));
        }
        if is_guess && names_faults {
            title += GUESS;
        }
        title + &self.line_in_title()
    }

    /// The anomaly or the broken rule, with which a title begins.
    pub(super) fn name(&self) -> String {
        self.rule().map_or_else(|| self.anomaly.clone(), |name| format!("broken rule \"{}\"", one_line(name)))
    }

    /// The log line, with which a title ends.
    pub(super) fn line_in_title(&self) -> String {
        if self.log.is_empty() {
            String::new()
        } else {
            format!(": {}", shortened(&self.log, TITLE_LOG_CHARS))
        }
    }
}

/// The names of the classes of fault.
pub fn fault_classes() -> impl Iterator<Item = &'static str> {
    classes().map(|(class, _)| class)
}

/// Normalizes a log line across runs: each word with a digit, and each timestamp, address, hash or UUID, becomes `N`.
pub(super) fn without_numbers(line: &str) -> String {
    let mut text = String::new();
    // The length of `text` after the last `N`, while only separators have followed.
    let mut number_end: Option<usize> = None;
    for piece in line.trim().split_inclusive(|c: char| !c.is_alphanumeric()) {
        let word = piece.trim_end_matches(|c: char| !c.is_alphanumeric());
        let separator = &piece[word.len()..];
        // A hash, or a group of a UUID, may happen to have no digit.
        let is_group = number_end.is_some() && text.ends_with('-') && separator == "-";
        let is_hex =
            word.bytes().all(|byte| byte.is_ascii_hexdigit()) && word.len() >= if is_group { 4 } else { 8 };
        if word == "N" || word.contains(|c: char| c.is_ascii_digit()) || is_hex || DATE_WORDS.contains(&word)
        {
            match number_end {
                Some(end) => text.truncate(end),
                None => text.push('N'),
            }
            number_end = Some(text.len());
        } else if !word.is_empty() {
            text += word;
            number_end = None;
        }
        number_end = number_end.filter(|_| separator.chars().all(|c| " .:/-+,".contains(c)));
        text += separator;
    }
    text
}

/// The form in which a known finding's `log` is compared: without numbers, unless they are what identifies the line.
pub(super) fn log_pattern(log: &str) -> String {
    let general = without_numbers(log);
    if has_words(&general) && codes(log).is_empty() { general } else { log.trim().to_owned() }
}

/// Whether a [`log_pattern`] matches a crash's log line, which is given as it was `logged` and `without_numbers`.
pub(super) fn log_matches(pattern: &str, logged: &str, general: &str) -> bool {
    if pattern.is_empty() || pattern == general {
        return true;
    }
    let wanted = without_numbers(pattern);
    if !has_words(&wanted) {
        return contains_words(logged, pattern, |_| true);
    }
    // The signature of an older hunt may have kept a part of a UUID.
    contains_words(&without_numbers(general), &wanted, |word| word == "N")
        && codes(pattern).iter().all(|code| words(logged).any(|word| word == *code))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric())
}

/// Whether anything but numbers and punctuation is left of a line [`without_numbers`].
fn has_words(general: &str) -> bool {
    words(general).any(|word| !word.is_empty() && word != "N")
}

/// The error codes in a text: capital letters followed by digits, such as `E1234`. If a number follows, the word is
/// the level and the date of a line in glog's format.
pub(super) fn codes(text: &str) -> Vec<&str> {
    let words = Vec::from_iter(words(text));
    let is_number = |word: &str| word.len() >= 2 && word.bytes().all(|byte| byte.is_ascii_digit());
    let is_code = |&(at, word): &(usize, &&str)| {
        let digits = word.trim_start_matches(|c: char| c.is_ascii_uppercase());
        digits.len() < word.len()
            && is_number(digits)
            && !words.get(at + 1).is_some_and(|next| is_number(next))
    };
    words.iter().enumerate().filter(is_code).map(|(_, word)| *word).collect()
}

/// Whether `text` contains `part`. A first or last word of `part` that `is_whole` must be a whole word of `text`.
fn contains_words(text: &str, part: &str, is_whole: impl Fn(&str) -> bool) -> bool {
    let [first, last] = [words(part).next(), words(part).last()]
        .map(|word| word.is_some_and(|word| !word.is_empty() && is_whole(word)));
    text.match_indices(part).any(|(at, _)| {
        !(first && text[..at].ends_with(char::is_alphanumeric)
            || last && text[at + part.len()..].starts_with(char::is_alphanumeric))
    })
}
