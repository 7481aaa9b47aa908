//! The specification of a register with compare-and-set.

use serde_json::Value;

use super::{Call, Model, Operation, Outcome, RawCall, Symbol, Values};
use crate::history::{Raw, Refusal};

/// A read-write register with compare-and-set. It holds any JSON value, and starts as `null` unless another initial
/// value is given.
///
/// `read` returns the value; `write v` sets it; `cas [old, new]` sets `new` if the value is `old`; `delete` sets
/// `null`. A cas that failed with the error `cas-mismatch` shows that the value was not `old`; other failures are
/// ignored.
#[derive(Clone, Copy, Debug, Default)]
pub struct Register;

/// An operation of [`Register`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RegisterOp {
    /// A read that returned this value.
    Read(Symbol),
    /// A write of this value.
    Write(Symbol),
    /// A cas that expects the first value and sets the second.
    Cas(Symbol, Symbol),
    /// A cas that failed because the register did not hold this value.
    Mismatch(Symbol),
}

/// The function names of a register's operations. See [`Model::register_names`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegisterNames {
    /// Returns the value.
    pub read: &'static str,
    /// Sets a value.
    pub write: &'static str,
    /// Sets a value if the register holds the expected one.
    pub cas: Option<&'static str>,
}

impl RegisterOp {
    /// The value that the register must hold before the operation, if it requires a specific one.
    pub fn observes(self) -> Option<Symbol> {
        match self {
            RegisterOp::Read(v) | RegisterOp::Cas(v, _) => Some(v),
            _ => None,
        }
    }

    /// The value that the operation writes, if any.
    pub fn sets(self) -> Option<Symbol> {
        match self {
            RegisterOp::Write(v) | RegisterOp::Cas(_, v) => Some(v),
            _ => None,
        }
    }

    /// Whether the operation is legal on a register that holds `value`.
    pub fn accepts(self, value: Symbol) -> bool {
        match self {
            RegisterOp::Read(v) | RegisterOp::Cas(v, _) => v == value,
            RegisterOp::Mismatch(v) => v != value,
            RegisterOp::Write(_) => true,
        }
    }
}

impl Model for Register {
    type State = Symbol;
    type Op = RegisterOp;

    fn init(&self) -> Symbol {
        Symbol::NIL
    }

    fn starting_at(&self, _value: &Value) -> Option<Symbol> {
        Some(Symbol::NIL)
    }

    fn step(&self, state: &Symbol, op: &RegisterOp) -> Option<Symbol> {
        op.accepts(*state).then(|| op.sets().unwrap_or(*state))
    }

    fn describe(&self, call: &Call) -> String {
        match (call.f.as_str(), &call.outcome) {
            ("read" | "get", Outcome::Ok(value)) => format!("read {value}"),
            ("cas", outcome) => {
                let suffix = match outcome {
                    Outcome::Ok(_) => "",
                    Outcome::Fail(_) => " (failed)",
                    Outcome::Unknown => " (outcome unknown)",
                };
                match call.input.as_array().map(Vec::as_slice) {
                    Some([old, new]) => format!("cas {old} to {new}{suffix}"),
                    _ => call.to_string(),
                }
            }
            ("write" | "put", Outcome::Ok(_)) => format!("write {}", call.input),
            ("delete", Outcome::Ok(_)) => "delete".to_owned(),
            _ => call.to_string(),
        }
    }

    fn read_only(&self, op: &RegisterOp) -> bool {
        match op {
            RegisterOp::Read(_) | RegisterOp::Mismatch(_) => true,
            RegisterOp::Cas(old, new) => old == new,
            RegisterOp::Write(_) => false,
        }
    }

    fn register_names(&self) -> Option<RegisterNames> {
        Some(RegisterNames { read: "read", write: "write", cas: Some("cas") })
    }

    fn as_register(&self, op: &RegisterOp) -> Option<RegisterOp> {
        Some(*op)
    }
}

impl Operation for RegisterOp {
    fn decode(call: &RawCall<'_>, values: &mut Values) -> Result<Option<RegisterOp>, String> {
        let mut intern = |value| match call.means_missing(value) && values.value(Symbol::NIL).is_null() {
            true => Symbol::NIL,
            false => values.intern(value),
        };
        Ok(match (call.f, call.outcome) {
            ("read" | "get", Outcome::Ok(value)) => Some(RegisterOp::Read(intern(value))),
            ("read" | "get" | "write" | "put" | "delete", Outcome::Fail(_))
            | ("read" | "get", Outcome::Unknown) => None,
            ("write" | "put", _) => Some(RegisterOp::Write(intern(call.input))),
            ("delete", _) => Some(RegisterOp::Write(intern(Raw::Null))),
            ("cas", outcome) => {
                let (old, new) = pair(call.input)?;
                let (old, new) = (intern(old), intern(new));
                match outcome {
                    Outcome::Fail(Some(error)) if Refusal::of(error) == Some(Refusal::Mismatch) => {
                        Some(RegisterOp::Mismatch(old))
                    }
                    Outcome::Fail(_) => None,
                    _ => Some(RegisterOp::Cas(old, new)),
                }
            }
            (f, _) => return Err(format!("a register has no `{f}`: it has read, write and cas")),
        })
    }
}

fn pair(value: Raw<'_>) -> Result<(Raw<'_>, Raw<'_>), String> {
    value.pair().ok_or_else(|| format!("a cas takes [old, new], not {}", value.to_value()))
}
