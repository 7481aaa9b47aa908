//! The ways in which a text may spell a value: encoded in base64, or escaped for a URL, JSON or a string literal.

use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine as _};

/// A shorter text of base64 would match by chance.
const BASE64_MIN: usize = 6;

/// The value as it is, in a form's query, in a message of one line, and in base64.
pub(super) fn of(value: &str) -> Vec<String> {
    let on_one_line = Vec::from_iter(value.split_whitespace()).join(" ");
    let mut all = vec![value.to_owned(), value.replace(' ', "+"), on_one_line];
    // Within a longer text, such as `user:password`, the value can begin at any of three offsets in a group.
    for offset in 0..3_usize {
        let bytes = [&[0; 2][..offset], value.as_bytes()].concat();
        let encoded = BASE64_STANDARD_NO_PAD.encode(&bytes);
        // The first and the last character may depend on the bytes around the value.
        let own = encoded.get((8 * offset).div_ceil(6)..8 * bytes.len() / 6).unwrap_or_default();
        if own.len() >= BASE64_MIN {
            all.extend([own.to_owned(), own.replace('+', "-").replace('/', "_")]);
        }
    }
    all.dedup();
    all
}

/// Returns the bytes for which the start of a text stands, and the length of that escape.
type ReadEscape = fn(&[u8]) -> Option<(Vec<u8>, usize)>;

/// A text with its escapes resolved, which knows where its bytes came from.
#[derive(Default)]
pub(super) struct Decoded {
    pub(super) text: Vec<u8>,
    /// The end of each escape in `text`, and in the original.
    ends: Vec<(usize, usize)>,
}

impl Decoded {
    fn new(original: &[u8], mark: u8, escape: ReadEscape) -> Decoded {
        let mut decoded = Decoded::default();
        let mut done = 0;
        for at in memchr::memchr_iter(mark, original) {
            if at >= done
                && let Some((bytes, length)) = escape(&original[at..])
            {
                decoded.text.extend_from_slice(&original[done..at]);
                decoded.text.extend(bytes);
                done = at + length;
                decoded.ends.push((decoded.text.len(), done));
            }
        }
        decoded.text.extend_from_slice(&original[done..]);
        decoded
    }

    pub(super) fn has_escapes(&self) -> bool {
        !self.ends.is_empty()
    }

    /// The offset in the original that corresponds to one in `text`.
    pub(super) fn origin(&self, offset: usize) -> usize {
        let before = &self.ends[..self.ends.partition_point(|(end, _)| *end <= offset)];
        before.last().map_or(offset, |(end, original_end)| original_end + offset - end)
    }
}

/// The number that this many hexadecimal digits after the prefix stand for.
fn hex(text: &[u8], prefix: &str, digits: usize) -> Option<u16> {
    let digits = text.strip_prefix(prefix.as_bytes())?.get(..digits)?;
    digits.iter().try_fold(0, |number, &digit| Some(number << 4 | char::from(digit).to_digit(16)? as u16))
}

pub(super) fn percent_decoded(text: &[u8]) -> Decoded {
    Decoded::new(text, b'%', |text| Some((vec![hex(text, "%", 2)? as u8], 3)))
}

pub(super) fn backslash_decoded(text: &[u8]) -> Decoded {
    Decoded::new(text, b'\\', |text| match *text.get(1)? {
        b'n' => Some((vec![b'\n'], 2)),
        b'r' => Some((vec![b'\r'], 2)),
        b't' => Some((vec![b'\t'], 2)),
        b'x' => Some((vec![hex(text, "\\x", 2)? as u8], 4)),
        b'u' => {
            let units = text.chunks(6).take(2).map_while(|escape| hex(escape, "\\u", 4));
            let letter = char::decode_utf16(units).next()?.ok()?;
            Some((letter.to_string().into_bytes(), 6 * letter.len_utf16()))
        }
        other => other.is_ascii_punctuation().then(|| (vec![other], 2)),
    })
}
