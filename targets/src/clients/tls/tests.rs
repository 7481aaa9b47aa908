//! Handshakes with a server on loopback, with certificates that openssl(1) makes as the manuals of databases describe.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use reqwest::Method;
use rustls::server::WebPkiClientVerifier;
use rustls::version::{TLS12, TLS13};
use rustls::{RootCertStore, ServerConfig, SupportedProtocolVersion};
use serde_json::{Value, json};
use squall_workloads::Node;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::clients::endpoints::{Endpoint, Endpoints};
use crate::clients::http::{Failure, Http};

/// Writes `NAME.pem` and `NAME.key` for each certificate. `twin` has the name of `ca` and another key.
const CERTIFICATES: &str = r#"set -e
    ec='-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes'
    own() { n=$1 s=$2; shift 2; openssl req -x509 -subj "/O=test/CN=$s" -keyout $n.key -out $n.pem "$@"; }
    issue() {
        n=$1 s=$2 by=$3 ext=$4; shift 4
        [ -z "$ext" ] || { printf "$ext" > $n.ext; set -- "$@" -extfile $n.ext; }
        openssl req $ec -subj "/CN=$s" -keyout $n.key |
            openssl x509 -req -CA $by.pem -CAkey $by.key -CAcreateserial -out $n.pem "$@"
    }
    own ca authority $ec
    own twin authority $ec
    own self localhost -newkey rsa:2048 -nodes -days 36500 -addext basicConstraints=critical,CA:TRUE
    own self-ip db $ec -addext subjectAltName=IP:127.0.0.1
    issue names other ca subjectAltName=DNS:localhost,IP:127.0.0.1
    issue moved other ca subjectAltName=IP:127.0.0.9
    issue bare localhost ca ''
    issue wild '*.db.test' ca basicConstraints=CA:FALSE
    issue forged localhost twin ''
    issue expired localhost ca '' -days -1
    issue client localhost ca extendedKeyUsage=clientAuth
    issue middle middle ca basicConstraints=CA:TRUE
    issue deep deep middle subjectAltName=DNS:localhost
    own leaf localhost $ec -addext basicConstraints=critical,CA:FALSE -config /dev/null
    issue by-leaf db leaf subjectAltName=DNS:db
    issue old-ca old ca basicConstraints=CA:TRUE -days -1
    issue by-old localhost old-ca subjectAltName=DNS:localhost
    issue ca-client localhost ca 'basicConstraints=CA:TRUE\nextendedKeyUsage=clientAuth'
    issue lists localhost ca keyUsage=cRLSign
    issue server localhost ca 'keyUsage=digitalSignature\nextendedKeyUsage=clientAuth,serverAuth'
    cat middle.pem >> deep.pem
    openssl x509 -in client.pem -outform der -out binary.pem
    openssl pkey -in client.key -outform der -out binary.key"#;

struct Files(tempfile::TempDir);

impl Files {
    fn new_or_skip() -> Option<Files> {
        if !squall_testkit::has(&["openssl"]) {
            return None;
        }
        let folder = tempfile::tempdir().unwrap();
        let made = Command::new("sh").args(["-c", CERTIFICATES]).current_dir(&folder).output().unwrap();
        assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
        Some(Files(folder))
    }

    fn path(&self, name: &str, extension: &str) -> PathBuf {
        self.0.path().join(name).with_extension(extension)
    }

    fn client(&self, ca: &str, cert: &str, key: &str) -> Result<Tls> {
        let (cert_path, key_path) = (self.path(cert, "pem"), self.path(key, "key"));
        Tls::new(Some(&self.path(ca, "pem")), (!cert.is_empty()).then_some((&cert_path, &key_path)))
    }

    /// A server that shows `cert` and signs with `key`, and that may require a client certificate issued by `ca`.
    fn server(
        &self,
        cert: &str,
        key: &str,
        version: &'static SupportedProtocolVersion,
        mutual: bool,
    ) -> ServerConfig {
        let provider = self.client("ca", "", "").unwrap().connector.config().crypto_provider().clone();
        let builder =
            ServerConfig::builder_with_provider(provider.clone()).with_protocol_versions(&[version]).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates(&self.path("ca", "pem")).unwrap());
        let builder = match mutual {
            true => builder.with_client_cert_verifier(
                WebPkiClientVerifier::builder_with_provider(roots.into(), provider).build().unwrap(),
            ),
            false => builder.with_no_client_auth(),
        };
        let key = any_supported_type(&PrivateKeyDer::from_pem_file(self.path(key, "key")).unwrap()).unwrap();
        let identity = CertifiedKey::new(certificates(&self.path(cert, "pem")).unwrap(), key);
        builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
    }
}

/// Sends `bytes` bytes without flushing, and reads the answer of a server that then closes without `close_notify`.
async fn exchange(client: &Tls, host: &str, server: ServerConfig, bytes: usize) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let stream = TcpStream::connect(listener.local_addr()?).await?;
    tokio::spawn(async move {
        let mut stream = TlsAcceptor::from(Arc::new(server)).accept(listener.accept().await?.0).await?;
        stream.read_exact(&mut vec![0; bytes]).await?;
        stream.write_all(b"done").await?;
        stream.flush().await
    });
    let (mut stream, mut answer) = (client.encrypt(stream, host).await?, String::new());
    stream.write_all(&vec![7; bytes]).await?;
    stream.read_to_string(&mut answer).await?;
    ensure!(answer == "done", "the answer is {answer:?}");
    Ok(())
}

#[tokio::test]
async fn server_certificates_are_judged_as_openssl_judges_them() {
    let Some(files) = Files::new_or_skip() else { return };
    for (cert, ca, host, refusal) in [
        ("names", "ca", "localhost", None),
        ("names", "ca", "127.0.0.1", None),
        ("names", "ca", "other", Some("hostname mismatch")),
        ("names", "ca", "127.0.0.2", Some("IP address mismatch")),
        ("names", "self", "localhost", Some("unable to get local issuer certificate")),
        ("names", "twin", "localhost", Some("invalid certificate")),
        ("deep", "ca", "localhost", None),
        ("bare", "ca", "LocalHost", None),
        ("bare", "ca", "elsewhere", Some("hostname mismatch")),
        ("bare", "ca", "127.0.0.1", Some("IP address mismatch")),
        ("wild", "ca", "n1.db.test", None),
        ("wild", "ca", "a.n1.db.test", Some("hostname mismatch")),
        ("self", "self", "localhost", None),
        ("self", "self", "test", Some("hostname mismatch")),
        ("self", "ca", "localhost", Some("self-signed certificate (option ca")),
        ("self-ip", "self-ip", "127.0.0.1", None),
        ("twin", "ca", "authority", Some("self-signed certificate (option ca")),
        ("forged", "ca", "localhost", Some("certificate")),
        ("expired", "ca", "localhost", Some("certificate has expired")),
        ("client", "ca", "localhost", Some("unsuitable certificate purpose")),
        ("ca-client", "ca", "localhost", Some("unsuitable certificate purpose")),
        ("lists", "ca", "localhost", Some("unsuitable certificate purpose")),
        ("server", "ca", "localhost", None),
        ("leaf", "leaf", "localhost", None),
        ("by-leaf", "leaf", "db", Some("invalid CA certificate")),
        ("by-old", "old-ca", "localhost", Some("invalid CA certificate")),
    ] {
        for version in [&TLS12, &TLS13] {
            let (client, server) =
                (files.client(ca, "", "").unwrap(), files.server(cert, cert, version, false));
            match (exchange(&client, host, server, 1).await, refusal) {
                (Ok(()), None) => {}
                (Err(error), Some(reason)) if error.to_string().contains(reason) => {}
                (outcome, _) => panic!("{cert} under {ca} for {host} with {version:?}: {outcome:?}"),
            }
        }
    }
}

#[tokio::test]
async fn a_server_must_own_the_key_of_its_certificate() {
    let Some(files) = Files::new_or_skip() else { return };
    for version in [&TLS12, &TLS13] {
        let server = files.server("bare", "forged", version, false);
        let error = exchange(&files.client("ca", "", "").unwrap(), "localhost", server, 1).await.unwrap_err();
        assert!(error.to_string().contains("BadSignature"), "{error}");
    }
}

#[tokio::test]
async fn a_client_shows_its_certificate() {
    let Some(files) = Files::new_or_skip() else { return };
    for (name, is_admitted) in [("client", true), ("binary", true), ("", false)] {
        let (client, server) =
            (files.client("ca", name, name).unwrap(), files.server("names", "names", &TLS13, true));
        assert_eq!(exchange(&client, "localhost", server, 1).await.is_ok(), is_admitted, "{name:?}");
    }
    files.client("ca", "bare", "bare").expect("a certificate of version 1 loads");

    fs::write(files.path("empty", "pem"), "").unwrap();
    fs::write(files.path("empty", "key"), "").unwrap();
    let error = |ca, cert, key| files.client(ca, cert, key).err().unwrap().to_string();
    assert!(error("ca", "client", "bare").contains("bare.key is not the key of"));
    assert!(error("ca", "client", "empty").ends_with("empty.key contains no unencrypted private key"));
    assert!(error("empty", "", "").ends_with("empty.pem contains no certificate"));
}

#[tokio::test]
async fn a_request_larger_than_the_socket_buffer_arrives_without_a_flush() {
    let Some(files) = Files::new_or_skip() else { return };
    let (client, server) =
        (files.client("ca", "", "").unwrap(), files.server("names", "names", &TLS13, false));
    exchange(&client, "localhost", server, 16 << 20).await.unwrap();
}

#[tokio::test]
async fn a_server_without_tls_is_reported() {
    for (answer, reason) in [("-ERR unknown command\r\n", "is not TLS"), ("", "does not answer")] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut server = listener.accept().await.unwrap().0;
        server.write_all(answer.as_bytes()).await.unwrap();
        server.shutdown().await.unwrap();
        let error = Tls::new(None, None).unwrap().encrypt(stream, "localhost").await.err().unwrap();
        assert!(error.to_string().contains(reason), "{error}");
    }
}

/// Calls a server that is known as `host`. It gives this answer to each request over TLS, and then closes without
/// `close_notify`. Returns the result and the number of requests that have arrived.
async fn call_https(
    files: &Files,
    certificate: &str,
    host: &str,
    answer: &'static str,
    secure: fn(Http, Option<Tls>) -> Http,
) -> (Result<Value, Failure>, usize) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(files.server(certificate, certificate, &TLS13, false)));
    let mut requests = 0;
    let serve = async {
        loop {
            let Ok(mut stream) = acceptor.accept(listener.accept().await.unwrap().0).await else { continue };
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap());
            }
            requests += 1;
            stream.write_all(answer.as_bytes()).await.unwrap();
            stream.flush().await.unwrap();
        }
    };
    let node = Node::new("n1", address.ip());
    let endpoints = Endpoints::default();
    endpoints.set(&[Endpoint { node: node.clone(), address, host: host.to_owned() }]);
    let http = Http::new(0, Duration::from_secs(600)).unwrap().at(endpoints);
    let http = secure(http, Some(files.client("ca", "", "").unwrap()));
    tokio::select! {
        result = http.call(Method::GET, &node, &["a"], None, None) => (result, requests),
        () = serve => unreachable!("the server never ends"),
    }
}

#[tokio::test]
async fn an_https_call_is_sent_once_and_fails_definitely_only_in_its_handshake() {
    const HOST: &str = "n1.db.test";
    const WITHOUT_LENGTH: &str = "HTTP/1.0 200 OK\r\n\r\n12";
    let Some(files) = Files::new_or_skip() else { return };
    for secure in [Http::over, Http::plain_then_over] {
        assert_eq!(call_https(&files, "wild", HOST, WITHOUT_LENGTH, secure).await, (Ok(json!(12)), 1));
    }
    for (host, reason) in [("other.test", "hostname mismatch"), ("127.0.0.1", "IP address mismatch")] {
        let (result, requests) = call_https(&files, "wild", host, WITHOUT_LENGTH, Http::over).await;
        let Failure { definite, error, .. } = result.unwrap_err();
        assert!(error.starts_with(&format!("connect: TLS with {host}: {reason}")), "{error}");
        assert!(definite && requests == 0);
    }
    for cut_off in [
        "",
        "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n12",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n12\r\n",
    ] {
        let (result, requests) = call_https(&files, "wild", HOST, cut_off, Http::over).await;
        assert!(!result.unwrap_err().definite && requests == 1, "{cut_off}");
    }
}

/// Regression: after a container had come back at another address, its certificate was checked against that one.
#[tokio::test]
async fn https_checks_the_address_that_was_given_and_not_the_one_that_it_connects_to() {
    const ANSWER: &str = "HTTP/1.0 200 OK\r\n\r\n12";
    let Some(files) = Files::new_or_skip() else { return };
    assert_eq!(call_https(&files, "moved", "127.0.0.9", ANSWER, Http::over).await, (Ok(json!(12)), 1));
    let (result, _) = call_https(&files, "names", "127.0.0.9", ANSWER, Http::over).await;
    assert!(result.unwrap_err().error.contains("IP address mismatch"));
}

#[test]
fn a_damaged_certificate_causes_no_panic() {
    let Some(files) = Files::new_or_skip() else { return };
    let der = certificates(&files.path("bare", "pem")).unwrap().remove(0).to_vec();
    for at in 0..der.len() {
        assert!(Certificate::parse(&der[..at]).is_none());
        for byte in [0, 0x7f, 0x80, 0x83, 0xff] {
            let mut damaged = der.clone();
            damaged[at] = byte;
            assert!(!Certificate::parse(&damaged).is_some_and(|it| it.has_common_name("elsewhere")));
        }
    }
}
