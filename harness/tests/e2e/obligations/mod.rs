//! VALID means that the test took place, and INVALID that the system is to blame.

mod assertions;
mod doubts;
mod faults;
mod findings;
mod hunts;
mod procedures;
mod sabotage;

use crate::squall::Folder;

/// The target of `shelf.py`, without its number of nodes.
const SHELF: &str = "
options = { flaw = 'none', release = '1' }
process = [{ name = 'shelf', argv = ['python3', '{folder}/shelf.py', '{ip}', '8080', '{flaw}', '{release}'] }]
ready.tcp = 8080
";

const TEST: &str = "test -t shelf.toml -c 2 --rate 40 --time-limit 2s";

/// A folder with `shelf.toml`, which has one node and ends with `more`.
fn shelf(more: &str) -> Folder {
    let folder = Folder::new();
    folder.write("shelf.py", include_str!("shelf.py"));
    folder.write("shelf.toml", format!("nodes = 1{SHELF}{more}"));
    folder
}

/// The text of a test program in Python.
fn program(body: &str) -> String {
    format!("from squall import *\n{body}\nrun()\n")
}
