//! The end of a run: heals all faults, lets the cluster recover, and checks the result.

use super::{Covered, FINE, Violation, World, history};
use squall_refkv::designs::raft::{Node, NodeId, Status};

/// How long the cluster may take to answer again after all faults are healed.
const RECOVERY_MS: u64 = 8000;
/// The kind of violation that is reported if the cluster does not recover.
pub(crate) const LIVENESS: &str = "liveness";

impl World {
    /// Heals all faults, then checks the clients' history and that every member recovers.
    pub(super) fn judge(mut self) -> Result<Covered, Violation> {
        self.mend();
        let missing = self.recover()?;
        history::check(&self.ops, self.ghost.reference())?;
        let nodes = || self.servers.values().filter_map(|server| server.node.as_ref());
        if let Some(missing) = missing {
            let status: Vec<_> = nodes().map(Node::status).collect();
            let detail = format!("{RECOVERY_MS} ms after healing {missing}: {status:#?}");
            return Err(Violation::new(LIVENESS, detail));
        }
        Ok(Covered {
            committed: self.ghost.committed(),
            terms_led: self.ghost.terms_led(),
            snapshots_installed: nodes().map(|node| node.status().stats.snapshots_installed).sum(),
            ..self.covered
        })
    }

    fn mend(&mut self) {
        self.network.heal();
        self.plan.weather = FINE;
        for server in self.servers.values_mut() {
            server.starts_ms = self.now;
            server.paused_until_ms = 0;
            server.doomed = false;
        }
    }

    /// Waits until the cluster commits new entries and every member has applied them. On a timeout, returns a
    /// description of the condition that was not met.
    fn recover(&mut self) -> Result<Option<String>, Violation> {
        let before = self.covered.appends_acknowledged;
        let mut goal = None;
        let mut missing = None;
        for _ in 0..RECOVERY_MS {
            self.millisecond()?;
            if self.covered.appends_acknowledged <= before + 3 {
                missing = Some("nothing new is committed".to_owned());
                continue;
            }
            let goal = *goal.get_or_insert_with(|| self.latest().map_or(0, |status| status.commit));
            missing = self.behind(goal).map(|id| format!("{id} has not come back"));
            if missing.is_none() {
                break;
            }
        }
        Ok(missing)
    }

    /// The status of the running node with the highest commit index.
    pub(super) fn latest(&self) -> Option<Status> {
        let nodes = self.servers.values().filter_map(|server| Some(server.node.as_ref()?.status()));
        nodes.max_by_key(|status| status.commit)
    }

    /// A member that hears no leader or has not applied the entries up to `goal`.
    fn behind(&self, goal: u64) -> Option<NodeId> {
        let well = |id: &NodeId| {
            let node = self.servers.get(id).and_then(|server| server.node.as_ref());
            node.is_some_and(|node| node.status().healthy && node.status().applied >= goal)
        };
        self.latest()?.members.into_keys().find(|id| !well(id))
    }
}
