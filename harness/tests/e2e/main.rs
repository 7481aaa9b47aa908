//! The `squall` binary from outside: real processes, namespaces and files, in runs of a few seconds.
//!
//! One test binary, so that it is linked once. Each test works in a folder of its own.

mod agent;
mod check;
mod cli;
mod clients;
mod disks;
mod documented;
mod export;
mod files;
mod forbidden;
mod guest;
mod guide;
mod interrupt;
mod leftovers;
mod login;
mod maelstrom;
mod nemeses;
mod output;
mod own_keys;
mod recovery;
mod run;
mod running;
mod schedule;
mod search;
mod servers;
mod squall;
mod ssh;
mod sshd;
mod store;
mod suite;
mod systems;
mod templates;
mod terminal;
