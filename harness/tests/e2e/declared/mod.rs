//! Target files that need no client program: HTTP requests, SQL statements, set-up steps and faults.

mod custom;
mod http;
mod setup;
mod sql;
mod steps;

pub(crate) use self::sql::has_postgres;
use crate::squall::Folder;

/// The error for a target file in which `right` is replaced by `wrong`.
#[track_caller]
fn error_of(file: &str, right: &str, wrong: &str) -> String {
    assert!(file.contains(right), "{right}");
    let folder = Folder::new();
    folder.write("wrong.toml", file.replacen(right, wrong, 1));
    folder.squall("test -t wrong.toml --dry-run").code(254).stderr
}
