//! Servers that require a password and TLS.

use squall_testkit::{has, skip};
use std::fs;

use crate::servers::Server;
use crate::squall::{Folder, SQUALL, ended};

/// Creates a certificate authority, and a certificate for this machine that it has signed.
const CERTIFICATES: &str = "set -e
    new='-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes'
    openssl req -x509 $new -subj /CN=authority -keyout ca.key -out ca.pem
    openssl req $new -subj /CN=server -keyout server.key -out server.csr
    printf subjectAltName=DNS:localhost > names
    openssl x509 -req -in server.csr -CA ca.pem -CAkey ca.key -CAcreateserial -extfile names -out server.pem";

const PASSWORD: &str = "open-sesame";

#[test]
fn a_server_with_a_password_and_a_certificate_is_tested_and_its_password_is_kept_secret() {
    if !has(&["redis-server", "openssl"]) {
        return;
    }
    let folder = Folder::new();
    ended(folder.command("sh").args(["-c", CERTIFICATES])).code(0);
    folder.write("password", format!("{PASSWORD}\n"));
    let server = Server::start(
        &folder,
        &format!(
            "redis-server --port 0 --tls-port PORT --bind 127.0.0.1 --save  --requirepass {PASSWORD} \
             --tls-cert-file server.pem --tls-key-file server.key --tls-ca-cert-file ca.pem --tls-auth-clients no"
        ),
    );
    let test = format!("test -t redis --running localhost:{} --time-limit 1s", server.port);
    let refused = |options: &str, why: &str| {
        let said = folder.squall(&format!("{test} {options}"));
        assert!(said.code != 0 && said.stderr.contains(why), "{said:#?}");
    };
    refused(&format!("-o password={PASSWORD}"), "-o password-env=NAME or -o password-file=FILE");
    assert!(folder.runs().is_empty());

    let said = folder.squall(&format!("{test} -o ca=ca.pem -o password-file=password")).code(0);
    assert!(said.stdout.starts_with("VALID  register: "), "{said:#?}");
    assert!(said.line("again").contains("-o password-file=password"), "{said:#?}");
    let run = folder.run();
    for file in fs::read_dir(run.path("")).unwrap().flatten().filter(|file| file.path().is_file()) {
        let text = fs::read(file.path()).unwrap();
        let shows = text.windows(PASSWORD.len()).any(|part| part == PASSWORD.as_bytes());
        assert!(!shows, "{} shows the password", file.path().display());
    }
    // The run's keys are gone, so the clean-up was able to log in too.
    let mut keys = folder.command("redis-cli");
    keys.args(["--tls", "--cacert", "ca.pem", "-h", "localhost", "-p", &server.port.to_string(), "dbsize"]);
    assert_eq!(ended(keys.env("REDISCLI_AUTH", PASSWORD)).code(0).stdout.trim(), "0");

    // Each mistake is reported at once, before the run starts.
    let client = |options: &str, why: &str| {
        let args = format!("client redis --running 127.0.0.1:{} {options}", server.port);
        let said = ended(folder.command(SQUALL).args(args.split(' ')).env("WRONG", "wrong"));
        assert!(said.code != 0 && said.stderr.contains(why), "{said:#?}");
    };
    client("-o tls=true -o password-file=password", "self-signed certificate in certificate chain");
    client("-o ca=ca.pem -o password-file=password", "IP address mismatch");
    let by_name =
        format!("client redis --running localhost:{} -o ca=ca.pem -o password-env=WRONG", server.port);
    let said = ended(folder.command(SQUALL).args(by_name.split(' ')).env("WRONG", "wrong"));
    assert!(said.code != 0 && said.stderr.contains("WRONGPASS"), "{said:#?}");
}

/// Creates an X.509 version 1 client certificate, and a self-signed server certificate.
const PLAIN_CERTIFICATES: &str = "
    openssl req $new -subj /CN=client -keyout me.key | openssl x509 -req -CA ca.pem -CAkey ca.key -out me.pem
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout own.key -out own.pem";

#[test]
fn tls_with_client_certificates_needs_no_openssl_program() {
    if !has(&["redis-server", "openssl"]) {
        return;
    }
    let folder = Folder::new();
    ended(folder.command("sh").args(["-c", &format!("{CERTIFICATES}{PLAIN_CERTIFICATES}")])).code(0);
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        let server = Server::start(
            &folder,
            &format!(
                "redis-server --port 0 --tls-port PORT --bind 127.0.0.1 --save  --tls-protocols {protocol} \
                 --tls-cert-file own.pem --tls-key-file own.key --tls-ca-cert-file ca.pem"
            ),
        );
        let without_programs = |command: &str, options: &str| {
            let args = format!("{command} redis --running localhost:{} {options}", server.port);
            let mut squall = folder.command(SQUALL);
            ended(squall.args(args.split(' ')).env("PATH", folder.path()).env("SSL_CERT_FILE", "own.pem"))
        };
        let said =
            without_programs("test -t", "--time-limit 1s -o ca=own.pem -o cert=me.pem -o key=me.key").code(0);
        assert!(said.stdout.starts_with("VALID  register: "), "{said:#?}");
        // Without `ca`, the system's certificate authorities are used; here `SSL_CERT_FILE` supplies them.
        without_programs("client", "-o cert=me.pem -o key=me.key").code(0);
        let said = without_programs("client", "-o ca=own.pem");
        assert_ne!(said.code, 0, "the server requires a client certificate: {said:#?}");
    }
}

#[test]
fn a_redis_probe_logs_in_and_its_reply_is_json() {
    if !has(&["redis-server"]) {
        return;
    }
    let folder = Folder::new();
    folder.write("password", PASSWORD);
    let test = |ready: &str| {
        let file = format!(
            r#"nodes = 1
            process = [{{ name = "redis", argv = ["redis-server", "--requirepass", "{PASSWORD}"] }}]
            client = {{ driver = "redis", login = {{ password-file = "password" }} }}
            ready = {{ tcp = 6379, {ready} }}"#
        );
        folder.write("redis.toml", file);
        folder.squall("test -t redis.toml --time-limit 1s")
    };
    test(r#"redis = ["ROLE"], at = "/0", contains = "master""#).code(0);
    test(r#"redis = ["ROLE"], at = "/1", contains = "master", within = "1s""#).code(4);
    test(r#"redis = ["ECHO", "a b"], contains = "a b""#).code(0);
    let refused = test(r#"redis = ["NO-SUCH-COMMAND"], within = "5s""#).code(4);
    assert!(refused.stderr.contains("unexpected answer: ERR unknown command"), "{refused:#?}");
}

/// Starts a PostgreSQL that has TLS and requires this password by SCRAM, or skips the test.
fn start_postgres_or_skip(folder: &Folder, password: &str) -> Option<Server> {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let Some(bin) =
        versions.map(|version| version.path().join("bin")).find(|bin| bin.join("initdb").exists())
    else {
        skip("not installed: postgresql");
        return None;
    };
    has(&["openssl", "python3"]).then(|| {
        folder.write("password", password);
        ended(folder.unprivileged("sh").args(["-c", CERTIFICATES])).code(0);
        let init = "-N -E UTF8 --no-locale -A scram-sha-256 --pwfile password -U postgres db";
        ended(folder.unprivileged(bin.join("initdb")).args(init.split(' '))).code(0);
        let start = "-D db -h 127.0.0.1 -p PORT -k /tmp -l --ssl-cert-file=../server.pem --ssl-key-file=../server.key";
        Server::start_as(folder.unprivileged(bin.join("postgres")), start)
    })
}

/// The server normalizes the first password, and takes the second as it is, because SASLprep prohibits it.
#[test]
fn a_password_outside_of_ascii_is_normalized_as_postgres_does() {
    for password in ["\u{2168}\u{a0}e\u{301}\u{ad}", "\u{2168}\u{e000}"] {
        let folder = Folder::new();
        let Some(server) = start_postgres_or_skip(&folder, password) else { return };
        let test = "test -t postgres -w set --time-limit 1s -o password-file=password";
        folder.squall(&format!("{test} --running 127.0.0.1:{}", server.port)).code(0);
    }
}

/// Answers every request as Patroni answers `/cluster`. With TLS, it requires the server name `localhost`.
const PATRONI_API: &str = r#"
import http.server, json, ssl, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        open(sys.argv[3] + ".log", "a").write(self.headers["Host"] + self.path + "\n")
        self.send_response(200)
        self.end_headers()
        leader = {"role": "leader", "host": "localhost", "port": int(sys.argv[2])}
        self.wfile.write(json.dumps({"members": [leader]}).encode())
server = http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler)
if sys.argv[3] == "tls":
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("server.pem", "server.key")
    context.sni_callback = lambda _, name, __: None if name == "localhost" else ssl.ALERT_DESCRIPTION_UNRECOGNIZED_NAME
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
"#;

#[test]
fn the_api_of_patroni_may_be_plain_or_encrypted() {
    let folder = Folder::new();
    let Some(server) = start_postgres_or_skip(&folder, PASSWORD) else { return };
    folder.write("api.py", PATRONI_API);
    for mode in ["plain", "tls"] {
        let api = Server::start(&folder, &format!("python3 api.py PORT {} {mode}", server.port));
        let test = "test -t patroni -w set --time-limit 1s -o password-file=password -o ca=ca.pem";
        folder.squall(&format!("{test} --running localhost:{}", api.port)).code(0);
        let log = fs::read_to_string(folder.path().join(format!("{mode}.log"))).unwrap();
        // The client asks for the first path, and the probe for a settled cluster for the second.
        for path in ["cluster", "health"] {
            assert!(log.contains(&format!("localhost:{}/{path}", api.port)), "{mode}: {log}");
        }
    }
}
