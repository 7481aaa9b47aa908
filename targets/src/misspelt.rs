//! Suggests the closest valid name for an unknown key in a file.

use anyhow::anyhow;
use squall_history::Unknown;

/// Adds the closest valid name to a parser error about an unknown name. The parser itself only lists the valid names.
pub(crate) fn with_nearest(error: &toml::de::Error) -> anyhow::Error {
    let text = error.to_string();
    let text = text.trim_end();
    match nearest(error.message()) {
        Some(nearest) => anyhow!("{text}; did you mean `{nearest}`?"),
        None => anyhow!("{text}"),
    }
}

/// Finds the valid name closest to the unknown one in a message like ``unknown field `a`, expected one of `b`, `c` ``.
fn nearest(message: &str) -> Option<String> {
    let (_, message) = message.split_once("unknown ")?;
    let mut quoted = message.split('`').skip(1).step_by(2);
    let name = quoted.next()?;
    Unknown::new("key", name, quoted).nearest().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_name_is_among_the_expected_ones() {
        let told = |message| nearest(message);
        assert_eq!(
            told("unknown field `args`, expected one of `name`, `argv`, `env`").as_deref(),
            Some("argv")
        );
        assert_eq!(told("unknown field `x`, expected `clients` or `nodes`"), None);
        assert_eq!(told("missing field `argv`"), None);
    }
}
