//! Which files of a node's folder in a run are logs of the target: the agent and the clients have theirs beside them.

use std::fs;
use std::path::{Path, PathBuf};

/// The logs of the target in the folder of a node, by name.
pub(crate) fn target_logs(node: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(node) else { return Vec::new() };
    let mut logs: Vec<PathBuf> =
        entries.flatten().map(|entry| entry.path()).filter(|path| is_of_target(path)).collect();
    logs.sort_unstable();
    logs
}

fn is_of_target(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.ends_with(".log") && name != "agent.log" && !name.starts_with("client-")
}
