//! Reads, writes and compare-and-set.

use super::three;
use crate::sim::{ELECTION_TIMEOUT_MS, Violation, World};
use serde_json::json;
use squall_refkv::catalog::Bugs;
use squall_refkv::designs::raft::message::Proposal;
use squall_refkv::designs::raft::{Answer, Op};
use squall_refkv::state::store::{Command, Reply};

/// The follower has asked the leader for a read index, and no answer comes.
pub(super) fn a_follower_is_cut_off_while_it_reads(seed: u64, bugs: Bugs) -> Result<(), Violation> {
    let mut world = World::begin(seed, three(bugs))?;
    world.cut(&["n3"], &["n1", "n2"]);
    let write = world.append("n1", "a");
    world.done(write)?;
    world.read("n3", "a");
    world.pass(2 * ELECTION_TIMEOUT_MS)?;
    world.end()
}

/// The leader gets the follower's write and commits it with the third node, and the follower never learns of it.
pub(super) fn a_follower_no_longer_hears_the_leader(seed: u64, bugs: Bugs) -> Result<(), Violation> {
    let mut world = World::begin(seed, three(bugs))?;
    world.silence("n1", "n2");
    world.append("n2", "a");
    world.pass(3 * ELECTION_TIMEOUT_MS)?;
    world.end()
}

/// Two clients concurrently compare-and-set a key from the same old value to different new values.
pub(super) fn two_clients_compare_at_once(seed: u64, bugs: Bugs) -> Result<(), Violation> {
    let mut world = World::begin(seed, three(bugs))?;
    world.run("n1", Command::Put { key: "x".into(), value: json!(1) })?;
    let cas = |new| Op::Propose(Proposal::Write(Command::Cas { key: "x".into(), old: json!(1), new }));
    let tickets = [json!(2), json!(3)].map(|new| world.request("n1", None, cas(new)));
    let [first, second] = tickets.map(|ticket| world.answer_to(ticket));
    let (first, second) = (first?, second?);
    if first == second && first == Answer::Reply(Reply::Done) {
        return Err(Violation::new("atomicity", "two clients found the same value and replaced it".into()));
    }
    Ok(())
}
