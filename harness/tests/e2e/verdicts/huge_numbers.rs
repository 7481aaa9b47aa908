//! Regression: built-in clients allocated, looped or recursed by numbers that a damaged server had sent, and squall
//! aborted.

use squall_testkit::has;

use super::outcomes::start_nats;
use super::proxy::{self, contains};
use crate::servers::Server;
use crate::squall::Folder;

#[test]
fn a_huge_or_deep_reply_of_redis_is_an_error_of_its_operation() {
    if !has(&["redis-server"]) {
        return;
    }
    let folder = Folder::new();
    let server = Server::start(&folder, "redis-server --port PORT --bind 127.0.0.1");
    for (reply, error) in [
        ("$1000000000000000\r\n".to_owned(), "longer than 256 MiB"),
        (format!("${}\r\n", u64::MAX), "longer than 256 MiB"),
        ("*1\r\n".repeat(100_000), "nested too deeply"),
    ] {
        let port = proxy::start(
            server.port,
            |request| contains(request, b"SADD"),
            move |_| Some(reply.clone().into()),
        );
        let said = folder
            .squall_reading(&format!("client redis -w set --running 127.0.0.1:{port} --json -"), "add 1\n");
        let answer = said.json()[0]["answer"].to_string();
        assert!(answer.starts_with("\"info") && answer.contains(error), "{said:#?}");
    }
}

#[test]
fn a_set_is_read_although_nats_names_a_huge_sequence_number() {
    if !has(&["nats-server"]) {
        return;
    }
    let folder = Folder::new();
    let server = start_nats(&folder);
    let damaged = |answer: &[u8]| {
        let subject = String::from_utf8_lossy(answer).split(' ').nth(1)?.to_owned();
        let body = format!(r#"{{"state":{{"first_seq":1,"last_seq":{}}}}}"#, u64::MAX);
        Some(format!("MSG {subject} 1 {}\r\n{body}\r\n", body.len()).into())
    };
    let port = proxy::start(server.port, |request| contains(request, b"STREAM.INFO"), damaged);
    // A set is valid only if its final read has succeeded, with all elements.
    folder
        .squall(&format!(
            "test -t plain.toml -w set --time-limit 1s --op-timeout 1m --running 127.0.0.1:{port}"
        ))
        .code(0);
}
