//! One round of final reads, which divides the written keys among the threads.

use std::collections::VecDeque;

use squall_checkers::{Op, Type};

use super::WrittenKeys;
use crate::generator::Context;
use crate::{Generator, Next};

/// The newest blocks are read on every node, with up to this many reads. That covers all keys of a short run. Older
/// blocks are read on two nodes, so that disagreement can show.
const READS_ON_EVERY_NODE: usize = 3000;

/// The pause after a read that failed.
const RETRY_NS: u64 = 250_000_000;

/// A thread whose reads have failed for this long leaves its blocks to all threads.
const SHARES_AFTER_NS: u64 = 1_000_000_000;

/// A thread whose reads have failed for this long stops.
const STOPS_AFTER_NS: u64 = 4_000_000_000;

/// Reads the written keys, the oldest first.
pub(super) struct Sweep {
    keys: WrittenKeys,
    /// Made at the first poll, when all writes are over.
    readers: Option<Vec<Reader>>,
    /// The blocks that failing threads have left. One more read suffices for each.
    left: VecDeque<usize>,
}

#[derive(Default)]
struct Reader {
    thread: usize,
    blocks: VecDeque<usize>,
    /// The block that it is reading.
    current: Option<usize>,
    /// Whether the logs of that block are assigned to its client.
    is_assigned: bool,
    /// The time of its first failure since its last success.
    failing_since_ns: Option<u64>,
    not_before_ns: u64,
    has_stopped: bool,
}

impl Sweep {
    pub(super) fn new(keys: WrittenKeys) -> Sweep {
        Sweep { keys, readers: None, left: VecDeque::new() }
    }
}

/// Deals the blocks to the threads in turn. Neighbouring threads are at different nodes.
fn deal(keys: &WrittenKeys, ctx: &Context<'_>) -> Vec<Reader> {
    let mut readers = Vec::from_iter(ctx.threads.iter().map(|thread| Reader { thread, ..Reader::default() }));
    let blocks = keys.blocks();
    let nodes = keys.options.nodes.len();
    let mut turns = (0..readers.len()).cycle();
    for (nth, &block) in blocks.iter().enumerate() {
        let is_new = (blocks.len() - nth) * nodes <= READS_ON_EVERY_NODE;
        let reads = if is_new { nodes.max(2) } else { 2 };
        for turn in turns.by_ref().take(reads.min(readers.len())) {
            readers[turn].blocks.push_back(block);
        }
    }
    readers
}

impl Generator for Sweep {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        let Sweep { keys, readers, left } = self;
        let readers = readers.get_or_insert_with(|| deal(keys, ctx));
        while left.front().is_some_and(|&block| keys.is_read(block)) {
            left.pop_front();
        }
        let (mut is_reading, mut resume_ns) = (false, None::<u64>);
        for reader in readers.iter_mut().filter(|reader| !reader.has_stopped) {
            if !ctx.free.contains(reader.thread) {
                is_reading = true;
            } else if reader.current.is_none() && reader.blocks.is_empty() && left.is_empty() {
                // It has nothing to do, unless another thread fails.
            } else if ctx.time_ns < reader.not_before_ns {
                resume_ns = Some(resume_ns.map_or(reader.not_before_ns, |ns| ns.min(reader.not_before_ns)));
            } else {
                reader.current =
                    reader.current.or_else(|| reader.blocks.pop_front()).or_else(|| left.pop_front());
                let Some(block) = reader.current else { continue };
                let op = keys.op(block, reader.is_assigned);
                return Next::Op(op.process(ctx.process(reader.thread)).at(ctx.time_ns));
            }
        }
        if is_reading || resume_ns.is_some() { Next::Pending(resume_ns) } else { Next::Done }
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        let thread = ctx.thread(event.process);
        let mut readers = self.readers.iter_mut().flatten();
        let Some(reader) = readers.find(|reader| Some(reader.thread) == thread) else { return };
        let Some(block) = reader.current else { return };
        match event.kind {
            Type::Invoke => {}
            Type::Ok if event.f == "assign" => reader.is_assigned = true,
            Type::Ok => {
                reader.failing_since_ns = None;
                if self.keys.note_result(&event.value) {
                    self.keys.mark_read(block);
                    (reader.current, reader.is_assigned) = (None, false);
                }
            }
            Type::Fail | Type::Info => {
                (reader.current, reader.is_assigned) = (None, false);
                // The other blocks come first, because the failure may be that of one key.
                reader.blocks.push_back(block);
                reader.not_before_ns = ctx.time_ns + RETRY_NS;
                let failing_ns = ctx.time_ns - *reader.failing_since_ns.get_or_insert(ctx.time_ns);
                if failing_ns >= SHARES_AFTER_NS {
                    self.left.append(&mut reader.blocks);
                }
                reader.has_stopped = failing_ns >= STOPS_AFTER_NS;
            }
        }
    }
}
