//! A node for the workload broadcast. It sends all that it knows to a random peer, ten times a second.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{LazyLock, Mutex};
use std::thread;
use std::time::Duration;

static KNOWN: LazyLock<Mutex<HashSet<String>>> = LazyLock::new(Mutex::default);

/// The items of a field that holds a word, a number or a list of those.
fn field(line: &str, name: &str) -> Vec<String> {
    let Some((_, rest)) = line.split_once(&format!("\"{name}\":")) else { return Vec::new() };
    let value = if rest.starts_with('[') { rest.split(']').next() } else { rest.split([',', '}']).next() };
    let items = value.unwrap_or_default().split(['[', '"', ',']);
    items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

fn send(src: &str, dest: &str, fields: &str) {
    let known = Vec::from_iter(KNOWN.lock().unwrap().iter().cloned()).join(",");
    println!(r#"{{"src":"{src}","dest":"{dest}","body":{{{fields},"messages":[{known}]}}}}"#);
}

fn main() {
    for line in std::io::stdin().lines().map(Result::unwrap) {
        let [kind, me, src] = ["type", "dest", "src"].map(|name| field(&line, name).remove(0));
        KNOWN.lock().unwrap().extend(field(&line, if kind == "gossip" { "messages" } else { "message" }));
        if kind == "init" {
            let (me, nodes) = (me.clone(), field(&line, "node_ids"));
            thread::spawn(move || {
                loop {
                    thread::sleep(Duration::from_millis(100));
                    let peer = &nodes[RandomState::new().hash_one(()) as usize % nodes.len()];
                    send(&me, peer, r#""type":"gossip""#);
                }
            });
        }
        if kind != "gossip" {
            send(&me, &src, &format!(r#""type":"{kind}_ok","in_reply_to":{}"#, field(&line, "msg_id")[0]));
        }
    }
}
