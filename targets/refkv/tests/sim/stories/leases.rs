//! Lease scenarios: in each, another node leads while the old leader still trusts its lease.

use super::three;
use crate::sim::{ELECTION_TIMEOUT_MS, Plan, Violation, World};
use squall_refkv::catalog::Bugs;

/// A plan for three nodes with leases and no clock drift.
fn plan(bugs: Bugs) -> Plan {
    Plan { drift_ppm_max: Some(0), ..three(bugs) }
}

/// Writes through the next leader as soon as it is elected, then reads from the old leader n1.
fn write_there_and_read_at_n1(mut world: World) -> Result<(), Violation> {
    let next = world.next_leader("n1")?;
    let write = world.append(&next, "a");
    world.done(write)?;
    world.read("n1", "a");
    world.pass(ELECTION_TIMEOUT_MS)?;
    world.end()
}

/// The leader tells its successor to campaign, and is cut off before it hears of the election.
pub(super) fn a_leader_hands_over_and_is_cut_off(seed: u64, bugs: Bugs) -> Result<(), Violation> {
    let mut world = World::begin(seed, plan(bugs))?;
    world.pass(ELECTION_TIMEOUT_MS)?;
    world.hand_over_to("n2");
    world.pass(1)?;
    world.cut(&["n1"], &["n2", "n3"]);
    write_there_and_read_at_n1(world)
}

/// The leader is paused, so it receives the replies to its last heartbeats late.
pub(super) fn a_leader_is_held_up_and_cut_off(seed: u64, bugs: Bugs) -> Result<(), Violation> {
    let mut world = World::begin(seed, plan(bugs))?;
    world.pass(ELECTION_TIMEOUT_MS)?;
    world.pause("n1", ELECTION_TIMEOUT_MS - 10);
    world.pass(10)?;
    world.cut(&["n1"], &["n2", "n3"]);
    write_there_and_read_at_n1(world)
}

/// n2 is cut off from the leader and campaigns. n3 has promised the leader not to vote, but is cut off and restarted.
pub(super) fn the_one_that_promised_restarts(seed: u64, bugs: Bugs) -> Result<(), Violation> {
    let mut world = World::begin(seed, plan(bugs))?;
    world.cut(&["n1"], &["n2"]);
    world.pass(2 * ELECTION_TIMEOUT_MS)?;
    world.cut(&["n1"], &["n3"]);
    world.restart("n3")?;
    write_there_and_read_at_n1(world)
}
