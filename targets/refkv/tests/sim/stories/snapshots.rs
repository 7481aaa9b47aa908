//! Snapshots: what they hold, and how they are sent.

use super::three;
use crate::sim::{ELECTION_TIMEOUT_MS, Plan, Violation, World};
use serde_json::{Value, json};
use squall_refkv::catalog::Bugs;
use squall_refkv::designs::raft::Op;
use squall_refkv::designs::raft::message::Proposal;
use squall_refkv::state::store::{Command, Query, Reply, TxnFn, TxnOp};

/// A plan for three nodes that take a snapshot every five entries.
fn plan(bugs: Bugs) -> Plan {
    Plan { snapshot_every: 5, ..three(bugs) }
}

fn get(key: &str) -> Query {
    Query::Get { key: key.into() }
}

/// Waits until `id` is healthy and has applied all entries that are committed so far.
fn until_back(world: &mut World, id: &str) -> Result<(), Violation> {
    let goal = world.latest().map_or(0, |status| status.commit);
    world.until("a node is back", |world| {
        world.status(id).is_some_and(|status| status.healthy && status.applied >= goal)
    })
}

/// Each transaction appends to two lists. The last transaction is the entry at which a snapshot is taken.
pub(super) fn a_node_restarts_after_transactions(seed: u64, bugs: Bugs) -> Result<(), Violation> {
    let mut world = World::begin(seed, plan(bugs))?;
    let append = |key: &str| TxnOp(TxnFn::Append, key.into(), json!(1));
    let before = world.status("n3").map_or(0, |n3| n3.snapshot_index);
    while world.status("n3").is_some_and(|n3| n3.snapshot_index == before) {
        world.run("n1", Command::Txn { ops: vec![append("x"), append("y")] })?;
        world.pass(ELECTION_TIMEOUT_MS)?;
    }
    world.restart("n3")?;
    until_back(&mut world, "n3")?;
    let (x, y) = (world.query("n3", get("x"))?, world.query("n3", get("y"))?);
    if x != y {
        let detail = format!("of transactions that append to x and y, x has {x:?} and y {y:?}");
        return Err(Violation::new("atomicity", detail));
    }
    Ok(())
}

/// A client retries a write that has already succeeded. A node then restarts from a snapshot that was taken between the
/// two attempts.
pub(super) fn a_write_comes_again_after_a_snapshot(seed: u64, bugs: Bugs) -> Result<(), Violation> {
    let mut world = World::begin(seed, plan(bugs))?;
    let append = || {
        let command = Command::Append { key: "x".into(), value: json!(1) };
        Op::Propose(Proposal::Write(command))
    };
    let first = world.request("n1", Some(("client", 1)), append());
    world.answer_to(first)?;
    world.fill_to_snapshot("n1")?;
    let again = world.request("n1", Some(("client", 1)), append());
    world.answer_to(again)?;
    world.pass(ELECTION_TIMEOUT_MS)?;
    world.restart("n3")?;
    until_back(&mut world, "n3")?;
    match world.query("n3", get("x"))? {
        Reply::Value(Some(Value::Array(list))) if list.len() == 1 => Ok(()),
        other => Err(Violation::new("duplicated write", format!("one append has made {other:?}"))),
    }
}

/// The other nodes compact away the entry that deletes the key, so the returning node receives a snapshot instead.
pub(super) fn a_key_is_deleted_while_a_node_is_away(seed: u64, bugs: Bugs) -> Result<(), Violation> {
    let mut world = World::begin(seed, plan(bugs))?;
    world.run("n1", Command::Put { key: "x".into(), value: json!(1) })?;
    until_back(&mut world, "n3")?;
    world.cut(&["n3"], &["n1", "n2"]);
    world.run("n1", Command::Delete { key: "x".into() })?;
    world.fill_to_snapshot("n1")?;
    world.network.heal();
    until_back(&mut world, "n3")?;
    match world.query("n3", get("x"))? {
        Reply::Value(None) => world.end(),
        other => Err(Violation::new("deleted key", format!("it is there again: {other:?}"))),
    }
}

/// The snapshot is on its way when the node dies.
pub(super) fn a_node_restarts_while_it_gets_a_snapshot(seed: u64, bugs: Bugs) -> Result<(), Violation> {
    let mut world = World::begin(seed, plan(bugs))?;
    world.cut(&["n3"], &["n1", "n2"]);
    world.fill_to_snapshot("n1")?;
    world.network.heal();
    world.until("n3 hears the leader", |world| world.status("n3").is_some_and(|n3| n3.healthy))?;
    // n3's reply shows which entries it lacks, so the leader sends the snapshot at once.
    world.pass(4)?;
    world.crash_for("n3", 20)?;
    world.end()
}
