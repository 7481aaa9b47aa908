//! When each value of a queue, a stack or a priority queue was inserted and removed.

use std::collections::{BTreeSet, HashMap};

use super::Kind;
use super::object::{Effect, NEVER, Object};

/// The start and end positions of one value's insertion and removal.
///
/// From gap `inserted` to the gap before `removing`, the value is in the collection in every possible order: these are
/// its *critical* gaps. A value has none if its insertion and removal overlap.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    pub(crate) inserting: u32,
    pub(crate) inserted: u32,
    pub(crate) removing: u32,
    pub(crate) removed: u32,
}

/// A violation that involves a single value, regardless of the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    /// The value was removed or seen, but never inserted.
    Nowhere,
    /// The value was removed twice.
    Twice,
    /// The value was removed or seen before it was inserted.
    Early,
    /// The value was seen after it was removed.
    Late,
}

/// A summary of a collection's history: the values that were inserted exactly once, the operations that returned
/// "empty", and the removals with unknown results.
///
/// If an insertion has an unknown outcome and its value was removed or seen, it took effect before that operation
/// ended. If its value was never seen, it is omitted: at most a removal with an unknown result took the value, and a
/// legal order stays legal when all operations on a value are dropped. Values that were inserted more than once are
/// omitted for the same reason: a history that is illegal without them is also illegal with them. Flawed values are
/// recorded in `flaws` and then omitted too.
#[derive(Clone, Debug)]
pub(crate) struct Facts {
    /// Indexed by value. Omitted values have an `inserting` of [`NEVER`]. Values that were never removed (*leftover*
    /// values) have a `removing` beyond `end`, the last gap.
    pub(crate) spans: Vec<Span>,
    pub(crate) end: u32,
    /// The operations that returned "empty".
    pub(crate) empties: Vec<u32>,
    /// The start positions of the removals with unknown results, in ascending order.
    pub(crate) lost: Vec<u32>,
    /// The peeks that returned a value.
    pub(crate) peeks: Vec<u32>,
    /// For each leftover value that was peeked at, the start of the last peek. The value cannot have been removed
    /// before that.
    pub(crate) last_seen: HashMap<u32, u32>,
    pub(crate) flaws: Vec<(u32, Flaw)>,
    /// Whether every value was inserted once.
    pub(crate) distinct: bool,
}

const ABSENT: Span = Span { inserting: NEVER, inserted: NEVER, removing: NEVER, removed: NEVER };

const FINE: u8 = 0;
const TWICE: u8 = 1;
const REPEATED: u8 = 2;

impl Facts {
    pub(crate) fn new(kind: Kind, object: &Object) -> Facts {
        let mut facts = Facts {
            spans: vec![ABSENT; object.values as usize],
            end: object.len,
            empties: Vec::new(),
            lost: Vec::new(),
            peeks: Vec::new(),
            last_seen: HashMap::new(),
            flaws: Vec::new(),
            distinct: true,
        };
        let mut states = vec![FINE; object.values as usize];
        for (at, op) in object.ops.iter().enumerate() {
            let value = op.value as usize;
            match op.act {
                Effect::Insert if facts.spans[value].inserting != NEVER => {
                    states[value] = REPEATED;
                    facts.distinct = false;
                }
                Effect::Insert => {
                    let span = &mut facts.spans[value];
                    (span.inserting, span.inserted) = (op.start, op.end);
                }
                Effect::Remove if facts.spans[value].removed != NEVER => {
                    states[value] = states[value].max(TWICE)
                }
                Effect::Remove => {
                    let span = &mut facts.spans[value];
                    (span.removing, span.removed) = (op.start, op.end);
                }
                Effect::RemoveAny => facts.lost.push(op.start),
                Effect::Empty => facts.empties.push(at as u32),
                Effect::Peek => facts.peeks.push(at as u32),
                _ => {}
            }
        }
        facts.tune(kind, object, &mut states);
        facts
    }

    /// Finds flaws, gives every span an end, and omits values that carry no information.
    fn tune(&mut self, kind: Kind, object: &Object, states: &mut [u8]) {
        // A value removed twice may also have been inserted twice, later.
        for (value, span) in self.spans.iter_mut().enumerate() {
            let flaw = match *span {
                _ if states[value] == REPEATED => None,
                Span { inserting: NEVER, removed: NEVER, .. } => continue,
                Span { inserting: NEVER, .. } => Some(Flaw::Nowhere),
                _ if states[value] == TWICE => Some(Flaw::Twice),
                Span { inserting, removed, .. } if removed < inserting => Some(Flaw::Early),
                _ => {
                    if span.removed == NEVER {
                        (span.removing, span.removed) = (self.end + 1, self.end + 2);
                    } else {
                        span.inserted = span.inserted.min(span.removed);
                    }
                    continue;
                }
            };
            *span = ABSENT;
            states[value] = REPEATED;
            self.flaws.extend(flaw.map(|flaw| (value as u32, flaw)));
        }
        self.peeked(kind, object, states);
        for span in &mut self.spans {
            if span.inserted == NEVER {
                *span = ABSENT;
            }
        }
    }

    /// Applies the peeks: a value that was seen was in the collection at that time. Only the priority queue's engine
    /// draws further conclusions from this.
    fn peeked(&mut self, kind: Kind, object: &Object, states: &mut [u8]) {
        for &at in &self.peeks {
            let op = object.ops[at as usize];
            let span = &mut self.spans[op.value as usize];
            if states[op.value as usize] == REPEATED {
                continue;
            }
            let flaw = match *span {
                Span { inserting: NEVER, .. } => Flaw::Nowhere,
                Span { inserting, .. } if op.end < inserting => Flaw::Early,
                Span { removed, .. } if removed < op.start => Flaw::Late,
                _ => {
                    span.inserted = span.inserted.min(op.end);
                    if matches!(kind, Kind::PriorityQueue { .. }) {
                        span.removing = span.removing.max(op.start);
                        if span.removing > self.end {
                            let seen = self.last_seen.entry(op.value).or_default();
                            *seen = op.start.max(*seen);
                        }
                    }
                    continue;
                }
            };
            *span = ABSENT;
            states[op.value as usize] = REPEATED;
            self.flaws.push((op.value, flaw));
        }
    }

    /// Whether a value is left over: it was inserted, and no removal with a known result returned it.
    pub(crate) fn left(&self, span: &Span) -> bool {
        span.known() && span.removing > self.end
    }
}

/// Assigns a removal with an unknown result to each value, given the gaps by which the values were `inserted`, and
/// returns the removals' starts. Prefers the last removal that began before the insertion ended, since it can take the
/// value at once, and otherwise the first one after that. All must have begun by `gap`; if there are too few, `lost` is
/// left unchanged and the result is `None`.
pub(crate) fn take(
    lost: &mut BTreeSet<(u32, usize)>,
    inserted: impl Iterator<Item = u32>,
    gap: u32,
) -> Option<Vec<u32>> {
    let mut taken = Vec::new();
    for inserted in inserted {
        let by = (inserted, usize::MAX);
        let removal = lost.range(..=by).next_back().or_else(|| lost.range(by..).next()).copied();
        match removal.filter(|removal| removal.0 <= gap) {
            Some(removal) => {
                lost.remove(&removal);
                taken.push(removal);
            }
            None => {
                lost.extend(taken);
                return None;
            }
        }
    }
    Some(taken.into_iter().map(|(start, _)| start).collect())
}

impl Facts {
    /// The facts under the assumption that every leftover value was taken as early as any removal with an unknown
    /// result allows. `None` if there is no such value or no such removal.
    pub(crate) fn all_taken(&self) -> Option<Facts> {
        let first = *self.lost.first()?;
        if !self.spans.iter().any(|span| self.left(span)) {
            return None;
        }
        let mut taken = Facts { lost: Vec::new(), ..self.clone() };
        for (value, span) in (0..).zip(&mut taken.spans) {
            if span.known() && span.removing > self.end {
                let seen = self.last_seen.get(&value).copied().unwrap_or(0);
                (span.removing, span.removed) = (first.max(seen), self.end + 1);
            }
        }
        Some(taken)
    }
}

impl Span {
    pub(crate) fn known(&self) -> bool {
        self.inserting != NEVER
    }

    /// Whether there is a gap between events in which the value must be in the collection.
    pub(crate) fn critical(&self) -> bool {
        self.known() && self.inserted < self.removing
    }
}
