//! The milestones that nodes report about themselves.

use super::{ELECTION_TIMEOUT_MS, Plan, Violation, World};
use squall_refkv::designs::raft::{Change, Milestone, NodeId};

/// Runs a scenario and returns its milestones: a lagging follower installs a snapshot, then the leader is deposed,
/// loses its last entry, and is removed from the cluster.
pub(crate) fn of_a_bad_day(seed: u64) -> Result<Vec<(NodeId, Milestone)>, Violation> {
    let mut world = World::begin(seed, Plan { snapshot_every: 5, ..Plan::calm(3) })?;
    world.cut(&["n3"], &["n1", "n2"]);
    world.fill_to_snapshot("n1")?;
    let installed = |it: &Milestone| matches!(it, Milestone::InstalledSnapshot { .. });
    world.network.heal();
    world.until("n3 has a snapshot", |world| world.said("n3", installed))?;
    world.pass(ELECTION_TIMEOUT_MS)?;
    // Look up the leader, since it may no longer be n1.
    let first = world.next_leader("")?;
    let others: Vec<&str> = ["n1", "n2", "n3"].into_iter().filter(|id| *id != first).collect();
    world.cut(&[&first], &others);
    world.append(&first, "a");
    let second = world.next_leader(&first)?;
    let removed = |it: &Milestone| matches!(it, Milestone::RemovedEntries { .. });
    world.network.heal();
    world.until("the first leader follows", |world| world.said(&first, removed))?;
    world.pass(ELECTION_TIMEOUT_MS)?;
    let ticket = world.change(&second, Change::Remove(first));
    world.answer_to(ticket)?;
    Ok(world.milestones)
}

impl World {
    fn said(&self, id: &str, which: impl Fn(&Milestone) -> bool) -> bool {
        self.milestones.iter().any(|(from, milestone)| from == id && which(milestone))
    }
}
