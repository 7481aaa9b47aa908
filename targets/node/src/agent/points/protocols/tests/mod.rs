//! Tests of the decoder: against live clients, against recordings, and on constructed edge cases.

mod constructed;
mod live;
mod recorded;

use super::{Decoder, PREFIX_MAX, Request};

/// Passes a send to the decoder as the agent does.
fn feed(decoder: &mut Decoder, send: &[u8]) -> Option<Request> {
    let visible = send.len().min(PREFIX_MAX);
    decoder.feed(&send[..visible], send.len() - visible)
}

/// All fields of a request as text, or `-` if there is none.
fn describe(request: Option<Request>) -> String {
    let Some(Request { protocol, name, has_reply, is_read_only, lease_ms, .. }) = request else {
        return "-".to_owned();
    };
    let read = if is_read_only { " (read)" } else { "" };
    let reply = if has_reply { "" } else { " (no reply)" };
    let lease = lease_ms.map(|ms| format!(" ({ms} ms)")).unwrap_or_default();
    format!("{protocol} {name}{read}{reply}{lease}")
}

/// Describes each send of one connection.
fn decode(sends: &[impl AsRef<[u8]>]) -> Vec<String> {
    let mut decoder = Decoder::default();
    sends.iter().map(|send| describe(feed(&mut decoder, send.as_ref()))).collect()
}
