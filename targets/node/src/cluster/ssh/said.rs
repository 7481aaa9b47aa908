//! Keeps the last lines of a command's standard error.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use squall_history::parallel::Locked;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::ChildStderr;
use tokio::task::JoinHandle;

/// How many of the last lines are kept.
const KEPT: usize = 20;

/// The last lines of a command's standard error. Clones share the same lines.
#[derive(Clone, Debug, Default)]
pub(super) struct StderrTail(Arc<Mutex<VecDeque<String>>>);

impl StderrTail {
    /// Reads until the command and all its descendants have closed the stream. That may never happen, so wait for the
    /// task with a timeout.
    pub(super) fn listen(&self, stderr: ChildStderr) -> JoinHandle<()> {
        let said = self.clone();
        tokio::spawn(async move {
            let mut lines = BufReader::new(stderr).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                let mut kept = said.0.locked();
                if kept.len() == KEPT {
                    kept.pop_front();
                }
                kept.push_back(line.trim().to_owned());
            }
        })
    }

    /// The lines, oldest first.
    pub(super) fn lines(&self) -> Vec<String> {
        let kept = self.0.locked();
        kept.iter().filter(|line| !line.is_empty()).cloned().collect()
    }

    /// The last line.
    pub(super) fn last(&self) -> String {
        self.lines().pop().unwrap_or_else(|| "ssh exited without a message".to_owned())
    }
}
