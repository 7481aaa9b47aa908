//! Describes register operations in anomaly messages.

use std::collections::HashMap;

use super::{Kv, NONE, Source};
use crate::history::Relation;
use crate::{Anomaly, Sentence, sentence};

/// Formats operations and builds anomalies from them.
pub(crate) struct Describer<'a> {
    pub(crate) kv: &'a Kv<'a>,
    /// If set, causal paths follow reads-from edges only on this key.
    pub(crate) within: Option<u32>,
}

impl Describer<'_> {
    /// The anomaly for the first read of a value that was never written, or written only by a failed operation.
    pub(crate) fn unwritten_read(&self) -> Option<Anomaly> {
        for (id, op) in (0..).zip(&self.kv.ops) {
            match op.source {
                Source::ThinAir => return Some(self.thin_air(id)),
                Source::Aborted(event) => {
                    let sentence = sentence!("{}, which only a failed operation wrote", self.did_read(id));
                    let mut anomaly = self.anomaly("aborted-read", id, sentence, &[id]);
                    anomaly.witness.insert(0, event as usize);
                    return Some(anomaly);
                }
                _ => {}
            }
        }
        None
    }

    /// A read of a value that was never written.
    pub(crate) fn thin_air(&self, read: u32) -> Anomaly {
        let sentence = sentence!("{}, a value that was never written", self.did_read(read));
        self.anomaly("thin-air-read", read, sentence, &[read])
    }

    pub(crate) fn event(&self, op: u32) -> usize {
        self.kv.ops[op as usize].event() as usize
    }

    pub(crate) fn process(&self, op: u32) -> Sentence {
        self.kv.history.get(self.event(op)).actor()
    }

    pub(crate) fn at(&self, event: usize) -> Sentence {
        self.kv.history.moment(event)
    }

    /// An interned value as text.
    pub(crate) fn value(&self, value: u32) -> String {
        self.kv.registers.values.value(value).to_string()
    }

    /// The value that `op` wrote, as text.
    pub(crate) fn wrote(&self, op: u32) -> String {
        self.value(self.kv.ops[op as usize].wrote)
    }

    /// The value that `op` read, as text.
    pub(crate) fn read(&self, op: u32) -> String {
        match self.kv.ops[op as usize].read {
            read if read == self.kv.registers.initial => "the initial value".to_owned(),
            read => self.value(read),
        }
    }

    pub(crate) fn source_key(&self, op: u32) -> Sentence {
        self.kv.registers.key_phrase("from", self.kv.ops[op as usize].key)
    }

    /// Names an operation, such as `write of 7 to key 2 by process 3 at 1.204 s`.
    pub(crate) fn name(&self, op: u32) -> Sentence {
        let registers = &self.kv.registers;
        let access = &self.kv.ops[op as usize];
        let at = self.at(self.event(op));
        let what = if access.wrote == NONE {
            sentence!("read of {}{}", self.read(op), registers.key_phrase("from", access.key))
        } else if access.read == NONE {
            sentence!("write of {}{}", self.wrote(op), registers.key_phrase("to", access.key))
        } else {
            let key = registers.key_phrase("at", access.key);
            sentence!("cas of {} to {}{key}", self.read(op), self.wrote(op))
        };
        sentence!("{what} by {} at {at}", self.process(op))
    }

    /// Describes a read as a clause, such as `process 3 read 7 from key 2 at 1.204 s`.
    pub(crate) fn did_read(&self, op: u32) -> Sentence {
        let at = self.at(self.event(op));
        sentence!("{} read {}{} at {at}", self.process(op), self.read(op), self.source_key(op))
    }

    pub(crate) fn anomaly(&self, kind: &str, op: u32, sentence: Sentence, witness: &[u32]) -> Anomaly {
        let mut events: Vec<usize> =
            witness.iter().flat_map(|&op| self.proof(op)).map(|op| self.event(op)).collect();
        events.sort_unstable();
        events.dedup();
        let key = self.kv.registers.key(self.kv.ops[op as usize].key);
        Anomaly { key, ..Anomaly::new(kind, sentence, events) }
    }

    /// The operation and, if its outcome is unknown, the reads that prove it took effect.
    fn proof(&self, op: u32) -> Vec<u32> {
        let mut proof = vec![op];
        let mut last = op;
        while self.kv.ops[last as usize].complete == NONE
            && let Some(reader) =
                (0..).zip(&self.kv.ops).find_map(|(id, op)| (op.source == Source::Write(last)).then_some(id))
            && !proof.contains(&reader)
        {
            proof.push(reader);
            last = reader;
        }
        proof
    }

    /// Adds to the anomaly a reads-from edge from `write` to `read`, and the proof step that explains it.
    pub(crate) fn reads_from(&self, anomaly: &mut Anomaly, write: u32, read: u32) {
        anomaly.steps.push(sentence!("{} saw what the {} wrote", self.name(read), self.name(write)));
        self.edge(anomaly, write, read, Relation::ReadsFrom);
    }

    /// Adds an edge to the anomaly, unless it is already there.
    pub(crate) fn edge(&self, anomaly: &mut Anomaly, from: u32, to: u32, kind: Relation) {
        let edge = kind.edge(self.event(from), self.event(to));
        if !anomaly.edges.contains(&edge) {
            anomaly.edges.push(edge);
        }
    }

    /// Adds to the anomaly the edge and the proof steps that show that `from` causally precedes `to`.
    pub(crate) fn causal(&self, anomaly: &mut Anomaly, from: u32, to: u32) {
        let path = self.path(from, to);
        let sessions = path.iter().all(|&(_, kind)| kind == Relation::Session);
        let kind = match path.as_slice() {
            &[(_, kind)] => kind,
            _ if sessions && !path.is_empty() => Relation::Session,
            _ => Relation::Causal,
        };
        self.edge(anomaly, from, to, kind);
        let mut at = from;
        for (op, kind) in path {
            anomaly.steps.push(match kind {
                Relation::Session => sentence!("{}, then {} (session order)", self.name(at), self.name(op)),
                _ => sentence!("{}, then {}, which saw it", self.name(at), self.name(op)),
            });
            at = op;
        }
    }

    /// The shortest path from `from` to `to` by session order and reads-from. Consecutive steps within a session are
    /// merged. Empty if there is no path.
    pub(crate) fn path(&self, from: u32, to: u32) -> Vec<(u32, Relation)> {
        let mut next: HashMap<u32, (u32, Relation)> = HashMap::new();
        let mut layer = vec![to];
        while !layer.is_empty() && !next.contains_key(&from) {
            let mut before = Vec::new();
            for op in layer {
                let counts = self.within.is_none_or(|key| self.kv.ops[op as usize].key == key);
                let source = if counts { self.kv.source(op) } else { None };
                let steps = [(self.kv.previous(op), Relation::Session), (source, Relation::ReadsFrom)];
                for (step, kind) in steps {
                    if let Some(step) = step.filter(|step| *step != to && !next.contains_key(step)) {
                        next.insert(step, (op, kind));
                        before.push(step);
                    }
                }
            }
            layer = before;
        }
        let mut path: Vec<(u32, Relation)> = Vec::new();
        let mut at = from;
        while let Some(&(op, kind)) = next.get(&at) {
            match path.last_mut() {
                Some(last) if last.1 == kind && kind == Relation::Session => last.0 = op,
                _ => path.push((op, kind)),
            }
            at = op;
            if at == to {
                break;
            }
        }
        path
    }
}
