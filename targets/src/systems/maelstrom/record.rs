//! Records the messages that a node sends and receives, for the diagram in the report.
//!
//! A line of `messages.tsv` holds the event, the number of the message, its source, its destination and its JSON.
//! Between two relays a message carries its number after a tab, so that the report can pair sending and receipt.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use crate::agent::logs::stamps::{MESSAGES, unix_ns};
use crate::agent::logs::{FOLDER_VARIABLE, reopen, trim};

/// The most bytes that are recorded of a message.
const MESSAGE_MAX: usize = 2_000;

/// The size of the file is checked after this many bytes.
const CHECK_EVERY: usize = 1 << 20;

pub(super) struct Record {
    /// `None` if no agent has started the relay.
    file: Option<File>,
    pending: String,
    unchecked: usize,
    last_number: i64,
}

impl Record {
    pub(super) fn open() -> Record {
        let path = std::env::var_os(FOLDER_VARIABLE).map(|folder| Path::new(&folder).join(MESSAGES));
        let file = path.and_then(|path| File::options().create(true).append(true).open(path).ok());
        // Numbers must not repeat after a restart.
        Record { file, pending: String::new(), unchecked: 0, last_number: unix_ns() / 1_000 }
    }

    /// Records a message of the program, and returns its number.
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

    /// Writes what was recorded. A failure costs only the diagram, and is ignored.
    pub(super) fn flush(&mut self) {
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

/// Takes a line from the network apart into the message and its number, which may be empty.
pub(super) fn split_number(line: &str) -> (&str, &str) {
    let line = line.trim_end();
    // A message ends with a brace.
    line.rsplit_once('\t').filter(|_| !line.ends_with('}')).unwrap_or((line, ""))
}
