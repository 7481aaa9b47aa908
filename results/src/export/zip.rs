//! Exports a run as a zip file, for attaching to an issue or for archiving.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use anyhow::{Context as _, Result};
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZIP64_BYTES_THR, ZipWriter};

use crate::Run;

/// Writes a zip file with the files of a run, in a folder named after the run. Skips symlinks, `.tmp` files, and
/// the copies of the user's files that only older runs have.
///
/// # Errors
/// Fails if a file cannot be read or the output cannot be written.
pub fn write_zip(run: &Run, out: &mut dyn Write) -> Result<()> {
    let mut paths = Vec::new();
    find_files(run.dir(), String::new(), &mut paths)
        .with_context(|| format!("cannot read {}", run.dir().display()))?;
    let is_foreign = run.is_foreign();
    paths.retain(|path| !is_foreign(path));
    let options = SimpleFileOptions::default().compression_method(CompressionMethod::Deflated);
    let options = options.compression_level(Some(1));
    let mut zip = ZipWriter::new_stream(out);
    for path in paths {
        let mut file = File::open(run.dir().join(&path)).with_context(|| format!("cannot read {path}"))?;
        let is_large = file.metadata()?.len() >= ZIP64_BYTES_THR / 2;
        zip.start_file(format!("{}/{path}", run.id()), options.large_file(is_large))?;
        io::copy(&mut file, &mut zip)?;
    }
    zip.finish()?;
    Ok(())
}

/// Collects the relative paths of all regular files under a folder.
fn find_files(dir: &Path, below: String, paths: &mut Vec<String>) -> io::Result<()> {
    let mut entries: Vec<fs::DirEntry> = fs::read_dir(dir)?.collect::<io::Result<_>>()?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let name = entry.file_name().to_string_lossy().into_owned();
        let kind = entry.file_type()?;
        if kind.is_dir() {
            find_files(&entry.path(), format!("{below}{name}/"), paths)?;
        } else if kind.is_file() && !name.ends_with(".tmp") {
            paths.push(format!("{below}{name}"));
        }
    }
    Ok(())
}
