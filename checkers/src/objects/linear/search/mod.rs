//! The search engines for linearizability, and their data structures.

pub(crate) mod breadth;
pub(crate) mod cache;
pub(crate) mod crashed_ops;
pub(crate) mod cursor;
pub(crate) mod demand;
pub(crate) mod depth;
pub(crate) mod engine;
pub(crate) mod lookahead;
pub(crate) mod window;
