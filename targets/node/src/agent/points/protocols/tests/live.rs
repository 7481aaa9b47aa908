//! Real clients and servers, with a recording relay between them.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, thread};

use squall_testkit::{has, ports, search_path, skip};
use tempfile::TempDir;

use super::decode;

/// The user `nobody`. PostgreSQL refuses to run as root.
const UNPRIVILEGED: u32 = 65534;

struct Server {
    process: Child,
    port: u16,
    folder: TempDir,
}

fn shell(script: &str, folder: &TempDir, port: u16) -> Command {
    let mut command = Command::new("sh");
    command.args(["-ec", script]).current_dir(folder).stdin(Stdio::null()).env_clear();
    command.env("PATH", search_path()).env("HOME", folder.path()).env("PORT", port.to_string());
    if nix::unistd::geteuid().is_root() {
        command.uid(UNPRIVILEGED).gid(UNPRIVILEGED);
    }
    command
}

impl Server {
    /// Runs a script that executes a server on `$PORT`, and waits until the script `probe` succeeds.
    fn start(script: &str, probe: &str) -> Server {
        let (folder, port) = (tempfile::tempdir().unwrap(), ports::reserve());
        fs::set_permissions(&folder, fs::Permissions::from_mode(0o777)).unwrap();
        let process = shell(&format!("exec >log 2>&1; {script}"), &folder, port).spawn().unwrap();
        let server = Server { process, port, folder };
        let is_ready = (0..1200).any(|_| {
            thread::sleep(Duration::from_millis(50));
            shell(probe, &server.folder, port).output().unwrap().status.success()
        });
        assert!(is_ready, "{:?}", fs::read_to_string(server.folder.path().join("log")));
        server
    }

    /// Runs a client that connects to `$PORT`, and describes its requests, one connection after another.
    fn requests(&self, client: &str) -> Vec<String> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, is_done) = (listener.local_addr().unwrap(), AtomicBool::new(false));
        thread::scope(|scope| {
            let relays = scope.spawn(|| {
                let clients = listener.incoming().take_while(|_| !is_done.load(Ordering::SeqCst));
                clients.map(|client| scope.spawn(|| self.relay(client.unwrap()))).collect::<Vec<_>>()
            });
            let output = shell(client, &self.folder, address.port()).output();
            is_done.store(true, Ordering::SeqCst);
            TcpStream::connect(address).unwrap();
            assert!(output.as_ref().unwrap().status.success(), "{output:?}");
            let requests =
                relays.join().unwrap().into_iter().flat_map(|relay| decode(&relay.join().unwrap()));
            requests.filter(|request| request != "-").collect()
        })
    }

    /// Relays one connection and returns the client's bytes, read by read.
    fn relay(&self, client: TcpStream) -> Vec<Vec<u8>> {
        let server = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        thread::scope(|scope| {
            scope.spawn(|| (io::copy(&mut &server, &mut &client), client.shutdown(Shutdown::Write)));
            let (mut sends, mut buffer) = (Vec::new(), vec![0; super::PREFIX_MAX]);
            while let Ok(length @ 1..) = (&client).read(&mut buffer) {
                sends.push(buffer[..length].to_vec());
                // The server may have closed the connection before the client's last message.
                _ = (&server).write_all(&buffer[..length]);
            }
            _ = server.shutdown(Shutdown::Both);
            sends
        })
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // With SIGINT, PostgreSQL also ends its other processes.
        let pid = nix::unistd::Pid::from_raw(self.process.id().cast_signed());
        _ = nix::sys::signal::kill(pid, nix::sys::signal::SIGINT);
        _ = self.process.wait();
    }
}

#[test]
fn redis_cli() {
    if !has(&["redis-server", "redis-cli"]) {
        return;
    }
    let server =
        Server::start("exec redis-server --bind 127.0.0.1 --port $PORT --save ''", "redis-cli -p $PORT ping");
    let found = server.requests(
        r#"printf '%s\n' 'AUTH hunter2' 'set lock:17 ex NX EX 30' MULTI 'GET a' 'INCR counter' EXEC \
               "SET large $(printf %0100000d 0)" 'EVAL "return 1" 1 job:5 hunter2' | redis-cli -p $PORT"#,
    );
    let expected = [
        "redis AUTH (read)",
        "redis SET lock:N (30000 ms)",
        "redis MULTI (read)",
        "redis MULTI GET a (read)",
        "redis MULTI INCR counter",
        "redis EXEC INCR counter",
        "redis SET large",
        "redis EVAL job:N",
    ];
    // Some versions ask for the documentation of the commands.
    assert_eq!(Vec::from_iter(found.iter().filter(|it| !it.starts_with("redis COMMAND"))), expected);
}

#[test]
fn psql_and_pgbench() {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let Some(bin) = versions.map(|it| it.path().join("bin")).find(|bin| bin.join("pgbench").exists()) else {
        skip("not installed: postgresql");
        return;
    };
    let setup = format!("export PATH={}:$PATH PGHOST=127.0.0.1 PGPORT=$PORT PGUSER=postgres", bin.display());
    let server = Server::start(
        &format!("{setup}; initdb -N -A trust -U postgres db; exec postgres -F -D db -h 127.0.0.1 -k ''"),
        &format!("{setup}; pg_isready"),
    );
    let found = server.requests(&format!(
        r#"{setup}; psql -c 'CREATE TABLE "Stock" (n int)' -c 'SELECT pg_advisory_lock(7)' \
               -c 'BEGIN; /* a */ INSERT INTO public."Stock" VALUES (1); COMMIT'
           printf '%s\n' 'SELECT n FROM "Stock" FOR UPDATE;' 'UPDATE "Stock" SET n = 2;' >script
           pgbench -n -M prepared -t 2 -f script"#
    ));
    let (setup, found): (Vec<_>, Vec<_>) = found.iter().partition(|it| it.ends_with("(read)"));
    assert!(
        setup.iter().all(|it| ["postgres connect (read)", "postgres PREPARE (read)"].contains(&it.as_str()))
    );
    let psql = ["postgres CREATE Stock", "postgres SELECT pg_advisory_lock", "postgres INSERT Stock"];
    let pgbench = ["postgres SELECT Stock FOR UPDATE", "postgres UPDATE Stock"];
    assert_eq!(found, [&psql[..], &pgbench, &pgbench].concat());
}

#[test]
fn etcdctl_and_curl() {
    if !has(&["etcd", "etcdctl", "curl"]) {
        return;
    }
    let script = format!(
        "URL=http://127.0.0.1:$PORT; exec etcd --listen-client-urls $URL --advertise-client-urls $URL \
         --listen-peer-urls http://127.0.0.1:{}",
        ports::reserve()
    );
    let server = Server::start(&script, "etcdctl --endpoints 127.0.0.1:$PORT endpoint health");
    let requests = |client| {
        let found = server.requests(client);
        Vec::from_iter(found.into_iter().filter(|it| it != "http2 connect (read)"))
    };
    assert_eq!(
        requests("etcdctl --endpoints 127.0.0.1:$PORT put key hunter2"),
        ["http2 etcdserverpb.KV/Put"]
    );
    assert_eq!(
        requests(
            "URL=127.0.0.1:$PORT; printf %0100000d 0 >body
             curl -u ann:hunter2 -d @body $URL/charges $URL/v1/orders/17?key=hunter2 --next -I $URL/version \
                 --next -H 'Transfer-Encoding: chunked' -X PUT -d @body $URL/a $URL/b"
        ),
        [
            "http POST /charges",
            "http POST /v1/orders/N",
            "http HEAD /version (read)",
            "http PUT /a",
            "http PUT /b"
        ]
    );
    // Only the request matters: etcd may refuse HTTP/2 that is not gRPC.
    assert_eq!(
        requests("curl -m 20 --http2-prior-knowledge 127.0.0.1:$PORT/orders/17?key=hunter2 || true")[0],
        "http2 GET /orders/N (read)"
    );
}

#[test]
fn curl_over_tls() {
    if !has(&["openssl", "curl"]) {
        return;
    }
    let server = Server::start(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=a -keyout key -out cert
         exec openssl s_server -accept 127.0.0.1:$PORT -key key -cert cert -www",
        "curl -k https://127.0.0.1:$PORT",
    );
    for version in ["1.2", "1.3"] {
        let mut found =
            server.requests(&format!("curl -k --http1.1 --tls-max {version} https://127.0.0.1:$PORT"));
        found.dedup_by(|a, b| a == b && a.ends_with("(read)"));
        assert_eq!(found, ["tls handshake (read)", "tls send 1"], "TLS {version}");
    }
}
