//! The file of known findings, which users edit and commit.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};
use squall_history::{RuleTotals, fault_names};

use super::signature::{Signature, log_pattern};
use super::{Finding, Hunt, Need};
use crate::store::files;

/// The first lines of a new file.
const HEADING: &str = "\
# Known findings: `squall hunt` reports them, goes on, and exits with code 0.
# An entry matches a violation if all of its fields do. Remove a field to match more; remove an entry once it is fixed.
";

/// An entry of the file: a table `[[known]]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Known {
    /// The name of the target; empty for all targets.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub target: String,
    /// An anomaly, or a family of anomalies.
    pub anomaly: String,
    /// With the anomaly `broken-rule`: the exact name of the rule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule: Option<String>,
    /// For a rule of a test program: the exact line of its source that finds it false.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub assertion: String,
    /// Kinds or classes of fault, all of which must have come before the anomaly.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<String>,
    /// The key of a call between services or of a crash point, or only the latter's call, or its call and file.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub point: String,
    /// A substring of the log line of a crash or a failed recovery. Numbers are ignored, except in an error code
    /// such as `E1234` and in a text that has nothing else.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub log: String,
    /// Operations, all of which the run's clients must have invoked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub operations: Vec<String>,
    /// Why the finding is accepted.
    pub reason: String,
}

impl Known {
    /// The entry with this signature in this target.
    pub fn new(target: &str, signature: Signature, reason: &str) -> Known {
        let rule = signature.rule().map(str::to_owned);
        let Signature { anomaly, assertion, faults, point, log, operations } = signature;
        let anomaly = if rule.is_some() { RuleTotals::ANOMALY.to_owned() } else { anomaly };
        Known {
            target: target.to_owned(),
            anomaly,
            rule,
            assertion,
            faults,
            point,
            log,
            operations,
            reason: reason.trim().to_owned(),
        }
    }

    /// The signature that the entry describes.
    pub fn signature(&self) -> Signature {
        let classes: BTreeSet<&str> = self.faults.iter().map(|kind| fault_names::class(kind)).collect();
        Signature {
            anomaly: self
                .rule
                .as_ref()
                .map_or_else(|| self.anomaly.clone(), |name| Signature::of_rule(name).anomaly),
            assertion: self.assertion.clone(),
            faults: classes.into_iter().map(str::to_owned).collect(),
            point: self.point.clone(),
            log: log_pattern(&self.log),
            operations: self.operations.clone(),
        }
    }

    /// Whether the entry is meant for this target.
    pub fn applies_to(&self, target: &str) -> bool {
        self.target.is_empty() || self.target == target
    }
}

impl Finding {
    /// The signature that accepts this bug and as little else as is known: its symptom, and the faults and the call
    /// that it needs. It has no crash point at a file, because the next hunt may reach the same bug at a neighbouring
    /// point, or with a fault at a random time. Any fault may be the cause of a guess, so its signature has all the
    /// classes that its runs have in common.
    pub fn accepting(&self, hunt: &Hunt) -> Signature {
        let (mut signature, needs) = (self.signature.without_point(), Need::essential(&self.needs(hunt)));
        let has_faults =
            !needs.is_empty() && self.runs(hunt).iter().all(|(_, cause)| !cause.suspects.is_empty());
        // An error line identifies its defect.
        let Some((_, example)) = self.example(hunt).filter(|(_, cause)| has_faults && cause.line.is_empty())
        else {
            return signature;
        };
        let call = self.story(hunt).cause.as_ref();
        let call =
            call.filter(|call| needs.iter().any(|need| need.class() == fault_names::class(&call.kind)));
        signature.point = call.and_then(|call| example.key_of(call)).cloned().unwrap_or_default();
        if signature.faults.is_empty() {
            let classes: BTreeSet<String> = needs.iter().map(|need| need.class().to_owned()).collect();
            signature.faults = classes.into_iter().filter(|class| example.suspects.contains(class)).collect();
        }
        if !self.is_established {
            let runs = self.runs(hunt);
            let is_common = |class: &&String| runs.iter().all(|(_, cause)| cause.suspects.contains(class));
            signature.faults.extend(example.suspects.iter().filter(is_common).cloned());
            signature.faults.sort();
            signature.faults.dedup();
        }
        signature
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entries {
    #[serde(default)]
    known: Vec<Known>,
}

/// A file of known findings.
#[derive(Debug)]
pub struct KnownFile {
    pub path: PathBuf,
    pub entries: Vec<Known>,
    text: String,
}

impl KnownFile {
    /// Reads the file. A missing file has no entries.
    ///
    /// # Errors
    /// The file cannot be read or parsed, or an entry has no anomaly or no reason.
    pub fn load(path: &Path) -> Result<KnownFile> {
        let text = match fs::read_to_string(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => HEADING.to_owned(),
            text => text.with_context(|| format!("cannot read {}", path.display()))?,
        };
        let entries = parse(&text).with_context(|| path.display().to_string())?;
        Ok(KnownFile { path: path.to_owned(), entries, text })
    }

    /// Appends an entry. The rest of the file stays as it is, comments included.
    ///
    /// # Errors
    /// The entry has no reason, or the file cannot be written.
    pub fn add(&mut self, entry: Known) -> Result<()> {
        let table = toml::to_string(&Entries { known: vec![entry] })?;
        let text = format!("{}\n\n{table}", self.text.trim_end());
        self.entries = parse(&text).with_context(|| format!("cannot add to {}", self.path.display()))?;
        // The file may be a link into a shared repository.
        let path = self.path.canonicalize().unwrap_or_else(|_| self.path.clone());
        files::replace(&path, |out| out.write_all(text.as_bytes()))?;
        self.text = text;
        Ok(())
    }
}

fn parse(text: &str) -> Result<Vec<Known>> {
    let Entries { known } = toml::from_str(text)?;
    for (entry, nth) in known.iter().zip(1..) {
        ensure!(!entry.anomaly.trim().is_empty(), "entry {nth} has an empty anomaly");
        ensure!(
            entry.rule.is_none() || entry.anomaly == RuleTotals::ANOMALY,
            "entry {nth} names a rule, so its anomaly must be \"{}\"",
            RuleTotals::ANOMALY
        );
        ensure!(!entry.reason.trim().is_empty(), "entry {nth} has an empty reason: say why it is accepted");
    }
    Ok(known)
}
