//! Keeps the values of secret options out of what a run stores and prints. A process makes one run, so they are global.

use std::fs;
use std::path::Path;
use std::sync::OnceLock;

static SECRETS: OnceLock<Vec<String>> = OnceLock::new();

/// Names the secrets of this process's run.
pub(super) fn register(secrets: &[String]) {
    SECRETS.get_or_init(|| secrets.to_vec());
}

fn all() -> &'static [String] {
    SECRETS.get().map_or(&[], Vec::as_slice)
}

/// A message of a node or a client, with stars for each secret.
pub(super) fn hidden(text: String) -> String {
    all().iter().fold(text, |text, secret| text.replace(secret, "***"))
}

/// Overwrites the secrets in the logs of all nodes: servers may log their settings.
pub(super) fn hide_in_logs(nodes: &Path) {
    let entries =
        |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    for secret in all() {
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
