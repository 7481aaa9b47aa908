//! Records the variables of a project by name, and compares them with those of the run that is repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Result, ensure};
use ring::digest::{Context, SHA256};
use serde_json::Value;
use squall_history::text;

use super::Project;
use super::values::entries;
use super::variables::Variables;
use crate::interface::{Contents, TargetOptions, VARIABLE};

/// The option that lists the variables of the first run as `NAME:CHECKSUM`, separated by commas.
pub(super) const RECORDED: &str = "variables";

/// Variables that describe the machine. A run that is repeated elsewhere takes the values that they have there.
const OF_MACHINE: [&str; 3] = ["HOME", "PWD", "USER"];

/// The names and checksums in the option [`RECORDED`].
fn recorded(options: &TargetOptions) -> impl Iterator<Item = (&str, &str)> {
    options.all(RECORDED).flat_map(|list| list.split(',')).filter_map(|item| item.rsplit_once(':'))
}

/// The checksum of each variable that the files used or passed to a service.
///
/// It has 12 bits: enough to notice a change, and too few to confirm the guess of a password. It has no random salt,
/// because each run would then reveal further bits.
fn checksums(variables: &Variables) -> BTreeMap<&str, String> {
    let passed = variables.passed.iter().map(|(name, value)| (name, value));
    let mut hashes = BTreeMap::new();
    for (name, value) in BTreeSet::from_iter(variables.used.iter().chain(passed)) {
        let hash = hashes.entry(name.as_str()).or_insert_with(|| Context::new(&SHA256));
        hash.update(format!("{name}={value}\0").as_bytes());
    }
    let mut checksums = BTreeMap::new();
    for (name, hash) in hashes {
        let digest = hash.finish();
        checksums.insert(name, format!("{:02x}{:x}", digest.as_ref()[0], digest.as_ref()[1] >> 4));
    }
    checksums
}

/// Refuses a repetition in which the files need a variable that the first run had, and that has no value now.
pub(super) fn require_recorded(variables: &Variables, options: &TargetOptions) -> Result<()> {
    let names = recorded(options).map(|(name, _)| name);
    let missing: Vec<&str> =
        names.filter(|&name| variables.missed.contains(name) && !variables.used.contains_key(name)).collect();
    let noun = if missing.len() == 1 { "variable" } else { "variables" };
    ensure!(
        missing.is_empty(),
        "set the {noun} {}, as in the first run: squall stores no values from the shell or from env files",
        text::list(&missing)
    );
    Ok(())
}

impl Project {
    /// The facts that a run records about the project, and the values that it must hide.
    pub(super) fn record(&self, variables: &Variables, options: &TargetOptions) -> Contents {
        let mut contents = Contents {
            project: Some(self.name.clone()),
            variables: variables.used.keys().cloned().collect(),
            env_files: variables.in_files.clone(),
            ..Contents::default()
        };
        for (_, service) in &self.services {
            contents.image_names.extend(service.get("image").and_then(Value::as_str).map(str::to_owned));
        }
        let mut checksums = checksums(variables);
        for (name, checksum) in recorded(options) {
            if checksums.get(name).is_none_or(|now| now != checksum) {
                contents.changed.push(name.to_owned());
            }
        }
        for (name, value) in &variables.used {
            let is_given = options.last(&format!("{VARIABLE}{name}")).is_some();
            let is_secret =
                variables.of_secrets.contains(name) || TargetOptions::is_secret_variable(name, value);
            if is_given && is_secret {
                contents.options.push(TargetOptions::of_variable(name));
            } else if is_given || OF_MACHINE.contains(&name.as_str()) {
                checksums.remove(name.as_str());
            }
        }
        if !checksums.is_empty() {
            let items = Vec::from_iter(checksums.iter().map(|(name, checksum)| format!("{name}:{checksum}")));
            contents.options.push(format!("{RECORDED}={}", items.join(",")));
        }
        for (_, secret) in self.top.get("secrets").into_iter().flat_map(entries) {
            let of_file = secret["file"].as_str().and_then(|file| fs::read_to_string(file).ok());
            contents.secrets.extend(of_file.or(secret["content"].as_str().map(str::to_owned)));
        }
        contents
    }
}
