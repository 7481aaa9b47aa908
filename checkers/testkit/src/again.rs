//! Runs a test again in scratch namespaces or in a virtual machine.

use std::env::{current_exe, var_os};
use std::process::Command;

use crate::{has, reasons_in, retries_in, retry, skip};

/// The environment variable that is set when a test runs inside namespaces.
const IN_NAMESPACES: &str = "SQUALL_TEST_INSIDE";
/// The environment variable that is set when a test runs inside a virtual machine.
const IN_GUEST: &str = "SQUALL_TEST_GUEST";

/// The reason for skipping a test that needs a virtual machine.
pub const GUEST_NOT_ASKED: &str =
    "takes minutes in an emulated machine: runs at night, or with SQUALL_GUEST=1";

/// Re-runs the test with this full name in fresh namespaces, which end with the test. It runs once for each set of
/// additional unshare(1) options in `ways`.
pub fn in_namespaces(test: &str, ways: &[&[&str]], body: impl FnOnce()) {
    if var_os(IN_NAMESPACES).is_some() {
        return body();
    }
    if !has(&["unshare"]) {
        return;
    }
    for way in ways {
        let mut unshare = Command::new("unshare");
        unshare.args(*way).args(["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
        again(test, unshare.env(IN_NAMESPACES, "1"));
    }
}

/// Re-runs the test with this full name in a virtual machine with Debian's cloud kernel and these extra programs.
/// Reports the test as skipped if no such machine is available or `SQUALL_GUEST` is not set.
pub fn in_guest(test: &str, programs: &[&str], body: impl FnOnce()) {
    assert!(test.contains("guest"), "the runner recognizes such a test by its name");
    if is_guest() {
        return body();
    }
    if var_os("SQUALL_GUEST").is_none() {
        return skip(GUEST_NOT_ASKED);
    }
    let mut guest = Command::new(crate::workspace().join(".ci/guest"));
    guest.args(["-t", "900"]);
    programs.iter().for_each(|program| {
        guest.args(["-a", program]);
    });
    again(test, guest.env(IN_GUEST, "1"));
}

/// Whether this process runs inside the virtual machine.
pub fn is_guest() -> bool {
    var_os(IN_GUEST).is_some()
}

/// Re-runs a test through the wrapper command `by`, which exits with code 77 if it cannot run the test.
fn again(test: &str, by: &mut Command) {
    by.arg(current_exe().expect("this program"))
        .args(["--exact", test, "--nocapture"])
        .env("PATH", crate::search_path());
    let output = by.output().expect("the command runs");
    let printed = String::from_utf8_lossy(&output.stdout);
    let all = format!("{printed}\n{}", String::from_utf8_lossy(&output.stderr));
    // The indentation keeps the runner from counting a try twice.
    println!("{by:?}: {}", all.replace('\n', "\n  "));
    if output.status.code() == Some(77) {
        return skip(printed.trim());
    }
    for why in reasons_in(&all) {
        skip(why);
    }
    for why in retries_in(&all) {
        retry(why);
    }
    assert!(output.status.success() && printed.contains("1 passed"), "{test} by {by:?}");
}
