//! Takes a node out of the cluster and into it, by the steps of `[members]`.
//!
//! A step that fails may still take effect later. A change that has begun is therefore never given up: a node that was
//! asked to leave does so before it joins again, and it is wiped only when the other members no longer list it.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use futures_util::future::join_all;
use squall_history::parallel::Locked as _;
use tokio::time::{Instant, sleep, timeout};

use super::Operator;
use super::outcomes::Role;
use super::steps::Procedure;
use crate::cluster::NodeHandle;
use crate::interface::{
    BroughtUp, Change, Primaries as _, Roster, Settling as _, StartTimeout, TRY_EVERY, Transfer,
    bring_up_with,
};
use crate::spec::procedures::{MembersSpec, Place, Steps};

/// How long a node that has left may take to shut down.
const GRACE: Duration = Duration::from_secs(10);

/// How long a member may take to show that it is ready.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// How long a new cluster may take to list all of its members.
const LISTED_WITHIN: Duration = Duration::from_secs(10);

/// The part of a change that a node is in.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Stage {
    /// No change is under way. The node's handle says whether it is a member.
    #[default]
    Settled,
    /// The steps that remove the node are running.
    Removing(Change),
    /// They have succeeded.
    Stopping(Change),
    /// The node was wiped without leaving.
    Emptied,
    /// The node was started, and the steps that follow are running.
    Joining,
    /// The node has yet to answer.
    CatchingUp,
}

impl Operator {
    fn stage(&self, node: &NodeHandle) -> Stage {
        self.stages.locked().get(node.name()).copied().unwrap_or_default()
    }

    fn enter(&self, node: &NodeHandle, stage: Stage) {
        self.stages.locked().insert(node.name().to_owned(), stage);
    }

    fn only_resyncs(&self, change: Change) -> bool {
        change == Change::Replace && self.spec().members.resync
    }

    /// Whether some node is in the middle of a change.
    pub(super) fn is_changing(&self) -> bool {
        self.deployment().cluster().nodes.iter().any(|node| self.stage(node) != Stage::Settled)
    }

    /// Runs the steps after which the node is listed, or is not.
    async fn change(
        &self,
        (name, steps): (&'static str, &Steps),
        node: &NodeHandle,
        goal: bool,
        is_calm: bool,
    ) -> Result<()> {
        let MembersSpec { list: Some(list), services, .. } = &self.spec().members else { return Ok(()) };
        let among = self.deployment().members_among(services).only(|other| other.name() != node.name());
        let procedure = self.procedure(name, steps, services, node);
        let mut procedure = Procedure { usual: Place::One, among, lists_subject: goal, ..procedure };
        while !steps.is_empty() {
            let entry = self.entry_of(list, node, is_calm).await?;
            let has_goal = entry.is_some() == goal;
            procedure.key = entry.and_then(|entry| entry.key);
            if self.advance(&procedure, has_goal).await? {
                break;
            }
        }
        Ok(())
    }

    /// Checks that the other members list the node, or that they do not.
    async fn confirm(&self, node: &NodeHandle, goal: bool, is_calm: bool) -> Result<()> {
        let Some(list) = &self.spec().members.list else { return Ok(()) };
        let (name, state) = if goal { ("an addition", "not yet") } else { ("a removal", "still") };
        let listed = async {
            let is_listed = self.entry_of(list, node, is_calm).await?.is_some();
            ensure!(is_listed == goal, "{} is {state} listed as a member", node.name());
            Ok(())
        };
        self.outcomes.attempt((Role::Step, format!("members.list after {name}")), listed).await
    }

    /// Moves the leadership away from a node that is to be removed by a request to the leader.
    async fn depose(&self, node: &NodeHandle) -> Result<()> {
        let (spec, members) =
            (&self.spec().members, self.deployment().members_among(&self.spec().members.services));
        if spec.remove.needs_leader()
            && spec.moves_leader()
            && self.servers.primaries(&members).await == [node.name()]
        {
            let is_fit = |other: &&NodeHandle| other.name() != node.name() && other.held_down_by().is_empty();
            Transfer::transfer(
                self,
                node,
                members.nodes.iter().find(is_fit).context("no other node can lead")?,
            )
            .await?;
        }
        Ok(())
    }

    /// Checks that the cluster has got over a change. The next one would otherwise find it in an election.
    async fn has_calmed_down(&self) -> Result<()> {
        let members = self.deployment().cluster().members();
        if self.spec().settled.is_some() {
            return self.servers.settled(&members).await;
        }
        let has_leader =
            self.spec().primaries.is_none() || !self.servers.primaries(&members).await.is_empty();
        ensure!(has_leader, "no member leads");
        Ok(())
    }

    async fn stop(&self, node: &NodeHandle) -> Result<()> {
        node.set_member(false);
        node.end_processes(node.stop_grace().unwrap_or(GRACE)).await?;
        self.servers.launcher().publish_names().await
    }
}

#[async_trait]
impl Roster for Operator {
    fn supports(&self, change: Change) -> bool {
        self.spec().members.supports(change)
    }

    fn is_candidate(&self, position: usize) -> bool {
        self.deployment().process_for(&self.spec().members.services, position + 1).is_some()
    }

    fn newcomers(&self, nodes: usize) -> Result<Vec<usize>> {
        let all: Vec<_> = (0..nodes).filter(|&at| self.is_candidate(at)).collect();
        let first = self.spec().members.first.unwrap_or(all.len());
        let rest = all
            .get(first..)
            .with_context(|| format!("--members {first} needs at least that many --nodes"))?;
        Ok(rest.to_vec())
    }

    async fn verify(&self) -> Result<()> {
        let deadline = Instant::now() + LISTED_WITHIN;
        while let Err(error) = self.lists_all().await {
            if Instant::now() > deadline {
                return Err(error.context(StartTimeout("the members cannot be listed".to_owned())));
            }
            sleep(TRY_EVERY).await;
        }
        Ok(())
    }

    async fn objection(&self, node: &NodeHandle, change: Change, is_calm: bool) -> Option<String> {
        let spec = &self.spec().members;
        if self.is_changing() {
            return Some("another change of members is under way".to_owned());
        } else if !node.is_member() {
            return None;
        }
        let rest =
            self.deployment().members_among(&spec.services).only(|other| other.name() != node.name()).nodes;
        let has_quorum = spec.list.is_some() || spec.resync;
        let all = || {
            self.deployment()
                .cluster()
                .only(|node| self.deployment().is_among(&spec.services, node))
                .nodes
                .len()
        };
        let least = spec.least.unwrap_or(if has_quorum { spec.first.unwrap_or_else(all) / 2 + 1 } else { 1 });
        let answers = join_all(rest.iter().map(|other| timeout(ANSWER_MAX, self.servers.ready(other)))).await;
        let ready = answers.iter().filter(|answer| matches!(answer, Ok(Ok(())))).count();
        // No request tells the others that this copy of the data is about to vanish.
        let is_unannounced = has_quorum && (self.only_resyncs(change) || spec.remove.is_empty());
        // A node that is shut down first still counts when the others vote on its removal.
        let voters = rest.len() + usize::from(spec.stops_first);
        let name = node.name();
        if rest.len() < least {
            Some(format!("without {name}, fewer than {least} members would remain"))
        } else if is_unannounced && (!is_calm || ready < rest.len()) {
            Some(format!("the data of {name} may be dropped only while all other members are well"))
        } else if ready <= if has_quorum { voters / 2 } else { 0 } {
            Some(format!("without {name}, too few members would answer"))
        } else {
            None
        }
    }

    async fn leave(&self, node: &NodeHandle, change: Change, is_calm: bool) -> Result<()> {
        let spec = &self.spec().members;
        if self.stage(node) == Stage::Settled && node.is_member() {
            self.enter(node, Stage::Removing(change));
        }
        if let Stage::Removing(change) = self.stage(node) {
            if !self.only_resyncs(change) {
                self.depose(node).await?;
                if spec.stops_first && node.is_member() {
                    self.stop(node).await?;
                }
                self.change(("members.remove", &spec.remove), node, false, is_calm).await?;
            }
            self.enter(node, Stage::Stopping(change));
        }
        let Stage::Stopping(change) = self.stage(node) else { return Ok(()) };
        let only_resyncs = self.only_resyncs(change);
        if spec.remove.is_empty() {
            self.stop(node).await?;
        }
        if !only_resyncs {
            self.confirm(node, false, is_calm).await?;
        }
        self.stop(node).await?;
        if change == Change::Replace || !spec.keeps_data {
            node.wipe().await?;
            self.deployment().change_life(&node.node, |life| life.is_new = true);
        }
        self.enter(node, if only_resyncs { Stage::Emptied } else { Stage::Settled });
        Ok(())
    }

    async fn join(&self, node: &NodeHandle, is_calm: bool) -> Result<()> {
        let spec = &self.spec().members;
        if let Stage::Removing(change) | Stage::Stopping(change) = self.stage(node) {
            self.leave(node, change, is_calm).await?;
        }
        if !node.is_member() {
            let is_listed = self.stage(node) == Stage::Emptied;
            if !is_listed {
                self.enter(node, Stage::Joining);
                self.change(("members.add", &spec.add), node, true, is_calm).await?;
            }
            let versions = self
                .deployment()
                .members_among(&spec.services)
                .nodes
                .into_iter()
                .map(|other| other.version());
            let kept = (!self.deployment().life(&node.node).is_new).then(|| node.version());
            node.set_version(versions.min().max(kept).unwrap_or_default());
            self.deployment().change_life(&node.node, |life| {
                (life.is_joiner, life.is_first, life.joins) = (true, false, life.joins + 1)
            });
            self.enter(node, if is_listed { Stage::CatchingUp } else { Stage::Joining });
            node.set_member(true);
        }
        if let BroughtUp::HeldDown(faults) =
            bring_up_with(node, self.servers.start(&self.deployment().cluster(), node)).await?
        {
            bail!("{} is held down by {}", node.name(), faults.join(", "));
        }
        if self.stage(node) == Stage::Joining {
            self.servers.launcher().publish_names().await?;
            self.change(("members.joined", &spec.joined), node, true, is_calm).await?;
            self.enter(node, Stage::CatchingUp);
        }
        self.servers.ready(node).await?;
        self.confirm(node, true, is_calm).await?;
        if is_calm {
            self.has_calmed_down().await?;
        }
        self.servers.launcher().publish_names().await?;
        self.enter(node, Stage::Settled);
        node.is_well().await
    }
}
