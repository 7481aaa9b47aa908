//! Escapes the value of a placeholder for the place at which it is inserted.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

/// The bytes that are encoded in the value of a parameter: all but the unreserved characters of RFC 3986.
const IN_VALUE: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// The bytes that are encoded in whole parameters.
const IN_QUERY: &AsciiSet = &IN_VALUE.remove(b'=').remove(b'&');
/// The bytes that are encoded before the query.
const IN_PATH: &AsciiSet = &IN_VALUE.remove(b'/').remove(b':').remove(b'@').remove(b',').remove(b'=');

/// The language of a text with placeholders.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::clients::drivers) enum Syntax {
    Plain,
    /// A path with an optional query.
    Url,
    Form,
    Json,
    Postgres,
    MySql,
}

impl Syntax {
    /// The value as it must be written after the text `before`. Outside of quotes, a value in JSON or SQL is a piece of
    /// syntax, such as a number or the name of a table, and stays as it is.
    pub(super) fn escaped(self, before: &str, value: &str) -> String {
        match self {
            Syntax::Plain => value.to_owned(),
            Syntax::Url => match (before.split_once('?'), value.strip_prefix('?')) {
                (Some((_, query)), _) => Syntax::Form.escaped(query, value),
                (None, Some(query)) => format!("?{}", Syntax::Form.escaped("", query)),
                (None, None) => utf8_percent_encode(value, IN_PATH).to_string(),
            },
            Syntax::Form => {
                let is_value = before.rsplit('&').next().is_some_and(|parameter| parameter.contains('='));
                utf8_percent_encode(value, if is_value { IN_VALUE } else { IN_QUERY }).to_string()
            }
            Syntax::Json if is_in_json_string(before) => {
                let quoted = Value::from(value).to_string();
                quoted[1..quoted.len() - 1].to_owned()
            }
            Syntax::Json => value.to_owned(),
            Syntax::Postgres | Syntax::MySql => match self.open_quote(before) {
                None => value.to_owned(),
                Some((quote, has_escapes)) => {
                    let value = if has_escapes { value.replace('\\', "\\\\") } else { value.to_owned() };
                    value.replace(quote, &format!("{quote}{quote}"))
                }
            },
        }
    }

    /// The quote that is open at the end of some SQL, and whether backslashes are escapes inside it.
    fn open_quote(self, sql: &str) -> Option<(char, bool)> {
        let is_mysql = self == Syntax::MySql;
        let mut rest = sql;
        loop {
            rest = self.skip_comments(rest);
            let is_extended = !is_mysql && (rest.starts_with("E'") || rest.starts_with("e'"));
            let mut chars = rest[usize::from(is_extended)..].chars();
            match chars.next()? {
                quote @ ('\'' | '"' | '`') if is_mysql || quote != '`' => {
                    let has_escapes = is_extended || is_mysql && quote != '`';
                    loop {
                        match chars.next() {
                            None => return Some((quote, has_escapes)),
                            Some('\\') if has_escapes => drop(chars.next()),
                            Some(c) if c != quote => {}
                            Some(_) if chars.as_str().starts_with(quote) => drop(chars.next()),
                            Some(_) => break,
                        }
                    }
                    rest = chars.as_str();
                }
                // A whole word is skipped, so that `date'…'` is not read as `e'…'`.
                c if c.is_alphanumeric() => rest = rest.trim_start_matches(char::is_alphanumeric),
                _ => rest = chars.as_str(),
            }
        }
    }

    /// Some SQL without the white space and the comments at its start.
    pub(in crate::clients::drivers) fn skip_comments(self, mut sql: &str) -> &str {
        loop {
            sql = sql.trim_start();
            let end = match sql {
                _ if sql.starts_with("/*") => "*/",
                _ if sql.starts_with("--") || self == Syntax::MySql && sql.starts_with('#') => "\n",
                _ => return sql,
            };
            sql = sql.split_once(end).map_or("", |(_, rest)| rest);
        }
    }
}

fn is_in_json_string(json: &str) -> bool {
    let mut bytes = json.bytes();
    let mut is_inside = false;
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => drop(bytes.next()),
            b'"' => is_inside = !is_inside,
            _ => {}
        }
    }
    is_inside
}

#[cfg(test)]
mod tests {
    use super::Syntax::*;

    #[test]
    fn a_value_is_escaped_for_its_place() {
        for (syntax, before, value, escaped) in [
            (Url, "/", "a/b#c?é %", "a/b%23c%3F%C3%A9%20%25"),
            (Url, "/a?b=", "c&d=/+", "c%26d%3D%2F%2B"),
            (Url, "/a?b=1&", "c=1&d=#", "c=1&d=%23"),
            (Url, "/a", "?b=1&c", "?b=1&c"),
            (Json, r#"{"a\"": "b"#, "\"\\\n", r#"\"\\\n"#),
            (Json, r#"{"a\\": "#, r#"["b"]"#, r#"["b"]"#),
            (Postgres, r"SELECT '\', date'", r"'\", r"''\"),
            (Postgres, r"SELECT E'\'''", r"'\", r"''\\"),
            (Postgres, "-- it's\nSELECT /* ' */ 'a' ", "|| 'b'", "|| 'b'"),
            (Postgres, "SELECT 1 # 2 AS \"", "\"'", "\"\"'"),
            (MySql, "# it's\nSELECT 'a\\'", r"'\", r"''\\"),
            (MySql, "SELECT `", r"`\", r"``\"),
        ] {
            assert_eq!(syntax.escaped(before, value), escaped, "{before}");
        }
    }
}
