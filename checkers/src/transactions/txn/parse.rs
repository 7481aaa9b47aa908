//! Parses event values into transactions, in one pass over their text.

use std::collections::HashMap;

use super::elements::Index;
use super::{Mop, NONE, Outcome, Shape, Txn, Txns};
use crate::history::{self, Does, Kind, OpRef, Raw, Scan};
use crate::intern::{FastBuild, Interner};
use crate::model::{self, RawCall};
use crate::operations::operation;
use crate::{Budget, History, Process, Sentence, Spent, Type, sentence};

/// The number of transactions between two budget checks.
const CHECK_INTERVAL: usize = 1024;

/// The number of micro-operations whose elements are looked up together.
const STEPS_MAX: usize = 256;

/// Placeholder for a missing key; the leading space keeps it apart from JSON null.
const NAMELESS: Raw<'static> = Raw::Text(b" null");

pub(super) fn parse<'a>(
    history: &'a History,
    shape: Shape,
    budget: &'a Budget,
) -> Result<Txns<'a>, Sentence> {
    let spent = |spent: Spent| format!("the transactions could not be parsed: {spent}");
    let pairs = history.pairs();
    let keying = history.keying();
    if let Some(clash) = keying.clash(history).filter(|_| shape == Shape::Registers) {
        return Err(clash.into());
    }
    let mut parser = Parser {
        keyed: keying.keyed(),
        has_plain_registers: shape == Shape::Registers && history.initial().is_none(),
        steps: Vec::new(),
        index: Index::default(),
        latest: Vec::new(),
        open: HashMap::default(),
        sessions: 0,
        initials: HashMap::default(),
        again: HashMap::default(),
        txns: Txns {
            history,
            shape,
            list: Vec::new(),
            elements: Vec::new(),
            keys: Interner::default(),
            nameless: NONE,
            values: Interner::default(),
            twice: Default::default(),
            left_out: (0, 0),
            left_out_writes: Vec::new(),
            mops: Vec::new(),
            reads: Vec::new(),
            lists: vec![0],
            lease: budget.lease(0).map_err(spent)?,
        },
    };
    for (n, invoke) in history.iter().filter(|op| op.is_client() && op.kind() == Type::Invoke).enumerate() {
        if n % CHECK_INTERVAL == 0 {
            parser.charge().and_then(|()| budget.ask()).map_err(spent)?;
        }
        let complete = pairs.of(invoke.index()).map(|at| history.get(at));
        parser.push(invoke, complete)?;
    }
    parser.resolve_steps();
    parser.charge().map_err(spent)?;
    parser.ambiguous().map_or(Ok(parser.txns), Err)
}

struct Parser<'a> {
    txns: Txns<'a>,
    index: Index,
    /// Whether the value of a single operation is `[key, value]`.
    keyed: bool,
    /// Whether the keys are registers that begin as null, so that no integer is an initial value.
    has_plain_registers: bool,
    /// The micro-operations that follow those in `txns`, and whose elements have not been looked up yet.
    steps: Vec<Step>,
    /// For each key, the last transaction that wrote to it and the element that it wrote.
    latest: Vec<(u32, u32)>,
    /// The current session of each process, and the number of sessions so far.
    open: HashMap<u32, u32, FastBuild>,
    sessions: u32,
    /// For each key, the first transaction that read the initial value, and the last that wrote that value again.
    initials: HashMap<u32, u32, FastBuild>,
    again: HashMap<u32, (u32, u32), FastBuild>,
}

/// A micro-operation on integers.
struct Step {
    txn: u32,
    writes: bool,
    key: u32,
    value: i64,
}

/// The form of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OpForm {
    /// A list of micro-operations.
    Txn,
    /// One operation on a register.
    Single(Kind),
}

impl Parser<'_> {
    fn push(&mut self, invoke: OpRef, complete: Option<OpRef>) -> Result<(), String> {
        let outcome = match complete.map(OpRef::kind) {
            Some(Type::Ok) => Outcome::Ok,
            Some(Type::Fail) => Outcome::Failed,
            _ => Outcome::Unknown,
        };
        let Process::Client(process) = invoke.process() else { return Ok(()) };
        let session = self.session(process, outcome);
        let Some(what) = self.what(invoke, complete) else {
            self.leave_out(invoke, complete, outcome);
            return Ok(());
        };
        let at = match (what, complete) {
            (OpForm::Txn | OpForm::Single(Kind::Read), Some(complete)) if outcome == Outcome::Ok => complete,
            _ => invoke,
        };
        let id = self.txns.list.len() as u32;
        self.txns.list.push(Txn {
            session,
            invoke: invoke.index() as u32,
            end: complete.map_or(NONE, |op| op.index() as u32),
            first: (self.txns.mops.len() + self.steps.len()) as u32,
            outcome,
        });
        let read = match what {
            OpForm::Txn => match at.steps().filter(|_| self.has_plain_registers) {
                Some(steps) => {
                    self.stored_steps(id, steps);
                    Some(())
                }
                None => self.mops(id, outcome, at.raw()),
            },
            OpForm::Single(kind) => {
                self.resolve_steps();
                self.single(id, outcome, kind, operation(self.keyed, invoke, complete))
            }
        };
        read.ok_or_else(|| self.malformed(what, at))
    }

    /// The session of a process's operation. An unknown outcome ends the session.
    fn session(&mut self, process: u32, outcome: Outcome) -> u32 {
        let session = *self.open.entry(process).or_insert_with(|| {
            self.sessions += 1;
            self.sessions - 1
        });
        if outcome == Outcome::Unknown {
            self.open.remove(&process);
        }
        session
    }

    /// Records an operation that is not a transaction. Ignores operations without a value, failed ones, and reads that
    /// did not return.
    fn leave_out(&mut self, invoke: OpRef, complete: Option<OpRef>, outcome: Outcome) {
        let says = match outcome {
            Outcome::Failed => false,
            Outcome::Ok => [Some(invoke), complete].into_iter().flatten().any(|op| op.raw() != Raw::Null),
            Outcome::Unknown => invoke.raw() != Raw::Null && Kind::of(invoke.f()) != Some(Kind::Read),
        };
        let (count, first) = &mut self.txns.left_out;
        if says {
            if Kind::of(invoke.f()) != Some(Kind::Read) {
                self.txns
                    .left_out_writes
                    .extend([Some(invoke), complete].into_iter().flatten().map(OpRef::index));
            }
            if *count == 0 {
                *first = invoke.index();
            }
            *count += 1;
        }
    }

    fn what(&self, invoke: OpRef, complete: Option<OpRef>) -> Option<OpForm> {
        if invoke.f() == "txn" {
            return Some(OpForm::Txn);
        }
        let value = complete.filter(|op| op.kind() == Type::Ok).unwrap_or(invoke).raw();
        let mut mops = value.items().into_iter().flatten();
        if value.is_transaction() && mops.all(|mop| self.takes(mop)) {
            return Some(OpForm::Txn);
        }
        let single = Kind::of(invoke.f()).filter(|_| self.txns.shape == Shape::Registers);
        let empty = || value.items().is_some_and(|mut mops| mops.next().is_none());
        single.map(OpForm::Single).or_else(|| empty().then_some(OpForm::Txn))
    }

    /// Whether `mop` is a micro-operation for the shape being parsed.
    fn takes(&self, mop: Raw) -> bool {
        let Raw::Text(text) = mop else { return false };
        Scan::new(text).begin_mop().is_some_and(|does| does == Does::Read || does == self.writer())
    }

    fn mops(&mut self, txn: u32, outcome: Outcome, value: Raw) -> Option<()> {
        let Raw::Text(text) = value else { return None };
        let mut scan = Scan::new(text);
        if !scan.eat(b'[') {
            return None;
        }
        if scan.eat(b']') {
            return Some(());
        }
        if outcome == Outcome::Ok && self.has_plain_registers && self.integer_mops(txn, &mut scan) {
            return scan.is_done().then_some(());
        }
        self.resolve_steps();
        loop {
            self.mop(txn, outcome, &mut scan)?;
            if scan.eat(b']') {
                return scan.is_done().then_some(());
            }
            if !scan.eat(b',') {
                return None;
            }
        }
    }

    /// Parses the leading micro-operations of a committed transaction that have only integers, and returns whether they
    /// are all. Their elements are unknown until [`Parser::resolve_steps`] is called.
    fn integer_mops(&mut self, txn: u32, scan: &mut Scan) -> bool {
        let mut is_over = false;
        while !is_over && let Some((writes, key, value, after)) = scan.integer_mop() {
            let key = self.key(Raw::Int(key));
            self.steps.push(Step { txn, writes, key, value });
            is_over = after == b']';
        }
        if self.steps.len() >= STEPS_MAX {
            self.resolve_steps();
        }
        is_over
    }

    /// Adds the micro-operations of a committed transaction that the history holds as numbers.
    fn stored_steps(&mut self, txn: u32, steps: &[history::Step]) {
        for step in steps {
            let key = self.key(Raw::Int(step.key()));
            match step.value() {
                Some(value) => self.steps.push(Step { txn, writes: step.writes(), key, value }),
                None => {
                    self.resolve_steps();
                    self.get(key, Raw::Null);
                }
            }
        }
        if self.steps.len() >= STEPS_MAX {
            self.resolve_steps();
        }
    }

    /// Turns the pending steps into micro-operations. They are looked up together, so that their cache misses overlap.
    fn resolve_steps(&mut self) {
        if self.steps.is_empty() {
            return;
        }
        let mut steps = std::mem::take(&mut self.steps);
        let values = || steps.iter().map(|step| self.txns.values.peek(step.value));
        // Load the values first: a loop with two dependent loads overlaps fewer of them.
        std::hint::black_box(values().fold(0, |all, value| all ^ value));
        self.index.prefetch(values(), &self.txns.elements);
        for Step { txn, writes, key, value } in steps.drain(..) {
            let element = self.element(key, Raw::Int(value));
            if writes {
                self.note_writer(element, txn, Outcome::Ok);
                self.note_last(txn, Outcome::Ok, key, element);
            }
            self.txns.mops.push(if writes { Mop::Write { key, element } } else { Mop::Get { key, element } });
        }
        self.steps = steps;
    }

    fn mop(&mut self, txn: u32, outcome: Outcome, scan: &mut Scan) -> Option<()> {
        let whole = |ok: bool| ok.then_some(());
        let does = scan.begin_mop()?;
        let reads = does == Does::Read;
        whole(reads || does == self.writer())?;
        let key = scan.item()?;
        whole(scan.eat(b','))?;
        if !reads || outcome != Outcome::Ok {
            let value = scan.item()?;
            if !reads {
                let key = self.key(key);
                self.write(txn, outcome, key, value)?;
            }
        } else if self.txns.shape == Shape::Lists {
            let key = self.key(key);
            self.list(key, scan)?;
        } else {
            let (key, value) = (self.key(key), scan.item()?);
            self.get(key, value);
        }
        whole(scan.eat(b']'))
    }

    /// A list that was read: an array, or null for an empty one.
    fn list(&mut self, key: u32, scan: &mut Scan) -> Option<()> {
        if !scan.eat(b'[') {
            (scan.item()? == Raw::Null).then_some(())?;
        } else if !scan.eat(b']') {
            loop {
                let element = self.element(key, scan.item()?);
                self.txns.reads.push(element);
                if scan.eat(b']') {
                    break;
                }
                scan.eat(b',').then_some(())?;
            }
        }
        self.txns.mops.push(Mop::Read { key, list: self.txns.lists.len() as u32 - 1 });
        self.txns.lists.push(self.txns.reads.len() as u32);
        Some(())
    }

    /// Parses a single operation on a register. Rejects a delete, because its null is indistinguishable from the
    /// initial value.
    fn single(
        &mut self,
        txn: u32,
        outcome: Outcome,
        kind: Kind,
        (key, call): (Option<Raw>, RawCall),
    ) -> Option<()> {
        if kind == Kind::Read && outcome != Outcome::Ok {
            return Some(());
        }
        if self.keyed && key.is_none() {
            return None;
        }
        let named = key.is_some();
        let key = self.key(key.unwrap_or(NAMELESS));
        if !named {
            self.txns.nameless = key;
        }
        let is_missing = |value| call.means_missing(value) && self.txns.history.initial().is_none();
        match (kind, call.outcome) {
            (Kind::Write, _) if is_missing(call.input) => return None,
            (Kind::Read, model::Outcome::Ok(value)) if is_missing(value) => self.get(key, Raw::Null),
            (Kind::Write, _) => self.write(txn, outcome, key, call.input)?,
            (Kind::Cas, _) => {
                let (old, new) = call.input.pair()?;
                self.get(key, old);
                self.write(txn, outcome, key, new)?;
            }
            (Kind::Read, model::Outcome::Ok(value)) => self.get(key, value),
            _ => return None,
        }
        Some(())
    }

    fn get(&mut self, key: u32, value: Raw) {
        let element = if self.is_initial(value) { self.initial(key) } else { self.element(key, value) };
        self.txns.mops.push(Mop::Get { key, element });
    }

    fn is_initial(&self, value: Raw) -> bool {
        match self.txns.history.initial() {
            None => value == Raw::Null,
            Some(initial) => value != Raw::Null && value.to_value() == *initial,
        }
    }

    /// The source of a read of the initial value: `NONE`, unless the reader itself wrote that value again.
    fn initial(&mut self, key: u32) -> u32 {
        let txn = self.txns.list.len() as u32 - 1;
        match self.again.get(&key) {
            Some(&(writer, element)) if writer == txn => element,
            _ => {
                self.initials.entry(key).or_insert(txn);
                NONE
            }
        }
    }

    /// An error message if a read of the initial value is ambiguous, because a transaction that did not fail wrote that
    /// value again.
    fn ambiguous(&self) -> Option<Sentence> {
        let (key, reader, writer) = self
            .initials
            .iter()
            .filter_map(|(key, &reader)| {
                let &(writer, _) = self.again.get(key)?;
                (self.txns.list[writer as usize].outcome != Outcome::Failed).then_some((*key, reader, writer))
            })
            .min()?;
        let (list, initial) = (&self.txns.list, self.txns.history.initial()?);
        Some(sentence!(
            "event {} read {initial} of {}, which event {} wrote to it, so the source of the read is ambiguous: \
             give every write a unique value that differs from the initial one",
            list[reader as usize].event(),
            self.txns.object(key),
            list[writer as usize].invoke
        ))
    }

    /// Records a write. Rejects a write of null if null is the register's initial value.
    fn write(&mut self, txn: u32, outcome: Outcome, key: u32, value: Raw) -> Option<()> {
        let again = self.txns.shape == Shape::Registers && self.is_initial(value);
        if again && value == Raw::Null {
            return None;
        }
        let element = self.element(key, value);
        if again && outcome != Outcome::Failed {
            self.again.insert(key, (txn, element));
        }
        self.note_writer(element, txn, outcome);
        self.note_last(txn, outcome, key, element);
        self.txns.mops.push(Mop::Write { key, element });
        Some(())
    }

    fn key(&mut self, key: Raw) -> u32 {
        self.txns.keys.intern_raw(key)
    }

    #[inline(always)]
    fn element(&mut self, key: u32, value: Raw) -> u32 {
        let value = self.txns.values.intern_raw(value);
        self.index.find(key, value, &mut self.txns.elements)
    }

    fn note_writer(&mut self, element: u32, txn: u32, outcome: Outcome) {
        let element = &mut self.txns.elements[element as usize];
        if outcome == Outcome::Failed {
            element.aborted = txn;
        } else if element.writer == NONE {
            element.writer = txn;
        } else {
            element.twice = true;
            self.txns.twice.entry(element.key).or_insert((element.writer, txn, element.value));
        }
    }

    /// Marks `element` as the transaction's last write to the key, and unmarks its previous one. A failed transaction
    /// does not change the mark of an element that another transaction also wrote.
    #[inline]
    fn note_last(&mut self, txn: u32, outcome: Outcome, key: u32, element: u32) {
        if key as usize >= self.latest.len() {
            self.latest.resize(key as usize + 1, (NONE, NONE));
        }
        let (by, before) = std::mem::replace(&mut self.latest[key as usize], (txn, element));
        let mut mark = |element: u32, last: bool| {
            let element = &mut self.txns.elements[element as usize];
            if outcome != Outcome::Failed || element.writer == NONE {
                element.last = last;
            }
        };
        if by == txn {
            mark(before, false);
        }
        mark(element, true);
    }

    fn writer(&self) -> Does {
        match self.txns.shape {
            Shape::Lists => Does::Append,
            Shape::Registers => Does::Write,
        }
    }

    fn malformed(&self, what: OpForm, op: OpRef) -> String {
        let expected = match (what, self.txns.shape) {
            (OpForm::Txn, Shape::Lists) => r#"a list of ["append", key, value] and ["r", key, list or null]"#,
            (OpForm::Txn, Shape::Registers) => {
                r#"a list of ["w", key, value] and ["r", key, value or null], where no null is written"#
            }
            (OpForm::Single(Kind::Delete), _) => {
                "no delete (a delete writes null, which cannot be distinguished from the initial value)"
            }
            (OpForm::Single(Kind::Cas), _) => {
                "[old, new] where new is not null, with a key if reads have keys"
            }
            _ => "a value (not null for a write), with a key if other operations have keys",
        };
        format!("{}: expected {expected}, got {}", op.name(), op.value())
    }

    /// Charges the current memory use to the budget.
    fn charge(&mut self) -> Result<(), Spent> {
        let txns = &self.txns;
        let bytes = txns.list.capacity() * size_of::<Txn>()
            + txns.mops.capacity() * size_of::<Mop>()
            + txns.elements.capacity() * size_of::<super::Element>()
            + (txns.reads.capacity() + txns.lists.capacity()) * size_of::<u32>()
            + txns.keys.memory_bytes()
            + txns.values.memory_bytes()
            + self.latest.capacity() * size_of::<(u32, u32)>()
            + self.index.memory_bytes();
        self.txns.lease.resize(bytes)
    }
}
