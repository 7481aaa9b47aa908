//! Finds a secret in a text, also where it is escaped for a URL, JSON or a string literal, or encoded in base64.

use std::ops::Range;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine as _};

/// The greatest number of bytes that stand for one byte of a secret: a third more in base64, each escaped as `\u002b`.
const EXPANSION: usize = 8;

/// The minimum length, in bytes, of a partial secret that is redacted where a line was truncated.
const PART_MIN: usize = 2;

/// The most characters of a server's answer that an error quotes.
const QUOTE_MAX: usize = 200;

/// The values that a run must neither store nor print. Cheap to clone.
#[doc(hidden)]
#[derive(Clone, Default)]
pub struct Secrets(Arc<[Secret]>);

impl Secrets {
    pub fn new(values: &[String]) -> Secrets {
        Secrets(values.iter().map(|value| Secret::new(value)).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// An upper bound on the length in bytes of an occurrence.
    pub fn length_max(&self) -> usize {
        self.0.iter().map(Secret::length_max).max().unwrap_or(0)
    }

    /// The occurrences in a text. Those of different secrets may overlap.
    pub fn find(&self, text: &[u8]) -> Vec<Range<usize>> {
        self.0.iter().flat_map(|secret| secret.find(text)).collect()
    }

    /// Replaces each secret in a message with asterisks, and so a partial one next to the `…` of a truncated line.
    pub fn hidden(&self, text: String) -> String {
        self.0.iter().fold(text, |text, secret| secret.hidden(text))
    }

    /// The start of a server's answer as one line, without control characters and secrets.
    pub(crate) fn quote(&self, text: String) -> String {
        let text = self.hidden(text);
        let words = text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
        words
            .flat_map(|word| word.chars().chain([' ']))
            .take(QUOTE_MAX)
            .collect::<String>()
            .trim_end()
            .to_owned()
    }
}

/// A secret with its encodings.
struct Secret {
    value: String,
    /// The secret itself, and the parts of its base64 forms that do not depend on the bytes around it.
    forms: Vec<Vec<char>>,
}

impl Secret {
    fn new(secret: &str) -> Secret {
        let mut forms = vec![secret.to_owned()];
        // Within a longer text, such as `user:password`, the secret can begin at any of three offsets in a group.
        for offset in 0..3_usize {
            let bytes = [&[0; 2][..offset], secret.as_bytes()].concat();
            let encoded = BASE64_STANDARD_NO_PAD.encode(&bytes);
            let own = encoded.get((8 * offset).div_ceil(6)..8 * bytes.len() / 6).unwrap_or_default();
            forms.extend([own.to_owned(), own.replace('+', "-").replace('/', "_")]);
        }
        forms.dedup();
        Secret {
            value: secret.to_owned(),
            forms: forms.iter().filter(|form| !form.is_empty()).map(|form| form.chars().collect()).collect(),
        }
    }

    /// An upper bound on the length in bytes of an occurrence.
    fn length_max(&self) -> usize {
        self.forms.first().map_or(0, |secret| EXPANSION * secret.iter().map(|c| c.len_utf8()).sum::<usize>())
    }

    /// The occurrences in a text, in order and without overlaps.
    fn find(&self, text: &[u8]) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        for form in &self.forms {
            // Search for the first two characters, or for the beginning of an escape that may stand for either.
            let (first, second) = (form[0].to_string(), String::from_iter(form.get(1)));
            let mut starts = vec![first.clone() + &second, first.clone() + "%", first.clone() + "\\"];
            starts.extend([
                format!("%{:X}", first.as_bytes()[0] >> 4),
                format!("%{:x}", first.as_bytes()[0] >> 4),
            ]);
            starts.extend(["\\u", "\\x"].map(String::from));
            starts.extend((second == " ").then(|| first.clone() + "+"));
            starts.extend((first == " ").then(|| "+".to_owned()));
            starts.extend((!form[0].is_alphanumeric()).then(|| "\\".to_owned()));
            starts.sort();
            starts.dedup();
            let candidates = starts.iter().flat_map(|start| every(text, start.as_bytes()));
            found.extend(candidates.filter_map(|at| Some(at..at + length(&text[at..], form)?)));
        }
        found.sort_by_key(|range| range.start);
        found.dedup_by(|next, last| {
            let overlaps = next.start < last.end;
            last.end = if overlaps { last.end.max(next.end) } else { last.end };
            overlaps
        });
        found
    }

    /// Replaces each occurrence in a message by three asterisks.
    fn hidden(&self, mut text: String) -> String {
        for range in self.find(text.as_bytes()).into_iter().rev() {
            text.replace_range(range, "***");
        }
        if text.contains('…') {
            for length in (PART_MIN..self.value.len()).rev() {
                if let Some(head) = self.value.get(..length) {
                    text = text.replace(&format!("{head}…"), "***…");
                }
                if let Some(tail) = self.value.get(self.value.len() - length..) {
                    text = text.replace(&format!("…{tail}"), "…***");
                }
            }
        }
        text
    }
}

/// The offsets of all occurrences of `part`, including those that overlap.
fn every<'a>(text: &'a [u8], part: &'a [u8]) -> impl Iterator<Item = usize> {
    let finder = memchr::memmem::Finder::new(part);
    std::iter::successors(finder.find(text), move |&at| Some(at + 1 + finder.find(&text[at + 1..])?))
}

/// The length of the longest spelling of `form` with which a text begins. Each encoder escapes other characters, so
/// each character may be spelt in any way.
fn length(text: &[u8], form: &[char]) -> Option<usize> {
    let (mut ends, mut next) = (vec![0], Vec::new());
    for &c in form {
        for &at in &ends {
            next.extend(spellings(&text[at..], c).into_iter().flatten().map(|length| at + length));
        }
        next.sort_unstable();
        next.dedup();
        next.first()?;
        ends = std::mem::take(&mut next);
    }
    ends.pop()
}

/// The lengths of the spellings of a character with which a text begins.
fn spellings(text: &[u8], c: char) -> [Option<usize>; 3] {
    let mut buffer = [0; 4];
    let bytes = c.encode_utf8(&mut buffer).as_bytes();
    let plain = (text.starts_with(bytes) || (c == ' ' && text.starts_with(b"+"))).then_some(bytes.len());
    let each_byte = |prefix: &str| String::from_iter(bytes.iter().map(|byte| format!("{prefix}{byte:02x}")));
    let spelt =
        |escape: String| text.get(..escape.len()).filter(|it| it.eq_ignore_ascii_case(escape.as_bytes()));
    match text {
        [b'%', ..] => [plain, spelt(each_byte("%")).map(<[u8]>::len), None],
        [b'\\', next, ..] => {
            let units =
                String::from_iter(c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")));
            let is_short = (c.is_ascii_punctuation() && c == char::from(*next))
                || matches!((c, next), ('\n', b'n') | ('\r', b'r') | ('\t', b't'));
            [plain, spelt(units).or_else(|| spelt(each_byte("\\x"))).map(<[u8]>::len), is_short.then_some(2)]
        }
        _ => [plain, None, None],
    }
}

#[cfg(test)]
mod tests {
    use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE};

    use super::*;

    /// Regression: only the secret itself was hidden, so it stayed readable in a URL.
    #[test]
    fn a_secret_is_found_however_it_is_escaped() {
        let hidden = |secret: &str, text: &str| Secret::new(secret).hidden(format!("<{text}>"));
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
        ] {
            assert_eq!(hidden(secret, spelt), "<***>", "{spelt}");
            assert!(spelt.len() <= Secret::new(secret).length_max());
        }
        assert_eq!(hidden("aabc", "aaabc aabc"), "<a*** ***>");
        for other in ["p%41ss w/ö", "p@ss w/", "P@ss w/ö", "p%4"] {
            assert_eq!(hidden("p@ss w/ö", other), format!("<{other}>"));
        }
    }

    #[test]
    fn a_secret_is_hidden_where_a_line_was_cut_within_it() {
        let hidden = Secret::new("hünter2").hidden("a hünter2, a hünt… …ter2 and a hü".to_owned());
        assert_eq!(hidden, "a ***, a ***… …*** and a hü");
    }

    #[test]
    fn a_secret_is_found_at_every_offset_in_base64() {
        let secret = Secret::new("open?>~sesame");
        for user in ["", "a:", "ab:", "abc:"] {
            for engine in [BASE64_STANDARD, BASE64_URL_SAFE] {
                let found =
                    |password: &str| secret.find(engine.encode(format!("{user}{password}")).as_bytes());
                assert!(found("open?>~sesame")[0].len() >= 16, "{user}");
                assert_eq!(found("open?>~sesanne"), []);
            }
        }
    }
}
