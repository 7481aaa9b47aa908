//! What people say of a run: `remarks.toml`, which need not be there.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use super::files;

const FILE: &str = "remarks.toml";

/// More than that is no label but a note, and more of them are read by nobody.
const LABEL_CHARS: usize = 64;
const LABELS: usize = 32;
const NOTE_BYTES: usize = 64 << 10;

/// Labels and a note on a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Remarks {
    /// Short words to find runs by, each once.
    pub labels: Vec<String>,
    /// Any text.
    pub note: String,
}

impl Remarks {
    pub(crate) fn load(dir: &Path) -> Remarks {
        let text = fs::read_to_string(dir.join(FILE)).unwrap_or_default();
        toml::from_str(&text).unwrap_or_default()
    }

    /// Fails if there is a file that [`Remarks::load`] does not understand in full.
    pub(crate) fn check(dir: &Path) -> Result<()> {
        let path = dir.join(FILE);
        let parse = || {
            let table: toml::Table = match fs::read_to_string(&path) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
                text => text?.parse()?,
            };
            ensure!(table.keys().all(|key| key == "labels" || key == "note"), "its keys are labels and note");
            table.try_into::<Remarks>()?;
            Ok(())
        };
        parse().with_context(|| format!("cannot read {}", path.display()))
    }

    /// Replaces the file in one step; without anything to say there is none.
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
