//! The faults that a user injects into a held cluster. Outside of a scenario, each kind has a separate journal in
//! `manual-faults/`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail};
use squall_checkers::Op;
use squall_nemeses::{
    ANY_CALL, Chaos, Effects, FaultSpec, Journal, ManualFault, Scene, Schedule, Setting, Triggers, recovery,
};
use tokio::task::JoinSet;

use super::Held;
use crate::controller::points::{self, Points};
use crate::secrets;
use crate::seed;

pub(crate) struct ManualFaults<'a> {
    pub(super) held: &'a Held<'a>,
    start: Instant,
    /// The nemeses of a scenario, which take all kinds.
    of_scenario: Option<Chaos>,
    kinds: BTreeMap<String, Chaos>,
    /// The faults that are armed or in force, each with the error of an injection at its call.
    open: Vec<(ManualFault, Option<String>)>,
    /// The healed faults that never took effect, each with the reason.
    pub(crate) missed: Vec<(FaultSpec, String)>,
    points: Option<Points>,
    pub(super) triggers: Triggers,
    /// The task that follows the agents, unless a run does.
    following: JoinSet<()>,
}

impl<'a> ManualFaults<'a> {
    pub(crate) async fn new(held: &'a Held<'a>) -> Result<ManualFaults<'a>> {
        // Times in the journals are relative to the run's time 0, as in the history and the logs.
        let zero_ns = held.run.config().ok().and_then(|config| config.zero_unix_ns());
        let since = zero_ns.and_then(|ns| (UNIX_EPOCH + Duration::from_nanos(ns)).elapsed().ok());
        let start = since.and_then(|since| Instant::now().checked_sub(since)).unwrap_or_else(Instant::now);
        let points = points::renew(held.cluster, held.prepared).await?;
        let points =
            points.then(|| Points { start, ..Points::new(Triggers::default(), held.target, held.cluster) });
        let mut faults = ManualFaults::with(held, start, None, points.clone());
        if let Some(points) = points {
            points.begin(held.cluster).await?;
            faults.following.spawn(points.watch(Duration::MAX));
        }
        Ok(faults)
    }

    /// Faults for a run that has begun at `start`, and that follows these points itself.
    pub(crate) fn with(
        held: &'a Held<'a>,
        start: Instant,
        of_scenario: Option<Chaos>,
        points: Option<Points>,
    ) -> ManualFaults<'a> {
        let (kinds, open, missed, following) = Default::default();
        let triggers = points.as_ref().map(|points| points.triggers.clone()).unwrap_or_default();
        ManualFaults { held, start, of_scenario, kinds, open, missed, points, triggers, following }
    }

    fn all_nemeses(&self) -> impl Iterator<Item = &Chaos> {
        match &self.of_scenario {
            Some(chaos) => vec![chaos],
            None => self.kinds.values().collect(),
        }
        .into_iter()
    }

    /// The active and the armed faults, including those of the run.
    pub(crate) async fn in_force(&self) -> Vec<String> {
        let mut faults = Vec::new();
        for chaos in self.held.of_run.into_iter().chain(self.all_nemeses()) {
            faults.extend(
                chaos.in_force().await.iter().map(|intent| format!("{} {}", intent.fault, intent.what)),
            );
        }
        let armed = self.open.iter().filter(|(fault, _)| fault.is_armed());
        faults.extend(armed.map(|(fault, _)| format!("{} (armed)", fault.spec())));
        faults
    }

    /// Injects a fault given in the syntax of `-n` and returns its receipt, or arms it if it waits for a call.
    pub(super) async fn inject(&mut self, item: &str) -> Result<String> {
        let Held { cluster, target, nemeses, prepared, of_run, .. } = *self.held;
        let setting = Setting::named(Some(target.as_ref()), cluster.names(), Duration::from_secs(1));
        let list = Schedule::of_list(item, &setting, nemeses)?;
        let exposed = &cluster.without_last(target.spared_nodes());
        let seed = seed::fresh();
        let (mut fault, nemesis) =
            ManualFault::new(list, prepared, &Scene::new(exposed, target.as_ref()), seed).await?;
        if self.of_scenario.is_some()
            && nemesis.overlap().may_replace()
            && let Some((other, _)) = self.open.iter().find(|(other, _)| other.kind() == fault.kind())
        {
            bail!("{item} would replace {}: heal that first", other.spec());
        }
        if let Some(of_run) = of_run
            && nemesis.overlap().may_replace()
        {
            // The new fault replaces the run's fault of the same kind. Ignore the result: the run may have no such
            // nemesis.
            of_run.perform(&Op::new(nemesis.ops().heal)).await;
        }
        let chaos = self.chaos_for(fault.kind(), seed).await?;
        chaos.adopt(nemesis, seed).await?;
        let receipt = fault.begin(&chaos, &self.triggers, self.start.elapsed().as_nanos() as u64).await?;
        self.open.push((fault, None));
        if let Some(points) = &self.points {
            points.flush().await?;
        }
        Ok(receipt)
    }

    async fn chaos_for(&mut self, kind: &str, seed: u64) -> Result<Chaos> {
        let chaos = match self.kinds.get(kind).or(self.of_scenario.as_ref()) {
            Some(chaos) => chaos.clone(),
            None => {
                let Held { cluster, target, run, .. } = *self.held;
                let journals = run.manual_faults_dir();
                std::fs::create_dir_all(&journals)
                    .with_context(|| format!("cannot create {}", journals.display()))?;
                // The faults before an earlier scenario keep their journals.
                let names = [kind.to_owned()].into_iter().chain((2..).map(|nth| format!("{kind}-{nth}")));
                let path = names
                    .map(|name| journals.join(name + ".jsonl"))
                    .find(|path| !path.exists())
                    .unwrap_or_default();
                Chaos::new(
                    Vec::new(),
                    Journal::create(&path, self.start)?,
                    cluster.clone(),
                    target.clone(),
                    seed,
                )?
            }
        };
        chaos.hide_secrets_with(secrets::hidden).await;
        self.kinds.insert(kind.to_owned(), chaos.clone());
        Ok(chaos)
    }

    /// Injects the armed faults whose calls are being held.
    pub(super) async fn advance(&mut self) {
        for (fault, failure) in &mut self.open {
            let chaos = &self.kinds[fault.kind()];
            let now_ns = self.start.elapsed().as_nanos() as u64;
            if let Err(error) = fault.advance(chaos, &self.triggers, now_ns).await {
                *failure = Some(format!("{error:#}"));
            }
        }
    }

    /// The faults that have not been healed, as they were written.
    pub(super) fn unhealed(&self) -> Vec<String> {
        self.open.iter().map(|(fault, _)| fault.spec().to_string()).collect()
    }

    /// Waits until the nodes answer that no remaining fault may hinder. One that stays silent is left to the verdict.
    async fn await_nodes(&self, healed: &[String]) {
        let Held { cluster, target, of_run, .. } = self.held;
        let mut others = Vec::new();
        for chaos in self.all_nemeses().chain(*of_run) {
            others.extend(chaos.in_force().await);
        }
        others.retain(|other| !other.effects().contains(Effects::DELAYS_CALL));
        let awaited = cluster.only(|handle| {
            let name = &handle.node.name;
            others.is_empty()
                || (healed.contains(name) && others.iter().all(|other| !other.nodes.contains(name)))
        });
        recovery(target.as_ref(), &awaited, target.ready_within() / 2).await;
    }

    /// Heals one fault, and waits until the nodes answer. Returns its receipt, or else a sentence that
    /// says why it never took effect.
    pub(super) async fn heal_one(&mut self, item: &str) -> Result<Result<String, String>> {
        let spec = FaultSpec::from(item);
        let at = self.open.iter().rposition(|(fault, _)| *fault.spec() == spec);
        let (mut fault, failure) = self.open.remove(at.with_context(|| format!("{item} was not injected"))?);
        let chaos = &self.kinds[fault.kind()];
        fault.disarm(&self.triggers);
        fault
            .heal(chaos, self.open.iter().all(|(other, _)| other.kind() != fault.kind() || other.is_armed()))
            .await?;
        let journaled = fault.journaled(chaos).await;
        self.await_nodes(journaled.as_ref().map_or(&[], |fault| &fault.nodes)).await;
        let why = match (journaled, &self.points) {
            (Some(fault), _) if !fault.healed && (fault.confirmed || fault.pending) => {
                return Ok(Ok(format!("{item} lasts until the last of its kind is healed")));
            }
            (Some(fault), _) if fault.confirmed => {
                return Ok(Ok(format!("healed {item} (receipt: {})", fault.evidence())));
            }
            (Some(fault), _) => fault.evidence(),
            (None, Some(points)) if failure.is_none() => {
                let call = spec.calls().unwrap_or(ANY_CALL);
                format!("its call was not made{}", points::nearest_of("calls", call, &points.keys().await))
            }
            (None, _) => failure.unwrap_or_default(),
        };
        let sentence = format!("the fault {item} never took effect: {why}");
        self.missed.push((spec, sentence.clone()));
        Ok(Err(sentence))
    }

    /// Heals the faults one by one, so that each shows whether it took effect. Returns a line about each.
    pub(crate) async fn heal_each(&mut self) -> Result<Vec<String>> {
        let mut healed = Vec::new();
        for item in self.unhealed() {
            healed.push(self.heal_one(&item).await);
        }
        healed.into_iter().map(|result| Ok(result?.unwrap_or_else(|why| why))).collect()
    }

    /// Heals the manual faults and, with `also_of_run`, the run's faults. Returns the receipts.
    pub(super) async fn heal(&mut self, also_of_run: bool) -> Result<Vec<String>> {
        let mut healed = Vec::new();
        let mut errors = Vec::new();
        for (mut fault, _) in self.open.drain(..).filter(|(fault, _)| fault.is_armed()) {
            fault.disarm(&self.triggers);
            healed.push(format!("disarmed {}, whose call was not made", fault.spec()));
        }
        let of_run = if also_of_run { self.held.of_run } else { None };
        for chaos in self.all_nemeses().chain(of_run) {
            for (fault, receipt) in chaos.heal_all().await {
                match receipt {
                    Ok(receipt) => healed.push(format!("healed {fault} (receipt: {})", receipt.evidence)),
                    Err(error) => errors.push(format!("{fault} could not be healed: {error:#}")),
                }
            }
        }
        if errors.is_empty() { Ok(healed) } else { bail!(errors.join("; ")) }
    }

    /// Heals the manual faults at the end of a hold.
    pub(crate) async fn finish(mut self) {
        if let Some(points) = &self.points {
            points.disarm().await;
        }
        if let Err(error) = self.heal(false).await {
            eprintln!("warning  {error:#}");
        }
    }
}
