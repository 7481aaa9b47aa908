//! Simulated membership queries.

use super::{ELECTION_TIMEOUT_MS, Plan, Violation, World};
use squall_refkv::designs::raft::{Answer, Change, Members, Op};

/// The answer to a membership query from a node that has missed a change.
#[derive(Debug)]
pub(crate) struct Told {
    /// The members according to the node's own log at the time of the query.
    pub(crate) believed: Members,
    /// The members in the node's answer.
    pub(crate) said: Members,
    /// The members in force later. No change was requested in between.
    pub(crate) in_force: Members,
}

/// Partitions all nodes from each other, and has the leader append the removal of n3 to its log. Then heals the network
/// and asks n2 for the members.
pub(crate) fn ask_one_that_missed_a_change(seed: u64) -> Result<Told, Violation> {
    let mut world = World::begin(seed, Plan::calm(3))?;
    world.cut(&["n1"], &["n2", "n3"]);
    world.cut(&["n2"], &["n3"]);
    let removal = world.change("n1", Change::Remove("n3".into()));
    // Wait for the removal request to time out, or n1 would resend it to the next leader.
    world.answer_to(removal)?;
    world.network.heal();
    let believed = world.status("n2").map(|n2| n2.members).unwrap_or_default();
    let said = loop {
        let ticket = world.request("n2", None, Op::Members);
        if let Answer::Members(members) = world.answer_to(ticket)? {
            break members;
        }
    };
    world.pass(10 * ELECTION_TIMEOUT_MS)?;
    let in_force = world.latest().map(|status| status.members).unwrap_or_default();
    Ok(Told { believed, said, in_force })
}
