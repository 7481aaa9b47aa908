//! Op sets: named sets of operations that a workload requires a client to support.

use serde_json::json;
use squall_checkers::{Op, Value};

/// An op set, with the properties that the harness needs.
#[derive(Clone, Copy, Debug)]
pub struct OpSet {
    /// Its name.
    pub name: &'static str,
    /// Its operations, in Markdown.
    pub operations: &'static str,
    /// Whether every value is `[key, value]`.
    pub keyed: bool,
    /// How clients are assigned to nodes during a run.
    pub clients: Clients,
    /// The functions whose `ok` completion must carry a value.
    pub returns: &'static [&'static str],
    /// A harmless probe operation, as a function and a JSON value, which shows whether a client works.
    question: Option<(&'static str, &'static str)>,
}

/// The rule for when a client changes nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clients {
    /// A client that loses its node ends, and its successor connects to the next node.
    Leave,
    /// A client stays at its node until an operation is indeterminate, because it holds state about what it has seen.
    Stay,
    /// A client moves to the next node every few operations and keeps its session.
    Move,
}

const fn op_set(
    name: &'static str,
    operations: &'static str,
    returns: &'static [&'static str],
    question: Option<(&'static str, &'static str)>,
) -> OpSet {
    OpSet { name, operations, keyed: false, clients: Clients::Leave, returns, question }
}

const READ: Option<(&str, &str)> = Some(("read", "null"));
const READ_KEY: Option<(&str, &str)> = Some(("read", "[0,null]"));
const READ_TXN: Option<(&str, &str)> = Some(("txn", r#"[["r",0,null]]"#));

/// Every op set that a built-in workload uses.
pub const OP_SETS: &[OpSet] = &[
    OpSet {
        keyed: true,
        ..op_set(
            "register",
            r#"`read [k, null]`, `write [k, v]`, `cas [k, [old, new]]`"#,
            &["read"],
            READ_KEY,
        )
    },
    OpSet {
        keyed: true,
        ..op_set(
            "register-delete",
            "as `register`, and `delete [k, null]`; then, as before the first write, `k` reads as `null` and `cas` \
             finds `null`",
            &["read"],
            READ_KEY,
        )
    },
    OpSet {
        keyed: true,
        clients: Clients::Move,
        ..op_set(
            "register-session",
            "`read [k, null]`, `write [k, v]`; and `move ip`, a line that is in no history: the client talks to that \
             node from then on and goes on with its session",
            &["read"],
            READ_KEY,
        )
    },
    op_set("set", r#"`add v`, `read null`, which returns a list"#, &["read"], READ),
    op_set("set-remove", r#"as `set`, and `remove v`"#, &["read"], READ),
    op_set(
        "txn",
        r#"`txn [["append", k, v], ["r", k, null], …]`, which returns the same with the reads filled in"#,
        &["txn"],
        READ_TXN,
    ),
    op_set(
        "txn-register",
        "`txn [[\"w\", k, v], [\"r\", k, null], …]`, which returns the same with the reads filled in: each key \
         holds one value",
        &["txn"],
        READ_TXN,
    ),
    op_set(
        "counter",
        r#"`add n` with `n` above 0, `read null`, which returns the sum; at first 0"#,
        &["read"],
        READ,
    ),
    op_set("counter-negative", r#"as `counter`, and `n` may be below 0"#, &["read"], READ),
    op_set(
        "queue",
        "`enqueue v`, `dequeue null`, which returns the element that it removed, or `null` if the queue was \
         empty; any order",
        &["dequeue"],
        None,
    ),
    op_set("queue-fifo", r#"as `queue`, but first in, first out"#, &["dequeue"], None),
    op_set(
        "bank",
        "`transfer {\"from\": 0, \"to\": 1, \"amount\": 5}`, which fails if `from` has less than that; `read null`, \
         which returns all balances, `{\"0\": 10, \"1\": 10, …}`; accounts 0 to 7 hold 10 each at first",
        &["read"],
        READ,
    ),
    op_set(
        "unique-ids",
        r#"`generate null`, which returns an id that was never returned before"#,
        &["generate"],
        Some(("generate", "null")),
    ),
    op_set(
        "monotonic",
        r#"`inc null`, which adds 1 and returns the sum, `read null`, which returns the sum; at first 0"#,
        &["inc", "read"],
        READ,
    ),
    op_set(
        "lock",
        "`acquire null`, which returns a fencing token, an integer above all earlier ones, and fails while another \
         holds the lock; `release token`; `write token` to the store that the lock guards, which fails if a higher \
         token has written. The lock must expire after some seconds, for its holder may be gone",
        &["acquire"],
        None,
    ),
    op_set(
        "mutex",
        "`acquire null`, which fails while another holds the lock; `release null`. The lock is free again some time \
         after its holder has gone",
        &[],
        None,
    ),
    op_set(
        "log",
        "`send [[\"send\", k, v]]`, which returns `[[\"send\", k, [offset, v]]]`; `assign [k, …]`, the keys that this \
         client polls from then on, each from its first offset or, if it polled the key before, from where it was; \
         `poll [[\"poll\"]]`, which returns what follows, `[[\"poll\", {\"k\": [[offset, v], …]}]]`",
        &["send", "poll"],
        Some(("assign", "[]")),
    ),
    OpSet {
        clients: Clients::Stay,
        ..op_set(
            "watch",
            "`write v`; `watch null`, which returns the changes since this client's last `watch`, the first time all: \
             `[[revision, v], …]`, perhaps none",
            &["watch"],
            Some(("watch", "null")),
        )
    },
    op_set(
        "broadcast",
        r#"`broadcast v`, which brings `v` to all nodes; `read null`, which returns a list of what this node has"#,
        &["read"],
        READ,
    ),
    op_set("echo", r#"`echo v`, which returns `v`"#, &["echo"], Some(("echo", "0"))),
    op_set(
        "jobs",
        "`submit id`, which submits work and may be repeated with the same id; `read null`, which returns the ids of \
         all work that was done, as often as it was done",
        &["read"],
        READ,
    ),
    op_set(
        "leader",
        "`read null`, which returns the leader that this node knows and its term, `{\"term\": 5, \"leader\": \
         \"n2\"}`, and fails if it knows none",
        &["read"],
        READ,
    ),
    op_set(
        "cached",
        "`read null`, which reads a value through a cache and returns how often it has been computed so far; copies \
         are good for at least a quarter of a second",
        &["read"],
        READ,
    ),
];

impl OpSet {
    /// Whether a client that has completed an operation may still hold a lock, which it loses with its connection.
    pub fn holds_locks(&self) -> bool {
        self.operations.starts_with("`acquire")
    }

    /// The op set with this name; `None` if it is not built in.
    pub fn find(name: &str) -> Option<&'static OpSet> {
        OP_SETS.iter().find(|op_set| op_set.name == name)
    }

    /// A harmless probe operation, if the op set has one. A client that completes it is working.
    pub fn question(&self) -> Option<Op> {
        let (f, value) = self.question?;
        Some(Op::new(f).value(serde_json::from_str::<Value>(value).unwrap_or(json!(null))))
    }
}
