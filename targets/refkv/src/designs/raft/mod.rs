//! Raft as a pure state machine (Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm",
//! extended version, 2014: "paper"; Ongaro, "Consensus: Bridging Theory and Practice", 2014: "thesis").
//!
//! [`Node`] has no socket, no clock and no randomness but its seed. Feed it [`Input`]s with [`Node::step`], then
//! collect its effects with [`Node::output`]. A runtime is correct if it first *writes the records to disk*, and only
//! then *sends the messages and answers*. Many inputs may come between two outputs: their entries are batched into one
//! message per peer, and one fsync.
//!
//! | file | what it holds |
//! |---|---|
//! | [`node`] | the node: its state, its roles, its inputs and outputs |
//! | `leadership`, `member_log`, `gateway` | parts of that state: a leader's, the members, unanswered requests |
//! | [`election`] | pre-vote, votes, check-quorum |
//! | [`replication`] | AppendEntries at both ends, the commit rule, applying |
//! | [`read_index`] | linearizable reads without a log entry |
//! | [`lease`] | linearizable reads without a message, as long as clock drift is bounded |
//! | [`membership`] | single-server membership changes |
//! | [`transfer`] | leadership transfer |
//! | [`snapshot`] | taking, sending and installing snapshots |
//! | [`client`] | requests of clients: forwarding, retries, deadlines, answers |
//! | [`log`], [`message`] | the log in memory; persistent state and messages |
//! | [`milestone`] | rare events that are worth a line in the node's log |
//! | [`driven`] | the adapter to the runtime |

pub mod client;
pub mod driven;
pub mod election;
mod gateway;
mod leadership;
pub mod lease;
pub mod log;
mod member_log;
pub mod membership;
pub mod message;
pub mod milestone;
pub mod node;
pub mod read_index;
pub mod replication;
pub mod snapshot;
pub mod transfer;

pub use client::{Answer, Op, Request};
pub use lease::Leases;
pub use message::{Body, Change, Durable, Entry, LogPos, Members, Message, NodeId, Payload, Record, Vote};
pub use milestone::Milestone;
pub use node::{Config, Input, Node, Output, Status};
