//! `membership` and `replace` for targets whose members change by documented procedures, one node at a time.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail};
use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;
use squall_history::{Effects, Receipt};
use squall_targets::target::{Change, Roster};
use squall_targets::{Cluster, NodeHandle, Target, Unavailable};
use tokio::time::Instant;

use crate::injection::Injection;
use crate::nemesis::{Nemesis, Ops, Overlap, Plan, Scene, Skip, joined};
use crate::nodes::NodeChoice;
use crate::patience::Patience;
use crate::variants::Variants;
use crate::words;

/// Changes the members through the target's [`Roster`]. For a target without one, it is the nemesis `N`.
///
/// `membership` first adds the nodes that have never been members, which then stay. After that its nodes leave, and
/// join when it is healed. The nodes of `replace` come back at once.
pub(crate) struct ByProcedure<N> {
    otherwise: N,
    change: Change,
    /// The nodes that have begun a change, and that healing makes members.
    away: BTreeSet<String>,
    patience: Patience,
}

impl<N> ByProcedure<N> {
    pub(crate) fn new(change: Change, otherwise: N) -> ByProcedure<N> {
        ByProcedure { otherwise, change, away: BTreeSet::new(), patience: Patience::default() }
    }

    /// Whether the node has never been a member, and this fault adds it.
    fn adds(&self, node: &NodeHandle) -> bool {
        self.change == Change::Leave && !node.is_member() && !self.away.contains(node.name())
    }

    async fn objection(&self, roster: &dyn Roster, node: &NodeHandle, on: &Scene<'_>) -> Option<String> {
        let name = node.name();
        if !candidates(roster, on).names().iter().any(|other| other == name) {
            Some(format!("the target file does not let {name} leave and join"))
        } else if !node.is_member() && !self.adds(node) {
            Some(format!("{name} is no member"))
        } else {
            roster.objection(node, self.change, on.is_calm()).await
        }
    }

    async fn choose(
        &self,
        roster: &dyn Roster,
        asked: &Injection,
        on: &Scene<'_>,
        rng: &mut ChaCha8Rng,
    ) -> Result<Plan> {
        let all = candidates(roster, on);
        let choice = asked.parse_nodes(&on.names())?.nodes;
        let members = all.members();
        let plan = match (choice, all.nodes.iter().find(|node| self.adds(node))) {
            (Some(NodeChoice::Nodes(nodes)), _) => Plan::on(nodes),
            (_, Some(newcomer)) => Plan::on(vec![newcomer.name().to_owned()]),
            (choice, None) => {
                let choice = choice.filter(|choice| choice.check(&members.names()).is_ok());
                Scene { cluster: &members, ..*on }.choose(choice, &[NodeChoice::One], rng).await?
            }
        };
        let first = on.cluster.node(&plan.nodes[0]).context("a node of the cluster")?;
        if let Some(objection) = self.objection(roster, first, on).await {
            bail!(Skip(objection));
        }
        Ok(if self.adds(first) { Plan { what: format!("{} joins", plan.what), ..plan } } else { plan })
    }

    async fn change(&mut self, roster: &dyn Roster, node: &NodeHandle, on: &Scene<'_>) -> Receipt {
        if let Some(objection) = self.objection(roster, node, on).await {
            return Receipt::unconfirmed(objection);
        }
        let change = self.change;
        let is_new = self.adds(node);
        let began = Instant::now();
        self.away.insert(node.name().to_owned());
        if !is_new
            && let Err(error) = self.patience.retry(on, || roster.leave(node, change, on.is_calm())).await
        {
            return Receipt::pending(format!("has not left yet: {error:#}"));
        }
        let left = format!("left after {} ms", began.elapsed().as_millis());
        if !is_new && change == Change::Leave {
            return Receipt::confirmed(left);
        }
        let before = if is_new { String::new() } else { format!("{left} and was wiped; the new node ") };
        match self.join(roster, node, on).await {
            Ok(joined) => {
                Receipt::confirmed(before + &joined).with("new_pids", node.pids().await.unwrap_or_default())
            }
            Err(error) => Receipt::pending(format!("{before}has not joined yet: {error:#}")),
        }
    }

    async fn join(&mut self, roster: &dyn Roster, node: &NodeHandle, on: &Scene<'_>) -> Result<String> {
        let began = Instant::now();
        self.patience.retry(on, || roster.join(node, on.is_calm())).await?;
        self.away.remove(node.name());
        Ok(format!("is a member and answers after {} ms", began.elapsed().as_millis()))
    }
}

/// The nodes that can leave and join.
fn candidates(roster: &dyn Roster, on: &Scene<'_>) -> Cluster {
    let all = on.cluster.nodes.iter().enumerate();
    let nodes = all.filter(|(at, _)| roster.is_candidate(*at)).map(|(_, node)| node.clone()).collect();
    on.cluster.with_nodes(nodes)
}

#[async_trait]
impl<N: Nemesis + Sync> Nemesis for ByProcedure<N> {
    fn fault(&self) -> &str {
        self.otherwise.fault()
    }

    fn effects(&self) -> Effects {
        self.otherwise.effects()
    }

    fn variants(&self) -> Variants {
        self.otherwise.variants()
    }

    fn ops(&self) -> Ops {
        self.otherwise.ops()
    }

    fn overlap(&self) -> Overlap {
        Overlap::EndsWithLast
    }

    fn check(&self, target: &dyn Target) -> Result<()> {
        if target.roster().is_some_and(|roster| !roster.supports(self.change)) {
            bail!(Unavailable::new("the nodes of this target cannot leave", "give members.list in its file"));
        }
        Ok(())
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        match on.target.roster() {
            Some(roster) => self.choose(roster, asked, on, rng).await,
            None => self.otherwise.plan(asked, on, rng).await,
        }
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        let Some(roster) = on.target.roster() else { return self.otherwise.inject(plan, on).await };
        let mut receipts = Vec::new();
        for node in plan.nodes.iter().filter_map(|name| on.cluster.node(name)) {
            receipts.push((node.name().to_owned(), self.change(roster, node, on).await));
        }
        Ok(joined(receipts))
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        let Some(roster) = on.target.roster() else { return self.otherwise.heal(on).await };
        let mut phrases = Vec::new();
        for node in on.cluster.only(|node| self.away.contains(node.name())).nodes {
            let joined = self
                .join(roster, &node, on)
                .await
                .with_context(|| format!("{} has not joined", node.name()))?;
            phrases.push(format!("{} {joined}", node.name()));
        }
        phrases.push(format!("members {}", words::nodes(&candidates(roster, on).members().names())));
        Ok(Receipt::confirmed(phrases.join("; ")))
    }
}
