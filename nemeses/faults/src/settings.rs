//! Parses fault settings, such as `delay=50ms+loss=5%`, and values with units.

use anyhow::{Context as _, Result, bail, ensure};
use squall_history::Unknown;

/// A name and its description.
pub type Named = (&'static str, &'static str);

/// The text that [`each`] parses, from the name, the amount and the value of each setting. Omits the amounts of 0.
pub(crate) fn text(settings: impl IntoIterator<Item = (&'static str, f64, String)>) -> String {
    let set = settings.into_iter().filter(|(_, amount, _)| *amount > 0.0);
    Vec::from_iter(set.map(|(name, _, value)| format!("{name}={value}"))).join("+")
}

/// Formats a share from 0 to 1.
pub(crate) fn percent(share: f64) -> String {
    format!("{}%", round(share * 100.0))
}

/// Calls `set` with the name and the value of each setting in `text`. `known` lists the valid names, each with a
/// description of its value.
///
/// # Errors
/// Fails if `set` fails, or if a setting is not of the form `NAME=VALUE`, has an unknown name, or is repeated. The
/// error names the offending setting.
pub fn each(
    text: &str,
    known: &[Named],
    mut set: impl FnMut(&'static str, &str) -> Result<()>,
) -> Result<()> {
    let mut seen = Vec::new();
    for item in text.split('+') {
        let (name, value) = item.split_once('=').with_context(|| format!("{item}: expected NAME=VALUE"))?;
        let Some((name, meaning)) = known.iter().find(|(known, _)| *known == name) else {
            bail!("{item}: {}", Unknown::new("setting", name, known.iter().map(|(name, _)| *name)));
        };
        ensure!(!seen.contains(name), "{item}: {name} is given twice");
        seen.push(*name);
        set(name, value).with_context(|| format!("{item}: {meaning}"))?;
    }
    Ok(())
}

/// Parses a number with one of `units`, and converts it to the unit whose factor is 1.
pub(crate) fn quantity(text: &str, units: &[(&str, f64)]) -> Result<f64> {
    let unit = units.iter().find_map(|(unit, factor)| Some((text.strip_suffix(unit)?, factor)));
    let names = || units.iter().map(|(unit, _)| *unit).collect::<Vec<_>>().join(", ");
    let (number, factor) = unit.with_context(|| format!("{text} has no unit: {}", names()))?;
    let number: f64 = number.parse().with_context(|| format!("{number:?} is not a number"))?;
    ensure!(number.is_finite(), "{text} is not a number");
    Ok(number * factor)
}

/// A time in nanoseconds, which may be negative.
pub fn nanos(text: &str) -> Result<f64> {
    let (sign, length) = text.strip_prefix('-').map_or((1.0, text), |length| (-1.0, length));
    Ok(sign * squall_base::units::time(length)?.as_nanos() as f64)
}

/// A time in milliseconds, above 0 and at most ten minutes.
pub fn millis(text: &str) -> Result<f64> {
    let ms = positive(nanos(text)?, text)? / 1e6;
    ensure!(ms <= 600_000.0, "{text} is longer than ten minutes");
    Ok(ms)
}

/// A percentage above 0 as a share, 0 to 1.
pub fn share(text: &str) -> Result<f64> {
    let percent = positive(quantity(text, &[("%", 1.0)])?, text)?;
    ensure!(percent <= 100.0, "{text} is more than 100%");
    Ok(round(percent / 100.0))
}

/// A rate in kilobits a second, above 0.
pub(crate) fn kbit(text: &str) -> Result<f64> {
    positive(quantity(text, &[("kbit", 1.0), ("mbit", 1_000.0), ("gbit", 1_000_000.0)])?, text)
}

/// Rounds to six decimal places, to hide floating-point noise.
pub fn round(value: f64) -> f64 {
    (value * 1e6).round() / 1e6
}

fn positive(number: f64, text: &str) -> Result<f64> {
    ensure!(number > 0.0, "{text} is not above 0");
    Ok(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_are_distinguished() {
        assert_eq!(
            ["5ns", "5us", "5ms", "5s", "5m", "5h"].map(|text| nanos(text).unwrap() / 5.0),
            [1.0, 1e3, 1e6, 1e9, 60e9, 3600e9]
        );
        assert_eq!(millis("1.5s").unwrap(), 1500.0);
        assert_eq!(share("0.1%").unwrap(), 0.001);
        assert_eq!(kbit("2mbit").unwrap(), 2000.0);
        assert!(nanos("-2s").unwrap() < 0.0 && millis("-2s").is_err());
        assert_eq!(nanos("-1m30s").unwrap(), -90e9);
        assert_eq!(kbit("5").unwrap_err().to_string(), "5 has no unit: kbit, mbit, gbit");
        assert_eq!(kbit("infkbit").unwrap_err().to_string(), "infkbit is not a number");
    }
}
