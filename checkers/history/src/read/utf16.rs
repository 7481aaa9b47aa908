//! Decodes UTF-16, in which PowerShell saves the output of commands.

/// Detects UTF-16: `Some(true)` for big-endian, `Some(false)` for little-endian. A text without a byte-order mark must
/// begin with four ASCII characters.
pub(crate) fn byte_order(text: &[u8]) -> Option<bool> {
    let is_ascii = |decode: fn([u8; 2]) -> u16| {
        let first = text.as_chunks().0.first_chunk::<4>();
        first.is_some_and(|units| units.iter().all(|&unit| (9..127).contains(&decode(unit))))
    };
    match text {
        [0xff, 0xfe, ..] => Some(false),
        [0xfe, 0xff, ..] => Some(true),
        _ if is_ascii(u16::from_le_bytes) => Some(false),
        _ if is_ascii(u16::from_be_bytes) => Some(true),
        _ => None,
    }
}

/// Converts the text to UTF-8 and drops the byte-order mark. Invalid code units become the replacement character, which
/// no format accepts.
pub(crate) fn to_utf8(text: &[u8], big_endian: bool) -> Vec<u8> {
    let unit =
        |pair: &[u8; 2]| if big_endian { u16::from_be_bytes(*pair) } else { u16::from_le_bytes(*pair) };
    let units = text.as_chunks().0.iter().map(unit).skip_while(|&unit| unit == 0xfeff);
    let chars = char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER));
    chars.collect::<String>().into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_orders_of_bytes_are_read() {
        let text = "\u{feff}{:f :write, :value \"é🙂\"}";
        let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for (bytes, big_endian) in
            [(&little[..], false), (&little[2..], false), (&big, true), (&big[2..], true)]
        {
            assert_eq!(byte_order(bytes), Some(big_endian));
            assert_eq!(to_utf8(bytes, big_endian), text.trim_start_matches('\u{feff}').as_bytes());
        }
        assert_eq!(byte_order(b"{}"), None);
    }
}
