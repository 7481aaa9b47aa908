//! Scenarios with membership changes.

use super::{LIVENESS, three};
use crate::sim::{ELECTION_TIMEOUT_MS, Plan, Violation, World};
use squall_refkv::catalog::Bugs;
use squall_refkv::designs::raft::Change;

fn remove(id: &str) -> Change {
    Change::Remove(id.to_owned())
}

/// Two nodes are removed without learning of it. A third restarts from a snapshot, and can reach only those two.
pub(super) fn two_leave_and_a_third_restarts(seed: u64, bugs: Bugs) -> Result<(), Violation> {
    let plan = Plan { nodes: 5, snapshot_every: 5, ..three(bugs) };
    let mut world = World::begin(seed, plan)?;
    for id in ["n5", "n4"] {
        let ticket = world.change("n1", remove(id));
        world.answer_to(ticket)?;
    }
    world.fill_to_snapshot("n1")?;
    world.cut(&["n1", "n2"], &["n3", "n4", "n5"]);
    world.restart("n3")?;
    world.pass(4 * ELECTION_TIMEOUT_MS)?;
    let writes = ["n1", "n3"].map(|id| world.append(id, "a"));
    world.done(writes[0])?;
    world.pass(ELECTION_TIMEOUT_MS)?;
    world.end()
}

/// The first leader's membership change is only in its own log. The second leader makes another change before it has
/// committed anything, so the two configurations have disjoint majorities.
pub(super) fn two_leaders_remove_one_each(seed: u64, bugs: Bugs) -> Result<(), Violation> {
    let mut world = World::begin(seed, Plan { nodes: 4, ..three(bugs) })?;
    world.cut(&["n1"], &["n2", "n3", "n4"]);
    world.change("n1", remove("n4"));
    let campaigns =
        |world: &World, id: &str| world.status(id).is_some_and(|status| status.role == "candidate");
    let others = ["n2", "n3", "n4"];
    world.until("another campaigns", |world| others.iter().any(|id| campaigns(world, id)))?;
    let second = others.into_iter().find(|id| campaigns(&world, id)).unwrap_or("n2");
    // One node votes for the second leader but hears nothing more from it, and later sides with the first leader.
    let with_first = if second == "n2" { "n3" } else { "n2" };
    let with_second = others.into_iter().find(|id| *id != second && *id != with_first).unwrap_or("n4");
    world.pass(5)?;
    world.silence(second, with_first);
    world.pass(10)?;
    world.network.heal();
    world.cut(&["n1", with_first], &[second, with_second]);
    world.change(second, remove(with_first));
    world.append(second, "a");
    world.pass(4 * ELECTION_TIMEOUT_MS)?;
    world.append("n1", "a");
    world.append(with_first, "a");
    world.pass(ELECTION_TIMEOUT_MS)?;
    world.end()
}

/// An isolated leader's membership change is overwritten by the next leader's entries. Then the old leader leads again.
pub(super) fn an_isolated_leader_removes_one_and_leads_again(seed: u64, bugs: Bugs) -> Result<(), Violation> {
    let mut world = World::begin(seed, three(bugs))?;
    world.cut(&["n1"], &["n2", "n3"]);
    let ticket = world.change("n1", remove("n2"));
    world.next_leader("n1")?;
    // Wait for the removal request to time out, or n1 would resend it to the new leader.
    world.answer_to(ticket)?;
    world.network.heal();
    world.until("the old leader is back", |world| world.status("n1").is_some_and(|n1| n1.healthy))?;
    while !world.leads("n1") {
        world.hand_over_to("n1");
        world.pass(ELECTION_TIMEOUT_MS)?;
    }
    world.pass(10 * ELECTION_TIMEOUT_MS)?;
    match world.status("n2") {
        Some(n2) if n2.healthy => world.end(),
        n2 => Err(Violation::new(LIVENESS, format!("n1 leads, and n2 hears nothing: {n2:#?}"))),
    }
}
