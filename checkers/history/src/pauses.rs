//! Pause points: the instructions before which the supervisor of a deterministic run may pause a thread.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// An item of `--pauses`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Choice {
    None,
    All,
    /// The programs and libraries whose names begin with this text.
    Files(String),
    /// The point at this link-time address of the file with this name.
    Point(String, u64),
}

impl Choice {
    pub const NONE: &str = "none";
    pub const ALL: &str = "all";
    /// The prefix of the items of a run that pauses threads only after they have synced a file.
    pub const AFTER_SYNC: &str = "after-sync:";

    /// Whether the run with these items pauses threads only after they have synced a file.
    pub fn follow_syncs(items: &[String]) -> bool {
        items.iter().any(|item| item.starts_with(Choice::AFTER_SYNC))
    }
}

impl FromStr for Choice {
    type Err = String;

    fn from_str(text: &str) -> Result<Choice, String> {
        let mistake =
            || "must be all, none, the name of a program or library, or a point such as libdb.so+0x1a2b";
        let text = match text.strip_prefix(Choice::AFTER_SYNC) {
            Some(Choice::NONE) => return Err("none takes no prefix".to_owned()),
            rest => rest.unwrap_or(text),
        };
        match (text, text.rsplit_once("+0x")) {
            (Choice::NONE, _) => Ok(Choice::None),
            (Choice::ALL, _) => Ok(Choice::All),
            _ if text.is_empty() || text.starts_with('+') || text.contains('/') => Err(mistake().to_owned()),
            (_, None) => Ok(Choice::Files(text.to_owned())),
            (_, Some((file, hex))) => match u64::from_str_radix(hex, 16) {
                Ok(address) => Ok(Choice::Point(file.to_owned(), address)),
                Err(_) => Err(mistake().to_owned()),
            },
        }
    }
}

/// The name of a point, as `--pauses` takes it.
pub fn point(file: &str, address: u64) -> String {
    format!("{file}+{address:#x}")
}

/// One pause of a thread.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pause {
    /// Nanoseconds since time zero of the run.
    pub time_ns: u64,
    pub length_ns: u64,
    /// As in the run's steps: `n2 etcd thread 5`.
    pub thread: String,
    /// See [`point`].
    pub point: String,
}

/// The pauses of a run: the contents of `pauses.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseLog {
    /// In order of time.
    pub pauses: Vec<Pause>,
    /// The addresses of the points that threads reached, by file.
    pub reached: BTreeMap<String, BTreeSet<u64>>,
    /// The function and the source line of the points with pauses, where they are known. Only an invalid run has them.
    pub places: BTreeMap<String, String>,
}

impl PauseLog {
    /// The points with pauses, each once, the latest first.
    pub fn points_before(&self, time_ns: u64) -> Vec<&str> {
        let mut seen = BTreeSet::new();
        let earlier = self.pauses.iter().rev().filter(|pause| pause.time_ns < time_ns);
        earlier.map(|pause| pause.point.as_str()).filter(|point| seen.insert(*point)).collect()
    }

    /// A point with its place: `db+0x1a2b in commit (wal.c:71)`.
    pub fn described(&self, point: &str) -> String {
        self.places.get(point).map_or_else(|| point.to_owned(), |place| format!("{point} in {place}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plus_in_the_name_of_a_file_is_no_address() {
        let name = "libstdc++.so.6";
        assert_eq!(name.parse(), Ok(Choice::Files(name.into())));
        assert_eq!(point(name, 0x1a2b).parse(), Ok(Choice::Point(name.into(), 0x1a2b)));
        assert_eq!("after-sync:all".parse(), Ok(Choice::All));
        for mistake in ["", "after-sync:", "after-sync:none", "db+0xg", "+0x1", "/usr/bin/db"] {
            assert!(mistake.parse::<Choice>().is_err(), "{mistake}");
        }
    }
}
