//! Shell quoting. It is here because this is the only crate that both the targets and the results use.

/// Quotes a word for a POSIX shell, unless it needs no quotes.
pub fn shell_quoted(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=,+@%".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Splits a line into words like a shell, with just quotes and `;`: the inverse of [`shell_quoted`].
/// A comment ends the line.
pub fn shell_words(line: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        match (c, quote) {
            ('\'' | '"', None) => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (c, Some(open)) if c == open => quote = None,
            ('\\', None) => word.get_or_insert_default().push(chars.next_if_eq(&'\'').unwrap_or(c)),
            (' ', None) => words.extend(word.take()),
            ('#', None) if word.is_none() => break,
            (';', None) => {
                words.extend(word.take());
                words.push(";".to_owned());
            }
            (c, _) => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_words_are_split_again() {
        let words = ["squall", "", "args=a --deterministic b", "it's; #1", r#"\'""#];
        assert_eq!(shell_words(&words.map(shell_quoted).join(" ")), words);
    }
}
