//! A headless browser.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::skip::{is_root, skip};

/// The environment variable that names the browser. The default is the first of [`NAMES`] on PATH.
const SETTING: &str = "SQUALL_CHROMIUM";
const NAMES: [&str; 4] = ["chromium", "google-chrome", "chromium-browser", "chrome"];

/// The path of the browser, if one is installed.
fn find() -> Option<PathBuf> {
    if let Some(path) = std::env::var_os(SETTING) {
        return Some(path.into());
    }
    let path = std::env::var_os("PATH")?;
    let mut places = std::env::split_paths(&path).flat_map(|folder| NAMES.map(|name| folder.join(name)));
    places.find(|place| place.is_file())
}

/// The path of the browser. If there is none, reports the test as skipped.
pub fn find_or_skip() -> Option<PathBuf> {
    let found = find();
    if found.is_none() {
        skip(format_args!("not installed: chromium (or name a browser in {SETTING})"));
    }
    found
}

/// Loads an address and returns the final DOM. With a budget, the page runs for that much virtual time, as fast as
/// possible. Without one, the DOM is dumped at the load event.
pub fn dump(browser: &Path, address: &str, width: u32, budget_ms: Option<u32>) -> String {
    let profile = tempfile::tempdir().unwrap();
    let mut command = Command::new("timeout");
    command.arg("120").arg(browser).args([
        "--headless",
        "--disable-gpu",
        "--disable-quic",
        "--no-first-run",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-sync",
        // The browser's own interface and a spare renderer take more than a third of the CPU time of a start.
        "--disable-features=InitialWebUI,WebUIOmniboxPopup,WebUIOmniboxAimPopup,SpareRendererForSitePerProcess",
        "--disable-software-rasterizer",
        "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
        "--dump-dom",
    ]);
    if is_root() {
        command.arg("--no-sandbox");
    }
    command.args(budget_ms.map(|ms| format!("--virtual-time-budget={ms}")));
    command.arg(format!("--user-data-dir={}", profile.path().display()));
    command.arg(format!("--window-size={},1000", width.max(500)));
    let output = command.arg(address).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}
