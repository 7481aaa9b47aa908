//! Iteration over the client operations of a history, within a budget.

use std::fmt;

use crate::checker::without_real_time;
use crate::entry::Order;
use crate::history::{OpRef, Pairs, Raw};
use crate::model::{Outcome, RawCall};
use crate::operations::{excuse_phantoms, operation, operation_on_elements};
pub(crate) use crate::stop::Stop;
use crate::{Budget, History, Type, Verdict};
use crate::{Lease, Spent};

/// The sentinel for a missing operation or event.
pub(super) const NONE: u32 = u32::MAX;

/// The number of events between two budget checks.
const CHECK_INTERVAL: usize = 4096;

/// Runs a domain checker's `judge` function on the client operations and returns its verdict.
pub(super) fn judged<'a>(
    name: &str,
    order: Order,
    history: &'a History,
    budget: &'a Budget,
    judge: impl FnOnce(&Calls<'a>) -> Result<Verdict, Stop>,
) -> Verdict {
    let history = history.canonical();
    let unknown = without_real_time(name, history).filter(|_| order == Order::RealTime);
    unknown.unwrap_or_else(|| {
        let verdict = Calls::of(history, budget).and_then(|calls| judge(&calls));
        verdict.map_or_else(|stop| stop.verdict(name), |verdict| excuse_phantoms(verdict, history))
    })
}

/// An operation: its invocation, and its completion if there is one. It is two machine words, so that it is passed in
/// registers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call<'a> {
    history: &'a History,
    /// The index of the invocation in the lower half, and that of the completion (or `NONE`) in the upper half.
    events: u64,
}

impl<'a> Call<'a> {
    #[inline]
    fn new(history: &'a History, invoke: u32, complete: u32) -> Call<'a> {
        Call { history, events: u64::from(complete) << 32 | u64::from(invoke) }
    }

    #[inline]
    pub(super) fn invoke(self) -> OpRef<'a> {
        self.history.get(self.at() as usize)
    }

    #[inline]
    pub(super) fn complete(self) -> Option<OpRef<'a>> {
        let complete = (self.events >> 32) as u32;
        (complete != NONE).then(|| self.history.get(complete as usize))
    }

    /// The operation's `ok` completion, if it has one.
    #[inline]
    pub(super) fn ok(self) -> Option<OpRef<'a>> {
        self.complete().filter(|op| op.kind() == Type::Ok)
    }

    #[inline]
    pub(super) fn f(self) -> &'a str {
        self.invoke().f()
    }

    /// The type of the completion, or `Info` if the operation never completed.
    #[inline]
    pub(super) fn kind(self) -> Type {
        self.complete().map_or(Type::Info, OpRef::kind)
    }

    pub(super) fn is_ok(self) -> bool {
        self.ok().is_some()
    }

    /// The operation's argument.
    #[inline]
    pub(super) fn input(self) -> Raw<'a> {
        match self.invoke().raw() {
            Raw::Null => operation_on_elements(false, self.invoke(), self.complete()).1.input,
            asked => asked,
        }
    }

    /// The operation's key (if `keyed`), and the operation on that key.
    #[inline(always)]
    pub(super) fn on(self, keyed: bool) -> Result<(Option<Raw<'a>>, RawCall<'a>), Stop> {
        let (key, call) = operation(keyed, self.invoke(), self.complete());
        if keyed && key.is_none() {
            return Err(Stop::shape(self.ok().unwrap_or(self.invoke()), "every value is [key, value]"));
        }
        Ok((key, call))
    }

    /// The result and the completion event of an acknowledged operation.
    #[inline]
    pub(super) fn output(self) -> Option<(Raw<'a>, OpRef<'a>)> {
        self.ok().map(|op| (op.raw(), op))
    }

    /// The index of the invocation, which identifies the operation in witnesses.
    #[inline]
    pub(super) fn at(self) -> u32 {
        self.events as u32
    }

    /// The index of the `ok` completion, or `NONE`.
    #[inline]
    pub(super) fn acknowledged(self) -> u32 {
        self.ok().map_or(NONE, |op| op.index() as u32)
    }
}

/// A checker's callbacks for one pass over the operations, called in event order.
pub(super) trait Pass<'a> {
    /// An operation begins.
    fn invoke(&mut self, _call: Call<'a>) -> Result<(), Stop> {
        Ok(())
    }

    /// An operation completes.
    fn complete(&mut self, _call: Call<'a>) -> Result<(), Stop> {
        Ok(())
    }

    /// The memory that the pass uses, in bytes.
    fn bytes(&self) -> usize;
}

impl Stop {
    /// The error for an event whose value does not have the `expected` form.
    #[cold]
    pub(super) fn shape(op: OpRef<'_>, expected: &str) -> Stop {
        Stop::Unfit(format!("{}: {expected}, not {}", op.name(), brief(op.raw())))
    }

    /// The error for a function that this checker does not support.
    #[cold]
    pub(super) fn function(op: OpRef<'_>, expected: &str) -> Stop {
        Stop::Unfit(format!("{}: there is no `{}` here: {expected}", op.name(), op.f()))
    }

    fn verdict(self, checker: &str) -> Verdict {
        Verdict::unknown(checker, self.to_string())
    }
}

/// The clients' operations.
pub(super) struct Calls<'a> {
    pub(super) history: &'a History,
    pub(super) budget: &'a Budget,
    pairs: Pairs,
    _held: Lease<'a>,
}

impl fmt::Debug for Calls<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Calls").field("history", self.history).finish_non_exhaustive()
    }
}

impl<'a> Calls<'a> {
    fn of(history: &'a History, budget: &'a Budget) -> Result<Calls<'a>, Stop> {
        budget.ask()?;
        let held = budget.lease(history.len() * size_of::<u32>())?;
        Ok(Calls { history, budget, pairs: history.pairs(), _held: held })
    }

    /// The operation whose invocation has this event index.
    pub(super) fn call(&self, invoke: u32) -> Call<'a> {
        let complete = self.pairs.of(invoke as usize).map_or(NONE, |at| at as u32);
        Call::new(self.history, invoke, complete)
    }

    /// The operation whose completion has this event index; `None` if the index is `NONE`.
    pub(super) fn completed(&self, complete: u32) -> Option<Call<'a>> {
        let invoke = self.pairs.of((complete != NONE).then_some(complete as usize)?)? as u32;
        Some(Call::new(self.history, invoke, complete))
    }

    /// Runs a pass over all events. The returned lease keeps the memory of the pass reserved.
    pub(super) fn run(&self, pass: &mut impl Pass<'a>) -> Result<Lease<'a>, Stop> {
        let mut held = self.budget.lease(pass.bytes())?;
        for event in self.history.iter() {
            if event.index() % CHECK_INTERVAL == CHECK_INTERVAL - 1 {
                let spent = |spent: Spent| {
                    let (at, all) = (event.index(), self.history.len());
                    Stop::Unfit(format!("after {at} of {all} events {spent}"))
                };
                self.budget.ask().map_err(spent)?;
                held.resize(pass.bytes()).map_err(spent)?;
            }
            if !event.is_client() {
                continue;
            }
            let at = event.index() as u32;
            if event.kind() == Type::Invoke {
                pass.invoke(self.call(at))?;
            } else if let Some(call) = self.completed(at) {
                pass.complete(call)?;
            }
        }
        held.resize(pass.bytes())?;
        Ok(held)
    }

    /// Every operation, in order of invocation. Not meant for hot paths.
    pub(super) fn iter(&self) -> impl Iterator<Item = Call<'a>> + '_ {
        let invoked = |event: &OpRef<'_>| event.is_client() && event.kind() == Type::Invoke;
        self.history.iter().filter(invoked).map(|event| self.call(event.index() as u32))
    }
}

/// The value that an acknowledged operation returned; null for any other operation.
#[inline]
pub(super) fn returned<'a>(call: &RawCall<'a>) -> Raw<'a> {
    if let Outcome::Ok(value) = call.outcome { value } else { Raw::Null }
}

/// Formats a value for a sentence, truncating it if it is long.
pub(super) fn brief(value: Raw<'_>) -> String {
    const MAX: usize = 60;
    let text = value.to_value().to_string();
    match text.char_indices().nth(MAX) {
        None => text,
        Some((end, _)) => format!("{}…", &text[..end]),
    }
}
