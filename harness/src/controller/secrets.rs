//! Redacts passwords and the values of secret options from everything that a run stores and prints. A process tests
//! only one system, so the secrets are global.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{LazyLock, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use squall_targets::target::{Secrets, Target, TargetOptions};

/// How often the new lines of the logs are searched during a run.
const INTERVAL: Duration = Duration::from_millis(100);

static SECRETS: OnceLock<Secrets> = OnceLock::new();

/// The secrets among the options and, if the target is known, among its variables from the shell and its passwords.
pub(crate) fn of(options: &TargetOptions, target: Option<&dyn Target>) -> Secrets {
    let mut values =
        options.split(|option| target.is_none_or(|target| !target.is_choice(option))).0.secrets();
    if let Some(target) = target {
        let of_shell =
            target.facts().contents.options.into_iter().flat_map(|option| TargetOptions::parse([option]));
        for value in of_shell.flat_map(|option| option.secrets()).chain(target.secrets().to_vec()) {
            if !values.contains(&value) {
                values.push(value);
            }
        }
    }
    Secrets::new(&values)
}

/// Registers the secrets of this process's run.
pub(crate) fn register(secrets: Secrets) {
    SECRETS.get_or_init(|| secrets);
}

pub(crate) fn all() -> &'static Secrets {
    static NONE: LazyLock<Secrets> = LazyLock::new(Secrets::default);
    SECRETS.get().unwrap_or(&NONE)
}

/// Replaces each secret in a message with asterisks. Also replaces a partial secret next to the `…` of a truncated
/// line.
pub(crate) fn hidden(text: String) -> String {
    all().hidden(text)
}

/// Overwrites secrets in the logs as they grow, so that none remain if the run is killed. Servers may log their
/// settings. On drop, searches the logs once more from the beginning.
pub(crate) struct LogWatch(Option<(mpsc::Sender<()>, JoinHandle<()>)>);

impl LogWatch {
    pub(crate) fn start(nodes: &Path) -> LogWatch {
        LogWatch((!all().is_empty()).then(|| {
            let (nodes, (stop, stopped)) = (nodes.to_owned(), mpsc::channel());
            let watch = move || {
                let mut searched: HashMap<PathBuf, u64> = HashMap::new();
                while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    for log in logs(&nodes) {
                        let from = searched.get(&log).copied().unwrap_or(0);
                        // The last pass reports errors.
                        searched.extend(hide_in(&log, from, all()).ok().map(|length| (log, length)));
                    }
                }
                hide_in_logs(&nodes, all());
            };
            (stop, thread::spawn(watch))
        }))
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

/// Overwrites these secrets in the logs of all nodes.
pub(crate) fn hide_in_logs(nodes: &Path, secrets: &Secrets) {
    for log in logs(nodes).filter(|_| !secrets.is_empty()) {
        if let Err(error) = hide_in(&log, 0, secrets) {
            eprintln!("warning  {} may still hold a secret: {error}", log.display());
        }
    }
}

/// Overwrites these secrets in the copies of the nodes' data, and in the names of their files.
pub(crate) fn hide_in_data(nodes: &Path, secrets: &Secrets) {
    let entries =
        |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut paths: Vec<PathBuf> = entries(nodes).flat_map(|node| entries(&node.join("data"))).collect();
    while let Some(mut path) = paths.pop().filter(|_| !secrets.is_empty()) {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let hidden = secrets.hidden(name.clone());
        if hidden != name
            && !path.with_file_name(&hidden).exists()
            && fs::rename(&path, path.with_file_name(&hidden)).is_ok()
        {
            path.set_file_name(hidden);
        }
        paths.extend(entries(&path));
        if let Some(Err(error)) = path.is_file().then(|| hide_in(&path, 0, secrets)) {
            eprintln!("warning  {} may still hold a secret: {error}", path.display());
        }
    }
}

/// The files in the folders of the nodes, and the capture of their packets.
fn logs(nodes: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten();
    let files = entries(nodes).flat_map(move |node| entries(&node.path()));
    let paths =
        files.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file())).map(|entry| entry.path());
    let capture = Some(nodes.with_file_name("packets.pcapng")).filter(|capture| capture.is_file());
    // Skip the timestamp files: they hold only squall's own digits, in which a short secret could match by chance.
    paths.filter(|path| path.extension().is_none_or(|extension| extension != "times")).chain(capture)
}

/// Overwrites the secrets that end after the offset `searched`, in place, and returns the length of the log.
fn hide_in(log: &Path, searched: u64, secrets: &Secrets) -> io::Result<u64> {
    let length = fs::metadata(log)?.len();
    if length == searched {
        return Ok(length);
    }
    let longest = secrets.length_max() as u64;
    // If the log has shrunk, its middle was trimmed and its offsets have changed, so start again.
    let from = if length < searched { 0 } else { searched.saturating_sub(longest) };
    let mut text = vec![0; (length - from) as usize];
    let file = File::options().read(true).write(true).open(log)?;
    file.read_exact_at(&mut text, from)?;
    for found in secrets.find(&text) {
        file.write_all_at(&b"*".repeat(found.len()), from + found.start as u64)?;
    }
    Ok(length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_hidden_in_the_capture_and_in_the_data_and_its_names() {
        let run = tempfile::tempdir().unwrap();
        let (path, secrets) = (|name: &str| run.path().join(name), Secrets::new(&["sesame".to_owned()]));
        fs::create_dir_all(path("nodes/n1/data/of-sesame")).unwrap();
        for file in ["nodes/n1/data/of-sesame/conf", "packets.pcapng"] {
            fs::write(path(file), "open sesame").unwrap();
        }
        hide_in_logs(&path("nodes"), &secrets);
        hide_in_data(&path("nodes"), &secrets);
        for file in ["nodes/n1/data/of-***/conf", "packets.pcapng"] {
            assert_eq!(fs::read_to_string(path(file)).unwrap(), "open ******");
        }
    }

    #[test]
    fn a_secret_that_is_written_in_two_parts_is_hidden() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let secrets = Secrets::new(&["hunter2", "sesame"].map(String::from));
        fs::write(&log, "open sesame, %68%75%6e").unwrap();
        let searched = hide_in(log.path(), 0, &secrets).unwrap();
        log.as_file().write_all_at(b"ter2\n", searched).unwrap();
        hide_in(log.path(), searched, &secrets).unwrap();
        assert_eq!(fs::read_to_string(&log).unwrap(), "open ******, *************\n");
    }
}
