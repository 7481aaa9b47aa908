//! Finds the elements that show a violation in a long history of a set.
//!
//! Each anomaly of a linearizable set involves one or two elements (see [`crate::domain::set`]), and remains if all
//! other elements are left out. This pass only names those elements; the checker then explains what is wrong with them.

use std::collections::{BTreeMap, HashSet};
use std::rc::Rc;

use crate::history::{OpRef, Raw};
use crate::intern::FastBuild;
use crate::judge::ranges::Ranges;
use crate::{Op, Type};

/// The search for further anomalies ends at about this many elements.
const SUSPECTS_MAX: usize = 1000;

#[derive(Debug, Default)]
pub(super) struct SetSurvey {
    /// The elements whose add has begun, and the last of them. Elements are added in ascending order.
    begun: Ranges,
    newest: Option<i64>,
    failed: Ranges,
    /// The elements that were acknowledged or read.
    known: Ranges,
    /// The open reads, by the index of their invocation.
    reads: BTreeMap<usize, OpenRead>,
    suspects: HashSet<i64, FastBuild>,
}

#[derive(Debug, Default)]
struct OpenRead {
    /// The elements that were known when it began.
    required: Ranges,
    /// The elements that were acknowledged since, each with the newest element at that time.
    acknowledged: Vec<(i64, i64)>,
    /// The results of the reads that have completed since.
    results: Vec<Rc<Ranges>>,
}

impl SetSurvey {
    /// Returns `None` for an event that this pass does not support.
    pub(super) fn note(&mut self, event: OpRef<'_>, invocation: usize, argument: Option<i64>) -> Option<()> {
        match (event.f(), event.kind()) {
            ("add", Type::Invoke) => {
                self.newest = Some(argument.filter(|_| argument > self.newest)?);
                self.begun.insert(argument?);
            }
            ("add", Type::Ok) => {
                let added = argument.zip(self.newest)?;
                self.known.insert(added.0);
                self.reads.values_mut().for_each(|read| read.acknowledged.push(added));
            }
            ("add", Type::Fail) => {
                self.failed.insert(argument?);
                self.suspect(Vec::from_iter(argument.filter(|&element| self.known.contains(element))));
            }
            ("add", Type::Info) => {}
            ("read", Type::Invoke) => {
                self.reads
                    .insert(invocation, OpenRead { required: self.known.clone(), ..OpenRead::default() });
            }
            ("read", Type::Ok) => {
                let integer = |element| if let Raw::Int(element) = element { Some(element) } else { None };
                let elements = event.raw().items()?.map(integer).collect::<Option<_>>()?;
                let read = self.reads.remove(&invocation)?;
                self.note_result(&read, elements);
            }
            ("read", _) => drop(self.reads.remove(&invocation)),
            _ => return None,
        }
        Some(())
    }

    fn note_result(&mut self, read: &OpenRead, mut elements: Vec<i64>) {
        elements.sort_unstable();
        let result = Rc::new(Ranges::of_sorted(&elements));
        let new: Vec<i64> = result.without(&self.known).collect();
        let repeated = elements.windows(2).filter(|pair| pair[0] == pair[1]).map(|pair| pair[0]);
        let unwritten =
            new.iter().copied().filter(|&it| !self.begun.contains(it) || self.failed.contains(it));
        let wrong =
            read.required.without(&result).chain(repeated).chain(unwritten).take(SUSPECTS_MAX).collect();
        self.suspect(wrong);
        // An add that the result lacks, although it has one that began after that add was acknowledged.
        let reordered = read.acknowledged.iter().filter(|(element, _)| !result.contains(*element));
        for (&(missing, newest), &last) in reordered.take(1).zip(elements.last()) {
            self.suspect(if last > newest { vec![missing, last] } else { Vec::new() });
        }
        for other in &read.results {
            let incomparable = result.without(other).next().zip(other.without(&result).next());
            self.suspect(incomparable.map_or_else(Vec::new, |(one, other)| vec![one, other]));
        }
        self.reads.values_mut().for_each(|open| open.results.push(result.clone()));
        new.into_iter().for_each(|element| self.known.insert(element));
    }

    fn suspect(&mut self, elements: Vec<i64>) {
        if self.suspects.len() < SUSPECTS_MAX {
            self.suspects.extend(elements);
        }
    }

    /// Whether a completed operation can affect the verdict.
    pub(super) fn matters(&self, invocation: OpRef<'_>, completion: OpRef<'_>) -> bool {
        match (invocation.f(), invocation.raw()) {
            ("add", Raw::Int(element)) => self.suspects.contains(&element),
            _ => completion.kind() == Type::Ok,
        }
    }

    /// The completion of a read without the elements that cannot affect the verdict.
    pub(super) fn reduced(&self, read: OpRef<'_>) -> Op {
        let is_suspect =
            |item: &Raw<'_>| matches!(item, Raw::Int(element) if self.suspects.contains(element));
        let elements = read.raw().items().into_iter().flatten().filter(is_suspect).map(Raw::to_value);
        Op::new("read")
            .kind(Type::Ok)
            .process(read.process())
            .at(read.time_ns())
            .value(Vec::from_iter(elements))
    }
}
