//! The state of a replica while its stack comes up.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use squall_history::parallel::Locked;
use squall_node::agent::logs;
use squall_node::restart::Restart;

use super::Replica;
use crate::cluster::NodeHandle;
use crate::cluster::local::LocalCluster;
use crate::interface::StartTimeout;
use crate::spec::service::Health;

/// How long a replica that neither listens nor has a health check is given to finish or to fail.
const SHOWS_ITSELF_WITHIN: Duration = Duration::from_secs(2);

/// How long a replica that should listen is given to begin.
pub(super) const LISTENS_WITHIN: Duration = Duration::from_secs(10);

/// A replica while its stack comes up.
pub(super) struct Unit<'a> {
    pub(super) replica: &'a Replica,
    pub(super) cluster: &'a LocalCluster,
    /// `None` for a temporary node.
    pub(super) node: Option<&'a NodeHandle>,
    pub(super) health: Health,
    pub(super) state: Mutex<State>,
}

#[derive(Clone, Default)]
pub(super) struct State {
    pub(super) stage: Stage,
    pub(super) restarts: u32,
    /// The addresses at which its node listens.
    pub(super) listens: Vec<SocketAddr>,
    /// Why it is not healthy, or what it waits for.
    pub(super) why: String,
}

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Stage {
    #[default]
    Waiting,
    Restarting,
    /// It has run since this time, and its health check, if it has one, has not passed.
    Started(Instant),
    Healthy(Instant),
    Finished,
    /// A job that nothing requires has failed.
    Failed,
}

impl State {
    pub(super) fn uptime(&self) -> Option<Duration> {
        if let Stage::Started(at) | Stage::Healthy(at) = self.stage { Some(at.elapsed()) } else { None }
    }

    /// Whether other nodes can connect to this port, or to any.
    pub(super) fn serves(&self, port: Option<u16>) -> bool {
        let is_open = |at: &SocketAddr| !at.ip().is_loopback() && port.is_none_or(|port| port == at.port());
        self.uptime().is_some() && self.listens.iter().any(is_open)
    }
}

impl Unit<'_> {
    pub(super) fn state(&self) -> State {
        self.state.locked().clone()
    }

    pub(super) fn name(&self) -> &str {
        let service = self.replica.service();
        if service.network.host.is_some() { &service.name } else { &self.replica.node.name }
    }

    pub(super) fn has_check(&self) -> bool {
        self.health.command().is_some()
    }

    pub(super) fn id(&self) -> usize {
        self.replica.node.number.into()
    }

    /// Why the replica is not up yet.
    pub(super) fn pending(&self) -> Option<String> {
        let (state, service) = (self.state(), self.replica.service());
        let should_listen =
            self.replica.process.restart != Restart::Never && !service.network.ports.is_empty();
        let within = if should_listen { LISTENS_WITHIN } else { SHOWS_ITSELF_WITHIN };
        match state.stage {
            Stage::Finished | Stage::Failed => None,
            Stage::Waiting | Stage::Restarting => Some(state.why),
            _ if service.must_finish => Some("it has not finished".to_owned()),
            Stage::Healthy(_) => None,
            Stage::Started(_) if self.has_check() => Some(state.why),
            Stage::Started(at) if state.serves(None) || at.elapsed() >= within => None,
            Stage::Started(_) if state.restarts > 0 => Some(state.why),
            Stage::Started(_) => Some(STARTING.to_owned()),
        }
    }

    /// Whether nothing shows that the replica is meant to keep running.
    pub(super) fn may_be_job(&self) -> bool {
        let service = self.replica.service();
        let is_server =
            self.has_check() || !service.network.ports.is_empty() || self.replica.driver.is_some();
        !is_server && self.replica.process.restart != Restart::Always && self.state().listens.is_empty()
    }

    /// An error about the replica, with the lines of its log that give the cause.
    pub(super) fn failure(&self, what: &str) -> StartTimeout {
        let log = self.cluster.log_dir().join(&self.replica.node.name);
        let log = log.join(format!("{}.log", self.replica.process.name));
        let causes = logs::error_line::of_start(&log);
        let advice = squall_node::advice_for_service(&causes).map(|advice| format!("\nNote that {advice}"));
        let lines = String::from_iter(causes.iter().map(|line| format!("\n  {line}")).chain(advice));
        let place = if lines.is_empty() { String::new() } else { format!("; from {}:", log.display()) };
        StartTimeout(format!("the service {} {what}{place}{lines}", self.name()))
    }
}

pub(super) const STARTING: &str = "it is starting";
