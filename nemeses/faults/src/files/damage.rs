//! The settings of file damage: the kind of damage, and a pattern for the file names.

use std::fmt;
use std::str::FromStr;

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use crate::settings;
use crate::settings::Named;

/// How to damage a file, and which files are eligible. Text: `flip=8+file=wal*`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Damage {
    /// The kind of damage.
    pub act: Act,
    /// The eligible files: a pattern for the path within the data directory, in which `*` matches anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
}

/// A kind of damage to a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Act {
    /// Flips this many bits, anywhere before the file's trailing zeros.
    Flip(u64),
    /// Removes this many bytes from the end.
    Truncate(u64),
    /// Overwrites this many bytes with bytes from elsewhere in the same file.
    Copy(u64),
    /// Takes a snapshot of a file of at most this many bytes, and rolls the file back when the fault is healed.
    Restore(u64),
}

const SETTINGS: [Named; 5] = [
    ("flip", "a number of bits"),
    ("truncate", "a size, such as 64B or 4KiB"),
    ("copy", "a size"),
    ("restore", "the size of the largest file to snapshot"),
    ("file", "a pattern of names, such as wal*"),
];

impl FromStr for Damage {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Damage> {
        let (mut acts, mut file) = (Vec::new(), None);
        settings::each(text, &SETTINGS, |name, value| {
            match name {
                "flip" => acts.push(Act::Flip(number(value.parse()?)?)),
                "truncate" => acts.push(Act::Truncate(size(value)?)),
                "copy" => acts.push(Act::Copy(size(value)?)),
                "restore" => acts.push(Act::Restore(size(value)?)),
                _ => file = Some(value.to_owned()),
            }
            Ok(())
        })?;
        ensure!(acts.len() == 1, "one of flip, truncate, copy and restore at a time");
        Ok(Damage { act: acts[0], file })
    }
}

fn number(number: u64) -> Result<u64> {
    ensure!(number > 0, "must be greater than 0");
    Ok(number)
}

fn size(text: &str) -> Result<u64> {
    number(squall_base::units::size(text)?)
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.act {
            Act::Flip(bits) => write!(f, "flip={bits}"),
            Act::Truncate(bytes) => write!(f, "truncate={bytes}B"),
            Act::Copy(bytes) => write!(f, "copy={bytes}B"),
            Act::Restore(bytes) => write!(f, "restore={bytes}B"),
        }?;
        self.file.iter().try_for_each(|file| write!(f, "+file={file}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_round_trips_through_text_and_mistakes_are_explained() {
        for text in ["flip=8", "truncate=64B+file=wal*", "copy=4096B", "restore=1B+file=a/b"] {
            assert_eq!(text.parse::<Damage>().unwrap().to_string(), text);
        }
        assert_eq!("copy=4KiB".parse::<Damage>().unwrap().act, Act::Copy(4096));
        let error = |text: &str| format!("{:#}", text.parse::<Damage>().unwrap_err());
        for (text, part) in [
            ("file=wal", "one of flip, truncate, copy and restore"),
            ("flip=1+copy=1B", "one of flip"),
            ("flip=0", "flip=0: a number of bits: must be greater than 0"),
            ("flop=1", "did you mean `flip`?"),
        ] {
            assert!(error(text).contains(part), "{text}: {}", error(text));
        }
    }
}
