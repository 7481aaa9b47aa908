//! Scenarios about log replication, votes and disks.

use super::{LIVENESS, three};
use crate::sim::{ELECTION_TIMEOUT_MS, Violation, World};
use squall_refkv::catalog::Bugs;
use squall_refkv::designs::raft::{self, Durable, Entry, LogPos, Payload, driven};
use squall_refkv::protocol::Record;
use squall_refkv::runtime::wal::Wal;

/// A deposed leader has entries that no other node has. They follow a shared prefix that is too long for one message.
pub(super) fn a_deposed_leader_gets_a_long_log(seed: u64, bugs: Bugs) -> Result<(), Violation> {
    let mut world = World::begin(seed, three(bugs))?;
    let writes: Vec<usize> = (0..300).map(|_| world.append("n1", "a")).collect();
    writes.into_iter().try_for_each(|write| world.done(write))?;
    world.cut(&["n1"], &["n2", "n3"]);
    for _ in 0..5 {
        world.append("n1", "b");
    }
    let next = world.next_leader("n1")?;
    let writes: Vec<usize> = (0..10).map(|_| world.append(&next, "b")).collect();
    writes.into_iter().try_for_each(|write| world.done(write))?;
    world.end()
}

/// The leader has an entry that nobody else has when it dies.
pub(super) fn an_isolated_leader_restarts(seed: u64, bugs: Bugs) -> Result<(), Violation> {
    let mut world = World::begin(seed, three(bugs))?;
    world.cut(&["n1"], &["n2", "n3"]);
    world.append("n1", "a");
    world.pass(1)?;
    world.restart("n1")?;
    world.next_leader("n1")?;
    world.network.heal();
    world.until("the old leader is back", |world| world.status("n1").is_some_and(|n1| n1.healthy))?;
    let read = world.read("n1", "a");
    world.done(read)?;
    world.end()
}

/// The old leader's log is longer than the logs of the other nodes, which have committed an entry in a later term.
pub(super) fn a_long_log_meets_a_later_one(seed: u64, bugs: Bugs) -> Result<(), Violation> {
    let mut world = World::begin(seed, three(bugs))?;
    world.cut(&["n1"], &["n2", "n3"]);
    for _ in 0..10 {
        world.append("n1", "b");
    }
    let next = world.next_leader("n1")?;
    let write = world.append(&next, "a");
    world.done(write)?;
    // Restart all nodes, as after a power failure. n2, one of the two nodes with the write, is cut off.
    world.network.heal();
    world.cut(&["n2"], &["n1", "n3"]);
    for id in ["n1", "n2", "n3"] {
        world.restart(id)?;
    }
    world.until("somebody leads", |world| world.leader().is_some())?;
    world.pass(ELECTION_TIMEOUT_MS)?;
    world.end()
}

/// Uses a real write-ahead log on disk instead of the simulator.
pub(super) fn a_write_is_torn_and_the_node_restarts_twice(_: u64, bugs: Bugs) -> Result<(), Violation> {
    let broken =
        |error: anyhow::Error| Violation::new(LIVENESS, format!("the node does not start: {error:#}"));
    let dir = tempfile::tempdir().map_err(|error| broken(error.into()))?;
    let entry = |index| raft::Record::Entry(Entry { pos: LogPos { index, term: 1 }, payload: Payload::Noop });
    let write = |index| {
        let mut durable = Durable::default();
        let mut wal = Wal::recover(dir.path(), bugs, &mut |json| driven::replay(&mut durable, json))?;
        wal.push(&[Record { json: serde_json::to_vec(&entry(index))?, replaces_all: false }])?;
        wal.sync()?;
        Ok(durable.entries.len())
    };
    write(1).map_err(broken)?;
    write(2).map_err(broken)?;
    let path = dir.path().join("wal");
    let torn = std::fs::read(&path).and_then(|bytes| std::fs::write(&path, &bytes[..bytes.len() - 3]));
    torn.map_err(|error| broken(error.into()))?;
    write(2).map_err(broken)?;
    let kept = write(3).map_err(broken)?;
    if kept != 2 {
        return Err(Violation::new("lost write", format!("{kept} of 2 entries were read back")));
    }
    Ok(())
}
