//! Classifies log lines into kinds, and records the kinds seen in valid runs in the store's `log-kinds.jsonl`.
//!
//! The file outlasts the runs, because a hunt deletes those that are valid.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::store::config::RunConfig;
use crate::store::run::Run;

/// Stop adding kinds for a target once it has this many: its log lines evidently contain variable text.
const KINDS_MAX: usize = 20_000;

/// The number of leading words that determine a line's kind. Later words are mostly data.
const WORDS_MAX: usize = 24;

/// A line of `log-kinds.jsonl`.
#[derive(Serialize, Deserialize)]
struct Seen {
    target: String,
    kinds: Vec<u32>,
}

/// The kind of a log line: a hash of its first words, without those that hold digits. The hash is stored.
pub fn line_kind(line: &str) -> u32 {
    let words = line.split(|c: char| c.is_whitespace() || "=:,;()[]{}\"'".contains(c));
    let words = words.filter(|word| !word.is_empty() && !word.bytes().any(|byte| byte.is_ascii_digit()));
    let bytes = words.take(WORDS_MAX).flat_map(|word| word.bytes().chain([b' ']));
    squall_base::fnv::hash_32(bytes)
}

impl Run {
    /// Remembers the kinds of this valid run's log lines, for later runs of its target in the same folder.
    pub fn remember_line_kinds(&self, config: &RunConfig) -> Result<()> {
        let known = self.known_kinds(config);
        let kinds = self.kinds_except(config, &known);
        if !kinds.is_empty() && known.len() < KINDS_MAX {
            let line = serde_json::to_string(&Seen { target: config.target.clone(), kinds })? + "\n";
            // Use a single write, because concurrent runs append to the same file.
            File::options().create(true).append(true).open(self.kinds_path())?.write_all(line.as_bytes())?;
        }
        Ok(())
    }

    /// The kinds of this run's log lines that no remembered run had. `None` if no run of its target is remembered.
    pub fn unusual_line_kinds(&self, config: &RunConfig) -> Option<Vec<u32>> {
        let known = self.known_kinds(config);
        (!known.is_empty()).then(|| self.kinds_except(config, &known))
    }

    fn kinds_except(&self, config: &RunConfig, known: &BTreeSet<u32>) -> Vec<u32> {
        let lines = self.logs_for_report(config, &[]).lines;
        let own: BTreeSet<u32> = lines.iter().map(|line| line_kind(&line.text)).collect();
        own.difference(known).copied().take(KINDS_MAX).collect()
    }

    fn known_kinds(&self, config: &RunConfig) -> BTreeSet<u32> {
        let lines = File::open(self.kinds_path()).into_iter().flat_map(|file| BufReader::new(file).lines());
        let seen = lines.map_while(Result::ok).filter_map(|line| serde_json::from_str::<Seen>(&line).ok());
        seen.filter(|seen| seen.target == config.target).flat_map(|seen| seen.kinds).collect()
    }

    fn kinds_path(&self) -> std::path::PathBuf {
        self.dir().with_file_name("log-kinds.jsonl")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_that_differ_only_in_numbers_and_names_of_nodes_are_of_one_kind() {
        assert_eq!(line_kind("10:01 n1 leads term=4"), line_kind("11:07 n22 leads term=9"));
        assert_ne!(line_kind("n1 leads term 4"), line_kind("n1 lost term 4"));
        assert_eq!(line_kind("7"), 0x811c_9dc5, "stored kinds must keep their meaning");
    }
}
