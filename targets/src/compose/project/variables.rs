//! The variables of a compose project, and their interpolation.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::{Context as _, Result, anyhow, bail, ensure};

use super::limits::{DEPTH_MAX, TEXT_MAX};

pub(super) type Values = BTreeMap<String, String>;

/// An error that quotes the text in which a `$` is wrong.
#[derive(Debug)]
struct Malformed(String);

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The values of variables, and a record of their use.
#[derive(Default)]
pub(super) struct Variables {
    pub(super) values: Values,
    /// The names that were used with neither a value nor a default.
    pub(super) unset: BTreeSet<String>,
    /// The variables of env files whose values use such a name.
    pub(super) incomplete: BTreeSet<String>,
    /// The variables that were used with a value.
    pub(super) used: Values,
    /// The names that were used without a value, also those with a default.
    pub(super) missed: BTreeSet<String>,
    /// Every definition in an env file.
    pub(super) in_files: Vec<(String, String)>,
    /// The definitions that a service gets from its env files.
    pub(super) passed: Vec<(String, String)>,
    /// The variables that hold the content of a secret.
    pub(super) of_secrets: BTreeSet<String>,
    /// The number of bytes that variables have been replaced with.
    inserted: usize,
}

impl Variables {
    pub(super) fn new(values: Values) -> Variables {
        Variables { values, ..Variables::default() }
    }

    /// Adds the variables that have no value yet.
    pub(super) fn add_defaults(&mut self, defaults: Values) {
        for (name, value) in defaults {
            self.values.entry(name).or_insert(value);
        }
    }

    /// Looks a variable up, and records its use.
    pub(super) fn get(&mut self, name: &str) -> Result<Option<String>> {
        self.get_or(name, &[])
    }

    /// Like `get`, but a variable without a value is also looked up in each of `fallbacks`.
    pub(super) fn get_or(&mut self, name: &str, fallbacks: &[&Values]) -> Result<Option<String>> {
        let own = self.values.get(name);
        self.used.extend(own.map(|value| (name.to_owned(), value.clone())));
        let value = own.or_else(|| fallbacks.iter().find_map(|values| values.get(name)));
        if value.is_none() {
            self.missed.insert(name.to_owned());
        }
        self.inserted += value.map_or(0, String::len);
        ensure!(self.inserted <= TEXT_MAX, "variables expand to more than {} MiB, at {name}", TEXT_MAX >> 20);
        Ok(value.cloned())
    }

    /// Replaces `$NAME`, `${NAME}`, `${NAME:-default}`, `${NAME:?error}`, `${NAME:+other}` and `$$`.
    pub(super) fn fill(&mut self, text: &str, fallbacks: &[&Values]) -> Result<String> {
        self.fill_within(text, fallbacks, 0)
    }

    /// Like `fill`, for the value of `name` in an env file. It may be a password with a `$`, so no message quotes it.
    pub(super) fn fill_value(&mut self, name: &str, text: &str, fallbacks: &[&Values]) -> Result<String> {
        let earlier = std::mem::take(&mut self.unset);
        let filled = self.fill(text, fallbacks);
        if !std::mem::replace(&mut self.unset, earlier).is_empty() {
            self.incomplete.insert(name.to_owned());
        }
        filled.map_err(|error| match error.is::<Malformed>() {
            true => {
                anyhow!("the value of {name} has a `${{` that is no variable; put the value in single quotes")
            }
            false => error,
        })
    }

    /// Like `fill`, for a text inside `depth` other expressions.
    fn fill_within(&mut self, text: &str, fallbacks: &[&Values], depth: usize) -> Result<String> {
        ensure!(depth <= DEPTH_MAX, "variables are nested more than {DEPTH_MAX} levels deep");
        let (mut filled, mut rest) = (String::new(), text);
        while let Some((before, after)) = rest.split_once('$') {
            filled.push_str(before);
            let length = if let Some(inner) = after.strip_prefix('{') {
                let end = closing_brace(inner)
                    .with_context(|| Malformed(format!("${{ is not closed in {text:?}")))?;
                filled.push_str(&self.expression(&inner[..end], fallbacks, depth)?);
                end + 2
            } else if let length @ 1.. = name_length(after) {
                filled.push_str(&self.expression(&after[..length], fallbacks, depth)?);
                length
            } else {
                filled.push('$');
                usize::from(after.starts_with('$'))
            };
            rest = &after[length..];
        }
        Ok(filled + rest)
    }

    fn expression(&mut self, text: &str, fallbacks: &[&Values], depth: usize) -> Result<String> {
        let (name, rule) = text.split_at(name_length(text));
        let value =
            self.get_or(name, fallbacks)?.filter(|value| !(rule.starts_with(':') && value.is_empty()));
        match (rule.strip_prefix(':').unwrap_or(rule).split_at_checked(1), value) {
            (Some(("-" | "?", _)), Some(value)) => Ok(value),
            (Some(("-", other)), None) | (Some(("+", other)), Some(_)) => {
                self.fill_within(other, fallbacks, depth + 1)
            }
            (Some(("+", _)), None) => Ok(String::new()),
            (Some(("?", "")), None) => bail!("the variable {name} is not set"),
            (Some(("?", error)), None) => bail!("the variable {name} is not set: {error}"),
            (_, value) if rule.is_empty() && !name.is_empty() => {
                self.unset.extend(value.is_none().then(|| name.to_owned()));
                Ok(value.unwrap_or_default())
            }
            _ => bail!(Malformed(format!("${{{text}}} is not a variable; write $$ for a dollar sign"))),
        }
    }
}

fn name_length(text: &str) -> usize {
    let length = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
    if text.starts_with(|c: char| c.is_ascii_digit()) { 0 } else { length }
}

/// The position of the brace that ends an expression. If the braces are not balanced, it is the last one.
fn closing_brace(text: &str) -> Option<usize> {
    let mut depth = 1;
    let balanced = text.bytes().position(|byte| {
        depth += i32::from(byte == b'{') - i32::from(byte == b'}');
        depth == 0
    });
    balanced.or_else(|| text.rfind('}'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables() -> Variables {
        Variables::new([("A", "a"), ("EMPTY", "")].map(|(name, value)| (name.into(), value.into())).into())
    }

    #[test]
    fn variables_are_replaced_as_the_specification_says() {
        let mut variables = variables();
        for (text, filled) in [
            ("$A ${A}b $$A $1 é$", "a ab $A $1 é$"),
            ("${NO:-x} ${EMPTY:-x} ${EMPTY-x}|${NO-${A}}", "x x |a"),
            ("${A:+x} ${EMPTY:+x}|${EMPTY+x} ${A:?why}${NO}", "x |x a"),
        ] {
            assert_eq!(variables.fill(text, &[]).unwrap(), filled);
        }
        assert_eq!(Vec::from_iter(&variables.unset), ["NO"]);
        for wrong in ["${NO:?why}", "${EMPTY:?why}", "${A", "${}", "${A%x}", "${Aé}"] {
            assert!(variables.fill(wrong, &[]).is_err(), "{wrong}");
        }
    }

    /// Regression: nested defaults overflowed the stack.
    #[test]
    fn variables_have_a_limited_depth() {
        let nested =
            |depth| variables().fill(&format!("{}x{}", "${NO:-".repeat(depth), "}".repeat(depth)), &[]);
        assert_eq!(nested(DEPTH_MAX).unwrap(), "x");
        assert!(nested(50_000).unwrap_err().to_string().contains("more than 64 levels"));
    }
}
