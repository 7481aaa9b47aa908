//! Turns the times of a file into nanoseconds since its first event.

use std::ops::Range;

use super::fields::Stamp;
use crate::History;

const SECOND_NS: u64 = 1_000_000_000;

/// Each unit's length in nanoseconds, its name, and the field-name suffix that implies it.
const UNITS: [(u64, &str, &str); 4] = [
    (SECOND_NS, "seconds", "_s"),
    (1_000_000, "milliseconds", "ms"),
    (1_000, "microseconds", "us"),
    (1, "nanoseconds", "ns"),
];

/// The range of plausible Unix timestamps, in seconds: the years 2014 to 2039.
const TODAY_S: Range<u64> = 1_400_000_000..2_200_000_000;

/// The longest plausible history, in seconds. If the timestamps span more, their unit must be smaller.
const SPAN_MAX_S: u64 = 100_000;

/// A time above this number of nanoseconds is taken to be a Unix timestamp.
const SINCE_1970_NS: u64 = 100_000_000 * SECOND_NS;

/// Converts the timestamps of a file's events, and tracks their unit.
#[derive(Default)]
pub(super) struct Times {
    /// The unit in nanoseconds, once it is known. Until then numbers are stored as they are.
    unit_ns: Option<u64>,
    is_inferred: bool,
    /// Whether a whole number was written as a fraction.
    has_decimals: bool,
    /// The earliest time, if an event had one.
    first: Option<u64>,
}

impl Times {
    pub(super) fn new(unit_ns: Option<u64>) -> Times {
        Times { unit_ns, ..Times::default() }
    }

    /// The time of the next event. An event without a timestamp gets the time of the previous event, or its position if
    /// no event has had a timestamp yet.
    #[inline]
    pub(super) fn next(&mut self, stamp: Option<Stamp>, history: &mut History) -> u64 {
        let time = match (stamp, history.records.last()) {
            (Some(Stamp::Number(whole)), _) => whole.saturating_mul(self.unit_ns.unwrap_or(1)),
            (Some(Stamp::Decimal(whole)), _) => {
                self.has_decimals = true;
                whole.saturating_mul(self.unit_ns.unwrap_or(1))
            }
            (Some(Stamp::Fraction(number)), _) => self.of_fraction(number, history),
            (Some(Stamp::Date(ns)), _) => {
                self.unit_ns.get_or_insert(1);
                ns
            }
            (None, Some(last)) if self.first.is_some() => return last.time_ns,
            (None, _) => return history.len() as u64,
        };
        self.first = Some(self.first.map_or(time, |first| first.min(time)));
        time
    }

    /// Converts a fractional timestamp. An unknown unit is inferred as the largest one that gives a plausible time.
    #[cold]
    fn of_fraction(&mut self, number: f64, history: &mut History) -> u64 {
        let unit_ns = self.unit_ns.unwrap_or_else(|| {
            let fits = |unit_ns: &u64| number * (*unit_ns as f64) < (TODAY_S.end * SECOND_NS) as f64;
            let unit_ns = UNITS.iter().map(|unit| unit.0).find(fits).unwrap_or(1);
            self.is_inferred = true;
            self.scale(unit_ns, history);
            unit_ns
        });
        (number as u64)
            .saturating_mul(unit_ns)
            .saturating_add((number.fract() * unit_ns as f64).round() as u64)
    }

    /// Takes the unit from a field name such as `time_ms`, unless the unit is already known.
    pub(super) fn note_name(&mut self, name: &str) {
        let name = name.to_ascii_lowercase();
        let unit = UNITS.iter().find(|(.., ending)| name.ends_with(ending)).filter(|_| self.first.is_none());
        self.unit_ns = self.unit_ns.or(unit.map(|unit| unit.0));
    }

    fn scale(&mut self, unit_ns: u64, history: &mut History) {
        self.unit_ns = Some(unit_ns);
        if let Some(first) = &mut self.first {
            *first = first.saturating_mul(unit_ns);
            history
                .records
                .iter_mut()
                .for_each(|record| record.time_ns = record.time_ns.saturating_mul(unit_ns));
        }
    }

    /// Makes Unix timestamps relative to the first event, and returns a warning if their unit was inferred. Integers
    /// are nanoseconds if the file `is_indexed` (as squall's and Jepsen's are), or if no unit makes them a plausible
    /// date. Times such as `2.0` are seconds, unless they are too large for that: Jepsen computed nanoseconds as
    /// doubles for a while.
    pub(super) fn finish(&mut self, is_indexed: bool, history: &mut History) -> Option<String> {
        let first = self.first?;
        let is_date = |unit_ns: &u64| {
            let per_second = SECOND_NS / unit_ns;
            TODAY_S.contains(&(first / per_second)) && (history.end_ns() - first) / per_second < SPAN_MAX_S
        };
        if self.unit_ns.is_none()
            && !is_indexed
            && let Some(unit_ns) = UNITS[..3].iter().map(|unit| unit.0).find(is_date)
        {
            self.is_inferred = true;
            self.scale(unit_ns, history);
        }
        if self.unit_ns.is_none() && self.has_decimals {
            self.is_inferred = true;
            self.scale(if history.end_ns() < SPAN_MAX_S { SECOND_NS } else { 1 }, history);
        }
        history.about.lacks_time_unit = self.is_inferred
            && self.unit_ns != Some(1)
            && self.first.is_some_and(|first| !TODAY_S.contains(&(first / SECOND_NS)));
        if let Some(first) = self.first.filter(|&first| first >= SINCE_1970_NS) {
            history
                .records
                .iter_mut()
                .for_each(|record| record.time_ns = record.time_ns.saturating_sub(first));
        }
        let (_, unit, _) = UNITS.iter().find(|unit| self.is_inferred && Some(unit.0) == self.unit_ns)?;
        Some(format!("times are read as {unit}; --time-unit states another unit"))
    }
}
