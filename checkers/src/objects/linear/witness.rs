//! Shrinks a non-linearizable history to a minimal witness, as far as the budget allows.

use std::collections::{HashMap, HashSet};

use super::meter::Limits;
use super::portfolio::{Engine, run};
use super::problem::{Problem, Step};
use super::search::engine::Found;
use crate::Budget;
use crate::model::{RegisterOp, Symbol};
use crate::shrink::without_pieces;

/// The limit on configurations per attempt. All attempts together are limited to [`TOTAL_STEPS`].
const ATTEMPT_STEPS: u64 = 100_000;
const TOTAL_STEPS: u64 = 4_000_000;

/// The number of entries in the first attempt, which uses the last ones to return.
const FIRST_WINDOW: usize = 8;

/// The maximum number of background operations that an attempt replays exactly.
const EXACT_BACKGROUND_MAX: usize = 32;

/// A small set of operations that has no legal order, regardless of the other operations.
pub(crate) struct Core {
    /// The entries, in ascending order. None of them is a crashed operation.
    pub(crate) kept: Vec<usize>,
    /// Whether no entry can be left out. False if the budget ran out.
    pub(crate) minimal: bool,
}

/// Finds entries that have no legal order, regardless of the other operations.
///
/// Removing an operation must not create a new violation: any read would be illegal without its write. So removed
/// operations remain as *background*, which may take effect within its interval but need not. A core is illegal even
/// with all of the background, and hence also alone.
pub(crate) fn core(problem: &Problem<'_>, reached: usize, budget: &Budget) -> Core {
    let Step::Return(blocked) = problem.steps[reached] else {
        unreachable!("a search fails at a return");
    };
    let end = problem.entries[blocked as usize].complete;
    let mut shrinker = Shrinker::new(problem, end, budget);
    let all = shrinker.by_return.clone();
    let kept = shrinker.minimize(&all);
    Core { kept, minimal: !shrinker.gave_up }
}

struct Shrinker<'a> {
    problem: &'a Problem<'a>,
    budget: &'a Budget,
    /// The number of entries that were called before the failing return.
    called: usize,
    /// The operations that had returned by the failing return, which comes last.
    by_return: Vec<usize>,
    /// If the object is a register, the entries that set each value.
    setters: Option<HashMap<Symbol, Vec<usize>>>,
    steps: u64,
    gave_up: bool,
}

impl<'a> Shrinker<'a> {
    fn new(problem: &'a Problem<'a>, end: u32, budget: &'a Budget) -> Shrinker<'a> {
        let called = problem.entries.partition_point(|entry| entry.invoke < end);
        let mut by_return: Vec<usize> =
            (0..called).filter(|&at| problem.entries[at].complete <= end).collect();
        by_return.sort_by_cached_key(|&at| problem.entries[at].complete);
        let mut shrinker =
            Shrinker { problem, budget, called, by_return, setters: None, steps: 0, gave_up: false };
        shrinker.setters = (0..called)
            .map(|at| Some((shrinker.register(at)?, at)))
            .collect::<Option<Vec<_>>>()
            .map(|ops| setters(&ops));
        shrinker
    }

    fn register(&self, at: usize) -> Option<RegisterOp> {
        self.problem.register(&self.problem.entries[at])
    }

    /// Finds a short suffix of `all` that fails, then drops every piece that the failure does not need.
    fn minimize(&mut self, all: &[usize]) -> Vec<usize> {
        let mut kept = all.to_vec();
        let mut window = FIRST_WINDOW;
        while window < all.len() {
            let last = all[all.len() - window..].to_vec();
            if self.fails(&last) {
                kept = last;
                break;
            }
            window *= 2;
        }
        kept = without_pieces(kept, |rest| if self.spent() { None } else { Some(self.fails(rest)) });
        kept.sort_unstable();
        kept
    }

    fn spent(&mut self) -> bool {
        let spent = self.steps >= TOTAL_STEPS || self.budget.ask().is_err();
        self.gave_up |= spent;
        spent
    }

    /// Whether these entries fail with all others as background. An attempt that is too costly counts as not failing.
    fn fails(&mut self, kept: &[usize]) -> bool {
        if self.spent() {
            return false;
        }
        let begin = kept.iter().map(|&at| self.problem.entries[at].invoke).min().unwrap_or(0);
        let background = self.background(kept);
        let entry = |at: usize| self.problem.entries[at];
        let mut prelude: Vec<u32> = Vec::new();
        let mut beside = background;
        if beside.len() > EXACT_BACKGROUND_MAX {
            // Background that began before the first kept operation may determine the state that this operation finds,
            // so it becomes the prelude. Background that had ended by then can do nothing else. Forgetting its order
            // only allows more behaviours.
            let early = beside.iter().filter(|&&at| entry(at).invoke < begin);
            prelude = early.map(|&at| entry(at).kind).collect();
            beside.retain(|&at| entry(at).complete > begin);
        }
        prelude.sort_unstable();
        prelude.dedup();
        let mut entries: Vec<(usize, bool)> = beside.into_iter().map(|at| (at, true)).collect();
        entries.extend(kept.iter().map(|&at| (at, false)));
        entries.sort_unstable();
        let problem = self.problem.subset(&entries, prelude);
        let limits = Limits { steps: ATTEMPT_STEPS, budget: self.budget };
        let report = run(Engine::Breadth, &problem, &limits);
        self.steps += report.steps + problem.entries.len() as u64 / 16;
        self.gave_up |= matches!(report.found, Found::Exhausted(_));
        report.found == Found::Illegal
    }

    /// The entries outside `kept` that can affect it. On a register, an operation whose value is not observed before it
    /// is overwritten can be left out of any legal order, so it is irrelevant.
    fn background(&self, kept: &[usize]) -> Vec<usize> {
        let own: HashSet<usize> = kept.iter().copied().collect();
        let mut seen: HashSet<usize> = own.clone();
        let anything = || (0..self.called).filter(|at| !own.contains(at)).collect();
        let Some(setters) = &self.setters else { return anything() };
        let mut needed: HashSet<Symbol> = HashSet::new();
        let mut open: Vec<usize> = own.iter().copied().collect();
        let mut background = Vec::new();
        while let Some(at) = open.pop() {
            match self.register(at) {
                Some(RegisterOp::Mismatch(_)) => return anything(),
                Some(op) => {
                    let Some(value) = op.observes().filter(|&value| needed.insert(value)) else { continue };
                    for &setter in setters.get(&value).into_iter().flatten() {
                        if seen.insert(setter) {
                            background.push(setter);
                            open.push(setter);
                        }
                    }
                }
                None => return anything(),
            }
        }
        background
    }
}

fn setters(ops: &[(RegisterOp, usize)]) -> HashMap<Symbol, Vec<usize>> {
    let mut setters: HashMap<Symbol, Vec<usize>> = HashMap::new();
    for &(op, at) in ops {
        if let Some(value) = op.sets() {
            setters.entry(value).or_default().push(at);
        }
    }
    setters
}

/// The writes outside a core that produced the values which the core observed. Adding them makes the witness
/// self-contained. It still fails, because they were already in the background.
pub(crate) fn sources(problem: &Problem<'_>, kept: &[usize]) -> Vec<usize> {
    let register = |at: usize| problem.register(&problem.entries[at]);
    let set: HashSet<Symbol> =
        kept.iter().filter_map(|&at| register(at)?.sets()).chain([Symbol::NIL]).collect();
    let mut missing: HashMap<Symbol, u32> = HashMap::new();
    for &at in kept {
        if let Some(value) = register(at).and_then(RegisterOp::observes).filter(|v| !set.contains(v)) {
            let until = missing.entry(value).or_insert(0);
            *until = problem.entries[at].complete.max(*until);
        }
    }
    let mut found: HashMap<Symbol, usize> = HashMap::new();
    for at in 0..problem.entries.len() {
        let Some(value) = register(at).and_then(RegisterOp::sets) else { continue };
        // Prefer the last write before the value was observed, or else the first one after.
        if missing.get(&value).is_some_and(|&until| problem.entries[at].invoke < until)
            || (missing.contains_key(&value) && !found.contains_key(&value))
        {
            found.insert(value, at);
        }
    }
    found.into_values().collect()
}

/// These entries plus, transitively, the writes whose values they observed, as long as the total is at most `max`.
pub(crate) fn with_sources(problem: &Problem<'_>, kept: &[usize], max: usize) -> Vec<usize> {
    let mut all = kept.to_vec();
    while all.len() <= max {
        let before = all.len();
        all.extend(sources(problem, &all));
        all.sort_unstable();
        all.dedup();
        if all.len() == before {
            break;
        }
    }
    all
}
