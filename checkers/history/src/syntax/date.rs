//! Dates with times, as RFC 3339 writes them: `2026-01-31T12:00:00.25Z`.

const SECOND: i128 = 1_000_000_000;

/// Nanoseconds since 1970. There may be a space or a `t` in the place of the `T`; without a zone it is UTC.
pub(crate) fn nanoseconds(text: &str) -> Option<u64> {
    let (date, time) = text.split_at_checked(10)?;
    let time = time.strip_prefix(['T', 't', ' '])?;
    let [year, month, day] = numbers(date, '-', [4, 2, 2])?;
    let (clock, rest) = time.split_at_checked(8)?;
    let [hour, minute, second] = numbers(clock, ':', [2, 2, 2])?;
    let (fraction, zone) = match rest.strip_prefix(['.', ',']) {
        Some(rest) => rest.split_at(rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len())),
        None => ("0", rest),
    };
    if fraction.is_empty() || !(1..=12).contains(&month) || !(1..=31).contains(&day) {
        return None;
    }
    if hour > 23 || minute > 59 || second > 60 {
        return None;
    }
    let fraction: i128 = format!("{fraction:0<9}")[..9].parse().ok()?;
    let seconds = days(year, month, day) * 86_400 + hour * 3_600 + minute * 60 + second - offset(zone)?;
    u64::try_from(seconds * SECOND + fraction).ok()
}

/// Milliseconds since 1970 as Clojure prints a date: `2026-01-31T12:00:00.250-00:00`.
pub(crate) fn printed(milliseconds: i64) -> String {
    const DAY: i128 = 86_400_000;
    let (date, time) = (i128::from(milliseconds).div_euclid(DAY), i128::from(milliseconds).rem_euclid(DAY));
    // 400 years have 146097 days. The estimate is off by one at most.
    let estimate = 1970 + (date * 400).div_euclid(146_097);
    let begins = |year: &i128| days(*year, 1, 1) <= date;
    let year = [estimate + 1, estimate].into_iter().find(begins).unwrap_or(estimate - 1);
    let month = (2..=12).rev().find(|&month| days(year, month, 1) <= date).unwrap_or(1);
    let day = date - days(year, month, 1) + 1;
    let (hour, minute, second) = (time / 3_600_000, time / 60_000 % 60, time / 1000 % 60);
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{:03}-00:00", time % 1000)
}

/// Numbers of so many digits with this character between them.
fn numbers(text: &str, between: char, digits: [usize; 3]) -> Option<[i128; 3]> {
    let mut parts = text.split(between);
    let mut numbers = [0; 3];
    for (number, digits) in numbers.iter_mut().zip(digits) {
        let part = parts.next()?;
        let whole = part.len() == digits && part.bytes().all(|byte| byte.is_ascii_digit());
        *number = part.parse().ok().filter(|_| whole)?;
    }
    parts.next().is_none().then_some(numbers)
}

/// Seconds that a zone is ahead of UTC.
fn offset(zone: &str) -> Option<i128> {
    if matches!(zone, "" | "Z" | "z") {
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
    let [hours, minutes, _] = numbers(&format!("{hours}:{minutes}:00"), ':', [2, 2, 2])?;
    Some(sign * (hours * 3_600 + minutes * 60))
}

/// Days since 1970 in the Gregorian calendar, counted in years that begin in March.
fn days(year: i128, month: i128, day: i128) -> i128 {
    let year = if month <= 2 { year - 1 } else { year };
    let day_of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    365 * year + year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400) + day_of_year - 719_468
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
