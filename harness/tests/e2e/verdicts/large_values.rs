//! `--value-size`, and the aged runs of a hunt.

use squall_results::Store;
use squall_testkit::{has, runs_long_tests};

use crate::squall::Folder;

/// Registers behind HTTP, with a log. Its argument names its flaw.
const STORE: &str = r#"
import os, sys, threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
flaw, lock, log = sys.argv[1], threading.Lock(), open(sys.argv[2] + "/log", "a+")
log.seek(0)
lines = log.readlines()
if flaw == "compacts-badly" and log.tell() > 1 << 20:
    lines = lines[len(lines) // 2:]
data = dict(line.split() for line in lines if line.endswith("\n"))
log.truncate(os.path.getsize(log.name) - sum(len(line) for line in lines if not line.endswith("\n")))

class Handler(BaseHTTPRequestHandler):
    def answer(self, text):
        self.send_response(200 if text else 404)
        self.send_header("Content-Length", len(text))
        self.end_headers()
        self.wfile.write(text.encode())

    def do_GET(self):
        with lock:
            value = data.get(self.path, "")
        self.answer(value)

    def do_PUT(self):
        size = int(self.headers["Content-Length"])
        value = self.rfile.read(size).decode()
        if len(value) == size:
            with lock:
                data[self.path] = value[:255] if flaw == "cuts" else value
                print(self.path, data[self.path], file=log, flush=True)
            self.answer("done")

    def log_message(self, *_):
        pass

ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer(("", 7000), Handler).serve_forever()
"#;

const TARGET: &str = r#"nodes = 1
options = { flaw = "none" }
process = [{ name = "db", argv = ["python3", "{folder}/store.py", "{flaw}", "{data}"] }]
ready = { tcp = 7000 }
hunt = { survives = ["kill"] }
[client]
driver = "http"
port = 7000
[client.http.register]
read = { get = "/{key}", ok = 200, value = "", absent = 404 }
write = { put = "/{key}", body = "{value}", ok = 200 }
"#;

fn folder() -> Folder {
    let folder = Folder::new();
    folder.write("store.py", STORE);
    folder.write("db.toml", TARGET);
    folder
}

#[test]
fn a_store_that_cuts_large_values_is_invalid_only_with_them() {
    if !has(&["python3"]) {
        return;
    }
    let (folder, test) = (folder(), "test -t db.toml -c 2 --time-limit 1s");
    folder.squall(&format!("{test} --value-size 20KiB")).code(0);
    assert!(folder.latest().history().iter().all(|op| op.value().to_string().len() < 20));
    folder.squall(&format!("{test} -o flaw=cuts")).code(0);
    folder.squall(&format!("{test} -o flaw=cuts --value-size 20KiB")).code(1).says("a damaged value of 255");
    folder.squall("rerun latest --runs 1").code(1);

    for (wrong, why) in [("1KiB -w set", "needs a workload with one of"), ("9B", "must be from 64B")] {
        assert!(folder.squall_once(&format!("test --value-size {wrong}")).code(254).stderr.contains(why));
    }
}

#[test]
fn a_hunt_finds_a_bug_that_needs_much_data_and_its_trials_repeat_it() {
    if !runs_long_tests() || !has(&["python3"]) {
        return;
    }
    let folder = folder();
    folder.squall_once("hunt -t db.toml -o flaw=compacts-badly --for 8m --results out").code(1);
    let hunt = Store::open(folder.path().join("out")).hunts(|_| true).next().unwrap();
    let inquiry = &hunt.header.inquiries[0];
    let (smallest, _) = hunt.sighted(&inquiry.smallest).unwrap();
    assert!(inquiry.hits > 1 && smallest.again.contains("--value-size"), "{inquiry:#?}");
}

#[test]
fn a_hunt_does_not_accuse_a_store_that_takes_no_large_values() {
    if !runs_long_tests() || !has(&["python3"]) {
        return;
    }
    let hunt = folder().squall_once("hunt -t db.toml -o flaw=cuts --for 90s --json").json();
    assert_eq!(hunt["findings"], serde_json::json!([]));
    assert!(hunt["coverage"].to_string().contains("large values (a run with them"), "{hunt:#}");
}
