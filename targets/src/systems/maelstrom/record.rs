//! Records the messages that a node sends and receives, for the diagram in the report.
//!
//! A line of `messages.tsv` holds the event, the number of the message, its source, its destination and its JSON.
//! Between two relays a message carries its number after a tab, so that the report can match each send with its
//! delivery. `messages.tsv` is trimmed when it grows large, so messages between servers are counted in a separate file.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use crate::agent::logs::stamps::{MESSAGES, unix_ns};
use crate::agent::logs::{FOLDER_VARIABLE, reopen, trim};

/// The most bytes that are recorded of a message.
const MESSAGE_MAX: usize = 2_000;

/// The size of the file is checked after this many bytes.
const CHECK_EVERY: usize = 1 << 20;

/// The file that stores the number of messages between servers, in decimal, so that it survives a restart of the node.
const COUNT: &str = "message-count";

pub(super) struct Record {
    /// `None` if the relay was not started by an agent.
    file: Option<File>,
    pending: String,
    unchecked: usize,
    last_number: i64,
    count_file: Option<File>,
    /// The number of messages that this node has sent to other servers, or has received from a service.
    pub(super) between_servers: u64,
    /// The value of `between_servers` that was last written to the count file.
    stored: u64,
}

impl Record {
    pub(super) fn open() -> Record {
        Record::in_folder(std::env::var_os(FOLDER_VARIABLE).as_deref().map(Path::new))
    }

    fn in_folder(folder: Option<&Path>) -> Record {
        let file = folder
            .and_then(|folder| File::options().create(true).append(true).open(folder.join(MESSAGES)).ok());
        let count_file = folder.and_then(|folder| {
            File::options().create(true).truncate(false).read(true).write(true).open(folder.join(COUNT)).ok()
        });
        let text = count_file.as_ref().and_then(|file| std::io::read_to_string(file).ok());
        let stored = text.and_then(|text| text.trim().parse().ok()).unwrap_or(0);
        // Start from the current time, so that message numbers do not repeat after a restart.
        let last_number = unix_ns() / 1_000;
        Record {
            file,
            pending: String::new(),
            unchecked: 0,
            last_number,
            count_file,
            between_servers: stored,
            stored,
        }
    }

    /// Records a message that the node's program has sent, and returns the message's number.
    pub(super) fn sent(&mut self, src: &str, dest: &str, message: &str, is_lost: bool) -> i64 {
        self.last_number += 1;
        self.push(if is_lost { "lost" } else { "sent" }, &self.last_number.to_string(), [src, dest], message);
        self.last_number
    }

    /// Records a message for the program. Messages of clients and services have no number.
    pub(super) fn received(&mut self, src: &str, dest: &str, number: &str, message: &str) {
        self.push("received", number, [src, dest], message);
    }

    fn push(&mut self, event: &str, number: &str, [src, dest]: [&str; 2], message: &str) {
        let message = message.trim_end();
        let end = (0..=MESSAGE_MAX.min(message.len())).rfind(|&end| message.is_char_boundary(end));
        for field in [event, number, src, dest] {
            self.pending.push_str(field);
            self.pending.push('\t');
        }
        self.pending.push_str(&message[..end.unwrap_or(0)]);
        self.pending.push('\n');
    }

    /// Writes the pending records. Errors are ignored: they only affect the diagram, and the count after a restart.
    pub(super) fn flush(&mut self) {
        if let Some(file) = self.count_file.as_ref().filter(|_| self.stored != self.between_servers) {
            self.stored = self.between_servers;
            // The count never gets shorter, so it overwrites the previous one completely.
            let _ = file.write_all_at(format!("{}\n", self.stored).as_bytes(), 0);
        }
        if let Some(file) = self.file.as_mut().filter(|_| !self.pending.is_empty()) {
            let _ = file.write_all(self.pending.as_bytes());
            self.unchecked += self.pending.len();
            if self.unchecked >= CHECK_EVERY {
                self.unchecked = 0;
                reopen(file).ok().as_ref().and_then(trim);
            }
        }
        self.pending.clear();
    }
}

/// Splits a line from the network into the message and its number, which may be empty.
pub(super) fn split_number(line: &str) -> (&str, &str) {
    let line = line.trim_end();
    // A line that ends with a brace is a message without a number.
    line.rsplit_once('\t').filter(|_| !line.ends_with('}')).unwrap_or((line, ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_count_of_messages_goes_on_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        for before in [0, 7, 14] {
            let mut record = Record::in_folder(Some(folder.path()));
            assert_eq!(record.between_servers, before);
            record.between_servers += 7;
            record.flush();
        }
    }
}
