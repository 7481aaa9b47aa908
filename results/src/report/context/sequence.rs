//! The faults at calls in a card, each with a sequence diagram of the calls around it.
//!
//! Unlike a trace, the diagram needs no action, and also serves workloads and crashes. It follows
//! threads: that of the caller, and the one of the callee that was the first to make a call after the request.

use std::collections::BTreeSet;

use maud::{Markup, html};
use squall_history::text::{count, printable, thousands};

use crate::calls::{Act, shown};
use crate::report::anomaly::Found;
use crate::report::html::prose;
use crate::report::units;
use crate::{CallFault, CallRecord};

/// Calls are recorded from this long before a request until this long after its fault.
const BEFORE_NS: u64 = 1_000_000_000;
const AFTER_NS: u64 = 3_000_000_000;

/// The maximum numbers of requests and of nodes in a diagram.
const CALLS_MAX: usize = 14;
const NODES_MAX: usize = 6;

/// The maximum number of calls that are shown for the callee's handling of a request, and for a restart.
const CONSEQUENCES_MAX: usize = 3;

/// The maximum number of faults that a card lists.
const FAULTS_MAX: usize = 20;

/// The share of its way after which an arrow ends if its message does not arrive.
const CUT_AT: f64 = 0.6;

/// The calls around a fault.
pub(in crate::report) struct Sequence<'a> {
    fault: &'a CallFault,
    /// The request at which the fault was injected.
    hit: &'a CallRecord,
    /// The requests to show, in order of time.
    calls: Vec<&'a CallRecord>,
    left_out: usize,
}

/// A row of the diagram.
enum Row<'a> {
    Request(&'a CallRecord),
    /// The reply to the hit request.
    Reply,
    /// A fault on a node, such as a kill.
    Mark,
}

impl<'a> Sequence<'a> {
    /// `None` if the request of the fault was not recorded.
    pub(in crate::report) fn around(fault: &'a CallFault, all: &'a [CallRecord]) -> Option<Sequence<'a>> {
        let hit = all.iter().find(|call| call.arm == Some(fault.arm) && call.from == fault.caller)?;
        let times =
            hit.time_ns.saturating_sub(BEFORE_NS)..=hit.time_ns.max(fault.time_ns).saturating_add(AFTER_NS);
        let window = Vec::from_iter(all.iter().filter(|call| times.contains(&call.time_ns)));
        let at = window.iter().position(|call| std::ptr::eq(*call, hit))?;
        let (mut chosen, mut nodes) = (BTreeSet::new(), BTreeSet::new());
        let rest = (0..window.len()).filter(|_| window.len() <= CALLS_MAX);
        for at in by_relevance(fault, &window, at).into_iter().chain(rest) {
            let ends = BTreeSet::from([&window[at].from, &window[at].to]);
            if chosen.len() < CALLS_MAX && nodes.union(&ends).count() <= NODES_MAX {
                chosen.insert(at);
                nodes.extend(ends);
            }
        }
        let calls = Vec::from_iter(chosen.into_iter().map(|at| window[at]));
        Some(Sequence { fault, hit, left_out: window.len() - calls.len(), calls })
    }

    fn is_hit(&self, call: &CallRecord) -> bool {
        std::ptr::eq(call, self.hit)
    }

    fn rows(&self) -> Vec<Row<'a>> {
        let mut rows = Vec::from_iter(self.calls.iter().copied().map(Row::Request));
        let hit = self.calls.iter().position(|call| self.is_hit(call)).unwrap_or_default();
        let replied = self.calls.partition_point(|call| call.time_ns <= self.fault.time_ns).max(hit + 1);
        let (at, more) = match self.fault.effect() {
            Act::LoseRequest => (hit, vec![]),
            Act::Error => (hit + 1, vec![Row::Reply]),
            Act::LoseReply | Act::DelayReply | Act::ErrorAfter | Act::Duplicate => {
                (replied, vec![Row::Reply])
            }
            _ if self.fault.is_at_reply() => (replied, vec![Row::Reply, Row::Mark]),
            _ => (hit, vec![Row::Mark]),
        };
        rows.splice(at..at, more);
        rows
    }

    /// The nodes from left to right: in order of their first call, and those that make none last.
    fn nodes(&self) -> Vec<&'a str> {
        let callers = self.calls.iter().map(|call| &call.from);
        let mut nodes: Vec<&str> = Vec::new();
        for node in [&self.hit.from].into_iter().chain(callers).chain(self.calls.iter().map(|call| &call.to))
        {
            if !nodes.contains(&node.as_str()) {
                nodes.push(node);
            }
        }
        nodes
    }

    /// The time of a row relative to the hit request.
    fn offset(&self, time_ns: u64) -> String {
        let sign = if time_ns < self.hit.time_ns { '−' } else { '+' };
        format!("{sign}{}", units::span(time_ns.abs_diff(self.hit.time_ns)))
    }

    /// The requests as lines of text.
    pub(in crate::report) fn lines(&self) -> Vec<String> {
        let line = |call: &&CallRecord| {
            let mark = if self.is_hit(call) { "   <- the fault" } else { "" };
            format!(
                "{} {} -> {} {}{mark}",
                units::moment(call.time_ns),
                call.from,
                call.to,
                shown(&call.name)
            )
        };
        self.calls.iter().map(line).chain(self.omission()).collect()
    }

    fn omission(&self) -> Option<String> {
        let verb = if self.left_out == 1 { "is" } else { "are" };
        (self.left_out > 0).then(|| format!("{} {verb} left out.", count(self.left_out, "other call")))
    }

    fn render(&self) -> Markup {
        let nodes = self.nodes();
        html! {
            figure.sequence {
                div.scroll tabindex="0" { div style=(format!("--nodes: {}", nodes.len())) {
                    div.parties { @for node in &nodes { b title=(printable(node)) { (printable(node)) } } }
                    ol aria-label="Sequence diagram" { @for row in self.rows() { (self.row(&row, &nodes)) } }
                } }
                figcaption {
                    "Time runs downwards, not to scale. Only the call with the fault has its reply drawn. "
                    @if self.calls.iter().any(|call| self.is_repeated(call)) {
                        "A later call in bold has the same name, and may be a retry. "
                    }
                    @if let Some(omission) = self.omission() { (omission) }
                }
            }
        }
    }

    fn is_repeated(&self, call: &CallRecord) -> bool {
        call.time_ns > self.hit.time_ns && call.name == self.hit.name
    }

    fn row(&self, row: &Row<'_>, nodes: &[&str]) -> Markup {
        // The position of a lifeline, in percent.
        let x = |node: &str| {
            let at = nodes.iter().position(|it| *it == node)?;
            Some((at as f64 + 0.5) * 100.0 / nodes.len() as f64)
        };
        let ends = |call: &CallRecord| [&call.from, &call.to].map(|node| x(node).unwrap_or_default());
        let partway = |from: f64, to: f64| from + (to - from) * CUT_AT;
        let (fault, [caller, callee]) = (self.fault, ends(self.hit));
        let (effect, done) = (fault.effect(), fault.participle());
        match *row {
            Row::Request(call) if self.is_hit(call) => {
                let is_unsent =
                    effect == Act::Kill && !fault.is_at_reply() && fault.victims() == fault.caller;
                let (class, to, note) = match effect {
                    Act::LoseRequest => ("hit bad cut", partway(caller, callee), done),
                    Act::Error => ("hit", partway(caller, callee), String::new()),
                    _ if is_unsent => ("hit cut unsent", partway(caller, callee), "never sent".to_owned()),
                    _ => ("hit", callee, String::new()),
                };
                arrow(class, &units::moment(call.time_ns), [caller, to], Some(call), &note)
            }
            Row::Request(call) => {
                let class = if self.is_repeated(call) { "repeated" } else { "" };
                let note = if call.arm.is_some() { "another fault" } else { "" };
                arrow(class, &self.offset(call.time_ns), ends(call), Some(call), note)
            }
            Row::Reply => {
                let (class, ends, note) = match effect {
                    Act::LoseReply => {
                        ("reply bad cut", [callee, partway(callee, caller)], format!("reply {done}"))
                    }
                    Act::DelayReply => ("reply bad", [callee, caller], format!("reply {done}")),
                    Act::Error => ("reply bad", [partway(caller, callee), caller], done),
                    Act::Duplicate => ("reply bad", [caller, callee], done),
                    Act::ErrorAfter => ("reply bad", [callee, caller], done),
                    _ => ("reply", [callee, caller], "reply".to_owned()),
                };
                arrow(class, &self.offset(fault.time_ns.max(self.hit.time_ns)), ends, None, &note)
            }
            Row::Mark => {
                let at = fault.nodes.first().and_then(|node| x(node)).unwrap_or(caller);
                html! {
                    li.mark { time {} div style=(format!("--left: {at:.2}%")) {
                        p { em { (printable(&format!("{} {done}", fault.victims()))) } }
                    } }
                }
            }
        }
    }
}

/// A row with an arrow between two positions. The arrow of a reply has no `call`.
fn arrow(class: &str, time: &str, [from, to]: [f64; 2], call: Option<&CallRecord>, note: &str) -> Markup {
    let style = format!("--left: {:.2}%; --width: {:.2}%", from.min(to), (from - to).abs());
    let title = call.map(|it| format!("{} to {}, thread {}: {}", it.from, it.to, it.thread, it.name));
    html! {
        li.(class) title=[title.as_deref().map(printable)] {
            time { (time) }
            div style=(style) {
                p {
                    @if let Some(call) = call { code { (shown(&call.name)) } }
                    @if !note.is_empty() { em { (note) } }
                }
                i.leftwards[to < from] {}
            }
        }
    }
}

/// The indices of the calls in `window` that are related to the one at `hit`, the most telling first.
fn by_relevance(fault: &CallFault, window: &[&CallRecord], hit: usize) -> Vec<usize> {
    let is_same_thread =
        |a: usize, b: usize| window[a].from == window[b].from && window[a].thread == window[b].thread;
    let is_same_name = |at: &usize| window[*at].name == window[hit].name;
    let later = hit + 1..window.len();
    let before = Vec::from_iter((0..hit).rev().filter(|&at| is_same_thread(at, hit)));
    let after = Vec::from_iter(later.clone().filter(|&at| is_same_thread(at, hit)));
    // The calls that the callee made for a request until a certain time.
    let handling = |request: usize, until_ns: u64| {
        let meanwhile = (request + 1..window.len()).take_while(|&at| window[at].time_ns <= until_ns);
        let own = Vec::from_iter(meanwhile.filter(|&at| window[at].from == window[request].to));
        Vec::from_iter(own.iter().copied().filter(|&at| is_same_thread(at, own[0])).take(CONSEQUENCES_MAX))
    };
    // A thread that makes no further call has ended or is stuck, so a retry would come from another one.
    let since_fault = later.filter(|&at| after.is_empty() && window[at].time_ns > fault.time_ns);
    let retry = after.iter().copied().chain(since_fault.clone()).find(is_same_name);
    let mut order = Vec::from_iter([hit].into_iter().chain(retry));
    if fault.is_at_reply() {
        order.extend(handling(hit, fault.time_ns));
    }
    if let Some(retry) = retry {
        let next = (retry + 1..window.len()).find(|&at| is_same_thread(at, retry));
        order.extend(handling(retry, next.map_or(u64::MAX, |at| window[at].time_ns)));
    }
    order.extend(since_fault.filter(|&at| window[at].from == fault.caller).take(CONSEQUENCES_MAX));
    for nth in 0..CALLS_MAX {
        order.extend(after.get(nth).into_iter().chain(before.get(nth)));
    }
    order
}

/// The faults at calls before an anomaly. Each has a diagram if `calls` has its request.
pub(super) fn render(found: &Found<'_>, calls: &[CallRecord]) -> Markup {
    let story = &found.calls;
    let diagram = |fault| Sequence::around(fault, calls).map(|sequence| sequence.render());
    // The damage was probably done during an operation of the witness, so one such fault starts expanded.
    let is_met =
        |it: &CallFault| found.rows.iter().any(|row| (row.start_ns..=row.end_ns).contains(&it.time_ns));
    let mut listed = Vec::from_iter(&story.faults);
    listed.sort_by_key(|fault| std::cmp::Reverse((fault.suspicion, is_met(fault))));
    listed.truncate(FAULTS_MAX);
    listed.sort_by_key(|fault| fault.time_ns);
    let open =
        listed.iter().find(|fault| is_met(fault)).copied().or(story.cause.as_ref()).map(|fault| fault.id);
    html! {
        @if let [fault] = &story.faults[..] {
            h4 { "The fault at a call" }
            p.call-fault { (prose(&format!("At {}, {fault}.", units::moment(fault.time_ns)))) }
            @if let Some(diagram) = diagram(fault) { (diagram) }
        } @else if !story.is_empty() {
            h4 { (thousands(story.faults.len())) " faults at calls came before it" }
            @if story.cause.is_none() {
                p.quiet { "To find the cause among them, use " code { "squall shrink" } "." }
            }
            @for fault in &listed {
                @let line = html! {
                    time { (units::moment(fault.time_ns)) } " "
                    span {
                        (prose(&fault.to_string()))
                        @if is_met(fault) { " " small { "during one of its operations" } }
                    }
                };
                @if let Some(diagram) = diagram(fault) {
                    details.call-fault open[open == Some(fault.id)] { summary { (line) } (diagram) }
                } @else {
                    p.call-fault.listed { (line) }
                }
            }
            @if story.faults.len() > FAULTS_MAX { p.quiet { "And " (story.faults.len() - FAULTS_MAX) " more." } }
        }
    }
}
