//! The rules of the source tree that the compiler does not check. .github/CONTRIBUTING.md gives the reasons.

mod anomalies;
mod circles;
mod faults;
mod files;
mod harness;
mod judge;
mod packages;
mod ports;
mod procfs;
mod product;
mod remarks;
mod retries;
mod skips;
mod sources;
mod targets;
mod words;
