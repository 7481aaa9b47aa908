//! A run, `squall check RUN`, `squall check FILE` and the library give the same verdict.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use squall_base::shell::shell_words;
use squall_checkers::history::faults;
use squall_checkers::{Budget, Judge, Valid, Verdict};
use squall_testkit::skip;

use crate::squall::{Folder, SQUALL, Said, ended};

/// The result of each checker in a verdict, with the checker's name.
fn answers(verdict: &Verdict) -> Vec<(&str, Valid)> {
    verdict.parts.iter().map(|part| (part.checker.as_str(), part.valid)).collect()
}

/// Asserts that every way of judging a finished run gives its stored verdict, and returns that verdict.
pub(crate) fn assert_all_agree(run: &Path) -> Valid {
    let verdict_in = |document: Value| serde_json::from_value::<Verdict>(document).unwrap();
    let stored = verdict_in(serde_json::from_slice(&fs::read(run.join("verdict.json")).unwrap()).unwrap());
    // Check a copy of the history, so that squall cannot use the other files in the run's folder.
    let folder = Folder::new();
    let file = folder.path().join("copy.jsonl.zst");
    fs::copy(run.join("history.jsonl.zst"), &file).unwrap();
    let history = squall_checkers::read_file(&file).unwrap().history;
    let checked = |path: &Path| {
        let mut document = ended(folder.command(SQUALL).args(["check", "--json"]).arg(path)).json();
        verdict_in(document["verdict"].take())
    };
    let judged = Judge::of(&history).unwrap().judge(&history, &Budget::default());
    for (way, verdict) in [("check RUN", checked(run)), ("check FILE", checked(&file)), ("Judge", judged)] {
        assert_eq!((verdict.valid, answers(&verdict)), (stored.valid, answers(&stored)), "{way} of {run:?}");
    }
    assert_eq!(squall_checkers::check(&history).valid, stored.valid, "the library's check of {run:?}");
    stored.valid
}

/// The runs of `squall suite --only correct --quick`, made one by one so that a busy machine can give them more time.
#[test]
fn every_design_keeps_its_promise_and_gets_the_same_verdict_in_every_way() {
    let plan = Folder::new().squall("suite --only correct --quick --dry-run").code(0).stdout;
    let tests: Vec<Vec<String>> = plan.lines().map(|line| shell_words(line).split_off(2)).collect();
    assert_eq!(tests.len(), squall_refkv::catalog::DESIGNS.len(), "{plan}");
    // The simulator of the reference KV covers all designs every day.
    let mut chosen = squall_testkit::one_in(3);
    let tests = Vec::from_iter(tests.into_iter().filter(|_| chosen()));
    let run = |words: &Vec<String>| {
        let (folder, args) =
            (Folder::new(), words.join(" ").replace("--time-limit 5s", "--time-limit 3s --rate 100"));
        let has_fault = |_: &Said| faults(&folder.run().faults(), 0).iter().any(|fault| fault.confirmed);
        let said = folder.squall_until(&args, has_fault).code(0);
        assert!(has_fault(&said), "{said:#?}");
        assert_eq!(assert_all_agree(&folder.run().path("")), Valid::True, "{args}");
    };
    std::thread::scope(|scope| {
        for some in tests.chunks(tests.len().div_ceil(3)) {
            scope.spawn(move || some.iter().for_each(run));
        }
    });
}

#[test]
fn a_run_with_a_bug_gets_the_same_verdict_in_every_way() {
    for bug in ["stale-read", "ack-before-commit -w set"] {
        let folder = Folder::new();
        folder.squall_finds_race(&format!(
            "test --bug {bug} -n recipe --nodes 3 --interval 1s --time-limit 10s"
        ));
        assert_eq!(assert_all_agree(&folder.run().path("")), Valid::False, "{bug}");
    }
}

/// The nightly job runs `squall suite` and names the folder of its runs in `SQUALL_SUITE_RUNS`.
#[test]
fn every_run_of_the_whole_suite_gets_the_same_verdict_in_every_way() {
    let Some(store) = std::env::var_os("SQUALL_SUITE_RUNS") else {
        return skip("long: runs at night after `squall suite`, or with SQUALL_SUITE_RUNS=DIR");
    };
    let runs = fs::read_dir(store).unwrap().map(|entry| entry.unwrap().path());
    let judged =
        runs.filter(|run| ["verdict.json", "history.jsonl.zst"].iter().all(|file| run.join(file).is_file()));
    let verdicts: Vec<Valid> = judged.map(|run| assert_all_agree(&run)).collect();
    println!("{} runs", verdicts.len());
    assert!(verdicts.contains(&Valid::True) && verdicts.contains(&Valid::False), "{verdicts:?}");
}

/// A history may not show its workload (format 1 has no header) or that it was cut off (the controller was killed).
/// Both must then be taken from the run's folder.
#[test]
fn the_history_file_in_a_folder_is_judged_as_its_run() {
    let folder = Folder::new();
    fs::create_dir_all(folder.path().join("run")).unwrap();
    let config = include_str!("../runs/format-1/run.toml").parse::<toml::Table>();
    let mut config = config.unwrap();
    config.insert("workload".to_owned(), "convergence".into());
    folder.write("run/run.toml", config.to_string());
    let adds = (0..10).map(|n| (0, "add", json!(n), json!(n)));
    let reads = [(0, json!(Vec::from_iter(0..10))), (1, json!([0]))];
    let ops = adds.chain(reads.map(|(process, seen)| (process, "read", json!(null), seen)));
    let lines = ops.flat_map(|(process, f, asked, told)| {
        [("invoke", asked), ("ok", told)].map(|(kind, value)| {
            format!("{}\n", json!({"process": process, "type": kind, "f": f, "value": value}))
        })
    });
    let history: String = lines.collect();
    folder.write("run/history.jsonl.zst", &history);
    folder.write("alone.jsonl", &history);
    folder.squall("check alone.jsonl -w convergence").code(1);
    folder.squall("export ./run --to jsonl -o exported.jsonl").code(0);
    for name in ["run/history.jsonl.zst", "exported.jsonl", "run"] {
        let said = folder.squall(&format!("check {name}")).code(2);
        assert!(said.stdout.contains("cut off before its final reads"), "{said:#?}");
    }
}
