//! Tests against recordings, and on constructed cases. `harness/tests/e2e/points` has those with real servers.

mod constructed;
mod errors;
mod recorded;

use crate::{Effect, Event, Stage};

/// The letters of the client and of the server in a script.
const C: u8 = b'B';
const S: u8 = b'C';

const STARTUP: &[u8] = b"\0\0\0\x10\0\x03\0\0user\0a\0\0";
const READY: &[u8] = b"Z\0\0\0\x05I";

fn postgres(kind: u8, body: &str) -> Vec<u8> {
    [&[kind][..], &(5 + body.len() as u32).to_be_bytes(), body.as_bytes(), &[0]].concat()
}

fn from_hex(text: &str) -> Vec<u8> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

fn describe(Event { call, stage, .. }: &Event) -> String {
    match stage {
        Stage::Reply(status) => format!("{} = {status}", call.name),
        Stage::Unpaired => format!("{} = ?", call.name),
        Stage::Request => {
            let read = if call.effect == Effect::Write { "" } else { " (read)" };
            let reply = if call.has_reply { "" } else { " (no reply)" };
            let lease = call.lease_ms.map(|ms| format!(" ({ms} ms)")).unwrap_or_default();
            format!("{}{read}{reply}{lease}", call.name)
        }
    }
}
