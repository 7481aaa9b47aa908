//! The values in a message as text, by which calls are related to each other. Headers and logins are never quoted.

use squall_base::secrets::secret_in;

use crate::flow::Side;
use crate::input::{Input, Parsed};

/// The most bytes that are quoted of a request, and of a reply.
pub const CONTENT_MAX: usize = 2048;
/// The same for one column or parameter, so that a long one leaves room for the others.
const FIELD_MAX: usize = 400;
/// A shorter run of printable bytes in binary data is there by chance, unless it names a secret, as `pwd` does.
const RUN_MIN: usize = 4;
/// Messages of Protocol Buffers are followed to this depth.
const DEPTH_MAX: usize = 4;

/// The [`warning`] for rows whose columns were not described on their connection.
pub(crate) const UNNAMED_COLUMNS: &str = "possibly secret";

/// A part of the content of a request or a reply.
#[derive(Clone, Debug)]
pub struct Quote {
    /// See [`Event::id`](crate::Event::id).
    pub id: u64,
    /// The side that sent it.
    pub side: Side,
    /// The values, without control characters.
    pub text: String,
}

fn start(bytes: &[u8], most: usize) -> &[u8] {
    &bytes[..bytes.len().min(most)]
}

/// The bytes as they are, if they are text. The last character may be cut.
fn as_text(bytes: &[u8]) -> Option<String> {
    let text = bytes.utf8_chunks().next()?.valid();
    let is_whole = text.len() == bytes.len() || text.len() > 16 && text.len() + 4 > bytes.len();
    (is_whole && !text.contains(|c: char| c.is_control() && !c.is_whitespace()))
        .then(|| text.trim().replace(char::is_control, " "))
}

pub(crate) fn joined(texts: impl IntoIterator<Item = String>, separator: &str) -> String {
    let mut all = String::new();
    for text in texts.into_iter().filter(|text| !text.is_empty()) {
        all.extend([if all.is_empty() { "" } else { separator }, &text]);
        if all.len() >= CONTENT_MAX {
            break;
        }
    }
    all
}

/// Text, or the strings in binary data.
pub(crate) fn text(bytes: &[u8]) -> String {
    let bytes = start(bytes, CONTENT_MAX);
    let runs = bytes.split(|byte| !(b' '..=b'~').contains(byte));
    let runs = runs.filter(|run| run.len() >= RUN_MIN || !warning(run).is_empty());
    as_text(bytes).unwrap_or_else(|| joined(runs.filter_map(as_text), " "))
}

/// The word in a statement or in a list of columns that suggests a secret. Before their values, it has them hidden.
pub(crate) fn warning(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    secret_in(&text).map(|word| text[word].to_owned()).unwrap_or_default()
}

/// A value of SQL, in text or in the binary format of PostgreSQL.
pub(crate) fn field(bytes: &[u8]) -> String {
    let bytes = start(bytes, FIELD_MAX);
    let number = || bytes.iter().fold(0, |number, &byte| number << 8 | u128::from(byte));
    as_text(bytes).unwrap_or_else(|| match bytes.len() {
        1 | 2 | 4 | 8 => number().to_string(),
        16 => {
            let digits = format!("{:032x}", number());
            [0..8, 8..12, 12..16, 16..20, 20..32].map(|group| &digits[group]).join("-")
        }
        _ => text(bytes),
    })
}

/// The visible values of a row or of `Bind` in PostgreSQL, whose number is at this offset.
pub(crate) fn fields(input: Input, at: usize) -> String {
    let mut next = at + 2;
    let value = |_| -> Parsed<String> {
        let length = Some(input.big(next, 4)?).filter(|&length| length != u32::MAX as usize);
        let rest = &input.bytes[next + 4..];
        next += 4 + length.unwrap_or(0);
        Ok(length.map_or_else(|| "NULL".to_owned(), |length| field(start(rest, length))))
    };
    joined((0..input.big(at, 2).unwrap_or(0)).map(value).map_while(Result::ok), ", ")
}

/// The integers and strings of a message of gRPC, without its schema.
pub(crate) fn grpc(bytes: &[u8]) -> String {
    let message = start(bytes, CONTENT_MAX).get(5..).and_then(|message| protobuf(message, 0));
    message.unwrap_or_else(|| text(bytes))
}

fn protobuf(mut rest: &[u8], depth: usize) -> Option<String> {
    fn varint(rest: &mut &[u8]) -> Option<u64> {
        let length = 1 + rest.iter().take(10).position(|byte| byte & 0x80 == 0)?;
        Some(rest.split_off(..length)?.iter().rfold(0, |number, byte| number << 7 | u64::from(byte & 0x7f)))
    }
    let mut values = Vec::new();
    while !rest.is_empty() && depth < DEPTH_MAX {
        match varint(&mut rest)? & 7 {
            0 => values.push(varint(&mut rest)?.to_string()),
            1 => _ = rest.split_off(..8)?,
            5 => _ = rest.split_off(..4)?,
            2 => {
                let length = usize::try_from(varint(&mut rest)?).ok()?;
                let bytes = rest.split_off(..length)?;
                values.extend(as_text(bytes).or_else(|| protobuf(bytes, depth + 1)));
            }
            _ => return None,
        }
    }
    Some(joined(values, ", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_values_read_as_they_would_in_text() {
        let row =
            [&b"\0\x04\0\0\0\x04\0\x01\x86\xca\xff\xff\xff\xff\0\0\0\x03tea\0\0\0\x10"[..], &[0xab; 16]]
                .concat();
        assert_eq!(fields(Input::of(&row), 0), "100042, NULL, tea, abababab-abab-abab-abab-abababababab");
        assert_eq!(grpc(b"\0\0\0\0\x0b\x08\xca\x8d\x06\x12\x05\x0a\x03tea"), "100042, tea");
        assert_eq!(text(b"\x80\x04ab\x8c\x0corder-100042\x94."), "order-100042");
        assert_eq!(text(b"\x02pwd\0\x05\0\0\0moss\0\x10id\0"), "pwd moss");
        assert_eq!(text("\u{e9}".repeat(CONTENT_MAX).as_bytes()).len(), CONTENT_MAX);
    }
}
