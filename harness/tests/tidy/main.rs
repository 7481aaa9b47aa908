//! The rules of the source tree that the compiler does not check. .github/CONTRIBUTING.md gives the reasons.

mod circles;
mod files;
mod judge;
mod packages;
mod ports;
mod product;
mod skips;
mod sources;
mod words;
