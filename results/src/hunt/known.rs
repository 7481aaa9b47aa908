//! The file of known findings, which users edit and commit.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};
use squall_history::{RuleTotals, fault_names};

use super::signature::{Signature, log_pattern};
use super::{Cause, Finding, Hunt, Need, Status, Symptom};
use crate::CallFault;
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
    /// The signatures that accept this bug and as little else as is known. The first has its symptom, and the faults
    /// and the call that it needs. It has no crash point at a file, because the next hunt may reach the same bug at a
    /// neighbouring point, or with a fault at a random time.
    ///
    /// Any fault may be the cause of a guess, so its first signature has all the classes that its runs have in common,
    /// and a call of its simplest run. Each run that is then left over gets a signature of its own, unless its trace
    /// points to another mistake.
    pub fn accepting(&self, hunt: &Hunt) -> Vec<Signature> {
        let mut first = self.signature.without_point();
        let Some(example) = self.example_with_faults(hunt) else { return vec![first] };
        let symptom = Symptom::of_known(&first);
        first.faults = self.accepted_classes(example, hunt);
        if let Some(key) = self.needed_call(hunt) {
            first.point.clone_from(key);
        } else if !self.is_established || example.calls.iter().any(|call| self.needs_class_of(call, hunt)) {
            first = self.at_narrowest_call(first, example, hunt);
        }
        if self.is_established {
            return vec![first];
        }
        let mut signatures = vec![first];
        for (_, cause) in self.runs(hunt) {
            let is_accepted = signatures.iter().any(|signature| signature.matches(cause));
            if symptom.is_shown_by(cause) && !is_accepted && !cause.is_traced_apart_from(example) {
                let own = Signature { faults: cause.suspects.clone(), ..cause.signature.without_point() };
                let own = self.at_narrowest_call(own, cause, hunt);
                // A partition has the class of a lost call, so its signature would accept every call.
                let undoes_call =
                    own.point.is_empty() && !signatures[0].point.is_empty() && own.matches(example);
                signatures.extend((!undoes_call).then_some(own));
            }
        }
        signatures
    }

    /// The number of its runs that still show a new finding, once the hunt's known findings have changed.
    pub fn runs_still_new(&self, hunt: &Hunt) -> usize {
        let findings = hunt.findings();
        let new = findings.iter().filter(|it| it.status == Status::New).flat_map(Finding::with_variants);
        let new = BTreeSet::from_iter(new.flat_map(|it| &it.hits));
        let left = self.with_variants().flat_map(|it| &it.hits).filter(|hit| new.contains(hit));
        BTreeSet::from_iter(left.map(|(run, _)| run)).len()
    }

    /// The key of the call at which it needs a fault, if its runs single one out.
    pub(super) fn needed_call<'a>(&self, hunt: &'a Hunt) -> Option<&'a String> {
        let (example, call) = (self.example_with_faults(hunt)?, self.story(hunt).cause.as_ref()?);
        example.key_of(call).filter(|_| self.needs_class_of(call, hunt))
    }

    fn needs_class_of(&self, call: &CallFault, hunt: &Hunt) -> bool {
        Need::essential(&self.needs(hunt)).iter().any(|need| need.class() == fault_names::class(&call.kind))
    }

    /// The classes of fault that it needs and, if they are a guess, all that its runs have in common.
    fn accepted_classes(&self, example: &Cause, hunt: &Hunt) -> Vec<String> {
        let mut classes = BTreeSet::from_iter(&self.signature.faults);
        if classes.is_empty() {
            let needs = Need::essential(&self.needs(hunt));
            classes
                .extend(example.suspects.iter().filter(|class| needs.iter().any(|it| it.class() == *class)));
        }
        if !self.is_established {
            let runs = self.runs(hunt);
            let is_common = |class: &&String| runs.iter().all(|(_, cause)| cause.suspects.contains(class));
            classes.extend(example.suspects.iter().filter(is_common));
        }
        classes.into_iter().cloned().collect()
    }

    /// The violation of its example, if faults tell its defect from others. An error line does that by itself.
    fn example_with_faults<'a>(&self, hunt: &'a Hunt) -> Option<&'a Cause> {
        let (_, example) = self.example(hunt)?;
        let has_faults = !self.needs(hunt).is_empty()
            && self.runs(hunt).iter().all(|(_, cause)| !cause.suspects.is_empty());
        (has_faults && example.line.is_empty()).then_some(example)
    }

    /// Confines a signature to one of the most suspect calls of a violation, if that has any. Without a call it would
    /// accept the faults at all others. The best accepts the fewest runs of other findings, and the most of this one.
    fn at_narrowest_call(&self, signature: Signature, cause: &Cause, hunt: &Hunt) -> Signature {
        let own = self.run_indices();
        let breadth = |narrow: &Signature| {
            let matching =
                (0..hunt.runs.len()).filter(|&at| hunt.runs[at].causes.iter().any(|it| narrow.matches(it)));
            let (owns, others): (Vec<_>, Vec<_>) = matching.partition(|at| own.contains(at));
            (others.len(), Reverse(owns.len()))
        };
        let keys = cause.chief_suspects().filter_map(|call| cause.key_of(call));
        let narrowed = keys.map(|key| Signature { point: key.clone(), ..signature.clone() });
        narrowed.min_by_key(breadth).unwrap_or(signature)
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
