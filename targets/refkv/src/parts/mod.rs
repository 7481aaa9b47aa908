//! Parts that several designs use.
//!
//! | file | what it holds |
//! |---|---|
//! | [`node`] | the design-independent part of a node, to which a design adds its [`Rules`] |
//! | [`requests`] | requests of clients that wait for an answer, with their deadlines |
//! | [`clocks`] | Lamport, vector and hybrid clocks |
//! | [`detector`] | the phi-accrual failure detector |
//! | [`swim`] | the SWIM membership protocol |
//! | [`gossip`] | exchange between replicas that all take writes |
//! | [`guard`] | a circuit breaker and a bulkhead for each remote node |
//! | [`costly`] | an expensive cached value that is computed once for all waiting readers |
//! | [`ring`], [`ranges`] | which node has a key: by consistent hashing with virtual nodes, or by ranges |

pub mod clocks;
pub mod costly;
pub mod detector;
pub mod gossip;
pub mod guard;
mod list;
pub mod node;
pub mod ranges;
pub mod requests;
pub mod ring;
pub mod swim;

pub use list::{PARTS, Part};
pub use node::{Core, Kept, Node, Rules};
pub use requests::Requests;
