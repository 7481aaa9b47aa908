//! The entry of a ready-made checker. The families list theirs by it, and the [`registry`](crate::registry) lists all.

mod facts;

pub use facts::Facts;

use crate::Checker;

/// A ready-made checker.
#[derive(Clone, Copy, Debug)]
pub struct CheckerEntry {
    /// Its name, as `squall check -c` takes it.
    pub name: &'static str,
    /// The property that it decides, in one line.
    pub about: &'static str,
    /// The order that its verdict rests on.
    pub order: Order,
    /// The data type that it judges.
    pub on: Object,
    /// Makes it for a history of which these facts are known. Where operations name keys, it judges each key alone.
    pub build: fn(&Facts) -> Box<dyn Checker>,
}

/// The data type that a checker judges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Object {
    /// Lists, by transactions.
    Lists,
    /// Registers, by transactions or one by one.
    Registers,
    /// Registers, by transactions alone.
    TxnRegisters,
    /// Logs that are sent to and polled.
    Logs,
    /// Registers of which each operation names one.
    KeyedRegisters,
    /// Registers that are written and read several at a time.
    MultiRegister,
    /// A set whose elements are removed or looked for.
    Set,
    /// A counter, or one for each key.
    Counter,
    /// Whatever single operations are on.
    Single,
}

/// The order of operations that a checker needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Which had ended before which began. Where the format of a history does not tell that, the verdict is unknown.
    RealTime,
    /// That of each session.
    Sessions,
    /// None: it judges operations one by one, or counts them.
    Any,
}
