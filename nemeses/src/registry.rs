//! The registry of all nemeses, used by `-n`, `squall list nemeses` and `squall explain`.

pub use crate::entry::{Entry, Named};
use crate::kinds::operator::{custom, restore, upgrade};
use crate::kinds::{
    call, clock, disk, dns, files, flags, kill, leader, maintenance, membership, none, packets, partition,
    pause, power, regions, replace, restart, term, throttle,
};
pub use crate::means::{MEANS, Means};

/// Every built-in nemesis.
pub const BUILT_IN: &[Entry] = &[
    none::ENTRY,
    partition::ENTRY,
    packets::ENTRY,
    regions::ENTRY,
    clock::ENTRY,
    kill::ENTRY,
    term::ENTRY,
    restart::RESTART,
    restart::ROLLING,
    restart::CRASH_LOOP,
    pause::ENTRY,
    power::ENTRY,
    disk::ENTRY,
    files::ENTRY,
    throttle::SLOW,
    throttle::CPU,
    throttle::MEMORY,
    flags::ENTRY,
    leader::ENTRY,
    replace::ENTRY,
    membership::ENTRY,
    maintenance::ENTRY,
    custom::ENTRY,
    dns::ENTRY,
    call::ENTRY,
    upgrade::ENTRY,
    restore::ENTRY,
];
