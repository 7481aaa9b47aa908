//! Makes the names of files equal in every run.

/// Longer path components are truncated to this length.
const COMPONENT_MAX: usize = 48;

/// The number of hexadecimal digits in each group of a UUID.
const UUID_GROUPS: [usize; 5] = [8, 4, 4, 4, 12];

/// A UUID in which every group looks random. In one UUID of 17, some group has only letters and looks like a word.
const RANDOM_UUID: &str = "0a0a0a0a-0a0a-0a0a-0a0a-0a0a0a0a0a0a";

/// Normalizes a relative path: numbers and random parts become `N`, and characters that are hard to type become `_`.
pub fn normalized(path: &str) -> String {
    path.split('/').map(component).collect::<Vec<_>>().join("/")
}

/// Replaces each UUID, whether its groups are joined by `-` or by `_`. Some of its groups may be an `N` already.
pub fn replace_uuids(text: &str, with: &str) -> String {
    let (mut result, mut rest) = (String::new(), text);
    while let Some(first) = rest.chars().next() {
        match ["-", "_"].into_iter().find_map(|joint| Some((joint, after_uuid(rest, joint)?))) {
            Some((joint, after)) => (result, rest) = (result + &with.replace('-', joint), after),
            None => {
                result.push(first);
                rest = &rest[first.len_utf8()..];
            }
        }
    }
    result
}

/// The text after the UUID with which it begins.
fn after_uuid<'a>(text: &'a str, joint: &str) -> Option<&'a str> {
    let (mut rest, mut has_digits) = (text, false);
    for (nth, length) in UUID_GROUPS.into_iter().enumerate() {
        rest = if nth == 0 { rest } else { rest.strip_prefix(joint)? };
        let is_hex = rest.get(..length).is_some_and(|group| group.bytes().all(|it| it.is_ascii_hexdigit()));
        rest = if is_hex { &rest[length..] } else { rest.strip_prefix('N')? };
        has_digits |= is_hex;
    }
    has_digits.then_some(rest)
}

fn component(name: &str) -> String {
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let mut name = replace_uuids(name, RANDOM_UUID);
    // Python and Rust name temporary files `tmp` or `.tmp` and six or more random characters.
    if let Some(start) = ["tmp", ".tmp"].iter().find(|prefix| name.starts_with(**prefix)).map(|it| it.len()) {
        let length = name[start..].find(|c| !is_word(c)).unwrap_or(name.len() - start);
        if length >= 6 {
            name.replace_range(start..start + length, "N");
        }
    }
    let is_separator = |c: char| !c.is_ascii_alphanumeric();
    let mut result = String::new();
    for piece in name.split_inclusive(is_separator) {
        let (word, separator) = piece.split_at(piece.trim_end_matches(is_separator).len());
        if is_random(word) {
            result.push('N');
        } else {
            for run in word.as_bytes().chunk_by(|a, b| a.is_ascii_digit() && b.is_ascii_digit()) {
                result.push(if run[0].is_ascii_digit() { 'N' } else { char::from(run[0]) });
            }
        }
        result.extend(separator.chars().map(|c| if "._-$+=*".contains(c) { c } else { '_' }));
    }
    // The built-in clients name their tables and streams after the run: `squall-20260102-030405-nats-set-7f3a`.
    if let Some(start) =
        ["squall-N", "squall_N"].iter().find_map(|name| Some(result.find(name)? + name.len()))
    {
        result.replace_range(start..result[start..].find('.').map_or(result.len(), |at| start + at), "");
    }
    result.truncate(COMPONENT_MAX);
    result
}

/// Whether a run of letters and digits looks like a hexadecimal number or a random name.
pub(super) fn is_random(word: &str) -> bool {
    let bytes = word.as_bytes();
    let has_digit = bytes.iter().any(u8::is_ascii_digit);
    if has_digit && bytes.iter().all(u8::is_ascii_hexdigit) {
        return bytes.len() >= 4 || bytes[0].is_ascii_digit();
    }
    let follows = |first: fn(&u8) -> bool, second: fn(&u8) -> bool| {
        bytes.windows(2).any(|pair| first(&pair[0]) && second(&pair[1]))
    };
    // Runs of one or two lowercase letters suggest a random name: the words of a camel-case name are longer.
    let has_short_run = word.split(|c: char| !c.is_ascii_lowercase()).any(|run| matches!(run.len(), 1 | 2));
    let has_adjacent_capitals = bytes.len() <= 10 && follows(u8::is_ascii_uppercase, u8::is_ascii_uppercase);
    let has_mixed_case =
        bytes.iter().skip(1).any(u8::is_ascii_uppercase) && bytes.iter().any(u8::is_ascii_lowercase);
    let has_random_case = has_mixed_case && (has_short_run || has_adjacent_capitals);
    bytes.len() >= 6 && (follows(u8::is_ascii_digit, u8::is_ascii_alphabetic) || has_random_case)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_random_parts_are_left_out_of_names() {
        for (path, expected) in [
            ("member/wal/0000000000000001-00000000000003e8.wal", "member/wal/N-N.wal"),
            ("appendonly.aof.12.incr.aof", "appendonly.aof.N.incr.aof"),
            ("version-2/log.1a", "version-N/log.N"),
            ("obs/x8Fh2Kq1/o.dat", "obs/N/o.dat"),
            ("state.kQzPwa", "state.N"),
            ("tmpk_wzqpxe.json", "tmpN.json"),
            ("WiredTigerHS.wt", "WiredTigerHS.wt"),
            ("S-R3F-ABcdefGH/squall-20260102-030405-nats-set-beef.x", "S-RNF-N/squall-N.x"),
            ("3f2a9c1b-77e0-4c1d-adfe-0123456789ab.seg", "N-N-N-N-N.seg"),
            ("wal/t_abcdefab_cafe_4c1d_8dfe_abcdefabcdef", "wal/t_N_N_N_N_N"),
            ("table3f2a9c1b-beef-4c1d-adfe-0123456789ab", "N-N-N-N-N"),
            ("ib_logfile0", "ib_logfileN"),
            ("a b:\u{1b}é#", "a_b____"),
        ] {
            assert_eq!(normalized(path), expected);
        }
    }
}
