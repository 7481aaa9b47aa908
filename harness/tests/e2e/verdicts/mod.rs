//! Verdicts that could be wrong although the checkers are right: crashes, limits, leaks, and the errors of clients.

mod crashes;
mod excuses;
mod huge_numbers;
mod large_values;
mod last_phases;
mod limits;
mod long_files;
mod long_runs;
mod outcomes;
mod patience;
mod proxy;
mod rule_results;
mod set_up;

use crate::squall::{Folder, Said};

/// A folder with `db.toml`: the server `misbehaving.py`, the client of the manual, and these further tables.
pub(crate) fn misbehaving(more: &str) -> Folder {
    let folder = Folder::new();
    let page = include_str!("../../../docs/guide/TARGETS.md");
    folder.write("client.py", page.split("```python\n").nth(1).unwrap().split("```").next().unwrap());
    folder.write("db.py", include_str!("../mydb/misbehaving.py"));
    let target = r#"nodes = 1
        options = { mode = "none", password = "", fencing-token = ["on", "off"] }
        ready = { tcp = 7000 }
        client = { op-sets = ["register"], argv = ["python3", "client.py"] }
        process = [{ name = "db", argv = ["python3", "{folder}/db.py", "{ip}", "{mode}", "{password}{fencing-token}"] }]
    "#;
    folder.write("db.toml", format!("{target}{more}"));
    folder
}

/// Runs a test, and repeats it until the server says that it has reached the write at which it misbehaves.
#[track_caller]
pub(crate) fn until_misbehaved(folder: &Folder, args: &str) -> Said {
    folder.squall_until(args, |_| folder.latest().holds("nodes/n1/db.log", "20 writes are stored"))
}

const RUN: &str = "test -q -t db.toml -c 2 --rate 100 --time-limit 2s";
