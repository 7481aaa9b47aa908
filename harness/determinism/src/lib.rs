//! The supervisor of `squall test --deterministic`. This crate is part of the `squall` command and has no stable API.
//!
//! The supervisor traces the controller, the agents and the target (ptrace(2)), and a seccomp filter stops them at each
//! system call that waits or whose result could vary. One thread runs at a time, until it waits, spins or reaches a
//! pause. The clock advances only when no thread can run, and TCP connections go through a simulated network. The seed
//! decides all delays, pauses and random bytes, so a run depends on nothing else.

#![cfg(target_arch = "x86_64")]

mod calls;
mod chance;
mod file_times;
mod network;
mod open_files;
mod options;
mod pauses;
mod polling;
mod processor;
mod program;
mod progress;
mod spin;
mod state;
mod statistics;
mod steps;
mod supervisor;
mod sys;
mod tracee;
mod watchdog;

pub use options::Options;
pub use supervisor::supervise;
