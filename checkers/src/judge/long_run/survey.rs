//! The first pass over a long history: its size, and the facts about later events that the other passes need early.

use std::collections::HashMap;
use std::ops::ControlFlow;

use super::events::Events;
use super::queue::QueueSurvey;
use super::set::SetSurvey;
use super::{RecordedBy, StoredRun, import};
use crate::final_phase::ROUND;
use crate::history::{OpRef, Raw, visit_events};
use crate::intern::{FastBuild, Interner};
use crate::judge::coverage::has_write;
use crate::judge::division;
use crate::judge::ranges::Ranges;
use crate::{Budget, Division, Process, Type};

/// The number of events between two budget checks.
const CHECK_INTERVAL: usize = 1 << 16;

#[derive(Debug, Default)]
pub(super) struct Survey {
    pub(super) events: usize,
    /// The memory that the whole history would take.
    pub(super) bytes: usize,
    pub(super) end_ns: u64,
    pub(super) is_cut_off: bool,
    /// The uses of keys before the final reads.
    pub(super) keys: KeyUses,
    /// The events from the start of the final reads on, if the division is by keys. They return to every key, so the
    /// second pass needs them early, or no part would be complete before the end.
    pub(super) final_reads: Events,
    pub(super) queue: QueueSurvey,
    pub(super) set: SetSurvey,
    /// The operations that never complete, by process: the index of the invocation, and its value if it is an integer.
    open: HashMap<Process, (usize, Option<i64>), FastBuild>,
    /// The accounts of a bank's first read.
    accounts: Option<Interner>,
    first_failure: Option<usize>,
    first_committed_write: Option<usize>,
    last_success: Option<usize>,
}

impl Survey {
    /// Surveys a history. Returns `None` if the budget is spent, or if the file does not fit the division or
    /// these passes. The general reader then either reads the file or says what is wrong with it.
    pub(super) fn of(stored: &StoredRun<'_>, division: Division, budget: &Budget) -> Option<Survey> {
        // At this period, the keys in use fill about half of a part.
        let keys = KeyUses { period: (stored.part_bytes() / 256).max(1), ..KeyUses::default() };
        let (mut survey, mut goes_on) = (Survey { keys, ..Survey::default() }, true);
        let (other_fields, is_torn) = visit_events(stored.path, &mut |index, event| {
            if let RecordedBy::Other(beginning) = stored.recorded_by {
                goes_on = event.time_ns() >= survey.end_ns && import::is_read_alike(beginning, index, event);
            }
            (survey.events, survey.end_ns) = (index + 1, event.time_ns());
            survey.bytes += event.memory_bytes();
            survey.keys.forget_idle_keys(index);
            if !survey.final_reads.is_empty() || survey.begins_final_reads(event, division) {
                survey.final_reads.push(index, event);
            }
            goes_on &= !event.is_client() || survey.note(index, event, division).is_some();
            goes_on &= index % CHECK_INTERVAL != 0 || budget.ask().is_ok();
            survey.is_cut_off |= event.marks_cut_off();
            if goes_on { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })
        .ok()?;
        if let RecordedBy::Other(beginning) = stored.recorded_by {
            goes_on &= other_fields.iter().all(|name| beginning.skipped_fields().contains(name));
            goes_on &= !is_torn || stored.is_cut_off;
        }
        goes_on.then_some(survey)
    }

    fn begins_final_reads(&self, event: OpRef<'_>, division: Division) -> bool {
        let is_by_keys = matches!(division, Division::Keys | Division::Transactions | Division::Logs);
        is_by_keys && !event.is_client() && event.f() == ROUND && self.open.is_empty()
    }

    fn note(&mut self, index: usize, event: OpRef<'_>, division: Division) -> Option<()> {
        if self.final_reads.is_empty() {
            division::keys_of(division, event, |key| self.keys.note(key, index));
        }
        let (invocation, argument) = match event.kind() {
            Type::Invoke if !division::fits(division, event) => return None,
            Type::Invoke => {
                let call = (index, if let Raw::Int(argument) = event.raw() { Some(argument) } else { None });
                self.open.insert(event.process(), call).is_none().then_some(call)?
            }
            _ => self.open.remove(&event.process())?,
        };
        match event.kind() {
            Type::Invoke => {}
            Type::Ok => {
                self.last_success = Some(invocation);
                if self.first_committed_write.is_none() && event.f() == "txn" && has_write(&event.value()) {
                    self.first_committed_write = Some(invocation);
                }
            }
            Type::Fail | Type::Info => {
                self.first_failure = Some(self.first_failure.map_or(invocation, |it| it.min(invocation)));
            }
        }
        match division {
            Division::QueueElements => self.queue.note(event, invocation, argument),
            Division::SetElements => self.set.note(event, invocation, argument),
            Division::Balances if event.kind() == Type::Ok && event.f() == "read" => {
                self.note_accounts(event)
            }
            _ => Some(()),
        }
    }

    /// Returns `None` if a read has an account that the first one lacks. Whether that account exists depends on the
    /// transfers of the whole run.
    fn note_accounts(&mut self, read: OpRef<'_>) -> Option<()> {
        let known = self.accounts.as_ref().map(Interner::len);
        let accounts = self.accounts.get_or_insert_default();
        read.raw().entries()?.for_each(|(account, _)| _ = accounts.intern_raw(account));
        known.is_none_or(|known| known == accounts.len()).then_some(())
    }

    /// The invocations of the operations that the judge's rules look at, besides counting the others.
    pub(super) fn landmarks(&self) -> impl Iterator<Item = usize> {
        let single =
            [self.first_failure, self.first_committed_write, self.last_success].into_iter().flatten();
        single.chain(self.open.values().map(|&(invocation, _)| invocation))
    }
}

/// Finds the keys that are used again after a long pause.
#[derive(Debug, Default)]
pub(super) struct KeyUses {
    /// A key is idle after one to two periods of this many events without a use.
    period: usize,
    /// The last use of each key that is not idle.
    recent: HashMap<i64, usize, FastBuild>,
    idle: Ranges,
    /// The last use of each key that was used after it had become idle.
    revived: HashMap<i64, usize, FastBuild>,
}

impl KeyUses {
    fn note(&mut self, key: i64, index: usize) {
        let uses = if self.idle.contains(key) { &mut self.revived } else { &mut self.recent };
        uses.insert(key, index);
    }

    fn forget_idle_keys(&mut self, now: usize) {
        if now.is_multiple_of(self.period) {
            let idle = self.recent.extract_if(|_, used| *used + self.period <= now);
            idle.for_each(|(key, _)| self.idle.insert(key));
        }
    }

    /// Whether a key may be used from the event `now` on, given one of its uses before that. It is not, if this is
    /// false for its last such use.
    pub(super) fn may_be_used_again(&self, key: i64, used: usize, now: usize) -> bool {
        used + 2 * self.period >= now || self.revived.get(&key).is_some_and(|&last| last >= now)
    }
}
