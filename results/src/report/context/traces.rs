//! The trace of an action that went wrong, beside that of the same action when it went well.

use std::collections::BTreeMap;

use maud::{Markup, html};
use squall_history::node_names::service;
use squall_history::text::{count, printable};

use crate::CallFault;
use crate::calls::shown;
use crate::report::html::{capitalized, prose};
use crate::report::units;
use crate::store::traces::{Basis, Comparison, Step, Trace};

/// The number of calls before the first fault that are shown at once.
const BEFORE_FAULT: usize = 2;

fn kind(step: &Step) -> (&str, &str) {
    (service(&step.from), &step.name)
}

pub(super) fn render(
    Comparison { failed, good, .. }: &Comparison,
    faults: &[CallFault],
    remark: &str,
) -> Markup {
    // The traces are folded up to just before the first fault.
    let folded =
        failed.steps.iter().position(|step| step.arm.is_some()).unwrap_or(0).saturating_sub(BEFORE_FAULT);
    let is_folded = |step: &&Step| failed.steps[..folded].iter().any(|other| kind(other) == kind(step));
    html! {
        div.traces {
            (column(failed, good.as_ref(), faults, folded, remark))
            @if let Some(good) = good {
                @let folded = good.steps.iter().take(folded).take_while(is_folded).count();
                (column(good, Some(failed), &[], folded, "without a fault"))
            }
        }
        p.quiet {
            @if good.is_some() { "A shaded call has no counterpart in the other trace. " }
            "Calls belong to an action by their values or their transaction, unless they are marked as inferred from \
             their time."
        }
    }
}

fn column(trace: &Trace, other: Option<&Trace>, faults: &[CallFault], folded: usize, remark: &str) -> Markup {
    let mut unmatched = BTreeMap::<_, isize>::new();
    other
        .iter()
        .flat_map(|other| &other.steps)
        .for_each(|step| *unmatched.entry(kind(step)).or_default() += 1);
    let mut is_extra = |step| *unmatched.entry(kind(step)).and_modify(|left| *left -= 1).or_insert(-1) < 0;
    let rows = Vec::from_iter(trace.steps.iter().map(|step| {
        row(step, is_extra(step) && other.is_some(), faults.iter().find(|fault| Some(fault.arm) == step.arm))
    }));
    html! {
        section {
            h4 { (printable(&trace.action)) " " (trace.number) br; (remark) }
            @if folded > 0 {
                details { summary { (count(folded, "earlier call")) } ol { @for row in &rows[..folded] { (row) } } }
            }
            ol { @for row in &rows[folded..] { (row) } }
            @if trace.left_out > 0 { p.quiet { "And " (count(trace.left_out, "more call")) "." } }
        }
    }
}

/// The request, unless the name of the call already ends with it.
fn news(step: &Step) -> &str {
    if step.name.ends_with(&step.request) { "" } else { &step.request }
}

fn row(step: &Step, is_extra: bool, fault: Option<&CallFault>) -> Markup {
    html! {
        li.extra[is_extra].hit[fault.is_some()] {
            time { "+" (units::span(step.after_ns)) } " " span { (printable(&step.from)) " → " (printable(&step.to)) }
            @if step.basis < Basis::Transaction { " " small { "inferred" } }
            p { b { (shown(&step.name)) } " " code { (printable(news(step))) } }
            @if !step.status.is_empty() {
                p { span { "↩ " (printable(&step.status)) } " " code { (printable(&step.reply)) } }
            }
            @if let Some(fault) = fault { em { (prose(&capitalized(&fault.to_string()))) } }
        }
    }
}
