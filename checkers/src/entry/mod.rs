//! The description of a built-in checker. Each family of checkers lists its entries, and the
//! [`registry`](crate::registry) collects them all.

mod facts;

pub use facts::Facts;

use crate::Checker;

/// A built-in checker.
#[derive(Clone, Copy, Debug)]
pub struct CheckerEntry {
    /// The checker's name, as passed to `squall check -c`.
    pub name: &'static str,
    /// A one-line description of the property that the checker decides.
    pub about: &'static str,
    /// The order of operations that the verdict depends on.
    pub order: Order,
    /// The data type that the checker applies to.
    pub on: Object,
    /// Builds the checker for a history with these facts. If operations have keys, each key is checked separately.
    pub build: fn(&Facts) -> Box<dyn Checker>,
}

/// The data type that a checker judges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Object {
    /// Lists, accessed by transactions.
    Lists,
    /// Registers, accessed by transactions or by single operations.
    Registers,
    /// Registers, accessed only by transactions.
    TxnRegisters,
    /// Logs with `send` and `poll` operations.
    Logs,
    /// Several registers; each operation names one by its key.
    KeyedRegisters,
    /// Registers that are written and read several at a time.
    MultiRegister,
    /// A set with `remove` or `contains` operations.
    Set,
    /// A counter, or one for each key.
    Counter,
    /// Any object that is accessed without transactions.
    Single,
}

/// The order of operations that a checker needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Real-time order: which operations completed before others were invoked. If the history's format does not record
    /// this order, the verdict is unknown.
    RealTime,
    /// The order of operations within each session.
    Sessions,
    /// No order: the checker examines operations individually, or counts them.
    Any,
}
