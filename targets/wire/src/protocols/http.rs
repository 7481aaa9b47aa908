//! HTTP/1. The reply is the head of the final response. An error is that of a gateway, which then hangs up.
//!
//! After an upgrade to h2c, the reply is the response on the first stream of HTTP/2.

use std::collections::VecDeque;

use httparse::{EMPTY_HEADER, Header, Status};
use squall_history::call_acts::{CallError, Edit};

use super::http2::Http2;
use super::operation;
use super::{PIPELINE_MAX, Parser};
use crate::call::{Call, Effect};
use crate::content;
use crate::flow::{Flow, Id, Sides};
use crate::input::{Input, PREFIX_MAX, Parsed, Stop, is_among, number, valid};
use crate::ledger::{Event, Ledger, Switch};

const HEADERS_MAX: usize = 200;

#[derive(Default)]
pub(super) struct Http {
    has_started: bool,
    /// The part that comes next from each side.
    next: Sides<Part>,
    /// A request that is named once its body begins.
    unnamed: Option<(Id, Call)>,
    awaited: VecDeque<Awaited>,
    /// The latest request with its bytes, as long as it can be sent again.
    repeatable: Option<(Awaited, Vec<u8>)>,
    /// Whether the rest of the current response is dropped.
    drops_response: bool,
    /// The parser that takes over after an upgrade. The body of the request may still be on its way then.
    upgraded: Option<Http2>,
}

#[derive(Clone, Copy)]
struct Awaited {
    id: Id,
    is_head: bool,
    is_connect: bool,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Part {
    #[default]
    Head,
    Body(usize),
    Chunk,
    Trailer,
    /// A body that ends with the connection.
    Rest,
}

fn complete(parsed: httparse::Result<usize>) -> Parsed {
    if let Status::Complete(length) = parsed.or(Err(Stop::Invalid))? {
        Ok(length)
    } else {
        Err(Stop::Incomplete)
    }
}

fn header<'a>(headers: &[Header<'a>], name: &str) -> Option<&'a [u8]> {
    headers
        .iter()
        .find(|header| header.name.eq_ignore_ascii_case(name))
        .map(|header| header.value.trim_ascii())
}

/// The part after a head, if its headers say so.
fn announced(headers: &[Header]) -> Parsed<Option<Part>> {
    if header(headers, "transfer-encoding").is_some() {
        return Ok(Some(Part::Chunk));
    }
    let length = header(headers, "content-length").map(|digits| number(digits, 10)).transpose()?;
    Ok(length.map(|length| if length == 0 { Part::Head } else { Part::Body(length) }))
}

fn keeps_open(version: Option<u8>, headers: &[Header]) -> bool {
    version == Some(1) && header(headers, "connection").is_none_or(|value| is_among(value, "keep-alive"))
}

impl Part {
    /// Parses a part of a body. Returns the offsets of its content, its length, and the next part.
    fn parse(self, input: Input) -> Parsed<([usize; 2], usize, Part)> {
        Ok(match self {
            Part::Body(length) => ([0, length], length, Part::Head),
            Part::Head | Part::Rest => ([0, input.bytes.len()], input.bytes.len(), self),
            Part::Trailer => input
                .line(0)
                .map(|(line, end)| ([0, 0], end, if line.is_empty() { Part::Head } else { self }))?,
            Part::Chunk => {
                let (line, end) = input.line(0)?;
                match number(line.split(|&byte| byte == b';').next().unwrap_or_default(), 16)? {
                    0 => ([0, 0], end, Part::Trailer),
                    size => ([end, end + size], end + size + 2, self),
                }
            }
        })
    }
}

impl Http {
    fn request(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        let method = input.bytes.split(|&byte| byte == b' ').next().unwrap_or_default();
        if self.has_started && b"\r\n".contains(&input.bytes[0]) {
            return Ok(1);
        }
        valid(operation::is_method(method) && self.awaited.len() < PIPELINE_MAX)?;
        let mut headers = [EMPTY_HEADER; HEADERS_MAX];
        let mut request = httparse::Request::new(&mut headers);
        let length = complete(request.parse(input.bytes))?;
        let (headers, target) = (&*request.headers, request.path.unwrap_or_default());
        let (next, waits) = (announced(headers)?.unwrap_or_default(), header(headers, "expect").is_some());
        let awaited =
            Awaited { id: found.begin(), is_head: method == b"HEAD", is_connect: method == b"CONNECT" };
        let mut call = operation::call(method, target.as_bytes());
        let key = header(headers, "idempotency-key");
        call.opening = operation::opening(target.as_bytes(), key.unwrap_or_default());
        // RFC 9110, section 9.2.2: only idempotent requests may be sent again.
        call.can_repeat = (is_among(method, "GET PUT DELETE") || key.is_some())
            && matches!(next, Part::Head | Part::Body(..PREFIX_MAX))
            && keeps_open(request.version, headers)
            && !waits;
        self.repeatable = call.can_repeat.then(|| (awaited, input.bytes[..length].to_vec()));
        let content_type = header(headers, "content-type").unwrap_or_default();
        if awaited.is_connect {
            found.name(awaited.id, Call::new(Effect::Setup, "connect"));
        } else if matches!(next, Part::Chunk | Part::Body(..PREFIX_MAX))
            && !waits
            && operation::may_be_in_body(method, content_type)
        {
            self.unnamed = Some((awaited.id, call));
        } else {
            found.name(awaited.id, call);
        }
        self.awaited.push_back(awaited);
        (self.has_started, self.next.client) = (true, next);
        Ok(length)
    }

    fn response(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        let mut headers = [EMPTY_HEADER; HEADERS_MAX];
        let mut response = httparse::Response::new(&mut headers);
        let length = complete(response.parse(input.bytes))?;
        let (status, body) = (response.code.unwrap_or_default(), announced(response.headers)?);
        if status < 200 && status != 101 {
            return Ok(length);
        }
        let Awaited { id, is_head, is_connect } = self.awaited.pop_front().ok_or(Stop::Invalid)?;
        if status == 101 && header(response.headers, "upgrade").is_some_and(|name| is_among(name, "h2c")) {
            (self.upgraded, self.repeatable) = (Some(Http2::upgraded(id)), None);
            return Ok(length);
        }
        found.switch = (status == 101 || is_connect && status < 300).then_some(Switch::Detect);
        self.next.server =
            if is_head || matches!(status, 204 | 304) { Part::Head } else { body.unwrap_or(Part::Rest) };
        if self.next.server == Part::Rest || !keeps_open(response.version, response.headers) {
            self.repeatable = None;
        }
        self.drops_response = false;
        found.end(id, status.to_string());
        Ok(length)
    }
}

impl Parser for Http {
    fn protocol(&self) -> &'static str {
        self.upgraded.as_ref().map_or("http", Http2::protocol)
    }

    fn client(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        if self.next.client == Part::Head {
            return match &mut self.upgraded {
                Some(upgraded) => upgraded.client(input, found),
                None => self.request(input, found),
            };
        }
        let ([start, end], length, next) = self.next.client.parse(input)?;
        if self.unnamed.is_some() || self.repeatable.is_some() {
            let body = input.body(start, end)?.bytes;
            self.repeatable.iter_mut().for_each(|(_, bytes)| bytes.extend(body));
            self.unnamed
                .take()
                .into_iter()
                .for_each(|(id, call)| found.name(id, operation::with_body(call, body)));
        }
        found.quote(|| content::text(input.visible(start, end)));
        self.next.client = next;
        Ok(length)
    }

    fn server(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        if let Some(upgraded) = &mut self.upgraded {
            return upgraded.server(input, found);
        }
        if self.next.server == Part::Head {
            return self.response(input, found);
        }
        let ([start, end], length, next) = self.next.server.parse(input)?;
        found.quote(|| content::text(input.visible(start, end)));
        (self.next.server, found.substitute) = (next, self.drops_response.then(Vec::new));
        Ok(length)
    }

    fn allows(&self, event: &Event, edit: Edit) -> bool {
        let is_kept = self.repeatable.as_ref().is_some_and(|(awaited, _)| awaited.id == event.id);
        edit != Edit::Repeat || is_kept && self.next.client == Part::Head
    }

    fn fail(
        &mut self,
        event: &Event,
        error: CallError,
        flows: &mut Sides<Flow>,
        found: &mut Ledger,
    ) -> Option<Vec<u8>> {
        if let Some(upgraded) = &mut self.upgraded {
            return upgraded.fail(event, error, flows, found);
        }
        let reason = match error {
            CallError::Status(429) => "Too Many Requests\r\nRetry-After: 1",
            CallError::Status(503) => "Service Unavailable",
            _ => "Injected Fault",
        };
        Some(
            format!("HTTP/1.1 {error} {reason}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
                .into_bytes(),
        )
    }

    fn is_next(&self, id: Id) -> bool {
        self.next.server == Part::Head && self.awaited.front().is_none_or(|first| first.id == id)
    }

    fn is_in_body(&self) -> bool {
        self.next.server != Part::Head || self.upgraded.as_ref().is_some_and(Http2::is_in_body)
    }

    fn repeat(&mut self, event: &Event, flows: &mut Sides<Flow>) {
        let Some((awaited, request)) = self.repeatable.take() else { return };
        flows.server.replace(|frame| (frame.serial >= event.serial).then(Vec::new));
        flows.client.append(&request);
        self.awaited.push_back(awaited);
        self.drops_response = true;
    }
}
