//! Lets a script control and inspect a simulated cluster that has no random faults.

use super::clients::SimClient;
use super::history::{ClientOp, Outcome};
use super::{ELECTION_TIMEOUT_MS, Plan, Violation, World};
use squall_refkv::designs::raft::message::Proposal;
use squall_refkv::designs::raft::{Answer, Change, Input, NodeId, Op, Request, Status};
use squall_refkv::state::store::{Command, Query, Reply};

/// The timeout for a condition that a script waits for. It is far longer than any step of the protocol takes.
const PATIENCE_MS: u64 = 20 * ELECTION_TIMEOUT_MS;
/// The minimum number of clients that exercise the cluster at the end of a script.
const CLIENTS: usize = 4;

impl World {
    /// Starts a cluster and makes n1 its leader.
    pub(super) fn begin(seed: u64, plan: Plan) -> Result<World, Violation> {
        let mut world = World::new(seed, plan);
        world.elect("n1")?;
        Ok(world)
    }

    /// Heals all faults, lets clients run, and checks the whole run.
    pub(super) fn end(mut self) -> Result<(), Violation> {
        let missing = CLIENTS.saturating_sub(self.clients.len());
        (0..missing).for_each(|_| self.add_client());
        self.plan.clients = self.clients.len();
        self.judge().map(drop)
    }

    /// Lets time pass.
    pub(super) fn pass(&mut self, ms: u64) -> Result<(), Violation> {
        (0..ms).try_for_each(|_| self.millisecond())
    }

    /// Advances time until `holds` is true. A timeout means that the script is wrong, and is no evidence of a bug.
    pub(super) fn until(&mut self, what: &str, holds: impl Fn(&World) -> bool) -> Result<(), Violation> {
        let begin = self.now;
        while !holds(self) {
            self.millisecond()?;
            if self.now > begin + PATIENCE_MS {
                return Err(Violation::new("script", format!("in vain for {PATIENCE_MS} ms: {what}")));
            }
        }
        Ok(())
    }

    /// Makes `id` the leader, and waits until all members are healthy.
    pub(super) fn elect(&mut self, id: &str) -> Result<(), Violation> {
        self.until("somebody leads", |world| world.leader().is_some())?;
        while !self.leads(id) {
            self.hand_over_to(id);
            self.pass(ELECTION_TIMEOUT_MS)?;
        }
        self.until("all follow", |world| {
            let members = world.status(id).map(|status| status.members).unwrap_or_default();
            members.keys().all(|member| world.status(member).is_some_and(|status| status.healthy))
        })
    }

    /// Waits until a node other than `old` is the leader, and returns its name.
    pub(super) fn next_leader(&mut self, old: &str) -> Result<NodeId, Violation> {
        self.until("another leads", |world| world.leader().is_some_and(|(leader, _)| leader != old))?;
        Ok(self.leader().map(|(leader, _)| leader).unwrap_or_default())
    }

    /// The status of node `id`, if it is running.
    pub(super) fn status(&self, id: &str) -> Option<Status> {
        Some(self.servers.get(id)?.node.as_ref()?.status())
    }

    /// Whether `id` is a leader, and no node leads a later term.
    pub(super) fn leads(&self, id: &str) -> bool {
        self.leader().is_some_and(|(leader, _)| leader == id)
    }

    /// Cuts the network in two.
    pub(super) fn cut(&mut self, left: &[&str], right: &[&str]) {
        let names = |ids: &[&str]| ids.iter().map(|id| (*id).to_owned()).collect::<Vec<NodeId>>();
        self.network.cut(&names(left), &names(right), false);
    }

    /// Drops all messages from `left` to `right`, but not in the other direction.
    pub(super) fn silence(&mut self, left: &str, right: &str) {
        self.network.cut(&[left.to_owned()], &[right.to_owned()], true);
    }

    /// Kills `id` and starts it again at once.
    pub(super) fn restart(&mut self, id: &str) -> Result<(), Violation> {
        self.crash_for(id, 1)
    }

    /// Kills `id`, and restarts it after `ms` milliseconds.
    pub(super) fn crash_for(&mut self, id: &str, ms: u64) -> Result<(), Violation> {
        self.crash(id);
        let starts_ms = self.now + ms;
        self.servers.entry(id.to_owned()).and_modify(|server| server.starts_ms = starts_ms);
        self.pass(ms)
    }

    /// Pauses `id` for `ms` milliseconds.
    pub(super) fn pause(&mut self, id: &str, ms: u64) {
        let until = self.now + ms;
        self.servers.entry(id.to_owned()).and_modify(|server| server.paused_until_ms = until);
    }

    fn add_client(&mut self) {
        self.clients.push(SimClient { name: format!("s{}", self.clients.len()), seq: 0, busy: None });
    }

    fn operate(&mut self, id: &str, key: &'static str, value: Option<u64>) -> usize {
        let begin_ms = self.now;
        self.ops.push(ClientOp { key, value, begin_ms, end_ms: None, outcome: Outcome::Unknown, seen: None });
        self.add_client();
        self.ask_node(id.to_owned(), self.clients.len() - 1, self.ops.len() - 1, false);
        self.ops.len() - 1
    }

    /// Has a new client append a unique value to `key` through node `id`. Returns the index of the operation.
    pub(super) fn append(&mut self, id: &str, key: &'static str) -> usize {
        self.operate(id, key, Some(self.ops.len() as u64))
    }

    /// Has a new client read `key` through node `id`. Returns the index of the operation.
    pub(super) fn read(&mut self, id: &str, key: &'static str) -> usize {
        self.operate(id, key, None)
    }

    /// Waits until the operation has a definite outcome, and one more millisecond so that later ones do not overlap it.
    pub(super) fn done(&mut self, op: usize) -> Result<(), Violation> {
        self.until("an operation is answered", |world| world.ops[op].end_ms.is_some())?;
        self.pass(1)
    }

    /// Sends a request to node `id`. Returns the ticket that identifies its answer.
    pub(super) fn request(&mut self, id: &str, key: Option<(&str, u64)>, op: Op) -> u64 {
        self.next_ticket += 1;
        let key = key.map(|(session, seq)| (session.to_owned(), seq));
        self.give(id, Input::Request { ticket: self.next_ticket, request: Request { key, op } });
        self.next_ticket
    }

    /// Asks for a change of the members.
    pub(super) fn change(&mut self, id: &str, change: Change) -> u64 {
        self.request(id, None, Op::Propose(Proposal::Change(change)))
    }

    /// Waits for the answer to the request with this ticket.
    pub(super) fn answer_to(&mut self, ticket: u64) -> Result<Answer, Violation> {
        self.until("a request is answered", |world| world.answers.contains_key(&ticket))?;
        Ok(self.answers[&ticket].clone())
    }

    /// Submits a command to node `id`, and waits for the answer.
    pub(super) fn run(&mut self, id: &str, command: Command) -> Result<Answer, Violation> {
        let ticket = self.request(id, None, Op::Propose(Proposal::Write(command)));
        self.answer_to(ticket)
    }

    /// Sends a query to node `id`, and returns the reply.
    pub(super) fn query(&mut self, id: &str, query: Query) -> Result<Reply, Violation> {
        let ticket = self.request(id, None, Op::Read(query));
        match self.answer_to(ticket)? {
            Answer::Reply(reply) => Ok(reply),
            other => Err(Violation::new("script", format!("{id} does not answer a read but says {other:?}"))),
        }
    }

    /// Writes through `id` until it takes another snapshot, then waits for the reachable members to do the same.
    pub(super) fn fill_to_snapshot(&mut self, id: &str) -> Result<(), Violation> {
        let before = self.status(id).map_or(0, |status| status.snapshot_index);
        while self.status(id).is_some_and(|status| status.snapshot_index <= before) {
            let op = self.append(id, "b");
            self.done(op)?;
        }
        self.pass(ELECTION_TIMEOUT_MS)
    }
}
