//! The sentences of a verdict as data.
//!
//! A checker composes a [`Sentence`] with [`sentence!`](crate::sentence!), from words, [marks](Mark) and smaller
//! sentences such as [`Sentence::process`]. Readers ask the sentence for its meanings, and never parse its words.

use std::borrow::Cow;
use std::fmt::{self, Write as _};
use std::ops::{Deref, Range};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
pub use squall_macros::phrases;

use crate::Process;

/// Like `format!`, but builds a [`Sentence`], in which each argument keeps its meanings.
///
/// ```
/// use squall_history::sentence::{Mark::Detail, Meaning};
/// use squall_history::{Process, Sentence, sentence};
///
/// let reader = Sentence::process(Process::Client(3));
/// let lost = sentence!("{} is lost{Detail}{reader} missed it after {:.1} s", 7, 0.25);
/// assert_eq!(lost, "7 is lost: process 3 missed it after 0.2 s");
/// assert!(lost.has(&Meaning::Process(3)));
/// ```
#[macro_export]
macro_rules! sentence {
    ($template:literal $(, $argument:expr)* $(,)?) => {
        $crate::Sentence::compose(&$crate::sentence::phrases!($template $(($argument))*))
    };
}

/// A summary, a reason, the sentence of an anomaly or a step of its proof: a text, and the data behind its words.
///
/// It reads as a `str`, and its JSON is that text. It does not implement `Display`, so that `format!` cannot drop the
/// data by accident.
#[derive(Clone, Debug, Default)]
pub struct Sentence {
    text: String,
    /// The stretches of the text that have a meaning, in order.
    spans: Vec<(Range<usize>, Meaning)>,
    is_opaque: bool,
}

/// A stretch of a [`Sentence`], as `verdict.json` stores it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Fragment {
    /// The text that is shown to the user.
    pub text: String,
    /// The data behind the words; `None` for connecting words.
    #[serde(flatten)]
    pub meaning: Option<Meaning>,
}

/// The data behind some words of a [`Sentence`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Meaning {
    /// A client process or its transaction. In a run, the process determines the node.
    Process(u32),
    /// A key.
    Key(Value),
    /// The time of an event.
    TimeNs(u64),
    /// An element of the sentence's structure.
    Mark(Mark),
}

/// The structure of a sentence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Mark {
    /// The colon after a key that introduces a complete sentence.
    AfterKey,
    /// The colon between what happened and how it was observed.
    Detail,
    /// The colon between the violated property and what happened.
    Finding,
    /// Marks the start of a proof step that only describes one operation. This mark has no text.
    Operation,
}

/// Anything that a [`Sentence`] can contain: another sentence, a [`Mark`], or whatever displays as words.
pub trait Phrase {
    /// Adds the phrase to the end of a sentence.
    fn append_to(&self, sentence: &mut Sentence);
}

impl<T: fmt::Display> Phrase for T {
    fn append_to(&self, sentence: &mut Sentence) {
        write!(sentence.text, "{self}").expect("a string takes any text");
    }
}

impl Phrase for Mark {
    fn append_to(&self, sentence: &mut Sentence) {
        let text = if *self == Mark::Operation { "" } else { ": " };
        sentence.push_words(text, Some(Meaning::Mark(*self)));
    }
}

impl Phrase for Sentence {
    fn append_to(&self, sentence: &mut Sentence) {
        let offset = sentence.text.len();
        sentence.text += &self.text;
        for (span, meaning) in &self.spans {
            sentence.spans.push((offset + span.start..offset + span.end, meaning.clone()));
        }
    }
}

impl Phrase for &Sentence {
    fn append_to(&self, sentence: &mut Sentence) {
        Sentence::append_to(self, sentence);
    }
}

impl Fragment {
    /// A fragment with this text and meaning.
    pub fn new(text: impl Into<String>, meaning: Option<Meaning>) -> Fragment {
        Fragment { text: text.into(), meaning }
    }
}

impl Sentence {
    /// These phrases, one after the other.
    pub fn compose(phrases: &[&dyn Phrase]) -> Sentence {
        let mut sentence = Sentence::default();
        for phrase in phrases {
            phrase.append_to(&mut sentence);
        }
        sentence
    }

    /// These phrases, with a separator between each two.
    pub fn join(phrases: impl IntoIterator<Item = impl Phrase>, separator: &str) -> Sentence {
        let mut sentence = Sentence::default();
        for (at, phrase) in phrases.into_iter().enumerate() {
            if at > 0 {
                sentence.push(separator);
            }
            sentence.push(phrase);
        }
        sentence
    }

    /// These sentences as an English list: `a`, `a and b`, `a, b and c`.
    pub fn list(items: impl IntoIterator<Item = Sentence>) -> Sentence {
        let mut items = Vec::from_iter(items);
        let last = items.pop().unwrap_or_default();
        if items.is_empty() { last } else { sentence!("{} and {last}", Sentence::join(items, ", ")) }
    }

    /// Names a process: `process 3`.
    pub fn process(process: Process) -> Sentence {
        Sentence::of_process(&format!("process {process}"), process)
    }

    /// Names a process's transaction: `process 3's transaction`.
    pub fn transaction(process: Process) -> Sentence {
        Sentence::of_process(&format!("process {process}'s transaction"), process)
    }

    fn of_process(text: &str, process: Process) -> Sentence {
        match process {
            Process::Client(id) => Sentence::meaning(text, Meaning::Process(id)),
            Process::Nemesis => sentence!("{text}"),
        }
    }

    /// Names a key: `key "x"`.
    pub fn key(key: &Value) -> Sentence {
        Sentence::meaning(&format!("key {key}"), Meaning::Key(key.clone()))
    }

    /// Names a time in the run: `1.204 s`.
    pub fn time(time_ns: u64) -> Sentence {
        Sentence::meaning(&format!("{:.3} s", time_ns as f64 / 1e9), Meaning::TimeNs(time_ns))
    }

    /// Words that have one meaning as a whole.
    pub(crate) fn meaning(text: &str, meaning: Meaning) -> Sentence {
        let mut sentence = Sentence::default();
        sentence.push_words(text, Some(meaning));
        sentence
    }

    /// Adds a phrase to the end.
    pub fn push(&mut self, phrase: impl Phrase) {
        phrase.append_to(self);
    }

    fn push_words(&mut self, text: &str, meaning: Option<Meaning>) {
        let start = self.text.len();
        self.text += text;
        if let Some(meaning) = meaning {
            self.spans.push((start..self.text.len(), meaning));
        }
    }

    /// Replaces the first occurrence of a text, if there is one.
    pub fn replace_once(&mut self, old: &str, new: &Sentence) {
        if let Some(at) = self.text.find(old) {
            *self = sentence!("{}{new}{}", self.slice(0..at), self.slice(at + old.len()..self.text.len()));
        }
    }

    /// These bytes of the text, with the meanings that lie within them.
    fn slice(&self, bytes: Range<usize>) -> Sentence {
        let mut slice = sentence!("{}", &self.text[bytes.clone()]);
        for (span, meaning) in &self.spans {
            if bytes.start <= span.start && span.end <= bytes.end {
                slice.spans.push((span.start - bytes.start..span.end - bytes.start, meaning.clone()));
            }
        }
        slice
    }

    /// The plain text.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Whether the sentence was made from a string, by an earlier version or by the checker of another crate. Its words
    /// may then have meanings that it does not know.
    pub fn is_opaque(&self) -> bool {
        self.is_opaque
    }

    /// The meanings of its words, in order.
    pub fn meanings(&self) -> impl Iterator<Item = &Meaning> {
        self.spans.iter().map(|(_, meaning)| meaning)
    }

    /// Whether some of its words have this meaning.
    pub fn has(&self, meaning: &Meaning) -> bool {
        self.meanings().any(|own| own == meaning)
    }

    /// The whole text, divided where its meaning changes.
    pub fn fragments(&self) -> Vec<Fragment> {
        let mut fragments = Vec::new();
        let mut at = 0;
        for (span, meaning) in &self.spans {
            if at < span.start {
                fragments.push(Fragment::new(&self.text[at..span.start], None));
            }
            fragments.push(Fragment::new(&self.text[span.clone()], Some(meaning.clone())));
            at = span.end;
        }
        if at < self.text.len() {
            fragments.push(Fragment::new(&self.text[at..], None));
        }
        fragments
    }

    /// The same sentence with ` on NODE` after each process whose node is known.
    pub fn with_nodes<'a>(&self, node_of: impl Fn(Process) -> Option<&'a str>) -> Sentence {
        let mut fragments = self.fragments();
        for fragment in &mut fragments {
            if let Some(Meaning::Process(id)) = fragment.meaning
                && let Some(node) = node_of(Process::Client(id))
            {
                fragment.text += &format!(" on {node}");
            }
        }
        Sentence::from_iter(fragments)
    }

    /// The text before and after the main colon. The second half is empty if there is no colon.
    pub fn halves(&self) -> (&str, &str) {
        match self.colon() {
            Some((colon, _)) => (&self.text[..colon.start], &self.text[colon.end..]),
            None => (&self.text, ""),
        }
    }

    /// Like `halves`, but puts what happened first, for a report page that already shows the violated property.
    pub fn headline(&self) -> (&str, &str) {
        let (first, second) = self.halves();
        if matches!(self.colon(), Some((_, Mark::Finding))) { (second, first) } else { (first, second) }
    }

    /// Finds the main colon: the first one, except that a colon after a key counts only if there is no other.
    fn colon(&self) -> Option<(&Range<usize>, Mark)> {
        let colons = self.spans.iter().filter_map(|(span, meaning)| match *meaning {
            Meaning::Mark(mark) if mark != Mark::Operation => Some((span, mark)),
            _ => None,
        });
        colons.min_by_key(|&(_, mark)| mark == Mark::AfterKey)
    }
}

impl FromIterator<Fragment> for Sentence {
    fn from_iter<I: IntoIterator<Item = Fragment>>(fragments: I) -> Sentence {
        let mut sentence = Sentence::default();
        for Fragment { text, meaning } in fragments {
            sentence.push_words(&text, meaning);
        }
        sentence
    }
}

impl From<String> for Sentence {
    fn from(text: String) -> Sentence {
        Sentence { text, spans: Vec::new(), is_opaque: true }
    }
}

impl From<&String> for Sentence {
    fn from(text: &String) -> Sentence {
        text.clone().into()
    }
}

impl From<&str> for Sentence {
    fn from(text: &str) -> Sentence {
        text.to_owned().into()
    }
}

impl From<Cow<'_, str>> for Sentence {
    fn from(text: Cow<'_, str>) -> Sentence {
        text.into_owned().into()
    }
}

impl Deref for Sentence {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

/// Opacity is left out, because a verdict stores it only for all its sentences together.
impl PartialEq for Sentence {
    fn eq(&self, other: &Sentence) -> bool {
        self.text == other.text && self.spans == other.spans
    }
}

impl PartialEq<&str> for Sentence {
    fn eq(&self, text: &&str) -> bool {
        self.text == *text
    }
}

impl PartialEq<String> for Sentence {
    fn eq(&self, text: &String) -> bool {
        self.text == *text
    }
}

impl Serialize for Sentence {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

impl<'de> Deserialize<'de> for Sentence {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Sentence, D::Error> {
        String::deserialize(deserializer).map(Sentence::from)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Mark::{AfterKey, Detail, Finding};
    use super::*;

    #[test]
    fn a_template_is_read_like_that_of_format() {
        let share = 0.5;
        let sentence = sentence!("{{\u{2026}\\u{share:.3}}}\"é{}", 7);
        assert_eq!(sentence.as_str(), format!("{{\u{2026}\\u{share:.3}}}\"é{}", 7));
    }

    #[test]
    fn only_a_process_gets_a_node() {
        let transaction = Sentence::transaction(Process::Client(1));
        let named = sentence!("{transaction} failed with: process 2 is gone").with_nodes(|_| Some("n1"));
        assert_eq!(named, "process 1's transaction on n1 failed with: process 2 is gone");
    }

    #[test]
    fn marks_divide_a_sentence_and_other_colons_do_not() {
        let cases = [
            (sentence!("a: b{Detail}c{Detail}d"), ("a: b", "c: d"), false),
            (sentence!("key 4{AfterKey}a{Detail}b"), ("key 4: a", "b"), false),
            (sentence!("key 4{AfterKey}a"), ("key 4", "a"), false),
            (sentence!("a{Finding}b{Detail}c"), ("a", "b: c"), true),
            (sentence!("a: b"), ("a: b", ""), false),
        ];
        for (sentence, (first, second), swapped) in cases {
            assert_eq!(sentence.halves(), (first, second));
            assert_eq!(sentence.headline(), if swapped { (second, first) } else { (first, second) });
        }
    }

    #[test]
    fn meanings_stay_with_their_words_when_others_are_replaced() {
        let process = Sentence::process(Process::Client(3));
        let time = Sentence::time(1);
        let mut sentence = sentence!("{process}{Detail}é {process} and {time}");
        sentence.replace_once("é process 3", &sentence!("at {time}"));
        assert_eq!(sentence, sentence!("{process}{Detail}at {time} and {time}"));
    }

    #[test]
    fn a_fragment_from_a_later_version_is_read_as_plain_text() {
        let fragment: Fragment = serde_json::from_value(json!({"text": "shard 2", "shard": 2})).unwrap();
        assert_eq!(fragment, Fragment::new("shard 2", None));
    }
}
