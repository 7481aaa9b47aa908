//! Parses the JSON records of the Antithesis SDKs.

use std::time::Duration;

use serde_json::Value;
use squall_history::{Evaluation, Rule, RuleKind, Truth};

/// The key of an assertion.
const ASSERT: &str = "antithesis_assert";
const SETUP: &str = "antithesis_setup";

/// The key that our own program writes.
const STOP_FAULTS: &str = "squall_stop_faults";

/// The longest time for which one request stops the faults.
const QUIET_MAX_S: f64 = 86_400.0;

#[derive(Debug, PartialEq)]
pub(super) enum Record {
    Assertion(Evaluation),
    SetUp,
    StopFaults(Duration),
    /// An assertion that cannot be read, and may have been false.
    Malformed,
}

/// The records in a line. Guidance, the user's events and other text are left out.
pub(super) fn parse(line: &[u8]) -> Vec<Record> {
    let line = String::from_utf8_lossy(line);
    if ![ASSERT, SETUP, STOP_FAULTS].iter().any(|key| line.contains(&format!("\"{key}\""))) {
        return Vec::new();
    }
    let values =
        |text: &str| serde_json::Deserializer::from_str(text).into_iter().collect::<Result<Vec<Value>, _>>();
    match values(&line).or_else(|_| values(&as_strict_json(&line))) {
        Ok(values) => values.into_iter().filter_map(record).collect(),
        Err(_) if line.contains(ASSERT) => vec![Record::Malformed],
        // The first line of a signal that was printed on several lines.
        Err(_) if line.contains(SETUP) => vec![Record::SetUp],
        Err(_) => Vec::new(),
    }
}

/// Replaces what Python and C++ write but serde refuses: numbers that are not finite, and lone surrogates.
fn as_strict_json(line: &str) -> String {
    let mut strict = String::new();
    let (mut rest, mut is_text) = (line, false);
    while let Some(next) = rest.chars().next() {
        let word = ["-Infinity", "Infinity", "NaN", "-inf", "inf", "-nan", "nan"]
            .into_iter()
            .find(|word| !is_text && rest.starts_with(word));
        let length = match next {
            '\\' => 1 + rest[1..].chars().next().map_or(0, char::len_utf8),
            _ => word.map_or(next.len_utf8(), str::len),
        };
        is_text ^= next == '"';
        match word {
            Some(word) => strict += &format!("\"{word}\""),
            None if rest.starts_with("\\ud") => strict += "\\\\u",
            None => strict += &rest[..length],
        }
        rest = &rest[length..];
    }
    strict
}

fn record(mut value: Value) -> Option<Record> {
    if let Some(fields) = value.get_mut(ASSERT) {
        return Some(assertion(fields).map_or(Record::Malformed, Record::Assertion));
    } else if let Some(setup) = value.get(SETUP) {
        return setup["status"].as_str().is_none_or(|status| status == "complete").then_some(Record::SetUp);
    }
    let seconds: f64 = value[STOP_FAULTS].as_str()?.parse().ok()?;
    Duration::try_from_secs_f64(seconds.min(QUIET_MAX_S)).ok().map(Record::StopFaults)
}

/// Lines that scripts write leave fields out, so each field has a fallback.
fn assertion(fields: &mut Value) -> Option<Evaluation> {
    let text = |key: &str| fields[key].as_str().filter(|text| !text.is_empty());
    let flag = |key: &str| fields[key].as_bool().or_else(|| text(key)?.to_lowercase().parse().ok());
    let shown = text("display_type").unwrap_or_default().to_lowercase();
    let must_hit = flag("must_hit").unwrap_or(!shown.ends_with("unreachable"));
    let condition = || flag("condition").map(|is_true| if is_true { Truth::True } else { Truth::False });
    let (kind, result) = match &*text("assert_type").map_or(shown.clone(), str::to_lowercase) {
        "reachability" | "reachable" if must_hit => (RuleKind::Sometimes, Some(Truth::True)),
        "reachability" | "unreachable" => (RuleKind::Never, Some(Truth::False)),
        "sometimes" => (RuleKind::Sometimes, condition()),
        "always" | "alwaysorunreachable" => (RuleKind::Always, condition()),
        _ => return None,
    };
    let result = if flag("hit") == Some(false) { Truth::Declared } else { result? };
    let mut rule = Rule::new(text("message").or(text("id"))?, kind);
    rule.optional = kind == RuleKind::Always && !must_hit;
    let location = &fields["location"];
    rule.source = location["file"].as_str().filter(|file| !file.is_empty()).map(|file| {
        let line = location["begin_line"].as_u64().filter(|&line| line > 0);
        line.map_or(file.to_owned(), |line| format!("{file}:{line}"))
    });
    let mut evaluation = Evaluation::new(rule, result);
    evaluation.details = fields.get_mut("details").map(Value::take).unwrap_or_default();
    Some(evaluation)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(fields: &str) -> Vec<Record> {
        parse(format!(r#"{{"antithesis_assert": {{"id": "a", {fields}}}}}"#).as_bytes())
    }

    fn evaluation(fields: &str) -> Evaluation {
        match parsed(fields).pop() {
            Some(Record::Assertion(evaluation)) => evaluation,
            other => panic!("{fields}: {other:?}"),
        }
    }

    #[test]
    fn each_kind_of_assertion_becomes_a_rule() {
        use RuleKind::{Always, Never, Sometimes};
        for (fields, expected) in [
            (r#""assert_type": "always", "condition": false"#, (Always, false, Truth::False)),
            (r#""assert_type": "always", "must_hit": false, "condition": true"#, (Always, true, Truth::True)),
            (
                r#""assert_type": "always", "hit": false, "condition": false"#,
                (Always, false, Truth::Declared),
            ),
            (r#""assert_type": "sometimes", "condition": false"#, (Sometimes, false, Truth::False)),
            (r#""assert_type": "reachability", "must_hit": true"#, (Sometimes, false, Truth::True)),
            (r#""assert_type": "reachability", "must_hit": false"#, (Never, false, Truth::False)),
            (r#""display_type": "Unreachable", "hit": false"#, (Never, false, Truth::Declared)),
            (r#""display_type": "AlwaysOrUnreachable", "condition": "false""#, (Always, true, Truth::False)),
        ] {
            let Evaluation { rule, result, .. } = evaluation(fields);
            assert_eq!((rule.kind, rule.optional, result), expected, "{fields}");
        }
    }

    #[test]
    fn the_json_of_python_is_accepted() {
        let details = r#""details": {"NaN \" x": [NaN, -Infinity], "name": "\udc80"}"#;
        let location = r#""location": {"file": "a.py", "begin_line": 7}"#;
        let found =
            evaluation(&format!(r#""assert_type": "always", "condition": false, {details}, {location}"#));
        assert_eq!(found.details, serde_json::json!({"NaN \" x": ["NaN", "-Infinity"], "name": "\\udc80"}));
        assert_eq!(found.rule.source.as_deref(), Some("a.py:7"));
    }

    #[test]
    fn the_floats_of_cpp_streams_are_accepted() {
        let found =
            evaluation(r#""assert_type": "always", "condition": false, "details": [nan, -nan, inf, null]"#);
        assert_eq!(found.details, serde_json::json!(["nan", "-nan", "inf", null]));
    }

    #[test]
    fn only_an_unreadable_assertion_is_an_error() {
        assert_eq!(parsed(r#""assert_type": "always""#), [Record::Malformed]);
        assert_eq!(parsed(r#""assert_type": "#), [Record::Malformed]);
        assert_eq!(parse(br#"{"antithesis_assert": 1}"#), [Record::Malformed]);
        assert_eq!(parse(b"\xff nonsense"), []);
        assert_eq!(parse(br#"{"event": "antithesis_assert"}"#), []);
        let two = parse(br#"{"antithesis_setup": {"status": "complete"}}{"squall_stop_faults":"1.5"}"#);
        assert_eq!(two, [Record::SetUp, Record::StopFaults(Duration::from_millis(1500))]);
    }
}
