//! Disk faults: the disks of some nodes fail, are slow, or full.

use anyhow::Result;
use async_trait::async_trait;
use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use squall_history::{Effects, Receipt};

use crate::entry::{Entry, Package, Setting, given_or};
use crate::faults::{self, DiskArgs, DiskProfile};
use crate::injection::{Injection, Parsed};
use crate::nemesis::{Nemesis, Overlap, Plan, Scene, on_any};
use crate::nodes::CHOICES;
use crate::presets::Presets;
use crate::start::{start_ended, with_started};
use crate::streams::seed_of;
use crate::variants::{Aim, Variants};

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: "disk",
    about: "Makes the disks of some nodes fail, slow or full. Takes one of these presets, or custom settings such as \
            disk:slow-fsync=50ms+eio-fsync=5%, and after an @ the nodes: disk:full@one. After healing, the target is \
            restarted wherever it exited. Without FUSE only fsyncs can fail or be slow.",
    ops: ("start-disk", "stop-disk"),
    parameters: PRESETS.known,
    receipt: "after healing, how many fsyncs, reads and writes failed, were refused or delayed (and for how long)",
    mechanism: "a FUSE file system under the data directory fails or delays fsync, read and write, or reports a full \
                disk; without FUSE, the agent intercepts fsyncs by seccomp notification",
    heals: "the disk works normally again; processes that exited are restarted",
    build,
};

fn build(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    let given = asked.parse(&setting.node_names(), |profile| PRESETS.parse(profile))?;
    let package =
        Package::new(Disk::asked(given.settings), setting.interval, given_or(given.injection, random));
    Ok(Some(Package { prepare: &[faults::DISK], ..package }))
}

/// The named profiles, each with its settings as text.
pub(crate) const PRESETS: Presets = Presets {
    noun: "disk fault",
    known: &[
        ("eio-fsync", "eio-fsync=20%"),
        ("eio-write", "eio-write=5%"),
        ("eio-read", "eio-read=50%"),
        ("slow-fsync", "slow-fsync=100ms"),
        ("slow", "slow-fsync=200ms+slow-read=20ms+slow-write=20ms"),
        ("full", "room=0MiB"),
    ],
    such_as: "slow-fsync=50ms+eio-fsync=5%",
};

/// The presets that work without FUSE.
const FSYNC_PRESETS: [&str; 2] = ["eio-fsync", "slow-fsync"];

/// Makes the disks of some nodes fail.
///
/// `start-disk` takes a preset or a [`DiskProfile`] as text, optionally with a [`NodeChoice`](crate::NodeChoice), as in
/// `slow-fsync=50ms@one`. The defaults are a random preset and random nodes. `stop-disk` heals the disks and, like a
/// supervisor, restarts the target wherever the fault made it exit.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    faulty: Vec<String>,
    /// The requested profile. `None` allows any preset.
    asked: Option<DiskProfile>,
    /// Whether only fsyncs can fail, because FUSE is unavailable.
    fsyncs_only: bool,
}

impl Disk {
    /// A nemesis for the requested profile.
    pub(crate) fn asked(asked: Option<DiskProfile>) -> Disk {
        Disk { asked, ..Disk::default() }
    }
}

/// A random preset other than `eio-read`, which rarely has an effect: few running targets read back their writes.
pub(crate) fn random(rng: &mut ChaCha8Rng) -> &'static str {
    let biting: Vec<_> = PRESETS.known.iter().filter(|(name, _)| *name != "eio-read").collect();
    biting.choose(rng).map_or("slow-fsync", |(name, _)| name)
}

/// Whether a profile has a delay and nothing else.
fn is_delay(profile: DiskProfile) -> bool {
    let rest = DiskProfile { slow_fsync_ms: 0.0, slow_read_ms: 0.0, slow_write_ms: 0.0, ..profile };
    rest != profile && rest == DiskProfile::default()
}

/// The arguments in the plan of a disk fault.
#[derive(Serialize, Deserialize)]
struct Planned {
    profile: DiskProfile,
    /// Each node's seed is derived from this one.
    seed: u64,
}

#[async_trait]
impl Nemesis for Disk {
    fn fault(&self) -> &str {
        "disk"
    }

    fn effects(&self) -> Effects {
        Effects::FAILS_DISK | Effects::MAY_EXIT
    }

    fn overlap(&self) -> Overlap {
        Overlap::AddsUnlessInConflict
    }

    fn only_delays(&self, settings: &str) -> bool {
        PRESETS.parse(settings).is_ok_and(is_delay)
    }

    fn plan_only_delays(&self, plan: &Plan) -> bool {
        Planned::deserialize(&plan.args).is_ok_and(|planned| is_delay(planned.profile))
    }

    fn variants(&self) -> Variants {
        // A rare error leaves a node running on a slightly wrong disk, and a certain one hits its last writes.
        let errors = ["full", "eio-fsync", "eio-write=1%", "eio-fsync=100%", "eio-write", "eio-fsync=3%"];
        Variants::new(PRESETS.starting_with(&errors), Aim::ANY)
    }

    async fn probe(&mut self, on: &Scene<'_>) -> Result<()> {
        let args = self.asked.map_or(Value::Null, |profile| json!(DiskArgs::Fail { profile, seed: 0 }));
        on.probe(faults::DISK, &args).await?;
        self.fsyncs_only = on.probe(faults::DISK, &faults::FUSE.into()).await.is_err();
        Ok(())
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        let Parsed { settings, nodes, .. } = asked.parse(&on.names(), |profile| PRESETS.parse(profile))?;
        let mut profile: DiskProfile = settings.map_or_else(|| PRESETS.parse(random(rng)), Ok)?;
        // The probe rejects an explicitly requested profile that cannot work, so this one was random: draw another.
        if self.fsyncs_only && !profile.is_of_fsyncs() {
            profile = PRESETS.parse(FSYNC_PRESETS.choose(rng).copied().unwrap_or_default())?;
        }
        let plan = on.choose(nodes, &CHOICES, rng).await?;
        let args = json!(Planned { profile, seed: rng.random() });
        Ok(Plan { what: format!("{profile} on {}", plan.what), args, ..plan })
    }

    fn parameter(&self, plan: &Plan) -> Option<String> {
        Some(Planned::deserialize(&plan.args).ok()?.profile.to_string())
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        let Planned { profile, seed } = Planned::deserialize(&plan.args)?;
        self.faulty.extend_from_slice(&plan.nodes);
        let names = on.names();
        let receipts = on.receipts(&plan.nodes, |node| {
            let seed = seed_of(node.name(), &names, seed);
            node.inject(faults::DISK, json!(DiskArgs::Fail { profile, seed }))
        });
        Ok(on_any(receipts.await?))
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        let ending = on.ending(&self.faulty);
        let receipt = on_any(on.receipts(&ending, |node| node.heal(faults::DISK)).await?);
        let started = start_ended(&ending, on).await?;
        self.faulty.retain(|node| on.stays_on(node));
        Ok(with_started(receipt, &started))
    }
}

#[cfg(test)]
mod tests {
    use rand_chacha::rand_core::SeedableRng as _;

    use std::collections::BTreeSet;

    use super::*;
    use crate::testing::{cluster, take};

    #[tokio::test]
    async fn only_fsync_faults_are_planned_where_only_fsyncs_can_fail() {
        let (cluster, target, _) = cluster(3, true);
        let on = Scene::new(&cluster, target.as_ref());
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let mut disk = Disk { fsyncs_only: true, ..Disk::default() };
        let mut seen = BTreeSet::new();
        for text in ["full@one", "eio-write", "slow@one", "full", "eio-fsync@one", "slow-fsync"] {
            let plan = disk.plan(&text.into(), &on, &mut rng).await.unwrap();
            let profile = Planned::deserialize(&plan.args).unwrap().profile;
            assert!(profile.is_of_fsyncs(), "{text}: {}", plan.what);
            seen.insert(profile.to_string());
        }
        assert_eq!(seen.len(), FSYNC_PRESETS.len(), "{seen:?}");
        for preset in FSYNC_PRESETS {
            assert!(PRESETS.parse::<DiskProfile>(preset).unwrap().is_of_fsyncs());
        }
    }

    /// Regression: a database that exited on a disk error was never restarted, so the run ended one node short.
    #[tokio::test]
    async fn only_nodes_that_exited_on_a_disk_fault_are_restarted() {
        let (cluster, target, calls) = cluster(4, true);
        let on = Scene::new(&cluster, target.as_ref());
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let mut disk = Disk::default();
        cluster.nodes[2].kill().await.unwrap();
        let plan = disk.plan(&"full@all".into(), &on, &mut rng).await.unwrap();
        assert_eq!(plan.what, "room=0MiB on n1,n2,n3,n4");
        take(&calls);
        disk.inject(&plan, &on).await.unwrap();
        // Each node needs its own seed, or the same calls would fail on all nodes.
        let seeds = take(&calls).into_iter().map(|call| call.split_once("seed").unwrap().1.to_owned());
        assert_eq!(seeds.collect::<BTreeSet<_>>().len(), 4);
        // n1 exits by itself. n3 was killed before the fault, and n4 is killed during it.
        target.end("n1");
        cluster.nodes[3].kill().await.unwrap();
        take(&calls);
        let receipt = disk.heal(&on).await.unwrap();
        let healed = ["n1: heal disk", "n2: heal disk", "n3: heal disk", "n4: heal disk", "n1: start"];
        assert_eq!(take(&calls), healed);
        assert!(receipt.evidence.ends_with("; n1 started again"), "{}", receipt.evidence);
        // Regression: a full disk that crashed one node did not count, because another node wrote nothing.
        assert!(receipt.confirmed && receipt.evidence.starts_with("n2: "), "{receipt:?}");
    }
}
