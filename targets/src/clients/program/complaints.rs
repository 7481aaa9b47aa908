//! Reads a client program's standard error continuously, so that the program never blocks on a full pipe.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use squall_history::parallel::Locked;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::agent::logs;

/// The number of most recent bytes that are kept in memory.
const TAIL: usize = 4096;

/// The standard error of one program.
pub(super) struct Complaints {
    tail: Arc<Mutex<Vec<u8>>>,
    reader: JoinHandle<()>,
}

impl Complaints {
    /// Reads until the program closes the stream, and writes everything to `log`. The log is created on the first
    /// output.
    pub(super) fn read(
        mut stderr: impl AsyncRead + Send + Unpin + 'static,
        log: Option<PathBuf>,
    ) -> Complaints {
        let tail = Arc::new(Mutex::new(Vec::new()));
        let kept = tail.clone();
        let reader = tokio::spawn(async move {
            let (mut bytes, mut file) = ([0; TAIL], None);
            while let Ok(length @ 1..) = stderr.read(&mut bytes).await {
                let new = &bytes[..length];
                if let Some(log) = &log {
                    // A log that cannot be written is no reason to end the run.
                    let file = file.get_or_insert_with(|| create(log).ok());
                    if let Some((file, whole)) = file {
                        let _ = file.write_all(new);
                        logs::trim(whole);
                    }
                }
                let mut tail = kept.locked();
                tail.extend_from_slice(new);
                let surplus = tail.len().saturating_sub(TAIL);
                tail.drain(..surplus);
            }
        });
        Complaints { tail, reader }
    }

    /// The last non-empty line. Waits at most `within` for the stream to close, because the program's children may keep
    /// it open.
    pub(super) async fn last(&mut self, within: Duration) -> Option<String> {
        if !self.reader.is_finished() {
            let _ = timeout(within, &mut self.reader).await;
        }
        let tail = self.tail.locked();
        let cut = if tail.len() == TAIL { "…" } else { "" };
        let text = format!("{cut}{}", String::from_utf8_lossy(&tail));
        text.lines().rev().find(|line| !line.trim().is_empty()).map(str::to_owned)
    }
}

/// Opens the log twice: once for appending and once for trimming.
fn create(log: &Path) -> io::Result<(File, File)> {
    log.parent().map_or(Ok(()), fs::create_dir_all)?;
    let file = File::options().create(true).append(true).open(log)?;
    let whole = logs::reopen(&file)?;
    Ok((file, whole))
}

impl Drop for Complaints {
    fn drop(&mut self) {
        self.reader.abort();
    }
}
