//! Collects the faults that a schedule names and builds their nemeses.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rand_chacha::ChaCha8Rng;
use serde::Deserialize as _;
use serde_json::{Value, json};
use squall_history::Effects;
use squall_history::call_acts::TEST_NODE;
use squall_targets::agent::points::{Pattern, Recording};

use super::trigger::{Seen, Trigger, Triggers};
use super::{Kind, Phase, Schedule, ScheduleData, Step};
use crate::context::NodeNames;
use crate::entry::{Draw, Entry, Package, Setting, constant};
use crate::injection;
use crate::kinds::call::AtCall;
use crate::nemesis::{Nemesis, Plan};
use crate::nodes::names;
use crate::runner::after::After;
use crate::runner::at_point::Hold;
use crate::runner::chaos::do_again;
use crate::runner::rename;
use crate::runner::roles::Exchange;
use crate::spec::{EVENT, FaultSpec, KnownFault};

/// A fault as a schedule names it.
pub(super) struct Fault {
    /// The text as written: `partition:halves`.
    pub(super) text: String,
    /// The index of its kind.
    pub(super) kind: usize,
    /// Draws the value of an injection.
    pub(super) draw: Draw,
    /// For a fault on the node that an event came from (`kill@event`): the `draw` to use for each node, by name.
    at_event: BTreeMap<String, Draw>,
    /// In a replay at a crash point, the node that reached the point in the original run.
    origin: Option<String>,
    /// Its settings as they were written; empty if the nemesis chooses.
    pub(super) settings: String,
    /// The mean time between injecting and healing, and vice versa, if the schedule gives no times.
    pub(super) interval: Duration,
    /// Whether the fault lasts for the whole run, if the schedule gives no times.
    pub(super) lasts: bool,
    /// For a fault at a call, the crash point that its step waits for.
    pub(super) point: Option<Pattern>,
}

impl Fault {
    /// The value of an injection. `seen` is the triggering event, if the step waited for one.
    pub(super) fn value(&self, seen: Option<&Seen>, names: &NodeNames, rng: &mut ChaCha8Rng) -> Value {
        let Some(Seen { node, what, .. }) = seen else { return (self.draw)(rng) };
        if let Some(origin) = &self.origin {
            // A different node may reach the point this time. The two nodes then swap roles in the plan.
            let exchange = Exchange { nodes: [origin.clone(), node.clone()], names: names.clone() };
            let exchanged = |name: &str| names.all().iter().any(|it| it == name).then(|| exchange.node(name));
            let value = (self.draw)(rng);
            return Plan::deserialize(&value["again"])
                .map_or(value, |plan| do_again(&rename::plan(plan, &exchanged)));
        }
        let inject = self.at_event.get(node).unwrap_or(&self.draw)(rng);
        json!(After { after: what.clone(), inject })
    }
}

/// Collects the faults of a schedule that is being built.
pub(super) struct Builder<'a> {
    setting: &'a Setting,
    known: &'a [Entry],
    kinds: Vec<Kind>,
    faults: Vec<Fault>,
    /// The nemesis of each fault.
    nemeses: Vec<Box<dyn Nemesis>>,
    /// Whether unavailable faults are skipped.
    pub(super) skips: bool,
    /// The crash points that are recorded even if no step waits for one.
    pub(super) points: Option<Recording>,
    pub(super) once_per_action: bool,
    /// The events that steps wait for, each with the text of the step's faults.
    triggers: Vec<(Trigger, String)>,
}

impl<'a> Builder<'a> {
    pub(super) fn new(setting: &'a Setting, known: &'a [Entry]) -> Builder<'a> {
        Builder {
            setting,
            known,
            nemeses: Vec::new(),
            kinds: Vec::new(),
            faults: Vec::new(),
            skips: false,
            points: None,
            once_per_action: false,
            triggers: Vec::new(),
        }
    }

    /// Adds a fault, such as `kill:one`, on `nodes` if the step names any. Returns its index,
    /// or `None` if it injects nothing.
    pub(super) fn fault(
        &mut self,
        spec: &FaultSpec,
        nodes: Option<&str>,
        interval: Duration,
    ) -> Result<Option<usize>> {
        let (settings, package) = self.package(spec, nodes, interval)?;
        let Some(package) = package else { return Ok(None) };
        if !spec.is_at_call() {
            return self.add(spec.as_str(), &settings, package).map(Some);
        }
        let AtCall { act, point } = settings.parse()?;
        let fault = if act.is_on_caller() {
            let on_caller =
                self.fault_after_event(&format!("{}@{EVENT}", act.kind()).into(), None, interval)?;
            on_caller.with_context(|| format!("{act} injects no fault"))?
        } else {
            let fault = self.add(spec.as_str(), &settings, package)?;
            self.on_the_holding_node(fault, act);
            fault
        };
        (self.faults[fault].text, self.faults[fault].point) = (spec.to_string(), Some(point));
        Ok(Some(fault))
    }

    /// The crash point of a fault at a call.
    pub(super) fn point(&self, fault: usize) -> Option<&Pattern> {
        self.faults[fault].point.as_ref()
    }

    /// Whether two faults of one list would be the same nemesis twice. Faults at calls may share one.
    pub(super) fn is_repeated(&self, fault: usize, others: &[usize]) -> bool {
        let kind = |fault: usize| self.point(fault).is_none().then(|| self.kind(fault));
        kind(fault).is_some() && others.iter().any(|&other| kind(other) == kind(fault))
    }

    /// Turns the faults at calls in a phase's mix into steps, since they must wait for their calls. Like the others,
    /// they last for one interval, and come again after another.
    fn await_calls(&mut self, phase: &mut Phase) {
        for fault in std::mem::take(&mut phase.mix) {
            let Some(point) = self.point(fault).cloned() else {
                phase.mix.push(fault);
                continue;
            };
            let (at, when) =
                (self.faults[fault].interval, Some(self.trigger(Trigger::Point(point), &[fault])));
            let (lasts, every) = (Some(at), Some(at.saturating_mul(2)));
            phase.steps.push(Step { at, lasts, every, when, ..Step::to_the_end(fault) });
        }
    }

    /// Like `fault`, for a step that waits for an event. The fault may target the node that the event came from.
    pub(super) fn fault_after_event(
        &mut self,
        spec: &FaultSpec,
        nodes: Option<&str>,
        interval: Duration,
    ) -> Result<Option<usize>> {
        let shared = nodes == Some(EVENT);
        if !shared && !spec.names_event() {
            return self.fault(spec, nodes, interval);
        }
        ensure!(shared || nodes.is_none(), "{spec} does not accept a choice of nodes");
        let at = |node: &str| match shared {
            true => (spec.clone(), Some(node.to_owned())),
            false => (spec.with_event_on(node), None),
        };
        let mut draws = BTreeMap::new();
        for node in names(self.setting.nodes) {
            let (there, nodes) = at(&NodeNames::current().alias(&node));
            draws.extend(
                self.package(&there, nodes.as_deref(), interval)?.1.map(|package| (node, package.draw)),
            );
        }
        let parameter = spec.parameter().unwrap_or_default();
        let written = parameter.trim_start_matches('@');
        let written = if shared { injection::text(written, EVENT) } else { written.to_owned() };
        draws.insert(EVENT.to_owned(), constant(written));
        let (first, nodes) = at("n1");
        let Some(fault) = self.fault(&first, nodes.as_deref(), interval)? else { return Ok(None) };
        self.faults[fault].text = spec.to_string();
        self.faults[fault].at_event = draws;
        Ok(Some(fault))
    }

    /// Adds a fault that only delays the call at a crash point, and returns its index.
    pub(super) fn hold(&mut self, time: Duration) -> Result<usize> {
        let time = humantime::format_duration(time);
        let fault =
            self.add(Hold::KIND, "", Package::new(Hold, self.setting.interval, constant(Value::Null)))?;
        self.on_the_holding_node(fault, time);
        Ok(fault)
    }

    /// Gives a fault the value `SETTINGS@NODE`, with the node that holds a call.
    fn on_the_holding_node(&mut self, fault: usize, settings: impl Display) {
        let nodes = names(self.setting.nodes).into_iter().chain([EVENT, TEST_NODE].map(str::to_owned));
        self.faults[fault].at_event =
            nodes.map(|node| (node.clone(), constant(format!("{settings}@{node}")))).collect();
    }

    /// Notes that these replayed faults were injected when this node reached a crash point.
    pub(super) fn reached_by(&mut self, faults: &[usize], node: &str) {
        faults.iter().for_each(|&fault| self.faults[fault].origin = Some(node.to_owned()));
    }

    /// Adds the event that a step with these faults waits for, and returns its index.
    pub(super) fn trigger(&mut self, trigger: Trigger, faults: &[usize]) -> usize {
        let faults: Vec<&str> = faults.iter().map(|&fault| self.faults[fault].text.as_str()).collect();
        self.triggers.push((trigger, faults.join(", ")));
        self.triggers.len() - 1
    }

    /// Parses a fault into its settings and its package. The package is `None` if it injects nothing.
    fn package(
        &self,
        spec: &FaultSpec,
        nodes: Option<&str>,
        interval: Duration,
    ) -> Result<(String, Option<Package>)> {
        let KnownFault { entry, parameter, .. } = spec.resolve(self.known)?;
        let setting = Setting { interval, ..*self.setting };
        let build = |parameter: Option<&str>| {
            entry.package(parameter, &setting).with_context(|| format!("nemesis {}", entry.name))
        };
        let mut package = build(parameter.as_deref())?;
        let settings = parameter.unwrap_or_default();
        if let Some(nodes) = nodes {
            let on_nodes = (!settings.contains('@'))
                .then(|| build(Some(&injection::text_of_written(&settings, nodes))).ok());
            package =
                on_nodes.flatten().with_context(|| format!("{spec} does not accept a choice of nodes"))?;
        }
        Ok((settings, package))
    }

    fn add(&mut self, text: &str, settings: &str, package: Package) -> Result<usize> {
        let Package { name, nemesis, interval, draw, lasts, prepare } = package;
        let prepare = BTreeSet::from_iter(prepare.iter().copied());
        let kind = match self.kinds.iter().position(|kind| kind.name == name) {
            Some(kind) => {
                // A single nemesis injects both faults, so they must need the same preparation.
                let other =
                    self.faults.iter().find(|fault| fault.kind == kind).map_or("", |fault| &fault.text);
                ensure!(
                    self.kinds[kind].prepare == prepare,
                    "{text} uses a different mechanism than {other}: a run can have only one of them"
                );
                kind
            }
            None => {
                let (effects, heals_singly) = (nemesis.effects(), nemesis.heals_singly());
                self.kinds.push(Kind { name, ops: nemesis.ops(), effects, heals_singly, prepare });
                self.kinds.len() - 1
            }
        };
        let (text, settings) = (text.to_owned(), settings.to_owned());
        let (at_event, origin, point) = Default::default();
        self.faults.push(Fault { text, kind, draw, at_event, origin, settings, interval, lasts, point });
        self.nemeses.push(nemesis);
        Ok(self.faults.len() - 1)
    }

    /// Adds a fault of this kind that repeats `plan` exactly, and returns its index.
    pub(super) fn fault_again(&mut self, kind: &str, plan: &Plan) -> Result<usize> {
        if kind == Hold::KIND {
            return self.add(kind, "", Package::new(Hold, self.setting.interval, constant(do_again(plan))));
        }
        let (entry, mut again) = self.package_of(kind)?;
        let mut text = kind.to_owned();
        // The required preparation may depend on the plan's parameter.
        if let Some(parameter) = again.nemesis.parameter(plan) {
            again = (entry.build)(Some(&parameter), self.setting)?.unwrap_or(again);
            text += &format!(":{parameter}");
        }
        let value = do_again(plan);
        self.add(&text, "", Package { draw: Box::new(move |_| value.clone()), ..again })
    }

    /// Adds a fault of this kind whose injection has this value, and returns its index.
    pub(super) fn fault_with_value(&mut self, kind: &str, value: &Value) -> Result<usize> {
        let (entry, plain) = self.package_of(kind)?;
        // The value usually is the parameter, which may decide what must be prepared on the nodes.
        let settings = value.as_str().unwrap_or_default();
        let package = (entry.build)(Some(settings), self.setting).ok().flatten().unwrap_or(plain);
        self.add(kind, settings, Package { draw: constant(value.clone()), ..package })
    }

    /// The nemesis of a kind of fault, and its package without a parameter.
    fn package_of(&self, kind: &str) -> Result<(&'a Entry, Package)> {
        // A network fault without a parameter needs two nodes, but one between clients and a node does not.
        let setting = Setting { nodes: self.setting.nodes.max(2), ..*self.setting };
        let mut known =
            self.known.iter().filter_map(|entry| Some((entry, (entry.build)(None, &setting).ok()??)));
        let found = known.find(|(_, package)| package.name == kind);
        found.with_context(|| format!("no nemesis is available for the recorded fault {kind}"))
    }

    /// Adds a fault for every nemesis that suits the target and the cluster, except those that last a whole run.
    /// `maintenance`, `upgrade`, `restore` and `dns` are left out, because a [`Setting`] does not say whether the
    /// target supports them, and so is `call`, because a swarm cannot wait for a call.
    pub(super) fn all(&mut self, interval: Duration) -> Vec<usize> {
        // A package that fails to build does not suit this setting.
        let comes_and_goes =
            |entry: &&Entry| matches!((entry.build)(None, self.setting), Ok(Some(package)) if !package.lasts);
        let known: Vec<&Entry> = self
            .known
            .iter()
            .filter(comes_and_goes)
            .filter(|entry| {
                !entry.effects().intersects(Effects::MAINTAINS | Effects::UPGRADES | Effects::RESTORES)
                    && !entry.needs_stack()
            })
            .filter(|entry| !FaultSpec::from(entry.name).is_at_call())
            .collect();
        known
            .into_iter()
            .filter_map(|entry| self.fault(&entry.name.into(), None, interval).ok().flatten())
            .collect()
    }

    /// Whether a fault lasts for the whole run, if the schedule gives no times.
    pub(super) fn lasts(&self, fault: usize) -> bool {
        self.faults[fault].lasts
    }

    /// The name of a fault's kind.
    pub(super) fn kind(&self, fault: usize) -> &str {
        &self.kinds[self.faults[fault].kind].name
    }

    pub(super) fn finish(mut self, mut phases: Vec<Phase>, rounds: Option<u32>) -> Schedule {
        phases.iter_mut().for_each(|phase| self.await_calls(phase));
        // Heal procedures last: nodes can rejoin, and an upgrade can go on, only when nothing else is broken.
        let mut order: Vec<usize> = (0..self.kinds.len()).collect();
        order.sort_by_key(|&at| is_procedure(&self.kinds[at]));
        for fault in &mut self.faults {
            fault.kind = order.iter().position(|&at| at == fault.kind).expect("every kind has a place");
        }
        self.kinds.sort_by_key(is_procedure);
        let count = self.setting.nodes.max(NodeNames::current().all().len());
        let names = NodeNames::new(names(count));
        let Builder { kinds, faults, nemeses, skips, points, once_per_action, triggers, .. } = self;
        let triggers = Triggers::new(triggers);
        Schedule {
            nemeses,
            points,
            prepares_disks: false,
            plot: Arc::new(ScheduleData {
                kinds,
                faults,
                phases,
                rounds,
                skips,
                once_per_action,
                triggers,
                names,
            }),
        }
    }
}

fn is_procedure(kind: &Kind) -> bool {
    kind.effects.is_procedure()
}
