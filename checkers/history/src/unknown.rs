//! The error for an unknown name, with the nearest known one.

use std::fmt;

use strsim::levenshtein;

/// The error for an unknown name. Its message suggests the closest known name and lists the valid ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unknown {
    /// The kind of name: `workload`, `checker` …
    pub kind: &'static str,
    /// The name that was asked for.
    pub name: String,
    /// The known names.
    pub known: Vec<String>,
}

impl Unknown {
    /// An error about `name`, where `known` are the names that exist.
    pub fn new<'a>(kind: &'static str, name: &str, known: impl IntoIterator<Item = &'a str>) -> Unknown {
        Unknown { kind, name: name.to_owned(), known: known.into_iter().map(str::to_owned).collect() }
    }

    /// The closest known name, if any is close enough.
    pub fn nearest(&self) -> Option<&str> {
        let begins = |known: &&String| !self.name.is_empty() && known.starts_with(&self.name);
        if let Some(known) = self.known.iter().find(begins) {
            return Some(known);
        }
        let (distance, name) =
            self.known.iter().map(|known| (levenshtein(&self.name, known), known)).min()?;
        (distance <= 1 + name.len() / 3).then_some(name)
    }

    /// At most this many of the known names, the closest first.
    pub fn closest(&self, most: usize) -> Vec<&str> {
        let mut known: Vec<&str> = self.known.iter().map(String::as_str).collect();
        known.sort_by_cached_key(|known| (!known.starts_with(&self.name), levenshtein(&self.name, known)));
        known.truncate(most);
        known
    }
}

impl fmt::Display for Unknown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "there is no {} `{}`", self.kind, self.name)?;
        match self.nearest() {
            Some(nearest) => write!(f, ", did you mean `{nearest}`?")?,
            None => f.write_str(".")?,
        }
        if self.known.len() <= LISTED_MAX {
            return write!(f, " There are: {}", self.known.join(", "));
        }
        // A long list would bury the suggestion.
        let shown = if self.known.len() > 2 * LISTED_MAX { NEAREST } else { LISTED_MAX };
        write!(f, " There are: {}, and {} more", self.closest(shown).join(", "), self.known.len() - shown)
    }
}

/// The maximum number of known names that are listed.
const LISTED_MAX: usize = 12;

/// The number of known names that are listed if there are very many.
const NEAREST: usize = 3;

impl std::error::Error for Unknown {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_name_is_offered_if_it_is_near() {
        let unknown = |name| Unknown::new("workload", name, ["append", "register", "set"]);
        assert_eq!(unknown("regster").nearest(), Some("register"));
        assert_eq!(unknown("sets").nearest(), Some("set"));
        assert_eq!(unknown("reg").nearest(), Some("register"), "the beginning of a name is meant as such");
        assert_eq!(unknown("zzzzzz").nearest(), None);
        assert_eq!(
            unknown("regster").to_string(),
            "there is no workload `regster`, did you mean `register`? There are: append, register, set"
        );
        // With 80 known names, the message for a typo must not list them all.
        let many: Vec<String> = (0..80).map(|n| format!("checker-{n}")).collect();
        let text = Unknown::new("checker", "checkr-77", many.iter().map(String::as_str)).to_string();
        assert!(text.contains("did you mean `checker-77`? There are: checker-77, checker-7, "), "{text}");
        assert!(text.ends_with(", and 77 more"), "{text}");
        let far = Unknown::new("checker", "zzzz", many.iter().map(String::as_str)).to_string();
        assert!(far.ends_with(", and 77 more"), "{far}");
    }
}
