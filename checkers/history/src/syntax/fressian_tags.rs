//! Converts the structs that Fressian, Clojure and Jepsen write into the same JSON that the equivalent EDN gives.

use serde_json::{Map, Number, Value};

use super::date;
use super::edn::printed;

/// The fixed fields of a `jepsen.history.Op` struct, in order. A map of any other fields follows them.
const OP: [&str; 6] = ["index", "time", "type", "process", "f", "value"];

/// Builds the value of a tagged struct. `None` if the tag is unknown or has unexpected components.
pub(crate) fn value(tag: &str, mut parts: Vec<Value>) -> Option<Value> {
    if tag == "jepsen.history.Op" {
        let more = parts.pop()?;
        let mut op = if more.is_null() { Map::new() } else { object_of(more)? };
        op.extend(OP.into_iter().map(str::to_owned).zip(parts));
        return (op.len() >= OP.len()).then_some(Value::Object(op));
    }
    let mut parts = parts.into_iter();
    let parts = (parts.next()?, parts.next());
    Some(match (tag, parts) {
        ("map", (Value::Array(entries), None)) => Value::Object(map(entries)?),
        // An empty set is written with null instead of a list of elements.
        ("set" | "persistent-hash-set" | "persistent-sorted-set", (Value::Null, None)) => {
            Value::Array(Vec::new())
        }
        (
            "set"
            | "persistent-hash-set"
            | "persistent-sorted-set"
            | "vec"
            | "multiset"
            | "atom"
            | "throwable"
            | "date-time"
            | "instant"
            | "regex"
            | "uri"
            | "byte",
            (value, None),
        ) => value,
        ("record", (_, Some(fields))) => fields,
        ("map-entry", (key, Some(value))) => Value::Array(vec![key, value]),
        ("key" | "sym", (Value::Null, Some(name @ Value::String(_)))) => name,
        ("key" | "sym", (Value::String(space), Some(Value::String(name)))) => {
            format!("{space}/{name}").into()
        }
        ("char", (code, None)) => char::from_u32(code.as_u64()?.try_into().ok()?)?.to_string().into(),
        ("ratio", (over, Some(under))) => format!("{}/{}", printed(over), printed(under)).into(),
        ("uuid", (Value::String(hex), None)) if hex.len() == 32 => {
            [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-").into()
        }
        ("bigint", (Value::String(hex), None)) => integer(&hex)?,
        ("bigdec", (Value::String(hex), Some(scale))) => {
            let text = format!("{}e{}", printed(integer(&hex)?), -i128::from(scale.as_i64()?));
            text.parse().ok().and_then(Number::from_f64).map_or(text.into(), Value::Number)
        }
        ("inst", (milliseconds, None)) => date::printed(milliseconds.as_i64()?).into(),
        ("block-ref", (number, None)) => Value::Object(Map::from_iter([(BLOCK.to_owned(), number)])),
        _ => return None,
    })
}

/// The object key under which a block reference stores the block's number.
const BLOCK: &str = "block-ref";

/// The number of the block that a value refers to.
pub(crate) fn block(value: &Value) -> Option<u32> {
    value.get(BLOCK)?.as_u64()?.try_into().ok()
}

fn object_of(value: Value) -> Option<Map<String, Value>> {
    match value {
        Value::Object(map) => Some(map),
        _ => None,
    }
}

/// Builds a map from alternating keys and values.
fn map(entries: Vec<Value>) -> Option<Map<String, Value>> {
    let (mut map, mut entries) = (Map::new(), entries.into_iter());
    while let Some(key) = entries.next() {
        map.insert(printed(key), entries.next()?);
    }
    Some(map)
}

/// Decodes a two's-complement integer of any length. Beyond 64 bits the result is a decimal string, and beyond 128 bits
/// a hexadecimal string.
fn integer(hex: &str) -> Option<Value> {
    if hex.len() > 32 {
        return Some(format!("0x{hex}").into());
    }
    let unused = 128 - 4 * u32::try_from(hex.len()).ok()?;
    let n = (u128::from_str_radix(hex, 16).ok()? << unused) as i128 >> unused;
    let small = i64::try_from(n).map(Value::from).or_else(|_| u64::try_from(n).map(Value::from));
    Some(small.unwrap_or_else(|_| n.to_string().into()))
}
