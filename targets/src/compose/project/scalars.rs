//! Types the unquoted scalars of a compose file as Go's YAML library does.

use serde_json::Value;

/// The value of an unquoted scalar, or `None` if it is a string. A float or a date becomes the text that Compose passes
/// to a container, so `3.10` is `3.1`.
pub(super) fn typed(text: &str) -> Option<Value> {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Some(Value::Null),
        "true" | "True" | "TRUE" => Some(true.into()),
        "false" | "False" | "FALSE" => Some(false.into()),
        _ if !text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)) => None,
        _ => {
            let digits = text.replace('_', "");
            integer(&digits).or_else(|| float(&digits).or_else(|| date(text)).map(Value::from))
        }
    }
}

fn integer(text: &str) -> Option<Value> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text).to_lowercase();
    let prefixes = [("0x", 16), ("0o", 8), ("0b", 2), ("0", 8), ("", 10)];
    let (digits, radix) = prefixes.into_iter().find_map(|(prefix, radix)| {
        Some((digits.strip_prefix(prefix).filter(|it| !it.is_empty())?, radix))
    })?;
    let number = u64::from_str_radix(digits, radix).ok().filter(|_| !digits.starts_with('+'))?;
    Some(if text.starts_with('-') { 0_i64.checked_sub_unsigned(number)?.into() } else { number.into() })
}

/// Formats a float as Go's `%v` does.
fn float(text: &str) -> Option<String> {
    let number = text.parse::<f64>().ok().filter(|number| number.is_finite())?;
    let scientific = format!("{number:e}");
    let (digits, exponent) = scientific.split_once('e')?;
    Some(match exponent.parse::<i32>().ok()? {
        -4..6 => number.to_string(),
        exponent => format!("{digits}e{exponent:+03}"),
    })
}

/// Formats a date, or a time in UTC, as Go's `%v` does.
fn date(text: &str) -> Option<String> {
    let time = if text.len() == 10 { format!("{text}T00:00:00Z") } else { text.to_owned() };
    humantime::parse_rfc3339(&time).ok()?;
    Some(format!("{} +0000 UTC", time.strip_suffix('Z')?.replace('T', " ")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn numbers_and_dates_have_the_values_that_compose_gives_them() {
        for (text, value) in [
            ("0755", json!(493)),
            ("0", json!(0)),
            ("-1_000", json!(-1000)),
            ("0x1F", json!(31)),
            ("089", json!("89")),
            ("3.10", json!("3.1")),
            ("1.0", json!("1")),
            ("0.00001", json!("1e-05")),
            ("123456789.5", json!("1.234567895e+08")),
            ("2020-01-01", json!("2020-01-01 00:00:00 +0000 UTC")),
            ("Null", Value::Null),
        ] {
            assert_eq!(typed(text), Some(value), "{text}");
        }
        for text in ["yes", "12:30", "1.2.3", "-inf", "-", "10s", "2020-13-01"] {
            assert_eq!(typed(text), None, "{text}");
        }
    }
}
