//! Real clients see the same with and without squall's instruments: watched calls, and stand-ins.

use std::collections::BTreeMap;

use serde_json::Value;
use squall_testkit::{has, runs_long_tests};

use super::{prepare, unwrapped};
use crate::squall::Folder;

/// The stack's authority has signed the certificates `ledger` and `shop`, and nobody has signed `stranger`.
const CERTIFICATES: &str = r#"
cp "$CLONE"/harness/tests/e2e/daily/invisible/* .
new() {
    name=$1; shift
    openssl req -x509 -days 2 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$name \
        -keyout $name.key -out $name.crt "$@"
}
new ca -addext keyUsage=keyCertSign
new stranger -addext subjectAltName=DNS:ledger
for it in ledger shop; do
    new $it -addext subjectAltName=DNS:$it -addext basicConstraints=CA:FALSE -CA ca.crt -CAkey ca.key
done
openssl pkey -in shop.key -aes128 -passout pass:secret -out locked && mv locked shop.key
"#;

const BUILDS: &str = "
javac Client.java
go build -o client client.go
for type in jks pkcs12; do
    keytool -importcert -noprompt -file ca.crt -keystore $type.truststore -storetype $type -storepass secret
done
";

const STAND_INS: &str = r#"
[outside]
"pay.example.test" = "ledger:8080"
"smtp.example.test:587" = "ledger:1025"
"smtp.example.test:465" = "ledger:1025"
"smtp.example.test:2525" = "ledger:2525"
"#;

fn folder_or_skip() -> Option<Folder> {
    let folder = has(&["python3", "node", "curl", "openssl"]).then(Folder::new)?;
    prepare(&folder, CERTIFICATES).code(0);
    Some(folder)
}

/// A target whose shop runs these clients before it is ready. `provider` is `real` or `stand-in`.
fn write_target(folder: &Folder, provider: &str, clients: &[&str], rest: &str) {
    let argv = [&["python3", "{folder}/shop.py", provider], clients].concat();
    let outside = if provider == "real" { "" } else { STAND_INS };
    let target = format!(
        "nodes = 2\nready = {{ tcp = 7000, within = '3m' }}\nload = [{{ name = 'idle', run = 'true', copies = 2 }}]
        [[process]]\nname = 'ledger'\non = [1]\nargv = ['python3', '{{folder}}/ledger.py']
        [[process]]\nname = 'shop'\non = [2]\nargv = {argv:?}
        [process.env]\nSSL_CERT_FILE = '{{folder}}/ca.crt'\nNODE_EXTRA_CA_CERTS = '{{folder}}/ca.crt'
        {outside}\n{rest}"
    );
    folder.write("app.toml", target);
    folder.write("watched.toml", "points = 'calls'");
}

/// The observations of each client, by the name of its call.
fn observe(folder: &Folder, provider: &str, clients: &[&str], flags: &str) -> BTreeMap<String, Value> {
    write_target(folder, provider, clients, "");
    folder.squall(&format!("test -t app.toml --time-limit 1s{flags}")).code(0);
    let log = folder.latest().text("nodes/shop/shop.log");
    log.lines().find_map(|line| serde_json::from_str(line).ok()).unwrap_or_else(|| panic!("{log}"))
}

fn assert_invisible(folder: &Folder, clients: &[&str]) {
    let plain = observe(folder, "real", clients, "");
    for client in clients {
        let seen = &plain[*client];
        let answers = ["plain", "own", "forbidden", "provider"].map(|call| seen[call].as_str().unwrap());
        assert_eq!(answers, ["200 fine", "200 fine", "403 no", "200 fine"], "{client}");
        assert!(seen["stranger"].as_str().unwrap().starts_with("error"), "{client}: {seen}");
    }
    assert_eq!(plain["python"]["mutual"], "200 fine");
    assert_eq!(plain["mail"], serde_json::json!(["sent", "sent", "sent"]));
    let watched = " --schedule watched.toml";
    for (provider, flags) in [("stand-in", ""), ("real", watched), ("stand-in", watched)] {
        assert_eq!(observe(folder, provider, clients, flags), plain, "{provider}{flags}");
    }
    let points = folder.latest().text("points.json");
    for call in ["shop>ledger GET /forbidden", "shop>pay.example.test GET /provider"] {
        assert!(points.contains(call), "{call} was not read: {points}");
    }
}

#[test]
fn python_node_and_curl_see_the_same_with_each_instrument() {
    let Some(folder) = folder_or_skip() else { return };
    assert_invisible(&folder, &["python", "node", "curl"]);
}

#[test]
fn clients_in_all_languages_see_the_same_with_each_instrument() {
    let Some(folder) = folder_or_skip().filter(|_| runs_long_tests() && has(&["go", "javac"])) else {
        return;
    };
    prepare(&folder, BUILDS).code(0);
    assert_invisible(&folder, &["python", "node", "curl", "go", "java-jks", "java-pkcs12"]);
}

/// Regression: the run was invalid, or unknown for its failed actions, and named neither the host nor the certificate.
#[test]
fn a_refused_certificate_is_named_and_breaks_no_rule() {
    let Some(folder) = folder_or_skip() else { return };
    let rule = "[[rule]]\nname = 'paid'\nrun = 'false'";
    for (client, flags) in [("pinned-python", " --schedule watched.toml"), ("pinned-node", "")] {
        write_target(&folder, "stand-in", &[client], rule);
        let said = unwrapped(folder.squall_once(&format!("test -t app.toml --time-limit 5s{flags}")));
        said.code(2).says("shop refused squall's TLS certificate for pay.example.test");
    }
    folder.squall_once(&format!("check {}", folder.latest().id())).code(2);
    folder.squall_once("test -t app.toml --time-limit 5s --accept outside").code(1);
}
