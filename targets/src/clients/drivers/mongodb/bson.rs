//! BSON (bsonspec.org), to and from JSON.
//!
//! Integers are written with 64 bits. The types that JSON lacks take the forms of MongoDB's Extended JSON, of which
//! only `$binary` and `$numberInt` can be written.

use anyhow::{Context as _, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Map, Value, json};
use squall_history::text::hex;

/// The deepest nesting that is read. The server allows 200 levels.
const DEPTH_MAX: usize = 200;

/// Binary data of a subtype: 0 is generic, and 4 is a UUID.
pub(super) fn binary(subtype: u8, bytes: &[u8]) -> Value {
    json!({ "$binary": { "base64": BASE64.encode(bytes), "subType": format!("{subtype:02x}") } })
}

/// The subtype and the bytes of a value, if it is binary data.
pub(super) fn as_binary(value: &Value) -> Option<(u8, Vec<u8>)> {
    let binary = value.get("$binary")?;
    let subtype = u8::from_str_radix(binary["subType"].as_str()?, 16).ok()?;
    Some((subtype, BASE64.decode(binary["base64"].as_str()?).ok()?))
}

/// A document with these fields, in this order.
pub(super) fn encode<'a>(fields: impl IntoIterator<Item = (impl AsRef<str>, &'a Value)>) -> Vec<u8> {
    let mut document = vec![0; 4];
    for (name, value) in fields {
        let (kind, bytes) = element(value);
        document.extend([&[kind], name.as_ref().as_bytes(), &[0], &bytes].concat());
    }
    document.push(0);
    let length = document.len() as u32;
    document[..4].copy_from_slice(&length.to_le_bytes());
    document
}

/// The type and the bytes of a value.
fn element(value: &Value) -> (u8, Vec<u8>) {
    let length = |length: usize| (length as u32).to_le_bytes();
    match value {
        Value::Null => (0x0a, Vec::new()),
        Value::Bool(is_true) => (0x08, vec![u8::from(*is_true)]),
        Value::Number(number) => match number.as_i64() {
            Some(integer) => (0x12, integer.to_le_bytes().into()),
            None => (0x01, number.as_f64().unwrap_or_default().to_le_bytes().into()),
        },
        Value::String(text) => (0x02, [&length(text.len() + 1), text.as_bytes(), &[0]].concat()),
        Value::Array(items) => {
            (0x04, encode(items.iter().enumerate().map(|(at, item)| (at.to_string(), item))))
        }
        Value::Object(fields) => {
            match (as_binary(value), value["$numberInt"].as_str().map(str::parse::<i32>)) {
                (Some((subtype, bytes)), _) => {
                    (0x05, [&length(bytes.len())[..], &[subtype], &bytes].concat())
                }
                (_, Some(Ok(integer))) => (0x10, integer.to_le_bytes().into()),
                _ => (0x03, encode(fields)),
            }
        }
    }
}

/// The document at the start of these bytes.
pub(super) fn decode(bytes: &[u8]) -> Result<Value> {
    Reader(bytes).value(0x03, 0)
}

/// The bytes that have not been read yet.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8]> {
        self.0.split_off(..count).context("truncated BSON")
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        Ok(self.take(N)?.try_into()?)
    }

    fn length(&mut self) -> Result<usize> {
        Ok(u32::from_le_bytes(self.array()?) as usize)
    }

    /// Reads a NUL-terminated string.
    fn name(&mut self) -> Result<String> {
        let length = self.0.iter().position(|&byte| byte == 0).context("truncated BSON")?;
        Ok(String::from_utf8_lossy(&self.take(length + 1)?[..length]).into_owned())
    }

    fn fields(&mut self, depth: usize) -> Result<Vec<(String, Value)>> {
        ensure!(depth < DEPTH_MAX, "BSON is nested too deeply");
        let length = self.length()?.saturating_sub(4);
        let (mut body, mut fields) = (Reader(self.take(length)?), Vec::new());
        while let [kind @ 1..=u8::MAX] = body.array()? {
            fields.push((body.name()?, body.value(kind, depth + 1)?));
        }
        Ok(fields)
    }

    fn value(&mut self, kind: u8, depth: usize) -> Result<Value> {
        Ok(match kind {
            0x01 => f64::from_le_bytes(self.array()?).into(),
            0x02 => {
                let length = self.length()?;
                String::from_utf8_lossy(self.take(length)?.strip_suffix(&[0]).context("truncated BSON")?)
                    .into()
            }
            0x03 => Map::from_iter(self.fields(depth)?).into(),
            0x04 => self.fields(depth)?.into_iter().map(|(_, item)| item).collect(),
            0x05 => {
                let (length, [subtype]) = (self.length()?, self.array()?);
                binary(subtype, self.take(length)?)
            }
            0x07 => json!({ "$oid": hex(self.take(12)?) }),
            0x08 => (self.array()? != [0]).into(),
            0x09 => json!({ "$date": { "$numberLong": i64::from_le_bytes(self.array()?).to_string() } }),
            0x0a => Value::Null,
            0x10 => i32::from_le_bytes(self.array()?).into(),
            0x11 => {
                let (increment, seconds) = (self.length()?, self.length()?);
                json!({ "$timestamp": { "t": seconds, "i": increment } })
            }
            0x12 => i64::from_le_bytes(self.array()?).into(),
            0x7f => json!({ "$maxKey": 1 }),
            0xff => json!({ "$minKey": 1 }),
            _ => bail!("unsupported BSON type {kind:#04x}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(document: &Value) -> Vec<u8> {
        encode(document.as_object().unwrap())
    }

    /// The two examples of the specification.
    #[test]
    fn documents_have_the_bytes_of_the_specification() {
        assert_eq!(encoded(&json!({ "hello": "world" })), b"\x16\0\0\0\x02hello\0\x06\0\0\0world\0\0");
        let bytes = b"\x31\0\0\0\x04BSON\0\x26\0\0\0\x020\0\x08\0\0\0awesome\0\x011\0\x33\x33\x33\x33\x33\x33\x14\x40\
                      \x102\0\xc2\x07\0\0\0\0";
        assert_eq!(decode(bytes).unwrap(), json!({ "BSON": ["awesome", 5.05, 1986] }));
    }

    #[test]
    fn a_document_is_read_back_and_a_damaged_one_is_an_error() {
        let list = Vec::from_iter(-1..11);
        let document =
            json!({ "a": list, "b": { "c": null, "d": true, "e": 0.5 }, "f": binary(4, &[7; 16]) });
        let bytes = encoded(&document);
        assert_eq!(decode(&bytes).unwrap(), document);
        assert!((0..bytes.len()).all(|length| decode(&bytes[..length]).is_err()));
        let deep = (0..DEPTH_MAX).fold(json!({}), |inner, _| json!({ "a": inner }));
        assert!(decode(&encoded(&deep)).unwrap_err().to_string().contains("too deeply"));
    }
}
