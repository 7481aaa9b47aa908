//! Carries integers beyond 64 bits from one of the user's programs to another. `serde_json` would round them, so in
//! between they are strings in the notation of EDN: `"18446744073709551616N"`.

/// JSON text in which each such integer has become a string.
pub fn quoted(json: &str) -> String {
    replace_tokens(json, |token| is_big(token).then(|| format!("\"{token}N\"")))
}

/// The reverse of [`quoted`].
pub fn unquoted(json: &str) -> String {
    replace_tokens(json, |token| {
        token.strip_prefix('"')?.strip_suffix("N\"").filter(|digits| is_big(digits)).map(str::to_owned)
    })
}

fn is_big(token: &str) -> bool {
    let digits = token.strip_prefix('-').unwrap_or(token);
    digits.starts_with(|first| ('1'..='9').contains(&first))
        && digits.bytes().all(|byte| byte.is_ascii_digit())
        && token.parse::<i64>().is_err()
        && token.parse::<u64>().is_err()
}

/// Offers each string and each bare word of JSON text to `replace`, except for the keys of objects.
fn replace_tokens(json: &str, replace: impl Fn(&str) -> Option<String>) -> String {
    let is_separator = |c: char| c.is_whitespace() || "[]{},:".contains(c);
    let (mut replaced, mut rest) = (String::with_capacity(json.len()), json);
    while let Some(start) = rest.find(|c| !is_separator(c)) {
        replaced += &rest[..start];
        rest = &rest[start..];
        let length = if rest.starts_with('"') { string_length(rest) } else { rest.find(is_separator) };
        let token;
        (token, rest) = rest.split_at(length.unwrap_or(rest.len()));
        replaced +=
            replace(token).as_deref().filter(|_| !rest.trim_start().starts_with(':')).unwrap_or(token);
    }
    replaced + rest
}

/// The length of the string at the start of a text, with both quotes.
fn string_length(text: &str) -> Option<usize> {
    let mut at = 1;
    loop {
        match text.as_bytes().get(at)? {
            b'"' => return Some(at + 1),
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_integers_beyond_64_bits_are_quoted_and_all_values_come_back() {
        let others = &r#"[18446744073709551615,-9223372036854775808,"BIG","\" BIG é","7N",{"BIGN":0.5}]"#
            .replace("BIG", "18446744073709551616");
        assert_eq!(&quoted(others), others);
        let json = format!("[18446744073709551616,-9223372036854775809,{others}]");
        let value: serde_json::Value = serde_json::from_str(&quoted(&json)).unwrap();
        assert_eq!(value[1], "-9223372036854775809N");
        assert_eq!(unquoted(&value.to_string()), json);
    }
}
