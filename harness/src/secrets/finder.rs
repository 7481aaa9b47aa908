//! Finds secrets in a text, in all their spellings.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;

use aho_corasick::{AhoCorasick, AhoCorasickKind};
use anyhow::Result;
use squall_base::secrets::is_secret;

use super::spellings;

/// The most bytes with which a text escapes one byte, as in `\u002b`.
const ESCAPE_MAX: usize = 6;

/// The most bytes before a password that say that it is one.
const CONTEXT_MAX: usize = 40;

/// The marks of a text that was cut, and the least length of a part of a secret that is hidden beside one.
const ELLIPSES: [&str; 2] = ["…", "..."];
const PART_MIN: usize = 5;

/// The longest spelling for which the library may choose its fastest automaton. The time to build that one grows with
/// the square of the length of a value that repeats itself.
const FAST_MAX: usize = 256;

/// Where a value is hidden.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reach {
    /// Only in the login of a URL, and after a word such as `password`.
    AsPassword,
    /// Only where no further digit stands beside it.
    AsNumber,
    Anywhere,
}

/// The values that a run must neither store nor print.
#[derive(Default)]
pub(crate) struct Secrets {
    spellings: Option<AhoCorasick>,
    /// The reach of each spelling.
    reaches: Vec<Reach>,
    /// The values that are hidden anywhere.
    values: Vec<String>,
    /// Their shortest parts. Logs have many ellipses, and few of them stand beside such a part.
    parts: HashSet<[u8; PART_MIN]>,
}

impl Secrets {
    pub(super) fn new(values: &[(&str, Reach)]) -> Result<Secrets> {
        let mut reaches = BTreeMap::new();
        for &(value, reach) in values {
            for spelling in spellings::of(value) {
                let widest = reaches.entry(spelling).or_insert(reach);
                *widest = reach.max(*widest);
            }
        }
        let anywhere = values.iter().filter(|(_, reach)| *reach == Reach::Anywhere);
        let windows = anywhere.clone().flat_map(|(value, _)| value.as_bytes().windows(PART_MIN));
        let is_long = reaches.keys().any(|spelling| spelling.len() > FAST_MAX);
        let kind = is_long.then_some(AhoCorasickKind::ContiguousNFA);
        Ok(Secrets {
            parts: windows.filter_map(<[u8]>::first_chunk).copied().collect(),
            spellings: Some(AhoCorasick::builder().kind(kind).build(reaches.keys())?),
            reaches: reaches.into_values().collect(),
            values: anywhere.map(|(value, _)| (*value).to_owned()).collect(),
        })
    }

    /// An upper bound on the bytes that an occurrence takes, with its context.
    pub(super) fn length_max(&self) -> usize {
        CONTEXT_MAX + ESCAPE_MAX * self.spellings.as_ref().map_or(0, AhoCorasick::max_pattern_len)
    }

    pub(super) fn occur_in(&self, text: &str) -> bool {
        !self.find(text.as_bytes()).is_empty()
    }

    /// Replaces each secret in a text with three asterisks.
    pub(crate) fn hidden(&self, text: String) -> String {
        let found = self.find(text.as_bytes());
        if found.is_empty() {
            return text;
        }
        let mut hidden = Vec::new();
        let mut done = 0;
        for range in found {
            hidden.extend_from_slice(&text.as_bytes()[done..range.start]);
            hidden.extend_from_slice(b"***");
            done = range.end;
        }
        hidden.extend_from_slice(&text.as_bytes()[done..]);
        String::from_utf8_lossy(&hidden).into_owned()
    }

    /// The occurrences in a text, in order and without overlaps.
    pub(super) fn find(&self, text: &[u8]) -> Vec<Range<usize>> {
        let mut found = self.find_unescaped(text);
        if memchr::memchr2(b'%', b'\\', text).is_some() {
            for decoded in [spellings::percent_decoded(text), spellings::backslash_decoded(text)] {
                if decoded.has_escapes() {
                    let ranges = self.find_unescaped(&decoded.text).into_iter();
                    found.extend(ranges.map(|range| decoded.origin(range.start)..decoded.origin(range.end)));
                }
            }
        }
        found.sort_by_key(|range| range.start);
        let mut merged: Vec<Range<usize>> = Vec::new();
        for range in found {
            match merged.last_mut() {
                Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
                _ => merged.push(range),
            }
        }
        merged
    }

    fn find_unescaped(&self, text: &[u8]) -> Vec<Range<usize>> {
        let Some(spellings) = &self.spellings else { return Vec::new() };
        let mut found = Vec::new();
        for hit in spellings.find_overlapping_iter(text) {
            let counts = match self.reaches[hit.pattern()] {
                Reach::AsPassword => stands_as_password(text, hit.range()),
                Reach::AsNumber => {
                    let beside = [text[..hit.start()].last(), text.get(hit.end())];
                    !beside.into_iter().flatten().any(u8::is_ascii_digit)
                }
                Reach::Anywhere => true,
            };
            if counts {
                found.push(hit.range());
            }
        }
        for at in memchr::memchr2_iter(ELLIPSES[0].as_bytes()[0], b'.', text) {
            if let Some(mark) = ELLIPSES.iter().find(|mark| text[at..].starts_with(mark.as_bytes())) {
                self.find_parts(text, at..at + mark.len(), &mut found);
            }
        }
        found
    }

    /// Finds the start of a secret before the mark of a cut, and the end of one after it.
    fn find_parts(&self, text: &[u8], mark: Range<usize>, found: &mut Vec<Range<usize>>) {
        let (before, after) = (&text[..mark.start], &text[mark.end..]);
        if ![before.last_chunk(), after.first_chunk()]
            .into_iter()
            .flatten()
            .any(|part| self.parts.contains(part))
        {
            return;
        }
        for value in self.values.iter().map(String::as_bytes) {
            let lengths = (PART_MIN..value.len()).rev();
            let head = lengths.clone().find(|&length| before.ends_with(&value[..length]));
            let tail = lengths.clone().find(|&length| after.starts_with(&value[value.len() - length..]));
            found.extend(head.map(|length| mark.start - length..mark.start));
            found.extend(tail.map(|length| mark.end..mark.end + length));
        }
    }
}

/// Whether a whole word stands as in `://app:WORD@` or `password = 'WORD'`.
fn stands_as_password(text: &[u8], word: Range<usize>) -> bool {
    let before = String::from_utf8_lossy(&text[word.start.saturating_sub(CONTEXT_MAX)..word.start]);
    let next = text.get(word.end).copied().unwrap_or(b' ');
    if next == b'@' && before.ends_with(':') {
        return true;
    }
    let name = before.trim_end_matches([' ', '=', ':', '"', '\'']);
    let last_word = name.rsplit(|c: char| !c.is_alphanumeric() && !"-_".contains(c)).next().unwrap_or(name);
    // Asterisks in place of a number would break the syntax of JSON.
    let is_bare_json = before.trim_end().ends_with("\":");
    name.len() < before.len() && !next.is_ascii_alphanumeric() && !is_bare_json && is_secret(last_word)
}

#[cfg(test)]
mod tests {
    use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE, Engine as _};

    use super::*;

    fn only(secret: &str) -> Secrets {
        Secrets::new(&[(secret, Reach::Anywhere)]).unwrap()
    }

    /// Regression: only the secret itself was hidden, so it stayed readable in a URL.
    #[test]
    fn a_secret_is_found_however_it_is_escaped() {
        let hidden = |secret: &str, text: &str| only(secret).hidden(format!("<{text}>"));
        for (secret, spelt) in [
            ("p@ss w/ö", "p@ss w/ö"),
            ("p@ss w/ö", "p%40ss%20w%2F%C3%B6"),
            ("p@ss w/ö", "p%40ss+w/%c3%b6"),
            ("p@ss w/ö", r"p@ss w\/\u00F6"),
            ("p@ss w/ö", r"p@ss w/\xc3\xb6"),
            ("\"a\\b\n😀", r#"\"a\\b\n\ud83d\ude00"#),
            ("%25%", "%2525%25"),
            ("%25%", "%25%"),
            ("ö a b", "%C3%B6+a+b"),
            ("sword  fish", "sword fish"),
        ] {
            assert_eq!(hidden(secret, spelt), "<***>", "{spelt}");
            assert!(spelt.len() <= only(secret).length_max());
        }
        assert_eq!(hidden("aabc", "aaabc%20aabc"), "<a***%20***>");
        for other in ["p%41ss w/ö", "p@ss w/", "P@ss w/ö", "p%4"] {
            assert_eq!(hidden("p@ss w/ö", other), format!("<{other}>"));
        }
    }

    #[test]
    fn a_secret_is_hidden_where_a_line_was_cut_within_it() {
        let hidden = only("hünter2").hidden("a hünter2, a hünt… …nter2, hünt...nter2 and a hü…".to_owned());
        assert_eq!(hidden, "a ***, a ***… …***, ***...*** and a hü…");
    }

    /// Regression: every run with such a value spent seconds on building a DFA.
    #[test]
    fn a_long_secret_is_found_without_a_dfa() {
        let long = "x".repeat(20_000);
        let secrets = only(&long);
        assert_eq!(secrets.spellings.as_ref().unwrap().kind(), AhoCorasickKind::ContiguousNFA);
        assert_eq!(secrets.hidden(format!("<{long}>")), "<***>");
    }

    #[test]
    fn a_secret_is_found_at_every_offset_in_base64() {
        let secret = only("open?>~sesame");
        for user in ["", "a:", "ab:", "abc:"] {
            for engine in [BASE64_STANDARD, BASE64_URL_SAFE] {
                let found =
                    |password: &str| secret.find(engine.encode(format!("{user}{password}")).as_bytes());
                assert!(found("open?>~sesame")[0].len() >= 16, "{user}");
                assert!(found("open?>~sesanne").is_empty());
            }
        }
    }
}
