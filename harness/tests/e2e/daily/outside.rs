//! Stand-ins for outside services. The nodes have no route to the real ones.

use std::path::Path;

use squall_testkit::{has, runs_long_tests, skip};

use super::{checkout, example, prepare, sh, unwrapped};
use crate::images::builder::Images;
use crate::squall::Folder;

const BUNDLE: &str = "/etc/ssl/certs/ca-certificates.crt";

/// Replaces the example's call of `payments`, and gives it the manual's handler and rule.
fn charging_with(folder: &Folder, imports: &str, call: &str) {
    let app = include_str!("../../../examples/checkout/app.py")
        .replace("import sys", &format!("import sys, {imports}"));
    let old = app.lines().find(|line| line.contains("http://payments")).unwrap().trim();
    folder.write("app.py", app.replace(old, call).replace("OSError", "Exception"));
    let actions = include_str!("../../../examples/checkout/test.py").split("@always").next().unwrap();
    folder.write(
        "test.py",
        format!("{actions}from squall import outside\n{}run()", example("OUTSIDE.md", "python")),
    );
}

const STACK: &str = r#"
x-squall: {test: test.py, outside: {Mail.example.com: "mail:8000"}, clients: [api], ready: {url: "http://{ip}:8080/"}}
services:
  mail: {image: ./python.tar, command: python3 -m http.server}
  api:
    image: ./python.tar
    volumes: [".:/app"]
    command: sh -c "until python3 /app/start.py; do :; done; exec python3 /app/app.py api"
"#;

/// Renames a new bundle over that of the image, as `update-ca-certificates` does. Then calls with the default roots and
/// with a bundle in a mounted folder, before the service is up.
const START: &str = "
import contextlib, os, shutil, ssl
from urllib.request import urlopen
with contextlib.suppress(OSError): urlopen('https://metrics.example.com')
os.replace(shutil.copy('/opt/roots.pem', '/opt/new'), '/opt/roots.pem')
urlopen('http://mail.example.com')
urlopen('https://mail.example.com')
urlopen('https://api.stripe.com', b'description=x', context=ssl.create_default_context(cafile='/app/own.crt'))
";

#[test]
fn a_client_with_its_own_roots_calls_a_handler_and_its_lost_reply_is_found() {
    if !Path::new(BUNDLE).exists() {
        return skip("not installed: ca-certificates");
    }
    let images = Images::new();
    images.shell(&format!("install -D {BUNDLE} python.root/opt/roots.pem; cp {BUNDLE} own.crt"));
    let Some(()) = images.build_python_or_skip() else { return };
    let call = "urlopen('https://api.stripe.com/v1/charges', b'description=order+%d' % order, context=ROOTS).close()";
    charging_with(&images.folder, "ssl; ROOTS = ssl.create_default_context(cafile='/opt/roots.pem')", call);
    images.folder.write("compose.yaml", STACK);
    images.folder.write("start.py", START);
    let test =
        "test -t compose.yaml -n call:lose-reply@api>api.stripe.com --interval 1s --rate 10 --time-limit 5s";
    let said = unwrapped(images.folder.until_race(test, |args| images.squall(args))).code(1);
    let said = said.says(
        "was charged 2 times, after the reply to `POST /v1/charges` from api.stripe.com to api was lost",
    );
    said.says("the outside name metrics.example.com (looked up by api)");
    images.shell(&format!("cmp {BUNDLE} own.crt"));
}

#[test]
fn a_hunt_finds_a_double_charge_through_the_library_of_stripe() {
    if !runs_long_tests() {
        return;
    }
    let folder = checkout();
    prepare(&folder, "/usr/bin/python3 -m venv .venv; .venv/bin/pip install -q stripe==12.5.1").code(0);
    let settings =
        "stripe; stripe.api_key, stripe.max_network_retries, stripe.enable_telemetry = 'sk_test_1', 0, False";
    let call =
        "stripe.Charge.create(amount=5, currency='usd', description=f'order {order}', idempotency_key=key)";
    charging_with(&folder, settings, call);
    sh(&folder, "unset SQUALL_RATE; squall hunt -t app.toml")
        .code(1)
        .says("charged twice")
        .says("`POST /v1/charges`");
    sh(
        &folder,
        "squall new regression; sed -i 's/{order}-{attempt}/{order}/' app.py; squall suite *.squall.toml",
    )
    .code(0);
}

#[test]
fn a_wrong_stand_in_is_refused_before_anything_starts() {
    let Some(folder) = has(&["python3"]).then(checkout) else { return };
    for (line, error) in [
        ("'a.example' = 'payments'", "as SERVICE:PORT"),
        ("'a.example' = 'payment:1'", "did you mean `payments`"),
        ("'https://a.example' = 'api:1'", "like api.example.com"),
        ("'a.example' = 'api:1'\n'a.example:443' = 'api:2'", "two stand-ins"),
    ] {
        folder.write("outside", format!("[outside]\n{line}"));
        let said = sh(&folder, "cat app.toml outside > wrong.toml; squall test -t wrong.toml --dry-run");
        assert!(said.code > 2 && said.stderr.contains(error), "{said:#?}");
    }
}
