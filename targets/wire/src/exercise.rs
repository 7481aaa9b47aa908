//! Plays a script to a [`Conversation`], and checks its promises. The tests and the fuzzer share this.
//!
//! Each step of a script is `\n@@`, a letter, and the bytes that arrive. The letter is `B` for the client and `C` for
//! the server. Its other bits choose a fault and the relay's patience.

use squall_history::call_acts::Edit;

use crate::names::NAME_MAX;
use crate::{CONTENT_MAX, Conversation, Event, Quote, Side, Sides, Vocabulary};

const STEP: &[u8] = b"\n@@";

/// The letter and the bytes of each step.
pub fn steps(script: &[u8]) -> Vec<(u8, &[u8])> {
    let starts = Vec::from_iter(memchr::memmem::find_iter(script, STEP).chain([script.len()]));
    let steps = starts.windows(2).filter_map(|pair| script[pair[0] + STEP.len()..pair[1]].split_first());
    steps.map(|(&letter, bytes)| (letter, bytes)).collect()
}

/// Returns all events.
///
/// # Panics
/// A name or a quote is malformed, or the bytes have changed without an edit.
pub fn play(steps: &[(u8, &[u8])]) -> Vec<Event> {
    let (mut conversation, mut vocabulary) = (Conversation::default(), Vocabulary::default());
    let (mut sent, mut forwarded) = (Sides::<Vec<u8>>::default(), Sides::<Vec<u8>>::default());
    let (mut all, mut is_edited) = (Vec::new(), false);
    for &(letter, bytes) in steps {
        let (side, is_patient, fault) =
            (Side::both()[usize::from(letter & 1)], letter & 2 != 0, letter >> 2 & 7);
        sent[side].extend(bytes);
        let events = conversation.receive(side, bytes);
        let is_tidy = |it: &Quote| it.text.len() <= 3 * CONTENT_MAX && !it.text.contains(char::is_control);
        assert!(conversation.quotes().iter().all(is_tidy), "{:?}", conversation.quotes());
        if let Some(event) = events.last().filter(|_| fault > 0) {
            let error = event.call.errors.get(usize::from(fault) - 1);
            conversation.hold(event);
            conversation.forward(side, is_patient, &mut forwarded[side]);
            is_edited |=
                conversation.edit(event, error.map_or(Edit::Repeat, |&it| Edit::Error(Some(it)))).is_some();
            conversation.release();
        }
        conversation.forward(side, is_patient, &mut forwarded[side]);
        conversation.take_handshake().iter().for_each(|hello| conversation.stays_encrypted(hello));
        all.extend(events);
    }
    for side in [Side::Client, Side::Server, Side::Client] {
        conversation.forward(side, false, &mut forwarded[side]);
        conversation.take_handshake().iter().for_each(|hello| conversation.stays_encrypted(hello));
    }
    assert!(is_edited || sent == forwarded, "the bytes have changed");
    for Event { call, .. } in &all {
        let is_word = |word: &str| {
            !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "_./:-*".contains(c))
        };
        assert!(call.name.len() <= NAME_MAX && vocabulary.name(call).split(' ').all(is_word), "{call:?}");
    }
    all
}
