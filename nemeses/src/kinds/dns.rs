//! Lookups of names that fail, in the resolvers of a compose stack.

use anyhow::Result;
use async_trait::async_trait;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use squall_history::{Effects, Receipt};
use squall_targets::Unavailable;

use crate::entry::{Entry, Named, Package, Setting, constant};
use crate::faults::{DNS, DnsArgs};
use crate::injection::{Injection, Parsed};
use crate::nemesis::{Nemesis, Overlap, Plan, Scene, on_any};
use crate::nodes::NodeChoice;
use crate::variants::Variants;

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: DNS,
    about: "Makes lookups of names fail in a compose stack. Takes one of these failures, optionally for one name, and \
            after an @ the nodes whose lookups fail, by default all: dns:nxdomain+name=db@api.",
    ops: ("start-dns", "stop-dns"),
    parameters: &FAILURES,
    receipt: "after healing, how many queries each node made, and how many of them failed",
    mechanism: "squall's resolver on each node of a compose stack withholds or changes its answers",
    heals: "the resolver gives the true answers again",
    build,
};

const FAILURES: [Named; 3] = [
    ("timeout", "queries get no answer"),
    ("nxdomain", "the answer says that the name does not exist"),
    ("stale", "the answer has an old address, which no node has"),
];

fn build(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    let given = asked.parse(&setting.node_names(), str::parse::<DnsArgs>)?;
    Ok(Some(Package::new(Dns::default(), setting.interval, constant(given.injection))))
}

/// Makes the lookups of some nodes fail. `start-dns` takes [`DnsArgs`] as text, optionally with a [`NodeChoice`]. The
/// defaults are a random failure and all nodes.
#[derive(Default)]
struct Dns {
    /// The nodes on which the fault may be in force.
    nodes: Vec<String>,
}

#[async_trait]
impl Nemesis for Dns {
    fn fault(&self) -> &str {
        DNS
    }

    fn effects(&self) -> Effects {
        Effects::DEGRADES_NETWORK
    }

    fn overlap(&self) -> Overlap {
        Overlap::AddsUnlessInConflict
    }

    fn variants(&self) -> Variants {
        const NAMES: [&str; 3] = [FAILURES[0].0, FAILURES[1].0, FAILURES[2].0];
        Variants { stack_settings: &NAMES, ..Variants::new([], &[]) }
    }

    async fn probe(&mut self, on: &Scene<'_>) -> Result<()> {
        if on.target.facts().is_stack {
            return Ok(());
        }
        let what = "squall's resolver serves names only in a compose stack that squall starts";
        Err(Unavailable::new(what, "test a compose file with -t, or leave out this fault").into())
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        let Parsed { settings, nodes, .. } = asked.parse(&on.names(), str::parse::<DnsArgs>)?;
        let args = settings.map_or_else(|| FAILURES.choose(rng).expect("not empty").0.parse(), Ok)?;
        let plan = on.choose(nodes.or(Some(NodeChoice::All)), &[], rng).await?;
        Ok(Plan { what: format!("{args} on {}", plan.what), args: json!(args), ..plan })
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        self.nodes.extend_from_slice(&plan.nodes);
        on.receipts(&plan.nodes, |node| node.inject(DNS, plan.args.clone())).await.map(on_any)
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        let receipts = on.receipts(&on.ending(&self.nodes), |node| node.heal(DNS)).await?;
        self.nodes.retain(|node| on.stays_on(node));
        Ok(on_any(receipts))
    }
}
