//! File damage: bit flips, truncation, misplaced blocks, and rollback to an earlier state.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use async_trait::async_trait;
use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use serde::Deserialize as _;
use serde_json::json;
use squall_history::{Effects, Receipt};

use crate::entry::{Entry, Package, Setting, given_or};
use crate::faults::{Damage, FILES, FilesArgs};
use crate::injection::{Injection, Parsed};
use crate::nemesis::{Nemesis, Overlap, Plan, Scene, on_any};
use crate::nodes::{NodeChoice, known, minority, random_minority, sample};
use crate::presets::Presets;
use crate::streams::seed_of;
use crate::variants::{Aim, Variants};

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: "files",
    about: "Damages a file on some nodes, by default always within the same minority. Takes one of these presets, or \
            custom settings such as files:flip=1+file=wal*, and after an @ the nodes: files:bitflip@all. The default \
            is bitflip or copy, because a node that silently loses saved data breaks any system that needs a majority. \
            Healing does not repair the damage; for restore, it performs the rollback. Combine it with kill to make \
            the target read the damaged file.",
    ops: ("start-files", "stop-files"),
    parameters: PRESETS.known,
    receipt: "the file and the offsets, read back; after healing, how much of the damage remains",
    mechanism: "the agent writes into the target's files",
    heals: "nothing: the damage stays (restore rolls the file back at this point)",
    build,
};

fn build(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    let given = asked.parse(&setting.node_names(), |damage| PRESETS.parse::<Damage>(damage))?;
    let draw = given_or(given.injection, random);
    Ok(Some(Package::new(Files::default(), setting.interval, draw)))
}

/// The named kinds of damage, each with its settings as text.
pub(crate) const PRESETS: Presets = Presets {
    noun: "damage to files",
    known: &[
        ("bitflip", "flip=8"),
        ("truncate", "truncate=512B"),
        ("copy", "copy=4096B"),
        ("restore", "restore=67108864B"),
    ],
    such_as: "flip=1+file=wal*",
};

/// A random preset whose damage is detectable. A node that silently loses saved data breaks any majority-based system,
/// so the resulting anomalies would not be the target's fault.
fn random(rng: &mut ChaCha8Rng) -> &'static str {
    Vec::from_iter(detectable()).choose(rng).unwrap_or(&"bitflip")
}

fn detectable() -> impl Iterator<Item = &'static str> {
    PRESETS.names().filter(|name| !FORGETTING.contains(name))
}

/// The presets whose damage looks as if the latest writes had never happened.
const FORGETTING: [&str; 2] = ["truncate", "restore"];

/// Damages a file on some nodes, whether or not the target has it open.
///
/// `start-files` takes a preset or a [`Damage`] as text, optionally with a [`NodeChoice`], as in
/// `flip=1+file=wal*@all`. Unless more nodes are requested, all injections stay within one fixed set of nodes, which is
/// a minority both of the cluster and of its current members. Otherwise every node would eventually be damaged, which
/// no system tolerates. `stop-files` performs the rollback of `restore`; all other damage stays, as with Jepsen's
/// bitflip and truncate nemeses. A target that detects the damage at startup may refuse to start.
#[derive(Clone, Debug, Default)]
pub(crate) struct Files {
    victims: BTreeSet<String>,
    damaged: Vec<String>,
}

impl Files {
    /// Picks nodes from a set that persists between injections and is a minority of all nodes and of the members.
    fn few(
        &mut self,
        spec: Option<&NodeChoice>,
        names: &[String],
        members: &[String],
        rng: &mut ChaCha8Rng,
    ) -> Result<Plan> {
        let most = minority(names.len());
        ensure!(most > 0, "{} nodes have no minority: name the nodes to damage, such as @all", names.len());
        let count = match spec {
            Some(NodeChoice::One) => 1,
            Some(NodeChoice::Minority) => most,
            Some(NodeChoice::MinorityThird) => names.len().saturating_sub(1) / 3,
            _ => random_minority(names.len(), rng),
        };
        ensure!(count > 0, "fewer than a third of {} nodes selects no node", names.len());
        while self.victims.len() < count {
            let sound: Vec<String> =
                members.iter().filter(|name| !self.victims.contains(*name)).cloned().collect();
            if members.len() - sound.len() >= minority(members.len()) {
                break;
            }
            self.victims.extend(sample(&sound, 1, rng));
        }
        let victims: Vec<String> = self.victims.iter().cloned().collect();
        ensure!(!victims.is_empty(), "{} members have no minority", members.len());
        Ok(Plan::on(known(&sample(&victims, count, rng), names)?))
    }
}

#[async_trait]
impl Nemesis for Files {
    fn fault(&self) -> &str {
        "files"
    }

    fn effects(&self) -> Effects {
        Effects::DAMAGES_FILES
    }

    fn overlap(&self) -> Overlap {
        Overlap::AddsUnlessInConflict
    }

    fn variants(&self) -> Variants {
        Variants { nodes_min: 3, ..Variants::new(detectable(), &[Aim::One]) }
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        let Parsed { settings, nodes, .. } =
            asked.parse(&on.names(), |damage| PRESETS.parse::<Damage>(damage))?;
        let damage = settings.map_or_else(|| PRESETS.parse(random(rng)), Ok)?;
        let plan = match nodes {
            None | Some(NodeChoice::One | NodeChoice::Minority | NodeChoice::MinorityThird) => {
                let names = on.cluster.names();
                let mut members = names.clone();
                if let Some(seen) = super::membership::members(on).await {
                    members.retain(|name| seen.contains(name));
                }
                self.few(nodes.as_ref(), &names, &members, rng)?
            }
            nodes => on.choose(nodes, &[], rng).await?,
        };
        let what = format!("{damage} on {}", plan.what);
        Ok(Plan { what, args: json!(FilesArgs { damage, seed: rng.random() }), ..plan })
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        let FilesArgs { damage, seed } = FilesArgs::deserialize(&plan.args)?;
        self.damaged.extend_from_slice(&plan.nodes);
        let names = on.names();
        let receipts = on.receipts(&plan.nodes, |node| {
            let seed = seed_of(node.name(), &names, seed);
            node.inject(FILES, json!(FilesArgs { damage: damage.clone(), seed }))
        });
        Ok(on_any(receipts.await?))
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        let receipt = on_any(on.receipts(&on.ending(&self.damaged), |node| node.heal(FILES)).await?);
        self.damaged.retain(|node| on.stays_on(node));
        Ok(receipt)
    }
}

#[cfg(test)]
mod tests {
    use rand_chacha::rand_core::SeedableRng as _;

    use super::*;
    use crate::testing::cluster;

    /// Regression: two of five nodes were damaged regardless of membership, which can be a majority of three members.
    #[tokio::test]
    async fn damage_spares_a_majority_of_the_current_members_and_of_all_nodes() {
        let (five, target, _) = cluster(5, true);
        let on = Scene::new(&five, target.as_ref());
        let everybody = target.members.lock().unwrap().clone();
        for seed in 0..20 {
            let (mut rng, mut files) = (ChaCha8Rng::seed_from_u64(seed), Files::default());
            target.members.lock().unwrap().retain(|name| !["n4", "n5"].contains(&name.as_str()));
            for _ in 0..5 {
                files.plan(&"bitflip@minority".into(), &on, &mut rng).await.unwrap();
            }
            assert!(files.victims.len() == 1 && !files.victims.contains("n4"), "{:?}", files.victims);
            // The damaged node leaves and n4 and n5 rejoin. It may come back, so it still counts as damaged.
            let first = files.victims.first().cloned().unwrap();
            *target.members.lock().unwrap() = everybody.clone();
            target.members.lock().unwrap().remove(&first);
            for _ in 0..5 {
                files.plan(&"bitflip@minority".into(), &on, &mut rng).await.unwrap();
            }
            assert!(files.victims.len() == 2 && files.victims.contains(&first), "{:?}", files.victims);
            *target.members.lock().unwrap() = everybody.clone();
        }
    }

    #[tokio::test]
    async fn a_majority_stays_sound_unless_more_is_asked_for() {
        let (five, target, _) = cluster(5, true);
        let on = Scene::new(&five, target.as_ref());
        for spec in ["", "@one", "@minority", "@minority-third"] {
            let mut rng = ChaCha8Rng::seed_from_u64(1);
            let mut files = Files::default();
            let mut damaged = BTreeSet::new();
            for _ in 0..40 {
                let plan =
                    files.plan(&format!("bitflip{spec}").as_str().into(), &on, &mut rng).await.unwrap();
                damaged.extend(plan.nodes);
            }
            assert!((1..=2).contains(&damaged.len()), "{spec}: {damaged:?}");
        }
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let plan = Files::default().plan(&"copy@all".into(), &on, &mut rng).await.unwrap();
        assert_eq!((plan.nodes.len(), plan.what.as_str()), (5, "copy=4096B on n1,n2,n3,n4,n5"));

        let (two, target, _) = cluster(2, true);
        let on = Scene::new(&two, target.as_ref());
        let error = Files::default().plan(&"bitflip".into(), &on, &mut rng).await.unwrap_err().to_string();
        assert_eq!(error, "2 nodes have no minority: name the nodes to damage, such as @all");
    }
}
