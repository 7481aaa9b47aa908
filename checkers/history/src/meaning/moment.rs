//! Formats the times of events for the text of a verdict.

use crate::sentence::Meaning;
use crate::{History, OpRef, Sentence, Type, sentence};

/// How many events on each side of an event are examined to make its printed time unambiguous.
const NEAR: usize = 4096;

/// The numbers of decimal places with which times are printed: milliseconds, microseconds, nanoseconds.
const DIGITS: [u32; 3] = [3, 6, 9];

/// Formats a time in seconds with `digits` decimal places.
fn seconds(ns: u64, digits: u32) -> String {
    let (whole, part) = rounded(ns, digits);
    format!("{whole}.{part:0width$} s", width = digits as usize)
}

fn rounded(ns: u64, digits: u32) -> (u64, u64) {
    let unit = 10_u64.pow(9 - digits);
    let one = 10_u64.pow(digits);
    let units = ns / unit + u64::from(ns % unit >= unit.div_ceil(2));
    (units / one, units % one)
}

impl History {
    /// The time of an event: `1.204 s`, or `event 17` if the history has no timestamps.
    pub fn moment(&self, index: usize) -> Sentence {
        self.at(index, DIGITS[0])
    }

    /// Like `moment`, but identifies the operation uniquely. Uses more digits if the same process has another operation
    /// in the same millisecond, and adds the event number if no precision distinguishes the two.
    pub fn own_moment(&self, index: usize) -> Sentence {
        match self.digits(index) {
            Some(digits) => self.at(index, digits),
            None => sentence!("{} ({})", self.moment(index), self.event_name(index)),
        }
    }

    /// `event 17 at 1.204 s`, or just `event 17` if the history has no timestamps.
    pub fn when(&self, index: usize) -> Sentence {
        let name = self.event_name(index);
        if self.is_timed() { sentence!("{name} at {}", self.moment(index)) } else { sentence!("{name}") }
    }

    /// Whether events have real timestamps. For a file without any, the reader uses event counts, which do not qualify.
    pub fn is_timed(&self) -> bool {
        let events = (self.len() - self.about.synthetic) as u64;
        self.about.timed.unwrap_or_else(|| self.records.last().is_some_and(|last| last.time_ns >= events))
    }

    /// The times of two events, with enough digits to distinguish them.
    pub fn moments(&self, first: usize, second: usize) -> [Sentence; 2] {
        let first_ns = self.get(first).time_ns();
        let second_ns = self.get(second).time_ns();
        let apart =
            DIGITS.into_iter().find(|&digits| rounded(first_ns, digits) != rounded(second_ns, digits));
        let digits = apart.unwrap_or(DIGITS[0]);
        [first, second].map(|index| self.at(index, digits))
    }

    fn at(&self, index: usize, digits: u32) -> Sentence {
        if !self.is_timed() || index < self.about.synthetic {
            return sentence!("{}", self.event_name(index));
        }
        let time_ns = self.get(index).time_ns();
        Sentence::meaning(&seconds(time_ns, digits), Meaning::TimeNs(time_ns))
    }

    /// The fewest digits that distinguish an event from the events of other operations of its process.
    fn digits(&self, index: usize) -> Option<u32> {
        let event = self.get(index);
        let before = self.near_in_process(event, (0..index).rev());
        let after = self.near_in_process(event, index + 1..self.len());
        // Skip the nearest event on one side: it is the other event of the same operation.
        let invocation = event.kind() == Type::Invoke;
        let others = before.skip(usize::from(!invocation)).chain(after.skip(usize::from(invocation)));
        // The next operation may start exactly when this one ends. That is not ambiguous if both are identified by
        // their completion times.
        let others: Vec<u64> = others
            .filter(|other| {
                other.time_ns() != event.time_ns() || (other.kind() == Type::Invoke) == invocation
            })
            .map(OpRef::time_ns)
            .collect();
        DIGITS
            .into_iter()
            .find(|&digits| others.iter().all(|&ns| rounded(ns, digits) != rounded(event.time_ns(), digits)))
    }

    /// The events at `indices` that belong to the process of `event`, as long as they are within a millisecond of it.
    fn near_in_process<'a>(
        &'a self,
        event: OpRef<'a>,
        indices: impl Iterator<Item = usize>,
    ) -> impl Iterator<Item = OpRef<'a>> {
        indices
            .take(NEAR)
            .map(|at| self.get(at))
            .take_while(move |other| other.time_ns().abs_diff(event.time_ns()) < 1_000_000)
            .filter(move |other| other.process() == event.process())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::{Op, Process};

    fn history(events: &[(u32, Type, u64)]) -> History {
        let op = |&(process, kind, at)| Op::new("read").process(Process::Client(process)).kind(kind).at(at);
        events.iter().map(op).collect()
    }

    #[test]
    fn operations_of_one_process_get_distinct_time_labels() {
        // Avoid "Process 1's transaction of 1234.567 s came before process 1's transaction of 1234.567 s."
        let quick = history(&[
            (1, Type::Invoke, 1_500_000_000),
            (1, Type::Ok, 1_500_060_000),
            (2, Type::Invoke, 1_500_070_000),
            (1, Type::Invoke, 1_500_100_000),
            (1, Type::Ok, 1_500_160_000),
            (2, Type::Ok, 1_500_200_000),
            (1, Type::Invoke, 1_700_000_000),
            (1, Type::Ok, 1_700_000_001),
            (1, Type::Invoke, 1_700_000_002),
        ]);
        let names: Vec<Sentence> = (0..9).map(|at| quick.own_moment(at)).collect();
        assert_eq!(
            names[..6],
            ["1.500000 s", "1.500060 s", "1.500 s", "1.500100 s", "1.500160 s", "1.500 s"]
        );
        assert_eq!(names[6..], ["1.700000000 s", "1.700000001 s", "1.700000002 s"]);
        assert_eq!([quick.moment(0), quick.moment(7)], ["1.500 s", "1.700 s"]);
        assert_eq!(quick.moments(2, 5), ["1.500070 s", "1.500200 s"]);
        assert_eq!(quick.moments(2, 7), ["1.500 s", "1.700 s"]);
    }

    #[test]
    fn simultaneous_operations_are_distinguished_by_their_event_numbers() {
        let coarse =
            history(&[Type::Invoke, Type::Ok, Type::Invoke, Type::Ok].map(|kind| (1, kind, 2_000_000)));
        assert_eq!([1, 3].map(|at| coarse.own_moment(at)), ["0.002 s (event 1)", "0.002 s (event 3)"]);
    }

    #[test]
    fn events_without_times_have_numbers() {
        let untimed = history(&[(1, Type::Invoke, 0), (1, Type::Ok, 0)]);
        assert_eq!([untimed.moment(0), untimed.moment(1)], ["event 0", "event 1"]);
        assert_eq!(seconds(999_999_999, 3), "1.000 s");
        assert_eq!(seconds(1_234_567_890, 9), "1.234567890 s");
    }
}
