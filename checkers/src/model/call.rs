//! One operation, as a specification receives it.

use std::fmt;

use serde_json::Value;

use crate::history::Raw;

/// A recorded operation: its function, argument and outcome.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Call {
    /// The function, such as `read`.
    pub f: String,
    /// The argument: the value of the invocation, without its key where keys are independent.
    pub input: Value,
    /// How it ended.
    pub outcome: Outcome,
}

/// How a call ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome<V = Value, E = String> {
    /// It took effect and returned this: the value of the completion, without its key.
    Ok(V),
    /// It did not take effect, for this reason.
    Fail(Option<E>),
    /// The call may or may not have taken effect.
    Unknown,
}

/// A [`Call`] that borrows its data from the history.
#[derive(Clone, Copy, Debug)]
pub struct RawCall<'a> {
    /// The function, such as `read`.
    pub f: &'a str,
    /// The argument.
    pub input: Raw<'a>,
    /// How it ended.
    pub outcome: Outcome<Raw<'a>, &'a str>,
}

impl RawCall<'_> {
    /// Whether `value` is an empty string in a `get` or a `put`. As in Porcupine's map, that means a missing key.
    pub(crate) fn means_missing(&self, value: Raw<'_>) -> bool {
        matches!(value, Raw::Text(b"\"\"")) && matches!(self.f, "get" | "put")
    }

    /// Converts to an owned [`Call`].
    pub(crate) fn to_call(self) -> Call {
        let outcome = match self.outcome {
            Outcome::Ok(value) => Outcome::Ok(value.to_value()),
            Outcome::Fail(error) => Outcome::Fail(error.map(str::to_owned)),
            Outcome::Unknown => Outcome::Unknown,
        };
        Call { f: self.f.to_owned(), input: self.input.to_value(), outcome }
    }
}

impl Call {
    /// The result of an acknowledged call.
    pub fn output(&self) -> Option<&Value> {
        match &self.outcome {
            Outcome::Ok(value) => Some(value),
            _ => None,
        }
    }
}

impl fmt::Display for Call {
    /// Prints `f input`, followed by `-> output` if the output differs from the input.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.f)?;
        if !self.input.is_null() {
            write!(f, " {}", self.input)?;
        }
        match &self.outcome {
            Outcome::Ok(output) if *output == self.input => Ok(()),
            Outcome::Ok(output) => write!(f, " -> {output}"),
            Outcome::Fail(Some(error)) => write!(f, " (failed: {error})"),
            Outcome::Fail(None) => f.write_str(" (failed)"),
            Outcome::Unknown => f.write_str(" (outcome unknown)"),
        }
    }
}
