//! The final reads of the workloads that retire their keys: every key that the run has written is read again.

mod sweep;

use std::ops::Range;
use std::sync::{Arc, Mutex};

use serde_json::json;
use squall_checkers::parallel::Locked;
use squall_checkers::{Op, Type, Value};

use self::sweep::Sweep;
use super::{Options, Workload};
use crate::generator::{Context, Coverage, Gaps, GeneratorExt as _};
use crate::{Generator, Next};

/// The number of keys that one transaction reads. It is a multiple of the size of each workload's groups of keys: a
/// read across two groups would link them, and a long history could then not be checked in parts.
pub(super) const KEYS_PER_TXN: u64 = 24;

/// The number of logs that are in use at a time, and that are polled together.
pub(super) const LOGS: u64 = 4;

/// How a workload's operations name their keys, which are numbers from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    Registers,
    Transactions,
    Logs,
}

/// The keys that a run has written, and what the final reads have found of them. Clones share their state.
#[derive(Clone, Debug)]
pub(super) struct WrittenKeys {
    shape: Shape,
    options: Options,
    /// Whether a key that has lost its data is reported here, because the workload's checkers allow stale reads.
    reports_losses: bool,
    keys: Arc<Mutex<Vec<Key>>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Key {
    /// Whether a write was invoked.
    is_written: bool,
    /// Whether a final read has succeeded.
    is_read: bool,
    /// The acknowledged data, and the most that a final read has found: the length of a log, or else 1 for any value.
    acknowledged: u64,
    found: u64,
}

impl WrittenKeys {
    pub(super) fn new(shape: Shape, options: &Options) -> WrittenKeys {
        WrittenKeys { shape, options: options.clone(), reports_losses: false, keys: Arc::default() }
    }

    /// Also reports the keys that have lost their data. Nothing may delete a key.
    pub(super) fn reporting_losses(self) -> WrittenKeys {
        WrittenKeys { reports_losses: true, ..self }
    }

    /// Notes the writes in an event of the main phase.
    fn note_writes(&self, event: &Op) {
        let steps = event.value.as_array().into_iter().flatten();
        match self.shape {
            Shape::Registers if event.f != "read" => self.note_write(event.kind, &event.value[0], 1),
            Shape::Transactions => {
                steps.filter(|step| step[0] != "r").for_each(|step| self.note_write(event.kind, &step[1], 1));
            }
            Shape::Logs if event.f == "send" => {
                steps.for_each(|step| self.note_write(event.kind, &step[1], length_with(&step[2])));
            }
            _ => {}
        }
    }

    fn note_write(&self, kind: Type, key: &Value, data: u64) {
        let Some(number) = key.as_u64().map(|key| key as usize) else { return };
        let mut keys = self.keys.locked();
        if kind == Type::Invoke && number >= keys.len() {
            keys.resize(number + 1, Key::default());
        }
        match (kind, keys.get_mut(number)) {
            (Type::Invoke, Some(key)) => key.is_written = true,
            (Type::Ok, Some(key)) => key.acknowledged = key.acknowledged.max(data),
            _ => {}
        }
    }

    /// Notes the result of a final read. Returns whether its block is read to its end.
    fn note_result(&self, result: &Value) -> bool {
        let has_data = |value: &Value| u64::from(!value.is_null() && *value != json!([]));
        match self.shape {
            Shape::Registers => self.note_found(result[0].as_u64(), has_data(&result[1])),
            Shape::Transactions => {
                let steps = result.as_array().into_iter().flatten();
                steps.for_each(|step| self.note_found(step[1].as_u64(), has_data(&step[2])));
            }
            Shape::Logs => {
                let mut is_empty = true;
                for (log, messages) in result[0][1].as_object().into_iter().flatten() {
                    let Some(last) = messages.as_array().and_then(|messages| messages.last()) else {
                        continue;
                    };
                    self.note_found(log.parse().ok(), length_with(last));
                    is_empty = false;
                }
                return is_empty;
            }
        }
        true
    }

    fn note_found(&self, key: Option<u64>, data: u64) {
        let mut keys = self.keys.locked();
        if let Some(key) = key.and_then(|key| keys.get_mut(key as usize)) {
            key.found = key.found.max(data);
        }
    }

    fn keys_per_block(&self) -> usize {
        match self.shape {
            Shape::Registers => 1,
            Shape::Transactions => KEYS_PER_TXN as usize,
            Shape::Logs => LOGS as usize,
        }
    }

    /// The blocks that have a written key. A *block* is a range of keys that are read together, named by the first.
    fn blocks(&self) -> Vec<usize> {
        let end = self.keys.locked().len();
        (0..end).step_by(self.keys_per_block()).filter(|&block| !self.written_in(block).is_empty()).collect()
    }

    fn range(&self, block: usize) -> Range<usize> {
        block..self.keys.locked().len().min(block + self.keys_per_block())
    }

    fn written_in(&self, block: usize) -> Vec<u64> {
        let range = self.range(block);
        let keys = self.keys.locked();
        range.filter(|&key| keys[key].is_written).map(|key| key as u64).collect()
    }

    fn is_read(&self, block: usize) -> bool {
        self.keys.locked()[block].is_read
    }

    fn mark_read(&self, block: usize) {
        let range = self.range(block);
        self.keys.locked()[range].iter_mut().for_each(|key| key.is_read = true);
    }

    /// The next operation that reads a block. Logs are polled once they are assigned.
    fn op(&self, block: usize, is_assigned: bool) -> Op {
        match self.shape {
            Shape::Registers => Op::new("read").value(json!([block, null])),
            Shape::Transactions => {
                let steps = self.written_in(block).into_iter().map(|key| json!(["r", key, null]));
                Op::new("txn").value(Vec::from_iter(steps))
            }
            Shape::Logs if is_assigned => Op::new("poll").value(json!([["poll"]])),
            Shape::Logs => Op::new("assign").value(self.written_in(block)),
        }
    }
}

impl Coverage for WrittenKeys {
    fn reads(&self) -> Box<dyn Generator> {
        Sweep::new(self.clone()).on_threads(self.options.final_readers()).boxed()
    }

    fn gaps(&self) -> Gaps {
        let mut gaps = Gaps::default();
        for (number, key) in self.keys.locked().iter().enumerate().filter(|(_, key)| key.is_written) {
            if !key.is_read {
                gaps.unread.push(number);
            } else if self.reports_losses && key.found < key.acknowledged {
                gaps.lost.push(number);
            }
        }
        gaps
    }
}

/// The length of a log whose last message is this `[offset, value]`; 0 if the offset is unknown.
fn length_with(message: &Value) -> u64 {
    message[0].as_u64().map_or(0, |offset| offset.saturating_add(1))
}

impl Workload {
    /// Notes the writes of the main phase in `keys`. The final phase, which reads them by default, is set before this.
    pub(super) fn covering(self, keys: WrittenKeys) -> Workload {
        let phase = self.final_generator.unwrap_or_else(|| keys.reads());
        let final_generator = Some(Covering { phase, keys: keys.clone() }.boxed());
        let generator = self.generator.on_update(move |event| keys.note_writes(event)).boxed();
        Workload { generator, final_generator, ..self }
    }

    /// Like [`covering`](Workload::covering), with further rounds for a system that promises convergence only.
    pub(super) fn covering_repeatedly(self, keys: WrittenKeys) -> Workload {
        let again = keys.clone();
        self.repeating(move || again.reads()).covering(keys)
    }
}

/// A final phase, and the keys that it must read.
struct Covering {
    phase: Box<dyn Generator>,
    keys: WrittenKeys,
}

impl Generator for Covering {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        self.phase.next(ctx)
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        self.phase.update(ctx, event);
    }

    fn next_round(&self) -> Option<Box<dyn Generator>> {
        self.phase.next_round()
    }

    fn written_keys(&self) -> Option<Box<dyn Coverage>> {
        Some(Box::new(self.keys.clone()))
    }
}

#[cfg(test)]
mod tests;
