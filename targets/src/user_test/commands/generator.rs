//! Decides when each command starts.

use std::collections::BTreeMap;
use std::sync::Arc;

use rand::Rng as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use squall_history::{Op, Process, Type};
use squall_workloads::{Context, Generator, Next};

use super::command::Role;
use super::{Session, State};

const MS: u64 = 1_000_000;

/// The mean pauses between two starts of drivers, and of `anytime_` commands. A run has one of each.
const DRIVER_PAUSES_NS: [u64; 4] = [MS, 20 * MS, 100 * MS, 400 * MS];
const ANYTIME_PAUSES_NS: [u64; 3] = [50 * MS, 300 * MS, 1000 * MS];

/// The pause after a command that did not succeed, so that one that fails at once does not spin.
const RETRY_NS: u64 = 200 * MS;

/// How long a serial driver waits for the parallel ones, which may never end.
const TURN_MAX_NS: u64 = 3000 * MS;

/// The longest time between two polls.
const IDLE_NS: u64 = 100 * MS;

/// Commands that share a limit on how many run at a time.
struct Lane {
    commands: Vec<usize>,
    width: usize,
    pause_ns: u64,
    due_ns: u64,
    /// The command that starts next, once it has been drawn.
    next: Option<usize>,
    running: Vec<(Process, Role)>,
}

/// The operations of the main phase. It goes on until the time limit, also if no command is left.
pub(super) struct Main {
    state: Arc<State>,
    first: Option<usize>,
    lanes: Vec<Lane>,
}

impl Main {
    pub(super) fn new(state: Arc<State>, threads: usize, rng: &mut StdRng) -> Main {
        let lane = |commands, width, pause_ns| Lane {
            commands,
            width,
            pause_ns,
            due_ns: 0,
            next: None,
            running: Vec::new(),
        };
        let mut lanes: Vec<Lane> = Vec::new();
        for (at, command) in state.commands.iter().enumerate() {
            let Role::Load(copies) = command.role else { continue };
            match lanes
                .iter_mut()
                .find(|lane| state.commands[lane.commands[0]].task.name == command.task.name)
            {
                Some(lane) => lane.commands.push(at),
                None => lanes.push(lane(vec![at], copies, 0)),
            }
        }
        lanes.push(lane(
            state.with_roles(&[Role::Anytime]),
            1,
            *ANYTIME_PAUSES_NS.choose(rng).expect("not empty"),
        ));
        lanes.retain(|lane| !lane.commands.is_empty());
        let (drivers, singletons) =
            (state.with_roles(&[Role::Parallel, Role::Serial]), state.with_roles(&[Role::Singleton]));
        let most = threads.saturating_sub(lanes.iter().map(|lane| lane.width).sum()).max(1);
        match singletons.choose(rng).filter(|_| drivers.is_empty() || rng.random_bool(0.5)) {
            Some(&singleton) => lanes.insert(0, lane(vec![singleton], 1, 0)),
            None => {
                let width = if rng.random_bool(0.5) { most } else { rng.random_range(1..=most) };
                lanes.insert(0, lane(drivers, width, *DRIVER_PAUSES_NS.choose(rng).expect("not empty")));
            }
        }
        let first = state.first();
        if first.is_some_and(|(_, has_succeeded)| !has_succeeded) {
            lanes.clear();
        }
        Main { first: first.map(|(command, _)| command), state, lanes }
    }
}

impl Lane {
    /// The command that may start now.
    fn ready(&mut self, state: &State, ctx: &mut Context<'_>) -> Option<usize> {
        if self.commands.is_empty() || self.running.len() >= self.width || self.due_ns > ctx.time_ns {
            return None;
        } else if self.running.iter().any(|(_, role)| *role == Role::Serial) {
            self.due_ns = ctx.time_ns;
            return None;
        } else if ctx.time_ns > self.due_ns + TURN_MAX_NS {
            (self.next, self.due_ns) = (None, ctx.time_ns);
        }
        let next = *self.next.get_or_insert_with(|| *ctx.choose(&self.commands));
        (state.commands[next].role != Role::Serial || self.running.is_empty()).then_some(next)
    }

    fn pause(&mut self, at_least_ns: u64, ctx: &mut Context<'_>) {
        let pause_ns = ctx.rng.random_range(0..=2 * self.pause_ns).max(at_least_ns);
        self.due_ns = self.due_ns.max(ctx.time_ns + pause_ns);
    }
}

impl Generator for Main {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        if self.state.is_over() {
            return Next::Done;
        } else if ctx.free.is_empty() {
            return Next::Pending(None);
        } else if let Some(first) = self.first.take() {
            return Next::Op(invocation(&self.state, first, ctx));
        }
        // The lane that has waited longest comes first, in case there are too few threads.
        self.lanes.sort_by_key(|lane| lane.due_ns);
        for lane in &mut self.lanes {
            if let Some(command) = lane.ready(&self.state, ctx) {
                let op = invocation(&self.state, command, ctx);
                lane.running.push((op.process, self.state.commands[command].role));
                lane.next = None;
                lane.pause(0, ctx);
                return Next::Op(op);
            }
        }
        let later = self.lanes.iter().map(|lane| lane.due_ns).filter(|&due_ns| due_ns > ctx.time_ns);
        Next::Pending(Some(later.fold(ctx.time_ns + IDLE_NS, u64::min)))
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        for lane in self.lanes.iter_mut().filter(|_| event.kind != Type::Invoke) {
            let Some(at) = lane.running.iter().position(|(process, _)| *process == event.process) else {
                continue;
            };
            if lane.running.remove(at).1 == Role::Singleton && event.kind != Type::Fail {
                lane.commands.clear();
            } else if event.kind != Type::Ok {
                lane.pause(RETRY_NS, ctx);
            } else if lane.width == 1 {
                lane.pause(0, ctx);
            }
        }
    }
}

/// The invocation of a command, by a thread of its node if one is free. Some thread must be free.
fn invocation(state: &State, command: usize, ctx: &Context<'_>) -> Op {
    let command = &state.commands[command];
    let is_of_node =
        |thread: &usize| state.nodes[(thread - 1) % state.nodes.len()] == command.task.node.name();
    let thread = ctx.free.iter().find(is_of_node).or(ctx.free.nth(0)).expect("a thread is free");
    Op::new(command.task.name.clone()).value(command.value()).process(ctx.process(thread)).at(ctx.time_ns)
}

/// An action or a load that must succeed once more.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Retry {
    /// Its name.
    pub name: String,
    /// The node on which it must succeed, unless any will do.
    pub node: Option<String>,
}

/// Repeats one copy of each of some loads until it works.
pub(super) struct Retries {
    state: Arc<State>,
    /// The loads that have not worked yet, each with the time of its next attempt.
    due_ns: BTreeMap<Retry, u64>,
    running: BTreeMap<Process, Retry>,
}

impl Retries {
    pub(super) fn new(state: Arc<State>, loads: Vec<Retry>) -> Retries {
        Retries { state, due_ns: loads.into_iter().map(|load| (load, 0)).collect(), running: BTreeMap::new() }
    }
}

impl Generator for Retries {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        if self.due_ns.is_empty() && self.running.is_empty() {
            return Next::Done;
        }
        let due = self.due_ns.iter().find(|(_, due_ns)| **due_ns <= ctx.time_ns && !ctx.free.is_empty());
        let Some(load) = due.map(|(load, _)| load.clone()) else {
            return Next::Pending(Some(ctx.time_ns + IDLE_NS));
        };
        self.due_ns.remove(&load);
        let is_meant = |&at: &usize| {
            let task = &self.state.commands[at].task;
            task.name == load.name && load.node.as_ref().is_none_or(|node| node == task.node.name())
        };
        let command = *ctx.choose(&Vec::from_iter((0..self.state.commands.len()).filter(is_meant)));
        let op = invocation(&self.state, command, ctx);
        self.running.insert(op.process, load);
        Next::Op(op)
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        if event.kind != Type::Invoke
            && let Some(load) = self.running.remove(&event.process)
            && event.kind != Type::Ok
            && !self.state.is_endless(&load.name)
        {
            self.due_ns.insert(load, ctx.time_ns + RETRY_NS);
        }
    }
}

/// The command that ends the run, if there is one.
pub(super) struct Last(pub(super) Option<Arc<State>>);

impl Generator for Last {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        if ctx.free.is_empty() && self.0.is_some() {
            return Next::Pending(None);
        }
        let Some(state) = self.0.take() else { return Next::Done };
        let candidates = state.last_candidates();
        candidates.choose(ctx.rng).map_or(Next::Done, |&command| Next::Op(invocation(&state, command, ctx)))
    }
}

/// Ends the main phase of a session when a generator is done.
pub(super) struct Ending(pub(super) Box<dyn Generator>, pub(super) Session);

impl Generator for Ending {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        let next = self.0.next(ctx);
        if next == Next::Done {
            self.1.0.end_main_phase();
        }
        next
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        self.0.update(ctx, event);
    }
}
