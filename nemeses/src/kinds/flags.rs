//! Restarts with other flags.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use squall_history::{Effects, Receipt};
use squall_targets::{NodeHandle, Target, Unavailable};
use tokio::time::timeout;

use crate::entry::{Entry, Package, Setting, constant};
use crate::injection::{Injection, Parsed};
use crate::nemesis::{Nemesis, Plan, Scene};
use crate::nodes::NodeChoice;
use crate::start::{answers, held_down_by};

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: "flags",
    about: "Restarts the target on some nodes with different settings, or has it reload them, and later with the \
            original ones. Takes settings such as flags:--snapshot-every=5@one, with + between several; by default, \
            one that the target suggests. For targets that support it.",
    ops: ("start-flags", "stop-flags"),
    parameters: &[
        ("--FLAG=VALUE", "a flag of the target's command line"),
        ("OPTION=VALUE", "an option of the target file, as for -o"),
        ("env.NAME=VALUE", "an environment variable, for a target file"),
    ],
    receipt: "the command lines in /proc, and when the node answered again",
    mechanism: "a restart with different arguments, variables or files; or the steps `flags.reload` in the target file",
    heals: "the target is restarted with its original flags",
    build,
};

/// How long a node may take to reload its settings. Other nemeses wait meanwhile.
const RELOAD_MAX: Duration = Duration::from_secs(5);

fn build(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    ensure!(setting.flags, "this target cannot be started with other flags: see [flags] in a target file");
    let given = asked.parse(&setting.node_names(), flags)?;
    let nemesis = Flags { given: given.settings.unwrap_or_default(), ..Flags::default() };
    Ok(Some(Package::new(nemesis, setting.interval, constant(given.injection))))
}

/// Restarts some nodes with different flags, if the target supports that: `--heartbeat-ms=350@one`, with `+` between
/// several flags. The default is a random choice from the flags that the target suggests. Until the fault is healed,
/// every restart of these nodes uses the flags.
#[derive(Clone, Debug, Default)]
pub(crate) struct Flags {
    /// The flags with which the fault was named.
    given: Vec<String>,
    changed: BTreeSet<String>,
}

/// The flags of a text such as `--a=1+--b+c=2`.
pub(crate) fn flags(text: &str) -> Result<Vec<String>> {
    let flags: Vec<String> = text.split('+').map(str::to_owned).collect();
    match flags
        .iter()
        .find(|flag| !(flag.starts_with('-') || flag.contains('=')) || flag.contains(char::is_whitespace))
    {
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

    fn check(&self, target: &dyn Target) -> Result<()> {
        let Some(able) = target.flags() else { return Ok(()) };
        if self.given.is_empty() && able.choices().is_empty() {
            bail!(Unavailable::new(
                "the target suggests no flags",
                "name some, or list them under [flags] in its file"
            ));
        }
        self.given.iter().try_for_each(|flag| able.check(flag))
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        let Parsed { settings, nodes, .. } = asked.parse(&on.names(), flags)?;
        let flags = match settings {
            Some(flags) => flags,
            None => {
                let choices = capability(on)?.choices();
                let choice = choices.choose(rng).context("the target has no flags to choose from")?;
                choice.iter().map(|flag| flag.to_string()).collect()
            }
        };
        let able = capability(on)?;
        let among = Scene { cluster: &on.cluster.only(|node| able.applies_to(node)), ..*on };
        let plan =
            among.choose(nodes, &[NodeChoice::One, NodeChoice::Minority, NodeChoice::Primaries], rng).await?;
        Ok(Plan { what: format!("{} on {}", flags.join("+"), plan.what), args: json!(flags), ..plan })
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        let flags: Vec<String> = serde_json::from_value(plan.args.clone())?;
        let flags = &flags;
        let able = capability(on)?;
        on.each_live(&plan.nodes, &mut self.changed, |node| async move {
            let reloads = able.reloads(flags) && node.flags().is_empty();
            node.set_flags(flags);
            if reloads {
                return Ok(reload(able, node)
                    .await
                    .unwrap_or_else(|error| Receipt::unconfirmed(format!("{error:#}"))));
            }
            node.kill_processes().await?;
            on.bring_up(node).await?;
            let (says, _) = answers(node, *on).await;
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
                let able = capability(&on)?;
                let reloads = able.reloads(&node.flags());
                node.set_flags(&[]);
                let holders = node.held_down_by();
                if !holders.is_empty() {
                    return Ok(Receipt::confirmed(held_down_by(&holders)));
                }
                if reloads && let Ok(receipt) = reload(able, node).await {
                    return Ok(receipt);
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

async fn reload(able: &dyn squall_targets::Flags, node: &NodeHandle) -> Result<Receipt> {
    timeout(RELOAD_MAX, able.reload(node)).await.context("the reload got no answer")??;
    Ok(Receipt::confirmed("reloaded its settings"))
}

/// A receipt that is confirmed if a process on the node has all `flags` that are arguments on its command line in
/// /proc. `wanted` is false when healing, where `flags` is empty and any process will do.
async fn has_flags(node: &NodeHandle, flags: &[String], wanted: bool, says: &str) -> Result<Receipt> {
    let commands = node.commands().await?;
    let arguments: Vec<&String> = flags.iter().filter(|flag| flag.starts_with('-')).collect();
    let found = commands.iter().find(|(_, command)| arguments.iter().all(|flag| command.contains(flag)));
    let place = if arguments.len() == flags.len() { " on its command line" } else { "" };
    let evidence = match (found, wanted) {
        (Some(_), true) => {
            format!("runs with {}{place}, {says} after its start", flags.join(" "))
        }
        (Some(_), false) => format!("restarted as it was, {says} after its start"),
        (None, _) => format!("no process with {}", flags.join(" ")),
    };
    let pids: Vec<i32> = commands.iter().map(|(pid, _)| *pid).collect();
    Ok(Receipt { confirmed: found.is_some(), ..Receipt::confirmed(evidence) }.with("pids", pids))
}
