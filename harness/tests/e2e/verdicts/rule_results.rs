//! The results of the user's rules: in the last lines of a run, in hunts and their merges, and in reruns.

use serde_json::{Value, json};
use squall_testkit::{has, tries};

use crate::squall::Folder;

const TEST: &str = include_str!("rule_results.py");
const FLAGS: &str = "--test test.py --nodes 1 -n none --time-limit 1s";

/// A folder whose test program breaks these rules and reaches these cases.
fn folder(words: &str) -> Folder {
    let folder = Folder::new();
    folder.write("test.py", TEST);
    folder.write("words", words);
    folder
}

/// The result of each rule in a hunt's document.
fn results(hunt: &Value) -> Value {
    let rules = hunt["rules"].as_array().unwrap().iter();
    rules.map(|rule| (rule["name"].as_str().unwrap().to_owned(), rule["result"].clone())).collect()
}

#[test]
fn the_last_lines_name_the_rule_its_action_and_the_gaps_and_a_rerun_counts_only_that_rule() {
    if !has(&["python3"]) {
        return;
    }
    let folder = folder("first");
    let said = folder.squall_finds(&format!("test {FLAGS}"));
    assert!(said.line("INVALID").contains("the rule \"first\" was broken"), "{said:#?}");
    assert!(said.line("  action").starts_with("order by process"), "{said:#?}");
    assert!(said.line("gaps").contains("\"sold out <&>\\u001b[2J\" never true"), "{said:#?}");
    assert_eq!(said.line("next"), "squall explain broken-rule");
    let rerun = format!("rerun {} --runs 1", folder.latest().id());
    folder.write("words", "second");
    let said = folder.squall_once(&rerun).code(2);
    assert!(said.line("other").contains("the rule \"second\""), "{said:#?}");
    folder.write("words", "second first");
    let said = folder.squall_once(&rerun).code(1);
    assert!(said.stdout.contains("the rule \"first\"") && !said.stdout.contains("\"second\""), "{said:#?}");
}

#[test]
fn each_rule_is_a_finding_of_its_own_and_can_be_known() {
    if !has(&["python3"]) {
        return;
    }
    let folder = folder("first second");
    let hunt = format!("hunt {FLAGS} --for 2m -j 1 --json");
    let found = folder.squall_once(&hunt).code(1).json();
    let titles = Value::from_iter(found["findings"].as_array().unwrap().iter().map(|it| it["title"].clone()));
    assert_eq!(
        titles,
        json!(["second", "first"].map(|name| format!("broken rule \"{name}\" without faults")))
    );
    assert_eq!(results(&found)["first"], "broken");
    let id = found["findings"][1]["id"].as_str().unwrap();
    folder.squall(&format!("known add {id} --reason reported")).code(0);
    let known = std::fs::read_to_string(folder.path().join("squall-known.toml")).unwrap();
    assert!(known.contains("anomaly = \"broken-rule\"\nrule = \"first\""), "{known}");
    let again = folder.squall_once(&hunt).code(1).json();
    let [new, known] = [0, 1].map(|at| &again["findings"][at]);
    assert_eq!(
        json!([new["rule"], new["status"], known["id"], known["status"]]),
        json!(["second", "new", id, "known"])
    );
}

#[test]
fn gaps_fail_a_merged_hunt_unless_one_of_its_shards_closes_them() {
    if !has(&["python3"]) {
        return;
    }
    let folder = folder("");
    let shard = |nth: u8| {
        // A busy machine may need longer to finish a run.
        let hunts = tries(["4s", "15s", "60s"], "no run of the hunt had a verdict").map(|time| {
            folder.squall_once(&format!(
                "hunt {FLAGS} --for {time} -j 1 --fail-on-gaps --shard {nth}/2 --resume --json --accept inconclusive"
            ))
        });
        hunts.into_iter().find(|said| said.json()["runs"] != said.json()["unknown"]).unwrap().code(0).json()
    };
    let (one, other) = (shard(1), shard(2));
    assert_eq!(results(&one)["first"], "held");
    let merged = folder.squall_once("merge --junit hunt.xml --json").code(2).json();
    let count = |hunt: &Value| hunt["rules"][0]["false_count"].as_u64().unwrap();
    assert_eq!((&merged["rules"][0]["gap"], count(&merged)), (&json!(true), count(&one) + count(&other)));
    let junit = std::fs::read_to_string(folder.path().join("hunt.xml")).unwrap();
    assert!(
        junit.contains("failures=\"1\" errors=\"0\"") && junit.contains("sold out &lt;&amp;&gt;"),
        "{junit}"
    );
    let page = std::fs::read_to_string(folder.path().join(merged["report"].as_str().unwrap())).unwrap();
    assert!(page.contains("sold out &lt;&amp;&gt;") && page.contains("Gaps make this hunt fail."));
    folder.write("words", "sold");
    std::fs::remove_dir_all(folder.results().join("hunts").join(other["id"].as_str().unwrap())).unwrap();
    shard(2);
    assert!(folder.squall_once("merge").code(0).line("rules").ends_with("3 held"));
}
