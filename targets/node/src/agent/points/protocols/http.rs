//! HTTP/1, parsed line by line so that a request is named as soon as its first line is complete.

use super::{Call, Effect, Found, Input, Parsed, Parser, Stop, is_among, number, valid, words};

#[derive(Default)]
pub(super) struct Http {
    part: Part,
    body_length: usize,
    is_chunked: bool,
    /// Whether the request asks for another protocol. The server may refuse.
    is_upgrade: bool,
}

/// The part of a request that comes next.
#[derive(Clone, Copy, Default, PartialEq)]
enum Part {
    #[default]
    RequestLine,
    Header,
    Chunk,
    Trailer,
}

/// Names a request of any version of HTTP.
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
    Call::new(effect, String::from_utf8_lossy(method)).on(path)
}

pub(super) fn is_method(word: &[u8]) -> bool {
    word.len() <= 16 && word.iter().all(u8::is_ascii_uppercase)
}

impl Parser for Http {
    fn protocol(&self) -> &'static str {
        "http"
    }

    fn parse(&mut self, input: Input, found: &mut Found) -> Parsed {
        if self.part == Part::RequestLine {
            valid(input.bytes.split(|&byte| byte == b' ').next().is_some_and(is_method))?;
        }
        let (line, end) = input.line(0)?;
        // A request line is accepted in any state, because the end of the previous request may have been missed.
        if let [method, target, b"HTTP/1.1" | b"HTTP/1.0"] = words(line)[..]
            && is_method(method)
        {
            let is_upgrade = method == b"CONNECT";
            *self = Http { part: Part::Header, is_upgrade, ..Http::default() };
            found.add(if is_upgrade { Call::new(Effect::Setup, "connect") } else { call(method, target) });
            return Ok(end);
        }
        match self.part {
            Part::RequestLine => return Err(Stop::Invalid),
            Part::Chunk => {
                let size = number(line.split(|&byte| byte == b';').next().unwrap_or_default(), 16)?;
                if size > 0 {
                    return Ok(end + size + 2);
                }
                self.part = Part::Trailer;
            }
            Part::Header if line.is_empty() && self.is_chunked => self.part = Part::Chunk,
            Part::Header | Part::Trailer if line.is_empty() => {
                self.part = Part::RequestLine;
                found.ends_protocol = self.is_upgrade;
                return Ok(end + if self.is_chunked { 0 } else { self.body_length });
            }
            Part::Header | Part::Trailer => {
                let (name, value) = line.split_at(memchr::memchr(b':', line).ok_or(Stop::Invalid)?);
                match &name.to_ascii_lowercase()[..] {
                    b"content-length" => self.body_length = number(value[1..].trim_ascii(), 10)?,
                    b"transfer-encoding" => self.is_chunked = true,
                    b"upgrade" => self.is_upgrade = true,
                    _ => {}
                }
            }
        }
        Ok(end)
    }
}
