//! Transactions of one to four reads and writes on a window of active keys.

pub(crate) mod append;
pub(crate) mod bank;
pub(crate) mod long_fork;
pub(crate) mod multi_register;
pub(crate) mod rw_register;
pub(crate) mod write_skew;

use rand::Rng as _;
use rand::seq::SliceRandom as _;
use squall_checkers::{Op, Value};

use super::final_reads::{KEYS_PER_TXN, Shape, WrittenKeys};
use super::{Options, Workload};
use crate::generator::{Context, from_fn};

/// The number of active keys.
const WINDOW: u64 = 10;

/// The maximum number of micro-operations in a transaction.
pub(super) const MOPS_MAX: usize = 4;

/// The maximum number of writes to a key.
const WRITES_MAX: u64 = 256;

/// After this many transactions all keys are replaced at once. No transaction links the old keys with the new ones, so
/// a long history can be checked in parts.
const EPOCH_TXNS: u64 = 10_000;

/// Draws the next transaction.
type Draw = fn(&mut Keys, &mut Context<'_>) -> Op;

/// The active keys, each with its number of writes so far, and the next unused key.
#[derive(Debug)]
struct Keys {
    /// The micro-operation that writes: `append` or `w`.
    write: &'static str,
    active: Vec<(u64, u64)>,
    next: u64,
    writes_max: u64,
    txns: u64,
}

impl Keys {
    fn mop(&mut self, ctx: &mut Context<'_>) -> Value {
        // Slot i has weight 2^i: that many of the numbers from 1 to 2^10 - 1 have the integer logarithm i.
        let slot = ctx.rng.random_range(1..1_u64 << WINDOW).ilog2() as usize;
        if ctx.rng.random_bool(0.5) { read(self.active[slot].0) } else { self.write(slot) }
    }

    fn write(&mut self, slot: usize) -> Value {
        let (key, writes) = &mut self.active[slot];
        *writes += 1;
        let mop = mop(self.write, *key, *writes);
        if *writes >= self.writes_max {
            self.active[slot] = (self.next, 0);
            self.next += 1;
        }
        mop
    }

    fn txn(&mut self, draw: Draw, ctx: &mut Context<'_>) -> Op {
        self.txns += 1;
        if self.txns.is_multiple_of(EPOCH_TXNS) {
            // A final read must not link the old keys with the new ones either.
            self.next = self.next.next_multiple_of(KEYS_PER_TXN);
            self.active = (self.next..self.next + WINDOW).map(|key| (key, 0)).collect();
            self.next += WINDOW;
        }
        draw(self, ctx)
    }

    /// Any reads and writes, mostly of a few hot keys.
    fn any(&mut self, ctx: &mut Context<'_>) -> Op {
        let mops = ctx.rng.random_range(1..=MOPS_MAX);
        txn((0..mops).map(|_| self.mop(ctx)))
    }

    /// A write, a read and a write of another key, or a read of all keys.
    fn short(&mut self, ctx: &mut Context<'_>) -> Op {
        let mut slots: [usize; MOPS_MAX] = std::array::from_fn(|slot| slot);
        slots.shuffle(&mut ctx.rng);
        match ctx.rng.random_range(0..3) {
            0 => txn([self.write(slots[0])]),
            1 => txn([read(self.active[slots[0]].0), self.write(slots[1])]),
            _ => txn(slots.map(|slot| read(self.active[slot].0))),
        }
    }
}

/// A transaction of these micro-operations.
pub(super) fn txn(mops: impl IntoIterator<Item = Value>) -> Op {
    Op::new("txn").value(mops.into_iter().collect::<Vec<_>>())
}

/// A micro-operation that writes.
pub(super) fn mop(f: &str, key: u64, value: u64) -> Value {
    Value::Array(vec![f.into(), key.into(), value.into()])
}

/// A micro-operation that reads.
pub(super) fn read(key: u64) -> Value {
    Value::Array(vec!["r".into(), key.into(), Value::Null])
}

/// A workload of random transactions that write with this micro-operation. It ends by reading every written key.
fn transactions(name: &str, write: &'static str, draw: Draw, options: &Options) -> Workload {
    let writes_max = (options.ops_per_key as u64 / 2).clamp(1, WRITES_MAX);
    let active = (0..WINDOW).map(|key| (key, 0)).collect();
    let mut keys = Keys { write, active, next: WINDOW, writes_max, txns: 0 };
    let main = from_fn(move |ctx| keys.txn(draw, ctx));
    Workload::new(name, main).covering(WrittenKeys::new(Shape::Transactions, options))
}
