//! Checks whether a cluster accepts writes again after all faults are healed, by letting the clients continue briefly.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use squall_checkers::parallel::Locked;
use squall_checkers::{Op, Type};
use squall_workloads::client::ClientStarts;
use squall_workloads::generator::{GeneratorExt as _, clients, seq};
use squall_workloads::{Context, Generator, Next};

/// Operations per second: enough to detect recovery quickly.
pub(crate) const RATE_HZ: f64 = 100.0;

/// After this time the probe goes on at a lower rate. Its own load could keep a starved cluster from recovering.
const EASES_AFTER: Duration = Duration::from_secs(2);
const EASED_RATE_HZ: f64 = 10.0;

/// The error of an `acquire` on a lock that another client holds.
pub(super) const HELD: &str = "held";

/// A workload's generator, used first in the main phase and then in the [probe](Operations::probe). Clones share it.
#[derive(Clone)]
pub(crate) struct Operations(Arc<Mutex<State>>);

struct State {
    generator: Box<dyn Generator>,
    /// The number of operations that have changed data.
    writes: u64,
    /// The state of the probe, once it has started.
    probe: Option<Probed>,
}

/// The outcome of the probe's writes so far.
#[derive(Clone, Debug, Default)]
struct Probed {
    over: bool,
    error: Option<String>,
}

impl Operations {
    pub(crate) fn new(generator: Box<dyn Generator>) -> Operations {
        Operations(Arc::new(Mutex::new(State { generator, writes: 0, probe: None })))
    }

    /// Continues the workload for up to `within`, until a write succeeds. Does nothing if the workload has no writes,
    /// or if none of them ever succeeded. The time in which clients start does not count.
    pub(crate) fn probe(&self, within: Duration, starts: &ClientStarts) -> impl Generator + use<> {
        let mut state = self.0.locked();
        state.probe = Some(Probed { over: state.writes == 0, error: None });
        drop(state);
        let eager = self.clone().rate(RATE_HZ).time_limit(EASES_AFTER);
        let generator = seq([eager.boxed(), self.clone().rate(EASED_RATE_HZ).boxed()]);
        clients(ServerTimeLimit { generator, within, starts: starts.clone(), began: None })
    }

    /// The number of operations that have changed data so far.
    pub(crate) fn writes(&self) -> u64 {
        self.0.locked().writes
    }

    /// Ends the probe because no node is left to answer.
    pub(crate) fn give_up(&self) {
        self.0.locked().probe.iter_mut().for_each(|probe| probe.over = true);
    }

    /// The probe's last error, if it has tried and nothing has succeeded so far.
    pub(crate) fn probe_error(&self) -> Option<String> {
        self.0.locked().probe.as_ref()?.error.clone()
    }

    /// Ends the probe, so that the workload can go on. Returns the last error, if it tried and nothing succeeded.
    pub(crate) fn end_probe(&self) -> Option<String> {
        self.0.locked().probe.take()?.error
    }
}

impl Generator for Operations {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        let mut state = self.0.locked();
        if state.probe.as_ref().is_some_and(|probe| probe.over) {
            return Next::Done;
        }
        state.generator.next(ctx)
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        let mut state = self.0.locked();
        state.generator.update(ctx, event);
        if event.kind == Type::Invoke || event.only_reads() {
            return;
        }
        state.writes += u64::from(event.kind == Type::Ok);
        let Some(probe) = &mut state.probe else { return };
        // A node that refuses a lock because another client holds it is working.
        if event.kind == Type::Ok || event.error.as_deref() == Some(HELD) {
            *probe = Probed { over: true, error: None };
        } else if !probe.over {
            probe.error = Some(event.error.clone().unwrap_or_else(|| "none was given".to_owned()));
        }
    }
}

/// A time limit that is extended by the time in which clients start, up to that of the slowest start allowed.
struct ServerTimeLimit<G> {
    generator: G,
    within: Duration,
    starts: ClientStarts,
    /// The time of the first poll, and how long operations had waited for their clients by then.
    began: Option<(u64, Duration)>,
}

impl<G: Generator> Generator for ServerTimeLimit<G> {
    fn next(&mut self, ctx: &mut Context<'_>) -> Next {
        let waited = self.starts.waited();
        let (began_ns, waited_before) = *self.began.get_or_insert((ctx.time_ns, waited));
        let limit = self.within.saturating_add((waited - waited_before).min(ClientStarts::MAX));
        let end_ns = began_ns.saturating_add(u64::try_from(limit.as_nanos()).unwrap_or(u64::MAX));
        if ctx.time_ns >= end_ns {
            return Next::Done;
        }
        match self.generator.next(ctx) {
            Next::Pending(until) => Next::Pending(Some(until.map_or(end_ns, |until| until.min(end_ns)))),
            next => next,
        }
    }

    fn update(&mut self, ctx: &mut Context<'_>, event: &Op) {
        self.generator.update(ctx, event);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use squall_workloads::generator::{Reply, Simulation, forever, mix_weighted};

    use super::*;

    fn operations() -> Operations {
        let read = forever(Op::new("read")).boxed();
        let txn = forever(Op::new("txn").value(json!([["r", 1, null], ["append", 1, 2]]))).boxed();
        Operations::new(mix_weighted([(1, read), (1, txn)]).boxed())
    }

    /// Runs the probe with the first `failures` transactions failing. Returns its number of operations and its error.
    fn probe(failures: usize) -> (usize, Option<String>) {
        let operations = operations();
        let simulation = Simulation::new(5).seed(1);
        simulation.run(clients(operations.clone().limit(100))).unwrap();
        let mut tried = 0;
        let reply = |op: &Op, _: &mut _| {
            tried += usize::from(op.f == "txn");
            if op.f == "read" || tried > failures { Reply::ok() } else { Reply::fail() }
        };
        let probed = simulation
            .run_with(operations.probe(Duration::from_secs(10), &ClientStarts::default()), reply)
            .unwrap();
        (probed.invocations().count(), operations.end_probe())
    }

    #[test]
    fn the_workload_goes_on_until_something_is_written() {
        let (tried, error) = probe(0);
        assert!((1..50).contains(&tried) && error.is_none(), "{tried}, {error:?}");
        let (tried, error) = probe(50);
        assert!((50..200).contains(&tried) && error.is_none(), "{tried}, {error:?}");
        let (tried, error) = probe(usize::MAX);
        // 200 in the first two seconds, and 80 in the other eight.
        assert!((240..320).contains(&tried) && error.as_deref() == Some("simulated"), "{tried}, {error:?}");
    }

    #[test]
    fn the_write_probe_does_nothing_if_no_write_ever_succeeded() {
        let operations = operations();
        let none = Simulation::new(5)
            .run(operations.probe(Duration::from_secs(10), &ClientStarts::default()))
            .unwrap();
        assert_eq!(none.invocations().count(), 0);
        assert_eq!(operations.end_probe(), None);
    }
}
