//! The display of a run on a terminal of 80 columns and 24 rows.

use std::fs;

use crate::squall::{Folder, SQUALL, ended};

/// Regression: while a fault was active, the progress line wrapped ten times a second, because the width of its symbols
/// was miscounted.
#[test]
fn a_run_has_one_live_line() {
    if !squall_testkit::has(&["script"]) {
        return;
    }
    let folder = Folder::new();
    let run = "test --nodes 3 --time-limit 4s -n partition,pause --interval 500ms --seed 1";
    let record = |run: &str| {
        let shell = format!("stty cols 80 rows 24; {SQUALL} {run}");
        ended(
            folder
                .command("script")
                .args(["-qefc", &shell, "recording"])
                .env("TERM", "xterm")
                .env("SHELL", "/bin/sh"),
        )
    };
    folder.repeated(run, |said| said.stdout.matches('⚡').count() > 15, record).code(0);
    let recording = fs::read(folder.path().join("recording")).unwrap();
    let mut terminal = vt100::Parser::new(24, 80, 0);
    let mut live = [0; 3];
    for part in recording.split_inclusive(|&byte| byte == b'\r') {
        terminal.process(part);
        let lines = terminal.screen().rows(0, 80).filter(|line| line.contains('⚡')).count();
        assert!(lines < live.len(), "{}", terminal.screen().contents());
        live[lines] += 1;
    }
    let [without, one, two] = live;
    assert!(without > 0 && one > 10 && two == 0, "{live:?}\n{}", terminal.screen().contents());
    assert!(terminal.screen().contents().contains("VALID  register: "));
}
