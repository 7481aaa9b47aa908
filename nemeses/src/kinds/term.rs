//! Graceful termination: the processes of a node get SIGTERM, and are restarted later.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;
use squall_history::{Effects, Receipt};
use squall_targets::NodeHandle;

use crate::entry::{Entry, Package, Setting, constant};
use crate::faults::settings;
use crate::injection::{Injection, Parsed};
use crate::nemesis::{Nemesis, Ops, Overlap, Plan, Scene};
use crate::nodes::{self, CHOICES};
use crate::start::{hold_down, start_again};
use crate::variants::{Aim, Variants};

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: "term",
    about: "Sends SIGTERM to the target on some nodes, kills processes that have not exited after 5 s or a service's \
            stop_grace_period, and later restarts it. Takes these choices of nodes, and before an @ a different \
            grace period: term:500ms@one.",
    ops: ("term", "start-again"),
    parameters: &nodes::SPECS,
    receipt: "how each process ended and how long that took, and which had to be killed; after restarting, the pids \
              that run",
    mechanism: "SIGTERM to all of the target's processes, SIGKILL after the grace period",
    heals: "the target is started again",
    build,
};

fn build(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    let given = asked.parse(&setting.node_names(), grace)?;
    Ok(Some(Package::new(Term::default(), setting.interval, constant(given.injection))))
}

/// The default grace period.
const GRACE: Duration = Duration::from_secs(5);
/// The maximum grace period, chosen so that the agent replies before a nemesis step times out.
const GRACE_MAX: Duration = Duration::from_secs(10);

/// `term` sends SIGTERM to all of the target's processes on some nodes, and kills those that outlive a grace period.
/// `start-again` restarts the target there. Takes a [`NodeChoice`](crate::NodeChoice) as text, optionally preceded by
/// the grace period: `one`, `500ms@one`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Term {
    ended: BTreeSet<String>,
}

/// Parses a grace period such as `500ms`.
fn grace(text: &str) -> Result<Duration> {
    let ms = settings::millis(text)
        .with_context(|| format!("{text}: expected a time or nodes, as in 500ms@one"))?;
    ensure!(ms <= GRACE_MAX.as_millis() as f64, "a grace time is at most {} s", GRACE_MAX.as_secs());
    Ok(Duration::from_secs_f64(ms / 1e3))
}

/// Stops a node, within this period or else its own.
async fn end(node: &NodeHandle, grace: Option<Duration>, on: &Scene<'_>) -> Result<Receipt> {
    let Some(own) = node.stop_grace() else { return node.end_processes(grace.unwrap_or(GRACE)).await };
    // A service's period may be minutes, which a run that is told to stop does not wait for.

    tokio::select! {
        biased;
        ended = node.end_processes(grace.unwrap_or(own)) => ended,
        () = on.stopped() => node.kill_processes().await,
    }
}

#[async_trait]
impl Nemesis for Term {
    fn fault(&self) -> &str {
        "term"
    }

    fn effects(&self) -> Effects {
        Effects::KILL | Effects::GRACEFUL
    }

    fn variants(&self) -> Variants {
        Variants::on(Aim::ANY)
    }

    fn ops(&self) -> Ops {
        Ops::new("term", "start-again")
    }

    fn overlap(&self) -> Overlap {
        Overlap::Adds
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        let Parsed { settings, nodes, .. } = asked.parse(&on.names(), grace)?;
        // Without a period in the plan, each service gets its own.
        let has_services = on.cluster.nodes.iter().any(|node| node.stop_grace().is_some());
        let grace = settings.or((!has_services).then_some(GRACE));
        let plan = on.choose(nodes, &CHOICES, rng).await?;
        Ok(Plan { args: grace.map(|grace| grace.as_millis() as u64).into(), ..plan })
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        let grace = plan.args.as_u64().map(Duration::from_millis);
        hold_down("term", &plan.nodes, &mut self.ended, on);

        on.each_live(&plan.nodes, &mut self.ended, |node| end(node, grace, on)).await
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        start_again("term", &mut self.ended, on).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<(Option<Duration>, Option<String>)> {
        let parsed = Injection::from(text).parse(&nodes::NodeNames::new(Vec::new(), 3), grace)?;
        Ok((parsed.settings, parsed.nodes.map(|nodes| nodes.to_string())))
    }

    #[test]
    fn a_grace_time_may_precede_the_nodes() {
        let half_a_second = Some(Duration::from_millis(500));
        assert_eq!(parse("one").unwrap(), (None, Some("one".into())));
        assert_eq!(parse("500ms").unwrap(), (half_a_second, None));
        assert_eq!(parse("500ms@n1+n2").unwrap(), (half_a_second, Some("n1+n2".into())));
        for (text, part) in
            [("5@one", "a time is written as"), ("xs@one", "not \"xs\""), ("11s@one", "at most 10 s")]
        {
            let error = format!("{:#}", parse(text).unwrap_err());
            assert!(error.contains(part), "{text}: {error}");
        }
    }
}
