//! Runs whose history is checked in parts, and of which the report shows an excerpt.

use serde_json::Value;

use crate::squall::{Folder, SQUALL, Said, ended, until};

fn as_long_run(folder: &Folder, args: &str) -> Said {
    ended(folder.command(SQUALL).env("SQUALL_LONG_HISTORY", "2KiB").args(args.split(' ')))
}

#[test]
fn a_long_run_has_the_totals_of_the_whole_and_a_report_of_a_part() {
    let folder = Folder::new();
    let said = as_long_run(&folder, "test --nodes 1 --rate 500 --time-limit 2s --json").code(0);
    let run = folder.run();
    let in_parts = run.verdict();
    assert!(in_parts["parts"][0]["stats"]["parts"].as_u64() > Some(0), "{in_parts:#}");
    assert!(run.holds("report.html", "This run is long"));
    assert_eq!(as_long_run(&folder, "check latest --json").code(0).json()["verdict"], said.json()["verdict"]);

    let file = format!("check {}", run.path("history.jsonl.zst").display());
    assert!(as_long_run(&folder, &file).code(0).line("format").contains("checked in parts"));

    folder.squall("report latest").code(0);
    assert!(!run.holds("report.html", "This run is long"));
    folder.squall("check latest").code(0);
    for count in ["ops", "ok", "fail", "info", "duration_ns"] {
        assert_eq!(run.verdict()["totals"][count], in_parts["totals"][count], "{count}");
    }
}

#[test]
fn the_witness_of_a_long_run_names_the_events_of_its_file() {
    let folder = Folder::new();
    let test = "test --bug stale-read -n partition --interval 1s --rate 300 --time-limit 20s --json";
    let said =
        until("a violation", || Some(as_long_run(&folder, test)).filter(|it| it.json()["word"] == "INVALID"));
    let run = folder.latest();
    let anomaly = run.verdict()["parts"][0]["anomalies"][0].clone();
    assert_eq!(said.json()["verdict"]["parts"][0]["anomalies"][0]["witness"], anomaly["witness"]);
    let events = anomaly["witness"].as_array().unwrap().iter().filter_map(Value::as_u64);
    let witness = run.history().witness(&Vec::from_iter(events.map(|event| event as usize)));
    assert_eq!(squall_checkers::check(&witness).valid, squall_checkers::Valid::False);
    assert!(run.holds("report.html", "This run is long") && run.holds("report.html", "After healing"));
    assert!(!run.holds("evidence.json", "lost for good"), "a stale read loses nothing");
}

#[test]
fn a_bad_size_is_refused_before_the_run() {
    let folder = Folder::new();
    let said = ended(folder.command(SQUALL).env("SQUALL_LONG_HISTORY", "big").arg("test")).code(254);
    assert!(said.stderr.contains("SQUALL_LONG_HISTORY=big") && folder.runs().is_empty(), "{said:#?}");
}
