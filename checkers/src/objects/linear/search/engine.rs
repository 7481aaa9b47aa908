//! Code that the engines share: the moves between configurations, and the result types.

use super::cache::Config;
use super::crashed_ops::Bags;
use super::cursor::Cursor;
use super::demand::Demand;
use super::lookahead::Lookahead;
use super::window::Window;
use crate::objects::linear::meter::{Limit, Limits, Meter};
use crate::objects::linear::problem::{Entry, NEVER, Problem};
use crate::objects::linear::transitions::Space;

/// The outcome of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    /// An order exists.
    Linearizable,
    /// No order exists.
    Illegal,
    /// The search reached this limit.
    Exhausted(Limit),
}

/// The maximum number of initial states that [`Problem::prelude`] may lead to.
const PRELUDE_STATES_MAX: usize = 256;

/// An engine's answer.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    pub(crate) found: Found,
    /// Configurations explored.
    pub(crate) steps: u64,
    /// The farthest position in the schedule that any order reached. The history is linearizable up to the return at
    /// this position. If the history is illegal, this is the return at which it becomes so.
    pub(crate) reached: usize,
    /// The position up to which the history is known to be linearizable. Less than `reached` only if the step limit
    /// prevented narrowing it down.
    pub(crate) legal: usize,
    /// The peak memory use in bytes.
    pub(crate) memory_bytes: usize,
}

/// Runs an engine with windows of `width` words within its limits, and reports the resources that it used.
pub(crate) fn metered(
    limits: &Limits<'_>,
    width: usize,
    engine: impl FnOnce(&mut Meter<'_>, &mut Report) -> Result<Found, Limit>,
) -> Report {
    let mut report = Report::new(Found::Illegal);
    match Meter::new(limits, width) {
        Ok(mut meter) => {
            let found = engine(&mut meter, &mut report);
            report.found = found.unwrap_or_else(Found::Exhausted);
            (report.steps, report.memory_bytes) = (meter.steps, meter.bytes_max);
        }
        Err(limit) => report.found = Found::Exhausted(limit),
    }
    report
}

/// The working state of an engine.
pub(crate) struct SearchState<'p, const N: usize> {
    pub(crate) problem: &'p Problem<'p>,
    pub(crate) cursor: Cursor<'p, N>,
    pub(crate) space: Space<'p>,
    pub(crate) bags: Bags,
    lookahead: Lookahead,
    demand: Option<Demand>,
}

impl<'p, const N: usize> SearchState<'p, N> {
    pub(crate) fn new(problem: &'p Problem<'p>) -> SearchState<'p, N> {
        SearchState {
            problem,
            cursor: Cursor::new(problem),
            space: Space::new(problem.states()),
            bags: Bags::new(),
            demand: Demand::new(problem),
            lookahead: Lookahead::new(problem),
        }
    }

    /// The initial configuration.
    pub(crate) fn start(&mut self) -> Config<N> {
        let mut config =
            Config { position: self.cursor.position() as u32, state: 0, used: 0, window: Window::EMPTY };
        self.observe(&mut config);
        config
    }

    /// A configuration for each state that the prelude may lead to, or `None` if there are too many.
    pub(crate) fn starts(&mut self) -> Option<Vec<Config<N>>> {
        let mut states = vec![0];
        let mut done = 0;
        while done < states.len() {
            for &kind in &self.problem.prelude {
                if let Some(next) = self.space.step(states[done], kind)
                    && !states.contains(&next)
                {
                    states.push(next);
                }
            }
            done += 1;
            if states.len() > PRELUDE_STATES_MAX {
                return None;
            }
        }
        let start = self.start();
        let starts = states.into_iter().map(|state| {
            let mut config = Config { state, window: Window::EMPTY, ..start };
            self.observe(&mut config);
            config
        });
        Some(starts.collect())
    }

    /// Linearizes every pending read-only operation that is legal in the current state.
    ///
    /// This is safe: in any order that continues from here, such an operation can be moved to the front. It does not
    /// change the state, so the others stay legal. It has been called and has not yet returned, so real time is
    /// respected.
    pub(crate) fn observe(&mut self, config: &mut Config<N>) {
        for slot in self.cursor.observers().minus(&config.window).iter() {
            if self.space.step(config.state, self.cursor.kind(slot)).is_some() {
                config.window.insert(slot);
            }
        }
    }

    /// The configuration after the pending operation in `slot` takes effect, if that is legal.
    pub(crate) fn take(&mut self, config: &Config<N>, slot: usize) -> Option<Config<N>> {
        let Entry { kind, complete, optional, .. } = self.cursor.entry(slot);
        if self.has_twin(config, kind, complete, optional) || self.blocks_later_read(config, kind, slot) {
            return None;
        }
        let state = self.space.step(config.state, kind)?;
        let mut next = Config { state, ..*config };
        next.window.insert(slot);
        if state != config.state {
            self.observe(&mut next);
        }
        Some(next)
    }

    /// Adds to `children` the configuration after each crashed operation that is worth trying.
    pub(crate) fn crashed_moves(&mut self, config: &Config<N>, children: &mut Vec<Config<N>>) {
        let all = 0..self.problem.classes.len();
        let open = self.cursor.pending().minus(&config.window);
        let ops = open.iter().map(|slot| self.problem.register_of(self.cursor.kind(slot)));
        match self.demand.as_ref().filter(|_| !all.is_empty()).and_then(|demand| demand.classes(ops)) {
            Some(wanted) => {
                children.extend(wanted.into_iter().filter_map(|class| self.take_crashed(config, class)))
            }
            None => children.extend(all.filter_map(|class| self.take_crashed(config, class))),
        }
    }

    /// The configuration after one more crashed operation of `class`, if an unused one remains and it changes the
    /// state.
    fn take_crashed(&mut self, config: &Config<N>, class: usize) -> Option<Config<N>> {
        if self.cursor.crashed(class) <= self.bags.count(config.used, class as u32) {
            return None;
        }
        let kind = self.problem.classes[class];
        if self.has_twin(config, kind, NEVER, true) || self.blocks_later_read(config, kind, usize::MAX) {
            return None;
        }
        let state = self.space.step(config.state, kind)?;
        if state == config.state {
            return None;
        }
        let mut next = Config { state, used: self.bags.with(config.used, class as u32), ..*config };
        self.observe(&mut next);
        Some(next)
    }

    /// Whether this operation has a *twin*, a pending operation of the same kind that returns earlier, and so need not
    /// be tried. Among equal operations, the first to return is linearized first, so `k` pending ones give `k + 1`
    /// choices instead of `2^k`.
    ///
    /// This is safe. Take an order that continues with `x` while `y`, of the same kind, is pending and returns earlier.
    /// If `y` occurs later in the order, swap the two. The states stay the same; `y` precedes its return because it
    /// moved earlier, and `x` precedes its own, which is later than that of `y`. If `y` does not occur, then `y` is
    /// optional; if `x` is optional too, replace it with `y`. The new order has the same length and continues with an
    /// operation that returns earlier, so after finitely many exchanges it continues with one that has no twin. A
    /// crashed operation counts as optional and as returning last.
    fn has_twin(&self, config: &Config<N>, kind: u32, complete: u32, optional: bool) -> bool {
        self.problem.repeated[kind as usize]
            && self.cursor.pending().minus(self.cursor.observers()).minus(&config.window).iter().any(
                |other| {
                    let other = self.cursor.entry(other);
                    other.kind == kind && other.complete < complete && (optional || !other.optional)
                },
            )
    }

    /// Whether this operation would make a later observation impossible. See [`lookahead`](super::lookahead).
    fn blocks_later_read(&self, config: &Config<N>, kind: u32, slot: usize) -> bool {
        let Some(goal) = self.lookahead.goal(self.cursor.position()) else { return false };
        let leads = |kind| self.space.leads_to(config.state, kind, goal);
        let other_reset = |other: usize| {
            let kind = self.cursor.kind(other);
            other != slot && self.lookahead.resets(kind) && leads(kind)
        };
        !leads(kind) && !self.cursor.pending().minus(&config.window).iter().any(other_reset)
    }

    /// Whether the operation that returns at the frontier has taken effect. Must not be called at the end.
    pub(crate) fn passes(&self, config: &Config<N>) -> bool {
        config.window.contains(self.cursor.frontier().slot as usize)
    }

    /// Moves `config` past the return at the frontier. The returning operation must have taken effect.
    pub(crate) fn pass(&mut self, config: &mut Config<N>) {
        let Entry { slot, .. } = self.cursor.frontier();
        config.window.remove(slot as usize);
        self.cursor.forward();
        config.position = self.cursor.position() as u32;
        self.observe(config);
    }

    /// The size of a new board in bytes.
    pub(crate) fn bytes(problem: &Problem<'_>) -> usize {
        (problem.width + problem.classes.len()) * size_of::<u32>()
            + problem.classes.len() * Demand::BYTES
            + Lookahead::bytes(problem)
    }

    /// The bytes in use, plus an allowance for the next moves.
    pub(crate) fn memory_bytes(&self) -> usize {
        Self::bytes(self.problem) + self.space.memory_bytes() + self.bags.memory_bytes()
    }
}

impl Report {
    /// A report with this outcome and no progress.
    pub(crate) fn new(found: Found) -> Report {
        Report { found, steps: 0, reached: 0, legal: 0, memory_bytes: 0 }
    }
}
