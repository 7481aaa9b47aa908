//! Finds the services of a stack to which clients connect.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Instant;

use anyhow::{Result, bail};
use squall_history::text;

use super::unit::{LISTENS_WITHIN, Unit};
use crate::compose::launcher::Launcher;
use crate::interface::StartTimeout;

impl Launcher<'_> {
    /// The numbers of the nodes that get clients. Adds the replicas that may yet begin to listen to `pending`.
    /// `since` keeps the time at which the first one listened.
    pub(super) fn find_servers<'a>(
        &self,
        units: &'a [Unit<'a>],
        since: &mut Option<Instant>,
        pending: &mut Vec<(&'a Unit<'a>, String)>,
        is_late: bool,
    ) -> Result<BTreeSet<usize>> {
        let running = units.iter().filter(|unit| unit.node.is_some() && unit.state().uptime().is_some());
        let Some(port) = self.sought_port() else {
            return Ok(running.map(Unit::id).filter(|id| self.serves_clients(id - 1)).collect());
        };
        let (found, silent): (Vec<_>, Vec<_>) = running.partition(|unit| unit.state().serves(Some(port)));
        let is_like_found = |unit: &Unit<'_>| {
            let program = |it: &Unit<'_>| it.replica.service().command.iter().flatten().next().cloned();
            let image = |it: &Unit<'_>| it.replica.process.image.clone();
            found.iter().any(|other| image(other) == image(unit) && program(other) == program(unit))
        };
        let should_listen = |unit: &&&Unit<'_>| {
            let is_known = unit.replica.driver.is_some() && unit.replica.driver == self.deployment.driver();
            is_known || unit.replica.service().network.ports.contains(&port) || is_like_found(unit)
        };
        let why = || format!("it does not listen on port {port}");
        if found.is_empty() {
            if is_late || (silent.is_empty() && pending.is_empty()) {
                // A server that listens nowhere has not started, and another port would not help.
                if let Some(unit) =
                    silent.iter().filter(should_listen).find(|it| it.state().listens.is_empty())
                {
                    bail!(unit.failure(&format!("runs, but does not listen on port {port} or any other")));
                }
                bail!(StartTimeout(nobody_listens(units, port)));
            }
            pending.extend(silent.iter().map(|unit| (*unit, why())));
        } else if since.get_or_insert_with(Instant::now).elapsed() < LISTENS_WITHIN && !is_late {
            pending.extend(silent.iter().filter(should_listen).map(|unit| (*unit, why())));
        } else if pending.is_empty() {
            for unit in silent.iter().filter(should_listen) {
                let sentence = format!("{} gets no clients: {}", unit.name(), why());
                self.containers.doubt_setup(unit.name(), &sentence);
            }
        }
        Ok(found.into_iter().map(Unit::id).collect())
    }
}

/// Explains that no service listens on the port of the clients, and lists where they do listen.
fn nobody_listens(units: &[Unit<'_>], port: u16) -> String {
    let place = |at: &SocketAddr| if at.ip().is_loopback() { at.to_string() } else { at.port().to_string() };
    let listeners = units.iter().filter_map(|unit| {
        let places = BTreeSet::from_iter(unit.state().listens.iter().map(place));
        (!places.is_empty()).then(|| format!("; {} listens on {}", unit.name(), text::list(places)))
    });
    format!(
        "no service listens on port {port}, to which the clients connect{}. Give another port with -o port=NUMBER, or \
         another client with --driver",
        String::from_iter(listeners)
    )
}
