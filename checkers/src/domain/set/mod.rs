//! Grow-only sets: every added element must be readable.
//!
//! **Operations** (`jepsen.checker/set-full`): `add v`, each element once, and `read`, which returns the list of all
//! elements.
//!
//! An element is *known* from its acknowledgement, or from the end of the first read that contains it. **Failures:**
//! - `lost-write`: the last read to begin started after the element was acknowledged and lacks it. If a run records
//!   rounds of final reads, any read of the last round counts;
//! - `dirty-read`: the same for an element that was read, but never acknowledged. [`SetFull::dirty_reads`] allows it;
//! - `stale-read`: a read that began after an element was known lacks it, but a later read contains it. This is a
//!   failure only for a linearizable set; otherwise it is counted and the delay is measured;
//! - `phantom-read`: a read contains an element whose add had not begun when the read ended;
//! - `aborted-read`: a read contains an element whose add failed;
//! - `duplicate`: a read contains an element more than once.
//!
//! Jepsen's `set-full` checks the first three, calling both of the first two lost, and the last; the others are
//! similar. An element is *never read* if no read contains it and no read could have shown it to be missing.
//!
//! Unless the set must be linearizable, only a final read shows that an element is gone. If the reads after the last
//! recovery all failed, or a later attempt to read did, the last result may be stale and the verdict is unknown.
//!
//! **[`SetFull::linearizable`] decides linearizability**, whereas Jepsen's option only makes stale reads a failure. If
//! none of the failures above occurs, two more are possible:
//! - `incomparable-reads`: of two reads, each has an element that the other lacks;
//! - `reordered-adds`: an add was acknowledged before another began, and a read contains only the second.
//!
//! *Why this list is complete.* Let the level of a read be the number of reads with strictly fewer elements. Put each
//! add just below the first read that contains its element. If there is no such read, an acknowledged add goes above
//! all reads, and any other add is dropped. The reads form a chain under inclusion, so sorting by level gives a legal
//! order. That order respects real time unless some operation ended before an operation of a lower level began; any
//! longer cycle would contain such a pair. The possible pairs are (read, read) and (add, read), which are stale or
//! lost; (read, add), a phantom; and (add, add), reordered adds.
//!
//! **Cost.** One pass over the elements of all reads, with one slot per element.

pub(crate) mod elements;
pub(crate) mod order;
mod sentences;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use super::calls::{Calls, NONE, Stop, judged};
use super::findings::{Findings, percentiles};
use crate::entry::Order;
use crate::final_phase::{FinalPhase, may_be_stale};
use crate::history::sentence::Mark::Detail;
use crate::prefilled::prefilled;
use crate::{Budget, Checker, Division, History, Properties, Sentence, Verdict, sentence};
use elements::{ElementOutcome, Set, Sets};
use sentences::{Later, dirty, lost, stale};

/// The kinds of anomaly that the set checker reports, worst first.
pub(super) const KINDS: [&str; 8] = [
    "lost-write",
    "stale-read",
    "phantom-read",
    "aborted-read",
    "duplicate",
    "dirty-read",
    "incomparable-reads",
    "reordered-adds",
];

/// Checks a set that only grows: see the [module](super::set).
///
/// ```
/// use squall_checkers::{Checker, SetFull, history};
///
/// let text = r#"{"process":0,"type":"invoke","f":"add","value":7}
/// {"process":0,"type":"ok","f":"add","value":7,"time":1000000000}
/// {"process":1,"type":"invoke","f":"read","time":2000000000}
/// {"process":1,"type":"ok","f":"read","value":[],"time":3000000000}"#;
/// let verdict = SetFull::new().check(&history::read(text.as_bytes(), "set.jsonl")?.history);
/// assert_eq!(verdict.anomalies[0].kind, "lost-write");
/// assert_eq!(
///     verdict.anomalies[0].sentence,
///     "7 is lost: process 0 added it and got ok at 1.000 s, and process 1 read the set without it at 3.000 s"
/// );
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct SetFull {
    independent: bool,
    linearizable: bool,
    dirty_reads: bool,
}

impl SetFull {
    /// Checks a single set in which an element may appear some time after its acknowledgement: Jepsen's `set-full`.
    pub fn new() -> SetFull {
        SetFull::default()
    }

    /// Checks one set per key: every value is `[key, value]`.
    pub fn independent(self) -> SetFull {
        SetFull { independent: true, ..self }
    }

    /// Requires the set to be linearizable, so that stale reads are failures.
    pub fn linearizable(self) -> SetFull {
        SetFull { linearizable: true, dirty_reads: false, ..self }
    }

    /// Allows a read to return an element whose add is never acknowledged, and which then vanishes. Such a set is not
    /// linearizable, so reads may also be stale.
    pub(crate) fn dirty_reads(self) -> SetFull {
        SetFull { linearizable: false, dirty_reads: true, ..self }
    }

    fn label(self) -> &'static str {
        match self {
            SetFull { linearizable: true, .. } => "set",
            SetFull { dirty_reads: true, .. } => "set-dirty-reads",
            _ => "set-full",
        }
    }

    fn judge(self, calls: &Calls<'_>) -> Result<Verdict, Stop> {
        let mut sets = Sets::new(self.independent);
        let mut held = vec![calls.run(&mut sets)?];
        let mut tally = Tally {
            checker: self,
            phase: FinalPhase::of(calls.history),
            doubt: None,
            counts: BTreeMap::new(),
            visible_ns: Vec::new(),
            lost_ns: Vec::new(),
            found: Findings::new(self.label(), &KINDS, calls),
        };
        let mut undecided = None;
        let unanswered = Vec::from_iter(sets.list.iter().map(|set| sets.unanswered(set)));
        for (set, unanswered) in sets.list.iter_mut().zip(unanswered) {
            held.push(set.read_all(calls, self.independent)?);
            let stable = tally.judge(calls, set, unanswered);
            if self.linearizable && set.may_be_out_of_order {
                order::judge(calls, set, self.independent, &mut tally.found)?;
            }
            // A linearizable set needs no final read: the verdict on the history so far does not depend on later reads.
            let is_read = match self.linearizable {
                true => !set.reads.is_empty(),
                // A squall run always ends with final reads. Other tools may stop at any time, so any stable element is
                // enough there.
                false => set.read_after_last_add() || (stable > 0 && !calls.history.is_of_run()),
            };
            if !is_read {
                let of = set.key.as_ref().map_or_else(Sentence::default, |key| sentence!(" of key {key}"));
                let why = sentence!("no ok read{of} began after the last acknowledged add; add a final read");
                undecided.get_or_insert(why);
            }
        }
        if sets.list.is_empty() {
            undecided = Some("no ok read began after the last acknowledged add; add a final read".into());
        }
        let count = |what| tally.counts.get(what).copied().unwrap_or(0);
        if !self.linearizable && count("stable") == 0 && count("never_read") > 0 {
            undecided.get_or_insert_with(|| "no add was acknowledged, and no element was read".into());
        }
        let shortfall = tally.phase.shortfall().filter(|_| !self.linearizable);
        let undecided = tally.doubt.take().or(undecided).or(shortfall);
        Ok(tally.verdict(undecided))
    }
}

impl Checker for SetFull {
    fn name(&self) -> &str {
        self.label()
    }

    fn properties(&self) -> Properties {
        let divides = self.linearizable && !self.independent;
        Properties::default().divided(if divides { Division::SetElements } else { Division::Whole })
    }

    /// True only for a linearizable set. Otherwise a later read may still return an element that seems lost.
    fn judges_prefixes(&self) -> bool {
        self.linearizable
    }

    /// Stats: counts `attempts`, `acknowledged`, `stable`, `lost`, `stale`, `never_read`, `recovered` (of unknown
    /// outcome, but read), `unexpected`, `duplicated`, `aborted_reads`, and `dirty_reads` if there are any; and
    /// `visible_ms` and `lost_ms`, each `{p50, p95, p99, max}` in milliseconds since the element was known.
    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        prefilled(self.label(), ("add", self.independent), history, budget, |history| {
            judged(self.label(), Order::RealTime, history, budget, |calls| self.judge(calls))
        })
    }
}

/// The accumulated results for all sets.
struct Tally<'a> {
    checker: SetFull,
    phase: FinalPhase<'a>,
    /// The reason for an unknown verdict, if an element is missing from reads that may be stale.
    doubt: Option<Sentence>,
    counts: BTreeMap<&'static str, usize>,
    visible_ns: Vec<u64>,
    lost_ns: Vec<u64>,
    found: Findings<'a>,
}

const COUNTS: [&str; 10] = [
    "attempts",
    "acknowledged",
    "stable",
    "lost",
    "stale",
    "never_read",
    "recovered",
    "unexpected",
    "duplicated",
    "aborted_reads",
];

#[derive(Default)]
struct Counts {
    attempts: usize,
    acknowledged: usize,
    stable: usize,
    never_read: usize,
    recovered: usize,
    stale: usize,
}

impl Tally<'_> {
    /// Judges one set, given its last read that did not succeed. Returns the number of its stable elements.
    fn judge(&mut self, calls: &Calls<'_>, set: &mut Set, unanswered: Option<u32>) -> usize {
        let linearizable = self.checker.linearizable;
        let is_final = |at: u32| self.phase.is_final(at, calls.call(at).acknowledged(), unanswered);
        let is_final = linearizable || set.reads.first().is_some_and(|read| is_final(read.at));
        let mut counts = Counts::default();
        let mut out_of_order = true;
        for (id, element) in set.elements.iter().enumerate() {
            let fate = element.fate(calls, set);
            counts.attempts += usize::from(element.attempted());
            counts.acknowledged += usize::from(element.acknowledged != NONE);
            counts.recovered += usize::from(element.unsure() && element.read());
            let key = set.key.as_ref();
            let value = || set.ids.value(id as u32);
            match fate {
                ElementOutcome::Stable { without: Some(read), .. }
                    if !linearizable && self.phase.is_in_last_round(set.reads[read].at) =>
                {
                    self.missing(calls, set, id, (read, Later::HasIt), is_final);
                }
                ElementOutcome::Stable { after_ns, without } => {
                    self.visible_ns.push(after_ns);
                    counts.stable += 1;
                    if let Some(read) = without {
                        counts.stale += usize::from(after_ns > 0);
                        out_of_order = false;
                        if linearizable {
                            let read = set.reads[read].at;
                            self.found.add("stale-read", key, |calls| stale(calls, element, &value(), read));
                        }
                    }
                }
                ElementOutcome::Failed => {}
                ElementOutcome::NeverRead => counts.never_read += 1,
                ElementOutcome::Lost { without, since_ns } => {
                    out_of_order = false;
                    let later = if without == 0 { Later::NoRead } else { Later::LacksIt };
                    if self.missing(calls, set, id, (without, later), is_final) {
                        self.lost_ns.push(since_ns);
                    }
                }
                ElementOutcome::Phantom => self.found.add("phantom-read", key, |calls| {
                    let reader = element.reader(calls);
                    let did = calls.did(reader);
                    (sentence!("{did} has {}, which had not been added", value()), vec![reader])
                }),
                ElementOutcome::Aborted => self.found.add("aborted-read", key, |calls| {
                    let reader = element.reader(calls);
                    let (did, by) = (calls.did(reader), calls.by(element.failed));
                    let advice = "if that may have taken effect, record it as info";
                    let sentence = sentence!("{did} has {}, whose add by {by} failed; {advice}", value());
                    (sentence, vec![reader, element.failed])
                }),
            }
        }
        for (&id, &(read, times)) in &set.duplicated {
            out_of_order = false;
            let value = set.ids.value(id);
            self.found.add("duplicate", set.key.as_ref(), |calls| {
                (sentence!("{value} is there {times} times{Detail}seen in {}", calls.did(read)), vec![read])
            });
        }
        set.may_be_out_of_order = out_of_order;
        for (what, count) in [
            ("attempts", counts.attempts),
            ("acknowledged", counts.acknowledged),
            ("stable", counts.stable),
            ("never_read", counts.never_read),
            ("recovered", counts.recovered),
            ("stale", counts.stale),
        ] {
            *self.counts.entry(what).or_default() += count;
        }
        counts.stable
    }

    /// Judges an element that is missing at the end, beginning with this read. Returns whether it is lost.
    fn missing(
        &mut self,
        calls: &Calls<'_>,
        set: &Set,
        id: usize,
        (read, later): (usize, Later),
        is_final: bool,
    ) -> bool {
        let (element, read, key) = (&set.elements[id], set.reads[read].at, set.key.as_ref());
        let value = || set.ids.value(id as u32);
        let is_lost = element.acknowledged < read && is_final;
        if is_lost {
            let seen = set.reads.get(element.last_present as usize).map(|read| read.at);
            self.found.add("lost-write", key, |calls| lost(calls, element, &value(), read, seen, later));
        } else if element.acknowledged == NONE && (is_final || self.checker.dirty_reads) {
            *self.counts.entry("dirty_reads").or_default() += 1;
            if !self.checker.dirty_reads {
                self.found.add("dirty-read", key, |calls| dirty(calls, element, &value(), read, later));
            }
        } else if self.checker.linearizable {
            self.found.add("stale-read", key, |calls| stale(calls, element, &value(), read));
        } else if self.doubt.is_none() {
            let of = key.map_or_else(Sentence::default, |key| sentence!(" of key {key}"));
            let last = if later == Later::HasIt { read } else { set.reads[0].at };
            self.doubt =
                Some(may_be_stale(&sentence!("{}{of} is missing from the {}", value(), calls.did(last))));
        }
        is_lost
    }

    fn verdict(mut self, undecided: Option<Sentence>) -> Verdict {
        for (what, kind) in [
            ("lost", "lost-write"),
            ("unexpected", "phantom-read"),
            ("aborted_reads", "aborted-read"),
            ("duplicated", "duplicate"),
        ] {
            self.counts.insert(what, self.found.count(kind));
        }
        let count = |what: &str| self.counts.get(what).copied().unwrap_or(0);
        let dirty = match count("dirty_reads") {
            0 => Sentence::default(),
            dirty => sentence!(", {dirty} read but never acknowledged and gone"),
        };
        let summary = sentence!(
            "{} elements: {} stable, {} lost, {} never read{dirty}",
            count("attempts"),
            count("stable"),
            count("lost"),
            count("never_read")
        );
        let mut verdict = self.found.verdict(summary, undecided);
        verdict.stats.clear();
        for what in COUNTS {
            verdict = verdict.stat(what, self.counts.get(what).copied().unwrap_or(0));
        }
        if let Some(&dirty) = self.counts.get("dirty_reads") {
            verdict = verdict.stat("dirty_reads", dirty);
        }
        verdict
            .stat("visible_ms", percentiles(&mut self.visible_ns))
            .stat("lost_ms", percentiles(&mut self.lost_ns))
    }
}
