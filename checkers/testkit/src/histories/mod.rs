//! Histories for tests and benches: generated from a seed, or recorded by other tools.

mod arbitrary;
pub mod collections;
pub mod endless;
pub mod foreign;
pub mod isolated;
pub mod registers;
pub mod reports;
pub mod simulated;
mod stale;
pub mod stores;

pub use arbitrary::random_history;
pub use stale::with_stale_read;
