//! Text helpers for HTML pages, beyond the escaping that `maud` does.

use maud::{Markup, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Percent-encodes a relative path for a link. RFC 3986 unreserved characters and `/` are left as they are.
pub(crate) fn percent_encoded(path: &str) -> String {
    const ENCODED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');
    utf8_percent_encode(path, ENCODED).to_string()
}

/// Escapes JSON for embedding in a script element. `<` occurs in JSON only inside strings, where `\u003c` is
/// equivalent; without `<`, no value can close the element or open a comment.
pub(crate) fn json_in_script(json: &str) -> String {
    json.replace('<', "\\u003c")
}

/// Capitalizes `text` if it begins with a plain lowercase word.
pub(crate) fn capitalized(text: &str) -> String {
    let word = text.chars().take_while(|c| c.is_ascii_lowercase()).count();
    match text[word..].chars().next() {
        Some(' ' | ',') if word > 0 => text[..1].to_uppercase() + &text[1..],
        _ => text.to_owned(),
    }
}

/// Renders a sentence, with text between backquotes as `<code>`.
pub(crate) fn prose(text: &str) -> Markup {
    // An unmatched backquote is kept as a literal character.
    let parts: Vec<&str> = text.split('`').collect();
    let lone = parts.len().is_multiple_of(2).then_some(parts.len() - 1);
    html! {
        @for (nth, part) in parts.iter().enumerate() {
            @if Some(nth) == lone { "`" (part) }
            @else if nth % 2 == 1 { code { (part) } }
            @else { (part) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backquotes_make_code() {
        let prose = |text| prose(text).into_string();
        assert_eq!(prose("give it `--seed <1>` & wait"), "give it <code>--seed &lt;1&gt;</code> &amp; wait");
        assert_eq!(
            [prose("a ` b"), prose("``"), prose("`a` `")],
            ["a ` b", "<code></code>", "<code>a</code> `"]
        );
    }

    #[test]
    fn no_text_ends_a_script_or_a_path() {
        assert_eq!(json_in_script(r#"{"a":"</script><!--"}"#), r#"{"a":"\u003c/script>\u003c!--"}"#);
        assert_eq!(percent_encoded("nodes/n 1/é.log"), "nodes/n%201/%C3%A9.log");
    }

    #[test]
    fn a_headline_begins_with_a_capital_unless_it_begins_with_a_name() {
        let cases = ["process 7 read 12", "key 4 is lost", "n1 is down", "7 is lost", "", "a_b c", "é"];
        let expected = ["Process 7 read 12", "Key 4 is lost", "n1 is down", "7 is lost", "", "a_b c", "é"];
        assert_eq!(cases.map(capitalized), expected);
    }
}
