//! Converts cycles into anomalies: a sentence, the transactions and the proof.

use super::order::{CO, Forced, SO};
use super::plan::Plan;
use super::proof::{Proof, path};
use crate::graph::Arc;
use crate::history::Relation;
use crate::history::sentence::Mark::Detail;
use crate::transactions::txn::{Describer, Mop, NONE, Txns, title};
use crate::{Anomaly, Edge, Sentence, sentence};

/// Describes proofs in anomaly messages.
#[derive(Clone, Copy)]
pub(super) struct Explainer<'a> {
    pub(super) txns: &'a Txns<'a>,
    pub(super) describer: Describer<'a>,
}

impl<'a> Explainer<'a> {
    pub(super) fn new(txns: &'a Txns) -> Explainer<'a> {
        Explainer { txns, describer: Describer { txns } }
    }

    /// Builds the anomaly for a proof. All transactions in `plan`, which is small, form the witness.
    pub(super) fn proof(&self, plan: &Plan, kind: &str, proof: &Proof) -> Anomaly {
        let Proof { cycle, forced } = proof;
        let (key, steps, sentence) = if cycle.is_empty() {
            let steps: Vec<Sentence> = forced.iter().map(|edge| self.reason(plan, edge)).collect();
            let sentence = sentence!("{}{Detail}{}", title(kind), Sentence::join(&steps, "; "));
            (forced.first().map_or(NONE, |edge| edge.key), steps, sentence)
        } else {
            let steps: Vec<Sentence> = cycle.iter().map(|arc| self.step(plan, arc, forced)).collect();
            let sentence = sentence!(
                "{}{Detail}{}; no order satisfies all of this",
                title(kind),
                Sentence::join(&steps, "; ")
            );
            let drawn = cycle.iter().find(|arc| arc.label == CO).map(|arc| forced[arc.via as usize].key);
            (drawn.unwrap_or(NONE), steps, sentence)
        };
        let mut anomaly = self.describer.anomaly(kind, key, sentence, &plan.origin);
        anomaly.steps = steps;
        anomaly.edges = cycle.iter().map(|arc| self.edge(plan, arc, forced)).collect();
        anomaly
    }

    fn edge(&self, plan: &Plan, arc: &Arc, forced: &[Forced]) -> Edge {
        let kind = match arc.label {
            SO => Relation::Session.name().to_owned(),
            CO => {
                let Forced { by, key, .. } = forced[arc.via as usize];
                let by = self.describer.name(plan.origin[by as usize]);
                let key = self.txns.object(key);
                format!("commit order because {} read {} from the later", by.as_str(), key.as_str())
            }
            _ => Relation::ReadsFrom.on(self.txns.object(arc.via).as_str()),
        };
        Edge {
            from: self.describer.event(plan.origin[arc.from as usize]),
            to: self.describer.event(plan.origin[arc.to as usize]),
            kind,
        }
    }

    /// Explains why the edge's source comes before its target.
    fn step(&self, plan: &Plan, arc: &Arc, forced: &[Forced]) -> Sentence {
        let [from, to] = [arc.from, arc.to].map(|node| plan.origin[node as usize]);
        match arc.label {
            SO => {
                sentence!(
                    "{} came before {} in the same session",
                    self.describer.name(from),
                    self.describer.name(to)
                )
            }
            CO => {
                let edge = &forced[arc.via as usize];
                sentence!(
                    "{}, so {} commits before {}",
                    self.reason(plan, edge),
                    self.describer.name(from),
                    self.describer.name(to)
                )
            }
            _ => sentence!(
                "{} read {} from {}",
                self.describer.name(to),
                self.seen(to, from, arc.via),
                self.describer.name(from)
            ),
        }
    }

    /// Explains a forced edge: a transaction read one version although it had seen the writer of another.
    fn reason(&self, plan: &Plan, edge: &Forced) -> Sentence {
        let [by, from] = [edge.by, edge.from].map(|node| plan.origin[node as usize]);
        let to = if edge.to == NONE { NONE } else { plan.origin[edge.to as usize] };
        let written = self.txns.written(from, edge.key).last().unwrap_or(NONE);
        let reads = plan.reads.row(edge.by).iter().any(|read| read.from == edge.from);
        let known = if reads {
            sentence!("read from {}", self.describer.name(from))
        } else {
            let path = path(plan, edge.from, edge.by);
            let through: Vec<Sentence> = path[1..path.len() - 1]
                .iter()
                .map(|&node| self.describer.name(plan.origin[node as usize]))
                .collect();
            match through.as_slice() {
                [] => sentence!("came after {} in the same session", self.describer.name(from)),
                _ => {
                    sentence!(
                        "came, by way of {}, after {}",
                        Sentence::join(&through, " and "),
                        self.describer.name(from)
                    )
                }
            }
        };
        sentence!(
            "{} read {}, although it {known}, and the latter wrote {}",
            self.describer.name(by),
            self.seen(by, to, edge.key),
            self.describer.version(edge.key, written)
        )
    }

    /// The version of `key` that `txn` read from `writer`, as text.
    fn seen(&self, txn: u32, writer: u32, key: u32) -> Sentence {
        let read = self.txns.mops(txn).iter().find_map(|mop| match *mop {
            Mop::Get { key: of_key, element } if of_key == key && self.txns.writer_of(element) == writer => {
                Some(element)
            }
            _ => None,
        });
        self.describer.version(key, read.unwrap_or(NONE))
    }
}
