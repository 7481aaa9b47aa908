//! Executes the nemesis operations of a run, and heals the faults that they inject.

mod drivers;
mod healing;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use async_trait::async_trait;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use rand_chacha::ChaCha8Rng;
use serde::Deserialize as _;
use serde_json::{Map, Value, json};
use squall_history::call_acts::TEST_NODE;
use squall_history::faults;
use squall_history::{Effects, FaultEvent, FaultSummary, Op, Receipt, Type};
use squall_targets::agent::points::{Point, PointsRequest};
use squall_targets::target::Exemption;
use squall_targets::{Cluster, NodeHandle, Target, Unavailable};
use squall_workloads::{Client, Completion, Node};
use tokio::sync::{Mutex, watch};

pub(crate) use self::healing::{heal_only, ids_of};
use super::at_point::{AT_POINT, AtPoint, HeldCall, Hit, Hold, MISSED};
use super::roles::{FIND_LEADER, find_leader};
use super::values::{InjectValue, TOGETHER, Together};
use crate::journal::Journal;
use crate::nemesis::{Context, Nemesis, Ops, Overlap, Plan, Scene, Skip};
use crate::nodes::{CHOICES, NodeChoice, known, with_remark};
use crate::streams::stream;

/// The nemeses of a run, with their journal. Clones share them.
///
/// An `Intent` is journaled before anything is changed, and the outcome follows it. If a call is cancelled or a nemesis
/// panics, the intent stays open, and [`heal_all`](Chaos::heal_all) heals it like any other.
#[derive(Clone)]
pub struct Chaos(Arc<Mutex<State>>);

struct State {
    drivers: Vec<Driver>,
    /// Chooses the nodes for faults that are injected together on the same nodes.
    rng: ChaCha8Rng,
    journal: Journal,

    cluster: Cluster,
    target: Arc<dyn Target>,
    exemptions: Vec<Exemption>,
    /// The crash point at which the current operation injects its faults.
    hit: Option<Hit>,
    /// The numbers of the actions whose calls get no further fault.
    hit_actions: Vec<u64>,
    /// The effects of the faults that the current operation has begun to inject.
    injected: Effects,
    /// The node and the crash point's arm id for each system call that a [`Hold`] delays.
    delayed: Vec<(NodeHandle, u64)>,
    /// Hides the secrets in the name of a crash point's file.
    hide: fn(String) -> String,
    /// No fault is injected before this time.
    quiet_until: Option<Instant>,
    /// No fault is injected from this time of the run on.
    calm_from_ns: u64,
    /// The state in which the current operation has begun.
    context: Context,
}

/// A nemesis, its random number generator, and its unhealed faults.
struct Driver {
    nemesis: Box<dyn Nemesis>,
    ops: Ops,
    /// The effects that the nemesis declares. If it declares none, a restart is added once it has killed a process.
    effects: Effects,
    rng: ChaCha8Rng,
    open: Vec<Open>,
    /// The missing machine feature, if an injection failed for that reason.
    lacks: Option<Unavailable>,
    injected: bool,
    attempts: Attempts,
}

/// The facts about the injections of one kind that the journal lacks.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Attempts {
    /// Why the last one that the journal lacks was not begun.
    pub obstacle: Option<String>,
    /// The number of faults that ended early, because another of their kind replaced them.
    pub replaced: usize,
}

/// An injection that has been journaled and is ready to begin.
struct PreparedFault {
    /// The index of its driver.
    at: usize,
    plan: Plan,
    intent: FaultEvent,
    /// The nodes that did not answer clients before the injection.
    down: Map<String, Value>,
}

struct Open {
    intent: FaultEvent,
    plan: Plan,
    /// The error, if the injection failed.
    failed: Option<String>,
    /// The nodes that did not answer clients before the injection.
    down: Map<String, Value>,
}

impl Driver {
    /// The ids of some of its unhealed faults.
    fn ids(&self, which: impl Fn(&Open) -> bool) -> Vec<u64> {
        self.open.iter().filter(|open| which(open)).map(|open| open.intent.id).collect()
    }

    /// Notes that processes were killed during a step of this nemesis.
    fn note_restart(&mut self) {
        if self.effects.contains(Effects::UNDECLARED) {
            self.effects |= Effects::RESTARTS;
        }
    }
}

impl Chaos {
    /// Sets up the nemeses for a run with this seed. Each gets an independent random stream.
    ///
    /// # Errors
    /// Fails if two nemeses have the same name or handle the same operation.
    pub fn new(
        nemeses: Vec<Box<dyn Nemesis>>,
        journal: Journal,
        cluster: Cluster,
        target: Arc<dyn Target>,
        seed: u64,
    ) -> Result<Chaos> {
        let mut state = State {
            drivers: Vec::new(),
            rng: stream(seed, TOGETHER),
            journal,

            cluster: cluster.without_last(target.spared_nodes()),
            exemptions: target.facts().exemptions,
            target,
            hit: None,
            hit_actions: Vec::new(),
            injected: Effects::empty(),
            delayed: Vec::new(),
            hide: std::convert::identity,
            quiet_until: None,
            calm_from_ns: u64::MAX,
            context: Context::default(),
        };
        nemeses.into_iter().try_for_each(|nemesis| state.add(nemesis, seed))?;
        Ok(Chaos(Arc::new(Mutex::new(state))))
    }

    /// Adds a nemesis, unless there is one of its kind.
    pub async fn adopt(&self, nemesis: Box<dyn Nemesis>, seed: u64) -> Result<()> {
        let mut state = self.0.lock().await;
        let is_known = state.drivers.iter().any(|driver| driver.nemesis.fault() == nemesis.fault());
        if is_known { Ok(()) } else { state.add(nemesis, seed) }
    }

    /// Passes the keys and files of crash points through this function before they are journaled.
    pub async fn hide_secrets_with(&self, hide: fn(String) -> String) {
        self.0.lock().await.hide = hide;
    }

    /// Makes procedures give up when `stop` turns true.
    pub async fn hurry_at(&self, stop: watch::Receiver<bool>) {
        self.0.lock().await.context.stop = Some(stop);
    }

    /// Skips the injections from this time of the run on. The faults in force are healed as planned.
    pub async fn calm_from(&self, time: Duration) {
        self.0.lock().await.calm_from_ns = time.as_nanos().try_into().unwrap_or(u64::MAX);
    }

    /// Executes an operation. The completion is always `info`, with the outcome in its value or its error.
    pub async fn perform(&self, op: &Op) -> Completion {
        let mut state = self.0.lock().await;
        state.update_context(op.f == TOGETHER || op.f == AT_POINT);
        let (value, error) = match state.perform(op).await {
            Err(error) if error.is::<Skip>() => (Some(error.to_string().into()), None),
            Ok(value) => {
                let error = failures(&value);
                (Some(value), error)
            }
            Err(error) => (None, Some(format!("{error:#}"))),
        };
        Completion { kind: Type::Info, value, error }
    }

    /// Heals all active faults, kind by kind, continuing after errors. Returns each kind's receipt or error.
    /// Idempotent: healed faults are skipped, and failed healings are retried.
    pub async fn heal_all(&self) -> Vec<(String, Result<Receipt>)> {
        let mut state = self.0.lock().await;
        let mut healed = Vec::new();
        for at in 0..state.drivers.len() {
            if !state.drivers[at].open.is_empty() {
                state.update_context(false);
                let receipt = state.heal_those(at, None).await;
                healed.push((state.drivers[at].nemesis.fault().to_owned(), receipt));
            }
        }
        healed
    }

    /// Heals all faults, and skips the injections before this time.
    pub async fn keep_quiet(&self, until: Instant) -> Vec<(String, Result<Receipt>)> {
        self.0.lock().await.quiet_until = Some(until);
        self.heal_all().await
    }

    /// The intents of the faults that are, or may be, in force.
    pub async fn in_force(&self) -> Vec<FaultEvent> {
        let state = self.0.lock().await;
        state.drivers.iter().flat_map(|driver| &driver.open).map(|open| open.intent.clone()).collect()
    }

    /// The nemeses that never injected a fault because a machine lacks a feature, each with the missing feature.
    pub async fn lacking(&self) -> Vec<(String, Unavailable)> {
        let state = self.0.lock().await;
        let idle = state.drivers.iter().filter(|driver| !driver.injected);
        idle.filter_map(|driver| Some((driver.nemesis.fault().to_owned(), driver.lacks.clone()?))).collect()
    }

    /// The attempts of each kind of fault.
    pub async fn attempts(&self) -> Vec<(String, Attempts)> {
        let state = self.0.lock().await;
        state
            .drivers
            .iter()
            .map(|driver| (driver.nemesis.fault().to_owned(), driver.attempts.clone()))
            .collect()
    }

    /// Counts the faults that have taken effect so far.
    pub async fn summary(&self) -> FaultSummary {
        FaultSummary::of(&faults(self.0.lock().await.journal.events(), 0))
    }

    /// The journal so far.
    pub async fn events(&self) -> Vec<FaultEvent> {
        self.0.lock().await.journal.events().to_vec()
    }
}

/// Lets the controller's nemesis worker drive the nemeses like any other client.
#[async_trait]
impl Client for Chaos {
    async fn open(&self, _node: &Node) -> Result<Box<dyn Client>> {
        Ok(Box::new(self.clone()))
    }

    async fn invoke(&mut self, op: &Op) -> Result<Completion> {
        Ok(self.perform(op).await)
    }
}

impl State {
    async fn perform(&mut self, op: &Op) -> Result<Value> {
        self.hit = None;
        self.injected = Effects::empty();
        let kills_before = kills(&self.cluster);
        let mut done =
            if op.f == AT_POINT { self.at_point(&op.value).await } else { self.dispatch(op).await };
        // A healing, too, may restart a node.
        let restarted =
            if kills(&self.cluster) > kills_before { Effects::RESTARTS } else { Effects::empty() };
        if let Ok(Value::Object(value)) = &mut done {
            value.insert(Effects::KEY.to_owned(), (self.injected | restarted).into());
        }
        done
    }

    /// Injects faults if the call of a crash point is still held, and then releases the call.
    async fn at_point(&mut self, value: &Value) -> Result<Value> {
        let AtPoint { call, f, value, once_per_action } =
            AtPoint::deserialize(value).context("faults at a crash point")?;
        let node =
            self.cluster.node(&call.node).with_context(|| format!("there is no node {}", call.node))?;
        let node = node.clone();
        let HeldCall { arm, hold_ms: after_ms, .. } = call;
        let spared = self.hit_actions.clone();
        let Some(mut point) = node.points::<Option<Point>>(PointsRequest::Claim { arm, spared }).await?
        else {
            return Ok(json!({ MISSED: "the call had continued, so the step waits for its point again" }));
        };
        let actions = std::mem::take(&mut point.actions);
        if once_per_action {
            self.hit_actions.extend(actions);
        }
        point.key = (self.hide)(point.key);
        point.file = (self.hide)(point.file);
        if let Some(call) = &mut point.remote {
            call.name = (self.hide)(std::mem::take(&mut call.name));
        }
        self.hit = Some(Hit { point, call });
        if f == Hold.ops().inject {
            self.delayed.push((node.clone(), arm));
        }
        let injected = self.dispatch(&Op::new(f).value(value)).await;
        node.points::<()>(PointsRequest::Release { arm, after_ms }).await?;
        injected
    }

    async fn dispatch(&mut self, op: &Op) -> Result<Value> {
        let injects = op.f == TOGETHER || self.drivers.iter().any(|driver| op.f == driver.ops.inject);
        if injects && self.quiet_until.is_some_and(|until| Instant::now() < until) {
            return Ok(json!("skipped, because the test has stopped the faults"));
        }
        if op.f == TOGETHER {
            return self.together(&op.value).await;
        }
        if op.f == FIND_LEADER {
            return Ok(find_leader(&self.scene()).await.into());
        }
        let answers =
            self.drivers.iter().position(|driver| op.f == driver.ops.inject || op.f == driver.ops.heal);
        let Some(at) = answers else {
            let known = self.drivers.iter().flat_map(|driver| [driver.ops.inject.as_str(), &driver.ops.heal]);
            let known: Vec<&str> = known.collect();
            return Err(anyhow!(
                "no nemesis handles {}: the supported operations are {}",
                op.f,
                known.join(", ")
            ));
        };
        if op.f == self.drivers[at].ops.inject {
            return self.inject(at, &InjectValue::deserialize(&op.value)?).await;
        }
        self.heal_as_asked(at, &op.value).await
    }

    fn scene(&self) -> Scene<'_> {
        Scene { cluster: &self.cluster, target: self.target.as_ref(), context: &self.context }
    }

    /// Notes which faults are in force as an operation begins.
    fn update_context(&mut self, injects_others: bool) {
        let mut in_force = self.drivers.iter().filter(|driver| !driver.open.is_empty());
        self.context.is_disturbed =
            injects_others || in_force.any(|driver| driver.effects.hinders_until_healed());
        self.context.paused = self.paused(&[]);
        self.context.exempt.clear();
    }

    /// The nodes that are paused by a fault, ignoring the faults with the `healed` ids.
    fn paused(&self, healed: &[u64]) -> BTreeSet<String> {
        let drivers = self.drivers.iter();
        let pausing =
            drivers.filter(|driver| driver.nemesis.pauses() || driver.effects.contains(Effects::PAUSES));
        let open = pausing.flat_map(|driver| &driver.open).filter(|open| !healed.contains(&open.intent.id));
        open.flat_map(|open| open.intent.nodes.iter().cloned()).collect()
    }

    async fn inject(&mut self, at: usize, value: &InjectValue) -> Result<Value> {
        let fault = self.prepare(at, value).await?;
        self.inject_prepared(&[fault]).await.pop().expect("one outcome for each fault")
    }

    /// Plans an injection and journals its intent.
    async fn prepare(&mut self, at: usize, value: &InjectValue) -> Result<PreparedFault> {
        self.context.exempt = Exemption::nodes(&self.exemptions, self.drivers[at].effects);
        let prepared = self.plan_and_journal(at, value).await;
        self.context.exempt.clear();
        let attempts = &mut self.drivers[at].attempts;
        prepared.inspect_err(|error| attempts.obstacle = Some(format!("{error:#}")))
    }

    async fn plan_and_journal(&mut self, at: usize, value: &InjectValue) -> Result<PreparedFault> {
        if self.drivers[at].nemesis.overlap() == Overlap::Replaces {
            self.replace(at, self.drivers[at].ids(|_| true)).await?;
        }
        let on = Scene { cluster: &self.cluster, target: self.target.as_ref(), context: &self.context };
        let paused = self.paused(&[]);
        let driver = &mut self.drivers[at];
        let mut plan = match value {
            InjectValue::New(inject) | InjectValue::After { inject, .. } => {
                driver.nemesis.plan(inject, &on, &mut driver.rng).await?
            }
            InjectValue::Again { again } => {
                if again.nodes != [TEST_NODE] {
                    known(&again.nodes, &on.cluster.names())?;
                }
                again.clone()
            }
        };
        let exempt = Vec::from_iter(plan.nodes.iter().filter(|it| self.context.exempt.contains(it)).cloned());
        ensure!(exempt.is_empty(), Skip::exempt(&exempt));
        if let Some(after) = value.after() {
            plan.what = with_remark(plan.what, Some(&format!("after {after}")));
        }
        // Record the nodes that are already down, to tell a broken nemesis from a broken target. Skip this at a crash
        // point: a node with a held call may not answer, and waiting for the probe would lengthen the hold.
        let down = if self.hit.is_some() { Map::new() } else { on.down(&paused).await };
        ensure!(self.journal.now_ns() < self.calm_from_ns, Skip("the run has calmed down".to_owned()));
        let conflicting = driver.ids(|earlier| driver.nemesis.conflicts(&plan, &earlier.plan));
        self.replace(at, conflicting).await?;
        let driver = &mut self.drivers[at];
        let intent = self.journal.intent(driver.nemesis.fault(), &plan)?;
        driver.open.push(Open {
            intent: intent.clone(),
            plan: plan.clone(),
            failed: None,
            down: down.clone(),
        });
        Ok(PreparedFault { at, plan, intent, down })
    }

    /// Injects the prepared faults concurrently, because some take seconds and the cluster's state would change in
    /// between. Each must be of a different kind. Returns the outcomes in the order of `prepared`.
    async fn inject_prepared(&mut self, prepared: &[PreparedFault]) -> Vec<Result<Value>> {
        let on = Scene { cluster: &self.cluster, target: self.target.as_ref(), context: &self.context };
        self.injected.extend(prepared.iter().map(|fault| self.drivers[fault.at].effects));
        // Kills say nothing about a nemesis that is injected together with a declared restart.
        let has_restart =
            prepared.iter().any(|fault| self.drivers[fault.at].effects.contains(Effects::RESTARTS));
        let kills_before = (!has_restart).then(|| kills(on.cluster));
        let mut under_way: FuturesUnordered<_> = (self.drivers.iter_mut().enumerate())
            .filter_map(|(at, driver)| Some((prepared.iter().position(|fault| fault.at == at)?, driver)))
            .map(|(place, driver)| async move {
                let outcome = driver.nemesis.inject(&prepared[place].plan, &on).await;
                if kills_before.is_some_and(|before| kills(on.cluster) > before) {
                    driver.note_restart();
                }
                let only_delays = driver.nemesis.plan_only_delays(&prepared[place].plan);
                let outcome = outcome.map(|receipt| receipt.with(Effects::ONLY_DELAYS_KEY, only_delays));
                (place, outcome.map(|receipt| receipt.with(Effects::KEY, driver.effects)))
            })
            .collect();
        let mut outcomes = BTreeMap::new();
        while let Some((place, outcome)) = under_way.next().await {
            let PreparedFault { plan, intent, down, .. } = &prepared[place];
            let told = outcome.and_then(|receipt| {
                let mut receipt = noting(receipt, Receipt::DOWN_BEFORE, down.clone());
                receipt.measured.extend(self.hit.iter().map(|hit| (Hit::NAME.to_owned(), json!(hit))));
                self.journal.injected(intent, receipt.clone())?;
                Ok(json!({
                    "fault": intent.id, "kind": intent.fault, "what": plan.what,
                    "receipt": receipt.evidence, "confirmed": receipt.confirmed,
                }))
            });
            outcomes.insert(place, told);
        }
        drop(under_way);
        let mut told = Vec::new();
        for (place, outcome) in outcomes {
            let PreparedFault { at, intent, .. } = &prepared[place];
            told.push(match outcome {
                Ok(value) => {
                    self.drivers[*at].injected = true;
                    Ok(value)
                }
                Err(error) => {
                    Err(self.undo(*at, error.context(format!("{} {}", intent.fault, intent.what))).await)
                }
            });
        }
        told
    }

    /// Heals a failed injection, which may have been partly applied, and returns its error.
    async fn undo(&mut self, at: usize, error: anyhow::Error) -> anyhow::Error {
        let driver = &mut self.drivers[at];
        driver.lacks = driver.lacks.take().or_else(|| error.downcast_ref::<Unavailable>().cloned());
        let open = driver.open.last_mut().expect("pushed when it was prepared");
        open.failed = Some(format!("{error:#}"));
        let id = open.intent.id;
        match self.heal_those(at, Some(&[id])).await {
            Ok(_) => error,
            Err(worse) => anyhow!("{error:#}; and it could not be undone: {worse:#}"),
        }
    }

    /// Injects several faults at once, on shared nodes if the value names any. Faults of the same kind are injected in
    /// sequence. A fault that fails does not prevent the others.
    async fn together(&mut self, value: &Value) -> Result<Value> {
        let Together { nodes, faults, after } = Together::deserialize(value).context("faults together")?;
        let on = Scene { cluster: &self.cluster, target: self.target.as_ref(), context: &self.context };
        let chosen = match nodes {
            Some(nodes) => Some(on.choose(Some(nodes.choice(&on.names())?), &CHOICES, &mut self.rng).await?),
            None => None,
        };
        let mut left = VecDeque::new();
        for (place, (kind, value)) in faults.iter().enumerate() {
            let at = self.drivers.iter().position(|driver| driver.nemesis.fault() == kind);
            let at = at.with_context(|| format!("no nemesis is called {kind}"))?;
            let value = match (value, &chosen) {
                (InjectValue::New(settings), Some(chosen)) => {
                    InjectValue::new(settings.on(NodeChoice::Nodes(chosen.nodes.clone())), after.clone())
                }
                _ => value.clone(),
            };
            left.push_back((place, at, value));
        }
        let mut done = vec![Value::Null; faults.len()];
        while !left.is_empty() {
            let mut prepared: Vec<PreparedFault> = Vec::new();
            let mut places = Vec::new();
            for (place, at, value) in std::mem::take(&mut left) {
                if prepared.iter().any(|fault| fault.at == at) {
                    left.push_back((place, at, value));
                    continue;
                }
                match self.prepare(at, &value).await {
                    Ok(fault) => {
                        prepared.push(fault);
                        places.push(place);
                    }
                    Err(error) => done[place] = failed(&faults[place].0, &error),
                }
            }
            for (place, outcome) in places.into_iter().zip(self.inject_prepared(&prepared).await) {
                done[place] = outcome.unwrap_or_else(|error| failed(&faults[place].0, &error));
            }
        }
        Ok(match chosen {
            Some(chosen) => json!({"nodes": chosen.what, "faults": done}),
            None => json!({ "faults": done }),
        })
    }
}

/// How often processes were killed or terminated in the cluster so far.
fn kills(cluster: &Cluster) -> u64 {
    cluster.nodes.iter().map(NodeHandle::kills).sum()
}

fn failed(kind: &str, error: &anyhow::Error) -> Value {
    let key = if error.is::<Skip>() { "what" } else { "error" };
    json!({"kind": kind, key: format!("{error:#}")})
}

/// The joined errors of the faults that failed in a `together` operation.
fn failures(value: &Value) -> Option<String> {
    let failed = value["faults"].as_array()?.iter().filter_map(|fault| fault["error"].as_str());
    let failed: Vec<&str> = failed.collect();
    (!failed.is_empty()).then(|| failed.join("; "))
}

/// Adds the nodes that were down, if any, to the receipt under the key `when`.
fn noting(receipt: Receipt, when: &str, down: Map<String, Value>) -> Receipt {
    if down.is_empty() { receipt } else { receipt.with(when, down) }
}

#[cfg(test)]
mod tests;
