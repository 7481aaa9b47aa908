//! Bad patterns as anomalies: a sentence, the operations, and the proof.

use super::cc::{Pattern, Step};
use crate::history::Relation;
use crate::history::sentence::Mark::Detail;
use crate::registers::{Describer, Kv};
use crate::{Anomaly, Sentence, sentence};

/// Converts a bad pattern to an anomaly.
pub(crate) fn explain(kv: &Kv, pattern: &Pattern) -> Anomaly {
    let describer = &Describer { kv, within: None };
    match *pattern {
        Pattern::ThinAirRead { read } => describer.thin_air(read),
        Pattern::AbortedRead { event, read } => aborted(describer, event, read),
        Pattern::WriteCoRead { old, new, read } => overwritten(describer, old, new, read),
        Pattern::WriteCoInitRead { write, read } => initial(describer, "write-co-init-read", write, read),
        Pattern::WriteHbInitRead { write, read } => initial(describer, "write-hb-init-read", write, read),
        Pattern::CyclicCo(ref circle) => {
            let steps: Vec<Step> = (0..circle.len())
                .flat_map(|i| {
                    let (read, write) = circle[i];
                    let (next, _) = circle[(i + 1) % circle.len()];
                    [Step::Causal { from: next, to: write }, Step::Causal { from: write, to: read }]
                })
                .filter(|step| !matches!(step, Step::Causal { from, to } if from == to))
                .collect();
            cycle(
                describer,
                "cyclic-co",
                "each comes causally before the next, and the last before the first",
                &steps,
            )
        }
        Pattern::CyclicCf(ref steps) => cycle(
            describer,
            "cyclic-cf",
            "no single order of the conflicting writes explains all reads",
            steps,
        ),
        Pattern::CyclicHb(ref steps) => cycle(
            describer,
            "cyclic-hb",
            "no single order of the writes explains all reads of the session",
            steps,
        ),
    }
}

fn aborted(describer: &Describer, event: u32, read: u32) -> Anomaly {
    let failed = describer.kv.history.get(event as usize);
    let sentence = sentence!(
        "{}, which only the failed {} of {} wrote",
        describer.did_read(read),
        failed.f(),
        Sentence::process(failed.process())
    );
    let mut anomaly = describer.anomaly("aborted-read", read, sentence, &[read]);
    anomaly.witness.insert(0, event as usize);
    anomaly.edges.push(Relation::ReadsFrom.edge(event as usize, describer.event(read)));
    anomaly
}

fn overwritten(describer: &Describer, old: u32, new: u32, read: u32) -> Anomaly {
    let sentence = sentence!(
        "{}{}, although {} was causally overwritten by {}",
        describer.did_read(read),
        knowing(describer, new, read),
        describer.wrote(old),
        describer.wrote(new)
    );
    let mut anomaly = describer.anomaly("write-co-read", read, sentence, &[old, new, read]);
    describer.causal(&mut anomaly, old, new);
    describer.causal(&mut anomaly, new, read);
    describer.reads_from(&mut anomaly, old, read);
    anomaly
}

/// A phrase that says how the session of `read` learned of `write`.
fn knowing(describer: &Describer, write: u32, read: u32) -> Sentence {
    let session = describer.kv.ops[read as usize].session;
    if describer.kv.ops[write as usize].session == session {
        return sentence!(" after writing {}", describer.wrote(write));
    }
    let start = describer.kv.session(session as usize).start;
    match (start..read).rev().any(|op| describer.kv.source(op) == Some(write)) {
        true => sentence!(" after reading {}", describer.wrote(write)),
        false => Sentence::default(),
    }
}

fn initial(describer: &Describer, kind: &str, write: u32, read: u32) -> Anomaly {
    let order =
        if kind == "write-co-init-read" { "causally before" } else { "before, in every order that fits," };
    let sentence = sentence!(
        "{}{}, although the {} comes {order} that read",
        describer.did_read(read),
        knowing(describer, write, read),
        describer.name(write)
    );
    let mut anomaly = describer.anomaly(kind, read, sentence, &[write, read]);
    describer.causal(&mut anomaly, write, read);
    anomaly
}

fn cycle(describer: &Describer, kind: &str, why: &str, steps: &[Step]) -> Anomaly {
    let mut ops: Vec<u32> = Vec::new();
    for step in steps {
        match *step {
            Step::Causal { from, to } => ops.extend([from, to]),
            Step::Conflict { from, to, read } => ops.extend([from, to, read]),
        }
    }
    ops.sort_unstable();
    ops.dedup();
    let first = match steps[0] {
        Step::Causal { from, .. } | Step::Conflict { from, .. } => from,
    };
    let names: Vec<Sentence> = ops.iter().map(|&op| describer.name(op)).collect();
    let sentence = sentence!("{why}{Detail}{}", Sentence::join(&names, "; "));
    let mut anomaly = describer.anomaly(kind, first, sentence, &ops);
    for step in steps {
        match *step {
            Step::Causal { from, to } => describer.causal(&mut anomaly, from, to),
            Step::Conflict { from, to, read } => conflict(describer, &mut anomaly, from, to, read),
        }
    }
    anomaly
}

fn conflict(describer: &Describer, anomaly: &mut Anomaly, from: u32, to: u32, read: u32) {
    anomaly.steps.push(sentence!(
        "{} must come before {}: {} with {} in its past",
        describer.wrote(from),
        describer.wrote(to),
        describer.did_read(read),
        describer.wrote(from)
    ));
    describer.edge(anomaly, from, to, Relation::Conflict);
    describer.reads_from(anomaly, to, read);
}

/// The operations of a pattern, plus those on the causal paths between them.
pub(crate) fn ops(kv: &Kv, pattern: &Pattern) -> Vec<u32> {
    let describer = Describer { kv, within: None };
    let mut ops = Vec::new();
    match *pattern {
        Pattern::ThinAirRead { read } | Pattern::AbortedRead { read, .. } => ops.push(read),
        Pattern::WriteCoInitRead { write, read } | Pattern::WriteHbInitRead { write, read } => {
            ops.extend(way(&describer, write, read));
        }
        Pattern::WriteCoRead { old, new, read } => {
            ops.extend(way(&describer, old, new));
            ops.extend(way(&describer, new, read));
        }
        Pattern::CyclicCo(ref circle) => circle.iter().for_each(|&(read, write)| ops.extend([read, write])),
        Pattern::CyclicCf(ref steps) | Pattern::CyclicHb(ref steps) => {
            for step in steps {
                match *step {
                    Step::Causal { from, to } => ops.extend(way(&describer, from, to)),
                    Step::Conflict { from, read, .. } => ops.extend(way(&describer, from, read)),
                }
            }
        }
    }
    ops
}

/// Two operations, and those on the causal path between them.
fn way(describer: &Describer<'_>, from: u32, to: u32) -> impl Iterator<Item = u32> {
    [from, to].into_iter().chain(describer.path(from, to).into_iter().map(|(op, _)| op))
}

/// The session whose view a bad pattern of CM or PRAM violates.
pub(crate) fn session(kv: &Kv, pattern: &Pattern) -> u32 {
    let read = match *pattern {
        Pattern::CyclicHb(ref steps) | Pattern::CyclicCf(ref steps) => {
            steps.iter().find_map(|step| match *step {
                Step::Conflict { read, .. } => Some(read),
                Step::Causal { .. } => None,
            })
        }
        Pattern::CyclicCo(ref circle) => circle.first().map(|&(read, _)| read),
        Pattern::WriteHbInitRead { read, .. }
        | Pattern::WriteCoInitRead { read, .. }
        | Pattern::WriteCoRead { read, .. }
        | Pattern::ThinAirRead { read }
        | Pattern::AbortedRead { read, .. } => Some(read),
    };
    read.map_or(0, |read| kv.ops[read as usize].session)
}

/// All operations causally before the end of a session.
pub(crate) fn past(kv: &Kv, session: u32) -> Vec<u32> {
    let mut seen = vec![false; kv.ops.len()];
    let mut past: Vec<u32> = kv.session(session as usize).last().into_iter().collect();
    let mut at = 0;
    while let Some(&op) = past.get(at) {
        at += 1;
        for before in [kv.previous(op), kv.source(op)].into_iter().flatten() {
            if !std::mem::replace(&mut seen[before as usize], true) {
                past.push(before);
            }
        }
    }
    past.sort_unstable();
    past.dedup();
    past
}
