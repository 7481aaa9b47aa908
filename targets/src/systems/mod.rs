//! The systems under test, one module each.

pub mod file;
pub mod maelstrom;
pub mod refkv;
pub mod running;
