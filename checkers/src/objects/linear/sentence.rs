//! The sentence that says what is wrong with a key.

use super::explain::Explainer;
use super::fate::WriteOutcome;
use super::misread::{self, BadRead};
use super::problem::{Entry, Problem};
use super::shape::Shape;
use super::split::{Keys, Part};
use crate::history::{CAS_MISMATCH, COMPARED_TWICE, Raw, Refusal};
use crate::model::{RegisterOp, Symbol};
use crate::operations::operation;
use crate::{Sentence, Type, sentence};

impl Explainer<'_> {
    /// Describes an impossible read, such as
    /// `process 7 read the old value 12 at 14.203 s, after process 2 had written 15 and got ok at 13.880 s`.
    pub(super) fn misread(&self, part: &Part<'_>, misread: &BadRead, fate: WriteOutcome) -> Sentence {
        let entries = &part.problem.entries;
        let reader = &entries[misread.reader()];
        let found = self.found(&part.problem, reader);
        let at = self.history.moment(reader.complete as usize);
        match *misread {
            BadRead::Phantom { .. } => match self.failed_setter(part, reader) {
                None => {
                    sentence!(
                        "{found} at {at}, a value that was never written{}",
                        self.at_first(part, reader)
                    )
                }
                Some(failed) => sentence!("{found} at {at}, {}", self.refused(failed)),
            },
            BadRead::Future { write, .. } => {
                let begun = entries[write].invoke as usize;
                let [at, later] = self.history.moments(reader.complete as usize, begun);
                let who = self.who(&entries[write]);
                sentence!(
                    "{found} at {at}, but {who} began to write it only at {later}{}",
                    self.at_first(part, reader)
                )
            }
            BadRead::Stale { later, .. } => {
                let other = &entries[later];
                let [at, then] = self.history.moments(reader.complete as usize, other.complete as usize);
                let old = self.old(&part.problem, reader);
                let new = misread::set_or_seen(&part.problem, other);
                let by = self.who(other);
                let new = new.map_or_else(String::new, |new| self.text(new));
                let deletes = self.history.get(other.invoke as usize).f() == "delete";
                match misread::sets(&part.problem, other) {
                    false => sentence!("{old} at {at}, after {by} had read {new} at {then}"),
                    true if deletes => {
                        sentence!("{old} at {at}, after {by} had deleted it and got ok at {then}")
                    }
                    true => {
                        let WriteOutcome::Lost { last_read, is_cut_off } = fate else {
                            let doubt = match fate {
                                WriteOutcome::Undecided => {
                                    sentence!("; too few reads follow to tell whether {new} is lost")
                                }
                                _ => Sentence::default(),
                            };
                            return sentence!(
                                "{old} at {at}, after {by} had written {new} and got ok at {then}{doubt}"
                            );
                        };
                        let reads = last_read.map_or(sentence!("no later read"), |last| {
                            sentence!("no read after {}", self.history.moment(last as usize))
                        });
                        let is = if is_cut_off { "seems" } else { "is" };
                        let until = if is_cut_off { " before the run was stopped" } else { "" };
                        sentence!(
                            "{new} {is} lost: {by} wrote it and got ok at {then}, and {reads} returned it{until}; \
                             {found} at {at}"
                        )
                    }
                }
            }
        }
    }

    /// Describes a common pattern of contradiction, such as `two cas from 42 both succeeded: …`.
    pub(super) fn shape(&self, problem: &Problem<'_>, shape: Shape) -> Sentence {
        let entries = &problem.entries;
        match shape {
            Shape::TwoCas(both) => {
                let [one, other] = both.map(|cas| {
                    let entry = &entries[cas];
                    let new = problem.register(entry).and_then(RegisterOp::sets);
                    let new = new.map_or_else(String::new, |new| self.text(new));
                    sentence!("one to {new} by {} at {}", self.who(entry), self.completion(entry))
                });
                let old = self.value(problem, &entries[both[0]]);
                sentence!("two cas from {old} both succeeded: {one}, and {other}; nothing wrote {old} again")
            }
            Shape::Apart { found, known } => {
                let [one, other] = found.map(|found| {
                    let entry = &entries[found];
                    sentence!("{} at {}", self.found(problem, entry), self.completion(entry))
                });
                let known = self.completion(&entries[known]);
                sentence!(
                    "{one} and {other}, but both values had been written by {known}: one had replaced the other"
                )
            }
            Shape::Back { before, between, again } => {
                let ops = [before, between, again].map(|at| &entries[at]);
                let [before_at, between_at, again_at] = ops.map(|entry| self.completion(entry));
                let old = self.value(problem, &entries[again]);
                let [before, between, again] = ops.map(|entry| self.did(problem, entry));
                sentence!(
                    "{old} came back: {before} at {before_at}, then {between} at {between_at}, then {again} at \
                     {again_at}; nothing wrote {old} again"
                )
            }
        }
    }

    /// The time at which an operation completed.
    fn completion(&self, entry: &Entry) -> Sentence {
        self.history.moment(entry.complete as usize)
    }

    /// Describes what an operation observed, or else wrote.
    fn did(&self, problem: &Problem<'_>, entry: &Entry) -> Sentence {
        match problem.register(entry).and_then(RegisterOp::observes) {
            Some(_) => self.found(problem, entry),
            None => sentence!("{} wrote {}", self.who(entry), self.value(problem, entry)),
        }
    }

    /// Describes a stale operation: `process 7 read the old value 12`, or
    /// `process 7 replaced the old value 12 with 15`.
    fn old(&self, problem: &Problem<'_>, entry: &Entry) -> Sentence {
        let who = self.who(entry);
        let value = self.value(problem, entry);
        match problem.register(entry) {
            Some(RegisterOp::Cas(_, new)) => {
                sentence!("{who} replaced the old value {value} with {}", self.text(new))
            }
            _ => sentence!("{who} read the old value {value}"),
        }
    }

    /// Describes what an operation observed: `process 7 read 12`, or `process 7 replaced 12 with 15`.
    fn found(&self, problem: &Problem<'_>, entry: &Entry) -> Sentence {
        let who = self.who(entry);
        let value = self.value(problem, entry);
        match problem.register(entry) {
            Some(RegisterOp::Cas(_, new)) => sentence!("{who} replaced {value} with {}", self.text(new)),
            _ => sentence!("{who} read {value}"),
        }
    }

    /// The value that an operation found, or else wrote.
    fn value(&self, problem: &Problem<'_>, entry: &Entry) -> String {
        let op = problem.register(entry);
        let value = op.and_then(|op| op.observes().or_else(|| op.sets()));
        value.map_or_else(String::new, |value| self.text(value))
    }

    fn text(&self, value: Symbol) -> String {
        self.values.value(value).to_string()
    }

    fn who(&self, entry: &Entry) -> Sentence {
        self.history.get(entry.invoke as usize).actor()
    }

    /// A hint to pass `--initial`, if the value may have been the initial one because no write had completed when
    /// `reader` began.
    fn at_first(&self, part: &Part<'_>, reader: &Entry) -> String {
        let mut before = part.problem.entries.iter().filter(|entry| entry.complete < reader.invoke);
        if self.history.initial().is_some() || before.any(|entry| misread::sets(&part.problem, entry)) {
            return String::new();
        }
        format!(" (if it was there at first: --initial {})", self.value(&part.problem, reader))
    }

    /// The completion of an operation that would have set what `reader` observed, had it not failed.
    fn failed_setter(&self, part: &Part<'_>, reader: &Entry) -> Option<usize> {
        let observed = part.problem.register(reader)?.observes()?;
        let observed = self.values.value(observed);
        self.history.iter().filter(|event| event.is_client() && event.kind() == Type::Fail).find_map(|fail| {
            let invocation = self.history.get(self.pairs.of(fail.index())?);
            if invocation.index() > reader.complete as usize {
                return None;
            }
            let (key, call) = operation(self.keys == Keys::Independent, invocation, None);
            let key = key.map(Raw::to_value).or_else(|| self.model.object(&call));
            let set = self.model.set_value(&call)?;
            (key == part.key && set == observed).then_some(fail.index())
        })
    }

    /// The explanation for a value whose write failed. A cas that failed on its comparison is not blamed on the client.
    fn refused(&self, failed: usize) -> Sentence {
        let event = self.history.get(failed);
        let at = self.history.moment(failed);
        let by = event.actor();
        match event.refusal() {
            Some(Refusal::Mismatch) => {
                sentence!(
                    "though the cas to that value by {by} was refused with {CAS_MISMATCH} at {at}; \
                     {COMPARED_TWICE}"
                )
            }
            _ => sentence!(
                "but {by} failed to write it at {at}; if that may have taken effect, record it as info"
            ),
        }
    }
}
