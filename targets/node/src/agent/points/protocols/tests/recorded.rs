//! The sends of real clients, as they were recorded and with random changes.
//!
//! In a recording, each send is a line with `>` and the expected request, followed by its bytes in hexadecimal.

use squall_testkit::{Random, cases};

use super::{Decoder, decode, feed};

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
    let bytes = |line: &str| -> Vec<u8> {
        (0..line.len()).step_by(2).map(|at| u8::from_str_radix(&line[at..at + 2], 16).unwrap()).collect()
    };
    let recording = |(name, text): (_, &'static str)| {
        let entries = text.split("\n> ").skip(1).map(|entry| entry.split_once('\n').unwrap());
        let (expected, sends) =
            entries.map(|(name, hex)| (name, hex.lines().flat_map(bytes).collect())).unzip();
        Recording { name, sends, expected }
    };
    files.map(recording).into()
}

#[test]
fn recorded_sends_are_named() {
    for Recording { name, sends, expected } in recordings() {
        assert_eq!(decode(&sends), expected, "{name}");
    }
}

#[test]
fn sends_that_are_split_anywhere_keep_their_names() {
    let random = &mut Random::of(1);
    for Recording { name, sends, expected } in recordings() {
        for _ in 0..cases(2500) {
            let longest = 1 << random.below(9);
            let mut decoder = Decoder::default();
            for (send, expected) in sends.iter().zip(&expected) {
                let (mut rest, mut found) = (&send[..], Vec::new());
                while !rest.is_empty() {
                    let piece = rest.split_off(..rest.len().min(1 + random.below(longest))).unwrap();
                    found.extend(feed(&mut decoder, piece).map(|it| format!("{} {}", it.protocol, it.name)));
                }
                let expected = expected.split(" (").next().unwrap();
                let is_named =
                    if expected == "-" { found.is_empty() } else { found.contains(&expected.into()) };
                assert!(is_named && !found.concat().contains(SECRET), "{name}: {found:?} for {expected}");
            }
        }
    }
}

#[test]
fn the_decoder_recovers_after_bytes_are_sent_again() {
    // Positions count the repeated send.
    for Recording { name, sends, expected } in recordings().into_iter().filter(|it| it.name != "mysql-tls") {
        for (at, send) in sends.iter().enumerate().skip(1) {
            // A PREPARE that is seen twice shifts the presumed ids of MySQL.
            let first = usize::from(expected[at].starts_with("mysql PREPARE"));
            for accepted in first..send.len() {
                let found = decode(&[&sends[..=at], &[send[accepted..].to_vec()], &sends[at + 1..]].concat());
                assert_eq!(found[at + 2..], expected[at + 1..], "{name}: {accepted} bytes of send {at}");
            }
        }
    }
}

#[test]
fn damaged_streams_yield_only_valid_names_in_bounded_memory() {
    let (random, recordings) = (&mut Random::of(2), recordings());
    for _ in 0..cases(400_000) {
        let sends = &recordings[random.below(recordings.len())].sends;
        let mut decoder = Decoder::default();
        for send in sends {
            let (mut send, mut omitted) = (send.clone(), 0);
            for _ in 0..random.below(4) {
                let at = random.below(send.len());
                match random.below(9) {
                    0 => send[at] = random.next() as u8,
                    1 => send[at] = b"\0\x01\x7f\xff\n '\"$(.;"[random.below(12)],
                    2 => send.truncate(at + 1),
                    3 => drop(send.drain(..at)),
                    4 => send.extend_from_within(at..),
                    5 => send[at..].fill_with(|| random.next() as u8),
                    6 => send.clone_from(&sends[random.below(sends.len())]),
                    7 => omitted = usize::MAX >> random.below(64),
                    _ => {}
                }
            }
            if let Some(request) = decoder.feed(&send, omitted) {
                let is_word = |word: &str| {
                    !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "_./:-".contains(c))
                };
                assert!(request.name.len() <= 60 && request.name.split(' ').all(is_word), "{request:?}");
            }
            assert!(decoder.pending.len() < super::PREFIX_MAX);
        }
    }
}
