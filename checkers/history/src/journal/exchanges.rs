//! Single calls with their contents, as agents report them to the controller. Not a stable interface.

use serde::{Deserialize, Serialize};

use super::call::RemoteCall;

/// The number of the first action. Numbers of this size are seldom mistaken for counts, ports or status codes.
pub const FIRST_NUMBER: u64 = 100_001;

/// The unique numbers of one action differ by multiples of this.
const STRIDE: u64 = 1_000_000_000;

/// The numbers of the actions that a text may name: its integers, also inside words, but no fraction of a decimal.
pub fn numbers_in(text: &str) -> impl Iterator<Item = u64> {
    let words = text.split(|c: char| !c.is_ascii_digit() && c != '.').filter(|word| word.len() > 5);
    let integers =
        words.filter_map(|word| word.trim_start_matches('.').split('.').next()?.parse::<u64>().ok());
    integers.map(|number| number % STRIDE).filter(|&number| number >= FIRST_NUMBER)
}

/// One call, with the content of its request and its reply. It may hold secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exchange {
    /// The index of its kind in a list that comes with it.
    pub kind: usize,
    /// The times of the request and of the reply.
    pub start_ns: i64,
    pub end_ns: Option<i64>,
    /// The number of its connection on the node that has opened it, and the thread that did.
    pub link: u64,
    pub thread: i32,
    pub is_in_transaction: bool,
    /// Whether its reply acknowledges a change that others can see.
    pub commits: bool,
    pub request: String,
    pub status: String,
    pub reply: String,
    /// The id under which a fault was injected at it.
    pub arm: Option<u64>,
}

impl Exchange {
    /// The parts of its content that tell whose it is. Anybody may read what an action has written.
    pub fn telling(&self, kind: &RemoteCall) -> [&str; 2] {
        [&self.request, if kind.is_read_only { "" } else { &self.reply }]
    }
}

/// Calls in order of time.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Exchanges {
    /// Each with its calling and its called node.
    pub kinds: Vec<(RemoteCall, [String; 2])>,
    pub calls: Vec<Exchange>,
}

impl Exchanges {
    /// Adds the calls of another node.
    pub fn merge(&mut self, other: Exchanges) {
        let links = self.calls.iter().map(|call| call.link).max().unwrap_or(0);
        let moved =
            |call: Exchange| Exchange { kind: call.kind + self.kinds.len(), link: call.link + links, ..call };
        self.calls.extend(other.calls.into_iter().map(moved));
        self.kinds.extend(other.kinds);
        self.calls.sort_by_key(|call| call.start_ns);
    }
}
