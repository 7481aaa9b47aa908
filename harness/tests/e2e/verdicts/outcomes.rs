//! The built-in clients on real servers: an operation that they record as `fail` never took effect.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use squall_checkers::Type;
use squall_testkit::{has, has_file, ports, skip};

use super::proxy::{self, contains};
use crate::servers::Server;
use crate::squall::{Folder, Said, ZOOKEEPER_JAR, ended, until};

/// The number of operations of the latest run that have one of these functions and this outcome.
fn count(folder: &Folder, functions: &[&str], kind: Type) -> usize {
    folder.latest().history().iter().filter(|op| op.kind() == kind && functions.contains(&op.f())).count()
}

/// Runs a test through a proxy that forwards every write, but spoils the answer to every fifth: it alternately cuts the
/// connection, or replaces the answer by the result of `error`. Every write takes effect, so none may be recorded as
/// `fail`, and the run must be valid.
fn survives_spoiling(
    folder: &Folder,
    server: &Server,
    args: &str,
    is_write: impl Fn(&[u8]) -> bool + Send + Sync + 'static,
    error: impl Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync + 'static,
) {
    let (seen, spoiled) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let port = proxy::start(
        server.port,
        move |request| is_write(request) && seen.fetch_add(1, SeqCst) % 5 == 4,
        move |answer| error(answer).filter(|_| spoiled.fetch_add(1, SeqCst) % 2 == 0),
    );
    let writes = |kind| count(folder, &["add", "write", "enqueue"], kind);
    let args = format!("test -q {args} -c 1 --rate 100 --time-limit 3s --running 127.0.0.1:{port}");
    let said: Said = folder.squall_until(&args, |_| writes(Type::Info) >= 4).code(0);
    assert!(writes(Type::Info) >= 4 && writes(Type::Fail) == 0, "{said:#?}");
}

/// Like [`survives_spoiling`], for writes that contain the bytes `write`, and a fixed, undocumented error reply.
fn is_never_wrong(folder: &Folder, server: &Server, args: &str, write: &'static [u8], error: &'static [u8]) {
    survives_spoiling(folder, server, args, |request| contains(request, write), |_| Some(error.to_vec()));
}

/// Also covers the clients for Sentinel and Cluster, which classify errors with the same list.
#[test]
fn redis() {
    if has(&["redis-server"]) {
        let folder = Folder::new();
        let server = Server::start(&folder, "redis-server --port PORT --bind 127.0.0.1");
        is_never_wrong(&folder, &server, "-t redis -w set", b"SADD", b"-upstream failure\r\n");
    }
}

#[test]
fn memcached() {
    if has(&["memcached"]) {
        let folder = Folder::new();
        let server = Server::start(&folder, "memcached -u root -l 127.0.0.1 -p PORT");
        folder.write("password", "hunter2");
        let args = "-t memcached -o password-file=password";
        is_never_wrong(&folder, &server, args, b"set squall", b"SERVER_ERROR odd\r\n");
        assert_eq!(server.says("get login\r\n"), "END\r\n", "a server without logins stored the password");
    }
}

#[test]
fn etcd() {
    if has(&["etcd"]) {
        let folder = Folder::new();
        let urls = "--listen-client-urls http://127.0.0.1:PORT --advertise-client-urls http://127.0.0.1:PORT";
        let server =
            Server::start(&folder, &format!("etcd {urls} --listen-peer-urls http://127.0.0.1:PEERS"));
        let error = b"HTTP/1.1 418 Odd\r\nContent-Length: 15\r\n\r\n{\"error\":\"odd\"}";
        is_never_wrong(&folder, &server, "-t etcd -w set", b"/v3/kv/put", error);
    }
}

/// Starts NATS, and writes its target file `plain.toml`. The built-in file would probe the monitoring port.
pub(super) fn start_nats(folder: &Folder) -> Server {
    folder
        .write("plain.toml", "process = [{ name = 'nats', argv = ['nats-server'] }]\nclient.driver = 'nats'");
    Server::start(folder, "nats-server -js -sd . -a 127.0.0.1 -p PORT")
}

#[test]
fn nats() {
    if has(&["nats-server"]) {
        let folder = Folder::new();
        let server = start_nats(&folder);
        is_never_wrong(&folder, &server, "-t plain.toml -w set", b"PUB squall", b"-ERR 'odd'\r\n");
    }
}

/// Starts PostgreSQL, or skips the test.
pub(super) fn start_postgres_or_skip(folder: &Folder) -> Option<Server> {
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let Some(bin) =
        versions.map(|version| version.path().join("bin")).find(|bin| bin.join("initdb").exists())
    else {
        skip("not installed: postgresql");
        return None;
    };
    ended(folder.unprivileged(bin.join("initdb")).args(["-N", "-A", "trust", "-U", "postgres", "db"]))
        .code(0);
    Some(Server::start_as(folder.unprivileged(bin.join("postgres")), "-D db -h 127.0.0.1 -p PORT -k /tmp"))
}

#[test]
fn postgres() {
    let folder = Folder::new();
    let Some(server) = start_postgres_or_skip(&folder) else { return };
    // 40003 is statement_completion_unknown.
    let error = b"E\0\0\0\x11C40003\0Modd\0\0Z\0\0\0\x05I";
    is_never_wrong(&folder, &server, "-t postgres -w set", b"INSERT", error);
}

/// Starts MariaDB with the database `squall`.
pub(super) fn start_mariadb(folder: &Folder, options: &str) -> Server {
    // Use a private tmpdir: a starting server deletes all temporary tables there, including those of other tests.
    let data = format!("--no-defaults --datadir={0}/db --tmpdir={0}", folder.path().display());
    ended(folder.unprivileged("mariadb-install-db").args(data.split(' '))).code(0);
    let usual = "--socket=socket --bind-address=127.0.0.1 --port=PORT --skip-grant-tables";
    let server = Server::start_as(folder.unprivileged("mariadbd"), &format!("{data} {usual} {options}"));
    until("the database", || (sql(folder, "CREATE DATABASE squall").code == 0).then_some(()));
    server
}

fn sql(folder: &Folder, statement: &str) -> Said {
    ended(folder.command("mariadb").args(["--no-defaults", "-S", "db/socket", "-e", statement]))
}

/// Regression: with `autocommit=0` every write was lost.
#[test]
fn mariadb() {
    if !has(&["mariadbd", "mariadb-install-db", "mariadb"]) {
        return;
    }
    let folder = Folder::new();
    let server = start_mariadb(&folder, "--autocommit=0");
    // 2013, a lost connection, as a proxy passes it on.
    is_never_wrong(&folder, &server, "-t mariadb -w set", b"INSERT", b"\x0c\0\0\x01\xff\xdd\x07#HY000odd");
}

/// Regression: a node outside the primary component refuses COMMIT and ROLLBACK. The client recorded `fail` and kept
/// the connection, whose next BEGIN committed the transaction.
#[test]
fn galera_never_commits_a_transaction_whose_rollback_it_refused() {
    const PROVIDER: &str = "/usr/lib/galera/libgalera_smm.so";
    if !has(&["mariadbd", "mariadb-install-db", "mariadb"]) || !has_file(PROVIDER) {
        return;
    }
    let folder = Arc::new(Folder::new());
    let options = format!(
        "--binlog-format=ROW --innodb-autoinc-lock-mode=2 --wsrep-on=ON --wsrep-provider={PROVIDER} \
         --wsrep-cluster-address=gcomm:// --wsrep-node-address=127.0.0.1 \
         --wsrep-provider-options=gmcast.listen_addr=tcp://127.0.0.1:PEERS;gcache.size=1M"
    );
    let server = start_mariadb(&folder, &options);
    let (commits, rejects, own) = (AtomicUsize::new(0), AtomicBool::new(false), folder.clone());
    let reject = move |which| drop(sql(&own, &format!("SET GLOBAL wsrep_reject_queries={which}")).code(0));
    let before = move |request: &[u8]| {
        if request.ends_with(b"COMMIT") && commits.fetch_add(1, SeqCst) % 5 == 4 {
            reject("ALL");
            rejects.store(true, SeqCst);
        } else if !request.ends_with(b"ROLLBACK") && rejects.swap(false, SeqCst) {
            reject("NONE");
        }
        false
    };
    let port = proxy::start(server.port, before, |_| None);
    let args =
        format!("test -q -t mariadb -w append -c 1 --rate 100 --time-limit 2s --running 127.0.0.1:{port}");
    let refused = || count(&folder, &["txn"], Type::Fail);
    let said = folder.squall_until(&args, |_| refused() >= 5).code(0);
    assert!(refused() >= 5, "{said:#?}");
}

fn start_zookeeper(folder: &Folder) -> Server {
    let port = ports::reserve();
    let settings = "dataDir=data\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\nforceSync=no";
    folder.write("zoo.cfg", format!("{settings}\n4lw.commands.whitelist=srvr\nclientPort={port}"));
    // The built-in file would wait for a leader.
    let ready = "ready = { tcp = 2181, say = 'srvr', contains = 'Mode: ' }";
    folder.write(
        "plain.toml",
        format!("process = [{{ name = 'zk', argv = ['java'] }}]\nclient.driver = 'zookeeper'\n{ready}"),
    );
    let main = "org.apache.zookeeper.server.ZooKeeperServerMain";
    Server::start_on(
        folder.command("java").args(["-XX:TieredStopAtLevel=1", "-cp", ZOOKEEPER_JAR, main, "./zoo.cfg"]),
        port,
    )
}

#[test]
fn zookeeper() {
    if !has(&["java"]) || !has_file(ZOOKEEPER_JAR) {
        return;
    }
    let folder = Folder::new();
    let server = start_zookeeper(&folder);
    // The header of the answer, with the error OperationTimeout.
    let error = |answer: &[u8]| Some([&[0, 0, 0, 16], &answer[4..16], &(-7_i32).to_be_bytes()].concat());
    // Only a create has an access list.
    let is_add = |request: &[u8]| contains(request, b"/set/") && contains(request, b"anyone");
    survives_spoiling(&folder, &server, "-t plain.toml -w set", is_add, error);
}

/// Regression: a recreated znode restarts its version numbers, so a slow cas matched a version of the new znode.
#[test]
fn zookeeper_keeps_the_versions_of_a_register_across_deletes() {
    const DELETE: &[u8] = &2_i32.to_be_bytes();
    const SET: &[u8] = &5_i32.to_be_bytes();
    const ANY_VERSION: &[u8] = &(-1_i32).to_be_bytes();
    if !has(&["java"]) || !has_file(ZOOKEEPER_JAR) {
        return;
    }
    let folder = Folder::new();
    let server = start_zookeeper(&folder);
    let (deleted, late_sets) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
    let shared = (deleted.clone(), late_sets.clone());
    let before = move |request: &[u8]| {
        let (deleted, late_sets) = &shared;
        match request.get(8..12) {
            Some(DELETE) => deleted.store(true, SeqCst),
            Some(SET) if deleted.load(SeqCst) => drop(late_sets.fetch_add(1, SeqCst)),
            Some(SET) if !request.ends_with(ANY_VERSION) => std::thread::sleep(Duration::from_millis(100)),
            _ => {}
        }
        false
    };
    let port = proxy::start(server.port, before, |_| None);
    let args = format!(
        "test -q -t plain.toml --model linearizable -c 10 --time-limit 2s --running 127.0.0.1:{port}"
    );
    let is_enough = |_: &Said| ["delete", "cas"].iter().all(|f| count(&folder, &[f], Type::Ok) > 0);
    let run = |args: &str| {
        deleted.store(false, SeqCst);
        folder.squall_once(args)
    };
    let said = folder.repeated(&args, is_enough, run).code(0);
    assert!(is_enough(&said), "{said:#?}");
    assert_eq!(late_sets.load(SeqCst), 0, "znodes are deleted only after the run");
}

/// Starts RabbitMQ and Erlang's port mapper.
pub(super) fn start_rabbitmq_or_skip(folder: &Folder) -> Option<[Server; 2]> {
    const SERVER: &str = "/usr/lib/rabbitmq/bin/rabbitmq-server";
    if !has(&["epmd"]) || !has_file(SERVER) {
        return None;
    }
    // Erlang would start this daemon itself, and leave it running.
    let epmd = Server::start(folder, "epmd -address 127.0.0.1 -port PORT");
    let (port, home) = (ports::reserve(), folder.path());
    let mut command = folder.command(SERVER);
    command.env("HOME", home).env("ERL_EPMD_PORT", epmd.port.to_string()).env("LANG", "C.UTF-8");
    for name in ["MNESIA_BASE", "LOG_BASE", "CONFIG_FILE", "ENABLED_PLUGINS_FILE", "CONF_ENV_FILE"] {
        command.env(format!("RABBITMQ_{name}"), home.join(name));
    }
    for (name, value) in [
        ("NODENAME", "rabbit@localhost"),
        ("NODE_IP_ADDRESS", "127.0.0.1"),
        ("NODE_PORT", &port.to_string()),
        ("DIST_PORT", &ports::reserve().to_string()),
        // With this, the start script execs the server, so the server is killed when the test ends.
        ("ALLOW_INPUT", "1"),
        ("SERVER_ADDITIONAL_ERL_ARGS", "-noinput -kernel inet_dist_use_interface {127,0,0,1}"),
    ] {
        command.env(format!("RABBITMQ_{name}"), value);
    }
    Some([Server::start_on(&mut command, port), epmd])
}

#[test]
fn rabbitmq() {
    let folder = Folder::new();
    let Some([server, _epmd]) = start_rabbitmq_or_skip(&folder) else { return };
    // basic.publish, and basic.nack.
    let nack = b"\x01\0\x01\0\0\0\x0d\0\x3c\0\x78\0\0\0\0\0\0\0\x01\0\xce";
    is_never_wrong(&folder, &server, "-t rabbitmq -w queue", b"\0\x3c\0\x28", nack);
}

/// MQTT 3.1.1 has no error replies: a broker closes the connection.
#[test]
fn mosquitto() {
    if has(&["mosquitto"]) {
        let folder = Folder::new();
        // Without a configuration it listens on the loopback only.
        let server = Server::start(&folder, "mosquitto -p PORT");
        // A retained PUBLISH of a number.
        let is_write = |request: &[u8]| {
            request[0] == 0x33
                && request.last().is_some_and(u8::is_ascii_digit)
                && !contains(request, b"probe")
        };
        survives_spoiling(&folder, &server, "-t mosquitto", is_write, |_| None);
    }
}

/// Regression: a broker that acknowledges and drops unauthorized messages was reported as losing them.
#[test]
fn mosquitto_is_judged_only_where_the_user_may_publish() {
    if !has(&["mosquitto"]) {
        return;
    }
    for (topics, code) in [("squall/#", 0), ("app/#", 4)] {
        let folder = Folder::new();
        let target = folder.squall("explain mosquitto").code(0).stdout;
        let target = target
            .replace("user root\n", "acl_file acl\nuser root\n")
            .replace("[files]", &format!("[files]\nacl = 'topic {topics}'"));
        folder.write("mosquitto.toml", target);
        let said = folder.squall("test -q -t mosquitto.toml --rate 100 --time-limit 1s").code(code);
        assert_eq!(said.stderr.contains("below squall/"), code == 4, "{said:#?}");
    }
}
