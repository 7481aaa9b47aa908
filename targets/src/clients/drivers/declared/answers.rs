//! Patterns for HTTP answers, and the extraction of values from their bodies.

use anyhow::{Context as _, Result, bail, ensure};
use reqwest::header::{HeaderMap, HeaderName};
use serde::Deserialize;
use serde_json::Value;

/// An HTTP answer.
pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) headers: HeaderMap,
    /// The JSON of the body. Any other body is one string, without surrounding white space.
    pub(super) body: Value,
}

impl Answer {
    pub(super) fn new(status: u16, body: &[u8]) -> Answer {
        let text = || Value::from(String::from_utf8_lossy(body).trim());
        // Keep a body that parses as a floating-point number as text, because a long numeric id would lose digits.
        let json = serde_json::from_slice::<Value>(body).ok().filter(|json| !json.is_f64());
        Answer { status, headers: HeaderMap::new(), body: json.unwrap_or_else(text) }
    }

    /// The value at a place: a JSON pointer, `status`, or the name of a header.
    pub(super) fn at(&self, place: &str) -> Option<Value> {
        match place {
            "status" => Some(self.status.into()),
            _ if is_pointer(place) => self.body.pointer(place).cloned(),
            name => Some(self.headers.get(name)?.to_str().ok()?.into()),
        }
    }

    /// The status and the start of the body, for an error message.
    pub(super) fn summary(&self) -> String {
        let body = self.body.as_str().map_or_else(|| self.body.to_string(), |text| text.replace('\n', " "));
        format!("HTTP {} {}", self.status, shortened(&body)).trim_end().to_owned()
    }
}

/// Checks a place for [`Answer::at`].
pub(super) fn check_place(place: &str) -> Result<()> {
    ensure!(
        is_pointer(place) || place.parse::<HeaderName>().is_ok(),
        "{place:?} is neither a JSON pointer such as \"/version\" nor the name of a header"
    );
    Ok(())
}

/// Truncates a text to a length that is suitable for a history.
pub(super) fn shortened(text: &str) -> String {
    const LENGTH_MAX: usize = 200;
    squall_history::text::shortened(text, LENGTH_MAX)
}

/// Conditions on an answer, all of which must hold.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Pattern {
    status: Option<u16>,
    /// JSON pointers, and the values that they must lead to.
    fields: Vec<(String, Value)>,
}

impl Pattern {
    fn parse(value: Value) -> Result<Pattern> {
        let status = |value: &Value| {
            let status = value.as_u64().filter(|status| (100..600).contains(status));
            status.map(|status| status as u16).with_context(|| {
                format!(
                    "expected a status such as 200 or a table such as {{ \"/ok\" = true }}, found {value}"
                )
            })
        };
        let Value::Object(table) = value else {
            return Ok(Pattern { status: Some(status(&value)?), fields: Vec::new() });
        };
        ensure!(!table.is_empty(), "an empty table would match every answer");
        let mut pattern = Pattern::default();
        for (key, value) in table {
            match key.as_str() {
                "status" => pattern.status = Some(status(&value)?),
                _ if is_pointer(&key) => pattern.fields.push((key, value)),
                _ => bail!("`{key}` is neither `status` nor a JSON pointer such as \"/{key}\""),
            }
        }
        Ok(pattern)
    }

    fn matches(&self, answer: &Answer) -> bool {
        self.status.is_none_or(|status| status == answer.status)
            && self.fields.iter().all(|(pointer, value)| answer.body.pointer(pointer) == Some(value))
    }
}

/// One pattern or a list of alternatives.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(try_from = "Value")]
pub(super) struct Patterns(pub(super) Vec<Pattern>);

impl TryFrom<Value> for Patterns {
    type Error = anyhow::Error;

    fn try_from(value: Value) -> Result<Patterns> {
        let values = if let Value::Array(values) = value { values } else { vec![value] };
        values.into_iter().map(Pattern::parse).collect::<Result<_>>().map(Patterns)
    }
}

impl Patterns {
    /// The specificity of the best pattern that matches: its number of JSON conditions, then whether it has a status.
    pub(super) fn best_match(&self, answer: &Answer) -> Option<(usize, bool)> {
        let matching = self.0.iter().filter(|pattern| pattern.matches(answer));
        matching.map(|pattern| (pattern.fields.len(), pattern.status.is_some())).max()
    }
}

/// Whether the text is a JSON pointer (RFC 6901). The empty pointer is the whole document.
pub(super) fn is_pointer(text: &str) -> bool {
    text.is_empty() || text.starts_with('/')
}

/// The value at a JSON pointer, in which a segment `*` selects every element of a list.
pub(super) fn select(value: &Value, pointer: &str) -> Option<Value> {
    let mut wildcards = pointer.match_indices("/*").map(|(at, _)| (&pointer[..at], &pointer[at + 2..]));
    match wildcards.find(|(_, rest)| is_pointer(rest)) {
        None => value.pointer(pointer).cloned(),
        Some((list, rest)) => {
            value.pointer(list)?.as_array()?.iter().map(|item| select(item, rest)).collect()
        }
    }
}
