//! The `squall` binary from outside: real processes, namespaces and files, in runs of a few seconds.
//!
//! One test binary, so that it is linked once. Each test works in a folder of its own.

mod agreement;
mod clients;
mod commands;
mod daily;
mod debugging;
mod declared;
#[cfg(target_arch = "x86_64")]
mod deterministic;
mod disks;
mod documented;
mod environments;
mod guide;
mod images;
mod interrupt;
mod large;
mod leftovers;
mod maelstrom;
mod names;
mod nemeses;
mod network;
mod obligations;
mod operator;
mod output;
mod own;
mod points;
mod recovery;
mod repeats;
mod run;
mod schedule;
mod servers;
mod squall;
mod sshd;
mod systems;
mod verdicts;
mod versions;
