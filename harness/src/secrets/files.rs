//! Overwrites secrets in the files of a run. Each byte becomes an asterisk, so offsets stay valid.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use squall_results::Run;

use super::{Secrets, all};
use crate::environment::supervised;

/// How often the new lines of the logs are searched during a run.
const INTERVAL: Duration = Duration::from_millis(100);
/// The same in a deterministic run, whose clock is much faster than its system calls.
const VIRTUAL_INTERVAL: Duration = Duration::from_secs(10);

/// The number of new bytes that are searched at once.
const CHUNK: u64 = 1 << 20;

/// Overwrites secrets in the logs as they grow, so that none remain if the run is killed. Servers may log their
/// settings. On drop, searches the logs once more from the beginning.
pub(crate) struct LogWatch(Option<(mpsc::Sender<()>, JoinHandle<()>)>);

impl LogWatch {
    pub(crate) fn start(nodes: &Path) -> LogWatch {
        let nodes = nodes.to_owned();
        let interval = if supervised::is_active() { VIRTUAL_INTERVAL } else { INTERVAL };
        let (stop, stopped) = mpsc::channel();
        let thread = thread::spawn(move || {
            let mut searched: HashMap<PathBuf, u64> = HashMap::new();
            while stopped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                for log in logs(&nodes) {
                    let from = searched.get(&log).copied().unwrap_or(0);
                    // The last pass reports errors.
                    if let Ok(length) = overwrite(&log, from, all()) {
                        searched.insert(log, length);
                    }
                }
            }
            hide_in_logs(&nodes);
        });
        LogWatch(Some((stop, thread)))
    }
}

impl Drop for LogWatch {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

/// Overwrites the secrets in the files that grow during a run.
pub(crate) fn hide_in_logs(nodes: &Path) {
    for log in logs(nodes) {
        hide_in_file(&log, all());
    }
}

/// Overwrites these secrets in all files of a run, and in the names of the nodes' data files. The copies of the inputs
/// stay as they are, so that the run can be repeated.
pub(crate) fn hide_in_run(run: &Run, secrets: &Secrets) {
    let mut waiting = Vec::from_iter(entries(run.dir()));
    waiting.retain(|path| !path.ends_with("inputs") && *path != run.schedule_path());
    while let Some(mut path) = waiting.pop() {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if secrets.occur_in(&name) {
            let mut hidden = secrets.hidden(name);
            while path.with_file_name(&hidden).exists() {
                hidden.push('*');
            }
            let renamed = path.with_file_name(hidden);
            match fs::rename(&path, &renamed) {
                Ok(()) => path = renamed,
                Err(error) => warn(&path, &error),
            }
        }
        match fs::symlink_metadata(&path) {
            Ok(found) if found.is_dir() => waiting.extend(entries(&path)),
            Ok(found) if found.is_file() && may_hold_text(&path) => hide_in_file(&path, secrets),
            _ => {}
        }
    }
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Timestamps and compressed files could only match by chance, and would be damaged.
fn may_hold_text(path: &Path) -> bool {
    path.extension().is_none_or(|extension| extension != "times" && extension != "zst")
}

/// The files in the folders of the nodes, the capture of their packets, and the journals of faults.
fn logs(nodes: &Path) -> impl Iterator<Item = PathBuf> {
    let run = Run::at(nodes.parent().unwrap_or(nodes));
    let folders = entries(nodes).filter(|node| !node.is_symlink()).chain([run.manual_faults_dir()]);
    let paths = folders.flat_map(|folder| entries(&folder)).chain([run.pcap_path(), run.faults_path()]);
    paths.filter(|path| may_hold_text(path) && path.is_file())
}

fn hide_in_file(path: &Path, secrets: &Secrets) {
    if let Err(error) = overwrite(path, 0, secrets) {
        warn(path, &error);
    }
}

fn warn(path: &Path, error: &io::Error) {
    if error.kind() != io::ErrorKind::NotFound {
        eprintln!("warning  cannot hide secrets in {}: {error}", path.display());
    }
}

/// Overwrites the secrets that end after the offset `searched`, and returns the length of the file.
fn overwrite(path: &Path, searched: u64, secrets: &Secrets) -> io::Result<u64> {
    let length = fs::metadata(path)?.len();
    if length == searched {
        return Ok(length);
    }
    let file = File::options().read(true).write(true).open(path)?;
    // If a log has shrunk, its middle was trimmed and its offsets have changed, so start again.
    let first = if length < searched { 0 } else { searched };
    for start in (first..length).step_by(CHUNK as usize) {
        let from = start.saturating_sub(secrets.length_max() as u64);
        let mut text = vec![0; (length.min(start + CHUNK) - from) as usize];
        file.read_exact_at(&mut text, from)?;
        // Servers preallocate large files.
        if text[1..] == text[..text.len() - 1] {
            continue;
        }
        for found in secrets.find(&text) {
            file.write_all_at(&b"*".repeat(found.len()), from + found.start as u64)?;
        }
    }
    Ok(length)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::secrets::finder::Reach;

    #[test]
    fn a_secret_is_hidden_in_all_files_and_names_except_the_inputs() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        let padding = "x".repeat(CHUNK as usize - 8);
        for file in ["nodes/n1/data/of-sesame/conf", "packets.pcapng", "evidence.json", "inputs/db.toml"] {
            fs::create_dir_all(path(file).parent().unwrap()).unwrap();
            fs::write(path(file), format!("{padding}open sesame")).unwrap();
        }
        hide_in_run(&Run::at(folder.path()), &Secrets::new(&[("sesame", Reach::Anywhere)]).unwrap());
        let end = |file| fs::read_to_string(path(file)).unwrap().split_off(padding.len());
        assert_eq!(
            ["nodes/n1/data/of-***/conf", "packets.pcapng", "evidence.json"].map(end),
            ["open ******"; 3]
        );
        assert_eq!(end("inputs/db.toml"), "open sesame");
    }

    #[test]
    fn a_secret_that_is_written_in_two_parts_is_hidden() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let secrets = Secrets::new(&["hunter2", "sesame"].map(|value| (value, Reach::Anywhere))).unwrap();
        fs::write(&log, "open sesame, %68%75%6e").unwrap();
        let searched = overwrite(log.path(), 0, &secrets).unwrap();
        log.as_file().write_all_at(b"ter2\n", searched).unwrap();
        overwrite(log.path(), searched, &secrets).unwrap();
        assert_eq!(fs::read_to_string(&log).unwrap(), "open ******, *************\n");
    }
}
