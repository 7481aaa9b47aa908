//! `squall known`, and the loading of the file of known findings for other commands.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, bail};
use serde_json::{Value, json};
use squall_checkers::Unknown;
use squall_checkers::history::text::{count, printable};
use squall_results::Store;
use squall_results::hunt::{Finding, Hunt, Known, KnownFile, Signature, Status, fault_classes};
use squall_targets::agent::points::current_key;

use super::args::{KnownArgs, KnownCommand};
use crate::exit::{BadArgument, Exit};
use crate::{Squall, explain};

/// The file of known findings, unless `--known` names another.
const FILE: &str = "squall-known.toml";

/// The entries of the file that `--known` names, which must exist, or of the default file. `None` without a file.
pub(super) fn entries(squall: &Squall, flag: Option<&Path>) -> Result<Option<Vec<Known>>> {
    match flag {
        Some(path) if !path.exists() => {
            bail!(BadArgument(format!("--known {}: no such file", path.display())))
        }
        None if !Path::new(FILE).exists() => Ok(None),
        _ => {
            let current = |entry: Known| Known { point: current_key(&entry.point), ..entry };
            Ok(Some(load(squall, flag)?.entries.into_iter().map(current).collect()))
        }
    }
}

fn load(squall: &Squall, flag: Option<&Path>) -> Result<KnownFile, BadArgument> {
    let path = flag.unwrap_or(Path::new(FILE));
    let file = KnownFile::load(path).map_err(BadArgument::of)?;
    for Known { anomaly, .. } in file.entries.iter().filter(|entry| explain::topic(&entry.anomaly).is_none())
    {
        // A custom checker may report any name, so only a likely misspelling is an error.
        let unknown = Unknown::new("anomaly", anomaly, explain::anomalies());
        if explain::anomalies().any(|name| is_misspelling(anomaly, name)) {
            return Err(BadArgument(format!("{}: {unknown}", path.display())));
        }
        eprintln!("warning  {}: `{anomaly}` is not an anomaly listed by `squall explain`", path.display());
    }
    let kinds = squall.nemeses.iter().map(|nemesis| nemesis.name).chain(fault_classes());
    let kinds = BTreeSet::from_iter(kinds);
    match file.entries.iter().flat_map(|entry| &entry.faults).find(|fault| !kinds.contains(fault.as_str())) {
        Some(fault) => {
            Err(BadArgument(format!("{}: {}", path.display(), Unknown::new("fault", fault, kinds))))
        }
        None => Ok(file),
    }
}

/// Whether two names differ only in case, or in at most two neighbouring characters.
fn is_misspelling(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|name| name.to_lowercase().into_bytes());
    let head = one.iter().zip(&other).take_while(|(a, b)| a == b).count();
    let tail = one[head..].iter().rev().zip(other[head..].iter().rev()).take_while(|(a, b)| a == b).count();
    one.len().max(other.len()) - head - tail <= 2
}

/// `squall known` with any of its commands.
pub(super) fn known(squall: &Squall, args: &KnownArgs, store: &Store, json: bool) -> Result<Exit> {
    let flag = args.known.as_deref();
    let shown = match &args.command {
        None | Some(KnownCommand::List) => entries(squall, flag)?.unwrap_or_default(),
        Some(KnownCommand::Add { finding, reason }) => add(&mut load(squall, flag)?, finding, reason, store)?,
    };
    if json {
        let document = |entry: &Known| {
            let mut document = json!(entry);
            document["id"] = entry.signature().id(&entry.target).into();
            document
        };
        println!("{:#}", Value::from_iter(shown.iter().map(document)));
        return Ok(Exit::Valid);
    }
    for entry in &shown {
        let (signature, target) =
            (entry.signature(), if entry.target.is_empty() { "any target" } else { &entry.target });
        println!("{}  {target}: {}", signature.id(&entry.target), signature.title());
        for line in [&entry.assertion, &entry.reason].into_iter().filter(|line| !line.is_empty()) {
            println!("  {}", printable(line));
        }
    }
    if shown.is_empty() {
        eprintln!(
            "no known findings in {}; the last lines of a hunt say how to add one",
            flag.unwrap_or(Path::new(FILE)).display()
        );
    }
    Ok(Exit::Valid)
}

/// Adds the finding with this id and its variants.
fn add(file: &mut KnownFile, id: &str, reason: &str, store: &Store) -> Result<Vec<Known>> {
    if reason.trim_matches(['.', '…', ' ']).is_empty() {
        bail!(BadArgument(
            "--reason: say why the finding is accepted, for those who read the file".to_owned()
        ));
    }
    let (mut hunt, finding) = crate::hunt::finding(id, store)?;
    let target = hunt.header.target.clone();
    let before = file.entries.len();
    let mut entries = Vec::new();
    for own in finding.with_variants() {
        let is_known = own.status == Status::Known;
        for signature in if is_known { vec![own.signature.clone()] } else { own.accepting(&hunt) } {
            let is_same = |it: &&Known| it.applies_to(&target) && it.signature() == signature;
            let entry = match file.entries.iter().find(is_same) {
                Some(entry) => entry.clone(),
                None => {
                    let entry = Known::new(&target, signature.clone(), reason);
                    file.add(entry.clone()).map_err(BadArgument::of)?;
                    for warning in breadth(&signature, own, &hunt) {
                        eprintln!("warning  the entry {} {warning}", signature.id(&target));
                    }
                    entry
                }
            };
            if !entries.contains(&entry) {
                entries.push(entry);
            }
        }
    }
    let path = file.path.display();
    if file.entries.len() == before {
        eprintln!("the finding is already in {path}; edit that file to change its reason");
    } else {
        eprintln!("added to {path}; commit that file");
    }
    hunt.header.known.extend(entries.iter().cloned());
    if let left @ 1.. = finding.runs_still_new(&hunt) {
        eprintln!(
            "not accepted: {} of this finding with other faults; a hunt reports such runs as new, since they may \
             show another bug",
            count(left, "run")
        );
    }
    Ok(entries)
}

/// The ways in which the entry with this signature accepts more than a finding, each as the end of a sentence.
fn breadth(signature: &Signature, finding: &Finding, hunt: &Hunt) -> Vec<String> {
    let mut warnings = Vec::new();
    if signature.point.is_empty() && !finding.signature.point.is_empty() {
        let point = &finding.signature.point;
        warnings.push(format!("matches at every crash point; to narrow it, add: point = {point:?}"));
    }
    if signature.faults.is_empty() && signature.log.is_empty() && signature.operations.is_empty() {
        let what = match signature.rule() {
            Some(_) if !signature.assertion.is_empty() => "failure of this assertion",
            Some(_) => "violation of this rule",
            None => &signature.anomaly,
        };
        warnings.push(format!("accepts every {what}, after any fault, so it may hide other bugs"));
    }
    if !finding.is_established && signature.log.is_empty() {
        let violations = hunt.runs.iter().flat_map(|run| &run.causes);
        warnings.push(format!(
            "rests on a guess, and accepts {} of this hunt's {}; more time for trials may narrow it",
            violations.clone().filter(|cause| signature.matches(cause)).count(),
            count(violations.count(), "violation")
        ));
    }
    warnings
}
