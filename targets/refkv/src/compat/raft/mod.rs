//! The Raft API of the first release, limited to that release's commands.

pub mod client;
pub mod log;
pub mod message;
pub mod node;

pub use crate::designs::raft::{
    Leases, election, lease, membership, read_index, replication, snapshot, transfer,
};
pub use client::{Answer, Op, Request};
pub use message::{Body, Change, Durable, Entry, LogPos, Members, Message, NodeId, Payload, Record, Vote};
pub use node::{Config, Input, Node, Output, Status};
