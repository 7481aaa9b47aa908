//! The faults that a user injects into a held cluster. Each kind has a separate journal in `manual-faults/`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng as _;
use squall_checkers::Op;
use squall_nemeses::{Chaos, FaultSpec, Journal, NodeNames, Package, Scene, Setting};

use super::Held;
use crate::seed;

pub(super) struct ManualFaults<'a> {
    held: &'a Held<'a>,
    start: Instant,
    kinds: BTreeMap<String, Chaos>,
}

impl<'a> ManualFaults<'a> {
    pub(super) fn new(held: &'a Held<'a>) -> ManualFaults<'a> {
        // Times in the journals are relative to the run's time 0, as in the history and the logs.
        let zero_ns = held.run.config().ok().and_then(|config| config.zero_unix_ns());
        let since = zero_ns.and_then(|ns| (UNIX_EPOCH + Duration::from_nanos(ns)).elapsed().ok());
        let start = since.and_then(|since| Instant::now().checked_sub(since)).unwrap_or_else(Instant::now);
        ManualFaults { held, start, kinds: BTreeMap::new() }
    }

    /// The active faults, including those of the run.
    pub(super) async fn in_force(&self) -> Vec<String> {
        let mut faults = Vec::new();
        for chaos in self.held.of_run.into_iter().chain(self.kinds.values()) {
            faults.extend(
                chaos.in_force().await.iter().map(|intent| format!("{} {}", intent.fault, intent.what)),
            );
        }
        faults
    }

    /// Injects a fault given in the syntax of `-n`, and returns its receipt.
    pub(super) async fn inject(&mut self, item: &str) -> Result<String> {
        let Held { cluster, target, run, nemeses, prepared, of_run, .. } = *self.held;
        let setting = Setting::of(Some(target.as_ref()), cluster.nodes.len(), Duration::from_secs(1));
        let names = NodeNames::new(cluster.names());
        let package = names.scope(|| FaultSpec::from(item).resolve(nemeses)?.package(&setting))?;
        let Package { name, mut nemesis, draw, prepare, .. } =
            package.with_context(|| format!("{item} is not a fault"))?;
        if prepare.iter().any(|kind| !prepared.iter().any(|done| done == kind)) {
            bail!("{item} must be prepared before the target starts: start the cluster again with -n {item}");
        }
        names.scope_async(nemesis.probe(&Scene { cluster, target: target.as_ref() })).await?;
        let (ops, seed) = (nemesis.ops(), seed::fresh());
        if let Some(of_run) = of_run.filter(|_| !nemesis.stacks()) {
            // The new fault replaces the run's fault of the same kind. Ignore the result: the run may have no such
            // nemesis.
            of_run.perform(&Op::new(ops.heal)).await;
        }
        if !self.kinds.contains_key(&name) {
            let journals = run.manual_faults_dir();
            std::fs::create_dir_all(&journals)
                .with_context(|| format!("cannot create {}", journals.display()))?;
            let journal = Journal::create(&journals.join(format!("{name}.jsonl")), self.start)?;
            self.kinds.insert(
                name.clone(),
                Chaos::new(vec![nemesis], journal, cluster.clone(), target.clone(), seed)?,
            );
        }
        let value = draw(&mut ChaCha8Rng::seed_from_u64(seed));
        let done = self.kinds[&name].perform(&Op::new(ops.inject).value(value)).await;
        if let Some(error) = done.error {
            bail!(error);
        }
        let value = done.value.unwrap_or_default();
        let [what, receipt] = ["what", "receipt"].map(|field| value[field].as_str().unwrap_or_default());
        Ok(format!("injected {name} {what} (receipt: {receipt})"))
    }

    /// Heals the manual faults and, with `also_of_run`, the run's faults. Returns the receipts.
    pub(super) async fn heal(&self, also_of_run: bool) -> Result<Vec<String>> {
        let (mut healed, mut errors) = (Vec::new(), Vec::new());
        for chaos in self.kinds.values().chain(self.held.of_run.filter(|_| also_of_run)) {
            for (fault, receipt) in chaos.heal_all().await {
                match receipt {
                    Ok(receipt) => healed.push(format!("healed {fault} (receipt: {})", receipt.evidence)),
                    Err(error) => errors.push(format!("{fault} could not be healed: {error:#}")),
                }
            }
        }
        if errors.is_empty() { Ok(healed) } else { bail!(errors.join("; ")) }
    }
}
