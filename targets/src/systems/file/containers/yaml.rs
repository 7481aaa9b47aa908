//! Parses the YAML of a compose file, including merge keys and variables, and reads env files.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Map, Value};
use yaml_rust2::{Yaml, YamlLoader};

use super::limits::{self, DEPTH_MAX, TEXT_MAX};

const BYTE_ORDER_MARK: char = '\u{feff}';

/// The values of variables, and the names that were used without one.
#[derive(Default)]
pub(super) struct Variables {
    pub(super) values: BTreeMap<String, String>,
    pub(super) unset: BTreeSet<String>,
    /// The names that were used with a value.
    pub(super) used: BTreeSet<String>,
    /// The number of bytes that variables have been replaced with.
    inserted: usize,
}

impl Variables {
    /// The variables of `.env` in this folder, overridden by the environment.
    pub(super) fn of(folder: &Path) -> Result<Variables> {
        let text = |text: std::ffi::OsString| text.into_string().ok();
        let values = std::env::vars_os().filter_map(|(name, value)| text(name).zip(text(value))).collect();
        let mut variables = Variables { values, ..Variables::default() };
        if folder.join(".env").is_file() {
            for (name, value) in variables.read_file(&folder.join(".env"))? {
                variables.values.entry(name).or_insert(value);
            }
        }
        Ok(variables)
    }

    /// Reads lines of the form `NAME=VALUE`. A value may use the variables of earlier lines.
    pub(super) fn read_file(&self, path: &Path) -> Result<BTreeMap<String, String>> {
        let text = fs::read_to_string(path).with_context(|| format!("reading {}", path.display()))?;
        let mut known = Variables { values: self.values.clone(), ..Variables::default() };
        let mut found = BTreeMap::new();
        let text = text.trim_start_matches(BYTE_ORDER_MARK);
        for line in text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let line = line.strip_prefix("export ").unwrap_or(line);
            let Some((name, value)) = line.split_once('=') else {
                found.extend(self.values.get(line).map(|value| (line.to_owned(), value.clone())));
                continue;
            };
            let (name, value) = (name.trim().to_owned(), value.trim_start());
            let quoted = |quote: char| {
                let text = value[1..]
                    .match_indices(quote)
                    .map(|(end, _)| &value[1..=end])
                    .find(|it| !it.ends_with('\\'));
                text.with_context(|| format!("{}: the value of {name} must end on its line", path.display()))
            };
            let value = match value.chars().next() {
                Some('\'') => quoted('\'')?.to_owned(),
                Some('"') => known.fill(&quoted('"')?.replace("\\n", "\n").replace("\\\"", "\""))?,
                _ => known.fill(value.split(" #").next().unwrap_or_default().trim_end())?,
            };
            known.values.entry(name.clone()).or_insert(value.clone());
            found.insert(name, value);
        }
        Ok(found)
    }

    /// Replaces `$NAME`, `${NAME}`, `${NAME:-default}`, `${NAME:?error}`, `${NAME:+other}` and `$$`.
    fn fill(&mut self, text: &str) -> Result<String> {
        self.fill_within(text, 0)
    }

    /// Like `fill`, for a text inside `depth` other expressions.
    fn fill_within(&mut self, text: &str, depth: usize) -> Result<String> {
        ensure!(depth <= DEPTH_MAX, "variables are nested more than {DEPTH_MAX} levels deep");
        let (mut filled, mut rest) = (String::new(), text);
        while let Some((before, after)) = rest.split_once('$') {
            filled.push_str(before);
            let length = if let Some(inner) = after.strip_prefix('{') {
                let end = closing_brace(inner).with_context(|| format!("${{ is not closed in {text:?}"))?;
                filled.push_str(&self.expression(&inner[..end], depth)?);
                end + 2
            } else if let length @ 1.. = name_length(after) {
                filled.push_str(&self.expression(&after[..length], depth)?);
                length
            } else {
                filled.push('$');
                usize::from(after.starts_with('$'))
            };
            rest = &after[length..];
        }
        Ok(filled + rest)
    }

    fn expression(&mut self, text: &str, depth: usize) -> Result<String> {
        let (name, rule) = text.split_at(name_length(text));
        self.used.extend(self.values.contains_key(name).then(|| name.to_owned()));
        let value =
            self.values.get(name).filter(|value| !(rule.starts_with(':') && value.is_empty())).cloned();
        self.inserted += value.as_ref().map_or(0, String::len);
        ensure!(self.inserted <= TEXT_MAX, "variables expand to more than {} MiB, at {name}", TEXT_MAX >> 20);
        match (rule.strip_prefix(':').unwrap_or(rule).split_at_checked(1), value) {
            (Some(("-" | "?", _)), Some(value)) => Ok(value),
            (Some(("-", other)), None) | (Some(("+", other)), Some(_)) => self.fill_within(other, depth + 1),
            (Some(("+", _)), None) => Ok(String::new()),
            (Some(("?", error)), None) => bail!("the variable {name} is not set: {error}"),
            (_, value) if rule.is_empty() && !name.is_empty() => {
                self.unset.extend(value.is_none().then(|| name.to_owned()));
                Ok(value.unwrap_or_default())
            }
            _ => bail!("${{{text}}} is not a variable; write $$ for a dollar sign"),
        }
    }

    fn convert(&mut self, yaml: &Yaml) -> Result<Value> {
        Ok(match yaml {
            Yaml::String(text) => self.fill(text)?.into(),
            // Keep the text as written: 3.10 may be a version, and must not become 3.1.
            Yaml::Real(text) => text.clone().into(),
            Yaml::Integer(number) => (*number).into(),
            Yaml::Boolean(truth) => (*truth).into(),
            Yaml::Array(items) => items.iter().map(|item| self.convert(item)).collect::<Result<_>>()?,
            Yaml::Hash(entries) => {
                let (mut merged, mut own) = (Map::new(), Map::new());
                for (key, value) in entries {
                    let key = key.as_str().map(str::to_owned).or(key.as_i64().map(|it| it.to_string()));
                    match (key.context("a key is not a string")?, self.convert(value)?) {
                        (key, Value::Object(more)) if key == "<<" => merged.extend(more),
                        (key, Value::Array(all)) if key == "<<" => {
                            merged.extend(all.iter().rev().filter_map(Value::as_object).flat_map(Map::clone));
                        }
                        (key, value) => drop(own.insert(key, value)),
                    }
                }
                merged.extend(own);
                merged.into()
            }
            Yaml::Null | Yaml::Alias(_) | Yaml::BadValue => Value::Null,
        })
    }
}

fn name_length(text: &str) -> usize {
    let length = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
    if text.starts_with(|c: char| c.is_ascii_digit()) { 0 } else { length }
}

fn closing_brace(text: &str) -> Option<usize> {
    let mut depth = 1;
    text.bytes().position(|byte| {
        depth += i32::from(byte == b'{') - i32::from(byte == b'}');
        depth == 0
    })
}

/// The document, and the names of its services in the order of the file.
pub(super) fn parse(text: &str, variables: &mut Variables) -> Result<(Map<String, Value>, Vec<String>)> {
    let text = text.trim_start_matches(BYTE_ORDER_MARK);
    limits::check(text)?;
    let documents = YamlLoader::load_from_str(text)?;
    let [document] = documents.as_slice() else { bail!("a compose file has one YAML document") };
    let Value::Object(file) = variables.convert(document)? else { bail!("it has no `services`") };
    let written = document["services"].as_hash().into_iter().flat_map(|services| services.keys());
    let written = BTreeMap::from_iter(written.filter_map(Yaml::as_str).zip(0_usize..));
    let services = file.get("services").and_then(Value::as_object);
    let mut names = Vec::from_iter(services.into_iter().flat_map(Map::keys).cloned());
    names.sort_by_cached_key(|name| written.get(name.as_str()).copied());
    Ok((file, names))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables() -> Variables {
        let values = [("A", "a"), ("EMPTY", "")].map(|(name, value)| (name.to_owned(), value.to_owned()));
        Variables { values: values.into(), ..Variables::default() }
    }

    #[test]
    fn variables_are_replaced_as_the_specification_says() {
        let mut variables = variables();
        for (text, filled) in [
            ("$A ${A}b $$A $1 é$", "a ab $A $1 é$"),
            ("${NO:-x} ${EMPTY:-x} ${EMPTY-x}|${NO-${A}}", "x x |a"),
            ("${A:+x} ${EMPTY:+x}|${EMPTY+x} ${A:?why}${NO}", "x |x a"),
        ] {
            assert_eq!(variables.fill(text).unwrap(), filled);
        }
        assert_eq!(Vec::from_iter(&variables.unset), ["NO"]);
        for wrong in ["${NO:?why}", "${EMPTY:?why}", "${A", "${}", "${A%x}", "${Aé}"] {
            assert!(variables.fill(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_file_of_variables_has_quotes_and_comments() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "\u{feff}# no\nexport B=$A # why\nC='$A #' # it's\nD=\"$B\\n\"\nA\nE=\n").unwrap();
        let read = variables().read_file(file.path()).unwrap();
        assert_eq!(Vec::from_iter(read.values()), ["a", "a", "$A #", "a\n", ""]);
    }

    /// Regression: nested defaults overflowed the stack, and variables that double each other took all memory.
    #[test]
    fn variables_have_a_limited_depth_and_size() {
        let nested = |depth| variables().fill(&format!("{}x{}", "${NO:-".repeat(depth), "}".repeat(depth)));
        assert_eq!(nested(DEPTH_MAX).unwrap(), "x");
        assert!(nested(50_000).unwrap_err().to_string().contains("more than 64 levels"));
        let file = tempfile::NamedTempFile::new().unwrap();
        let doubling = String::from_iter((0..60).map(|at| format!("V{}=$V{at}$V{at}\n", at + 1)));
        fs::write(&file, format!("V0=x\n{doubling}")).unwrap();
        assert!(variables().read_file(file.path()).unwrap_err().to_string().contains("more than 16 MiB"));
    }

    #[test]
    fn merge_keys_yield_to_own_keys_and_services_keep_their_order() {
        let text =
            "x-a: &a {image: a, user: u}\nx-b: &b {user: v}\nservices:\n z: {image: z, <<: [*a, *b]}\n b: *b";
        let (file, names) = parse(text, &mut variables()).unwrap();
        assert_eq!(file["services"]["z"], serde_json::json!({"image": "z", "user": "u"}));
        assert_eq!(names, ["z", "b"]);
    }
}
