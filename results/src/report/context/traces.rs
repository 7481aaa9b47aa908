//! The trace of the action that a broken rule names, beside that of the same action when it went well.

use std::collections::BTreeMap;

use maud::{Markup, html};
use squall_history::node_names::service;
use squall_history::text::{count, printable};

use crate::CallFault;
use crate::calls::shown;
use crate::report::html::{capitalized, prose};
use crate::report::units;
use crate::store::traces::{Basis, Comparison, Step, Trace};

pub(super) fn render(Comparison { failed, good, .. }: &Comparison, faults: &[CallFault]) -> Markup {
    html! {
        div.traces {
            (column(failed, good.as_ref(), faults, "which the rule names"))
            @if let Some(good) = good { (column(good, Some(failed), &[], "which had no fault")) }
        }
        p.quiet {
            @if good.is_some() { "A shaded call has no counterpart in the other trace. " }
            "Calls belong to an action by their values or their transaction, unless they are marked as inferred from \
             their time."
        }
    }
}

fn column(trace: &Trace, other: Option<&Trace>, faults: &[CallFault], remark: &str) -> Markup {
    fn kind(step: &Step) -> (&str, &str) {
        (service(&step.from), &step.name)
    }
    let mut unmatched = BTreeMap::<_, isize>::new();
    other
        .iter()
        .flat_map(|other| &other.steps)
        .for_each(|step| *unmatched.entry(kind(step)).or_default() += 1);
    let mut is_extra = |step| *unmatched.entry(kind(step)).and_modify(|left| *left -= 1).or_insert(-1) < 0;
    html! {
        section {
            h4 { (printable(&trace.action)) " " (trace.number) ", " (remark) }
            ol {
                @for step in &trace.steps {
                    @let fault = faults.iter().find(|fault| Some(fault.arm) == step.arm);
                    li.extra[is_extra(step) && other.is_some()].hit[fault.is_some()] {
                        time { "+" (units::span(step.after_ns)) }
                        div {
                            span { (printable(&step.from)) " → " (printable(&step.to)) } " " b { (shown(&step.name)) }
                            @if step.basis < Basis::Transaction { " " small { "inferred" } }
                            p {
                                code { (printable(&step.request)) }
                                @if !step.status.is_empty() { " " span { "↩ " (printable(&step.status)) } }
                                " " code { (printable(&step.reply)) }
                            }
                            @if let Some(fault) = fault { em { (prose(&capitalized(&fault.to_string()))) } }
                        }
                    }
                }
            }
            @if trace.left_out > 0 { p.quiet { "And " (count(trace.left_out, "more call")) "." } }
        }
    }
}
