//! The specification of a set.

use std::sync::Arc;

use super::{CollectionKind, Model, Operation, Outcome, RawCall, Symbol, Values};
use crate::history::Raw;

/// A set: `add v`, `remove v`, `contains v`, which returns `true` or `false`, and `read`, which returns the list of all
/// elements in any order. Initially empty. `insert`, `delete` and `has` are also supported, as are `contains_true` and
/// `contains_false`, whose names give the result.
///
/// If an `add` or a `remove` returns `true` or `false`, that states whether it changed the set. Any other
/// acknowledgement means only that the element is present, or absent, afterwards. Failed operations are ignored.
#[derive(Clone, Copy, Debug, Default)]
pub struct Set;

/// An operation of [`Set`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SetOp {
    /// Adds the element. The flag, if known, is whether the element was new.
    Add(Symbol, Option<bool>),
    /// Removes the element. The flag, if known, is whether the element was present.
    Remove(Symbol, Option<bool>),
    /// Looks up the element. The flag is whether it was found.
    Contains(Symbol, bool),
    /// A read that returned exactly these elements, in ascending order.
    Read(Arc<[Symbol]>),
}

/// An operation of [`Set`] that borrows its values from the history.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RawSetOp<'a> {
    Add(Raw<'a>, Option<bool>),
    Remove(Raw<'a>, Option<bool>),
    Contains(Raw<'a>, bool),
    /// A read of the whole set, which returned this array.
    Read(Raw<'a>),
}

impl<'a> RawSetOp<'a> {
    /// Converts a call to an operation; `None` if the call has no effect and reveals nothing.
    #[inline(always)]
    pub(crate) fn of(call: &RawCall<'a>) -> Result<Option<Self>, String> {
        let output = match call.outcome {
            Outcome::Ok(output) => Some(output),
            Outcome::Unknown => None,
            Outcome::Fail(_) => return Ok(None),
        };
        let input = call.input;
        let changed = match output {
            Some(Raw::Bool(changed)) if !matches!(input, Raw::Bool(_)) => Some(changed),
            _ => None,
        };
        Ok(Some(match (call.f, output) {
            // The server chose the element.
            ("add", Some(element)) if input == Raw::Null && changed.is_none() => RawSetOp::Add(element, None),
            ("add" | "insert", None) if input == Raw::Null => {
                return Err(format!("an {} of unknown outcome must be invoked with its element", call.f));
            }
            ("add" | "insert", _) => RawSetOp::Add(input, changed),
            ("read", Some(Raw::Null)) => RawSetOp::Read(Raw::Text(b"[]")),
            ("remove" | "delete", _) => RawSetOp::Remove(input, changed),
            ("contains" | "has" | "read" | "contains_true" | "contains_false", None) => return Ok(None),
            ("contains" | "has", Some(Raw::Bool(there))) => RawSetOp::Contains(input, there),
            ("contains_true" | "contains_false", _) => RawSetOp::Contains(input, call.f == "contains_true"),
            ("read", Some(all)) if all.items().is_some() => RawSetOp::Read(all),
            ("contains" | "has" | "read", Some(other)) => {
                let wanted = if call.f == "read" { "a list" } else { "true or false" };
                return Err(format!("{} returned {}, not {wanted}", call.f, other.to_value()));
            }
            (f, _) => return Err(format!("a set has no `{f}`: it has add, remove, contains and read")),
        }))
    }
}

impl Model for Set {
    /// In ascending order.
    type State = Arc<[Symbol]>;
    type Op = SetOp;

    fn collection(&self) -> Option<CollectionKind> {
        Some(CollectionKind::Set)
    }

    fn init(&self) -> Arc<[Symbol]> {
        Arc::default()
    }

    fn step(&self, set: &Arc<[Symbol]>, op: &SetOp) -> Option<Arc<[Symbol]>> {
        let find = |value: &Symbol| set.binary_search(value);
        match op {
            SetOp::Add(value, new) => match find(value) {
                Ok(_) => (*new != Some(true)).then(|| set.clone()),
                Err(_) if *new == Some(false) => None,
                Err(at) => Some(set[..at].iter().chain([value]).chain(&set[at..]).copied().collect()),
            },
            SetOp::Remove(value, there) => match find(value) {
                Ok(_) if *there == Some(false) => None,
                Ok(at) => Some(set[..at].iter().chain(&set[at + 1..]).copied().collect()),
                Err(_) => (*there != Some(true)).then(|| set.clone()),
            },
            SetOp::Contains(value, there) => (find(value).is_ok() == *there).then(|| set.clone()),
            SetOp::Read(all) => (all == set).then(|| set.clone()),
        }
    }

    fn state_bytes(&self, state: &Arc<[Symbol]>) -> usize {
        size_of_val(&**state)
    }

    fn read_only(&self, op: &SetOp) -> bool {
        matches!(
            op,
            SetOp::Contains(..) | SetOp::Read(_) | SetOp::Add(_, Some(false)) | SetOp::Remove(_, Some(false))
        )
    }
}

impl Operation for SetOp {
    fn decode(call: &RawCall<'_>, values: &mut Values) -> Result<Option<SetOp>, String> {
        let Some(op) = RawSetOp::of(call)? else { return Ok(None) };
        Ok(Some(match op {
            RawSetOp::Add(value, new) => SetOp::Add(values.intern(value), new),
            RawSetOp::Remove(value, there) => SetOp::Remove(values.intern(value), there),
            RawSetOp::Contains(value, there) => SetOp::Contains(values.intern(value), there),
            RawSetOp::Read(all) => {
                let mut all: Vec<Symbol> =
                    all.items().into_iter().flatten().map(|v| values.intern(v)).collect();
                all.sort_unstable();
                all.dedup();
                SetOp::Read(all.into())
            }
        }))
    }

    fn heap_bytes(&self) -> usize {
        if let SetOp::Read(all) = self { size_of_val(&**all) } else { 0 }
    }
}
