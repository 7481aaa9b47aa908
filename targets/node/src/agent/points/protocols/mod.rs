//! Names the requests of a client from the bytes that it sends on one connection.
//!
//! Each protocol has a [`Parser`] for single messages. The [`Decoder`] detects the protocol, joins messages that span
//! several sends, and skips their bodies. It sees only the start of a large send, and it sees bytes twice if the kernel
//! did not accept them all, so it can lose its place. Parsers therefore reject anything that is not the start of a
//! message, and the decoder tries again at the start of the next send.

mod amqp;
mod http;
mod http2;
mod kafka;
mod mongodb;
mod mysql;
mod names;
mod nats;
mod postgres;
mod redis;
mod sql;
#[cfg(test)]
mod tests;
mod tls;

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::mem::take;

/// A message is named from at most about this many bytes, so no more of a send are read.
pub(super) const PREFIX_MAX: usize = 16 << 10;

/// A length field above this is taken for a sign that the bytes are not the start of a message.
const MESSAGE_MAX: usize = 1 << 27;

/// Sends that are named by position have their own names up to this one.
const POSITION_MAX: u8 = 8;

/// A request of a client. The fields are those of [`RemoteCall`](squall_history::RemoteCall).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) protocol: &'static str,
    pub(super) name: String,
    pub(super) has_reply: bool,
    pub(super) is_read_only: bool,
    pub(super) lease_ms: Option<u64>,
    /// Whether it only sets up or checks its connection.
    pub(super) is_setup: bool,
}

/// The state of one connection.
#[derive(Default)]
pub(super) struct Decoder {
    /// `None` until the protocol is detected.
    parser: Option<Box<dyn Parser>>,
    /// The start of a message that cannot be named yet.
    pending: Vec<u8>,
    /// The number of bytes of the current message that are still to come.
    skip: usize,
    /// Whether `pending` and `skip` may stem from bytes that only looked like a message.
    is_unsure: bool,
    /// The hash of the previous send, if it began a message and left it incomplete.
    unfinished: Option<u64>,
    /// The length and the last bytes of the previous send.
    previous: (usize, [u8; 8]),
    /// The number of sends that were named by position.
    position: u8,
}

impl Decoder {
    /// Returns the most significant request that a send begins, if any. `bytes` is the start of the send, and `omitted`
    /// is the length of the rest.
    pub(super) fn feed(&mut self, bytes: &[u8], omitted: usize) -> Option<Request> {
        let is_repeated = self.unfinished.is_some_and(|previous| previous == hash(bytes));
        if bytes.is_empty() || is_repeated {
            return None;
        }
        let mut found = Found::default();
        let (mut joined, skip) = (take(&mut self.pending), take(&mut self.skip));
        let continues = !joined.is_empty() || skip > 0;
        self.is_unsure |= self.repeats_end(bytes) && !continues;
        let prefers_restart = self.is_unsure && self.parser.is_some();
        if !continues {
            self.scan(bytes, 0, omitted, &mut found);
        } else if !(prefers_restart && self.restart(bytes, omitted, &mut found)) {
            joined.extend_from_slice(bytes);
            if self.scan(&joined, skip, omitted, &mut found) == Scan::Rejected && !prefers_restart {
                self.scan(bytes, 0, omitted, &mut found);
            }
        }
        // The next send cannot both equal this one and continue its message, unless it is very short.
        let is_unfinished =
            (1..=bytes.len()).contains(&self.pending.len()) || self.skip > 0 && found.best.is_some();
        self.unfinished = (is_unfinished && bytes.len() >= 8).then(|| hash(bytes));

        let Call { mut name, effect, has_reply, .. } = found.best?;
        if name.is_empty() {
            self.position = self.position.saturating_add(1);
            let is_late = self.position > POSITION_MAX;
            name = if is_late { "send later".to_owned() } else { format!("send {}", self.position) };
        }
        Some(Request {
            protocol: found.protocol,
            name: names::finished(&name),
            has_reply,
            is_read_only: effect != Effect::Write,
            lease_ms: found.lease_ms,
            is_setup: effect == Effect::Setup,
        })
    }

    /// Parses a send as if it began a message. Returns whether the result is convincing.
    fn restart(&mut self, bytes: &[u8], omitted: usize, found: &mut Found) -> bool {
        self.scan(bytes, 0, omitted, found) == Scan::Parsed && (found.best.is_some() || !self.is_unsure)
    }

    /// Whether a send looks like the rest of the previous one after a partial write. Remembers the send.
    fn repeats_end(&mut self, bytes: &[u8]) -> bool {
        let (length, end) = &mut self.previous;
        let kept = bytes.len().min(end.len());
        let new_end = &bytes[bytes.len() - kept..];
        let is_suffix = bytes.len() < *length && end.ends_with(new_end);
        *length = bytes.len();
        end[8 - kept..].copy_from_slice(new_end);
        // Some clients send the empty line before a body separately.
        is_suffix && !bytes.trim_ascii().is_empty()
    }

    /// Parses the messages in `bytes`, starting at offset `at`.
    fn scan(&mut self, bytes: &[u8], mut at: usize, omitted: usize, found: &mut Found) -> Scan {
        let mut scan = Scan::Waiting;
        (self.pending, self.skip) = (Vec::new(), 0);
        while let Some(rest) = bytes.get(at..).filter(|rest| !rest.is_empty()) {
            let input = Input { bytes: rest, is_cut: omitted > 0 || rest.len() >= PREFIX_MAX };
            match self.parse(input, found) {
                Ok(length) => (at, scan) = (at.saturating_add(length.max(1)), Scan::Parsed),
                Err(Stop::Incomplete) if !input.is_cut => {
                    self.pending = rest.to_vec();
                    return scan;
                }
                Err(_) => {
                    self.lose_place();
                    return if scan == Scan::Parsed { scan } else { Scan::Rejected };
                }
            }
        }
        match at.checked_sub(bytes.len().saturating_add(omitted)) {
            Some(skip) => {
                self.skip = skip;
                // The kernel often accepts only a part of a large send.
                self.is_unsure = omitted > 0 || self.is_unsure && skip > 0;
            }
            None => self.lose_place(),
        }
        scan
    }

    fn lose_place(&mut self) {
        self.is_unsure = true;
        self.parser.iter_mut().for_each(|parser| parser.miss_bytes());
    }

    fn parse(&mut self, input: Input, found: &mut Found) -> Parsed {
        let parsed = match &mut self.parser {
            Some(parser) => found.parse(&mut **parser, input),
            None => self.detect(input, found),
        };
        if take(&mut found.ends_protocol) {
            self.parser = None;
        }
        parsed
    }

    /// Chooses the first protocol that accepts the input as its opening message.
    fn detect(&mut self, input: Input, found: &mut Found) -> Parsed {
        let parsers: [Box<dyn Parser>; 10] = [
            Box::new(tls::Tls::default()),
            Box::new(http2::Http2::default()),
            Box::new(http::Http::default()),
            Box::new(nats::Nats::default()),
            Box::new(redis::Redis::default()),
            Box::new(amqp::Amqp::default()),
            Box::new(postgres::Postgres::default()),
            Box::new(mysql::Mysql::default()),
            Box::new(mongodb::Mongodb),
            Box::new(kafka::Kafka::default()),
        ];
        let mut is_undecided = false;
        for mut parser in parsers {
            let parsed = found.parse(&mut *parser, input);
            if parsed.is_ok() {
                (self.parser, self.position) = (Some(parser), 0);
                return parsed;
            }
            is_undecided |= parsed == Err(Stop::Incomplete) && !input.is_cut;
        }
        // An undecided send is named too: in an unknown protocol it may be a whole request.
        let parsed = found.parse(&mut Unknown, input);
        if is_undecided {
            return Err(Stop::Incomplete);
        }
        self.parser = Some(Box::new(Unknown));
        parsed
    }
}

/// The outcome of [`Decoder::scan`].
#[derive(PartialEq)]
enum Scan {
    /// At least one message was parsed.
    Parsed,
    /// The first message needs more bytes.
    Waiting,
    /// The first message is invalid.
    Rejected,
}

/// The client's side of a protocol. A new parser accepts only messages that can open a connection.
trait Parser: Send {
    fn protocol(&self) -> &'static str;

    /// Parses the message at the start of the input and returns its whole length, which may exceed that of the input.
    /// An error leaves the parser and `found` unchanged.
    fn parse(&mut self, input: Input, found: &mut Found) -> Parsed;

    /// Notes that messages may have gone by unparsed.
    fn miss_bytes(&mut self) {}
}

type Parsed<T = usize> = Result<T, Stop>;

#[derive(Clone, Copy, PartialEq)]
enum Stop {
    Incomplete,
    Invalid,
}

fn valid(condition: bool) -> Parsed<()> {
    if condition { Ok(()) } else { Err(Stop::Invalid) }
}

/// The bytes from the start of a message to the end of the visible part of a send.
#[derive(Clone, Copy)]
struct Input<'a> {
    bytes: &'a [u8],
    /// Whether the parser must make do with these bytes.
    is_cut: bool,
}

impl<'a> Input<'a> {
    fn get(self, at: usize, length: usize) -> Parsed<&'a [u8]> {
        self.bytes.get(at..at + length).ok_or(Stop::Incomplete)
    }

    /// The big-endian integer of `width` bytes at offset `at`.
    fn big(self, at: usize, width: usize) -> Parsed {
        Ok(self.get(at, width)?.iter().fold(0, |value, &byte| value << 8 | usize::from(byte)))
    }

    /// The little-endian integer of `width` bytes at offset `at`.
    fn little(self, at: usize, width: usize) -> Parsed {
        Ok(self.get(at, width)?.iter().rfold(0, |value, &byte| value << 8 | usize::from(byte)))
    }

    /// The bytes from `start` to `end`, or as many of them as will ever be visible.
    fn body(self, start: usize, end: usize) -> Parsed<Input<'a>> {
        let visible = if self.is_cut { end.min(self.bytes.len()) } else { end };
        Ok(Input { bytes: self.bytes.get(start..visible).ok_or(Stop::Incomplete)?, is_cut: visible < end })
    }

    /// The length of `prefix`, if the input starts with it.
    fn expect(self, prefix: &[u8]) -> Parsed {
        valid(self.bytes.iter().zip(prefix).all(|(a, b)| a == b))?;
        self.get(0, prefix.len()).map(<[u8]>::len)
    }

    /// The line of text at offset `at` without its ending, and the offset of the next line.
    fn line(self, at: usize) -> Parsed<(&'a [u8], usize)> {
        let rest = self.bytes.get(at..).unwrap_or_default();
        let length = rest.iter().position(|byte| byte.is_ascii_control() && !b"\t\r".contains(byte));
        let length = length.ok_or(Stop::Incomplete)?;
        valid(rest[length] == b'\n')?;
        Ok((rest[..length].trim_ascii_end(), at + length + 1))
    }

    /// The NUL-terminated string at offset `at`. It is empty or truncated if the input is too short.
    fn string(self, at: usize) -> &'a [u8] {
        self.bytes.get(at..).and_then(|rest| rest.split(|&byte| byte == 0).next()).unwrap_or_default()
    }
}

fn words(line: &[u8]) -> Vec<&[u8]> {
    line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).collect()
}

fn number(digits: &[u8], radix: u32) -> Parsed {
    let number = str::from_utf8(digits).ok().and_then(|digits| usize::from_str_radix(digits, radix).ok());
    number.filter(|&number| number < 1 << 48).ok_or(Stop::Invalid)
}

/// Whether `word` is in a space-separated list, in any case.
fn is_among(word: impl AsRef<[u8]>, list: &str) -> bool {
    list.split(' ').any(|item| item.as_bytes().eq_ignore_ascii_case(word.as_ref()))
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}

/// The effect of a request, in order of significance.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Effect {
    /// Sets up or checks the connection.
    Setup,
    Read,
    Write,
}

/// A request as a parser reports it.
#[derive(Clone)]
struct Call {
    /// Empty if the send is to be named by its position.
    name: String,
    effect: Effect,
    has_reply: bool,
}

impl Call {
    fn new(effect: Effect, name: impl Into<String>) -> Call {
        Call { name: name.into(), effect, has_reply: true }
    }

    /// A request whose content is opaque.
    fn positional() -> Call {
        Call::new(Effect::Write, "")
    }

    /// Appends the normalized name of a key, table or topic.
    fn on(mut self, object: &[u8]) -> Call {
        self.name = format!("{} {}", self.name, names::without_ids(object));
        self
    }
}

/// The findings in one send.
#[derive(Default)]
struct Found {
    /// The first of the most significant requests.
    best: Option<Call>,
    protocol: &'static str,
    /// The protocol of the running parser.
    current: &'static str,
    lease_ms: Option<u64>,
    /// Set by a parser if the next message may be in another protocol.
    ends_protocol: bool,
}

impl Found {
    fn parse(&mut self, parser: &mut dyn Parser, input: Input) -> Parsed {
        self.current = parser.protocol();
        parser.parse(input, self)
    }

    fn add(&mut self, call: Call) {
        if self.best.as_ref().is_none_or(|best| call.effect > best.effect) {
            (self.best, self.protocol) = (Some(call), self.current);
        }
    }

    fn add_setup(&mut self, name: &str) {
        self.add(Call::new(Effect::Setup, name));
    }
}

/// Any other protocol: every send is a request.
struct Unknown;

impl Parser for Unknown {
    fn protocol(&self) -> &'static str {
        "unknown"
    }

    fn parse(&mut self, input: Input, found: &mut Found) -> Parsed {
        found.add(Call::positional());
        Ok(input.bytes.len())
    }
}
