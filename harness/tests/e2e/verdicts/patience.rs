//! Regression: built-in clients gave up after 4 s whatever `--op-timeout` said, so one slow answer of a correct server
//! made a run with `--availability total` invalid.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use squall_testkit::has;

use super::proxy::{self, contains};
use crate::servers::Server;
use crate::squall::Folder;

/// Every operation must succeed, and has all the time that it needs.
const PATIENT: &str = "-q -w set -c 2 --time-limit 7s --op-timeout 2m --availability total";

/// Runs a test in which the first request with these bytes is held for longer than the default time-out.
fn waits_for(folder: &Folder, server: &Server, target: &str, request: &'static [u8]) {
    let was_held = Arc::new(AtomicBool::new(false));
    let flag = was_held.clone();
    let hold_first = move |bytes: &[u8]| {
        if contains(bytes, request) && !flag.swap(true, SeqCst) {
            std::thread::sleep(Duration::from_millis(5_500));
        }
        false
    };
    let port = proxy::start(server.port, hold_first, |_| None);
    folder.squall(&format!("test -t {target} {PATIENT} --running 127.0.0.1:{port}")).code(0);
    assert!(was_held.load(SeqCst));
}

#[test]
fn a_client_with_a_connection_waits() {
    if has(&["redis-server"]) {
        let folder = Folder::new();
        waits_for(
            &folder,
            &Server::start(&folder, "redis-server --port PORT --bind 127.0.0.1"),
            "redis",
            b"SADD",
        );
    }
}

#[test]
fn an_http_client_waits() {
    if has(&["etcd"]) {
        let folder = Folder::new();
        let server = Server::start(
            &folder,
            "etcd --listen-client-urls http://127.0.0.1:PORT --advertise-client-urls http://127.0.0.1:PORT \
             --listen-peer-urls http://127.0.0.1:PEERS",
        );
        waits_for(&folder, &server, "etcd", b"/v3/kv/put");
    }
}

/// An echo node that is slow once.
const SLOW_NODE: &str = r#"#!/usr/bin/env python3
import json, sys, time
for number, line in enumerate(sys.stdin):
    message = json.loads(line)
    body = message["body"]
    time.sleep(5.5 if number == 3 else 0)
    body = {**body, "type": body["type"] + "_ok", "in_reply_to": body["msg_id"]}
    print(json.dumps({"src": message["dest"], "dest": message["src"], "body": body}), flush=True)
"#;

#[test]
fn a_maelstrom_client_waits() {
    if has(&["python3"]) {
        let folder = Folder::new();
        folder.write("node.py", SLOW_NODE);
        fs::set_permissions(folder.path().join("node.py"), fs::Permissions::from_mode(0o755)).unwrap();
        folder.squall(&format!("test --bin node.py --nodes 1 {}", PATIENT.replace("set", "echo"))).code(0);
    }
}

#[test]
fn the_client_of_the_reference_kv_waits() {
    let folder = Folder::new();
    folder.write("pause.toml", "[[step]]\nat = '500ms'\nfor = '5500ms'\nfault = 'pause:n1'\n");
    // The server's own time-out must not end the request either.
    let test = format!("test --nodes 1 --schedule pause.toml -o flag=--request-timeout-ms=120000 {PATIENT}");
    folder.squall_with_faults(&test, &["pause"]).code(0);
}
