//! Human-readable formatting of times, percentages and sizes.

use squall_history::text::thousands;

/// A moment in the run to the millisecond: `13.880 s`.
pub(crate) fn moment(ns: u64) -> String {
    moment_to(ns, 3)
}

/// A special value of `digits` for a history without timestamps: times are shown as event indices.
pub(crate) const EVENTS: u32 = 0;

/// A time in the run with `digits` decimal places, at most 9: `7.423194 s`. With [`EVENTS`]: `event 7`.
pub(crate) fn moment_to(ns: u64, digits: u32) -> String {
    if digits == EVENTS {
        return format!("event {ns}");
    }
    let unit = 10_u64.pow(9 - digits.min(9));
    let rounded = ns / unit + u64::from(ns % unit >= unit.div_ceil(2) && unit > 1);
    let (whole, digits) = (10_u64.pow(digits.min(9)), digits as usize);
    format!("{}.{:0digits$} s", thousands(rounded / whole), rounded % whole)
}

/// The fewest decimal places, at least 3, that distinguish these times.
pub(crate) fn digits(moments: &[u64]) -> u32 {
    let mut sorted = moments.to_vec();
    sorted.sort_unstable();
    sorted.dedup();
    let apart =
        |&digits: &u32| sorted.windows(2).all(|two| moment_to(two[0], digits) != moment_to(two[1], digits));
    [3, 4, 5, 6].into_iter().find(apart).unwrap_or(9)
}

/// A duration with three significant digits: `950 ns`, `12.3 µs`, `4.20 ms`, `1.50 s`, `4 min 10 s`.
pub(crate) fn span(ns: u64) -> String {
    const MINUTE_NS: u64 = 60_000_000_000;
    match ns {
        0..1_000 => format!("{ns} ns"),
        1_000..1_000_000 => three_digits(ns as f64 / 1e3, "µs"),
        1_000_000..1_000_000_000 => three_digits(ns as f64 / 1e6, "ms"),
        1_000_000_000..MINUTE_NS => three_digits(ns as f64 / 1e9, "s"),
        _ => format!("{} min {} s", thousands(ns / MINUTE_NS), ns % MINUTE_NS / 1_000_000_000),
    }
}

fn three_digits(value: f64, unit: &str) -> String {
    let decimals = if value < 10.0 { 2 } else { usize::from(value < 100.0) };
    format!("{value:.decimals$} {unit}")
}

/// A percentage that is never rounded to exactly 0 % or 100 %.
pub(crate) fn percent(part: u64, whole: u64) -> String {
    if whole == 0 {
        return "–".to_owned();
    }
    let share = part as f64 * 100.0 / whole as f64;
    match part {
        0 => "0 %".to_owned(),
        _ if part == whole => "100 %".to_owned(),
        _ if share < 0.01 => "< 0.01 %".to_owned(),
        _ if share > 99.99 => "> 99.99 %".to_owned(),
        _ => format!("{share:.2} %"),
    }
}

/// Formats a size, as in `4.1 MB`.
pub(crate) fn bytes(n: u64) -> String {
    match n {
        0..1_000 => format!("{n} B"),
        1_000..1_000_000 => format!("{:.1} kB", n as f64 / 1e3),
        1_000_000..1_000_000_000 => format!("{:.1} MB", n as f64 / 1e6),
        _ => format!("{:.1} GB", n as f64 / 1e9),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_read_well() {
        assert_eq!(moment(13_880_000_000), "13.880 s");
        assert_eq!(moment(1_999_500_000), "2.000 s");
        assert_eq!(moment_to(13_880_000_100, 9), "13.880000100 s");
        let close = [7_423_194_000, 7_423_420_000, 7_423_194_000];
        assert_eq!(close.map(|ns| moment_to(ns, digits(&close))), ["7.4232 s", "7.4234 s", "7.4232 s"]);
        assert_eq!([digits(&[]), digits(&[1, 2])], [3, 9]);
        assert_eq!(moment_to(7, EVENTS), "event 7");
        assert_eq!([span(950), span(12_340), span(4_200_000)], ["950 ns", "12.3 µs", "4.20 ms"]);
        assert_eq!(
            [span(150_000_000), span(1_500_000_000), span(250_000_000_000)],
            ["150 ms", "1.50 s", "4 min 10 s"]
        );
        assert_eq!(bytes(4_100_000), "4.1 MB");
    }

    #[test]
    fn a_share_is_never_rounded_to_all_or_nothing() {
        assert_eq!([percent(0, 0), percent(0, 9), percent(9, 9)], ["–", "0 %", "100 %"]);
        assert_eq!([percent(1, 1_000_000), percent(999_999, 1_000_000)], ["< 0.01 %", "> 99.99 %"]);
        assert_eq!(percent(1, 3), "33.33 %");
    }
}
