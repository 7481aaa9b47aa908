//! Converts direct anomalies and cycles into reported anomalies: a sentence, the transactions and the proof.

use super::cycles::Cycle;
use super::deps::{PROCESS, REALTIME, RW, RWI, WR, WW};
use super::direct_anomalies::DirectAnomaly;
use super::lists::Orders;
use super::registers::Registers;
use crate::graph::Arc;
use crate::history::COMPARED_TWICE;
use crate::history::Relation;
use crate::history::sentence::Mark::Detail;
use crate::transactions::txn::{Mop, NONE, Txns, title};
use crate::{Anomaly, Sentence, sentence};

/// The maximum number of a cycle's steps that an anomaly's one-sentence summary mentions. Its proof lists all steps.
const TOLD: usize = 12;

/// The source of the version order.
#[derive(Clone, Copy, Debug)]
pub(super) enum Known<'a> {
    Lists(&'a Orders<'a>),
    Registers(&'a Registers<'a>),
}

/// Describes transactions in anomaly messages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Describer<'a> {
    pub(super) txns: &'a Txns<'a>,
    pub(super) known: Known<'a>,
}

impl Describer<'_> {
    /// Converts a direct anomaly into a reported one.
    pub(super) fn fault(&self, fault: &DirectAnomaly) -> Anomaly {
        match *fault {
            DirectAnomaly::Internal { txn, key, ref expected, ref got } => {
                let (expected, got) = match self.known {
                    Known::Lists(_) => {
                        (format!("the list had to be or end with {}", self.list(expected)), self.list(got))
                    }
                    Known::Registers(_) => {
                        (format!("it had to be {}", self.value(expected[0])), self.value(got[0]))
                    }
                };
                let name = self.name(txn);
                let object = self.txns.object(key);
                let sentence =
                    sentence!("{name} read {got} from {object}, but by its own operations {expected}");
                self.anomaly("internal", key, sentence, &[txn])
            }
            DirectAnomaly::FutureRead { txn, element } => {
                let sentence = sentence!(
                    "{} read {} before it {} it",
                    self.name(txn),
                    self.element(element),
                    self.wrote()
                );
                self.anomaly("future-read", self.key_of(element), sentence, &[txn])
            }
            DirectAnomaly::ThinAir { txn, element } | DirectAnomaly::Unwritten { txn, element } => {
                let name = self.name(txn);
                let element_name = self.element(element);
                let written = if matches!(self.known, Known::Lists(_)) { "appended" } else { "written" };
                let sentence = sentence!("{name} read {element_name}, which was never {written}");
                let kind = if matches!(fault, DirectAnomaly::ThinAir { .. }) {
                    "thin-air-read"
                } else {
                    "unwritten-read"
                };
                // A cas of unknown outcome has read its value only if another transaction saw its write.
                self.anomaly(kind, self.key_of(element), sentence, &self.txns.with_readers(&[txn]))
            }
            DirectAnomaly::Aborted { txn, element } => {
                let aborted = self.txns.elements[element as usize].aborted;
                let history = self.txns.history;
                let list = &self.txns.list;
                let began = list[aborted as usize].invoke;
                let is_later = list[txn as usize].complete().is_some_and(|end| end < began);
                let advice = if is_later && history.has_real_time() {
                    "it began only after the read had ended"
                } else if history.compared(&[self.event(aborted)]) {
                    COMPARED_TWICE
                } else {
                    "if it may have taken effect, record it as info"
                };
                let sentence = sentence!(
                    "{} read {}, which only {} {}, and that failed; {advice}",
                    self.name(txn),
                    self.element(element),
                    self.name(aborted),
                    self.wrote()
                );
                self.anomaly("G1a", self.key_of(element), sentence, &[aborted, txn])
            }
            DirectAnomaly::Intermediate { txn, element } => {
                let writer = self.writer(element);
                let sentence = match self.known {
                    Known::Lists(_) => sentence!(
                        "{} read a list that ends with {}, but {} appended more to that key",
                        self.name(txn),
                        self.element(element),
                        self.name(writer)
                    ),
                    Known::Registers(_) => sentence!(
                        "{} read {}, but {} wrote that key again after it",
                        self.name(txn),
                        self.element(element),
                        self.name(writer)
                    ),
                };
                self.anomaly("G1b", self.key_of(element), sentence, &[writer, txn])
            }
            _ => self.order_fault(fault),
        }
    }

    /// Like `fault`, for the anomalies that involve more than one version.
    fn order_fault(&self, fault: &DirectAnomaly) -> Anomaly {
        match *fault {
            DirectAnomaly::DirtyUpdate { aborted, committed, reader } => {
                let failed = self.txns.elements[aborted as usize].aborted;
                let writer = self.writer(committed);
                let sentence = sentence!(
                    "{} appended after {}, which the failed {} had appended",
                    self.name(writer),
                    self.element(aborted),
                    self.name(failed)
                );
                self.anomaly("dirty-update", self.key_of(committed), sentence, &[failed, writer, reader])
            }
            DirectAnomaly::Duplicate { txn, element } => {
                let sentence =
                    sentence!("{} read {} twice in one list", self.name(txn), self.element(element));
                self.anomaly("duplicate-elements", self.key_of(element), sentence, &[txn])
            }
            DirectAnomaly::Incompatible { txn, other, key } => {
                let object = self.txns.object(key);
                let told = match self.difference(txn, other, key) {
                    Some((place, got, known)) => sentence!(
                        "{} read {} in place {place}, and {} read {}",
                        self.name(txn),
                        self.value(got),
                        self.name(other),
                        self.value(known)
                    ),
                    None => {
                        sentence!("{} and {} read it in different orders", self.name(txn), self.name(other))
                    }
                };
                let sentence = sentence!("{object} has two histories{Detail}{told}");
                self.anomaly("incompatible-order", key, sentence, &[txn, other])
            }
            DirectAnomaly::Reordered { reader, earlier, later } => {
                let writer = self.writer(later);
                let sentence = sentence!(
                    "{} appended {} and then {}, but {} read the second without the first before it",
                    self.name(writer),
                    self.element(earlier),
                    self.element(later),
                    self.name(reader)
                );
                self.anomaly("reordered-append", self.key_of(later), sentence, &[writer, reader])
            }
            DirectAnomaly::LostUpdate { txn, other, key } => {
                let sentence = sentence!(
                    "{} read {} and then {} to it, without what {} {} in between",
                    self.name(other),
                    self.txns.object(key),
                    self.wrote(),
                    self.name(txn),
                    self.wrote()
                );
                self.anomaly("lost-update", key, sentence, &self.lost_update(key, txn, other))
            }
            DirectAnomaly::Lost { element, reader } => {
                let writer = self.writer(element);
                let [wrote, read] = [writer, reader].map(|txn| self.txns.history.get(self.event(txn)));
                let [acknowledged, at] = self.txns.history.moments(wrote.index(), read.index());
                let sentence = sentence!(
                    "{} is lost{Detail}{} appended it and got ok at {acknowledged}; {} then read the key at \
                     {at} without it, as all others did",
                    self.element(element),
                    wrote.actor(),
                    read.actor(),
                );
                let mut anomaly =
                    self.anomaly("lost-append", self.key_of(element), sentence, &[writer, reader]);
                self.edge(&mut anomaly, writer, reader, Relation::RealTime);
                self.edge(&mut anomaly, reader, writer, Relation::Rw);
                anomaly
            }
            DirectAnomaly::CyclicVersions { key, ref steps } => self.cyclic_versions(key, steps),
            _ => unreachable!("told by `fault`"),
        }
    }

    /// The first position, counted from 1, at which two transactions read different elements, and what each read there.
    fn difference(&self, txn: u32, other: u32, key: u32) -> Option<(usize, u32, u32)> {
        for got in self.lists_read(txn, key) {
            for known in self.lists_read(other, key) {
                if let Some(at) = got.iter().zip(known).position(|(got, known)| got != known) {
                    return Some((at + 1, got[at], known[at]));
                }
            }
        }
        None
    }

    /// The lists that a transaction read from a key.
    fn lists_read(&self, txn: u32, key: u32) -> impl Iterator<Item = &[u32]> {
        self.txns.mops(txn).iter().filter_map(move |mop| match *mop {
            Mop::Read { key: of, list } if of == key => Some(self.txns.read(list)),
            _ => None,
        })
    }

    fn cyclic_versions(&self, key: u32, versions: &[(u32, u32)]) -> Anomaly {
        let mut steps = Vec::new();
        for (at, &(element, because)) in versions.iter().enumerate() {
            let before = self.value(element);
            let after = self.value(versions[(at + 1) % versions.len()].0);
            steps.push(sentence!("{before} came before {after} for {}", self.name(because)));
        }
        let sentence = sentence!(
            "the version order of {} has a cycle{Detail}{}",
            self.txns.object(key),
            Sentence::join(&steps, "; ")
        );
        let writers = versions.iter().map(|(element, _)| self.writer(*element));
        let txns: Vec<u32> = versions.iter().map(|(_, because)| *because).chain(writers).collect();
        Anomaly { steps, ..self.anomaly("cyclic-versions", key, sentence, &txns) }
    }

    /// The transactions that prove a lost update. For lists this includes the reader that reveals the order, unless
    /// both updaters read the same version.
    fn lost_update(&self, key: u32, txn: u32, other: u32) -> Vec<u32> {
        let mut shown = vec![txn, other];
        if let Known::Lists(orders) = self.known {
            let placed = self.txns.written(txn, key).any(|element| orders.position[element as usize] != NONE);
            let mut reads = orders.reads_of(txn, key);
            if placed
                && !reads
                    .any(|read| orders.reads_of(other, key).any(|overwritten| overwritten.len == read.len))
            {
                shown.push(orders.keys[key as usize].reader);
            }
        }
        self.committed(shown)
    }

    /// These transactions plus, for lists, the readers that prove that those with unknown outcomes committed.
    fn committed(&self, mut txns: Vec<u32>) -> Vec<u32> {
        txns.retain(|&txn| txn != NONE);
        txns.sort_unstable();
        txns.dedup();
        if matches!(self.known, Known::Lists(_)) { self.txns.with_readers(&txns) } else { txns }
    }

    /// Converts a cycle into an anomaly.
    pub(super) fn cycle(&self, cycle: &Cycle) -> Anomaly {
        let mut txns: Vec<u32> = cycle.arcs.iter().map(|arc| arc.from).collect();
        if let Known::Lists(orders) = self.known {
            // The transaction that read the longest list reveals the order of its elements.
            let ordered = cycle.arcs.iter().filter(|arc| arc.label & (WW | RW) != 0);
            txns.extend(ordered.map(|arc| orders.keys[arc.via as usize].reader));
        }
        let steps: Vec<Sentence> = cycle.arcs.iter().map(|arc| self.step(arc)).collect();
        let told = Sentence::join(steps.iter().take(TOLD), "; ");
        let more = match steps.len().saturating_sub(TOLD) {
            0 => Sentence::default(),
            more => sentence!("; and so on for {more} more"),
        };
        let story =
            self.stale(cycle).unwrap_or_else(|| sentence!("{told}{more}; no order satisfies all of this"));
        let sentence = sentence!("{}{Detail}{story}", title(&cycle.name));
        let via = cycle.arcs.iter().map(|arc| arc.via).find(|&via| via != NONE).unwrap_or(NONE);
        let mut anomaly = self.anomaly(&cycle.name, via, sentence, &self.committed(txns));
        anomaly.steps = steps;
        for arc in &cycle.arcs {
            let kind = match arc.label {
                WR => Relation::Wr,
                RW | RWI => Relation::Rw,
                PROCESS => Relation::Session,
                REALTIME => Relation::RealTime,
                _ => Relation::Ww,
            };
            self.edge(&mut anomaly, arc.from, arc.to, kind);
        }
        anomaly
    }

    /// Describes a cycle of two as a stale read, if one transaction completed and the other began later and did not see
    /// it.
    fn stale(&self, cycle: &Cycle) -> Option<Sentence> {
        let [first, second] = cycle.arcs.as_slice() else { return None };
        let (order, missed) =
            if first.label & (REALTIME | PROCESS) != 0 { (first, second) } else { (second, first) };
        if order.label & (REALTIME | PROCESS) == 0 || missed.label & (RW | RWI) == 0 {
            return None;
        }
        let object = self.txns.object(missed.via);
        let [wrote, read] = [missed.to, missed.from].map(|txn| self.txns.history.get(self.event(txn)));
        let [acknowledged, at] = self.txns.history.moments(wrote.index(), read.index());
        let writer = wrote.actor();
        let reader = read.actor();
        Some(match self.known {
            Known::Lists(orders) => {
                let value = self.value(self.missed(orders, missed)?);
                sentence!(
                    "{writer} appended {value} to {object} and got ok at {acknowledged}; {reader} then read \
                     {object} at {at}, and {value} was missing"
                )
            }
            Known::Registers(registers) => {
                let new = self.txns.written(missed.to, missed.via).last()?;
                let old = self.seen(registers, missed.from, missed.via, None);
                sentence!(
                    "{writer} wrote {} to {object} and got ok at {acknowledged}; {reader} then read {object} at \
                     {at}, and it was still {}",
                    self.value(new),
                    old.map_or_else(|| "null".to_owned(), |old| self.value(old))
                )
            }
        })
    }

    /// The element that the reader at the start of an anti-dependency did not see.
    fn missed(&self, orders: &Orders, arc: &Arc) -> Option<u32> {
        let start = orders.reads_of(arc.from, arc.via).map(|read| read.len).min().unwrap_or(0);
        self.txns.written(arc.to, arc.via).find(|&element| orders.position[element as usize] >= start)
    }

    /// The version of a register that a transaction read, from writer `by` if that is given.
    fn seen(&self, registers: &Registers, txn: u32, key: u32, by: Option<u32>) -> Option<u32> {
        let first = registers.reads.partition_point(|read| read.txn < txn);
        let reads = registers.reads[first..].iter().take_while(|read| read.txn == txn);
        let mut elements = reads.filter(|read| read.key == key).map(|read| read.element);
        elements.find(|&element| by.is_none_or(|by| element != NONE && self.writer(element) == by))
    }

    /// Explains why the edge's source comes before its target.
    fn step(&self, arc: &Arc) -> Sentence {
        let from = self.name(arc.from);
        let to = self.name(arc.to);
        match arc.label {
            PROCESS => sentence!("{from} came before {to} in the same process"),
            REALTIME => sentence!("{from} had completed before {to} began"),
            _ => match self.known {
                Known::Lists(orders) => self.list_step(orders, arc, from, to),
                Known::Registers(registers) => self.register_step(registers, arc, from, to),
            },
        }
    }

    fn list_step(&self, orders: &Orders, arc: &Arc, from: Sentence, to: Sentence) -> Sentence {
        let key = arc.via;
        if arc.label == WR {
            let lists = orders.reads_of(arc.to, key).map(|read| &orders.elements(key)[..read.len as usize]);
            let mut seen = lists.flat_map(|list| list.iter().rev().copied());
            let element = seen.find(|&element| self.writer(element) == arc.from);
            let element = element.map_or_else(|| self.txns.object(key), |e| self.element(e));
            return sentence!("{to} saw {element}, which {from} appended");
        }
        let object = self.txns.object(key);
        if arc.label == RW {
            let missed = self.missed(orders, arc).map_or_else(|| "something".to_owned(), |e| self.value(e));
            return sentence!("{from} read {object} without {missed}, which {to} appended");
        }
        let placed =
            self.txns.written(arc.from, key).map(|e| orders.position[e as usize]).filter(|&p| p != NONE);
        let start = placed.min().unwrap_or(0);
        let later = self.txns.written(arc.to, key).find(|&e| orders.position[e as usize] >= start);
        let element = later.map_or_else(|| object.clone(), |e| self.element(e));
        sentence!("{from} appended to {object} before {to} appended {element}")
    }

    fn register_step(&self, registers: &Registers, arc: &Arc, from: Sentence, to: Sentence) -> Sentence {
        let key = arc.via;
        let object = self.txns.object(key);
        if arc.label == WR {
            let seen = self.seen(registers, arc.to, key, Some(arc.from));
            let value = seen.map_or_else(|| self.last_written(arc.from, key), |e| self.value(e));
            return sentence!("{to} read {object} as {value}, which {from} wrote");
        }
        let newer = self.last_written(arc.to, key);
        let why = match (arc.label, self.seen(registers, arc.to, key, None)) {
            (WW | RW, Some(NONE) | None) => String::new(),
            (WW | RW, Some(element)) => format!(" after it had read {}", self.value(element)),
            _ => ", which is newer in real time".to_owned(),
        };
        if matches!(arc.label, RW | RWI) {
            let seen = self.seen(registers, arc.from, key, None);
            let value = seen.map_or_else(|| "null".to_owned(), |e| self.value(e));
            return sentence!("{from} read {object} as {value}, and {to} wrote {newer}{why}");
        }
        let older = self.last_written(arc.from, key);
        sentence!("{from} wrote {older} to {object}, and {to} wrote {newer}{why}")
    }

    /// The last value that a transaction wrote to a key.
    fn last_written(&self, txn: u32, key: u32) -> String {
        self.txns.written(txn, key).last().map_or_else(String::new, |e| self.value(e))
    }

    fn anomaly(&self, kind: &str, key: u32, sentence: Sentence, txns: &[u32]) -> Anomaly {
        let mut witness: Vec<usize> =
            txns.iter().filter(|&&txn| txn != NONE).map(|&txn| self.event(txn)).collect();
        witness.sort_unstable();
        witness.dedup();
        Anomaly { key: self.txns.key(key), ..Anomaly::new(kind, sentence, witness) }
    }

    fn edge(&self, anomaly: &mut Anomaly, from: u32, to: u32, kind: Relation) {
        anomaly.edges.push(kind.edge(self.event(from), self.event(to)));
    }

    fn event(&self, txn: u32) -> usize {
        self.txns.list[txn as usize].event()
    }

    /// Names a transaction, such as `process 3's transaction of 1.204 s`.
    fn name(&self, txn: u32) -> Sentence {
        crate::transactions::txn::Describer { txns: self.txns }.name(txn)
    }

    fn wrote(&self) -> &'static str {
        match self.known {
            Known::Lists(_) => "appended",
            Known::Registers(_) => "wrote",
        }
    }

    fn key_of(&self, element: u32) -> u32 {
        self.txns.elements[element as usize].key
    }

    fn writer(&self, element: u32) -> u32 {
        self.txns.elements[element as usize].writer
    }

    /// An element's value as text, such as `7`. The initial value of a register is null.
    fn value(&self, element: u32) -> String {
        let element = self.txns.elements.get(element as usize);
        element.map_or_else(|| "null".to_owned(), |element| self.txns.values.value(element.value).to_string())
    }

    /// Describes an element, such as `7 of key 2`.
    fn element(&self, element: u32) -> Sentence {
        sentence!("{} of {}", self.value(element), self.txns.object(self.key_of(element)))
    }

    /// The last few values of a list.
    fn list(&self, elements: &[u32]) -> String {
        const SHOWN: usize = 12;
        let last: Vec<String> =
            elements[elements.len().saturating_sub(SHOWN)..].iter().map(|&e| self.value(e)).collect();
        format!("[{}{}]", if elements.len() > SHOWN { "… " } else { "" }, last.join(" "))
    }
}
