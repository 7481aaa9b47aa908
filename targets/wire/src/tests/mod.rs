//! Tests against recordings, and on constructed cases. `harness/tests/e2e/points` has those with real servers.

mod constructed;
mod recorded;

use crate::{Effect, Event, Stage};

/// The letters of the client and of the server in a script.
const C: u8 = b'B';
const S: u8 = b'C';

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
