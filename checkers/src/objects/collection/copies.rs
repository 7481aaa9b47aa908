//! Handles values that are inserted more than once, by guessing which copy each removal took.
//!
//! If a history is legal when the copies are distinct values, the original is legal too. A failed guess proves nothing.

use std::collections::VecDeque;

use super::Kind;
use super::object::{Effect, Object};

/// Which copy each removal takes, by value.
pub(super) struct Guess {
    /// Whether removals take the newest copy by default, instead of the oldest.
    newest: bool,
    /// For each value, whether the opposite of the default is tried.
    flipped: Vec<bool>,
    /// The value of each copy.
    values: Vec<u32>,
}

impl Guess {
    pub(super) fn new(kind: Kind, object: &Object) -> Guess {
        Guess {
            newest: kind == Kind::Stack,
            flipped: vec![false; object.values as usize],
            values: Vec::new(),
        }
    }

    /// Rewrites the operations so that each insertion has a distinct value. Returns `None` if a removal finds no copy.
    pub(super) fn apply(&mut self, object: &Object) -> Option<Object> {
        let mut copied = object.clone();
        let mut order: Vec<usize> = (0..object.ops.len()).collect();
        // Sort insertions by their start and other operations by their end, so that each operation comes after every
        // copy that it may have seen.
        order.sort_by_key(|&at| {
            Some(object.ops[at]).map(|op| if op.act == Effect::Insert { op.start } else { op.end })
        });
        let mut held: Vec<VecDeque<u32>> = vec![VecDeque::new(); object.values as usize];
        self.values.clear();
        for at in order {
            let op = &mut copied.ops[at];
            let value = op.value as usize;
            match op.act {
                Effect::Insert => {
                    op.value = self.values.len() as u32;
                    held[value].push_back(op.value);
                    self.values.push(value as u32);
                }
                Effect::Remove | Effect::Peek => {
                    let copies = &mut held[value];
                    let at =
                        if self.newest == self.flipped[value] { 0 } else { copies.len().checked_sub(1)? };
                    op.value = *copies.get(at)?;
                    if op.act == Effect::Remove {
                        copies.remove(at);
                    }
                }
                _ => {}
            }
        }
        copied.values = self.values.len() as u32;
        // Among equal priorities, the older copy comes first.
        let priority =
            |(&value, copy): (&u32, i128)| Some((object.priorities.get(value as usize)? << 32) + copy);
        copied.priorities = self.values.iter().zip(0..).filter_map(priority).collect();
        Some(copied)
    }

    /// Switches between oldest and newest for the values of these copies. Returns whether the guess changed.
    pub(super) fn flip(&mut self, copies: &[u32]) -> bool {
        let mut counts = vec![0_u32; self.flipped.len()];
        self.values.iter().for_each(|&value| counts[value as usize] += 1);
        let mut changed = false;
        for value in
            copies.iter().map(|&copy| self.values[copy as usize] as usize).filter(|&value| counts[value] > 1)
        {
            changed |= !self.flipped[value];
            self.flipped[value] = true;
        }
        changed
    }
}
