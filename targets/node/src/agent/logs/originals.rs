//! Recognizes the files that came from a mount or an image. They may hold secrets, so a run keeps no copy of them.

use std::collections::{HashMap, HashSet};
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

const CHUNK: u64 = 1 << 20;

/// The files that were given to a node.
#[derive(Default)]
pub(in crate::agent) struct Originals {
    /// Their names and times. A file keeps both unless the target writes to it, also if a fault damages it.
    stamps: HashSet<(Option<OsString>, Option<SystemTime>)>,
    /// The files that were not hashed yet, by length.
    unread: HashMap<u64, Vec<PathBuf>>,
    /// The hashes of the others, by which a moved, copied or touched file is recognized.
    hashes: HashSet<u64>,
}

impl Originals {
    /// The files at or below these paths. A job may have written there since the run `began`, and its files are the
    /// run's own.
    pub(in crate::agent) fn at(sources: impl IntoIterator<Item = PathBuf>, began: SystemTime) -> Originals {
        let run = began..=SystemTime::now();
        let mut originals = Originals::default();
        for source in sources.into_iter().filter_map(|source| source.canonicalize().ok()) {
            for (path, metadata) in files_at(&source) {
                if !metadata.modified().is_ok_and(|time| run.contains(&time)) {
                    originals.stamps.insert(stamp(&path, &metadata));
                    originals.unread.entry(metadata.len()).or_default().push(path);
                }
            }
        }
        originals
    }

    /// Compares a file with the originals, and returns whether it is one of them.
    pub(super) fn compare(&mut self, path: &Path, metadata: &Metadata) -> io::Result<bool> {
        if self.stamps.contains(&stamp(path, metadata)) {
            return Ok(true);
        }
        let Some(unread) = self.unread.get_mut(&metadata.len()) else { return Ok(false) };
        self.hashes.extend(unread.drain(..).filter_map(|original| hash(&original).ok()));
        Ok(self.hashes.contains(&hash(path)?))
    }
}

fn stamp(path: &Path, metadata: &Metadata) -> (Option<OsString>, Option<SystemTime>) {
    (path.file_name().map(OsStr::to_owned), metadata.modified().ok())
}

/// The hash of a file's content. An empty file has only its name to be told apart by.
fn hash(path: &Path) -> io::Result<u64> {
    let file = File::open(path)?;
    let mut hasher = DefaultHasher::new();
    if file.metadata()?.len() == 0 {
        path.file_name().hash(&mut hasher);
    }
    let mut chunk = Vec::new();
    while (&file).take(CHUNK).read_to_end(&mut chunk)? > 0 {
        hasher.write(&chunk);
        chunk.clear();
    }
    Ok(hasher.finish())
}

/// The regular files at or below a path. Links are not followed.
pub(super) fn files_at(path: &Path) -> Vec<(PathBuf, Metadata)> {
    let mut files = Vec::new();
    let mut waiting = vec![path.to_owned()];
    while let Some(path) = waiting.pop() {
        let Ok(metadata) = fs::symlink_metadata(&path) else { continue };
        if metadata.is_dir() {
            waiting.extend(fs::read_dir(&path).into_iter().flatten().flatten().map(|entry| entry.path()));
        } else if metadata.is_file() {
            files.push((path, metadata));
        }
    }
    files
}
