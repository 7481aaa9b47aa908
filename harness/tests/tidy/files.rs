//! The size and the form of Rust files and of their folders.

use std::collections::BTreeSet;
use std::path::Path;

use crate::sources::{assert_none, in_workspace, rust_files};

/// Fails with each file for which `breaks` holds.
#[track_caller]
fn assert_no_file(rule: &str, breaks: impl Fn(&Path, &str) -> bool) {
    let files = rust_files();
    assert!(files.len() > 500, "the files of the workspace were not found");
    let broken = files.iter().filter(|(path, text)| breaks(path, text));
    assert_none(rule, broken.map(|(path, _)| path.display().to_string()));
}

#[test]
fn a_source_folder_has_at_most_20_files() {
    let files = rust_files();
    let folders: BTreeSet<&Path> = files.keys().filter_map(|file| file.parent()).collect();
    let count = |folder: &Path| {
        let entries = std::fs::read_dir(in_workspace(folder)).unwrap();
        entries.filter(|entry| entry.as_ref().unwrap().path().is_file()).count()
    };
    let full = folders.into_iter().filter(|folder| count(folder) > 20);
    assert_none("Group the files in subfolders", full.map(|folder| folder.display().to_string()));
}

#[test]
fn a_file_has_at_most_800_lines() {
    assert_no_file("Split the file", |_, text| text.lines().count() > 800);
}

#[test]
fn a_file_begins_by_saying_what_it_is_for() {
    assert_no_file("Begin the file with a //! line", |_, text| !text.starts_with("//! "));
}

#[test]
fn a_line_has_at_most_120_columns() {
    let mut long = Vec::new();
    for (path, text) in rust_files() {
        let lines = text.lines().zip(1..).filter(|(line, _)| line.chars().count() > 120);
        long.extend(lines.map(|(_, number)| format!("{}:{number}", path.display())));
    }
    assert_none("Wrap the line; rustfmt does not wrap comments, strings or macros", long);
}

#[test]
fn no_module_uses_a_path_attribute() {
    let has_path = |text: &str| text.lines().any(|line| line.trim_start().starts_with("#[path"));
    assert_no_file("Share test code through squall-testkit, not by a path attribute", |_, text| {
        has_path(text)
    });
}

#[test]
fn a_module_with_a_folder_is_its_mod_rs() {
    let files = rust_files();
    let has_folder = |path: &Path| files.keys().any(|other| other.starts_with(path.with_extension("")));
    assert_no_file("Move foo.rs to foo/mod.rs", |path, _| has_folder(path));
}
