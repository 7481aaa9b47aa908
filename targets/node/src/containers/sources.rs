//! Tells whether the sources of an image have changed since its last build.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use ring::digest::{Context, SHA256};
use squall_history::text::hex;

/// Folders that change although the user's code does not.
const TRANSIENT: [&str; 2] = [".git", "__pycache__"];

/// The files that mark the folder of a run or a hunt. A build's context often has squall's results.
const OF_RESULTS: [&str; 2] = ["run.toml", "hunt.json"];

/// A digest of the settings of a build, and of the names, sizes and times of these files and folders. It may change
/// needlessly, which costs only a build from the engine's cache.
pub(super) fn fingerprint(settings: &str, sources: &[PathBuf]) -> String {
    let mut digest = Context::new(&SHA256);
    digest.update(settings.as_bytes());
    sources.iter().flat_map(|source| source.canonicalize()).for_each(|source| add(&source, &mut digest));
    hex(digest.finish())
}

fn add(path: &Path, digest: &mut Context) {
    let Ok(found) = fs::symlink_metadata(path) else { return };
    if !found.is_dir() {
        return digest.update(
            format!("{path:?} {} {} {}\n", found.len(), found.ctime(), found.ctime_nsec()).as_bytes(),
        );
    }
    let mut entries =
        Vec::from_iter(fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path()));
    entries.sort();
    for entry in entries {
        let is_dated = entry.file_name().is_some_and(|name| name.as_encoded_bytes()[0].is_ascii_digit());
        let is_result = is_dated && OF_RESULTS.iter().any(|file| entry.join(file).exists());
        if !is_result
            && !TRANSIENT.iter().any(|name| entry.ends_with(name))
            && !entry.ends_with("results/runs")
        {
            add(&entry, digest);
        }
    }
}
