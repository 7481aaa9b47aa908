//! Follows the transactions of an SQL connection: a commit's name, and the errors of a statement, depend on them.

use std::mem::take;

use squall_history::call_acts::CallError;

use super::sql::{Dialect, Isolation, Modes, Role, Statement};
use crate::call::{Call, Changes, Effect};
use crate::content;
use crate::ledger::Recent;
use crate::names;

#[derive(Default)]
pub(super) struct Session {
    /// Prepared statements by id.
    pub(super) prepared: Recent<u64, Vec<Statement>>,
    pub(super) default: Modes,
    /// Whether the next statement will be part of a transaction.
    pub(super) is_open: bool,
    transaction: Transaction,
    /// The warning of a statement that SQL's own `PREPARE` has stored. `EXECUTE` sends its values without names.
    prepared_warning: String,
}

#[derive(Default)]
struct Transaction {
    changes: Changes,
    /// The former name of the last change.
    last_change: String,
    modes: Modes,
    /// Whether it has failed, or is distributed. A plain rollback then cannot stand for a conflict.
    is_exempt: bool,
}

impl Session {
    /// The server has said that no transaction is open.
    pub(super) fn is_idle(&mut self) {
        (self.transaction, self.is_open) = Default::default();
    }

    /// The server has said whether the open transaction has failed.
    pub(super) fn has_failed(&mut self, has_failed: bool) {
        self.transaction.is_exempt = has_failed;
    }

    pub(super) fn execute(&mut self, id: u64, dialect: Dialect) -> Call {
        let statements = self.prepared.get(&id).cloned();
        self.run(statements.unwrap_or_else(|| Statement::unknown("EXECUTE")), dialect)
    }

    /// Names a request after its commit, or else after the first of its most significant statements.
    pub(super) fn run(&mut self, statements: Vec<Statement>, dialect: Dialect) -> Call {
        let mut errors =
            if let [only] = &statements[..] { self.conflicts(only.role, dialect) } else { Vec::new() };
        errors.push(CallError::Shutdown);
        let calls =
            Vec::from_iter(statements.into_iter().map(|it| (it.role == Role::Commit, self.follow(it))));
        let first = calls
            .iter()
            .map(|(_, call)| call)
            .reduce(|best, it| if it.effect > best.effect { it } else { best });
        let commit = calls.iter().find(|(commits, call)| *commits && call.effect == Effect::Write);
        let mut call = match (commit, first) {
            (Some((_, commit)), Some(first)) => {
                Call { aliases: vec![names::finished_formerly(&first.former)], ..commit.clone() }
            }
            (None, Some(first)) => first.clone(),
            // Drivers check a connection with an empty query.
            (_, None) => Call::new(Effect::Setup, "PING"),
        };
        (call.errors, call.is_in_transaction) = (errors, self.is_open && commit.is_none());
        call.opening = content::joined(calls.into_iter().map(|(_, call)| call.opening), "; ");
        call
    }

    fn follow(&mut self, Statement { mut call, role, modes }: Statement) -> Call {
        self.is_open = role == Role::Begin || self.is_open && ![Role::Commit, Role::Rollback].contains(&role);
        if call.name.starts_with("PREPARE") && self.prepared_warning.is_empty() {
            self.prepared_warning = content::warning(call.opening.as_bytes());
        } else if call.name.starts_with("EXECUTE") {
            call.opening = content::joined([self.prepared_warning.clone(), call.opening], ", ");
        }
        match role {
            Role::Commit => {
                let Transaction { changes, last_change, .. } = take(&mut self.transaction);
                let Some(changes) = changes.listed() else { return Call { effect: Effect::Read, ..call } };
                (call.name, call.former) =
                    (format!("COMMIT after {changes}"), format!("COMMIT after {last_change}"));
            }
            Role::Begin | Role::Rollback => {
                self.transaction = Transaction { modes, ..Transaction::default() }
            }
            Role::ResetsDefault => self.default = Modes::default(),
            Role::SetsDefault => self.default = modes.or(self.default),
            _ if call.effect == Effect::Write => {
                self.transaction.changes.add(&call);
                // The coarse name of a commit comes from a stored function only if nothing else has changed.
                let is_function = call.name.starts_with("SELECT") && call.name != call.former;
                if !is_function || self.transaction.last_change.is_empty() {
                    self.transaction.last_change.clone_from(&call.former);
                }
                self.transaction.is_exempt |= call.name.starts_with("XA ");
            }
            _ => self.transaction.modes = modes.or(self.transaction.modes),
        }
        call
    }

    /// The errors that other transactions can cause at a statement.
    fn conflicts(&self, role: Role, dialect: Dialect) -> Vec<CallError> {
        use CallError::{Deadlock, Serialization};
        let Transaction { last_change, modes, is_exempt, .. } = &self.transaction;
        let modes = modes.or(self.default);
        let is_read_only = modes.is_read_only == Some(true);
        let has_changed = !last_change.is_empty() && !is_read_only;
        let locks = matches!(role, Role::Locks | Role::LocksRow) && !is_read_only;
        // The victim of a deadlock holds one lock, and waits for another.
        let may_deadlock = locks && (role == Role::Locks || has_changed);
        let may_not_serialize = match (role, modes.isolation.unwrap_or_default()) {
            (_, Isolation::ReadCommitted) => false,
            // A deferrable report waits for a snapshot with which it cannot fail.
            (Role::Reads, Isolation::Serializable) => !(is_read_only && modes.is_deferrable == Some(true)),
            (Role::Commit, Isolation::Serializable) => has_changed,
            _ => locks,
        };
        let errors = match dialect {
            // InnoDB locks the entries of a row in its indexes one after another.
            Dialect::Mysql => [(Deadlock, locks), (Serialization, locks)],
            Dialect::Postgres => [(Serialization, may_not_serialize), (Deadlock, may_deadlock)],
        };
        errors
            .into_iter()
            .filter(|(_, is_possible)| *is_possible && !is_exempt)
            .map(|(error, _)| error)
            .collect()
    }
}
