//! Text helpers: numbers and nouns as squall prints them, escaping, and wildcard patterns.

use std::borrow::Cow;
use std::fmt::Display;

/// Formats a number with thousands separators: `1204` as `1,204`.
pub fn thousands(n: impl Display) -> String {
    let digits = n.to_string();
    let mut out = String::with_capacity(digits.len() * 4 / 3);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// Whether a CSV cell with this text needs an apostrophe in front, so that spreadsheets do not run it as a formula.
/// Apostrophes that the text already begins with are ignored, so a reader can tell whether one was added.
pub fn looks_like_formula(text: &str) -> bool {
    let text = text.trim_start_matches('\'').trim_start_matches(' ');
    text.starts_with(['=', '+', '-', '@', '\t', '\r', '\n', '＝', '＋', '－', '＠'])
}

/// The text with its control characters written as escapes (`\u001b`), so that a terminal shows them instead of obeying
/// them. Line ends and tabs stay. JSON text stays JSON of the same value.
pub fn printable(text: &str) -> Cow<'_, str> {
    // The last two ranges change the direction of the text that follows.
    let is_unsafe = |c: char| {
        c.is_control() && !matches!(c, '\n' | '\t')
            || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    if !text.contains(is_unsafe) {
        return text.into();
    }
    let shown = |c: char| if is_unsafe(c) { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() };
    text.chars().map(shown).collect::<String>().into()
}

/// Escapes a text so that Markdown renders it literally, on one line.
pub fn markdown(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut shown = String::with_capacity(line.len());
    for c in printable(&line).chars() {
        shown.extend("\\`*_[]<>|&#~".contains(c).then_some('\\'));
        shown.push(c);
    }
    shown
}

/// Formats a non-negative integer with a singular or plural noun: `1 key`, `1,204 keys`, `2 anomalies`, `2 processes`.
pub fn count(n: impl Display, noun: &str) -> String {
    let n = thousands(n);
    match noun.strip_suffix('y').filter(|stem| !stem.ends_with(['a', 'e', 'o', 'u'])) {
        _ if n == "1" => format!("1 {noun}"),
        Some(stem) => format!("{n} {stem}ies"),
        None if noun.ends_with('s') => format!("{n} {noun}es"),
        None => format!("{n} {noun}s"),
    }
}

/// Joins items as an English list: `n1`, `n1 and n2`, `n1, n2 and n3`.
pub fn list(items: impl IntoIterator<Item = impl Display>) -> String {
    let mut items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    let last = items.pop().unwrap_or_default();
    if items.is_empty() { last } else { format!("{} and {last}", items.join(", ")) }
}

/// Formats bytes as lowercase hexadecimal digits.
pub fn hex(bytes: impl AsRef<[u8]>) -> String {
    bytes.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The first `chars` characters of a text, and `…` if it has more.
pub fn shortened(text: &str, chars: usize) -> String {
    text.chars().take(chars).chain(text.chars().nth(chars).map(|_| '…')).collect()
}

/// The first `chars` characters of a text on one line, without control characters.
pub fn one_line(text: &str, chars: usize) -> String {
    printable(&shortened(&Vec::from_iter(text.split_whitespace()).join(" "), chars)).into_owned()
}

/// Formats process ids: `pid 7`, `pids 7, 9`.
pub fn pids<'a>(pids: impl IntoIterator<Item = &'a i32>) -> String {
    let list: Vec<String> = pids.into_iter().map(i32::to_string).collect();
    format!("{} {}", if list.len() == 1 { "pid" } else { "pids" }, list.join(", "))
}

/// Whether a text matches a pattern in which `*` stands for any characters.
pub fn glob(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let Some(mut rest) = text.strip_prefix(parts.next().unwrap_or_default()) else { return false };
    let Some(last) = parts.next_back() else { return rest.is_empty() };
    for part in parts {
        let Some((_, after)) = rest.split_once(part) else { return false };
        rest = after;
    }
    rest.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_shortened_by_characters_not_bytes() {
        assert_eq!(shortened("héllo", 2), "hé…");
        assert_eq!(shortened("hé", 2), "hé");
    }

    #[test]
    fn control_characters_and_markup_are_shown_as_text() {
        assert_eq!(printable("a\u{1b}[2J\r\u{9b}\u{202e}\tb\n"), "a\\u001b[2J\\u000d\\u009b\\u202e\tb\n");
        assert_eq!(markdown("![x](y)\n<b>|\u{7}"), r"!\[x\](y) \<b\>\|\\u0007");
    }

    #[test]
    fn numbers_are_grouped_and_nouns_agree_with_them() {
        assert_eq!([0, 999, 1000, 1_234_567].map(thousands), ["0", "999", "1,000", "1,234,567"]);
        let counted = [(1, "anomaly"), (0, "key"), (2, "more anomaly"), (2, "process"), (1001, "op")];
        let expected = ["1 anomaly", "0 keys", "2 more anomalies", "2 processes", "1,001 ops"];
        assert_eq!(counted.map(|(n, noun)| count(n, noun)), expected);
        assert_eq!([pids(&[7]), pids(&[7, 9])], ["pid 7", "pids 7, 9"]);
        assert_eq!([0, 1, 2, 3].map(|n| list(1..=n)), ["", "1", "1 and 2", "1, 2 and 3"]);
    }

    #[test]
    fn glob_patterns_match_names() {
        for (pattern, name) in
            [("wal", "wal"), ("*", ""), ("*", "a/b"), ("*.log", "x.log"), ("a*b*c", "aXbbYc")]
        {
            assert!(glob(pattern, name), "{pattern} {name}");
        }
        for (pattern, name) in [("wal", "wal2"), ("*.log", "x.logs"), ("a*b", "b"), ("", "a")] {
            assert!(!glob(pattern, name), "{pattern} {name}");
        }
    }
}
