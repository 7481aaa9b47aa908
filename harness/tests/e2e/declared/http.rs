//! The driver `http`, with the example of the manual.

use squall_testkit::has;

use super::error_of;
use crate::documented::example;
use crate::servers::Server;
use crate::squall::{Folder, ended, until};

fn etcd_v2() -> String {
    example("toml", "# etcd-v2.toml")
}

/// A folder with the example, and `store.py` running in this mode.
fn with_store(folder: Folder, mode: &str) -> (Folder, Server, String) {
    folder.write("kv.toml", etcd_v2());
    folder.write("store.py", include_str!("store.py"));
    let server = Server::start(&folder, &format!("python3 store.py PORT {mode}"));
    let running = format!("--running 127.0.0.1:{}", server.port);
    (folder, server, running)
}

/// Whether an etcd with the v2 API is installed. Version 3.6 removed that API.
fn has_etcd_v2() -> bool {
    has(&["etcd"]) && {
        let help = ended(Folder::new().command("etcd").arg("--help"));
        let is_supported = format!("{}{}", help.stdout, help.stderr).contains("--enable-v2");
        if !is_supported {
            squall_testkit::skip("this etcd has no v2 API");
        }
        is_supported
    }
}

#[test]
fn a_real_http_store_takes_thirty_lines_and_no_program() {
    assert!(etcd_v2().lines().count() <= 30);
    if !has_etcd_v2() {
        return;
    }
    let folder = Folder::new();
    folder.write("etcd-v2.toml", etcd_v2());
    let tried = folder.squall("client etcd-v2.toml").code(0);
    assert!(tried.stdout.ends_with("6 of 6 answers are right\n"), "{tried:#?}");
    // Use a new folder, because `squall client` has left its logs among the runs of the first.
    let folder = Folder::new();
    folder.write("etcd-v2.toml", etcd_v2());
    let run = "test -t etcd-v2.toml --nodes 3 -n kill --interval 1s --time-limit 4s";
    let said = folder.squall_with_faults(run, &["kill"]).code(0);
    assert!(folder.latest().confirms(&["kill"]));
    assert!(said.stdout.starts_with("VALID  register: "), "{said:#?}");
}

#[test]
fn runs_on_a_running_store_have_their_own_keys_and_remove_them() {
    if !has_etcd_v2() {
        return;
    }
    let folder = Folder::new();
    let file = format!("{}\n{}", etcd_v2(), example("toml", "[client.http.set]"));
    let server = Server::start(
        &folder,
        "etcd --enable-v2 --listen-client-urls http://127.0.0.1:PORT --advertise-client-urls http://127.0.0.1:PORT \
         --listen-peer-urls http://127.0.0.1:PEERS",
    );
    let keys = || server.says("GET /v2/keys/?quorum=true HTTP/1.0\r\n\r\n");
    until("a leader", || keys().contains("200 OK").then_some(()));
    let running = format!("--running 127.0.0.1:{}", server.port);
    let run = format!("test -t kv.toml -w set --time-limit 1s {running}");

    // Without `clean`, the elements of the first run are still there during the second.
    folder
        .write("kv.toml", Vec::from_iter(file.lines().filter(|line| !line.starts_with("clean"))).join("\n"));
    folder.squall(&run).code(0);
    let first = folder.latest().id();
    folder.write("kv.toml", &file);
    folder.squall(&run).code(0);
    let left = keys();
    assert!(left.contains(&first) && !left.contains(&folder.latest().id()), "{left}");

    folder.write("kv.toml", file.replace("{run.name}/set/{value}", "set/{value}"));
    let refused = folder.squall(&run).code(4);
    assert!(refused.stderr.contains("set.add must use {run.name}"), "{refused:#?}");
}

#[test]
fn a_store_that_ignores_the_condition_of_a_cas_is_invalid() {
    if !has(&["python3"]) {
        return;
    }
    let (folder, _server, running) = with_store(Folder::new(), "correct");
    folder.squall(&format!("test -t kv.toml -c 4 --time-limit 1s {running}")).code(0);
    let (folder, _server, running) = with_store(folder, "blind");
    // The run ends at the first violation.
    let said = folder.squall(&format!("test -t kv.toml -c 4 --time-limit 1m {running}")).code(1);
    assert!(said.stdout.starts_with("INVALID  register: "), "{said:#?}");
}

#[test]
fn unlisted_answers_and_cut_connections_are_info() {
    if !has(&["python3"]) {
        return;
    }
    let (folder, _server, running) = with_store(Folder::new(), "odd");
    let file = etcd_v2()
        .replace("port = 2379", "port = 2379\nheaders = { X-Token = \"of {token}\" }")
        .replace("[[process]]", "options = { token = \"me\" }\n[[process]]")
        .replace("write = { ", "write = { fail = 429, ")
        .replace("delete = { ", "delete = { fail = [{ \"/header\" = \"of me\" }, { \"/cause\" = \"key\" }], ")
        .replace("read = { ", "read = { fail = [404, { status = 429, \"/header\" = \"another\" }], ");
    folder.write("kv.toml", file);
    let expected = [
        ("write [1,5]", r#"info unlisted answer: HTTP 503 {"message":"busy"}"#),
        ("cas [1,[5,6]]", "info unlisted answer: HTTP 503"),
        ("write [2,5]", "info connection closed"),
        ("write [3,5]", "info end of file"),
        ("write [4,5]", "info unlisted answer: HTTP 307"),
        ("read [5,null]", "info mistake in the client: no value at /node/value"),
        ("write [6,5]", r#"fail HTTP 429 {"header":"of me"}"#),
        ("delete [6,null]", "fail HTTP 429"),
        ("read [6,null]", "info unlisted answer: HTTP 429"),
        // `absent` is more specific than `fail`.
        ("read [7,null]", "ok [7,null]"),
        ("delete [7,null]", "info both `ok` and `fail` match HTTP 404"),
        ("cas [7,[null,1]]", "ok"),
        ("cas [7,[null,2]]", "fail cas-mismatch"),
        ("read [7,null]", "ok [7,1]"),
    ];
    let input = expected.map(|(operation, _)| format!("{operation}\n")).concat();
    let answers = folder.squall_reading(&format!("client kv.toml {running} --json -"), &input).json();
    for (at, (operation, answer)) in expected.iter().enumerate() {
        assert!(answers[at]["answer"].as_str().unwrap().starts_with(answer), "{operation}: {answers:#}");
    }
}

#[test]
fn requests_keep_their_query_and_login_over_tls() {
    if !has(&["python3", "openssl"]) {
        return;
    }
    let folder = Folder::new();
    let certificate = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=store \
                       -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out cert.pem";
    ended(folder.command("openssl").args(certificate.split(' '))).code(0);
    folder.write("password", "secret\n");
    let (folder, _server, running) = with_store(folder, "tls");
    let client = format!("client kv.toml {running} -o ca=cert.pem -o password-file=password -o user");
    let tried = folder.squall(&format!("{client}=me")).code(0);
    assert!(tried.stdout.ends_with("6 of 6 answers are right\n"), "{tried:#?}");
    let denied = folder.squall(&format!("{client}=you"));
    assert!(denied.code != 0 && denied.stderr.contains("access denied: HTTP 401"), "{denied:#?}");
}

/// Regression: an unsupported cas counted as a right answer, and the reads after it were no longer checked.
#[test]
fn an_operation_that_the_client_lacks_is_not_counted() {
    if !has(&["python3"]) {
        return;
    }
    let (folder, _server, running) = with_store(Folder::new(), "odd");
    folder.write("kv.toml", etcd_v2().replace("\ncas = ", "\n# cas = "));
    let client = format!("client kv.toml {running} -");
    let said = folder.squall_reading(&client, "write [7,1]\ncas [7,[1,2]]\nread [7,null]\n").code(0);
    assert!(
        said.stdout.ends_with("2 of 2 answers are right; the client did not try 1 operation\n"),
        "{said:#?}"
    );
    // This target file writes a different value from the requested one.
    folder.write("kv.toml", etcd_v2().replace("\ncas = ", "\n# cas = ").replace("={value}", "=9{value}"));
    let said = folder.squall_reading(&client, "write [7,1]\ncas [7,[1,2]]\nread [7,null]\n").code(1);
    assert!(said.stdout.contains("wrong: the earlier operations imply [7,1]"), "{said:#?}");
}

#[test]
fn mistakes_in_requests_are_named() {
    for (right, wrong, error) in [
        ("port = 2379", "", "needs the port"),
        ("driver = \"http\"", "driver = \"etcd\"", "[client.http] needs driver = \"http\""),
        ("http.register", "http.registr", "did you mean `register`?"),
        ("http.register", "http.txn", "there is no table `txn`"),
        ("http.register", "http.register-delete", "write [client.http.register]"),
        ("\nwrite =", "\nwirte =", "did you mean `write`?"),
        ("\nwrite =", "\n# write =", "lacks the operation `write`"),
        ("absent =", "absend =", "did you mean `absent`?"),
        ("absent =", "mismatch =", "register.read: only cas and create take `mismatch`"),
        ("={value}", "=1", "register.write must use {value}"),
        ("{key}?quorum=true", "{key}?quorum={old}", "{old} has no value in client.http.register.read.get"),
        ("{run.name}?recursive", "?recursive", "register.clean must use {run.name}"),
        ("get = \"/", "get = \"", "begins with /"),
        ("get = ", "post = \"/\", get = ", "exactly one of get, put"),
        ("ok = 200, ", "", "`ok` is missing"),
        ("ok = 200", "ok = \"2xx\"", "expected a status such as 200"),
        ("ok = 200", "ok = 200, fail = 200", "`ok` and `fail` list the same answer"),
        ("\"/errorCode\"", "errorCode", "neither `status` nor a JSON pointer"),
        ("\"/node/value\"", "\"node.value\"", "`value` is a JSON pointer"),
        ("port = 2379", "port = 2379\nheaders = { \"a b\" = \"c\" }", "invalid header name"),
    ] {
        let said = error_of(&etcd_v2(), right, wrong);
        assert!(said.contains(error), "{wrong}: {said}");
    }
}

/// Regression: `Host` was the IP address, so an ingress or a virtual host did not answer.
#[test]
fn requests_and_probes_name_the_host_that_the_user_gave() {
    if !has(&["python3"]) {
        return;
    }
    let (folder, server, _) = with_store(Folder::new(), "named");
    folder.squall(&format!("test -t kv.toml --time-limit 1s --running localhost:{}", server.port)).code(0);
}

/// Regression: options were inserted unescaped, so that `#` cut off a URL and `"` broke a JSON body.
#[test]
fn an_option_reaches_the_server_unchanged() {
    if !has(&["python3"]) {
        return;
    }
    let (folder, _server, running) = with_store(Folder::new(), "correct");
    let tag = r#"a#b"c\d&e=+%41?é{tag}"#;
    for body in [r#"json = '{"tag": "{tag}"}'"#, "form = 'form={tag}'"] {
        let generate = format!("generate = {{ put = '/echo/{{tag}}?tag={{tag}}', {body}, ok = 200 }}");
        folder.write(
            "kv.toml",
            format!("options.tag = ''\n{}\n[client.http.unique-ids]\n{generate}", etcd_v2()),
        );
        let client = format!("client kv.toml -w unique-ids {running} -o tag={tag} --json -");
        let said = folder.squall_reading(&client, "generate\n");
        let expected = serde_json::Value::from([tag; 3].join(" "));
        assert_eq!(said.json()[0]["answer"], format!("ok {expected}"), "{said:#?}");
    }
}
