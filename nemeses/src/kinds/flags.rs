//! Restarts with other flags.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};
use squall_history::{Effects, Receipt};
use squall_targets::NodeHandle;

use crate::entry::{Entry, Package, Setting, constant};
use crate::injection::Injection;
use crate::nemesis::{Nemesis, Plan, Scene};
use crate::nodes::NodeChoice;
use crate::start::{answers, held_down_by};

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: "flags",
    about: "Restarts the target on some nodes with different flags, and later with the original ones. Takes flags such \
            as flags:--snapshot-every=5@one, with + between several; by default, flags that the target suggests. For \
            targets that support it.",
    ops: ("start-flags", "stop-flags"),
    parameters: &[("--FLAG=VALUE", "a flag of the target's command line")],
    receipt: "the command lines in /proc, and when the node answered again",
    mechanism: "provided by the target: it is restarted with different arguments",
    heals: "the target is restarted with its original flags",
    build,
};

fn build(text: Option<&str>, setting: &Setting) -> Result<Option<Package>> {
    ensure!(setting.flags, "this target cannot be started with other flags");
    Injection::checked(text, setting.nodes, flags)?;
    Ok(Some(Package::new(Flags::default(), setting.interval, constant(text))))
}

/// Restarts some nodes with different flags, if the target supports that: `--heartbeat-ms=350@one`, with `+` between
/// several flags. The default is a random choice from the flags that the target suggests. Until the fault is healed,
/// every restart of these nodes uses the flags.
#[derive(Clone, Debug, Default)]
pub struct Flags {
    changed: BTreeSet<String>,
}

/// The flags of a text such as `--a=1+--b`.
pub(crate) fn flags(text: &str) -> Result<Vec<String>> {
    let flags: Vec<String> = text.split('+').map(str::to_owned).collect();
    match flags.iter().find(|flag| !flag.starts_with('-') || flag.contains(char::is_whitespace)) {
        Some(flag) => bail!("{flag:?} is not a flag, such as --heartbeat-ms=350"),
        None => Ok(flags),
    }
}

fn capability<'a>(on: &Scene<'a>) -> Result<&'a dyn squall_targets::Flags> {
    on.target.flags().context("this target cannot be started with other flags")
}

#[async_trait]
impl Nemesis for Flags {
    fn fault(&self) -> &str {
        "flags"
    }

    fn effects(&self) -> Effects {
        Effects::RESTARTS | Effects::MAY_EXIT
    }

    async fn plan(&mut self, value: &Value, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        let Injection { settings, nodes } = Injection::of(value, flags)?;
        let flags = match settings {
            Some(flags) => flags,
            None => {
                let choices = capability(on)?.choices();
                let choice = choices.choose(rng).context("the target has no flags to choose from")?;
                choice.iter().map(|flag| flag.to_string()).collect()
            }
        };
        let plan =
            on.choose(nodes, &[NodeChoice::One, NodeChoice::Minority, NodeChoice::Primaries], rng).await?;
        Ok(Plan { what: format!("{} on {}", flags.join("+"), plan.what), args: json!(flags), ..plan })
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        let flags: Vec<String> = serde_json::from_value(plan.args.clone())?;
        capability(on)?;
        let (on, flags) = (*on, &flags);
        on.each_live(&plan.nodes, &mut self.changed, |node| async move {
            node.set_flags(flags);
            node.kill_processes().await?;
            on.bring_up(node).await?;
            let (says, _) = answers(node, on).await;
            has_flags(node, flags, true, &says).await
        })
        .await
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        let on = *on;
        let names: Vec<String> = self.changed.iter().cloned().collect();
        if names.is_empty() {
            return Ok(Receipt::unconfirmed("no flag was changed"));
        }
        let receipt = on
            .each(&names, |node| async move {
                node.set_flags(&[]);
                let holders = node.held_down_by();
                if !holders.is_empty() {
                    return Ok(Receipt::confirmed(held_down_by(&holders)));
                }
                node.kill_processes().await?;
                on.bring_up(node).await?;
                let (says, _) = answers(node, on).await;
                has_flags(node, &[], false, &says).await
            })
            .await?;
        self.changed.clear();
        Ok(receipt)
    }
}

/// A receipt that is confirmed if a process on the node has all `flags` on its command line in /proc. `wanted` is false
/// when healing, where `flags` is empty and any process will do.
async fn has_flags(node: &NodeHandle, flags: &[String], wanted: bool, says: &str) -> Result<Receipt> {
    let commands = node.commands().await?;
    let found = commands.iter().find(|(_, command)| flags.iter().all(|flag| command.contains(flag)));
    let evidence = match (found, wanted) {
        (Some(_), true) => {
            format!("runs with {} on its command line, {says} after its start", flags.join(" "))
        }
        (Some(_), false) => format!("restarted as it was, {says} after its start"),
        (None, _) => format!("no process with {}", flags.join(" ")),
    };
    let pids: Vec<i32> = commands.iter().map(|(pid, _)| *pid).collect();
    Ok(Receipt { confirmed: found.is_some(), ..Receipt::confirmed(evidence) }.with("pids", pids))
}
