//! The settings of a disk fault: which calls fail or are slow.

use std::fmt;
use std::str::FromStr;

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use crate::settings;
use crate::settings::{Named, percent};

/// How a disk fails. Text: `slow-fsync=50ms+eio-fsync=5%`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Profile {
    /// Share of fsyncs (and of writes to files opened with O_SYNC or O_DSYNC) that fail with EIO. Their data is not
    /// saved, not even by a later successful fsync.
    pub eio_fsync: f64,
    /// Share of reads that fail with EIO.
    pub eio_read: f64,
    /// Share of writes that fail with EIO.
    pub eio_write: f64,
    /// How long an fsync takes.
    pub slow_fsync_ms: f64,
    /// How long a read takes.
    pub slow_read_ms: f64,
    /// How long a write takes.
    pub slow_write_ms: f64,
    /// The remaining free space, in MiB. Calls that need more blocks fail with ENOSPC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub room_mib: Option<f64>,
}

/// The maximum delay of a call. A process cannot be killed until its call returns.
const SLOW_MAX_MS: f64 = 5_000.0;

/// The setting names in the text form of a [`Profile`], each with the expected value.
const SETTINGS: [Named; 7] = [
    ("eio-fsync", "a share, such as 5%"),
    ("eio-read", "a share"),
    ("eio-write", "a share"),
    ("slow-fsync", "a time of up to 5s, such as 50ms"),
    ("slow-read", "a time of up to 5s"),
    ("slow-write", "a time of up to 5s"),
    ("room", "a size, such as 1MiB or 0MiB"),
];

impl Profile {
    /// Whether the profile injects no fault.
    pub fn is_idle(&self) -> bool {
        *self == Profile::default()
    }

    /// Whether the profile affects only fsyncs.
    pub fn is_of_fsyncs(&self) -> bool {
        let Profile { eio_fsync, slow_fsync_ms, .. } = *self;
        *self == Profile { eio_fsync, slow_fsync_ms, ..Profile::default() }
    }

    fn set(&mut self, name: &str, value: &str) -> Result<()> {
        match name {
            "eio-fsync" => self.eio_fsync = settings::share(value)?,
            "eio-read" => self.eio_read = settings::share(value)?,
            "eio-write" => self.eio_write = settings::share(value)?,
            "slow-fsync" => self.slow_fsync_ms = slow(value)?,
            "slow-read" => self.slow_read_ms = slow(value)?,
            "slow-write" => self.slow_write_ms = slow(value)?,
            _ => self.room_mib = Some(room(value)?),
        }
        Ok(())
    }
}

fn slow(text: &str) -> Result<f64> {
    let ms = settings::millis(text)?;
    ensure!(ms <= SLOW_MAX_MS, "{text} is more than 5 s: a process cannot be killed during the delay");
    Ok(ms)
}

fn room(text: &str) -> Result<f64> {
    Ok(squall_base::units::size(text)? as f64 / f64::from(1 << 20))
}

impl FromStr for Profile {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Profile> {
        let mut profile = Profile::default();
        settings::each(text, &SETTINGS, |name, value| profile.set(name, value))?;
        Ok(profile)
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let settings = [
            ("eio-fsync", self.eio_fsync, percent(self.eio_fsync)),
            ("eio-read", self.eio_read, percent(self.eio_read)),
            ("eio-write", self.eio_write, percent(self.eio_write)),
            ("slow-fsync", self.slow_fsync_ms, format!("{}ms", self.slow_fsync_ms)),
            ("slow-read", self.slow_read_ms, format!("{}ms", self.slow_read_ms)),
            ("slow-write", self.slow_write_ms, format!("{}ms", self.slow_write_ms)),
        ];
        let room = self.room_mib.map(|mib| ("room", 1.0, format!("{mib}MiB")));
        f.write_str(&settings::text(settings.into_iter().chain(room)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_round_trips_through_text() {
        for text in [
            "eio-fsync=5%",
            "slow-fsync=50ms+room=0MiB",
            "eio-read=0.5%+eio-write=1%+slow-read=1ms+slow-write=2ms",
        ] {
            let profile: Profile = text.parse().unwrap();
            assert_eq!(profile.to_string(), text);
            assert!(!profile.is_idle());
        }
    }

    #[test]
    fn mistakes_are_explained() {
        let error = |text: &str| format!("{:#}", text.parse::<Profile>().unwrap_err());
        for (text, part) in [
            ("rom=1MiB", "did you mean `room`?"),
            ("room=5", "a size is written as"),
            ("eio-fsync", "eio-fsync: expected NAME=VALUE"),
            ("eio-fsync=5", "5 has no unit: %"),
            ("slow-fsync=6s", "a process cannot be killed"),
        ] {
            assert!(error(text).contains(part), "{text}: {}", error(text));
        }
    }
}
