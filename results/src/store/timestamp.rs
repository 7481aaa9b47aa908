//! UTC timestamps.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::civil::{DateTime, datetime};
use serde::{Deserialize, Serialize};

/// A moment in UTC, in whole milliseconds since 1970. Text and TOML: `2026-11-21T08:30:12.250Z`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Timestamp {
    /// Milliseconds since 1970-01-01T00:00:00Z.
    pub unix_ms: u64,
}

/// The latest moment that has four digits for its year.
const MAX_MS: u64 = 253_402_300_799_999;
/// Times are counted from this one in the calendar, because `jiff::Timestamp` ends a day before [`MAX_MS`].
const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);

impl Timestamp {
    /// The current time, from the system clock.
    pub fn now() -> Timestamp {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Timestamp::from_unix_ms(u64::try_from(since.as_millis()).unwrap_or(MAX_MS))
    }

    /// Converts milliseconds since the Unix epoch, clamped to the end of the year 9999.
    pub fn from_unix_ms(unix_ms: u64) -> Timestamp {
        Timestamp { unix_ms: unix_ms.min(MAX_MS) }
    }

    /// `YYYYMMDD-HHMMSS`, which sorts chronologically.
    pub fn compact(self) -> String {
        self.in_utc().strftime("%Y%m%d-%H%M%S").to_string()
    }

    /// `YYYY-MM-DD HH:MM:SS UTC`, for display.
    pub(crate) fn human(self) -> String {
        self.in_utc().strftime("%F %T UTC").to_string()
    }

    fn in_utc(self) -> DateTime {
        EPOCH + Duration::from_millis(self.unix_ms.min(MAX_MS))
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.3}Z", self.in_utc())
    }
}

impl From<Timestamp> for String {
    fn from(timestamp: Timestamp) -> String {
        timestamp.to_string()
    }
}

impl TryFrom<String> for Timestamp {
    type Error = String;

    fn try_from(text: String) -> Result<Timestamp, String> {
        text.parse()
    }
}

impl FromStr for Timestamp {
    type Err = String;

    fn from_str(text: &str) -> Result<Timestamp, String> {
        if let Some(in_utc) = text.strip_suffix('Z').or(text.strip_suffix("+00:00"))
            && let Ok(time) = DateTime::strptime("%FT%T%.f", in_utc)
            && let Ok(unix_ms) = u64::try_from(time.duration_since(EPOCH).as_millis())
        {
            return Ok(Timestamp { unix_ms });
        }
        Err(format!("expected a time such as 2026-11-21T08:30:12.250Z, got {text:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_moments_print_and_parse() {
        let known = [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_400_000, "2000-02-29T00:00:00.000Z"),
            (1_795_249_812_250, "2026-11-21T08:30:12.250Z"),
            (MAX_MS, "9999-12-31T23:59:59.999Z"),
        ];
        for (unix_ms, text) in known {
            assert_eq!(Timestamp::from_unix_ms(unix_ms).to_string(), text);
            assert_eq!(text.parse::<Timestamp>().unwrap().unix_ms, unix_ms);
        }
        assert_eq!(Timestamp::from_unix_ms(1_795_249_812_250).compact(), "20261121-083012");
        assert_eq!(Timestamp::from_unix_ms(1_795_249_812_250).human(), "2026-11-21 08:30:12 UTC");
        assert_eq!(Timestamp::from_unix_ms(u64::MAX).compact(), "99991231-235959");
        assert_eq!("1970-01-01T00:00:01Z".parse(), Ok(Timestamp::from_unix_ms(1000)));
    }

    #[test]
    fn every_day_of_four_centuries_round_trips() {
        for day in 0..146_097 {
            let moment = Timestamp::from_unix_ms(day * 86_400_000);
            assert_eq!(moment.to_string().parse::<Timestamp>(), Ok(moment));
        }
    }

    #[test]
    fn an_invalid_timestamp_is_rejected() {
        for text in ["", "yesterday", "2026-13-01T00:00:00Z", "2026-11-21 08:30:12Z", "+026-11-21T08:30:12Z"]
        {
            assert!(text.parse::<Timestamp>().unwrap_err().contains("expected a time"), "{text}");
        }
    }
}
