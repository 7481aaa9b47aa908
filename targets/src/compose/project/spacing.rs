//! Adds the spaces that YAML requires but that Compose does not.
//!
//! Compose accepts any indentation inside brackets and quotes, and a comment directly after them. The added spaces do
//! not change a value or a line number.

use yaml_rust2::scanner::{ScanError, Scanner};

use super::limits::TEXT_MAX;

/// More columns than the key of any value is indented by.
const INDENT: usize = 100;

/// The text with every such flaw corrected. Other errors are left to the parser.
pub(super) fn corrected(mut text: String) -> String {
    // Each correction scans the text again, so their number depends on its size.
    let mut scanned = 0;
    while scanned < TEXT_MAX {
        scanned += text.len();
        let mut scanner = Scanner::new(text.chars());
        scanner.by_ref().for_each(drop);
        match scanner.get_error().and_then(|error| correct(&text, &error)) {
            Some(better) => text = better,
            None => break,
        }
    }
    text
}

fn correct(text: &str, error: &ScanError) -> Option<String> {
    let (line, column) = (error.marker().line(), error.marker().col());
    let start: usize = text.split_inclusive('\n').take(line.checked_sub(1)?).map(str::len).sum();
    let (before, rest) = text.split_at(start + text[start..].char_indices().nth(column)?.0);
    let indent = " ".repeat(INDENT);
    match error.info() {
        "invalid indentation"
        | "invalid indentation in flow construct"
        | "comments must be separated from other tokens by whitespace" => {
            Some([before, &indent, rest].concat())
        }
        "invalid indentation in quoted scalar" => {
            let (quoted, after) = rest.split_at(quoted_length(rest)?);
            Some([before, &quoted.replace('\n', &format!("\n{indent}")), after].concat())
        }
        _ => None,
    }
}

/// The position of the quote that closes the scalar at the start of a text.
fn quoted_length(text: &str) -> Option<usize> {
    let mut bytes = text.bytes().enumerate().peekable();
    let (_, quote) = bytes.next()?;
    while let Some((at, byte)) = bytes.next() {
        match (quote, byte) {
            (b'"', b'\\') => drop(bytes.next()),
            (b'\'', b'\'') if bytes.next_if(|(_, next)| *next == b'\'').is_some() => {}
            _ if byte == quote => return Some(at),
            _ => {}
        }
    }
    None
}
