//! Replacements: a node leaves for good, and a new one of the same name and without data takes its place.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;
use squall_history::{Effects, Receipt};
use squall_targets::target::Change;
use squall_targets::{BroughtUp, NodeHandle};
use tokio::time::{Instant, sleep};

use super::membership::{LEAVERS, SETTLE, capability, draw_leaving, leaving, list, others, settled};
use super::operator::members::ByProcedure;
use crate::entry::{Entry, Package, Setting};
use crate::injection::Injection;
use crate::nemesis::{Nemesis, Ops, Overlap, Plan, Scene, joined};
use crate::nodes::NodeChoice;
use crate::start::held_down_by;
use crate::variants::{Aim, Variants};

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: "replace",
    about: "Removes nodes from the cluster's members, one after the other, wipes them, and adds new ones in their \
            place. For targets that can change their members.",
    ops: ("replace", "rejoin"),
    parameters: LEAVERS,
    receipt: "the member list without the node, and the pids that are gone; then the member list with the node, and \
              its answer to clients",
    mechanism: "the node is removed, wiped, and added as a new member; or only wiped, if `[members]` says `resync`",
    heals: "missing nodes are added again",
    build,
};

fn build(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    let draw = draw_leaving(asked, &CHOICES, setting)?;
    Ok(Some(Package::new(ByProcedure::new(Change::Replace, Replace::default()), setting.interval, draw)))
}

/// How long the new node may take to become a member and answer clients.
const JOINS: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(100);

/// `replace` takes a [`NodeChoice`] as text (one random node by default). Each node in turn is removed from the
/// members, killed, wiped, started afresh and added. `rejoin` retries the nodes that could not be added.
///
/// A node is wiped only after other nodes have stopped listing it as a member. A member that forgets its promises
/// breaks any protocol, and that would not be the target's fault.
#[derive(Clone, Debug, Default)]
pub(crate) struct Replace {
    /// The nodes that were asked to leave and may not have rejoined, each with whether it was wiped.
    out: BTreeMap<String, bool>,
}

/// The node choices to draw from if no parameter is given.
pub(crate) const CHOICES: [NodeChoice; 1] = [NodeChoice::One];

#[async_trait]
impl Nemesis for Replace {
    fn fault(&self) -> &str {
        "replace"
    }

    fn effects(&self) -> Effects {
        Effects::CHANGES_MEMBERS | Effects::MAY_EXIT | Effects::RESTARTS | Effects::WIPES
    }

    fn variants(&self) -> Variants {
        Variants::on(Aim::SINGLE)
    }

    fn ops(&self) -> Ops {
        Ops::new("replace", "rejoin")
    }

    fn overlap(&self) -> Overlap {
        Overlap::EndsWithLast
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        leaving(asked, &CHOICES, on, rng).await
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        let mut receipts = Vec::new();
        for name in &plan.nodes {
            let node = on.cluster.node(name).with_context(|| format!("there is no node {name}"))?;
            receipts.push((name.clone(), self.replace(node, on).await?));
        }
        Ok(joined(receipts))
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        if self.out.is_empty() {
            return Ok(Receipt::confirmed("every replacement is a member"));
        }
        let mut phrases = Vec::new();
        let mut down = Vec::new();
        for (name, is_new) in self.out.clone() {
            let node = on.cluster.node(&name).with_context(|| format!("there is no node {name}"))?;
            if let BroughtUp::HeldDown(by) = on.bring_up(node).await? {
                down.push(format!("{name} is {}", held_down_by(&by)));
                continue;
            }
            let who = if is_new { "the new node" } else { "the old node" };
            phrases.push(format!("{name}: {who} {}", join(node, on).await?));
            self.out.remove(&name);
        }
        ensure!(down.is_empty(), "not a member again: {}", down.join("; "));
        Ok(Receipt::confirmed(phrases.join("; ")))
    }
}

impl Replace {
    async fn replace(&mut self, node: &NodeHandle, on: &Scene<'_>) -> Result<Receipt> {
        let members = capability(on)?;
        let via = others(on, &[node]);
        self.out.insert(node.node.name.clone(), false);
        let began = Instant::now();
        let mut refused = Some(anyhow::anyhow!("no node is left to ask"));
        for asked in &via {
            refused = members.remove(asked, node).await.err();
            // If this node is dead or cut off, try the next, but not for long: other nemeses are waiting.
            if refused.is_none() || began.elapsed() > SETTLE {
                break;
            }
        }
        if let Some(error) = refused {
            // The removal may have taken effect anyway. `rejoin` checks that.
            return Ok(Receipt::unconfirmed(format!("not removed: {error:#}")));
        }
        let name = &node.node.name;
        let seen = settled(members, &via, |seen| !seen.contains(name)).await;
        if !seen.is_ok_and(|seen| !seen.contains(name)) {
            return Ok(Receipt::unconfirmed("still a member, so it was not wiped"));
        }
        let killed = node.kill_processes().await?;
        node.wipe().await?;
        self.out.insert(node.node.name.clone(), true);
        // Faults that kept the old node down do not apply to its replacement.
        node.let_run_for_all();
        on.bring_up(node).await?;
        let pids = node.pids().await?;
        let (joined, confirmed) = match join(node, on).await {
            Ok(joined) => {
                self.out.remove(node.name());
                (joined, true)
            }
            Err(error) => (format!("is not back yet: {error:#}"), false),
        };
        let evidence = format!("removed, {}, wiped; the new node {joined}", killed.evidence);
        Ok(Receipt { confirmed, ..Receipt::confirmed(evidence) }.with("new_pids", pids))
    }
}

/// Adds a node, and waits until it is a member and answers clients. Returns a description with the time taken.
async fn join(node: &NodeHandle, on: &Scene<'_>) -> Result<String> {
    let members = capability(on)?;
    let via = others(on, &[node]);
    let began = Instant::now();
    let mut why = anyhow::anyhow!("no answer");
    let limit = on.scaled(JOINS);
    for asked in via.iter().cycle().take_while(|_| began.elapsed() < limit) {
        let is_member = match list(members, &via).await {
            Ok(seen) => seen.iter().any(|name| name == node.name()),
            Err(error) => {
                why = error;
                false
            }
        };
        if !is_member && let Err(error) = members.add(asked, node).await {
            why = error;
        }
        if is_member {
            match on.target.ready(node).await {
                Ok(()) => {
                    return Ok(format!("is a member and answers after {} ms", began.elapsed().as_millis()));
                }
                Err(error) => why = error,
            }
        }
        sleep(POLL).await;
    }
    Err(why.context(format!("{} is not back after {} s", node.name(), limit.as_secs())))
}
