//! Names the requests of any version of HTTP, and the operations of GraphQL and JSON-RPC in their bodies.

use serde_json::Value;
use squall_history::call_acts::{CallError, STATUS};

use crate::call::{Call, Effect};
use crate::content;
use crate::input::{contains, is_among};

pub(super) fn call(method: &[u8], target: &[u8]) -> Call {
    let effect = if is_among(method, "GET HEAD OPTIONS") { Effect::Read } else { Effect::Write };
    let target = target.split(|byte| b"?#;".contains(byte)).next().unwrap_or_default();
    let path = match target {
        [b'/', ..] => target,
        // A request to a proxy has a scheme and an authority, which may include a password.
        _ => {
            let start = memchr::memchr_iter(b'/', target).nth(2);
            start.map_or(&[][..], |start| &target[start..])
        }
    };
    let errors = vec![CallError::Status(STATUS), CallError::Status(429)];
    Call { errors, ..Call::new(effect, String::from_utf8_lossy(method)).on_key(path) }
}

pub(super) fn is_method(word: &[u8]) -> bool {
    (1..=16).contains(&word.len()) && word.iter().all(u8::is_ascii_uppercase)
}

/// Whether the body of a request may name an operation. Simple clients send JSON under any type.
pub(super) fn may_be_in_body(method: &[u8], content_type: &[u8]) -> bool {
    let types = [&b"json"[..], b"graphql", b"urlencoded", b"text/plain"];
    method == b"POST" && (content_type.is_empty() || types.iter().any(|part| contains(content_type, part)))
}

/// Adds the operation that the body names, if any.
pub(super) fn with_body(call: Call, body: &[u8]) -> Call {
    let has_key =
        contains(body, b"\"query\"") || contains(body, b"\"method\"") || contains(body, b"\"operationName\"");
    let json = has_key.then(|| serde_json::from_slice::<Value>(body).ok()).flatten().unwrap_or_default();
    // A batch is named after its first request.
    let request = json.get(0).unwrap_or(&json);
    let (text, has) =
        (|key| request[key].as_str().filter(|text| !text.is_empty()), |key| request.get(key).is_some());
    let operation = match (text("query").and_then(graphql), text("operationName")) {
        (Some((first, effect)), Some(name)) => Some((name, if first == name { effect } else { call.effect })),
        (Some(operation), None) => Some(operation),
        (None, Some(name)) if has("extensions") => Some((name, call.effect)),
        _ if has("jsonrpc") || has("params") && has("id") => text("method").map(|name| (name, call.effect)),
        _ => None,
    };
    let Some((name, effect)) = operation else { return call };
    let effect = if json.is_array() { call.effect } else { effect };
    Call {
        aliases: vec![call.name.clone()],
        name: format!("{} {name}", call.name),
        effect,
        has_key: false,
        ..call
    }
}

/// The name of a document's first operation, or else of that operation's first field.
fn graphql(document: &str) -> Option<(&str, Effect)> {
    fn word(text: &str) -> (&str, &str) {
        let text = text.trim_start();
        text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len()))
    }
    let mut rest = document.trim_start();
    while rest.starts_with('#') || word(rest).0 == "fragment" {
        let mut depth = 0;
        let closes = |c| {
            depth += i32::from(c == '{') - i32::from(c == '}');
            if rest.starts_with('#') { c == '\n' } else { c == '}' && depth == 0 }
        };
        rest = rest.split_once(closes)?.1.trim_start();
    }
    let (effect, rest) = match word(rest) {
        ("mutation", rest) => (Effect::Write, rest),
        ("query" | "subscription", rest) => (Effect::Read, rest),
        ("", rest) if rest.starts_with('{') => (Effect::Read, rest),
        _ => return None,
    };
    let name = [word(rest).0, word(rest.split_once('{')?.1).0].into_iter().find(|name| !name.is_empty())?;
    Some((name, effect))
}

/// The content of a request's head: its target, and its idempotency key if it has one.
pub(super) fn opening(target: &[u8], key: &[u8]) -> String {
    content::joined([target, key].map(content::text), " Idempotency-Key: ")
}
