//! `squall check` judges a long history file in parts.

use std::fs::{self, File};
use std::process::Command;

use serde_json::json;

use crate::squall::{Folder, SQUALL, Said, ended, said};

/// A history in which each key is written twice and read, with values of this length. The read of one key is stale.
fn history(keys: u64, value_bytes: usize, stale: Option<u64>) -> String {
    let [old, new] = ["a", "b"].map(|letter| letter.repeat(value_bytes));
    let mut text = String::new();
    for key in 0..keys {
        let read = if stale == Some(key) { &old } else { &new };
        let calls = [("write", Some(&old), &old), ("write", Some(&new), &new), ("read", None, read)];
        for (process, (f, argument, result)) in (0..).zip(calls) {
            for (at, (kind, value)) in (0..).zip([("invoke", argument), ("ok", Some(result))]) {
                let (time, value) =
                    (6 * key + 2 * process + at, value.map_or("null".into(), |it| format!("\"{it}\"")));
                text += &format!(
                    r#"{{"process":{process},"type":"{kind}","f":"{f}","value":[{key},{value}],"time":{time}}}"#
                );
                text.push('\n');
            }
        }
    }
    text
}

/// `squall check`, where a history that takes more memory than `limit` is long.
fn check(folder: &Folder, limit: &str, args: &str) -> Command {
    let mut squall = folder.command(SQUALL);
    squall.env("SQUALL_LONG_HISTORY", limit).arg("check").args(args.split(' '));
    squall
}

fn is_in_parts(said: &Said) -> bool {
    said.line("format").contains("checked in parts")
}

/// Runs a command, and also returns the peak of its resident memory in bytes.
fn measured(command: &mut Command) -> (Said, usize) {
    let child = command.spawn().unwrap();
    let status = format!("/proc/{}/status", child.id());
    let peaks = std::iter::from_fn(move || {
        std::thread::sleep(std::time::Duration::from_millis(1));
        let status = fs::read_to_string(&status).ok()?;
        let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
        kib.trim_end_matches("kB").trim().parse::<usize>().ok()
    });
    let peak = std::thread::spawn(|| peaks.last());
    (said(child), peak.join().unwrap().expect("it ran for a while") << 10)
}

#[test]
fn the_memory_for_a_long_file_does_not_grow_with_the_file() {
    let (folder, text) = (Folder::new(), history(12_000, 1_000, None));
    folder.write("short.jsonl", history(2_000, 1_000, None));
    folder.write("long.jsonl", &text);
    let [short, long, whole] = [("1MiB", "short.jsonl"), ("1MiB", "long.jsonl"), ("1GiB", "long.jsonl")]
        .map(|(limit, file)| measured(&mut check(&folder, limit, file)));
    assert_eq!(
        [&short, &long, &whole].map(|it| (it.0.code, is_in_parts(&it.0))),
        [(0, true), (0, true), (0, false)]
    );
    assert!(long.0.stdout.contains("36,000 operations"), "{long:#?}");
    assert!(
        long.1 < short.1 + text.len() / 10 && long.1 + text.len() / 2 < whole.1,
        "{short:?} {long:?} {whole:?}"
    );
}

#[test]
fn a_long_file_has_the_anomaly_and_the_witness_of_the_whole_check() {
    let folder = Folder::new();
    folder.write("h.jsonl", history(5_000, 1, Some(4_000)));
    let [in_parts, whole] = ["64KiB", "1GiB"].map(|limit| {
        let said = ended(&mut check(&folder, limit, "h.jsonl --json --witness w.jsonl")).code(1);
        let witness = squall_checkers::read_file(folder.path().join("w.jsonl")).unwrap().history;
        let events = Vec::from_iter(witness.iter().map(|event| event.to_op()));
        (said.json()["verdict"]["parts"][0]["anomalies"].clone(), events)
    });
    assert_eq!(in_parts, whole);
    assert_eq!(whole.0[0]["key"], json!(4_000));
    let input = File::open(folder.path().join("h.jsonl")).unwrap();
    assert!(is_in_parts(&ended(check(&folder, "64KiB", "-").stdin(input)).code(1)));
}

#[test]
fn a_file_is_loaded_if_its_checker_its_form_or_its_size_calls_for_that() {
    let (folder, text) = (Folder::new(), history(500, 1, None));
    folder.write("h.jsonl", &text);
    folder.write("torn.jsonl", &text[..text.len() - 9]);
    assert!(is_in_parts(&ended(&mut check(&folder, "16KiB", "h.jsonl")).code(0)));
    for args in ["h.jsonl --model causal", "h.jsonl --report h.html", "torn.jsonl"] {
        assert!(!is_in_parts(&ended(&mut check(&folder, "16KiB", args)).code(0)), "{args}");
    }
    // This history would be long for a run. A file of this size is still loaded, which is faster.
    folder.write("ordinary.jsonl", history(8_000, 1_000, None));
    assert!(!is_in_parts(&folder.squall("check ordinary.jsonl").code(0)));
}
