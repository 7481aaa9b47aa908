//! How callers take the certificate of the outside services. The stand-ins and the relays append this to a file in
//! the cell's memory.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use rustls::{AlertDescription, Error};
use serde::{Deserialize, Serialize};
use squall_history::parallel::Locked as _;

use crate::isolation::mounts::SHARED;

/// Faults explain fewer hang-ups than this, of a caller that has never sent a request.
const HANG_UPS: usize = 3;

/// The outcome of one handshake.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Reception {
    /// The caller has sent data.
    Accepted,
    /// It has sent an alert.
    Refused,
    /// It has closed the connection without either. Node refuses a certificate in this way.
    HungUp,
}

/// The address of an outside name, that of its caller, and the outcome.
type Entry = (IpAddr, IpAddr, Reception);

fn file() -> PathBuf {
    Path::new(SHARED).join(".outside-receptions")
}

impl Reception {
    /// The refusal that an error of a server's connection stands for, if it does.
    pub fn of_error(error: &io::Error) -> Option<Reception> {
        match error.get_ref()?.downcast_ref()? {
            Error::AlertReceived(AlertDescription::CloseNotify | AlertDescription::UserCanceled) => None,
            Error::AlertReceived(_) => Some(Reception::Refused),
            _ => None,
        }
    }

    /// Records this outcome of a handshake with the outside name at the address `host`.
    pub fn note(self, host: IpAddr, caller: IpAddr) {
        static NOTED: Mutex<BTreeMap<Entry, usize>> = Mutex::new(BTreeMap::new());
        let entry: Entry = (host, caller, self);
        let mut noted = NOTED.locked();
        let times = noted.entry(entry).or_default();
        if *times < HANG_UPS {
            *times += 1;
            let line = format!("{}\n", serde_json::json!(entry));
            // A full file system must not break the call.
            let opened = File::options().create(true).append(true).open(file());
            let _ = opened.and_then(|mut file| file.write_all(line.as_bytes()));
        }
    }
}

/// The callers that have refused the certificate of the outside name at this address.
pub fn refusals(host: IpAddr, had_faults: bool) -> BTreeSet<IpAddr> {
    let text = fs::read_to_string(file()).unwrap_or_default();
    let entries: Vec<Entry> = text.lines().flat_map(serde_json::from_str).collect();
    let times = |caller, reception| entries.iter().filter(|&&it| it == (host, caller, reception)).count();
    let hang_ups = if had_faults { HANG_UPS } else { 1 };
    let has_refused = |&caller: &IpAddr| {
        times(caller, Reception::Refused) > 0
            || times(caller, Reception::Accepted) == 0 && times(caller, Reception::HungUp) >= hang_ups
    };
    entries.iter().map(|&(_, caller, _)| caller).filter(has_refused).collect()
}
