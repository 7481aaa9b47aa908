//! Collects the faults that a schedule names and builds their nemeses.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use squall_history::Effects;
use squall_targets::agent::points::{Pattern, Recording};
use squall_targets::target::Exemption;

use super::evidence::Turns;
use super::fault::{Fault, Source};
use super::trigger::{Trigger, Triggers};
use super::{Kind, Phase, Schedule, ScheduleData, Step};
use crate::entry::{Entry, Package, Setting, constant};
use crate::injection::{Injection, Place};
use crate::kinds::call::AtCall;
use crate::nemesis::{Nemesis, Plan};
use crate::nodes::{NodeChoice, others};
use crate::runner::at_point::Hold;
use crate::runner::values::InjectValue;
use crate::spec::FaultSpec;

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
    /// For each of them, the nodes whose events do not count, because the step's faults may not act there.
    ignored: Vec<Vec<String>>,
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
            ignored: Vec::new(),
        }
    }

    /// Adds a fault, such as `kill:one`, on `nodes` if the step names any. Returns its index,
    /// or `None` if it injects nothing.
    pub(super) fn fault(
        &mut self,
        spec: &FaultSpec,
        nodes: Option<&Place>,
        interval: Duration,
    ) -> Result<Option<usize>> {
        let Some(package) = self.package(spec, nodes, interval)? else { return Ok(None) };
        if !spec.is_at_call() {
            self.check_exemptions(spec, nodes, package.nemesis.effects())?;
            return self.add(spec.clone(), package, Source::Drawn).map(Some);
        }
        let AtCall { act, point } = AtCall::of(spec.injection(), &self.setting.names)?;
        let fault = if act.is_on_caller() {
            let on_caller =
                self.fault_after_event(&FaultSpec::plain(act.kind(), Place::Event), None, interval)?;
            on_caller.with_context(|| format!("{act} injects no fault"))?
        } else {
            self.add(spec.clone(), package, Source::HeldCall)?
        };
        self.faults[fault].spec = spec.clone();
        self.faults[fault].point = Some(point);
        Ok(Some(fault))
    }

    /// Refuses a fault if labels exempt all the nodes that it needs.
    fn check_exemptions(&self, spec: &FaultSpec, nodes: Option<&Place>, effects: Effects) -> Result<()> {
        let exempt = Exemption::nodes(&self.setting.exemptions, effects);
        if exempt.is_empty() {
            return Ok(());
        }
        let names = self.setting.node_names();
        let place = nodes.cloned().or_else(|| spec.settings_and_nodes(&names).1);
        let aimed = match place.and_then(|place| place.choice(&names).ok()) {
            Some(NodeChoice::Nodes(named)) => named,
            _ => names.exposed().to_vec(),
        };
        let exposed = others(&exempt, names.exposed()).len();
        let alone = Setting { nodes: 1, ..self.setting.clone() };
        let lacks_peer = exposed == 1 && effects.is_on_network() && !spec.suits(&alone, self.known);
        ensure!(
            !others(&exempt, &aimed).is_empty() && !lacks_peer,
            "a label exempts {} from {}, so {spec} has no node to act on",
            crate::words::nodes(&exempt),
            spec.kind()
        );
        Ok(())
    }

    /// The crash point of a fault at a call.
    pub(super) fn point(&self, fault: usize) -> Option<&Pattern> {
        self.faults[fault].point.as_ref()
    }

    /// Whether two faults of one list would be the same nemesis twice. Faults at calls may share one.
    pub(super) fn is_repeated(&self, fault: usize, others: &[usize]) -> bool {
        self.point(fault).is_none()
            && others.iter().any(|&other| self.point(other).is_none() && self.kind(other) == self.kind(fault))
    }

    /// Turns the faults at calls in a phase's mix into steps, since they must wait for their calls. Like the others,
    /// they last for one interval, and come again after another.
    fn await_calls(&mut self, phase: &mut Phase) {
        for fault in std::mem::take(&mut phase.mix) {
            let Some(point) = self.point(fault).cloned() else {
                phase.mix.push(fault);
                continue;
            };
            let at = self.faults[fault].interval;
            let when = Some(self.trigger(Trigger::Point(point), &[fault]));
            let every = Some(at.saturating_mul(2));
            phase.steps.push(Step { at, lasts: Some(at), every, when, ..Step::to_the_end(fault) });
        }
    }

    /// Like `fault`, for a step that waits for an event. The fault may target the node that the event came from.
    pub(super) fn fault_after_event(
        &mut self,
        spec: &FaultSpec,
        nodes: Option<&Place>,
        interval: Duration,
    ) -> Result<Option<usize>> {
        let is_shared = nodes == Some(&Place::Event);
        if !is_shared && !spec.names_event() {
            return self.fault(spec, nodes, interval);
        }
        ensure!(is_shared || nodes.is_none(), "{spec} does not accept a choice of nodes");
        // A fault that works on one node works on any.
        let nodes = is_shared.then(|| Place::numbered(0));
        let package = self.package(&spec.with_event_on_first_node(), nodes.as_ref(), interval)?;
        let Some(package) = package else { return Ok(None) };
        self.add(spec.clone(), package, Source::Event).map(Some)
    }

    /// Adds a fault that only delays the call at a crash point, and returns its index.
    pub(super) fn hold(&mut self, time: Duration) -> Result<usize> {
        let settings = Injection::with_settings(humantime::format_duration(time).to_string());
        let package = Package::new(Hold, self.setting.interval, constant(settings));
        self.add(Hold::KIND.into(), package, Source::HeldCall)
    }

    /// Notes that these replayed faults were injected when this node reached a crash point.
    pub(super) fn reached_by(&mut self, faults: &[usize], node: &str) {
        for &fault in faults {
            if let Source::Replayed { origin, .. } = &mut self.faults[fault].source {
                *origin = Some(node.to_owned());
            }
        }
    }

    /// Adds the event that a step with these faults waits for, and returns its index.
    pub(super) fn trigger(&mut self, trigger: Trigger, faults: &[usize]) -> usize {
        let at_event = faults.iter().map(|&fault| &self.faults[fault]);
        let at_event = at_event.filter(|fault| matches!(fault.source, Source::Event | Source::HeldCall));
        let effects = at_event.map(|fault| self.kinds[fault.kind].effects);
        let exempt = effects.flat_map(|effects| Exemption::nodes(&self.setting.exemptions, effects));
        self.ignored.push(exempt.collect());
        let faults: Vec<String> = faults.iter().map(|&fault| self.faults[fault].spec.to_string()).collect();
        self.triggers.push((trigger, faults.join(", ")));
        self.triggers.len() - 1
    }

    /// The package of a fault, on `nodes` if its step names any. `None` if it injects nothing.
    fn package(
        &self,
        spec: &FaultSpec,
        nodes: Option<&Place>,
        interval: Duration,
    ) -> Result<Option<Package>> {
        let entry = spec.entry(self.known)?;
        let setting = Setting { interval, ..self.setting.clone() };
        let asked = spec.injection();
        let package = entry.package(asked, &setting).with_context(|| format!("nemesis {}", entry.name))?;
        let Some(nodes) = nodes else { return Ok(package) };
        if asked.nodes().is_none()
            && let Ok(package) = entry.package(&asked.on(nodes.clone()).shortened(), &setting)
        {
            return Ok(package);
        }
        bail!("{spec} does not accept a choice of nodes")
    }

    fn add(&mut self, spec: FaultSpec, package: Package, source: Source) -> Result<usize> {
        let Package { name, nemesis, interval, draw, lasts, prepare, exchanged } = package;
        let prepare = BTreeSet::from_iter(prepare.iter().copied());
        let kind = match self.kinds.iter().position(|kind| kind.name == name) {
            Some(kind) => {
                // A single nemesis injects both faults, so they must need the same preparation.
                if self.kinds[kind].prepare != prepare
                    && let Some(other) = self.faults.iter().find(|fault| fault.kind == kind)
                {
                    bail!(
                        "{spec} uses a different mechanism than {}: a run can have only one of them",
                        other.spec
                    );
                }
                kind
            }
            None => {
                self.kinds.push(Kind {
                    name,
                    ops: nemesis.ops(),
                    effects: nemesis.effects(),
                    overlap: nemesis.overlap(),
                    prepare,
                });
                self.kinds.len() - 1
            }
        };

        self.faults.push(Fault { spec, kind, draw, exchanged, source, interval, lasts, point: None });
        self.nemeses.push(nemesis);
        Ok(self.faults.len() - 1)
    }

    /// Adds a fault of this kind that repeats `plan` exactly, and returns its index.
    pub(super) fn fault_again(&mut self, kind: &str, plan: Plan) -> Result<usize> {
        if kind == Hold::KIND {
            let package = Package::new(Hold, self.setting.interval, constant(Injection::default()));
            return self.add(kind.into(), package, Source::Replayed { plan, origin: None });
        }
        let (entry, mut package) = self.package_of(kind)?;
        // The required preparation may depend on the plan's settings.
        let spec = FaultSpec::new(kind, package.nemesis.parameter(&plan).unwrap_or_default());
        if !spec.is(kind) {
            package = (entry.build)(spec.injection(), self.setting)?.unwrap_or(package);
        }
        self.add(spec, package, Source::Replayed { plan, origin: None })
    }

    /// Adds a fault of this kind whose operation has this value, and returns its index.
    pub(super) fn fault_with_value(&mut self, kind: &str, value: &InjectValue) -> Result<usize> {
        let injection = match value {
            InjectValue::Again { again } => return self.fault_again(kind, again.clone()),
            InjectValue::New(inject) | InjectValue::After { inject, .. } => inject,
        };
        let (entry, plain) = self.package_of(kind)?;
        // The settings may decide what must be prepared on the nodes.
        let package = match (entry.build)(injection, self.setting) {
            Ok(Some(package)) => package,
            _ => plain,
        };
        let spec = FaultSpec::of(kind, injection.clone());
        self.add(spec, Package { draw: constant(injection.clone()), ..package }, Source::Remainder)
    }

    /// The nemesis of a kind of fault, and its package without a parameter.
    fn package_of(&self, kind: &str) -> Result<(&'a Entry, Package)> {
        // A network fault without a parameter needs two nodes, but one between clients and a node does not.
        let setting = Setting { nodes: self.setting.nodes.max(2), ..self.setting.clone() };
        let mut known = self.known.iter().filter_map(|entry| Some((entry, entry.open_package(&setting)?)));
        let found = known.find(|(_, package)| package.name == kind);
        found.with_context(|| format!("no nemesis is available for the recorded fault {kind}"))
    }

    /// Adds a fault for every nemesis that suits the target and the cluster, except those that last a whole run.
    /// `maintenance`, `custom`, `upgrade`, `restore` and `dns` are left out, because a [`Setting`] does not say whether
    /// the target supports them, and so is `call`, because a swarm cannot wait for a call.
    pub(super) fn all(&mut self, interval: Duration) -> Vec<usize> {
        let mut faults = Vec::new();
        for entry in self.known {
            let spec = FaultSpec::new(entry.name, "");
            let comes_and_goes = entry.open_package(self.setting).is_some_and(|package| !package.lasts);
            let described = Effects::MAINTAINS | Effects::CUSTOM | Effects::UPGRADES | Effects::RESTORES;
            let needs_support = entry.effects().intersects(described) || entry.needs_stack();
            if comes_and_goes
                && !needs_support
                && !spec.is_at_call()
                && let Ok(Some(fault)) = self.fault(&spec, None, interval)
            {
                faults.push(fault);
            }
        }
        faults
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
        for phase in &mut phases {
            self.await_calls(phase);
        }
        // Heal procedures last: nodes can rejoin, and an upgrade can go on, only when nothing else is broken.
        let mut order: Vec<usize> = (0..self.kinds.len()).collect();
        order.sort_by_key(|&at| is_procedure(&self.kinds[at]));
        for fault in &mut self.faults {
            fault.kind = order.iter().position(|&at| at == fault.kind).expect("every kind has a place");
        }
        self.kinds.sort_by_key(is_procedure);
        let names = self.setting.node_names();
        let Builder { kinds, faults, nemeses, skips, points, once_per_action, triggers, ignored, .. } = self;
        let triggers = Triggers::new(triggers, ignored);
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
                turns: Turns::default(),
                names,
            }),
        }
    }
}

fn is_procedure(kind: &Kind) -> bool {
    kind.effects.is_procedure()
}
