//! Grow-only sets: every added element must be readable.
//!
//! **Operations** (`jepsen.checker/set-full`): `add v`, each element once, and `read`, which returns the list of all
//! elements.
//!
//! An element is *known* from its acknowledgement, or from the end of the first read that contains it. **Failures:**
//! - `lost-write`: the last read to begin started after the element was known and lacks it, as does every read that
//!   began after the last one that contains it;
//! - `stale-read`: a read that began after an element was known lacks it, but a later read contains it. This is a
//!   failure only for a linearizable set; otherwise it is counted and the delay is measured;
//! - `phantom-read`: a read contains an element whose add had not begun when the read ended;
//! - `aborted-read`: a read contains an element whose add failed;
//! - `duplicate`: a read contains an element more than once.
//!
//! Jepsen's `set-full` checks the first two and the last; the others are similar. An element is *never read* if no read
//! contains it and no read could have shown it to be missing.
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
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde_json::Value;

use super::calls::{Calls, NONE, Stop, judged};
use super::findings::{Findings, percentiles};
use crate::entry::Order;
use crate::history::sentence::Mark::Detail;
use crate::prefilled::prefilled;
use crate::{Budget, Checker, Division, History, Properties, Verdict};
use elements::{Element, ElementOutcome, Set, Sets};

/// The kinds of anomaly that the set checker reports, worst first.
pub(super) const KINDS: [&str; 7] = [
    "lost-write",
    "stale-read",
    "phantom-read",
    "aborted-read",
    "duplicate",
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
        SetFull { linearizable: true, ..self }
    }

    fn label(self) -> &'static str {
        if self.linearizable { "set" } else { "set-full" }
    }

    fn judge(self, calls: &Calls<'_>) -> Result<Verdict, Stop> {
        let mut sets = Sets::new(self.independent);
        let mut held = vec![calls.run(&mut sets)?];
        let mut tally = Tally {
            linearizable: self.linearizable,
            counts: BTreeMap::new(),
            visible_ns: Vec::new(),
            lost_ns: Vec::new(),
            found: Findings::new(self.label(), &KINDS, calls),
        };
        let mut undecided = None;
        for set in &mut sets.list {
            held.push(set.read_all(calls, self.independent)?);
            let stable = tally.judge(calls, set);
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
                let of = set.key.as_ref().map_or_else(String::new, |key| format!(" of key {key}"));
                let why = format!("no ok read{of} began after the last acknowledged add; add a final read");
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
    /// outcome, but read), `unexpected`, `duplicated`, `aborted_reads`; and `visible_ms` and `lost_ms`, each
    /// `{p50, p95, p99, max}` in milliseconds since the element was known.
    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        prefilled(self.label(), ("add", self.independent), history, budget, |history| {
            judged(self.label(), Order::RealTime, history, budget, |calls| self.judge(calls))
        })
    }
}

/// The accumulated results for all sets.
struct Tally<'a> {
    linearizable: bool,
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
    /// Judges one set, and returns the number of its stable elements.
    fn judge(&mut self, calls: &Calls<'_>, set: &mut Set) -> usize {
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
                ElementOutcome::Stable { after_ns, without } => {
                    self.visible_ns.push(after_ns);
                    counts.stable += 1;
                    if let Some(read) = without {
                        counts.stale += usize::from(after_ns > 0);
                        out_of_order = false;
                        if self.linearizable {
                            let read = set.reads[read].at;
                            self.found.add("stale-read", key, |calls| stale(calls, element, &value(), read));
                        }
                    }
                }
                ElementOutcome::Failed => {}
                ElementOutcome::NeverRead => counts.never_read += 1,
                ElementOutcome::Lost { without, since_ns } => {
                    self.lost_ns.push(since_ns);
                    out_of_order = false;
                    let read = set.reads[without].at;
                    let seen = set.reads.get(element.last_present as usize).map(|read| read.at);
                    let last = without == 0;
                    self.found
                        .add("lost-write", key, |calls| lost(calls, element, &value(), read, seen, last));
                }
                ElementOutcome::Phantom => self.found.add("phantom-read", key, |calls| {
                    let reader = element.reader(calls);
                    let did = calls.did(reader);
                    (format!("{did} has {}, which had not been added", value()), vec![reader])
                }),
                ElementOutcome::Aborted => self.found.add("aborted-read", key, |calls| {
                    let reader = element.reader(calls);
                    let (did, by) = (calls.did(reader), calls.by(element.failed));
                    let advice = "if that may have taken effect, record it as info";
                    let sentence = format!("{did} has {}, whose add by {by} failed; {advice}", value());
                    (sentence, vec![reader, element.failed])
                }),
            }
        }
        for (&id, &(read, times)) in &set.duplicated {
            out_of_order = false;
            let value = set.ids.value(id);
            self.found.add("duplicate", set.key.as_ref(), |calls| {
                (format!("{value} is there {times} times{Detail}seen in {}", calls.did(read)), vec![read])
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

    fn verdict(mut self, undecided: Option<String>) -> Verdict {
        for (what, kind) in [
            ("lost", "lost-write"),
            ("unexpected", "phantom-read"),
            ("aborted_reads", "aborted-read"),
            ("duplicated", "duplicate"),
        ] {
            self.counts.insert(what, self.found.count(kind));
        }
        let count = |what: &str| self.counts.get(what).copied().unwrap_or(0);
        let summary = format!(
            "{} elements: {} stable, {} lost, {} never read",
            count("attempts"),
            count("stable"),
            count("lost"),
            count("never_read")
        );
        let mut verdict = self.found.verdict(summary, undecided);
        verdict.stats.retain(|name, _| ["anomalies", Verdict::ALSO_AT].contains(&name.as_str()));
        for what in COUNTS {
            verdict = verdict.stat(what, self.counts.get(what).copied().unwrap_or(0));
        }
        verdict
            .stat("visible_ms", percentiles(&mut self.visible_ns))
            .stat("lost_ms", percentiles(&mut self.lost_ns))
    }
}

/// Describes how an element became known before `read` began, as in `process 0 added it and got ok at 1.000 s`. Also
/// returns the witness, including `read`.
fn known(calls: &Calls<'_>, element: &Element, read: u32) -> (String, Vec<u32>) {
    if element.acknowledged < read {
        let add = element.add(calls);
        return (format!("{} added it and got ok at {}", calls.by(add), calls.end(add)), vec![add, read]);
    }
    let reader = element.reader(calls);
    let known = format!("{} read it at {}", calls.by(reader), calls.end(reader));
    (known, vec![element.tried, reader, read])
}

/// The sentence `7 is lost: …` and its witness. `read` is the first read from which the element stays missing, and
/// `seen` is the last read that contains it, if any.
fn lost(
    calls: &Calls<'_>,
    element: &Element,
    value: &Value,
    read: u32,
    seen: Option<u32>,
    last: bool,
) -> (String, Vec<u32>) {
    let (known, witness) = known(calls, element, read);
    let seen = seen.filter(|_| element.acknowledged < read);
    let seen =
        seen.map_or_else(String::new, |at| format!(", {} last read it at {}", calls.by(at), calls.end(at)));
    let later = if last { "" } else { ", as did all later reads" };
    let (by, end) = (calls.by(read), calls.end(read));
    (
        format!("{value} is lost{Detail}{known}{seen}, and {by} read the set without it at {end}{later}"),
        witness,
    )
}

fn stale(calls: &Calls<'_>, element: &Element, value: &Value, read: u32) -> (String, Vec<u32>) {
    let (known, witness) = known(calls, element, read);
    let (by, end) = (calls.by(read), calls.end(read));
    (
        format!(
            "{value} was missing from a later read{Detail}{known}, and {by} read the set without it at {end}"
        ),
        witness,
    )
}
