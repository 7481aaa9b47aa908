//! The only supported way to skip a test, and checks for the usual prerequisites.
//!
//! Rust's test harness has no outcome for a test that finds out at run time that it cannot run. Such a test calls
//! [`skip`] and returns. `.ci/test` finds the line that `skip` prints and counts the test as skipped.

use std::env;
use std::ffi::OsString;
use std::fmt::Display;
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::PathBuf;

/// Begins the line that reports a skipped test. The test's name, `: ` and the reason follow.
const MARK: &str = "SKIPPED TEST ";

/// Reports that the current test, or a part of it, cannot run here. The caller then returns.
pub fn skip(why: impl Display) {
    print_marked(MARK, why);
}

/// Prints a line about the current test for the runner.
pub(crate) fn print_marked(mark: &str, why: impl Display) {
    let line = format!("\n{mark}{}: {}\n", test_name(), why.to_string().replace('\n', " "));
    // Write to stderr directly: the test harness captures `eprintln!`, and hides its output when a test passes.
    std::io::stderr().write_all(line.as_bytes()).expect("standard error is open");
}

/// Extracts the reasons for skipping from the output of a test process.
pub fn reasons_in(output: &str) -> impl Iterator<Item = &str> {
    marked(output, MARK)
}

/// The texts that [`print_marked`] has printed with this mark.
pub(crate) fn marked<'a>(output: &'a str, mark: &'a str) -> impl Iterator<Item = &'a str> {
    output.lines().filter_map(move |line| Some(line.strip_prefix(mark)?.split_once(": ")?.1))
}

/// The name of the current test. The harness names each test's thread after the test; other threads and child processes
/// must get the name from the command line.
fn test_name() -> String {
    let thread = std::thread::current().name().filter(|&name| name != "main").map(str::to_owned);
    let argument = || env::args().skip(1).find(|argument| !argument.starts_with('-'));
    let current = || crate::harness::CURRENT.lock().unwrap().clone();
    thread.or_else(current).or_else(argument).or_else(|| env::args().next()).unwrap_or_default()
}

/// PATH and the sbin folders, which an ordinary user's PATH lacks.
pub fn search_path() -> OsString {
    let mut path = env::var_os("PATH").unwrap_or("/usr/bin:/bin".into());
    path.push(":/usr/local/sbin:/usr/sbin:/sbin");
    path
}

/// Finds a program in the folders of [`search_path`].
pub fn find_program(name: &str) -> Option<PathBuf> {
    let is_program = |file: &PathBuf| {
        file.metadata().is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0)
    };
    env::split_paths(&search_path()).map(|folder| folder.join(name)).find(is_program)
}

/// Whether all these programs are installed. Skips the test if one is not.
#[must_use]
pub fn has(programs: &[&str]) -> bool {
    let missing: Vec<&str> = programs.iter().copied().filter(|name| find_program(name).is_none()).collect();
    if !missing.is_empty() {
        skip(format_args!("not installed: {}", missing.join(", ")));
    }
    missing.is_empty()
}

/// Whether this file, such as a server's jar, is installed. Skips the test if it is not.
#[must_use]
pub fn has_file(path: &str) -> bool {
    std::fs::metadata(path).inspect_err(|_| skip(format_args!("not installed: {path}"))).is_ok()
}

/// Whether this process runs as root. Skips the test if it does not.
#[must_use]
pub fn has_root() -> bool {
    if !is_root() {
        skip("needs root");
    }
    is_root()
}

/// Whether this user may mount a FUSE file system. Skips the test if not.
#[must_use]
pub fn has_fuse() -> bool {
    let opened = std::fs::File::options().read(true).write(true).open("/dev/fuse");
    opened.inspect_err(|error| skip(format_args!("needs FUSE: /dev/fuse: {error}"))).is_ok()
}

/// Whether a test has started this process, with `variable` set. A test that needs a program starts itself that way,
/// and plays the program before its first assertion.
#[must_use]
pub fn is_child(variable: &str) -> bool {
    env::var_os(variable).is_some()
}

/// Whether `SQUALL_LONG` asks for the long tests, as the nightly job does. Skips the test if it does not.
#[must_use]
pub fn runs_long_tests() -> bool {
    let asked = env::var_os("SQUALL_LONG").is_some();
    if !asked {
        skip("long: runs at night, or with SQUALL_LONG=1");
    }
    asked
}

pub(crate) fn is_root() -> bool {
    std::fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0)
}
