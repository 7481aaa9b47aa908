//! The built-in clients on real servers: an operation that they record as `fail` never took effect.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use squall_checkers::Type;
use squall_testkit::{has, skip};

use crate::servers::Server;
use crate::squall::{Folder, Said, ended, until};

/// A proxy that lets every write through, and spoils the answer to every fifth one: in turns it cuts the connection,
/// or answers with an error that no manual lists.
struct Spoiler {
    /// Bytes by which a write is recognized.
    write: &'static [u8],
    error: &'static [u8],
    writes: AtomicUsize,
}

impl Spoiler {
    /// Starts it before a server, and returns its port. Its threads end with the test's process.
    fn start(server: u16, write: &'static [u8], error: &'static [u8]) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let spoiler = Arc::new(Spoiler { write, error, writes: AtomicUsize::new(0) });
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (spoiler, server) = (spoiler.clone(), TcpStream::connect(("127.0.0.1", server)).unwrap());
                thread::spawn(move || spoiler.serve(&client, &server));
            }
        });
        port
    }

    fn serve(&self, client: &TcpStream, server: &TcpStream) {
        let is_spoiled = AtomicBool::new(false);
        let pass = |mut from: &TcpStream, each: &dyn Fn(&[u8]) -> bool| {
            let mut bytes = [0; 1 << 16];
            from.set_nodelay(true).unwrap();
            while matches!(from.read(&mut bytes), Ok(length @ 1..) if each(&bytes[..length])) {}
            [client, server].iter().for_each(|stream| drop(stream.shutdown(Shutdown::Both)));
        };
        let send = |mut to: &TcpStream, bytes: &[u8]| to.write_all(bytes).is_ok();
        thread::scope(|scope| {
            scope.spawn(|| {
                pass(client, &|request| {
                    let is_write = request.windows(self.write.len()).any(|part| part == self.write);
                    let is_fifth = is_write && self.writes.fetch_add(1, Ordering::SeqCst) % 5 == 4;
                    is_spoiled.fetch_or(is_fifth, Ordering::SeqCst);
                    send(server, request)
                });
            });
            pass(server, &|answer| match is_spoiled.swap(false, Ordering::SeqCst) {
                true if self.writes.load(Ordering::SeqCst) % 10 < 5 => false,
                true => send(client, self.error),
                false => send(client, answer),
            });
        });
    }
}

/// Runs a test through the proxy. Every write takes effect, so none may be `fail` and the run must be valid.
fn is_never_wrong(folder: &Folder, server: &Server, args: &str, write: &'static [u8], error: &'static [u8]) {
    let port = Spoiler::start(server.port, write, error);
    let writes = |kind| {
        let history = folder.latest().history();
        history.iter().filter(|op| op.kind() == kind && ["add", "write"].contains(&op.f())).count()
    };
    let args = format!("test -q {args} -c 1 --rate 100 --time-limit 1s --running 127.0.0.1:{port}");
    let said: Said = folder.squall_until(&args, |_| writes(Type::Info) >= 4).code(0);
    assert!(writes(Type::Info) >= 4 && writes(Type::Fail) == 0, "{said:#?}");
}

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

#[test]
fn nats() {
    if has(&["nats-server"]) {
        let folder = Folder::new();
        let server = Server::start(&folder, "nats-server -js -sd . -a 127.0.0.1 -p PORT");
        // The built-in file would probe the monitoring port.
        folder.write(
            "plain.toml",
            "process = [{ name = 'nats', argv = ['nats-server'] }]\nclient.driver = 'nats'",
        );
        is_never_wrong(&folder, &server, "-t plain.toml -w set", b"PUB squall", b"-ERR 'odd'\r\n");
    }
}

#[test]
fn postgres() {
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let Some(bin) =
        versions.map(|version| version.path().join("bin")).find(|bin| bin.join("initdb").exists())
    else {
        return skip("not installed: postgresql");
    };
    let folder = Folder::new();
    ended(folder.unprivileged(bin.join("initdb")).args(["-N", "-A", "trust", "-U", "postgres", "db"]))
        .code(0);
    let server =
        Server::start_as(folder.unprivileged(bin.join("postgres")), "-D db -h 127.0.0.1 -p PORT -k /tmp");
    // 40003 is statement_completion_unknown.
    let error = b"E\0\0\0\x11C40003\0Modd\0\0Z\0\0\0\x05I";
    is_never_wrong(&folder, &server, "-t postgres -w set", b"INSERT", error);
}

/// With `autocommit=0` every write was lost.
#[test]
fn mariadb() {
    if !has(&["mariadbd", "mariadb-install-db", "mariadb"]) {
        return;
    }
    let folder = Folder::new();
    let data = format!("--no-defaults --datadir={}/db", folder.path().display());
    ended(folder.unprivileged("mariadb-install-db").args(data.split(' '))).code(0);
    let options = "--socket=socket --bind-address=127.0.0.1 --port=PORT --skip-grant-tables --autocommit=0";
    let server = Server::start_as(folder.unprivileged("mariadbd"), &format!("{data} {options}"));
    let create = ["--no-defaults", "-S", "db/socket", "-e", "CREATE DATABASE squall"];
    until("the database", || (ended(folder.command("mariadb").args(create)).code == 0).then_some(()));
    // 2013, a lost connection, as a proxy passes it on.
    is_never_wrong(&folder, &server, "-t mariadb -w set", b"INSERT", b"\x0c\0\0\x01\xff\xdd\x07#HY000odd");
}

/// A broker that acknowledged and dropped what the user may not publish was accused of losing it.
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
