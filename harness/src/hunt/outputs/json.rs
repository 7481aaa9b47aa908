//! The document that `--json` prints for a hunt.

use serde_json::{Value, json};
use squall_results::Run;
use squall_results::hunt::{FindingView, HuntRule, Outcome, Status};

use super::HuntView;

pub(super) fn document(view: &HuntView<'_>, behaviour: Option<usize>) -> Value {
    let hunt = view.hunt;
    let findings = |statuses: &[Status]| {
        Value::from_iter(view.findings.iter().filter(|it| statuses.contains(&it.status)).map(finding))
    };
    let trouble = hunt.runs_with(Outcome::Error).map(|run| json!({"again": run.again, "why": run.reason}));
    let mut document = json!({
        "id": hunt.id(),
        "report": hunt.page_path().to_string_lossy(),
        "seed": hunt.header.seed,
        "shard": hunt.header.shard,
        "runs": hunt.runs.len(),
        "unknown": hunt.runs_with(Outcome::Unknown).count(),
        "stopped": hunt.header.stopped,
        "ops": hunt.ops(),
        "faults": hunt.faults(),
        "behaviour": behaviour,
        "trials": hunt.runs.iter().filter(|run| run.trial).count(),
        "avoided": hunt.header.avoided,
        "assessment": view.assessment,
        "doubts": view.assessment.doubts,
        "findings": findings(&[Status::New, Status::Known]),
        "untested": findings(&[Status::Untested]),
        "gone": findings(&[Status::Gone]),
        "trouble": Value::from_iter(trouble),
        "warnings": view.warnings,
        "calibration": hunt.header.calibration,
        "coverage": hunt.header.coverage,
        "gaps": hunt.header.coverage.gaps(),
    });
    if !view.rules.is_empty() {
        document["rules"] = view.rules.iter().copied().map(rule).collect();
    }
    document
}

fn finding(finding: &FindingView<'_>) -> Value {
    let variants = finding.variants.iter().map(|variant| {
        let again = variant.example.as_ref().map(|example| &example.run.again);
        json!({ "title": variant.title, "signature": variant.signature, "again": again })
    });
    let mut document = json!({
        "id": finding.id,
        "title": finding.title,
        "status": finding.status,
        "reason": finding.reason,
        "signature": finding.signature,
        "variants": Value::from_iter(variants),
    });
    if let Some(rule) = finding.signature.rule() {
        document["rule"] = json!(rule);
    }
    let Some(seen) = &finding.seen else { return document };
    let example = &seen.example;
    let kept = example.kept.as_ref();
    document["workload"] = json!(example.run.workload);
    document["workloads"] = json!(seen.workloads);
    document["checker"] = json!(example.cause.checker);
    document["kinds"] = json!(seen.kinds);
    document["sentence"] = json!(seen.sentence);
    document["point"] = json!(example.cause.point);
    document["after_s"] = json!(seen.after_s);
    document["runs"] = json!(finding.runs.len());
    document["run"] = json!(kept.map(Run::id));
    document["kept"] = finding.kept().iter().map(|occurrence| occurrence.run.id.as_str()).collect();
    document["report"] = json!(kept.map(|run| run.report_path().to_string_lossy().into_owned()));
    document["again"] = json!(example.run.again);
    document["established"] = json!(seen.is_established);
    document["inquiries"] = json!(seen.inquiries);
    if !seen.calls.is_empty() {
        document["calls"] = json!(seen.calls);
    }
    if let Some(ordinary) = &seen.ordinary {
        document["seen_in_ordinary_run"] = json!(ordinary.is_seen());
    }
    document
}

fn rule(rule: &HuntRule) -> Value {
    let mut document = json!(rule);
    document["result"] = json!(rule.totals.standing().words());
    document["gap"] = json!(rule.totals.is_gap());
    document
}
