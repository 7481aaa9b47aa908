//! Misreads: the simple ways in which a read of a register can return an impossible value.

use std::collections::HashMap;

use super::fate::WriteOutcome;
use super::problem::{Entry, NEVER, Problem, Step};
use crate::model::{RegisterOp, Symbol};

/// A read (or a cas, which also reads) and the evidence against it. The numbers are indices of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BadRead {
    /// The value was never written.
    Phantom { reader: usize },
    /// The value was first set by an operation that began after the reader was done.
    Future { reader: usize, write: usize },
    /// The value was out of date: operation `later` set or saw another value, began after every setter of the value had
    /// ended, and ended before the reader began.
    Stale { reader: usize, later: usize },
}

impl BadRead {
    /// The anomaly's name.
    pub(crate) fn kind(&self, fate: WriteOutcome) -> &'static str {
        match self {
            BadRead::Phantom { .. } => "phantom-read",
            BadRead::Future { .. } => "future-read",
            BadRead::Stale { .. } if matches!(fate, WriteOutcome::Lost { .. }) => "lost-write",
            BadRead::Stale { .. } => "stale-read",
        }
    }

    pub(crate) fn reader(&self) -> usize {
        let (BadRead::Phantom { reader } | BadRead::Future { reader, .. } | BadRead::Stale { reader, .. }) =
            *self;
        reader
    }

    /// The entries that prove the violation, regardless of the other operations.
    pub(crate) fn core(&self) -> Vec<usize> {
        match *self {
            BadRead::Phantom { reader } | BadRead::Future { reader, .. } => vec![reader],
            BadRead::Stale { reader, later } => vec![later, reader],
        }
    }
}

/// Whether the operation sets a register's value.
pub(crate) fn sets(problem: &Problem<'_>, entry: &Entry) -> bool {
    problem.register(entry).and_then(RegisterOp::sets).is_some()
}

/// The value that the operation leaves in the register, or found there.
pub(crate) fn set_or_seen(problem: &Problem<'_>, entry: &Entry) -> Option<Symbol> {
    let op = problem.register(entry)?;
    op.sets().or_else(|| op.observes())
}

/// The misread made by `blocked`, the operation at whose return a search failed, if it made one.
pub(crate) fn find(problem: &Problem<'_>, blocked: usize) -> Option<BadRead> {
    Judge { registers: problem.registers()?, entries: &problem.entries }.judge(blocked)
}

/// The position in `problem.steps` at which the first impossible read returns, if there is one. Checks all operations
/// in O(n log n). Returns `None` if the problem has optional operations or a prelude.
pub(crate) fn first(problem: &Problem<'_>) -> Option<usize> {
    if !problem.prelude.is_empty() || problem.entries.iter().any(|entry| entry.optional) {
        return None;
    }
    let registers = problem.registers()?;
    // For each value and each of its setters: when the setter began, and the latest end among the setters begun by
    // then.
    let mut set: HashMap<Symbol, Vec<(u32, u32)>> = HashMap::new();
    let mut ended: Vec<(u32, u32, Symbol)> = Vec::new();
    for (entry, op) in problem.entries.iter().zip(&registers) {
        if let Some(value) = op.sets() {
            let setters = set.entry(value).or_default();
            setters.push((entry.invoke, setters.last().map_or(0, |last| last.1).max(entry.complete)));
        }
        if let Some(left) = op.sets().or_else(|| op.observes()).filter(|_| entry.complete != NEVER) {
            ended.push((entry.complete, entry.invoke, left));
        }
    }
    ended.sort_by_key(|&(complete, ..)| complete);
    // For each prefix of `ended`: the two operations that began last and left different values.
    let mut latest: Vec<[Option<(u32, Symbol)>; 2]> = vec![[None; 2]];
    for &(_, invoke, left) in &ended {
        let [one, two] = latest[latest.len() - 1];
        latest.push(match (one, two) {
            (Some((began, value)), _) if value == left => [Some((began.max(invoke), left)), two],
            (Some((began, _)), _) if invoke > began => [Some((invoke, left)), one],
            (Some(_), Some((began, _))) if invoke <= began => [one, two],
            (Some(_), _) => [one, Some((invoke, left))],
            (None, _) => [Some((invoke, left)), None],
        });
    }
    let misread = |at: u32| {
        let entry = problem.entries[at as usize];
        let Some(value) = registers[at as usize].observes() else { return false };
        // A cas that sets the value it expects is not a source of that value.
        if registers[at as usize].sets() == Some(value) {
            return false;
        }
        let setters = set.get(&value).map_or(&[][..], Vec::as_slice);
        let over = match setters[..setters.partition_point(|&(began, _)| began < entry.complete)].last() {
            Some(&(_, over)) => over,
            None if value != Symbol::NIL => return true,
            None => 0,
        };
        let before = ended.partition_point(|&(complete, ..)| complete < entry.invoke);
        let other = latest[before].into_iter().flatten().find(|&(_, left)| left != value);
        over != NEVER && other.is_some_and(|(began, _)| began > over || over == 0)
    };
    problem.steps.iter().position(|step| matches!(step, Step::Return(at) if misread(*at)))
}

struct Judge<'a> {
    registers: Vec<RegisterOp>,
    entries: &'a [Entry],
}

impl Judge<'_> {
    fn judge(&self, reader: usize) -> Option<BadRead> {
        let value = self.registers[reader].observes()?;
        let Entry { invoke: begun, complete: done, .. } = self.entries[reader];
        let setters: Vec<usize> =
            self.all().filter(|&at| at != reader && self.registers[at].sets() == Some(value)).collect();
        if value != Symbol::NIL {
            let Some(&write) = setters.first() else { return Some(BadRead::Phantom { reader }) };
            if self.entries[write].invoke > done {
                return Some(BadRead::Future { reader, write });
            }
        }
        // The latest end among the setters that could have given the reader its value.
        let over = setters.iter().map(|&at| self.entries[at]).filter(|e| e.invoke < done).map(|e| e.complete);
        let over = over.max().unwrap_or(0);
        if over == NEVER {
            return None;
        }
        let later = self.later(value, over, begun)?;
        Some(BadRead::Stale { reader, later })
    }

    /// The last operation between `over` and `begun` that set another value or, if there is none, that saw another
    /// value.
    fn later(&self, value: Symbol, over: u32, begun: u32) -> Option<usize> {
        let between = |at: &usize| {
            let Entry { invoke, complete, .. } = self.entries[*at];
            (invoke > over || over == 0) && complete < begun && self.leaves_other(*at, value)
        };
        let order = |&at: &usize| (self.registers[at].sets().is_some(), self.entries[at].complete);
        self.all().filter(between).max_by_key(order)
    }

    fn leaves_other(&self, at: usize, value: Symbol) -> bool {
        let op = self.registers[at];
        op.sets().or_else(|| op.observes()).is_some_and(|left| left != value)
    }

    fn all(&self) -> std::ops::Range<usize> {
        0..self.entries.len()
    }
}
