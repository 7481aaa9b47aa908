//! HTTP/2 and gRPC.
//!
//! An error takes one stream out of the connection. A dropped header block would put the two sides' compression tables
//! out of step, so from then on all blocks are forwarded without compression.

use std::mem::take;

use loona_hpack::Decoder;
use loona_hpack::encoder::encode_integer;
use squall_history::call_acts::CallError;

use super::Parser;
use super::operation;
use crate::call::{Call, Effect};
use crate::content;
use crate::flow::{Flow, Id, Side, Sides};
use crate::input::{Input, Parsed, Stop, code, contains, valid};
use crate::ledger::{Event, Ledger, Recent};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEAD: usize = 9;
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const PUSH_PROMISE: u8 = 5;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 0x01;
const END_HEADERS: u8 = 0x04;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
const NO_ERROR: [u8; 4] = [0; 4];
const CANCEL: [u8; 4] = [0, 0, 0, 8];
/// Every peer accepts frames of this length.
const FRAME_MAX: usize = 1 << 14;
/// The largest HPACK table that is kept, and the largest list of headers, in bytes.
const TABLE_MAX: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Http2 {
    has_preface: bool,
    /// `None` until the first headers.
    tables: Sides<Option<Decoder<'static>>>,
    /// The call of the preface, until the server's next frame.
    opening: Option<Id>,
    /// Whether each side has sent its settings, and our own frames that must wait for them.
    has_settings: Sides<bool>,
    waiting: Sides<Vec<u8>>,
    last_stream: u32,
    streams: Recent<u32, Stream>,
    /// The streams whose frames are dropped.
    failed: Recent<u32, ()>,
    is_uncompressed: bool,
    /// The stream of the latest response, until its body ends.
    body: Option<u32>,
}

struct Stream {
    id: Id,
    is_grpc: bool,
    /// A request that is named once its body begins.
    unnamed: Option<Call>,
    is_request_complete: bool,
}

impl Stream {
    fn quote(&self, head: Head, input: Input, found: &mut Ledger) {
        if head.kind == DATA {
            let read = if self.is_grpc { content::grpc } else { content::text };
            found.concerns(self.id);
            found.quote(|| read(input.visible(HEAD, HEAD + head.length)));
        }
    }
}

#[derive(Clone, Copy)]
struct Head {
    length: usize,
    kind: u8,
    flags: u8,
    stream: u32,
}

impl Head {
    fn at(input: Input, at: usize) -> Parsed<Head> {
        let (bytes, stream) = (input.get(at, HEAD)?, input.big(at + 5, 4)? as u32 & u32::MAX >> 1);
        Ok(Head { length: input.big(at, 3)?, kind: bytes[3], flags: bytes[4], stream })
    }

    /// The content of a DATA or HEADERS frame at the start of the input.
    fn content(self, input: Input<'_>) -> Parsed<&[u8]> {
        let payload = input.body(HEAD, HEAD + self.length)?.bytes;
        let padding = payload.first().filter(|_| self.flags & PADDED != 0).map(|&length| usize::from(length));
        let start = usize::from(padding.is_some()) + if self.flags & PRIORITY == 0 { 0 } else { 5 };
        payload.get(start..payload.len().saturating_sub(padding.unwrap_or(0))).ok_or(Stop::Invalid)
    }

    /// The frame that gives the sender of this dropped frame its share of the connection's window back.
    fn refund(self) -> Vec<u8> {
        if self.kind != DATA || self.length == 0 {
            return Vec::new();
        }
        frame(WINDOW_UPDATE, 0, 0, &(self.length as u32).to_be_bytes())
    }
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

#[derive(Default)]
struct Headers(Vec<[Vec<u8>; 2]>);

impl Headers {
    fn get(&self, name: &str) -> &[u8] {
        self.0.iter().find(|[key, _]| key == name.as_bytes()).map_or(&[], |[_, value]| value)
    }

    /// Frames with these headers as literals.
    fn frames(&self, stream: u32, flags: u8) -> Vec<u8> {
        // A table size of 0 satisfies any limit that the receiver has set.
        let mut block = vec![0x20];
        for [name, value] in &self.0 {
            block.extend(
                [&[0][..], &encode_integer(name.len(), 7), name, &encode_integer(value.len(), 7), value]
                    .concat(),
            );
        }
        let framed = |(nth, piece)| {
            let end = if (nth + 1) * FRAME_MAX >= block.len() { END_HEADERS } else { 0 };
            let (kind, flags) = if nth == 0 { (HEADERS, flags & END_STREAM) } else { (CONTINUATION, 0) };
            frame(kind, flags | end, stream, piece)
        };
        block.chunks(FRAME_MAX).enumerate().flat_map(framed).collect()
    }
}

fn new_table() -> Decoder<'static> {
    let mut table = Decoder::new();
    table.set_max_allowed_table_size(TABLE_MAX);
    table
}

impl Http2 {
    /// The parser after an upgrade from HTTP/1. The call that asked for it has become stream 1.
    pub(super) fn upgraded(id: Id) -> Http2 {
        let mut parser = Http2 { last_stream: 1, ..Http2::default() };
        parser.streams.insert(1, Stream { id, is_grpc: false, unnamed: None, is_request_complete: true });
        parser
    }

    /// Parses a frame, together with those that continue its headers. Also returns their length.
    fn parse(&mut self, side: Side, input: Input, found: &mut Ledger) -> Parsed<(Head, Headers, usize)> {
        let (head, mut headers) = (Head::at(input, 0)?, Headers::default());
        let mut end = HEAD + head.length;
        valid(head.kind != CONTINUATION && head.kind != PUSH_PROMISE)?;
        if head.kind == HEADERS {
            input.get(0, end)?;
            let (mut block, mut last, mut size) = (head.content(input)?.to_vec(), head, 0);
            while last.flags & END_HEADERS == 0 {
                last = Head::at(input, end)?;
                valid(last.kind == CONTINUATION)?;
                block.extend(input.get(end + HEAD, last.length)?);
                end += HEAD + last.length;
            }
            let decoded =
                self.tables[side].get_or_insert_with(new_table).decode_with_cb(&block, |name, value| {
                    size += name.len() + value.len();
                    headers.0.extend((size <= TABLE_MAX).then(|| [name.into_owned(), value.into_owned()]));
                });
            valid(decoded.is_ok() && size <= TABLE_MAX)?;
            let slot = if self.is_uncompressed { &mut found.substitute } else { &mut found.frame.plain };
            *slot = Some(headers.frames(head.stream, head.flags));
        }
        if self.failed.get(&head.stream).is_some() {
            found.drop_message();
            self.append(side.other(), &head.refund(), found);
        }
        self.has_settings[side] = true;
        found.appended[side].extend(take(&mut self.waiting[side]));
        Ok((head, headers, end))
    }

    fn append(&mut self, side: Side, frames: &[u8], found: &mut Ledger) {
        let queue = if self.has_settings[side] { &mut found.appended } else { &mut self.waiting };
        queue[side].extend(frames);
    }

    fn open(&mut self, head: Head, headers: &Headers, found: &mut Ledger) {
        let [method, path, content_type] = [":method", ":path", "content-type"].map(|name| headers.get(name));
        let is_identifier = |byte: &u8| byte.is_ascii_alphanumeric() || b"._/".contains(byte);
        let is_grpc = content_type.starts_with(b"application/grpc") && !contains(content_type, b"-web");
        let mut call = match path.strip_prefix(b"/") {
            Some(name) if is_grpc && !name.is_empty() && name.iter().all(is_identifier) => {
                let is_check = name.starts_with(b"grpc.health.") || name.starts_with(b"grpc.reflection.");
                Call::new(if is_check { Effect::Setup } else { Effect::Write }, String::from_utf8_lossy(name))
            }
            _ => operation::call(if operation::is_method(method) { method } else { b"request" }, path),
        };
        if is_grpc {
            call.errors = vec![CallError::Unavailable];
        } else {
            call.opening = operation::opening(path, headers.get("idempotency-key"));
        }
        let mut stream = Stream {
            id: found.begin(),
            is_grpc,
            unnamed: None,
            is_request_complete: head.flags & END_STREAM != 0,
        };
        if !stream.is_request_complete && !is_grpc && operation::may_be_in_body(method, content_type) {
            stream.unnamed = Some(call);
        } else {
            found.name(stream.id, call);
        }
        self.last_stream = head.stream;
        self.streams.insert(head.stream, stream);
    }
}

impl Parser for Http2 {
    fn protocol(&self) -> &'static str {
        "http2"
    }

    fn client(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        if !self.has_preface {
            let length = input.expect(PREFACE)?;
            (self.has_preface, self.opening) = (true, Some(found.add_setup("connect")));
            return Ok(length);
        }
        let (head, headers, end) = self.parse(Side::Client, input, found)?;
        match (head.kind, self.streams.get(&head.stream)) {
            (HEADERS, None) if head.stream > self.last_stream => self.open(head, &headers, found),
            (DATA | HEADERS, Some(stream)) => {
                let body =
                    if stream.unnamed.is_some() && head.kind == DATA { head.content(input)? } else { &[] };
                stream
                    .unnamed
                    .take()
                    .into_iter()
                    .for_each(|call| found.name(stream.id, operation::with_body(call, body)));
                stream.quote(head, input, found);
                stream.is_request_complete |= head.flags & END_STREAM != 0;
            }
            (RST_STREAM, _) => {
                self.streams.remove(&head.stream).into_iter().for_each(|stream| found.forget(stream.id))
            }
            _ => {}
        }
        Ok(end)
    }

    fn server(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        let (head, headers, end) = self.parse(Side::Server, input, found)?;
        found.end(self.opening.take(), "SETTINGS");
        let ends = head.kind == RST_STREAM || head.flags & END_STREAM != 0;
        if head.kind == DATA && self.body == Some(head.stream) {
            found.quote(|| content::text(input.visible(HEAD, end)));
        }
        self.body.take_if(|stream| *stream == head.stream && ends);
        let Some(stream) = self.streams.get(&head.stream) else { return Ok(end) };
        stream.quote(head, input, found);
        let status = match (head.kind, headers.get(":status"), headers.get("grpc-status")) {
            (RST_STREAM, ..) => "RST_STREAM".to_owned(),
            (HEADERS, _, status @ [_, ..]) => format!("grpc-status {}", code(status)),
            (HEADERS, [b'1', ..], _) => return Ok(end),
            // The status of gRPC is in the trailers.
            (HEADERS, b"200", _) if stream.is_grpc && head.flags & END_STREAM == 0 => {
                found.part(stream.id);
                return Ok(end);
            }
            (HEADERS, status, _) => code(status),
            // A stream in both directions may never end.
            (DATA, ..) if !stream.is_request_complete => "the first message of a stream".to_owned(),
            _ => return Ok(end),
        };
        self.body = (head.kind == HEADERS && !ends).then_some(head.stream);
        found.end(self.streams.remove(&head.stream).map(|stream| stream.id), status);
        Ok(end)
    }

    fn is_in_body(&self) -> bool {
        self.body.is_some()
    }

    fn fail(
        &mut self,
        event: &Event,
        error: CallError,
        flows: &mut Sides<Flow>,
        found: &mut Ledger,
    ) -> Option<Vec<u8>> {
        let stream = Head::at(Input::of(flows[event.side].head(event.serial)?), 0).ok()?.stream;
        for side in Side::both() {
            flows[side].replace(|frame| match Head::at(Input::of(&frame.bytes), 0) {
                Ok(head) if head.stream == stream => {
                    self.append(side.other(), &head.refund(), found);
                    Some(Vec::new())
                }
                _ => frame.plain.clone(),
            });
        }
        let status = error.to_string();
        let headers: &[_] = match error {
            CallError::Status(429) => &[[":status", "429"], ["retry-after", "1"]],
            CallError::Status(_) => &[[":status", &status]],
            _ => &[[":status", "200"], ["content-type", "application/grpc"], ["grpc-status", "14"]],
        };
        let headers = Headers(headers.iter().map(|header| header.map(Vec::from)).collect());
        self.append(Side::Server, &headers.frames(stream, END_STREAM), found);
        match self.streams.remove(&stream) {
            Some(unsent) if unsent.is_request_complete => {}
            Some(_) => self.append(Side::Server, &frame(RST_STREAM, 0, stream, &NO_ERROR), found),
            None => self.append(Side::Client, &frame(RST_STREAM, 0, stream, &CANCEL), found),
        }
        self.failed.insert(stream, ());
        self.is_uncompressed = true;
        None
    }
}
