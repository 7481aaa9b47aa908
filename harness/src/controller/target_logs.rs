//! The logs in the folders of a run's nodes: those of the target, and beside them those of the agent and the clients.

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

/// Overwrites these secrets with stars in the logs of all nodes: agents and servers log their command lines.
pub(super) fn hide_secrets(nodes: &Path, secrets: &[String]) {
    let entries =
        |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    for secret in secrets {
        for log in entries(nodes).flat_map(|node| entries(&node)) {
            let Ok(mut text) = fs::read(&log) else { continue };
            let places: Vec<usize> = memchr::memmem::find_iter(&text, secret).collect();
            places.iter().for_each(|&at| text[at..at + secret.len()].fill(b'*'));
            if !places.is_empty()
                && let Err(error) = fs::write(&log, text)
            {
                eprintln!("warning  {} still holds a secret: {error}", log.display());
            }
        }
    }
}
