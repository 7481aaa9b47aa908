//! The faults that a target file describes by a step and its undo.

use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use futures_util::future::join_all;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use serde_json::json;
use squall_history::{Effects, Receipt, Unknown};
use squall_targets::target::CustomFaults;
use squall_targets::{NodeHandle, Target};

use crate::entry::{Entry, Package, Setting, constant};
use crate::injection::{Injection, Parsed};
use crate::nemesis::{Nemesis, Overlap, Plan, Scene, joined};
use crate::nodes::{NodeChoice, NodeNames};

const NAME: &str = "custom";

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: NAME,
    about: "Injects a fault of your own, such as a failpoint, and undoes it. For targets that describe some.",
    ops: ("start-custom", "stop-custom"),
    parameters: &[(
        "NAME",
        "the fault of this name in the target file, also with nodes: no-apply@primaries; without a name, a random \
         one each time",
    )],
    receipt: "that the step `inject` succeeded, and later `undo`",
    mechanism: "the step `inject` under `[custom.NAME]` in the target file",
    heals: "its step `undo`, also after a signal; not if squall is killed",
    build,
};

fn build(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    let names = setting.node_names();
    let Parsed { settings, injection, .. } = asked.parse(&names, name)?;
    let nemesis = Custom { asked: settings, names, in_force: Vec::new() };
    Ok(Some(Package::new(nemesis, setting.interval, constant(injection))))
}

fn name(text: &str) -> Result<String> {
    ensure!(!text.is_empty(), "the name of a custom fault is missing");
    ensure!(!NodeChoice::from(text).is_unmistakable(), "{text} is a choice of nodes, not a custom fault");
    Ok(text.to_owned())
}

fn capability(target: &dyn Target) -> Result<&dyn CustomFaults> {
    let remedy = "describe one under [custom.NAME] in its target file";
    target.custom_faults().with_context(|| format!("this target has no custom faults: {remedy}"))
}

fn usual_nodes(faults: &dyn CustomFaults, name: &str) -> NodeChoice {
    faults.nodes_of(name).map_or(NodeChoice::One, NodeChoice::from)
}

/// Checks that no other fault keeps the node from answering a step, for which all faults would then wait.
fn require_awake(node: &NodeHandle, on: &Scene<'_>) -> Result<()> {
    ensure!(!on.context.paused.contains(node.name()), "it is paused");
    ensure!(node.held_down_by().is_empty(), "it is down");
    Ok(())
}

/// The arguments in the plan of a custom fault.
#[derive(Serialize, Deserialize)]
struct Planned {
    name: String,
}

struct Custom {
    /// The fault that was named, if any.
    asked: Option<String>,
    /// The cluster for which it was built.
    names: NodeNames,
    /// The steps to undo. One that has failed may have had its effect all the same.
    in_force: Vec<OnNode>,
}

#[derive(Clone, PartialEq)]
struct OnNode {
    name: String,
    node: String,
}

impl OnNode {
    fn is_in(&self, plan: &Plan) -> bool {
        Planned::deserialize(&plan.args).is_ok_and(|planned| planned.name == self.name)
            && plan.nodes.contains(&self.node)
    }

    async fn undo(&self, on: &Scene<'_>) -> Result<()> {
        let node = on.cluster.node(&self.node).context("there is no such node")?;
        require_awake(node, on)?;
        capability(on.target)?.undo(&self.name, &node.node).await
    }
}

#[async_trait]
impl Nemesis for Custom {
    fn fault(&self) -> &str {
        NAME
    }

    fn effects(&self) -> Effects {
        Effects::CUSTOM
    }

    fn overlap(&self) -> Overlap {
        Overlap::AddsUnlessInConflict
    }

    fn conflicts(&self, plan: &Plan, earlier: &Plan) -> bool {
        plan.args == earlier.args && plan.shares_node_with(earlier)
    }

    fn check(&self, target: &dyn Target) -> Result<()> {
        let faults = capability(target)?;
        let known = faults.names();
        if let Some(asked) = self.asked.as_ref().filter(|asked| !known.contains(asked)) {
            bail!(Unknown::new("custom fault", asked, known.iter().map(String::as_str)));
        }
        for fault in known.iter().filter(|name| self.asked.as_ref().is_none_or(|asked| asked == *name)) {
            name(fault)?;
            let nodes = usual_nodes(faults, fault).resolved(&self.names);
            nodes.with_context(|| format!("the nodes of the custom fault {fault}"))?;
        }
        Ok(())
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        let faults = capability(on.target)?;
        let Parsed { settings, nodes, .. } = asked.parse(&on.names(), name)?;
        let name = settings.or_else(|| faults.names().choose(rng).cloned()).context("no fault to choose")?;
        let nodes = nodes.unwrap_or_else(|| usual_nodes(faults, &name));
        let plan = on.choose(Some(nodes), &[], rng).await?;
        Ok(Plan { what: format!("{name} on {}", plan.what), args: json!(Planned { name }), ..plan })
    }

    fn parameter(&self, plan: &Plan) -> Option<String> {
        Some(Planned::deserialize(&plan.args).ok()?.name)
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        let faults = capability(on.target)?;
        let Planned { name } = &Planned::deserialize(&plan.args)?;
        let awake =
            on.cluster.only(|node| plan.nodes.contains(&node.node.name) && require_awake(node, on).is_ok());
        self.in_force.extend(awake.names().into_iter().map(|node| OnNode { name: name.clone(), node }));
        on.each(&plan.nodes, |node| async move {
            let done = async {
                require_awake(node, on)?;
                faults.inject(name, &node.node).await
            };
            Ok(match done.await {
                Ok(()) => Receipt::confirmed("injected"),
                Err(error) => Receipt::unconfirmed(format!("not injected: {error:#}")),
            })
        })
        .await
    }

    /// A step that cannot be undone now is tried again at the next healing, and after the last fault.
    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        let mut ending = self.in_force.clone();
        ending.retain(|fault| !on.staying().iter().any(|plan| fault.is_in(plan)));
        let outcomes = join_all(ending.iter().map(|fault| fault.undo(on))).await;
        let mut receipts = Vec::new();
        let mut failures = Vec::new();
        for (fault, outcome) in ending.into_iter().zip(outcomes) {
            match outcome {
                Ok(()) => {
                    self.in_force.retain(|other| *other != fault);
                    receipts.push((fault.node, Receipt::confirmed(format!("{} undone", fault.name))));
                }
                Err(error) => {
                    failures.push(format!("{} is not undone on {}: {error:#}", fault.name, fault.node))
                }
            }
        }
        ensure!(failures.is_empty(), "{}", failures.join("; "));
        Ok(joined(receipts))
    }
}
