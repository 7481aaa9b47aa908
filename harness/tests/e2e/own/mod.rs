//! The user's own actions and rules.

mod applications;
mod declared;
mod loads;
mod models;
mod programs;
mod steps;
mod templates;

use serde_json::Value;

use crate::squall::{Folder, RunDir};

/// A server of one node that charges orders. It keeps them in memory, so a restart loses them.
const SYSTEM: &str = r#"
nodes = 1
[[process]]
name = "till"
argv = ["python3", "{folder}/till.py"]
[ready]
tcp = 8080
"#;

/// A folder with `system.toml`, which ends with `more`.
fn till(more: &str) -> Folder {
    let folder = Folder::new();
    folder.write("till.py", include_str!("till.py"));
    folder.write("system.toml", format!("{SYSTEM}{more}"));
    folder
}

/// The totals of the rule with this name.
#[track_caller]
pub(crate) fn totals(run: &RunDir, name: &str) -> Value {
    let verdict = run.verdict();
    let part = verdict["parts"].as_array().unwrap().iter().find(|part| part["checker"] == "rules").unwrap();
    let found = part["stats"]["rules"].as_array().unwrap().iter().find(|rule| rule["name"] == name);
    found.unwrap_or_else(|| panic!("no rule {name:?} in {part:#}")).clone()
}
