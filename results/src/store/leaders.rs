//! The leaders of a run: `leaders.jsonl` and `roles.jsonl`.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::run::Run;

/// A line of `leaders.jsonl`: the first leader of a run, or a node that took over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leadership {
    /// When the node was first seen to lead, in nanoseconds since the start of the run.
    pub time_ns: u64,
    /// The node.
    pub node: String,
}

/// A line of `roles.jsonl`: a node began or ceased to report itself as leader. Several nodes may do so at once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoleChange {
    /// When the change was seen, in nanoseconds since the start of the run.
    pub time_ns: u64,
    /// The node.
    pub node: String,
    /// Whether the node reports itself as leader from now on. `false` for a node that does not answer.
    pub leads: bool,
}

impl Run {
    /// `roles.jsonl`: the role changes. Every run that has `leaders.jsonl` has this file too.
    pub fn roles_path(&self) -> PathBuf {
        self.dir().join("roles.jsonl")
    }

    pub(crate) fn roles(&self) -> Vec<RoleChange> {
        Run::load_lines(&self.roles_path(), &mut Vec::new())
    }

    /// `leaders.jsonl`: the successive leaders, in runs with faults on a target that can report its leader.
    pub fn leaders_path(&self) -> PathBuf {
        self.dir().join("leaders.jsonl")
    }

    /// The readable lines of `leaders.jsonl`, in order of time.
    pub fn leaders(&self) -> Vec<Leadership> {
        Run::load_lines(&self.leaders_path(), &mut Vec::new())
    }
}
