//! Membership changes: nodes leave the cluster and join it again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use futures_util::future::join_all;
use rand_chacha::ChaCha8Rng;
use squall_history::{Effects, Receipt, node_names};
use squall_targets::target::Change;
use squall_targets::{self as targets, NodeHandle};
use tokio::time::{Instant, sleep, timeout};

use super::operator::members::ByProcedure;
use crate::entry::{self, Draw, Entry, Named, Package, Setting};
use crate::injection::Injection;
use crate::nemesis::{GOES_ON, Nemesis, Ops, Overlap, Plan, Scene, joined};
use crate::nodes::{self, NodeChoice};
use crate::start::start_ended;
use crate::variants::{Aim, Variants};
use crate::words;

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: "membership",
    about: "Removes nodes from the cluster's members, and adds them again. With --members, it first adds the nodes \
            that were left out. For targets that can change their members.",
    ops: ("leave", "join"),
    parameters: LEAVERS,
    receipt: "the member list as the remaining nodes see it",
    mechanism: "the steps under `[members]` in the target file, one node at a time; refkv: several requests at once",
    heals: "missing nodes are added again",
    build,
};

/// The node choices that can leave the cluster. Choices that may select every node are excluded.
pub(crate) const LEAVERS: &[Named] = nodes::SPECS.split_at(6).0;

fn build(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    let draw = draw_leaving(asked, &CHOICES, setting)?;
    Ok(Some(Package::new(ByProcedure::new(Change::Leave, Membership::default()), setting.interval, draw)))
}

/// Draws the nodes that leave. Rejects a choice of all nodes.
pub(crate) fn draw_leaving(
    asked: &Injection,
    among: &'static [NodeChoice],
    setting: &Setting,
) -> Result<Draw> {
    let leaving = asked.parse_nodes(&setting.node_names())?.nodes;
    ensure!(!matches!(leaving, Some(NodeChoice::All | NodeChoice::Live)), "not all nodes can leave");
    ensure!(setting.membership, "this target cannot add and remove nodes: see [members] in a target file");
    ensure!(setting.nodes > 2, "removing one of {} nodes leaves no majority", setting.nodes);
    entry::nodes(asked, among, setting)
}

/// The time-out of a membership change. Other nemeses wait meanwhile, and one of their faults may be blocking the
/// change. Nodes that have not joined in time are retried at the next healing.
pub(crate) const SETTLE: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(100);
/// How long to wait for a node's member list when another node can be asked instead.
const ANSWERS_MAX: Duration = Duration::from_millis(250);

/// `leave` takes a [`NodeChoice`] as text (random by default) and removes those nodes concurrently, each through a
/// different remaining node, because concurrent changes are the hard case for a membership protocol. `join` adds the
/// missing nodes back in the same way. A node's processes are not touched, but are restarted if they exited because the
/// node was removed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Membership {
    asked: BTreeSet<String>,
}

/// The node choices to draw from if no parameter is given.
pub(crate) const CHOICES: [NodeChoice; 2] = [NodeChoice::One, NodeChoice::Minority];

#[async_trait]
impl Nemesis for Membership {
    fn fault(&self) -> &str {
        "membership"
    }

    fn effects(&self) -> Effects {
        Effects::CHANGES_MEMBERS | Effects::MAY_EXIT
    }

    fn variants(&self) -> Variants {
        Variants::on(Aim::SINGLE)
    }

    fn ops(&self) -> Ops {
        Ops::new("leave", "join")
    }

    fn overlap(&self) -> Overlap {
        Overlap::Adds
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        leaving(asked, &CHOICES, on, rng).await
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        let members = capability(on)?;
        self.asked.extend(plan.nodes.iter().cloned());
        let leaving: Vec<&NodeHandle> = self.asked.iter().filter_map(|name| on.cluster.node(name)).collect();
        let mut via = others(on, &leaving);
        // Ask a leader first: it is running, and accepts the change even when it is cut off.
        let leaders = timeout(on.scaled(ANSWERS_MAX), on.primaries()).await.unwrap_or_default();
        via.sort_by_key(|node| !leaders.iter().any(|leader| leader == node.name()));
        let changes = plan.nodes.iter().filter_map(|name| on.cluster.node(name)).zip(via.iter().cycle());
        let mut outcomes =
            join_all(changes.map(|(node, via)| async move { (node, members.remove(via, node).await) })).await;
        if on.is_large() {
            let each = outcomes.iter_mut().map(|(node, outcome)| (*node, outcome)).collect();
            retry_in_turn(each, |node| members.remove(via[0], node)).await;
        }
        let seen = settled(members, &via, |seen| {
            outcomes
                .iter()
                .all(|(node, outcome)| outcome.is_err() || !seen.iter().any(|name| name == node.name()))
        })
        .await;
        // A refusal may be legitimate: some protocols allow only one membership change at a time.
        let mut receipts = Vec::new();
        for (node, outcome) in outcomes {
            let receipt = match (&seen, outcome) {
                (Ok(seen), _) if !seen.iter().any(|name| name == node.name()) => Receipt::confirmed("left"),
                (_, Err(error)) => Receipt::unconfirmed(format!("not removed: {error:#}")),
                (Ok(_), Ok(())) => Receipt::unconfirmed("is still a member"),
                (Err(error), Ok(())) => Receipt::unconfirmed(format!("cannot list the members: {error:#}")),
            };
            receipts.push((node.name().to_owned(), receipt));
        }
        Ok(joined(receipts))
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        let members = capability(on)?;
        let asked: Vec<&NodeHandle> = self.asked.iter().filter_map(|name| on.cluster.node(name)).collect();
        if asked.is_empty() {
            return Ok(Receipt::unconfirmed("no node was removed"));
        }
        let mut via = others(on, &asked);
        let names = on.ending(&self.asked);
        if names.is_empty() {
            return Ok(Receipt::confirmed(GOES_ON));
        }
        let joining = Vec::from_iter(names.iter().filter_map(|name| on.cluster.node(name)));
        let limit = on.scaled(SETTLE);
        let mut deadline = Instant::now() + limit;
        let mut refused = None;
        let mut fewest_missing = usize::MAX;
        loop {
            // Use the most common member list: a node that was cut off may wrongly believe that another was removed.
            let seen = match most_see(members, on).await {
                Ok(seen) => seen,
                // The nodes that could answer may be temporarily down or cut off.
                Err(error) if Instant::now() > deadline => return Err(error),
                Err(_) => {
                    sleep(POLL).await;
                    continue;
                }
            };
            let missing: Vec<&NodeHandle> =
                joining.iter().copied().filter(|node| !seen.iter().any(|name| name == node.name())).collect();
            if missing.is_empty() {
                // Some systems exit when their node is removed.
                start_ended(&names, on).await?;
                self.asked.retain(|node| on.stays_on(node));
                return Ok(Receipt::confirmed(format!(
                    "{} joined: members {}",
                    words::nodes(&names),
                    words::nodes(&seen)
                )));
            }
            if on.is_large() && missing.len() < fewest_missing {
                deadline = Instant::now() + limit;
                fewest_missing = missing.len();
            }
            if Instant::now() > deadline {
                let names: Vec<&str> = missing.iter().map(|node| node.name()).collect();
                let why = refused.map(|error: anyhow::Error| format!(": {error:#}")).unwrap_or_default();
                bail!(
                    "{} not a member again after {} s{why}",
                    node_names::brief(&names, ", "),
                    limit.as_secs()
                );
            }
            let changes = missing.iter().zip(via.iter().cycle());
            let mut outcomes = join_all(changes.map(|(node, via)| members.add(via, node))).await;
            if on.is_large() {
                let each = missing.iter().copied().zip(&mut outcomes).collect();
                retry_in_turn(each, |node| members.add(via[0], node)).await;
            }
            // Ask a different node next time: this one may be dead or cut off.
            via.rotate_left(1);
            refused = outcomes.into_iter().filter_map(Result::err).next().or(refused);
            sleep(POLL).await;
        }
    }
}

/// Chooses the nodes that leave. Fails if that would be all nodes.
pub(crate) async fn leaving(
    asked: &Injection,
    choices: &[NodeChoice],
    on: &Scene<'_>,
    rng: &mut ChaCha8Rng,
) -> Result<Plan> {
    capability(on)?;
    let plan = on.choose_as_asked(asked, choices, rng).await?;
    if plan.nodes.len() == on.cluster.nodes.len() {
        bail!("not all nodes can leave");
    }
    Ok(plan)
}

pub(crate) fn capability<'a>(on: &Scene<'a>) -> Result<&'a dyn targets::Membership> {
    on.target.membership().context("this target cannot add and remove nodes")
}

/// The nodes that stay, or all nodes if none stays: some nodes that were asked to leave may still be members.
pub(crate) fn others<'a>(on: &Scene<'a>, leaving: &[&NodeHandle]) -> Vec<&'a NodeHandle> {
    let mut staying: Vec<&NodeHandle> = on.cluster.nodes.iter().collect();
    staying.retain(|node| leaving.iter().all(|other| other.name() != node.name()));
    if staying.is_empty() { on.cluster.nodes.iter().collect() } else { staying }
}

/// Retries the refused changes one at a time, until one is refused again. In a large cluster we request many changes at
/// once, and a system that allows only one at a time refuses nearly all of them.
async fn retry_in_turn<'a, F: Future<Output = Result<()>>>(
    outcomes: Vec<(&'a NodeHandle, &mut Result<()>)>,
    change: impl Fn(&'a NodeHandle) -> F,
) {
    for (node, outcome) in outcomes {
        if outcome.is_err() {
            *outcome = change(node).await;
            if outcome.is_err() {
                break;
            }
        }
    }
}

/// The most common member list among the nodes that answer.
async fn most_see(members: &dyn targets::Membership, on: &Scene<'_>) -> Result<Vec<String>> {
    let asked = on.cluster.nodes.iter().map(|node| timeout(on.scaled(ANSWERS_MAX), members.members(node)));
    let mut views: BTreeMap<Vec<String>, usize> = BTreeMap::new();
    for mut view in join_all(asked).await.into_iter().filter_map(|answer| answer.ok()?.ok()) {
        view.sort();
        *views.entry(view).or_default() += 1;
    }
    let most = views.into_iter().max_by_key(|(_, nodes)| *nodes);
    most.map(|(view, _)| view).context("no node returned the member list")
}

/// The members as the first node that answers sees them.
pub(crate) async fn list(members: &dyn targets::Membership, via: &[&NodeHandle]) -> Result<Vec<String>> {
    let mut error = anyhow::anyhow!("no node is left to ask");
    for node in via {
        match members.members(node).await {
            Ok(names) => return Ok(names),
            Err(failed) => error = failed.context(format!("asking {}", node.name())),
        }
    }
    Err(error)
}

/// The current members, according to the first node that answers promptly and lists itself: a node that has left may
/// have a stale list. `None` if the target has no membership support or no such node answers.
pub(crate) async fn members(on: &Scene<'_>) -> Option<Vec<String>> {
    let members = on.target.membership()?;
    for node in &on.cluster.nodes {
        if let Ok(Ok(seen)) = timeout(on.scaled(ANSWERS_MAX), members.members(node)).await
            && seen.iter().any(|name| name == node.name())
        {
            return Some(seen);
        }
    }
    None
}

/// Polls the member list until it satisfies `wished` or the time-out expires, and returns the last list.
pub(crate) async fn settled(
    members: &dyn targets::Membership,
    via: &[&NodeHandle],
    wished: impl Fn(&[String]) -> bool,
) -> Result<Vec<String>> {
    let deadline = Instant::now() + SETTLE;
    loop {
        let seen = list(members, via).await;
        if Instant::now() > deadline || seen.as_ref().is_ok_and(|seen| wished(seen)) {
            return seen;
        }
        sleep(POLL).await;
    }
}
