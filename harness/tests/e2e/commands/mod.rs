//! The subcommands other than `test`, and the command line as a whole.

mod action;
mod check;
pub(crate) mod cli;
mod export;
pub(crate) mod files;
mod following;
mod frameworks;
mod hunts;
mod maintenance;
mod runner;
mod search;
mod store;
mod suite;
mod symptoms;
mod templates;
mod terminal;
