//! Splits a command line into words as Compose does, which is not quite as a shell does.

use anyhow::{Result, bail, ensure};

/// `#` starts no comment, substitutions are kept as text, and the command ends at an operator such as `&&`.
pub(super) fn split(line: &str) -> Result<Vec<String>> {
    let (mut words, mut word) = (Vec::new(), None::<String>);
    // The character that ends the current quotation or substitution.
    let mut closer = None;
    let mut chars = line.chars();
    while let Some(mut c) = chars.next() {
        match (c, closer) {
            ('\\', _) if closer != Some('\'') => {
                c = match chars.next() {
                    Some('n') => '\n',
                    Some('t') => '\t',
                    Some(other) => other,
                    None => bail!("it ends with a backslash"),
                };
            }
            ('"' | '\'', _) if closer.is_none_or(|it| it == c) => {
                closer = closer.xor(Some(c));
                word.get_or_insert_default();
                continue;
            }
            ('`' | ')', Some(end)) if end == c => closer = None,
            ('`', None) => closer = Some('`'),
            ('(', None) if word.as_ref().is_some_and(|word| word.ends_with('$')) => closer = Some(')'),
            ('(' | ')', None) | ('(', Some(')')) => bail!("a parenthesis must be quoted"),
            (' ' | '\t' | '\r' | '\n', None) => {
                words.extend(word.take());
                continue;
            }
            (';' | '&' | '|' | '<' | '>', None) => {
                // The descriptor of a redirection, as in `2>`, is not a word.
                word.take_if(|word| c == '>' && word.starts_with(|c: char| c.is_ascii_digit()));
                break;
            }
            _ => {}
        }
        word.get_or_insert_default().push(c);
    }
    ensure!(closer.is_none(), "a quote is not closed");
    words.extend(word);
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_split_as_compose_splits_it() {
        for (line, words) in [
            ("--pass #secret --two\n", &["--pass", "#secret", "--two"][..]),
            (r#"a\ b "c\t\"d" 'e\f' '' x""y"#, &["a b", "c\t\"d", r"e\f", "", "xy"]),
            ("`a b` $(c d) '(e; f)'", &["`a b`", "$(c d)", "(e; f)"]),
            ("a b&&c", &["a", "b"]),
            ("a 2>log", &["a"]),
            ("", &[]),
        ] {
            assert_eq!(split(line).unwrap(), words, "{line}");
        }
        for wrong in ["a (b)", "a b)", "a $(b", "a 'b", "a\\", "a $((1+2))"] {
            assert!(split(wrong).is_err(), "{wrong}");
        }
    }
}
