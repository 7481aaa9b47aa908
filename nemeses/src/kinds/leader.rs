//! Leadership transfers: the leader hands over to another node while the cluster is healthy.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use serde_json::json;
use squall_history::{Effects, Receipt};
use tokio::time::{Instant, sleep};

use crate::entry::{Entry, Named, Package, Setting, constant};
use crate::injection::{Injection, Parsed};
use crate::nemesis::{Nemesis, Ops, Plan, Scene};
use crate::nodes::{live_or_any, others, with_remark};
use crate::variants::{Aim, Variants};

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: "leader",
    about: "Makes the leader hand over to another node while the cluster is healthy. For targets that support it.",
    ops: ("transfer-leader", "await-leader"),
    parameters: &ACTS,
    receipt: "that the successor reports itself as leader, and after how long",
    mechanism: "the steps `members.move-leader` in the target file; refkv: leadership transfer",
    heals: "nothing to heal; the current leader is reported",
    build,
};

fn build(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    ensure!(
        setting.transfer,
        "this target cannot hand leadership over: see members.move-leader in a target file"
    );
    ensure!(setting.nodes > 1, "there is no other node to lead");
    let given = asked.parse(&setting.node_names(), transfer)?.injection;
    let injection = if given.is_open() { Injection::with_settings("transfer") } else { given };
    Ok(Some(Package::new(Leader, setting.interval, constant(injection))))
}

/// How long the successor may take to become leader.
const TAKES_OVER: Duration = Duration::from_secs(3);
/// How long an election may take after a leader has stepped down without naming a successor.
const IS_ELECTED: Duration = Duration::from_secs(6);
const POLL: Duration = Duration::from_millis(10);

/// The parameters of this nemesis. Other faults reach the leader with the node choice `primaries`.
pub(crate) static ACTS: [Named; 2] = [
    (
        "transfer",
        "hands leadership to a random other node, or with transfer@n2 to that one; to kill, pause or isolate \
         the leader, use kill:primaries, pause:primaries or partition:primaries",
    ),
    (
        "ask",
        "the same without waiting for the other node to lead, so that the next fault can interrupt the handover; \
         proven only by the leader's consent",
    ),
];

/// `transfer-leader` asks the leader to hand over to another node, if the target supports that. Takes `transfer` or
/// `ask`, optionally with `@n2`. There is nothing to heal: `await-leader` only reports the current leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct Leader;

/// The arguments in the plan of a transfer.
#[derive(Serialize, Deserialize)]
struct Planned {
    /// Empty if no leader is known.
    from: String,
    to: String,
    /// Whether to wait until the successor leads. A journal without it waits.
    waits: Option<bool>,
}

/// Parses the parameter. Returns whether to wait until the successor is leader.
fn transfer(text: &str) -> Result<bool> {
    ensure!(matches!(text, "transfer" | "ask"), "expected transfer or ask, optionally with @n2, not {text}");
    Ok(text == "transfer")
}

#[async_trait]
impl Nemesis for Leader {
    fn fault(&self) -> &str {
        "leader"
    }

    fn effects(&self) -> Effects {
        Effects::MOVES_LEADER
    }

    fn variants(&self) -> Variants {
        Variants::new(ACTS.map(|(name, _)| name), &[Aim::Default])
    }

    fn ops(&self) -> Ops {
        Ops::new("transfer-leader", "await-leader")
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        let Parsed { nodes: to, settings: waits, .. } = asked.parse(&on.names(), transfer)?;
        let leaders = on.primaries().await;
        // If several nodes claim to be leader, pick any. A stale leader refuses the transfer, and the receipt says so.
        let from = leaders.choose(rng).cloned().unwrap_or_default();
        let names = on.cluster.names();
        let (to, remark) = match to {
            Some(to) => on.pick(Some(to), &[], rng).await?,
            None => {
                let from = std::slice::from_ref(&from);
                let live = others(from, &on.faultable().await);
                let all = others(from, &on.cluster.members().names());
                let (to, remark) = live_or_any(&live, &all);
                (to.to_vec(), remark)
            }
        };
        let to = to.choose(rng).context("there is no other node")?;
        let what = match on.target.transfer() {
            _ if from.is_empty() => format!("to {to} (no leader known)"),
            Some(transfer) if !transfer.names_successor() => format!("{from} steps down"),
            _ => format!("{from} to {to}"),
        };
        let what = with_remark(what, remark);
        let nodes = names.iter().filter(|name| **name == from || *name == to).cloned().collect();
        Ok(Plan { what, nodes, args: json!(Planned { from, to: to.clone(), waits: waits.or(Some(true)) }) })
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        let capability = on.target.transfer().context("this target cannot hand leadership over")?;
        let Planned { from, to, waits } =
            Planned::deserialize(&plan.args).context("a leadership transfer")?;
        let Some(from) = on.cluster.node(&from) else {
            return Ok(Receipt::unconfirmed("no leader was known"));
        };
        let to = on.cluster.node(&to).context("a node to hand over to")?;
        if from.name() == to.name() {
            return Ok(Receipt::unconfirmed(format!("{} is already the leader", to.name())));
        }
        let began = Instant::now();
        if let Err(error) = capability.transfer(from, to).await {
            return Ok(Receipt::unconfirmed(format!("{error:#}")));
        }
        if waits == Some(false) {
            return Ok(Receipt::confirmed(format!("{} agreed to hand over", from.name())));
        }
        // Polling all nodes of a large cluster would slow the election down.
        let only = on.cluster.with_nodes(vec![to.clone()]);
        let is_named = capability.names_successor();
        let alone = if on.is_large() && is_named { Scene { cluster: &only, ..*on } } else { *on };
        let limit = on.scaled(if is_named { TAKES_OVER } else { IS_ELECTED });
        while began.elapsed() < limit {
            let leaders = alone.primaries().await;
            let successor = leaders
                .iter()
                .find(|leader| if is_named { *leader == to.name() } else { *leader != from.name() });
            if let Some(leader) = successor {
                let took = began.elapsed();
                let evidence = format!("{leader} leads after {} ms", took.as_millis());
                return Ok(Receipt::confirmed(evidence).with("took_ms", took.as_millis() as u64));
            }
            sleep(POLL).await;
        }
        let leaders = on.primaries().await;
        let who = if leaders.is_empty() { "nobody".to_owned() } else { leaders.join(", ") };
        Ok(Receipt::unconfirmed(format!("after {} s {who} leads", limit.as_secs())))
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        let leaders = on.primaries().await;
        Ok(Receipt::confirmed(match leaders.as_slice() {
            [] => "no leader is known".to_owned(),
            leaders => format!("{} leads", leaders.join(", ")),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nodes::{NodeChoice, NodeNames};

    fn successor(text: &str) -> Result<Option<NodeChoice>> {
        Ok(Injection::from(text).parse(&NodeNames::new(Vec::new(), 3), transfer)?.nodes)
    }

    #[test]
    fn leader_transfers_are_parsed() {
        assert_eq!(successor("transfer").unwrap(), None);
        assert_eq!(successor("transfer@n2").unwrap(), Some("n2".into()));
        assert_eq!(successor("@n2").unwrap(), Some("n2".into()));
        let error = successor("kill").unwrap_err().to_string();
        assert_eq!(error, "expected transfer or ask, optionally with @n2, not kill");
        assert!(successor("transfer@").unwrap_err().to_string().contains("no choice of nodes"));
    }
}
