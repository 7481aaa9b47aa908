//! Dates with times, as RFC 3339 writes them: `2026-01-31T12:00:00.25Z`.

use jiff::civil::{DateTime, datetime};
use jiff::{SignedDuration, Timestamp};

const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);

/// Parses a date into nanoseconds since 1970. A space or a `t` may replace the `T`, and slashes the hyphens, as in
/// Go's logs. The default zone is UTC. Go's `Time.String` is accepted too: `2026-01-31 12:00:00.25 +0100 CET m=+0.5`.
pub(crate) fn nanoseconds(text: &str) -> Option<u64> {
    let (whole, rest) = text.split_at_checked("2026-01-31T12:00:00".len())?;
    let (fraction, rest) = match rest.strip_prefix(['.', ',']) {
        Some(rest) => rest.split_at(rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len())),
        None => ("0", rest),
    };
    // After an offset, Go prints the zone's name and a reading of the monotonic clock.
    let zone = match rest.split_whitespace().next() {
        None | Some("UTC") => "Z",
        Some(zone) if zone.starts_with(['+', '-', 'Z', 'z']) => zone,
        Some(_) => return None,
    };
    let time: Timestamp = format!("{}.{fraction:.9}{zone}", whole.replace('/', "-")).parse().ok()?;
    // `jiff` reads a leap second as :59.
    let leap_ns = if whole.ends_with("60") { 1_000_000_000 } else { 0 };
    u64::try_from(time.as_nanosecond() + leap_ns).ok()
}

/// Formats milliseconds since 1970 as Clojure prints a date: `2026-01-31T12:00:00.250-00:00`. If the year has more
/// than four digits, the text is just the number.
pub(crate) fn printed(milliseconds: i64) -> String {
    match EPOCH.checked_add(SignedDuration::from_millis(milliseconds)) {
        Ok(time) => format!("{time:.3}-00:00"),
        Err(_) => milliseconds.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_nanoseconds_since_1970() {
        let cases = [
            ("1970-01-01T00:00:00Z", Some(0)),
            ("2000-02-29T12:00:00.25Z", Some(951_825_600_250_000_000)),
            ("2026-01-31 01:00:00+01:00", Some(1_769_817_600_000_000_000)),
            ("2026-01-31T01:30:00+0130", Some(1_769_817_600_000_000_000)),
            ("2026-01-31 01:00:00+01", Some(1_769_817_600_000_000_000)),
            ("2026-01-31T00:00:00.123456789123", Some(1_769_817_600_123_456_789)),
            ("2026-13-31T00:00:00Z", None),
            ("2026-01-31", None),
            ("2026-01-31T00:00:00 CET", None),
            ("1969-12-31T23:59:59Z", None),
            ("2016-12-31t23:59:60,5z", Some(1_483_228_800_500_000_000)),
            ("2026-01-31T00:00:00.Z", None),
            ("2026-01-31T00:00:00+1", None),
            ("2026/01/31 00:00:00.250", Some(1_769_817_600_250_000_000)),
            ("01/31/2026 00:00:00", None),
            ("2026-01-31 01:00:00.25 +0100 CET m=+0.000012301", Some(1_769_817_600_250_000_000)),
            ("2026-01-31 00:00:00 +0000 UTC", Some(1_769_817_600_000_000_000)),
            ("soon", None),
        ];
        for (text, expected) in cases {
            assert_eq!(nanoseconds(text), expected, "{text}");
        }
    }

    #[test]
    fn a_printed_date_is_the_same_time() {
        assert_eq!(printed(0), "1970-01-01T00:00:00.000-00:00");
        assert_eq!(printed(-1), "1969-12-31T23:59:59.999-00:00");
        assert_eq!(printed(951_825_600_250), "2000-02-29T12:00:00.250-00:00");
        for day in 0..200_000 {
            let milliseconds = day * 86_400_000 + day;
            let text = printed(milliseconds);
            assert_eq!(nanoseconds(&text), Some(milliseconds as u64 * 1_000_000), "{text}");
        }
        assert_eq!(printed(253_402_300_799_999), "9999-12-31T23:59:59.999-00:00");
        for extreme in [i64::MIN, i64::MAX] {
            assert_eq!(printed(extreme), extreme.to_string());
        }
    }
}
