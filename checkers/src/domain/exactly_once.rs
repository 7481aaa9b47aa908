//! Exactly-once processing: every submitted job is processed, and none twice.
//!
//! **Operations.** `submit id` submits a job. Its processing can be observed in two ways, and a history may have either
//! or both: with `process id` a worker reports that it did the job, and `read` returns the ids of all finished jobs,
//! once per execution. A client that retries may submit an id again; it is still the same job. Jepsen has no such
//! checker.
//!
//! **Failures.**
//! - `lost`: the read that began last lacks an id that was acknowledged before that read began. So make sure to read
//!   after all jobs are done. If a run records rounds of final reads, any read of the last round counts;
//! - `dirty-read`: the same for an id that an earlier read returned, and that was never acknowledged. The checker
//!   `exactly-once-dirty-reads` allows it;
//! - `duplicate`: two `process` operations for one id were acknowledged, or a read contains an id twice;
//! - `phantom`: an id was processed or read before any submission of it had begun;
//! - `aborted`: like `phantom`, but a submission of the id had failed.
//!
//! An indeterminate `process` may or may not have happened. If there is no read, an acknowledged job that no worker has
//! reported makes the verdict unknown, because it may still be processed. So does a job that is missing from the last
//! read, if the final reads or a later attempt to read failed. The check takes one pass over the history and one over
//! the ids for each final read.

use super::calls::{Call, Calls, NONE, Pass, Stop, brief, judged};
use super::findings::Findings;
use crate::entry::Order;
use crate::final_phase::{FinalPhase, may_be_stale};
use crate::history::Raw;
use crate::history::sentence::Mark::Detail;
use crate::intern::Interner;
use crate::{Budget, Checker, History, Sentence, Type, Verdict, sentence};

const NAME: &str = "exactly-once";
const DIRTY_NAME: &str = "exactly-once-dirty-reads";
const KINDS: [&str; 5] = ["lost", "duplicate", "phantom", "aborted", "dirty-read"];

/// Checks that work is done once: see the [module](super::exactly_once).
///
/// ```
/// use squall_checkers::domain::ExactlyOnce;
/// use squall_checkers::{Checker, history};
///
/// let text = r#"{"process":0,"type":"invoke","f":"submit","value":1}
/// {"process":0,"type":"info","f":"submit","value":1,"error":"timeout"}
/// {"process":1,"type":"invoke","f":"submit","value":1}
/// {"process":1,"type":"ok","f":"submit","value":1}
/// {"process":1,"type":"invoke","f":"read","time":3000000000}
/// {"process":1,"type":"ok","f":"read","value":[1,1],"time":4000000000}"#;
/// let verdict = ExactlyOnce::new().check(&history::read(text.as_bytes(), "work.jsonl")?.history);
/// assert_eq!(verdict.anomalies[0].sentence, "read by process 1 at 4.000 s has 1 twice");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct ExactlyOnce {}

impl ExactlyOnce {
    /// Creates the checker.
    pub fn new() -> ExactlyOnce {
        ExactlyOnce::default()
    }
}

impl Checker for ExactlyOnce {
    fn name(&self) -> &str {
        NAME
    }

    /// Stats: `submitted` and `acknowledged` ids, `done` (processed or read), and how many show each kind of failure.
    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        judged(NAME, Order::RealTime, history, budget, |calls| judge(NAME, false, calls))
    }
}

/// Like [`ExactlyOnce`], but a job that was never acknowledged may be read and then vanish.
pub(super) struct WithDirtyReads;

impl Checker for WithDirtyReads {
    fn name(&self) -> &str {
        DIRTY_NAME
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        judged(DIRTY_NAME, Order::RealTime, history, budget, |calls| judge(DIRTY_NAME, true, calls))
    }
}

fn judge(name: &'static str, dirty_reads: bool, calls: &Calls<'_>) -> Result<Verdict, Stop> {
    let mut works = Works {
        ids: Interner::default(),
        works: Vec::new(),
        reads: Vec::new(),
        unanswered: None,
        seen: false,
        found: Findings::new(name, &KINDS, calls),
    };
    let _held = calls.run(&mut works)?;
    let undecided = works.finish(dirty_reads);
    let submitted = works.works.iter().filter(|work| work.submit != NONE).count();
    let acknowledged = works.works.iter().filter(|work| work.acknowledged != NONE).count();
    let done = works.works.iter().filter(|work| work.done()).count();
    let lost = works.found.count("lost");
    let summary = sentence!("{submitted} submitted, {acknowledged} acknowledged, {done} done, {lost} lost");
    let verdict = works.found.verdict(summary, undecided);
    Ok(verdict.stat("submitted", submitted).stat("acknowledged", acknowledged).stat("done", done))
}

/// The state of one job id.
#[derive(Clone, Copy)]
struct Work {
    /// The first submission that did not fail (`submit`), and the last one that failed (`failed`).
    submit: u32,
    failed: u32,
    /// The submission that was acknowledged first, and its acknowledgement.
    by: u32,
    acknowledged: u32,
    /// The first `process` operation for this id.
    processed: u32,
    /// The first read that contained the id, that read's completion, and the number (from 1) of the last such read.
    reader: u32,
    read: u32,
    seen: u32,
}

const NOTHING: Work = Work {
    submit: NONE,
    failed: NONE,
    by: NONE,
    acknowledged: NONE,
    processed: NONE,
    reader: NONE,
    read: NONE,
    seen: 0,
};

impl Work {
    fn done(&self) -> bool {
        self.processed != NONE || self.reader != NONE
    }
}

struct Works<'a> {
    ids: Interner,
    works: Vec<Work>,
    /// The reads that succeeded, and the last one that did not.
    reads: Vec<u32>,
    unanswered: Option<u32>,
    /// Whether anything was processed or read.
    seen: bool,
    found: Findings<'a>,
}

impl<'a> Pass<'a> for Works<'a> {
    fn invoke(&mut self, call: Call<'a>) -> Result<(), Stop> {
        match call.f() {
            "submit" => {
                let work = self.work(call.input());
                if call.kind() == Type::Fail {
                    work.failed = call.at();
                } else {
                    work.submit = work.submit.min(call.at());
                }
            }
            "read" if !call.is_ok() => self.unanswered = Some(call.at()),
            "process" | "read" => {}
            _ => return Err(Stop::function(call.invoke(), "jobs have submit, process and read")),
        }
        Ok(())
    }

    fn complete(&mut self, call: Call<'a>) -> Result<(), Stop> {
        let Some((told, event)) = call.output() else { return Ok(()) };
        match call.f() {
            "submit" => {
                let work = self.work(call.input());
                if work.acknowledged == NONE {
                    work.by = call.at();
                    work.acknowledged = event.index() as u32;
                }
            }
            "process" => {
                let id = if call.input() == Raw::Null { told } else { call.input() };
                self.process(call.at(), id);
            }
            _ => {
                let ids = told
                    .items()
                    .ok_or_else(|| Stop::shape(event, "a read returns the list of what was done"))?;
                self.reads.push(call.at());
                self.seen = true;
                ids.for_each(|id| self.read(call.at(), event.index() as u32, id));
            }
        }
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.ids.memory_bytes()
            + self.works.capacity() * size_of::<Work>()
            + self.reads.capacity() * size_of::<u32>()
    }
}

impl<'a> Works<'a> {
    fn work(&mut self, id: Raw<'_>) -> &mut Work {
        let id = self.ids.intern_raw(id) as usize;
        if id == self.works.len() {
            self.works.push(NOTHING);
        }
        &mut self.works[id]
    }

    /// Reports an anomaly if an id was processed or read without a submission that could have taken effect.
    fn submitted(&mut self, at: u32, id: Raw<'a>) {
        let work = *self.work(id);
        if work.submit != NONE {
            return;
        }
        let kind = if work.failed == NONE { "phantom" } else { "aborted" };
        self.found.add(kind, None, |calls| {
            let did = calls.did(at);
            let id = brief(id);
            if work.failed == NONE {
                return (sentence!("{did} has {id}, which no client had submitted"), vec![at]);
            }
            let advice = "if that may have taken effect, record it as info";
            let by = calls.by(work.failed);
            (sentence!("{did} has {id}, whose submission by {by} failed; {advice}"), vec![at, work.failed])
        });
    }

    fn process(&mut self, at: u32, id: Raw<'a>) {
        self.seen = true;
        self.submitted(at, id);
        let work = self.work(id);
        if work.processed == NONE {
            work.processed = at;
            return;
        }
        let first = work.processed;
        self.found.add("duplicate", None, |calls| {
            let did = calls.did(first);
            let again = calls.did(at);
            let id = brief(id);
            (sentence!("{id} was done twice{Detail}{did} and {again}"), vec![first, at])
        });
    }

    fn read(&mut self, at: u32, end: u32, id: Raw<'a>) {
        let number = self.reads.len() as u32;
        let work = self.work(id);
        if work.seen == number {
            self.found.add("duplicate", None, |calls| {
                (sentence!("{} has {} twice", calls.did(at), brief(id)), vec![at])
            });
            return;
        }
        work.seen = number;
        if work.reader == NONE {
            work.reader = at;
            work.read = end;
        }
        self.submitted(at, id);
    }

    /// Reports the lost jobs. Returns a reason if the verdict cannot be decided.
    fn finish(&mut self, dirty_reads: bool) -> Option<Sentence> {
        let open = self.works.iter().filter(|work| work.acknowledged != NONE && !work.done()).count();
        let Some(&last) = self.reads.iter().max() else {
            let why =
                sentence!("{open} acknowledged submissions were not processed, and there is no final read");
            return (open > 0 || !self.seen).then_some(if self.seen {
                why
            } else {
                "nothing was processed or read".into()
            });
        };
        let calls = self.found.calls();
        let phase = FinalPhase::of(calls.history);
        let is_final = phase.is_final(last, calls.call(last).acknowledged(), self.unanswered);
        let mut finals = std::mem::take(&mut self.reads);
        finals.retain(|&read| read == last || phase.is_in_last_round(read));
        let mut doubt = None;
        let mut reported = vec![false; self.works.len()];
        for read in finals {
            let has = self.final_ids(read);
            for (id, work) in self.works.iter().enumerate().filter(|&(id, _)| !has[id]) {
                let is_acknowledged = work.acknowledged != NONE;
                let was_read = work.read < read && work.submit != NONE;
                let is_owed = work.acknowledged < read || is_acknowledged && !is_final;
                if reported[id] || !(is_owed || was_read) || !is_acknowledged && dirty_reads {
                    continue;
                }
                let value = self.ids.value(id as u32);
                if !is_final || is_acknowledged && !is_owed {
                    doubt.get_or_insert_with(|| {
                        may_be_stale(&sentence!("{value} is missing from the {}", calls.did(read)))
                    });
                    continue;
                }
                reported[id] = true;
                self.found.add(if is_acknowledged { "lost" } else { "dirty-read" }, None, |calls| {
                    let did = calls.did(read);
                    if is_acknowledged {
                        let by = calls.by(work.by);
                        let end = calls.end(work.by);
                        let sentence =
                            sentence!("{value} was acknowledged to {by} at {end}, but {did} lacks it");
                        return (sentence, vec![work.by, read]);
                    }
                    let by = calls.by(work.submit);
                    let reader = calls.did(work.reader);
                    let why = sentence!(
                        "its submission by {by} was never acknowledged, {reader} has it, and {did} lacks it"
                    );
                    (
                        sentence!("{value} was read and then vanished{Detail}{why}"),
                        vec![work.submit, work.reader, read],
                    )
                });
            }
        }
        doubt.or_else(|| phase.shortfall())
    }

    fn final_ids(&mut self, last: u32) -> Vec<bool> {
        let calls = self.found.calls();
        let mut has = vec![false; self.works.len()];
        for id in calls.call(last).output().and_then(|(told, _)| told.items()).into_iter().flatten() {
            has[self.ids.intern_raw(id) as usize] = true;
        }
        has
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::{Value, json};

    use super::super::testing::{Choice, Whole, agree, is_retried};
    use super::*;

    fn naive(ops: &[Whole], dirty_reads: bool) -> BTreeSet<&'static str> {
        let mut kinds = BTreeSet::new();
        let oks = |f: &'static str| ops.iter().filter(move |op| op.f == f && op.ok());
        let times =
            |op: &Whole, id: &Value| op.told.as_array().unwrap().iter().filter(|other| *other == id).count();
        let last = oks("read").max_by_key(|op| op.invoke);
        let mut open = 0;
        for id in [json!(1), json!(2)] {
            let submits: Vec<&Whole> = ops.iter().filter(|op| op.f == "submit" && op.asked == id).collect();
            let processed: Vec<&Whole> = oks("process").filter(|op| op.asked == id).collect();
            let read: Vec<&Whole> = oks("read").filter(|op| times(op, &id) > 0).collect();
            if processed.len() > 1 || read.iter().any(|op| times(op, &id) > 1) {
                kinds.insert("duplicate");
            }
            for done in processed.iter().chain(&read) {
                let before = |failed: bool| {
                    submits.iter().any(|op| op.invoke < done.complete && (op.kind == Type::Fail) == failed)
                };
                if !before(false) {
                    kinds.insert(if before(true) { "aborted" } else { "phantom" });
                }
            }
            let submitted = submits.iter().any(|op| op.kind != Type::Fail);
            if let Some(last) = last {
                let acknowledged = submits.iter().any(|op| op.ok() && op.before(last));
                let seen = submitted && read.iter().any(|op| op.before(last));
                let is_ever_acknowledged = submits.iter().any(|op| op.ok());
                let is_final = !is_retried(ops, last, &["read"]);
                if times(last, &id) > 0 || !is_ever_acknowledged && (dirty_reads || !seen) {
                    continue;
                }
                if is_final && acknowledged {
                    kinds.insert("lost");
                } else if is_final && !is_ever_acknowledged {
                    kinds.insert("dirty-read");
                } else if !is_final || seen {
                    open += 1;
                }
            } else if submits.iter().any(|op| op.ok()) && processed.is_empty() {
                open += 1;
            }
        }
        let nothing = oks("read").chain(oks("process")).next().is_none();
        if kinds.is_empty() && (nothing || open > 0) {
            kinds.insert("unknown");
        }
        kinds
    }

    #[test]
    fn agrees_with_the_plain_definition() {
        let id = |f: &'static str, id: i32| (f, json!(id), json!(id));
        let mut choices: Vec<Choice> =
            vec![id("submit", 1), id("submit", 1), id("submit", 2), id("process", 1), id("process", 2)];
        choices.extend(
            [json!([]), json!([1]), json!([2, 1]), json!([2, 2])].map(|told| ("read", json!(null), told)),
        );
        agree(&ExactlyOnce::new(), |ops| naive(ops, false), &choices, [2, 100_000, 8]);
        agree(&WithDirtyReads, |ops| naive(ops, true), &choices, [2, 100_000, 8]);
    }
}
