//! HTTP/2 without TLS, and gRPC.

use std::collections::VecDeque;
use std::mem::take;

use super::{Call, Effect, Found, Input, PREFIX_MAX, Parsed, Parser, Stop, http, valid};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

const HEADERS: usize = 1;
const CONTINUATION: usize = 9;

const END_STREAM: usize = 0x01;
const END_HEADERS: usize = 0x04;
const PADDED: usize = 0x08;
const PRIORITY: usize = 0x20;

/// The largest HPACK table that is kept, in bytes.
const TABLE_MAX: usize = 64 << 10;

/// Trailers are recognized on this many streams.
const OPEN_MAX: usize = 128;

#[derive(Default)]
pub(super) struct Http2 {
    /// `None` until the preface is seen.
    hpack: Option<loona_hpack::Decoder<'static>>,
    /// The highest stream whose headers were decoded.
    last_stream: usize,
    /// The latest streams whose headers did not end them.
    open: VecDeque<usize>,
    /// A header block that awaits a CONTINUATION frame.
    block: Option<Block>,
    has_missed_bytes: bool,
}

struct Block {
    stream: usize,
    ends_stream: bool,
    bytes: Vec<u8>,
}

fn hpack() -> loona_hpack::Decoder<'static> {
    let mut hpack = loona_hpack::Decoder::new();
    hpack.set_max_allowed_table_size(TABLE_MAX);
    hpack
}

impl Http2 {
    /// Fills the HPACK table with empty entries. Indexes count from the newest entry, so later entries are then found
    /// correctly, and an unknown entry is never mistaken for another.
    fn forget_table(&mut self) {
        let empty_entries = [0x40, 0, 0].repeat(128);
        let mut hpack = hpack();
        self.hpack = hpack.decode_with_cb(&empty_entries, |_, _| {}).ok().map(|()| hpack);
    }

    fn decode(&mut self, block: &Block, is_whole: bool) -> Option<Call> {
        let is_new = block.stream > self.last_stream;
        if is_new {
            if take(&mut self.has_missed_bytes) && block.stream > self.last_stream + 2 {
                self.forget_table();
            }
            self.last_stream = block.stream;
            if !block.ends_stream {
                self.open.truncate(OPEN_MAX - 1);
                self.open.push_front(block.stream);
            }
        } else {
            // Unless these are trailers, the client is sending the block again, and it must not enter the table twice.
            self.open.remove(self.open.iter().position(|&open| block.ends_stream && open == block.stream)?);
        }
        let (mut method, mut path, mut is_grpc) = (b"request".to_vec(), Vec::new(), false);
        let decoded = self.hpack.as_mut()?.decode_with_cb(&block.bytes, |name, value| match &*name {
            b":method" if !value.is_empty() && http::is_method(&value) => method = value.into_owned(),
            b":path" => path = value.into_owned(),
            b"content-type" => is_grpc = value.starts_with(b"application/grpc"),
            _ => {}
        });
        if decoded.is_err() || !is_whole {
            self.forget_table();
        }
        let is_identifier = |byte: &u8| byte.is_ascii_alphanumeric() || b"._/".contains(byte);
        is_new.then(|| match path.strip_prefix(b"/") {
            Some(name) if is_grpc && !name.is_empty() && name.iter().all(is_identifier) => {
                let is_check = name.starts_with(b"grpc.health.") || name.starts_with(b"grpc.reflection.");
                Call::new(if is_check { Effect::Setup } else { Effect::Write }, String::from_utf8_lossy(name))
            }
            _ => http::call(&method, &path),
        })
    }
}

impl Parser for Http2 {
    fn protocol(&self) -> &'static str {
        "http2"
    }

    fn parse(&mut self, input: Input, found: &mut Found) -> Parsed {
        if self.hpack.is_none() || input.bytes.starts_with(PREFACE) {
            let length = input.expect(PREFACE)?;
            self.hpack.get_or_insert_with(hpack);
            found.add_setup("connect");
            return Ok(length);
        }
        let (length, kind, flags, stream) =
            (input.big(0, 3)?, input.big(3, 1)?, input.big(4, 1)?, input.big(5, 4)?);
        let fits_stream = match kind {
            0..=3 | CONTINUATION => stream % 2 == 1,
            4 | 6 | 7 | 16 => stream == 0,
            _ => kind == 8 && length == 4,
        };
        valid(fits_stream && flags & !0x2d == 0 && stream < self.last_stream + (1 << 20))?;
        if kind != HEADERS && kind != CONTINUATION {
            return Ok(9 + length);
        }
        let body = input.body(9, 9 + length)?;
        let block = if kind == HEADERS {
            let (start, padding) = if flags & PADDED == 0 { (0, 0) } else { (1, body.big(0, 1)?) };
            let start = start + if flags & PRIORITY == 0 { 0 } else { 5 };
            let bytes = body.bytes.get(start..length.saturating_sub(padding).min(body.bytes.len()));
            Block {
                stream,
                ends_stream: flags & END_STREAM != 0,
                bytes: bytes.ok_or(Stop::Invalid)?.to_vec(),
            }
        } else {
            let Some(block) = self.block.take_if(|block| block.stream == stream) else {
                return Ok(9 + length);
            };
            Block { bytes: [&block.bytes, body.bytes].concat(), ..block }
        };
        let has_end = flags & END_HEADERS != 0;
        if has_end || body.is_cut || block.bytes.len() > PREFIX_MAX {
            self.decode(&block, has_end && !body.is_cut).into_iter().for_each(|call| found.add(call));
        } else {
            self.block = Some(block);
        }
        Ok(9 + length)
    }

    fn miss_bytes(&mut self) {
        self.has_missed_bytes = true;
    }
}
