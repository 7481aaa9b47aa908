//! Injected errors: their bytes, and the checks of the server's replies.

use std::sync::Arc;
use std::time::Duration;

use squall_history::call_acts::CallError::{
    self, Deadlock, Evicted, NotCoordinator, NotLeader, ReadOnly, Rebalance,
};
use squall_history::call_acts::Edit;

use super::{READY, STARTUP, from_hex, postgres};
use crate::input::contains;
use crate::{Conversation, Event, Servers, Side};

/// A connection whose bytes are forwarded at once.
#[derive(Default)]
struct Relayed(Conversation);

impl Relayed {
    fn forwarded(&mut self, side: Side) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.0.forward(side, false, &mut bytes);
        bytes
    }

    /// Returns the bytes that the other side gets.
    fn pass(&mut self, side: Side, bytes: &[u8]) -> Vec<u8> {
        self.0.receive(side, bytes);
        self.forwarded(side)
    }

    fn request(&mut self, bytes: &[u8]) -> Event {
        self.0.receive(Side::Client, bytes).pop().unwrap()
    }

    /// Gives the last of these requests an error. Returns the bytes that the server gets.
    fn fail(&mut self, bytes: &[u8], error: CallError) -> Vec<u8> {
        let event = self.request(bytes);
        self.0.edit(&event, Edit::Error(Some(error))).unwrap();
        self.forwarded(Side::Client)
    }

    fn outcome(&mut self) -> Result<(), String> {
        self.0.take_check().unwrap().wait(Duration::ZERO)
    }
}

/// The version, the request and the response of each recording of an API of Kafka.
fn kafka(api: &str) -> Vec<(&'static str, Vec<u8>, Vec<u8>)> {
    let lines =
        include_str!("recordings/kafka-versions.txt").lines().map(|line| Vec::from_iter(line.split(' ')));
    let parsed =
        |words: Vec<&'static str>| (words[1], from_hex(words[2]), from_hex(words.get(3).unwrap_or(&"")));
    let all = Vec::from_iter(lines.filter(|words| words[0] == api).map(parsed));
    assert!(all.len() >= 4, "{api}");
    all
}

/// A response with the correlation id of the recordings.
fn kafka_response(body: &[u8]) -> Vec<u8> {
    [&[0, 0, 0, 4 + body.len() as u8, 0, 0, 0, 7], body].concat()
}

/// The connection of a member of a classic group to its coordinator.
fn coordinator() -> Relayed {
    let mut relayed = Relayed::default();
    relayed.pass(Side::Client, b"\0\0\0\x0b\0\x0c\0\0\0\0\0\x01\0\x01c");
    relayed
}

/// Regression: from version 13 on, all topics shared the name `Produce`.
#[test]
fn topics_of_kafka_have_their_names_in_every_version_if_any_connection_has_asked_for_them() {
    for (_, request, response) in kafka("Metadata") {
        let (servers, mut bootstrap) = (Arc::new(Servers::default()), Relayed::default());
        bootstrap.0.share(servers.clone());
        bootstrap.pass(Side::Client, &request);
        bootstrap.pass(Side::Server, &response);
        for (api, name) in
            [("Produce", "Produce orders"), ("OffsetCommit", "OffsetCommit orders"), ("Fetch", "Fetch")]
        {
            for (version, request, _) in kafka(api) {
                let mut relayed = Relayed::default();
                relayed.0.share(servers.clone());
                let call = relayed.request(&request).call;
                assert_eq!(call.name, name, "{version}");
                assert!(call.names().any(|name| name == format!("{api} mails")), "{call:?}, {version}");
            }
        }
    }
}

#[test]
fn errors_of_kafka_follow_its_schemas_in_every_version() {
    for (api, error) in [("Produce", NotLeader), ("OffsetCommit", Rebalance), ("OffsetFetch", NotCoordinator)]
    {
        for (version, request, response) in kafka(api) {
            let mut relayed = coordinator();
            assert_eq!(relayed.fail(&request, error), b"\0\0\0\x10\0\x12\0\0\0\0\0\x07\0\x06squall");
            assert_eq!(relayed.pass(Side::Server, &kafka_response(&[0; 6])), response, "{api} {version}");
            assert_eq!(relayed.outcome(), Ok(()));
        }
    }
}

#[test]
fn an_eviction_that_the_broker_refuses_is_not_confirmed() {
    let (_, request, response) = kafka("OffsetCommit").remove(0);
    let mut relayed = coordinator();
    assert!(relayed.fail(&request, Evicted).ends_with(&request));
    assert_eq!(relayed.pass(Side::Server, &kafka_response(&[0, 0, 0, 0, 0, 16])), b"");
    assert_eq!(relayed.pass(Side::Server, &response), response);
    assert!(relayed.outcome().unwrap_err().contains("error code 16"));
}

/// Regression: TiDB refuses `START TRANSACTION READ ONLY`, so a write committed while its caller got a deadlock.
#[test]
fn a_deadlock_of_mysql_needs_a_transaction_that_was_rolled_back() {
    let packet = |sequence: u8, body: &[u8]| [&[body.len() as u8, 0, 0, sequence][..], body].concat();
    let (ok, refused) = (packet(1, &[0; 7]), packet(1, b"\xff\xd3\x04"));
    // The commands are two for the transaction, one to make it read-only, the statement, and the rollback.
    for (failing, is_confirmed) in [(0, false), (1, false), (2, true), (3, true), (4, false)] {
        let mut relayed = Relayed::default();
        relayed.pass(Side::Server, &packet(0, &[&b"\x0a8\0"[..], &[0xff; 32]].concat()));
        relayed.pass(Side::Client, &packet(1, &[&b"\0\x02\0\x01"[..], &[0; 32]].concat()));
        relayed.pass(Side::Server, &packet(2, &[0; 7]));
        relayed.pass(Side::Client, &packet(0, b"\x16UPDATE a SET b = 1"));
        relayed.pass(Side::Server, &packet(1, b"\0\x07\0\0\0\0\0\0\0\0\0\0"));
        relayed.fail(&packet(0, b"\x17\x07\0\0\0\0\x01\0\0\0"), Deadlock);
        let replies = [0, 1, 2, 3, 4].map(|nth| if nth == failing { &refused[..] } else { &ok });
        let received = relayed.pass(Side::Server, &replies.concat());
        assert_eq!(relayed.outcome().is_ok(), is_confirmed, "{failing}");
        assert_eq!([contains(&received, b"Deadlock"), !relayed.0.is_over()], [is_confirmed; 2], "{failing}");
    }
}

#[test]
fn an_error_of_postgres_is_not_confirmed_if_an_earlier_statement_of_its_pipeline_fails() {
    let run = [postgres(b'P', "\0UPDATE a\0\0"), postgres(b'B', "\0"), postgres(b'E', "\0\0\0\0")].concat();
    let mut relayed = Relayed::default();
    relayed.pass(Side::Client, STARTUP);
    relayed.pass(Side::Server, READY);
    relayed.fail(&[&run[..], &run, b"S\0\0\0\x04"].concat(), Deadlock);
    let reply = [&postgres(b'E', "SERROR\0C42P01\0")[..], READY].concat();
    assert_eq!(relayed.pass(Side::Server, &reply), reply);
    assert!(relayed.outcome().unwrap_err().contains("earlier statement"));
}

#[test]
fn redis_gets_no_readonly_once_any_connection_has_seen_a_cluster() {
    for (request, reply, is_cluster) in [
        ("CLUSTER SLOTS\r\n", "*0\r\n", true),
        ("GET a\r\n", "-MOVED 1 b:6379\r\n", true),
        ("CLUSTER SLOTS\r\n", "-ERR This instance has cluster support disabled\r\n", false),
    ] {
        let (servers, [mut first, mut second]) = (Arc::new(Servers::default()), <[Relayed; 2]>::default());
        first.0.share(servers.clone());
        second.0.share(servers);
        first.pass(Side::Client, format!("PING\r\n{request}").as_bytes());
        first.pass(Side::Server, format!("+PONG\r\n{reply}").as_bytes());
        assert_eq!(
            second.request(b"MULTI\r\nSET a 1\r\n").call.errors.contains(&ReadOnly),
            !is_cluster,
            "{reply}"
        );
    }
}

#[test]
fn an_error_after_an_upgrade_to_h2c_waits_for_the_settings_of_the_client() {
    let (mut relayed, settings) = (Relayed::default(), b"\0\0\0\x04\0\0\0\0\0");
    relayed.pass(Side::Client, b"POST /a HTTP/1.1\r\nUpgrade: h2c\r\n\r\n");
    relayed.pass(Side::Server, &[&b"HTTP/1.1 101 Yes\r\nUpgrade: h2c\r\n\r\n"[..], settings].concat());
    let reply = relayed.0.receive(Side::Server, b"\0\0\x01\x01\x04\0\0\0\x01\x88").remove(0);
    relayed.0.edit(&reply, Edit::Error(None)).unwrap();
    assert!(relayed.forwarded(Side::Server).ends_with(b":status\x03503"));
    let opening = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], settings].concat();
    let cancel = b"\0\0\x04\x03\0\0\0\0\x01\0\0\0\x08";
    assert_eq!(relayed.pass(Side::Client, &opening), [&opening[..], cancel].concat());
}
