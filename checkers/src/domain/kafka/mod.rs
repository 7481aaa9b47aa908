//! Kafka-style logs: messages are appended to a key's log at increasing offsets, and polled in that order.
//!
//! **Operations** (`jepsen.tests.kafka`): `send`, `poll` and `txn`, each with a list of micro-operations. `["send",
//! key, message]` completes as `["send", key, [offset, message]]`, with a null offset if it is unknown. `["poll"]`
//! completes as `["poll", {key: [[offset, message], …], …}]`. Each message is sent to a key only once, and must not be
//! a list. `assign` and `subscribe` take the list of keys that the consumer reads from then on. Other functions
//! (`crash`) are ignored.
//!
//! In a poll result keys are strings: a key of another type appears as its JSON text. A log is not checked if several
//! keys have its name, or if no key has its name and some keys are neither integers nor strings. The verdict is then
//! unknown, unless there is another anomaly.
//!
//! **Reconstructing a log.** A poll proves the offsets of its messages regardless of its operation's outcome, because
//! uncommitted messages are never polled. A send proves its offset if it was acknowledged, or if an acknowledged poll
//! returned any message of the same operation. Offsets without a known message are not gaps, because transactions use
//! up some offsets.
//!
//! **Failures**, with Jepsen's names:
//! - `lost-write`: a message whose send took effect was never polled by an acknowledged operation, although a message
//!   at the same or a later offset was;
//! - `G1a`: an acknowledged poll returned a message whose send failed; `phantom-read`: it returned a message whose send
//!   had not begun (Jepsen aborts with an error here);
//! - `inconsistent-offsets`: two messages at one offset; `duplicate`: a message at two offsets;
//! - `precommitted-read`: an operation polled a message that it had sent itself;
//! - `nonmonotonic-poll`, `poll-skip`: of two consecutive messages that a process polled from a key in different
//!   operations, the second does not have a higher offset, or skips a known message; `int-nonmonotonic-poll`,
//!   `int-poll-skip`: the same within one operation;
//! - `nonmonotonic-send`, `int-nonmonotonic-send`: a process sent two messages, and the later one does not have a
//!   higher offset.
//!
//! The order checks for polls and sends restart after an indeterminate operation, because the process is then a new
//! client. The check for polls also restarts after a failed poll, whose result and effect on the consumer's position
//! are unknown.
//!
//! Three things are normal in such systems and are only counted: `int_send_skip` (another message is between two sends
//! of one operation); `subscribed_polls` (poll order anomalies of a process that has subscribed, since rebalancing may
//! move it to other keys and back); and `unseen` (acknowledged messages that were never polled, which Jepsen treats as
//! an error).
//!
//! **Other differences from Jepsen.** Histories lack the rebalance events that Jepsen's clients log, so a subscriber's
//! rebalance can never be ruled out, even within an operation. A message's offset is taken from the current operation
//! if it has one, not looked up by value, so that a duplicate is not also reported as a cycle. An assignment resets the
//! consumer's position but not the order of the process's sends. Cycles of several operations (G1c) are not searched
//! for. If a message was sent twice, the verdict is unknown unless there is another anomaly.
//!
//! **Cost.** One pass, which stores 64 bytes per message and its offset. Consecutive messages whose offsets are not
//! adjacent are examined again once all offsets are known. The time is linear, apart from sorting offsets that arrive
//! out of order.

pub(crate) mod log;
pub(crate) mod mops;
pub(crate) mod ops;
#[cfg(test)]
mod tests;

use super::calls::{Calls, NONE, Stop};
use super::findings::{Findings, judged_minimal};
use crate::entry::Order;
use crate::history::sentence::Mark::Detail;
use crate::{Budget, Checker, Count, Division, History, Properties, Sentence, Verdict, sentence};
use log::{LogView, Message};
use ops::{Kind, Ops, Place, Step};

const NAME: &str = "kafka";
const KINDS: [&str; 12] = [
    "lost-write",
    "G1a",
    "phantom-read",
    "inconsistent-offsets",
    "duplicate",
    "precommitted-read",
    "int-nonmonotonic-poll",
    "int-poll-skip",
    "nonmonotonic-poll",
    "poll-skip",
    "int-nonmonotonic-send",
    "nonmonotonic-send",
];

/// Checks logs whose messages have offsets: see the [module](super::kafka).
///
/// ```
/// use squall_checkers::domain::Kafka;
/// use squall_checkers::{Checker, history};
///
/// let text = r#"{"process":0,"type":"invoke","f":"send","value":[["send","x","a"]]}
/// {"process":0,"type":"ok","f":"send","value":[["send","x",[0,"a"]]],"time":1000000000}
/// {"process":0,"type":"invoke","f":"send","value":[["send","x","b"]],"time":1000000000}
/// {"process":0,"type":"ok","f":"send","value":[["send","x",[1,"b"]]],"time":2000000000}
/// {"process":1,"type":"invoke","f":"poll","value":[["poll"]],"time":2000000000}
/// {"process":1,"type":"ok","f":"poll","value":[["poll",{"x":[[1,"b"]]}]],"time":3000000000}"#;
/// let verdict = Kafka::new().check(&history::read(text.as_bytes(), "log.jsonl")?.history);
/// assert_eq!(verdict.anomalies[0].kind, "lost-write");
/// assert_eq!(
///     verdict.anomalies[0].sentence,
///     "key \"x\": send by process 0 at 1.000 s put \"a\" at offset 0 and no poll returned it, \
///      though poll by process 1 at \
///      3.000 s has \"b\" at offset 1"
/// );
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Kafka {}

impl Kafka {
    /// Creates the checker.
    pub fn new() -> Kafka {
        Kafka::default()
    }
}

impl Checker for Kafka {
    fn name(&self) -> &str {
        NAME
    }

    fn properties(&self) -> Properties {
        Properties::default().divided(Division::Logs)
    }

    /// Stats: `keys`, `messages`, `polled` (of them), `unseen`, `int_send_skip`, `subscribed_polls`, and how many show
    /// each kind of failure.
    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        judged_minimal(NAME, Order::Sessions, history, budget, judge)
    }
}

fn judge(calls: &Calls<'_>) -> Result<Verdict, Stop> {
    let mut ops = Ops::new(calls.budget);
    let mut held = calls.run(&mut ops)?;
    ops.settle(calls)?;
    held.resize(ops.logs_bytes())?;
    let mut judge = Judge {
        ops: &ops,
        found: Findings::new(NAME, &KINDS, calls),
        messages: 0,
        polled: 0,
        unseen: 0,
        undecided: None,
        int_send_skip: 0,
        subscribed: 0,
    };
    for key in 0..ops.logs.len() as u32 {
        calls.budget.ask()?;
        judge.log(key);
    }
    for (at, step) in ops.steps.iter().enumerate() {
        if at % 4096 == 0 {
            calls.budget.ask()?;
        }
        judge.step(step);
    }
    let twice = |key: u32, message: u32| ops.logs[key as usize].messages[message as usize].twice;
    let mut told = NONE;
    for &(key, message, by) in ops.own.iter().filter(|own| !twice(own.0, own.1)) {
        if std::mem::replace(&mut told, by) == by {
            continue;
        }
        judge.add("precommitted-read", key, |log, calls| {
            let (did, value) = (calls.did(by), log.value(message));
            (sentence!("{did} polled {value}, which it had sent itself and not committed yet"), vec![by])
        });
    }
    Ok(judge.verdict())
}

struct Judge<'a, 'b> {
    ops: &'b Ops<'a>,
    found: Findings<'b>,
    messages: usize,
    polled: usize,
    unseen: usize,
    undecided: Option<Sentence>,
    int_send_skip: usize,
    subscribed: usize,
}

impl<'b> Judge<'_, 'b> {
    /// Records an anomaly on a key. The witness is the operations that `tell` returns, plus the operations that prove
    /// that their sends took effect.
    fn add(
        &mut self,
        kind: &'static str,
        key: u32,
        tell: impl FnOnce(LogView<'_>, &Calls<'b>) -> (Sentence, Vec<u32>),
    ) {
        let ops = self.ops;
        self.found.add(kind, Some(&ops.keys.value(key)), |calls| {
            let (sentence, mut shown) = tell(ops.log(key), calls);
            shown.retain(|by| *by != NONE);
            let provers: Vec<u32> =
                shown.iter().filter_map(|by| ops.confirming_polls.get(by).copied()).collect();
            (sentence, [shown, provers].concat())
        });
    }

    fn log(&mut self, key: u32) {
        let log = &self.ops.logs[key as usize];
        if let Some(why) = self.ops.unclear(key) {
            self.undecided.get_or_insert(why.into());
            return;
        }
        for slot in log.slots.iter().filter(|slot| slot.other != NONE) {
            self.add("inconsistent-offsets", key, |log, calls| {
                let (a, b) = (log.value(slot.message), log.value(slot.other));
                let (first, second) = (calls.did(slot.by), calls.did(slot.other_by));
                let sentence =
                    sentence!("{first} has {a} at offset {}, and {second} has {b} there", slot.offset);
                (sentence, vec![slot.by, slot.other_by])
            });
        }
        // Find the message with the highest offset that an acknowledged poll returned.
        let placed = |message: &&Message| message.polled != NONE && message.first != NONE;
        let offset = |slot: u32| log.slots[slot as usize].offset;
        let end = log.messages.iter().filter(placed).max_by_key(|message| offset(message.first));
        for (id, message) in (0..).zip(&log.messages) {
            self.message(key, id, message);
            let lost = |end: &&Message| offset(message.last) <= offset(end.first);
            let unseen = message.committed != NONE && message.polled == NONE && message.last != NONE;
            if let Some(end) = end.filter(|end| unseen && lost(end)) {
                self.lost(key, id, message, end);
            }
        }
    }

    fn lost(&mut self, key: u32, id: u32, lost: &Message, end: &Message) {
        self.add("lost-write", key, |log, calls| {
            let offset = |slot: u32| log.slots[slot as usize].offset;
            let further = log.slots[end.first as usize].message;
            let sentence = sentence!(
                "{} put {} at offset {} and no poll returned it, though {} has {} at offset {}",
                calls.did(lost.committed),
                log.value(id),
                offset(lost.last),
                calls.did(end.polled),
                log.value(further),
                offset(end.first)
            );
            (sentence, vec![lost.committed, lost.last_by, end.polled, end.first_by])
        });
    }

    /// Checks for the anomalies that involve only one message.
    fn message(&mut self, key: u32, id: u32, message: &Message) {
        self.messages += usize::from(message.sent != NONE);
        self.polled += usize::from(message.polled != NONE);
        self.unseen += usize::from(message.committed != NONE && message.polled == NONE);
        if message.twice {
            let (key, value) = (self.ops.keys.value(key), self.ops.log(key).value(id));
            let why = || {
                sentence!("{value} was sent to key {key} several times: a poll cannot be matched to its send")
            };
            self.undecided.get_or_insert_with(why);
        } else if message.is_duplicate() {
            self.add("duplicate", key, |log, calls| {
                let at = |by: u32, slot: u32| {
                    sentence!("{} has it at offset {}", calls.did(by), log.slots[slot as usize].offset)
                };
                let (first, last) = (at(message.first_by, message.first), at(message.last_by, message.last));
                let sentence = sentence!("{} appears twice{Detail}{first}, {last}", log.value(id));
                (sentence, vec![message.first_by, message.last_by])
            });
        }
        // Fast path: the send nearly always began before the poll.
        if message.polled != NONE && message.sent > message.polled {
            self.unsent(key, id, message);
        }
    }

    /// Checks a polled message that has no non-failed send invoked before the poll began.
    fn unsent(&mut self, key: u32, id: u32, message: &Message) {
        let calls = self.found.calls();
        let end = match calls.history.has_real_time() {
            true => calls.call(message.polled).acknowledged(),
            false => NONE,
        };
        if message.sent < end {
            return;
        }
        let (read, failed) = (message.polled, message.failed);
        if failed < end {
            self.add("G1a", key, |log, calls| {
                let (did, by, value) = (calls.did(read), calls.by(failed), log.value(id));
                let advice = "if that may have taken effect, record it as info";
                (sentence!("{did} has {value}, whose send by {by} failed; {advice}"), vec![read, failed])
            });
        } else {
            self.add("phantom-read", key, |log, calls| {
                (sentence!("{} has {}, which no client had sent", calls.did(read), log.value(id)), vec![read])
            });
        }
    }

    /// The slot of a message and the operation that proves it. Looks it up by value if the operation gave no offset.
    fn slot(&self, key: u32, place: Place) -> Option<(u32, u32)> {
        if place.slot != NONE {
            return Some((place.slot, NONE));
        }
        let message = &self.ops.logs[key as usize].messages[place.message as usize];
        let known = message.first != NONE && !message.is_duplicate() && !message.twice;
        known.then_some((message.first, message.first_by))
    }

    fn step(&mut self, step: &Step) {
        let log = &self.ops.logs[step.key as usize];
        let (Some((from, from_shown)), Some((to, to_shown))) =
            (self.slot(step.key, step.from), self.slot(step.key, step.to))
        else {
            return;
        };
        let (a, b) = (log.slots[from as usize].offset, log.slots[to as usize].offset);
        let skipped = log.between(from, b);
        let kind = match (step.kind, a < b) {
            (Kind::IntPoll, false) => "int-nonmonotonic-poll",
            (Kind::Poll, false) => "nonmonotonic-poll",
            (Kind::IntSend, false) => "int-nonmonotonic-send",
            (Kind::Send, false) => "nonmonotonic-send",
            (Kind::IntPoll, true) if skipped.is_some() => "int-poll-skip",
            (Kind::Poll, true) if skipped.is_some() => "poll-skip",
            (Kind::IntSend, true) => {
                self.int_send_skip += usize::from(skipped.is_some());
                return;
            }
            _ => return,
        };
        if step.subscribed {
            self.subscribed += 1;
            return;
        }
        let skipped = skipped.filter(|_| a < b);
        self.add(kind, step.key, |log, calls| {
            let sends = matches!(step.kind, Kind::IntSend | Kind::Send);
            let verb = if sends { "sent" } else { "polled" };
            let (first, second) = (calls.did(step.from_by), calls.did(step.to_by));
            let (x, y) = (log.value(step.from.message), log.value(step.to.message));
            let mut sentence = match step.from_by == step.to_by {
                true => sentence!("{first} {verb} {x} at offset {a}, then {y} at offset {b}"),
                false => sentence!("{first} {verb} {x} at offset {a} last, then {second} {y} at offset {b}"),
            };
            let mut shown = vec![step.from_by, step.to_by, from_shown, to_shown];
            if let Some(slot) = skipped {
                let (value, did) = (log.value(slot.message), calls.did(slot.by));
                sentence.push(sentence!(", past {value} at offset {}, which {did} has", slot.offset));
                shown.push(slot.by);
            }
            (sentence, shown)
        });
    }

    fn verdict(self) -> Verdict {
        let keys = self.ops.logs.len();
        let lost = self.found.count("lost-write");
        let summary =
            sentence!("{} messages in {keys} logs, {} polled, {lost} lost", self.messages, self.polled);
        let nothing = || (self.polled == 0).then(|| sentence!("no acknowledged poll has a message"));
        let undecided = self.undecided.or_else(nothing);
        let verdict = self.found.verdict(summary, undecided);
        let verdict =
            verdict.count(Count::Keys, keys).stat("messages", self.messages).stat("polled", self.polled);
        verdict
            .stat("unseen", self.unseen)
            .stat("int_send_skip", self.int_send_skip)
            .stat("subscribed_polls", self.subscribed)
    }
}
