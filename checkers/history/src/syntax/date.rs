//! Dates with times, as RFC 3339 writes them: `2026-01-31T12:00:00.25Z`.

use std::time::{Duration, UNIX_EPOCH};

const SECOND: i128 = 1_000_000_000;

/// Parses a date into nanoseconds since 1970. A space or a `t` may replace the `T`, and slashes the hyphens, as in
/// Go's logs. The default zone is UTC. Go's `Time.String` is accepted too: `2026-01-31 12:00:00.25 +0100 CET m=+0.5`.
pub(crate) fn nanoseconds(text: &str) -> Option<u64> {
    // `humantime` parses the date and time. It supports neither zones nor decimal commas, and reads a leap second as
    // :59.
    let (whole, rest) = text.split_at_checked("2026-01-31T12:00:00".len())?;
    let standard = whole.replace('t', "T").replace('/', "-");
    let seconds = humantime::parse_rfc3339_weak(&standard).ok()?.duration_since(UNIX_EPOCH).ok()?;
    let seconds = i128::from(seconds.as_secs()) + i128::from(whole.ends_with("60"));
    let (fraction, zone) = match rest.strip_prefix(['.', ',']) {
        Some(rest) => rest.split_at(rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len())),
        None => ("0", rest),
    };
    let nanoseconds: i128 = format!("{fraction:0<9}")[..9].parse().ok().filter(|_| !fraction.is_empty())?;
    u64::try_from((seconds - offset(zone)?) * SECOND + nanoseconds).ok()
}

/// Formats milliseconds since 1970 as Clojure prints a date: `2026-01-31T12:00:00.250-00:00`.
pub(crate) fn printed(milliseconds: i64) -> String {
    // `humantime` prints only the years 1970 to 9999, but the calendar repeats every 400 years.
    const CYCLE: i64 = 146_097 * 86_400_000;
    let time = UNIX_EPOCH + Duration::from_millis(milliseconds.rem_euclid(CYCLE).unsigned_abs());
    let text = humantime::format_rfc3339_millis(time).to_string();
    let (year, rest) = text.trim_end_matches('Z').split_at(4);
    format!("{:04}{rest}-00:00", year.parse().unwrap_or(0) + 400 * milliseconds.div_euclid(CYCLE))
}

/// Parses a time zone into its offset from UTC, in seconds.
fn offset(zone: &str) -> Option<i128> {
    // After an offset, Go prints the zone's name and a reading of the monotonic clock.
    let zone = zone.split_whitespace().next().unwrap_or_default();
    if matches!(zone, "" | "Z" | "z" | "UTC") {
        return Some(0);
    }
    let sign = match zone.as_bytes()[0] {
        b'+' => 1,
        b'-' => -1,
        _ => return None,
    };
    // `+01:00`, `+0100` or `+01`.
    let (hours, minutes) = zone[1..].split_at_checked(2)?;
    let minutes = if minutes.is_empty() { "00" } else { minutes.strip_prefix(':').unwrap_or(minutes) };
    let number = |text: &str| {
        text.parse::<i128>()
            .ok()
            .filter(|_| text.len() == 2 && text.bytes().all(|byte| byte.is_ascii_digit()))
    };
    Some(sign * (number(hours)? * 3_600 + number(minutes)? * 60))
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
        printed(i64::MIN);
        printed(i64::MAX);
    }
}
