//! A test command or a load, for one node.

use serde_json::{Value, json};
use squall_history::Rule;

use crate::user_test::host::Task;

/// When a command runs. All but the last are the prefixes of test commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    First,
    Parallel,
    Serial,
    Singleton,
    Anytime,
    Eventually,
    Finally,
    /// This many copies run all the time.
    Load(usize),
}

impl Role {
    pub(super) fn is_load(self) -> bool {
        matches!(self, Role::Load(_))
    }

    pub(super) fn is_driver(self) -> bool {
        matches!(self, Role::Parallel | Role::Serial | Role::Singleton)
    }

    /// Whether the command runs before or after all others.
    pub(super) fn runs_alone(self) -> bool {
        matches!(self, Role::First | Role::Eventually | Role::Finally)
    }
}

pub(crate) struct Command {
    /// Its name is that of the operations.
    pub(crate) task: Task,
    pub(crate) role: Role,
    /// The rule that it breaks if it fails.
    pub(crate) rule: Option<Rule>,
    /// Whether it is a load that consists of tests.
    pub(crate) is_suite: bool,
}

impl Command {
    /// The value of its operations.
    pub(super) fn value(&self) -> Value {
        let node = self.task.node.name();
        match &self.task.process {
            Some(process) if process == node => json!({ "in": process }),
            Some(process) => json!({ "in": process, "node": node }),
            None => json!({ "node": node }),
        }
    }
}
