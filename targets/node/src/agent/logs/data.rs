//! Copies the files that a run wrote in a node's data directory into its log folder, up to a size.

use std::cmp::Reverse;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::originals::{Originals, files_at};

/// All-zero blocks of this size become holes in the copy and do not count towards the size limit, because servers
/// preallocate their logs.
const BLOCK: usize = 4096;
const CHUNK: u64 = 1 << 20;
/// A key is sought in this many bytes at the start of a file.
const PEM_MAX: u64 = 16 << 10;

/// The time limit of a copy, below the 30 s for which the controller waits.
const COPY_MAX: Duration = Duration::from_secs(15);

/// The result of a copy. Shared with `squall`; not a stable interface.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CopiedData {
    /// The number of files that were copied.
    pub files: u64,
    /// Their size, without blocks of zeros.
    pub bytes: u64,
    /// The files that did not fit, could not be read, or are private keys.
    pub left_out: Vec<String>,
    /// The number of files that were not copied because they equal one from a mount or an image.
    pub unchanged: u64,
}

/// Copies the regular files below `data` to `to`, the most recently modified first, except for the `originals`.
pub(in crate::agent) fn copy(data: &Path, to: &Path, bytes_max: u64, mut originals: Originals) -> CopiedData {
    let deadline = Instant::now() + COPY_MAX;
    let mut copied = CopiedData::default();
    let mut files = files_at(&data.join("."));
    files.sort_by_key(|(_, metadata)| Reverse(metadata.modified().ok()));
    for (path, metadata) in files {
        let name = path.strip_prefix(data).unwrap_or(&path);
        let is_original = (Instant::now() < deadline).then(|| originals.compare(&path, &metadata));
        let bytes = match is_original {
            Some(Ok(true)) => {
                copied.unchanged += 1;
                continue;
            }
            Some(Ok(false)) if !is_private_key(&path) => {
                copy_file(&path, &to.join(name), bytes_max - copied.bytes, deadline).ok()
            }
            _ => None,
        };
        match bytes {
            Some(bytes) => {
                copied.files += 1;
                copied.bytes += bytes;
            }
            None => copied.left_out.push(name.display().to_string()),
        }
    }
    copied.left_out.sort();
    copied
}

/// Whether it is a PEM file with a private key. Runs get shared, so they keep none.
fn is_private_key(path: &Path) -> bool {
    let mut text = String::new();
    let read = File::open(path).and_then(|file| file.take(PEM_MAX).read_to_string(&mut text));
    read.is_ok() && text.lines().any(|line| line.starts_with("-----BEGIN ") && line.contains("PRIVATE KEY-"))
}

/// Copies a whole file or nothing, and returns the size of its blocks that are not zero.
pub(super) fn copy_file(from: &Path, to: &Path, bytes_max: u64, deadline: Instant) -> io::Result<u64> {
    let copy = || {
        let source = File::open(from)?;
        to.parent().map(fs::create_dir_all).transpose()?;
        let mode = source.metadata()?.permissions().mode() & 0o777 | 0o600;
        let target = File::options().write(true).create(true).truncate(true).mode(mode).open(to)?;
        let (mut offset, mut bytes, mut chunk) = (0, 0, Vec::new());
        while (&source).take(CHUNK).read_to_end(&mut chunk)? > 0 {
            for block in chunk.chunks(BLOCK) {
                if block != &[0; BLOCK][..block.len()] {
                    bytes += block.len() as u64;
                    target.write_all_at(block, offset)?;
                }
                offset += block.len() as u64;
            }
            if bytes > bytes_max || Instant::now() > deadline {
                return Err(io::ErrorKind::FileTooLarge.into());
            }
            chunk.clear();
        }
        target.set_len(offset).map(|()| bytes)
    };
    copy().inspect_err(|_| drop(fs::remove_file(to)))
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn a_private_key_is_left_out() {
        let [data, to] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        fs::write(data.path().join("c"), "-----BEGIN CERTIFICATE-----\n").unwrap();
        fs::write(data.path().join("k"), "-----BEGIN EC PRIVATE KEY-----\n").unwrap();
        assert_eq!(copy(data.path(), to.path(), 5000, Originals::default()).left_out, ["k"]);
        assert!(to.path().join("c").exists() && !to.path().join("k").exists());
    }

    /// Regression: a run kept the whole project that was mounted in a container, with its `.env`.
    #[test]
    fn only_files_that_the_run_created_or_changed_are_copied() {
        let [source, data, to] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        for (name, text) in [("same", "a"), ("changed", "b"), ("moved", "c"), ("empty", "")] {
            fs::write(source.path().join(name), text).unwrap();
            File::open(source.path().join(name)).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
        fs::write(source.path().join("of-job"), "j").unwrap();
        let own = [("changed", "B"), ("lock", ""), ("of-job", "j")];
        for (name, text) in [("same", "a"), ("elsewhere", "c"), ("empty", "")].into_iter().chain(own) {
            fs::write(data.path().join(name), text).unwrap();
        }
        let began = SystemTime::now() - Duration::from_secs(3600);
        let copied = copy(data.path(), to.path(), 5000, Originals::at([source.path().to_owned()], began));
        assert_eq!((copied.files, copied.unchanged), (3, 3));
        assert!(own.iter().all(|(name, _)| to.path().join(name).exists()));
    }

    #[test]
    fn the_newest_files_that_fit_are_copied_whole_and_zeros_do_not_count() {
        let [data, to] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        fs::create_dir(data.path().join("wal")).unwrap();
        let preallocated = [vec![7; 10], vec![0; 3 << 20]].concat();
        fs::write(data.path().join("wal/0"), &preallocated).unwrap();
        fs::write(data.path().join("old"), [1; 3000]).unwrap();
        File::open(data.path().join("old")).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        std::os::unix::fs::symlink("wal/0", data.path().join("link")).unwrap();
        let copied = copy(data.path(), to.path(), 5000, Originals::default());
        assert_eq!(copied, CopiedData { files: 1, bytes: 4096, left_out: vec!["old".into()], unchanged: 0 });
        assert_eq!(fs::read(to.path().join("wal/0")).unwrap(), preallocated);
        assert_eq!(fs::read_dir(to.path()).unwrap().count(), 1);
    }
}
