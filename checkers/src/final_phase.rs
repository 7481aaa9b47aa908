//! Finds the reads by which a model that only promises something eventually is judged.
//!
//! Such a model allows any read to be stale until the system is healed and has had time to settle. A run records where
//! its final reads begin: after the last recovery, or at the start of the last *round*, if it repeats them. A round
//! supersedes all earlier ones. In a history that records neither, the last read that succeeded is final, unless it was
//! followed by another attempt to read.

use crate::history::text::count;
use crate::history::{FinalRecovery, Kind};
use crate::{History, Sentence, Type, sentence};

/// The `f` of the event that begins a round of final reads.
pub(crate) const ROUND: &str = "final-reads";

/// The end of a history, as far as the history records it.
#[derive(Debug)]
pub(crate) struct FinalPhase<'a> {
    history: &'a History,
    /// The event after which reads are final.
    start: Option<u32>,
    /// The event that begins each round.
    rounds: Vec<u32>,
}

impl<'a> FinalPhase<'a> {
    pub(crate) fn of(history: &'a History) -> FinalPhase<'a> {
        let mut rounds = Vec::new();
        if history.labels().any(|label| label.f == ROUND) {
            let marks = history.iter().filter(|event| !event.is_client() && event.f() == ROUND);
            rounds.extend(marks.filter(|mark| mark.kind() == Type::Info).map(|mark| mark.index() as u32));
        }
        let recovered = FinalRecovery::last_event(history).map(|(event, _)| event as u32);
        FinalPhase { history, start: recovered.max(rounds.last().copied()), rounds }
    }

    /// The event before which no read is final; `None` if the history does not record it.
    pub(crate) fn start(&self) -> Option<u32> {
        self.start
    }

    /// Whether an operation that was invoked at this event belongs to the last round. Every read of that round must
    /// show the final state. Otherwise repeating the reads would hide a replica that never catches up.
    pub(crate) fn is_in_last_round(&self, invoke: u32) -> bool {
        self.rounds.last().is_some_and(|&round| round < invoke)
    }

    /// Whether the last read that succeeded is final, given its two events and the invocation of the last read that did
    /// not succeed.
    pub(crate) fn is_final(&self, invoke: u32, complete: u32, unanswered: Option<u32>) -> bool {
        let is_marked = |ns| self.history.get(invoke as usize).time_ns() >= ns;
        match self.start {
            Some(start) => start < invoke,
            None => {
                unanswered.is_none_or(|later| later < complete)
                    || self.history.final_reads_ns().is_some_and(is_marked)
            }
        }
    }

    /// The reason why the last round cannot clear the system, if fewer of its reads succeeded than in an earlier round.
    /// The replica for whose sake the reads were repeated may be one that no longer answers.
    pub(crate) fn shortfall(&self) -> Option<Sentence> {
        let ends = self.rounds.iter().skip(1).map(|&next| next as usize).chain([self.history.len()]);
        let mut oks = self.rounds.iter().zip(ends).map(|(&round, end)| {
            let events = (round as usize..end).map(|at| self.history.get(at));
            events.filter(|it| it.kind() == Type::Ok && Kind::of(it.f()) == Some(Kind::Read)).count()
        });
        let (most, last) = oks.try_fold((0, 0), |(most, _), oks| Some((oks.max(most), oks)))?;
        (last < most).then(|| {
            sentence!(
                "{} succeeded in the last round, but {most} in an earlier one",
                count(last, "final read")
            )
        })
    }
}

/// The reason for an unknown verdict when something is missing only from reads that may be stale.
pub(crate) fn may_be_stale(missing: &Sentence) -> Sentence {
    sentence!("{missing}, which may have been stale: no later read succeeded")
}
