//! Compares the relay with real peers, and with no relay, by all that the two sockets of a connection show.

use std::collections::BTreeMap;

use serde_json::Value;
use squall_testkit::{has, has_fuse, runs_long_tests};

use super::{json_lines, make_certificate, points};
use crate::squall::Folder;

const DETERMINISTIC: &str = " --deterministic --seed 1";
const WATCHED: &str = "points = 'calls'\n";

/// The observations of each side in each scene of `peers.py`.
type Seen = BTreeMap<(&'static str, String), Value>;

fn folder_or_skip() -> Option<Folder> {
    let folder = has(&["python3", "openssl"]).then(Folder::new)?;
    folder.write("peers.py", include_str!("peers.py"));
    make_certificate(&folder, "callee");
    Some(folder)
}

/// A target whose two nodes run this script with their names and these arguments.
fn write_target(folder: &Folder, script: &str, arguments: &[&str]) {
    let process = |node: usize, name: &str| {
        let script = format!("{{folder}}/{script}");
        format!(
            "[[process]]\nname = '{name}'\non = [{node}]\nargv = {:?}\n",
            [&["python3", &script, name], arguments].concat()
        )
    };
    let load = "load = [{ name = 'a', copies = 2, run = ['bash', '-c', 'echo >/dev/tcp/10.92.0.2/7000; sleep 0.05'] }]";
    folder.write(
        "app.toml",
        format!(
            "nodes = 2\nready = {{ tcp = 7000 }}\n{load}\n{}{}",
            process(1, "callee"),
            process(2, "caller")
        ),
    );
}

fn play(folder: &Folder, scenes: &[&str], schedule: &str, (seconds, flags): (u32, &str)) -> Seen {
    write_target(folder, "peers.py", scenes);
    folder.write("faults.toml", schedule);
    let _ = std::fs::remove_dir_all(folder.results());
    let schedule = if schedule.is_empty() { "" } else { " --schedule faults.toml" };
    folder.squall_once(&format!("test -t app.toml{schedule} --time-limit {seconds}s{flags}")).code(0);
    let of = |side| {
        json_lines(&folder.run(), side)
            .into_iter()
            .map(move |it| ((side, it["scene"].as_str().unwrap().to_owned()), it["seen"].clone()))
    };
    of("caller").chain(of("callee")).collect()
}

fn faults_are_those_of_real_peers(flags: &str) {
    const ACTS: [&str; 8] = [
        "lose-request",
        "lose-reply",
        "lose-request+silent",
        "lose-reply+silent",
        "delay-reply",
        "error",
        "error-after",
        "duplicate",
    ];
    let Some(folder) = folder_or_skip() else { return };
    let names = ACTS.map(|act| act.replace('+', "-"));
    let scenes = Vec::from_iter(
        names.iter().flat_map(|name| ["caller", "callee"].map(|side| format!("{name}.{side}"))),
    );
    let real = play(&folder, &Vec::from_iter(scenes.iter().map(String::as_str)), "", (4, flags));
    let steps = ACTS
        .iter()
        .zip(&names)
        .map(|(act, name)| format!("[[step]]\nfault = 'call:{act}@*>* * /{name}'\nfor = '1s'\n"));
    let injected =
        play(&folder, &names.each_ref().map(String::as_str), &String::from_iter(steps), (4, flags));
    for name in names {
        for (side, actor) in [("caller", "callee"), ("callee", "caller")] {
            assert_eq!(
                injected[&(side, name.clone())],
                real[&(side, format!("{name}.{actor}"))],
                "{name}, {side}"
            );
        }
    }
}

#[test]
fn each_fault_looks_as_if_the_other_side_had_really_failed_so() {
    faults_are_those_of_real_peers("");
}

#[test]
#[cfg(target_arch = "x86_64")]
fn also_in_a_deterministic_run() {
    if !runs_long_tests() {
        return;
    }
    faults_are_those_of_real_peers(DETERMINISTIC);
    let Some(folder) = folder_or_skip() else { return };
    let scenes = ["refused", "mapped", "bound", "garbage", "unreachable", "tls", "tls-old"];
    assert_invisible(&folder, &scenes, &step("partition:one", 4), (8, DETERMINISTIC), 13);
    for fault in ["kill:caller", "kill:callee", "power:caller", "power:callee"] {
        assert_invisible(&folder, &["idle", "unread"], &step(fault, 1), (3, DETERMINISTIC), 2);
    }
}

fn step(fault: &str, seconds: u32) -> String {
    format!("[[step]]\nat = '1500ms'\nfor = '{seconds}s'\nfault = '{fault}'\n")
}

/// Checks that this many observations are the same with and without the relay.
#[track_caller]
fn assert_invisible(
    folder: &Folder,
    scenes: &[&str],
    schedule: &str,
    how: (u32, &str),
    count: usize,
) -> Seen {
    let [direct, relayed] =
        ["", WATCHED].map(|start| play(folder, scenes, &format!("{start}{schedule}"), how));
    assert!(direct == relayed && direct.len() == count, "{direct:#?}\n{relayed:#?}");
    direct
}

#[test]
fn watching_changes_nothing_without_a_fault() {
    let Some(folder) = folder_or_skip() else { return };
    let scenes = ["refused", "mapped", "bound", "garbage", "large.50", "tls", "tls-old", "tls-ragged"];
    assert_invisible(&folder, &scenes, "", (6, ""), 15);
    let keys = Vec::from_iter(points(&folder.run()).into_iter().map(|point| point.key));
    assert!(
        ["tls", "tls-old", "large"].iter().all(|it| keys.contains(&format!("caller>callee POST /{it}"))),
        "{keys:?}"
    );
}

#[test]
fn nor_during_a_partition() {
    let Some(folder) = folder_or_skip() else { return };
    let seen = assert_invisible(
        &folder,
        &["unreachable", "keep-alive", "user-time-out"],
        &step("partition:one", 4),
        (9, ""),
        4,
    );
    assert_eq!(format!("{seen:?}").matches("ETIMEDOUT").count(), 2, "{seen:#?}");
}

#[test]
fn a_connection_that_is_silent_for_ever_looks_like_one_whose_packets_are_dropped() {
    let Some(folder) = folder_or_skip() else { return };
    let forget = "[[step]]\nfault = 'call:lose-request+forever@*>* * /half-open'\nfor = '100ms'\n";
    let [dropped, forgotten] =
        [&step("partition:one", 4), forget].map(|schedule| play(&folder, &["half-open"], schedule, (6, "")));
    assert!(
        dropped == forgotten && format!("{dropped:?}").contains("ETIMEDOUT"),
        "{dropped:#?}\n{forgotten:#?}"
    );
}

#[test]
fn nor_when_either_side_dies() {
    let Some(folder) = folder_or_skip().filter(|_| has_fuse()) else { return };
    for fault in ["kill:caller", "kill:callee", "power:caller", "power:callee"] {
        assert_invisible(&folder, &["idle", "unread"], &step(fault, 1), (3, ""), 2);
    }
}

/// The callee keeps its key only in memory. A caller that verifies exits on any error.
const WITHOUT_KEY: &str = r#"
import http.server, os, socket, ssl, sys, time, urllib.request
here = os.path.dirname(__file__)
if sys.argv[1] == "callee":
    context, server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), http.server.HTTPServer
    context.load_cert_chain(f"{here}/cert.pem", f"{here}/key.pem", "secret")
    server = server(("", 7000), http.server.SimpleHTTPRequestHandler)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    server.serve_forever()
context, ready = ssl.create_default_context(cafile=f"{here}/cert.pem"), socket.create_server(("", 7000))
if sys.argv[2] == "trusting":
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
while True:
    time.sleep(0.1)
    if not socket.socket().connect_ex(("callee", 7000)):
        print(urllib.request.urlopen("https://callee:7000/", context=context).status, flush=True)
"#;

#[test]
fn without_the_key_a_link_is_read_unless_its_caller_verifies() {
    let Some(folder) = folder_or_skip() else { return };
    let encrypt = "openssl pkey -in key.pem -aes128 -passout pass:secret -out new && mv new key.pem";
    crate::squall::ended(folder.command("sh").args(["-c", encrypt])).code(0);
    folder.write("tls.py", WITHOUT_KEY);
    folder.write("faults.toml", WATCHED);
    for (caller, name, warnings) in [("trusting", "GET /", 0), ("verifying", "send 1", 1)] {
        write_target(&folder, "tls.py", &[caller]);
        let said = folder.squall_once("test -t app.toml --schedule faults.toml --time-limit 3s").code(0);
        let run = folder.latest();
        assert_eq!(format!("{said:?}").matches("caller>callee were not read").count(), warnings, "{said:#?}");
        assert!(points(&run).iter().any(|point| point.key == format!("caller>callee {name}")), "{said:#?}");
        assert!(json_lines(&run, "caller").contains(&200.into()));
    }
}

/// The callee asks for a certificate after the handshake. If it cannot, it stays silent or forbids the request.
const LATE_LOGIN: &str = r#"
import contextlib, http.client, os, socket, ssl, sys, time
here, (role, refusal), links = os.path.dirname(__file__), sys.argv[1:3], []
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if role == "callee" else ssl.PROTOCOL_TLS_CLIENT)
context.load_cert_chain(f"{here}/cert.pem", f"{here}/key.pem")
context.load_verify_locations(f"{here}/cert.pem")
context.post_handshake_auth, context.verify_mode, listener = True, ssl.CERT_REQUIRED, socket.create_server(("", 7000))
while True:
    with contextlib.suppress(OSError):
        if role == "caller":
            time.sleep(0.1)
            with contextlib.closing(http.client.HTTPSConnection("callee", 7000, timeout=1, context=context)) as link:
                link.request("GET", "/")
                print(link.getresponse().status, flush=True)
            continue
        links.append(link := context.wrap_socket(listener.accept()[0], server_side=True))
        link.recv(999)
        try:
            link.verify_client_post_handshake()
            link.sendall(b"HTTP/1.1 204 OK\r\n\r\n")
        except ssl.SSLError:
            link.sendall(b"HTTP/1.1 403 Forbidden\r\n\r\n" * (refusal == "forbidden"))
"#;

#[test]
fn a_link_is_passed_through_if_its_callee_asks_for_a_certificate_after_the_handshake() {
    let Some(folder) = folder_or_skip() else { return };
    folder.write("tls.py", LATE_LOGIN);
    folder.write("faults.toml", WATCHED);
    for refusal in ["silent", "forbidden"] {
        write_target(&folder, "tls.py", &[refusal]);
        let said = folder.squall_once("test -t app.toml --schedule faults.toml --time-limit 4s").code(0);
        assert!(format!("{said:?}").contains("let it ask during the handshake"), "{said:#?}");
        assert!(json_lines(&folder.latest(), "caller").contains(&204.into()));
    }
}

/// The callee forbids the first request, and never asks for a certificate. The caller dies of that.
const FORBIDDEN: &str = r#"
import http.client, os, socket, ssl, sys, time
here, (role, identity) = os.path.dirname(__file__), sys.argv[1:3]
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if role == "callee" else ssl.PROTOCOL_TLS_CLIENT)
if role == "callee" or identity == "certificate":
    context.load_cert_chain(f"{here}/cert.pem", f"{here}/key.pem")
context.load_verify_locations(f"{here}/cert.pem")
context.post_handshake_auth, listener, status = True, socket.create_server(("", 7000)), b"403"
if role == "callee":
    with socket.create_server(("", 7001)) as service:
        while True:
            with context.wrap_socket(service.accept()[0], server_side=True) as link:
                link.recv(999)
                link.sendall(b"HTTP/1.1 %s X\r\n\r\n" % status)
                status = b"204"
while not listener.accept()[0].recv(1):
    pass
link = http.client.HTTPSConnection("callee", 7001, context=context)
link.request("GET", "/")
assert link.getresponse().status == 204
time.sleep(999)
"#;

/// Regression: the relay took any 403 for a missed request for a certificate, and restarted the caller in a valid run.
#[test]
fn a_caller_that_dies_of_a_403_has_crashed_unless_it_had_a_certificate_to_show() {
    let Some(folder) = folder_or_skip() else { return };
    folder.write("tls.py", FORBIDDEN);
    folder.write("faults.toml", WATCHED);
    for (identity, code) in [("none", 1), ("certificate", 2)] {
        write_target(&folder, "tls.py", &[identity]);
        let said = folder.squall_once("test -t app.toml --schedule faults.toml --time-limit 3s").code(code);
        assert_eq!(said.stdout.contains("setup:TLS of caller>callee"), code == 2, "{said:#?}");
    }
}
