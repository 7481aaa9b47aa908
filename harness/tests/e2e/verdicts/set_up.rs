//! Regression: a set-up request that went unanswered made the client wait until the run gave up. Repeating the request
//! must not change the data under the workload either.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use squall_targets::systems::file::shipped;
use squall_testkit::has;

use super::outcomes::{start_mariadb, start_nats, start_postgres_or_skip, start_rabbitmq_or_skip};
use super::proxy::{self, contains};
use crate::documented::example;
use crate::servers::Server;
use crate::squall::{Folder, SQUALL, said, until};

/// Runs a valid test through the proxy on this port.
fn is_valid(folder: &Folder, args: &str, port: u16) {
    folder.squall(&format!("test -q {args} --rate 100 --time-limit 2s --running 127.0.0.1:{port}")).code(0);
}

/// Runs a valid test in which the first request with these bytes takes effect, but gets `answer` instead of its own.
fn survives(folder: &Folder, server: &Server, args: &str, request: &'static [u8], answer: &'static [u8]) {
    let seen = Arc::new(AtomicUsize::new(0));
    let counter = seen.clone();
    let is_first = move |bytes: &[u8]| contains(bytes, request) && counter.fetch_add(1, SeqCst) == 0;
    is_valid(folder, args, proxy::start(server.port, is_first, |_| Some(answer.to_vec())));
    assert!(seen.load(SeqCst) >= 2, "the request was repeated");
}

#[test]
fn nats_creates_its_stream_although_an_answer_is_lost() {
    if has(&["nats-server"]) {
        let folder = Folder::new();
        survives(&folder, &start_nats(&folder), "-t plain.toml -w set", b"STREAM.CREATE", b"");
    }
}

#[test]
fn a_declared_http_request_is_repeated() {
    let folder = Folder::new();
    let setup = "setup = { put = '/v2/keys/bucket', form = 'value=1', ok = 200 }\nclean = ";
    folder.write("kv.toml", example("toml", "# etcd-v2.toml").replace("clean = ", setup));
    folder.write("store.py", include_str!("../declared/store.py"));
    let server = Server::start(&folder, "python3 store.py PORT right");
    // The store writes the head and the body of an answer separately, so the request is held instead.
    let seen = AtomicUsize::new(0);
    let hold_first = move |request: &[u8]| {
        if contains(request, b"/bucket") && seen.fetch_add(1, SeqCst) == 0 {
            std::thread::sleep(Duration::MAX);
        }
        false
    };
    is_valid(&folder, "-t kv.toml -w register", proxy::start(server.port, hold_first, |_| None));
}

/// Regression: SIGINT was ignored until the set-up had timed out. This one has an hour, and is never answered.
#[test]
fn sigint_ends_the_wait_for_a_set_up() {
    if !has(&["python3"]) {
        return;
    }
    let folder = Folder::new();
    let setup = "setup = { post = '/bucket', ok = 200 }\nclean = ";
    folder.write("kv.toml", example("toml", "# etcd-v2.toml").replace("clean = ", setup));
    folder.write("store.py", include_str!("../declared/store.py"));
    let server = Server::start(&folder, "python3 store.py PORT right");
    let held = Arc::new(AtomicUsize::new(0));
    let counter = held.clone();
    let hold = move |request: &[u8]| {
        if contains(request, b"/bucket") || contains(request, b"DELETE") {
            counter.fetch_add(1, SeqCst);
            std::thread::sleep(Duration::MAX);
        }
        false
    };
    let port = proxy::start(server.port, hold, |_| None);
    let args = format!("test -t kv.toml --op-timeout 1h --running 127.0.0.1:{port}");
    let squall = folder.command(SQUALL).args(args.split(' ')).spawn().unwrap();
    until("the set-up", || (held.load(SeqCst) > 0).then_some(()));
    kill(Pid::from_raw(squall.id() as i32), Signal::SIGINT).unwrap();
    let said = said(squall);
    assert!(
        said.stderr.contains("interrupted during the setup") && said.stderr.contains("squall heal"),
        "{said:#?}"
    );
}

/// The first request for an account reaches the server only after the transfers have begun.
fn keeps_its_balances(folder: &Folder, server: &Server, target: &str) {
    let (inserts, commits) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let delay_first = move |request: &[u8]| {
        commits.fetch_add(contains(request, b"COMMIT").into(), SeqCst);
        if contains(request, b"INSERT") && inserts.fetch_add(1, SeqCst) == 0 {
            until("transfers", || (commits.load(SeqCst) >= 40).then_some(()));
        }
        false
    };
    is_valid(folder, &format!("-t {target} -w bank -c 1"), proxy::start(server.port, delay_first, |_| None));
}

#[test]
fn a_late_set_up_does_not_reset_an_account_in_postgres() {
    let folder = Folder::new();
    let Some(server) = start_postgres_or_skip(&folder) else { return };
    keeps_its_balances(&folder, &server, "postgres");
}

#[test]
fn declared_statements_are_repeated_only_if_they_are_idempotent() {
    let folder = Folder::new();
    let Some(server) = start_postgres_or_skip(&folder) else { return };
    let file = format!("{}\n{}", shipped("postgres").unwrap(), example("toml", "[client.sql.register]"));
    folder.write("db.toml", &file);
    survives(&folder, &server, "-t db.toml -w register", b"CREATE TABLE", b"");

    let slow = "SELECT pg_sleep(5); CREATE TABLE IF NOT EXISTS kv";
    folder.write("db.toml", file.replace("CREATE TABLE IF NOT EXISTS kv", slow));
    let sent = Arc::new(AtomicUsize::new(0));
    let counter = sent.clone();
    let count = move |request: &[u8]| {
        counter.fetch_add(contains(request, b"pg_sleep").into(), SeqCst);
        false
    };
    let port = proxy::start(server.port, count, |_| None);
    folder.squall_once(&format!("client db.toml -w register --running 127.0.0.1:{port}")).code(0);
    assert_eq!(sent.load(SeqCst), 1);
}

#[test]
fn mariadb_is_set_up_despite_a_late_request_or_a_node_that_is_not_ready() {
    if has(&["mariadbd", "mariadb-install-db", "mariadb"]) {
        let folder = Folder::new();
        let server = start_mariadb(&folder, "--autocommit=1");
        keeps_its_balances(&folder, &server, "mariadb -o isolation=serializable");
        // Error 1047, which a Galera node returns while another one joins.
        survives(
            &folder,
            &server,
            "-t mariadb -w set",
            b"CREATE TABLE",
            b"\x0c\0\0\x01\xff\x17\x04#08S01odd",
        );
    }
}

/// Both attempts publish a message, and only one of them may be the lock.
#[test]
fn rabbitmq_has_one_lock_although_its_confirmation_is_lost() {
    let folder = Folder::new();
    let Some([server, _epmd]) = start_rabbitmq_or_skip(&folder) else { return };
    survives(&folder, &server, "-t rabbitmq -w lock", b"\0\x3c\0\x28", b"");
}
