//! A test that cannot run says so through `squall_testkit::skip`, so that `.ci/test` counts it as skipped.

use crate::sources::{assert_none, rust_files};

/// Calls after which a test may return early: they report a skip, or distinguish a test from its child process.
const REPORTS: [&str; 5] = ["skip(", "has(&[", "has_", "runs_long_tests(", "is_child("];

/// The numbers of the lines that skip a test in another way.
fn unreported_skips(text: &str) -> Vec<usize> {
    let lines: Vec<&str> = text.lines().collect();
    let indent = |line: &str| line.len() - line.trim_start().len();
    let (mut found, mut test_indent) = (Vec::new(), None);
    for (at, line) in lines.iter().enumerate() {
        let code = line.trim();
        if code == "#[test]" || code.starts_with("#[tokio::test") {
            test_indent = Some(indent(line));
        } else if code == "}" && test_indent == Some(indent(line)) {
            test_indent = None;
        }
        let returns = test_indent.is_some() && (code == "return;" || code.ends_with("else { return };"));
        // The condition of a `return` is the `if` or the `let … else` around it.
        let is_condition = |above: &&str| {
            let begins = |word| above.trim().starts_with(word);
            (begins("if ") || begins("let ")) && (indent(above) < indent(line) || above == line)
        };
        let is_silent = returns
            && lines[..=at].iter().rposition(is_condition).is_none_or(|begin| {
                !lines[begin..=at].iter().any(|line| REPORTS.iter().any(|call| line.contains(call)))
            });
        let prints = code.to_lowercase().contains("println!(\"skip");
        if is_silent || prints || code.starts_with("#[ignore") {
            found.push(at + 1);
        }
    }
    found
}

#[test]
fn tests_are_skipped_only_through_the_testkit() {
    let mut places = Vec::new();
    for (path, text) in rust_files().into_iter().filter(|(path, _)| !path.ends_with("tidy/skips.rs")) {
        places.extend(unreported_skips(&text).into_iter().map(|line| format!("{}:{line}", path.display())));
    }
    assert_none("Call squall_testkit::skip or has, or a helper named has_… or …_or_skip that does", places);
}

#[test]
fn each_other_way_to_skip_is_noticed() {
    let test = |body: &str| unreported_skips(&format!("#[test]\nfn a() {{\n{body}\n}}\n"));
    assert_eq!(test("    if !is_root() {\n        return;\n    }"), [4]);
    assert_eq!(test("    let Some(browser) = find() else { return };"), [3]);
    assert_eq!(test("    println!(\"SKIPPED: no etcd\");"), [3]);
    assert_eq!(unreported_skips("#[test]\n#[ignore]\nfn a() {}\n"), [2]);
    assert_eq!(test("    if !has(&[\"etcd\"]) {\n        return;\n    }"), [0; 0]);
    assert_eq!(test("    let Some(browser) = find_or_skip() else { return };"), [0; 0]);
}
