//! The bytes of real clients and servers, as they were recorded and with random changes.
//!
//! In `recordings`, each send is a line with `>` and its name in release 0.3, followed by its bytes in hexadecimal.
//! `conversations` has [scripts](crate::exercise) of both sides, and their events in `events.txt`.

use std::fs;
use std::path::PathBuf;

use squall_testkit::{Random, cases};

use super::{describe, from_hex};
use crate::exercise::{play, steps};
use crate::{Conversation, Event, Side};

/// The recorded clients sent this as a value.
const SECRET: &str = "hunter";

struct Recording {
    name: &'static str,
    sends: Vec<Vec<u8>>,
    expected: Vec<&'static str>,
}

fn recordings() -> Vec<Recording> {
    macro_rules! files {
        ($($name:literal)*) => { [$(($name, include_str!(concat!("recordings/", $name, ".txt")))),*] };
    }
    let files = files!(
        "asyncpg" "grpcio" "http-client" "kafka-python" "mysql-connector" "mysql-tls" "nats-py" "pika" "pymongo"
        "pymysql" "rdkafka-consumer" "rdkafka-producer" "redis-py"
    );
    let recording = |(name, text): (_, &'static str)| {
        let entries = text.split("\n> ").skip(1).map(|entry| entry.split_once('\n').unwrap());
        let (expected, sends) =
            entries.map(|(name, hex)| (name, hex.lines().flat_map(from_hex).collect())).unzip();
        Recording { name, sends, expected }
    };
    files.map(recording).into()
}

#[test]
fn released_names_select_the_same_sends() {
    for Recording { name, sends, expected } in recordings() {
        let mut conversation = Conversation::default();
        let mut receive = |send: &Vec<u8>| {
            let events = conversation.receive(Side::Client, send);
            conversation.forward(Side::Client, false, &mut Vec::new());
            conversation.take_handshake().iter().for_each(|hello| conversation.stays_encrypted(hello));
            events
        };
        let events = Vec::from_iter(sends.iter().map(&mut receive));
        for (nth, expected) in expected.into_iter().enumerate() {
            // A request of HTTP may be named only with its body.
            let events = events[nth..].iter().take(2).find(|events| !events.is_empty());
            let names = Vec::from_iter(events.into_iter().flatten().flat_map(|event| event.call.names()));
            let Some((_, released)) = expected.split(" (").next().unwrap().split_once(' ') else { continue };
            // The id of a prepared statement is in the server's reply, which these recordings lack.
            let is_selected =
                |it: &&str| *it == released || it.starts_with(&format!("{released} ")) || *it == "EXECUTE";
            assert!(
                names.iter().any(is_selected) && !names.concat().contains(SECRET),
                "{name}: {names:?} for {expected}"
            );
        }
    }
}

fn conversations() -> Vec<(PathBuf, Vec<u8>)> {
    let entries = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/conversations")).unwrap();
    let scripts =
        entries.map(|entry| entry.unwrap().path()).filter(|path| path.extension().unwrap() == "bin");
    let mut all = Vec::from_iter(scripts.map(|path| (path.clone(), fs::read(path).unwrap())));
    all.sort();
    assert!(all.len() >= 9);
    all
}

/// The first few bytes of a connection count as a call in an unknown protocol, if they arrive alone.
fn described(events: &[Event]) -> String {
    events.iter().filter(|it| it.call.protocol != "unknown").map(|it| describe(it) + "\n").collect()
}

#[test]
fn replies_are_paired_with_their_requests() {
    let section = |(path, script): &(PathBuf, Vec<u8>)| {
        format!("# {}\n{}", path.file_stem().unwrap().display(), described(&play(&steps(script))))
    };
    let found = Vec::from_iter(conversations().iter().map(section)).join("\n");
    assert!(found == include_str!("conversations/events.txt"), "the events are now:\n{found}");
}

#[test]
fn streams_that_are_split_anywhere_have_the_same_events_and_bytes() {
    let random = &mut Random::of(1);
    for (path, script) in conversations() {
        let expected = described(&play(&steps(&script)));
        for _ in 0..cases(2500) {
            let (longest, mut pieces) = (1 << random.below(9), Vec::new());
            for (letter, mut rest) in steps(&script) {
                while !rest.is_empty() {
                    let piece = rest.split_off(..rest.len().min(1 + random.below(longest))).unwrap();
                    pieces.push((letter ^ (random.next() as u8 & 2), piece));
                }
            }
            assert_eq!(described(&play(&pieces)), expected, "{}", path.display());
        }
    }
}

#[test]
fn damaged_streams_pass_unchanged_and_have_valid_names() {
    let (random, conversations) = (&mut Random::of(2), conversations());
    for _ in 0..cases(200_000) {
        let mut script = conversations[random.below(conversations.len())].1.clone();
        for _ in 0..=random.below(4) {
            let at = random.below(script.len());
            let span = at + 1..script.len().min(at + 1 + random.below(40));
            match random.below(4) {
                0 => script[at] = random.next() as u8,
                1 => script[at] = b"\0\x01\x7f\xff\n '\"$(.;"[random.below(12)],
                2 => drop(script.drain(span)),
                _ => script.extend_from_within(span),
            }
        }
        let mut steps = steps(&script);
        let at = random.below(2 * steps.len() + 1);
        steps.get_mut(at).into_iter().for_each(|(letter, _)| *letter ^= random.next() as u8 & !1);
        play(&steps);
    }
}

#[test]
fn every_protocol_has_its_values_quoted() {
    let mut protocols = std::collections::BTreeSet::new();
    for (_, script) in conversations() {
        let mut conversation = Conversation::default();
        for (letter, bytes) in steps(&script) {
            conversation.receive(Side::both()[usize::from(letter & 1)], bytes);
            protocols.extend(conversation.protocol().filter(|_| !conversation.quotes().is_empty()));
        }
    }
    assert_eq!(protocols.len(), 9, "{protocols:?}");
}
