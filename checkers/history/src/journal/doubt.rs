//! Doubts: the evidence that a run lacks. Each has a name, by which the user may accept it.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::Unknown;
use crate::text::one_line;

/// The length at which the sentence of a doubt is cut.
const SENTENCE_CHARS: usize = 600;

/// The kind of thing for which a run owes evidence. Each variant says what must be shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Subject {
    /// The client raised no exception, and gave no malformed answer.
    Client,
    /// A step of a procedure, or a maintenance operation, has succeeded.
    Procedure,
    /// A fault took effect.
    Fault,
    /// An action has succeeded.
    Action,
    /// A load has succeeded, or has reached the system.
    Load,
    /// A test command has ended by itself.
    Command,
    /// An action, a load or a node was as well at the end as before the faults.
    Recovery,
    /// An action that reports its failures on purpose did so no more often after the faults.
    #[serde(rename = "acceptance")]
    Refusals,
    /// A rule was true or false.
    Rule,
    /// An action or a load had no errors without a fault, and enough of all operations were ok.
    Errors,
    /// A process did not end by itself.
    Exit,
    /// A service has passed its health check.
    Health,
    /// All tests of an existing suite were judged.
    Tests,
    /// A handler for an outside name was called, and each outside name had a stand-in.
    Outside,
    /// The system ran as its files describe it, and the faults and the clients could reach all of it.
    Setup,
    /// A hunt has tried enough to conclude.
    Inconclusive,
}

impl Subject {
    /// Each subject with its word.
    pub const ALL: [(Subject, &str); 16] = [
        (Subject::Client, "client"),
        (Subject::Procedure, "procedure"),
        (Subject::Fault, "fault"),
        (Subject::Action, "action"),
        (Subject::Load, "load"),
        (Subject::Command, "command"),
        (Subject::Recovery, "recovery"),
        (Subject::Refusals, "refusals"),
        (Subject::Rule, "rule"),
        (Subject::Errors, "errors"),
        (Subject::Exit, "exit"),
        (Subject::Health, "health"),
        (Subject::Tests, "tests"),
        (Subject::Outside, "outside"),
        (Subject::Setup, "setup"),
        (Subject::Inconclusive, "inconclusive"),
    ];

    /// The word in sentences, and in the names of doubts.
    pub fn noun(self) -> &'static str {
        Subject::ALL[self as usize].1
    }
}

/// The name of a doubt, written `SUBJECT:WHICH`, as in `errors:order`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DoubtName {
    /// The kind of thing.
    pub subject: Subject,
    /// The thing. In a name that the user accepts, an empty one stands for all of its kind.
    pub which: String,
}

impl DoubtName {
    /// The name of a doubt about this thing.
    pub fn new(subject: Subject, which: &str) -> DoubtName {
        DoubtName { subject, which: which.to_owned() }
    }

    /// Whether one of the names that the user has accepted stands for this one.
    pub fn is_among(&self, accepted: &[DoubtName]) -> bool {
        accepted.iter().any(|name| name == self || name.subject == self.subject && name.which.is_empty())
    }
}

impl fmt::Display for DoubtName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let colon = if self.which.is_empty() { "" } else { ":" };
        write!(f, "{}{colon}{}", self.subject.noun(), self.which)
    }
}

impl FromStr for DoubtName {
    type Err = Unknown;

    fn from_str(text: &str) -> Result<DoubtName, Unknown> {
        let (word, which) = text.split_once(':').unwrap_or((text, ""));
        match Subject::ALL.into_iter().find(|(_, noun)| *noun == word) {
            Some((subject, _)) => Ok(DoubtName::new(subject, which)),
            None => Err(Unknown::new("doubt", word, Subject::ALL.map(|(_, noun)| noun))),
        }
    }
}

impl TryFrom<String> for DoubtName {
    type Error = Unknown;

    fn try_from(text: String) -> Result<DoubtName, Unknown> {
        text.parse()
    }
}

impl From<DoubtName> for String {
    fn from(name: DoubtName) -> String {
        name.to_string()
    }
}

/// Something that a run has not shown. It makes the verdict unknown, unless the user has accepted it by its name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Doubt {
    /// Its name.
    pub name: DoubtName,
    /// A clause on what was not shown, and what to change.
    pub sentence: String,
    /// Whether the user has accepted it.
    pub accepted: bool,
}

impl Doubt {
    /// A doubt that is not accepted. The sentence begins in lower case, and has no full stop.
    pub fn new(subject: Subject, which: &str, sentence: impl AsRef<str>) -> Doubt {
        let sentence = one_line(sentence.as_ref(), SENTENCE_CHARS);
        Doubt { name: DoubtName::new(subject, which), sentence, accepted: false }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_subject_has_its_own_word() {
        for (subject, noun) in Subject::ALL {
            assert_eq!(subject.noun(), noun);
            assert_eq!(noun.parse::<DoubtName>().unwrap(), DoubtName::new(subject, ""));
        }
    }

    #[test]
    fn a_name_accepts_one_doubt_and_a_subject_accepts_all_of_its_kind() {
        let doubt = DoubtName::new(Subject::Fault, "kill:db");
        assert_eq!(doubt.to_string(), "fault:kill:db");
        for (accepted, covers) in
            [("fault:kill:db", true), ("fault", true), ("fault:kill", false), ("load:kill:db", false)]
        {
            assert_eq!(doubt.is_among(&[accepted.parse().unwrap()]), covers, "{accepted}");
        }
        let error = "erors:order".parse::<DoubtName>().unwrap_err().to_string();
        assert!(error.contains("errors"), "{error}");
    }
}
