//! Counts the answers that the clients get, in any workload, to tell whether they could have shown a violation.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use squall_checkers::history::text::{count, thousands};
use squall_checkers::history::{CLIENT_MISTAKE, Doubt, Refusal, Subject};
use squall_checkers::parallel::Locked as _;
use squall_checkers::{Process, Type};
use squall_targets::user_test::commands::KILLED_AT_END;
use squall_workloads::interpreter::{Event, Sink};

use super::write_probe::HELD;

/// A run with fewer answers than one in this many operations has tested too little.
const ANSWERED_ONE_IN: usize = 10;

/// So has a run with fewer answers than this.
const ANSWERED_MIN: usize = 10;

/// The completions of a run's clients. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Answers(Arc<Mutex<Counts>>);

#[derive(Default)]
struct Counts {
    operations: usize,
    /// The operations that were ok, or were refused for a reason that says something about the data.
    answered: usize,
    /// That number when the final reads began.
    answered_before_final_reads: Option<usize>,
    last_error: String,
    /// For each function, the number of the client's own mistakes, and the first.
    mistakes: BTreeMap<String, (usize, String)>,
}

impl Sink for Answers {
    fn event(&mut self, event: Event<'_>) {
        let Event::Op(op) = event else { return };
        let error = op.error.as_deref().unwrap_or_default();
        if op.process == Process::Nemesis || op.kind == Type::Invoke || error == KILLED_AT_END {
            return;
        }
        let mut counts = self.0.locked();
        counts.operations += 1;
        if op.kind == Type::Ok || op.kind == Type::Fail && (error == HELD || Refusal::of(error).is_some()) {
            counts.answered += 1;
            return;
        }
        error.clone_into(&mut counts.last_error);
        if let Some(mistake) = error.strip_prefix(CLIENT_MISTAKE) {
            counts.mistakes.entry(op.f.to_string()).or_insert_with(|| (0, mistake.to_owned())).0 += 1;
        }
    }
}

impl Answers {
    pub(crate) fn begin_final_reads(&self) {
        let counts = &mut *self.0.locked();
        counts.answered_before_final_reads = Some(counts.answered);
    }

    /// A doubt for each function at which the client has failed, and one if too few operations were answered.
    pub(crate) fn doubts(&self) -> Vec<Doubt> {
        let Counts { operations, answered, answered_before_final_reads, last_error, mistakes } =
            &*self.0.locked();
        let mut doubts = Vec::new();
        for (f, (times, first)) in mistakes {
            let sentence = format!(
                "the client itself failed {} at {f}, and may have hidden a wrong answer: mend it; \
                 the first error: {first}",
                count(times, "time")
            );
            doubts.push(Doubt::new(Subject::Client, f, sentence));
        }
        if *operations >= ANSWERED_ONE_IN && answered * ANSWERED_ONE_IN < *operations {
            let sentence = format!(
                "only {} of {} were ok: if faults cause that, leave more time between them; \
                 the last error: {last_error}",
                thousands(answered),
                count(operations, "operation")
            );
            doubts.push(Doubt::new(Subject::Errors, "nearly all", sentence));
        }
        // The judge minds too few operations in all, but the final reads alone may be enough for that.
        if let Some(few) =
            answered_before_final_reads.filter(|&few| few < ANSWERED_MIN && *answered >= ANSWERED_MIN)
        {
            let few = count(few, "operation");
            let sentence =
                format!("only {few} took effect before the final reads: raise --rate or --time-limit");
            doubts.push(Doubt::new(Subject::Load, "too few", sentence));
        }
        doubts
    }
}
