//! The times that users write in files.

use std::time::Duration;

use anyhow::{Result, ensure};

/// The longest time that a user may state.
const TIME_MAX: Duration = Duration::from_secs(24 * 3600);

/// Parses a duration such as `500ms`, `90s`, `2m` or `1h`.
pub(crate) fn duration(text: &str) -> Result<Duration> {
    let time = text.parse().map(Duration::from_secs).or_else(|_| squall_base::units::time(text))?;
    ensure!(time <= TIME_MAX, "a time is at most 24h, not {text:?}");
    Ok(time)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Hours were refused, and a huge time made the deadline overflow.
    #[test]
    fn times_have_units_and_a_limit() {
        let millis = ["500ms", "9", "9s", "2m", "1h"].map(|text| duration(text).unwrap().as_millis());
        assert_eq!(millis, [500, 9000, 9000, 120_000, 3_600_000]);
        assert!(duration("18446744073709551615s").is_err());
    }
}
