//! The sizes and times that users write, in flags, faults and files alike.

use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use bytesize::ByteSize;

/// Larger sizes are mistakes, and sums of them could overflow.
const SIZE_MAX: ByteSize = ByteSize::pib(1);

/// Parses a number of bytes such as `512MiB`, `1.5GB` or `16M`. As in Docker, a unit of one letter is a power of 1024.
///
/// # Errors
/// The text is not a number with a unit, or the size is absurdly large.
pub fn size(text: &str) -> Result<u64> {
    let wrong = || anyhow!("a size is written as 512MiB, 2GB or 100B, not {text:?}");
    let size: ByteSize = match text.chars().last().map(|last| last.to_ascii_uppercase()) {
        Some('K' | 'M' | 'G' | 'T') => format!("{text}iB").parse().map_err(|_| wrong())?,
        Some('B') => text.parse().map_err(|_| wrong())?,
        _ => return Err(wrong()),
    };
    ensure!(size <= SIZE_MAX, "{text} is too large");
    Ok(size.as_u64())
}

/// Parses a time such as `500ms`, `1.5s` or `1m30s`.
///
/// # Errors
/// The text is not a sequence of numbers with units.
pub fn time(text: &str) -> Result<Duration> {
    humantime::parse_duration(text)
        .map_err(|_| anyhow!("a time is written as 500ms, 30s or 1m30s, not {text:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression: `memory:16MiB` and `--memory-cap 16M` were refused, although the other spelling worked for each.
    #[test]
    fn a_size_has_a_binary_or_a_decimal_unit() {
        for text in ["16M", "16m", "16MiB", "16 mib", "16384K", "16777216B"] {
            assert_eq!(size(text).unwrap(), 16 << 20, "{text}");
        }
        assert_eq!(["1.5kB", "0.5GiB", "0K"].map(|text| size(text).unwrap()), [1500, 1 << 29, 0]);
        for text in ["", "16", "M", "xM", "-1M", "16 elephants", "nanB", "99999999999999TiB"] {
            assert!(size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_time_has_one_unit_or_several() {
        let nanos = ["5ns", "0.5us", "1.5ms", "1m30s", "1m 30s"].map(|text| time(text).unwrap().as_nanos());
        assert_eq!(nanos, [5, 500, 1_500_000, 90_000_000_000, 90_000_000_000]);
        for text in ["", "5", "-1s", "nanms", "soon"] {
            assert!(time(text).is_err(), "{text}");
        }
    }
}
