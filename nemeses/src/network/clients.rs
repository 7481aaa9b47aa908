//! Faults on the links between the clients and the nodes.
//!
//! Clients run in the controller's network namespace, as does the agent of the switch. Their traffic stays in the
//! kernel, so that agent acts as one more node, and each end filters the packets that it receives.

use anyhow::{Result, ensure};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use squall_history::text::count;
use squall_targets::cluster::local::{CONTROLLER_IP, CONTROLLER_IP6};
use squall_targets::{Cluster, Unavailable};

use crate::grudge::Grudge;
use crate::injection::FOR_CLIENTS;
use crate::nemesis::{Plan, Scene};
use crate::nodes::{NodeChoice, live_or_any, others, sample, with_remark};
use crate::words;

/// The setting for both directions.
pub(crate) const CLIENTS: &str = FOR_CLIENTS[0];

/// The name of the clients in receipts. No node has a space in its name.
const NAME: &str = "the clients";

/// The directions between the clients and the nodes on which a fault acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Clients {
    requests: bool,
    replies: bool,
}

const SETTINGS: [(&str, Clients); 3] = [
    (CLIENTS, Clients { requests: true, replies: true }),
    (FOR_CLIENTS[1], Clients { requests: true, replies: false }),
    (FOR_CLIENTS[2], Clients { requests: false, replies: true }),
];

impl Clients {
    /// Splits `delay=1s+clients` into the remaining text, `delay=1s`, and the directions.
    pub(crate) fn split(text: &str) -> Result<(String, Option<Clients>)> {
        let (mut rest, mut found) = (Vec::new(), None);
        // In a grudge, `clients` can only be the name of a node.
        let is_grudge = text.contains(['{', '>', '|']);
        for item in text.split('+') {
            match SETTINGS.iter().find(|(name, _)| *name == item && !is_grudge) {
                Some(&(_, clients)) => ensure!(
                    found.replace(clients).is_none(),
                    "{text}: use only one of clients, from-clients and to-clients"
                ),
                None => rest.push(item),
            }
        }
        Ok((rest.join("+"), found))
    }

    /// Plans a fault between the clients and `nodes`, or else one random node to which clients connect.
    pub(crate) async fn plan(
        self,
        nodes: Option<NodeChoice>,
        on: &Scene<'_>,
        rng: &mut ChaCha8Rng,
    ) -> Result<Plan> {
        let (nodes, remark) = if nodes.is_some() {
            on.pick(nodes, &[], rng).await?
        } else {
            let (names, mut live) = (on.cluster.names().into_iter().enumerate(), on.faultable().await);
            let serving = names.filter(|(at, _)| on.target.serves_clients(*at));
            let serving = Vec::from_iter(serving.map(|(_, name)| name));
            let serving = others(&on.context.exempt, &serving);
            ensure!(!serving.is_empty(), "clients connect only to nodes that are spared from faults");
            live.retain(|name| serving.contains(name));
            let (among, remark) = live_or_any(&live, &serving);
            (sample(among, 1, rng), remark)
        };
        let what = match (self.requests, self.replies) {
            (true, true) => format!("clients<>{}", words::set(&nodes)),
            (true, false) => format!("clients>{}", words::set(&nodes)),
            (false, _) => format!("{}>clients", words::set(&nodes)),
        };
        Ok(Plan { what: with_remark(what, remark), ..Plan::on(nodes) })
    }

    /// The directions between the clients and these nodes, in the names of [`as_node`].
    pub(crate) fn links(self, nodes: &[String]) -> Grudge {
        let (mut links, clients) = (Grudge::default(), [NAME.to_owned()]);
        if self.requests {
            links.deafen(nodes, &clients);
        }
        if self.replies {
            links.deafen(&clients, nodes);
        }
        links
    }
}

/// The number of nodes among these names of [`as_node`] in words: `2 nodes`, `1 node and the clients`.
pub(crate) fn counted(names: &[String]) -> String {
    let nodes = names.iter().filter(|name| *name != NAME).count();
    match nodes {
        _ if nodes == names.len() => count(nodes, "node"),
        0 => NAME.to_owned(),
        _ => format!("{} and {NAME}", count(nodes, "node")),
    }
}

/// The cluster with the clients as its last node, and without a switch.
///
/// # Errors
/// [`Unavailable`] unless the nodes are local.
pub(crate) fn as_node(cluster: &Cluster) -> Result<Cluster> {
    let Some(mut clients) = cluster.switch.clone().filter(|agent| agent.node.ip == CONTROLLER_IP) else {
        let what = "faults between clients and nodes need a local cluster that squall starts";
        return Err(Unavailable::new(what, "use --env local, or leave out the setting `clients`").into());
    };
    (clients.node.name, clients.node.other_ips) = (NAME.to_owned(), vec![CONTROLLER_IP6.into()]);
    let mut with_clients = cluster.clone();
    with_clients.nodes.push(clients);
    with_clients.switch = None;
    Ok(with_clients)
}
