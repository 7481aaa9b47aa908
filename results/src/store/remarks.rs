//! The labels and the note that users attach to a run: the optional file `remarks.toml`.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use super::files;

const FILE: &str = "remarks.toml";

/// Limits on the length and number of labels, and on the size of the note. Longer text belongs in the note.
const LABEL_CHARS: usize = 64;
const LABELS: usize = 32;
const NOTE_BYTES: usize = 64 << 10;

/// Labels and a note on a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Remarks {
    /// Short, distinct tags for finding runs.
    pub labels: Vec<String>,
    /// Any text.
    pub note: String,
}

impl Remarks {
    pub(crate) fn load(dir: &Path) -> Remarks {
        let text = fs::read_to_string(dir.join(FILE)).unwrap_or_default();
        toml::from_str(&text).unwrap_or_default()
    }

    /// Fails if the file exists and [`Remarks::load`] would ignore all or part of it.
    pub(crate) fn check(dir: &Path) -> Result<()> {
        let path = dir.join(FILE);
        let parse = || {
            let table: toml::Table = match fs::read_to_string(&path) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
                text => text?.parse()?,
            };
            ensure!(
                table.keys().all(|key| key == "labels" || key == "note"),
                "only labels and note are allowed"
            );
            table.try_into::<Remarks>()?;
            Ok(())
        };
        parse().with_context(|| format!("cannot read {}", path.display()))
    }

    /// Replaces the file atomically, or removes it if there are no labels and no note.
    pub(crate) fn save(&self, dir: &Path) -> Result<()> {
        let path = dir.join(FILE);
        let tidy = self.tidy()?;
        if tidy == Remarks::default() {
            return match fs::remove_file(&path) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    Err(error).with_context(|| format!("cannot remove {}", path.display()))
                }
                _ => Ok(()),
            };
        }
        let text = toml::to_string(&tidy)?;
        files::replace(&path, |out| out.write_all(text.as_bytes()))
    }

    fn tidy(&self) -> Result<Remarks> {
        let mut labels: Vec<String> = Vec::new();
        for label in self.labels.iter().map(|label| label.split_whitespace().collect::<Vec<_>>().join(" ")) {
            ensure!(label.chars().count() <= LABEL_CHARS, "a label has at most {LABEL_CHARS} characters");
            if !label.is_empty() && !labels.contains(&label) {
                labels.push(label);
            }
        }
        ensure!(labels.len() <= LABELS, "a run has at most {LABELS} labels");
        ensure!(self.note.len() <= NOTE_BYTES, "a note has at most {} KiB", NOTE_BYTES >> 10);
        Ok(Remarks { labels, note: self.note.trim().to_owned() })
    }
}
