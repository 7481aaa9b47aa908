//! Parsers for the values of a test's flags.

use std::time::Duration;

use squall_base::units;

pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    let duration = parse_duration_or_zero(text)?;
    if duration.is_zero() { Err("must be greater than zero".to_owned()) } else { Ok(duration) }
}

pub(super) fn format_duration(time: Duration) -> String {
    humantime::format_duration(time).to_string().replace(' ', "")
}

pub(crate) fn parse_duration_or_zero(text: &str) -> Result<Duration, String> {
    units::time(text).map_err(|error| error.to_string())
}

/// Parses a duration, or a bare number of seconds as Maelstrom and Jepsen accept.
pub(crate) fn parse_seconds(text: &str) -> Result<Duration, String> {
    let is_number = !text.is_empty() && text.chars().all(|c| c.is_ascii_digit() || c == '.');
    if is_number { parse_duration(&format!("{text}s")) } else { parse_duration(text) }
}

pub(crate) fn parse_count(text: &str) -> Result<u32, String> {
    text.parse().ok().filter(|&count| count > 0).ok_or_else(|| "must be a positive integer".to_owned())
}

/// The share of operations that must succeed.
pub(crate) fn parse_availability(text: &str) -> Result<f64, String> {
    let share = if text == "total" { Some(1.0) } else { text.parse().ok() };
    share
        .filter(|share| (0.0..=1.0).contains(share))
        .ok_or_else(|| "must be total, or a share from 0 to 1".to_owned())
}

pub(crate) fn parse_seed(text: &str) -> Result<u64, String> {
    u64::from_str_radix(text.trim_start_matches("0x"), 16)
        .map_err(|_| "a seed is 1 to 16 hexadecimal digits, such as 7f3a91c2".to_owned())
}

pub(crate) fn parse_rate(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(rate) if rate.is_finite() && rate >= 0.0 => Ok(rate),
        _ => Err("a rate is a number of operations a second, 0 or more".to_owned()),
    }
}

pub(crate) fn parse_size(text: &str) -> Result<usize, String> {
    match units::size(text).map_err(|error| error.to_string())? {
        0 => Err("must be greater than zero, such as 512MiB".to_owned()),
        bytes => Ok(bytes as usize),
    }
}

/// A size, or `0`.
pub(crate) fn parse_cap(text: &str) -> Result<u64, String> {
    if text == "0" { Ok(0) } else { parse_size(text).map(|bytes| bytes as u64) }
}

/// Formats a size so that [`parse_cap`] can read it.
pub(crate) fn format_size(bytes: u64) -> String {
    let mut units = [(30, "GiB"), (20, "MiB"), (10, "KiB"), (0, "B")].into_iter();
    let unit = units.find(|(bits, _)| bytes > 0 && bytes.trailing_zeros() >= *bits);
    unit.map_or("0".to_owned(), |(bits, name)| format!("{}{name}", bytes >> bits))
}

/// The number of client workers: a number, or a multiple of the number of nodes (`2n`).
pub(crate) fn parse_concurrency(text: &str, nodes: usize) -> Result<usize, String> {
    let max = squall_workloads::generator::Threads::CLIENTS_MAX;
    let count = match text.strip_suffix('n') {
        Some("") => Some(nodes),
        Some(factor) => factor.parse::<usize>().ok().and_then(|factor| factor.checked_mul(nodes)),
        None => text.parse().ok(),
    };
    count.filter(|count| (1..=max).contains(count)).ok_or_else(|| {
        format!("--concurrency {text}: a number from 1 to {max}, or a multiple of the nodes such as 2n")
    })
}

/// Parses the name of a bug, and translates a former name that stored runs may still contain.
pub(crate) fn parse_bug(name: &str) -> Result<String, String> {
    Ok(if name == "hints-forgotten" { "sloppy-forgets-hints" } else { name }.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrency_is_a_number_or_a_multiple_of_the_nodes() {
        assert_eq!(parse_concurrency("7", 5), Ok(7));
        assert_eq!(parse_concurrency("2n", 5), Ok(10));
        assert_eq!(parse_concurrency("n", 5), Ok(5));
        for bad in ["", "0", "0n", "-1", "2m", "99999", "18446744073709551615n"] {
            assert!(parse_concurrency(bad, 5).is_err(), "{bad}");
        }
    }

    #[test]
    fn duration_seed_and_rate_errors_show_the_expected_syntax() {
        assert_eq!(parse_duration("1m 30s"), Ok(Duration::from_secs(90)));
        assert!(parse_duration("30").unwrap_err().contains("30s"));
        assert!(parse_duration("0s").is_err());
        let times = ["20", "0.5", "2m"].map(|text| parse_seconds(text).unwrap().as_millis());
        assert_eq!(times, [20_000, 500, 120_000]);
        assert!(["0", "", ".", "1.2.3", "-1"].iter().all(|text| parse_seconds(text).is_err()));
        assert_eq!(parse_seed("7f3a91c2"), Ok(0x7f3a_91c2));
        assert!(parse_seed("xyz").unwrap_err().contains("hexadecimal"));
        assert!(parse_rate("-1").is_err() && parse_rate("NaN").is_err() && parse_rate("0").is_ok());
    }
}
