//! Relates calls to the actions that caused them: by the values that they carry, by transaction, thread and time.

use std::collections::{BTreeSet, HashMap};

use squall_history::exchanges::{Exchange, Exchanges, numbers_in};
use squall_history::{History, RemoteCall, Type};

use crate::stats::operations::client_operations;
use crate::store::traces::Basis;

/// The least length of an id that the system has made up, such as that of a job.
const ID_MIN: usize = 8;
/// A node is taken to work for this long on a call that has no reply.
const UNANSWERED_NS: i64 = 20_000_000;
/// Time says nothing about a call if more things were under way on its node.
const CANDIDATES_MAX: usize = 3;

pub(super) struct Action<'a> {
    pub(super) name: &'a str,
    pub(super) number: u64,
    /// The index of its invocation.
    pub(super) event: usize,
    pub(super) start_ns: i64,
    pub(super) end_ns: i64,
    pub(super) is_ok: bool,
}

/// The indices of the actions of one call. A batch has several.
#[derive(Clone, Default)]
pub(super) struct Owners {
    pub(super) actions: BTreeSet<usize>,
    pub(super) basis: Basis,
}

pub(super) struct Relation<'a> {
    pub(super) log: &'a Exchanges,
    /// In the order of their starts.
    pub(super) actions: Vec<Action<'a>>,
    /// For each call of the log.
    pub(super) owners: Vec<Owners>,
    /// The indices of the calls with faults.
    pub(super) by_arm: HashMap<u64, usize>,
    by_number: HashMap<u64, usize>,
    /// `None` for a word that several actions have.
    by_id: HashMap<&'a str, Option<usize>>,
}

/// The words that look random: they mix letters with digits, or have capitals as often as no name in camel case does.
fn ids(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| word.len() >= ID_MIN).filter(|word| {
        let [digits, upper, lower] = [u8::is_ascii_digit, u8::is_ascii_uppercase, u8::is_ascii_lowercase]
            .map(|is_meant| word.bytes().filter(is_meant).count());
        (1..word.len()).contains(&digits) || 4 * upper.min(lower) > word.len()
    })
}

impl<'a> Relation<'a> {
    pub(super) fn of(history: &'a History, log: &'a Exchanges) -> Relation<'a> {
        let actions = Vec::from_iter(client_operations(history).filter_map(|op| {
            Some(Action {
                name: op.begun.f(),
                number: op.begun.value().as_u64()?,
                event: op.begun.index(),
                start_ns: op.begun.time_ns() as i64,
                end_ns: op.end_ns as i64,
                is_ok: op.outcome() == Type::Ok,
            })
        }));
        let by_number = actions.iter().enumerate().map(|(at, action)| (action.number, at)).collect();
        let by_arm = log.calls.iter().enumerate().filter_map(|(at, call)| Some((call.arm?, at))).collect();
        let mut relation =
            Relation { log, actions, owners: Vec::new(), by_arm, by_number, by_id: HashMap::new() };
        let under_way = relation.under_way();
        relation.relate(&under_way);
        relation.learn_ids();
        relation.relate(&under_way);
        relation
    }

    pub(super) fn kind(&self, call: &Exchange) -> &'a RemoteCall {
        &self.log.kinds[call.kind].0
    }

    /// The calling and the called node.
    pub(super) fn nodes(&self, call: &Exchange) -> &'a [String; 2] {
        &self.log.kinds[call.kind].1
    }

    /// The actions whose values a text has.
    pub(super) fn named_in(&self, text: &str) -> impl Iterator<Item = usize> {
        let by_number = numbers_in(text).filter_map(|number| self.by_number.get(&number).copied());
        by_number.chain(ids(text).filter_map(|id| *self.by_id.get(id)?))
    }

    /// The calls of an action. Reads after its end and its last change are left out: rules make most of those.
    pub(super) fn trace(&self, action: usize) -> Vec<(&'a Exchange, Basis)> {
        let own =
            self.log.calls.iter().zip(&self.owners).filter(|(_, owners)| owners.actions.contains(&action));
        let mut trace = Vec::from_iter(own.map(|(call, owners)| (call, owners.basis)));
        let matters = |(call, _): &(&Exchange, _)| {
            call.arm.is_some()
                || !self.kind(call).is_read_only
                || call.start_ns <= self.actions[action].end_ns
        };
        trace.truncate(trace.iter().rposition(matters).map_or(0, |last| last + 1));
        trace
    }

    fn relate(&mut self, under_way: &[Vec<usize>]) {
        self.owners = self.log.calls.iter().map(|call| self.by_value(call)).collect();
        self.by_transaction();
        self.by_thread();
        for (at, (call, causes)) in self.log.calls.iter().zip(under_way).enumerate() {
            if !self.owners[at].actions.is_empty() {
                continue;
            }
            let basis = if causes.len() == 1 { Basis::Time } else { Basis::Overlap };
            let outer = || causes.iter().map(|&outer| &self.owners[outer]);
            self.owners[at] = match self.kind(call).is_of_test {
                true => Owners { actions: causes.iter().copied().collect(), basis },
                false => Owners {
                    actions: outer().flat_map(|owners| &owners.actions).copied().collect(),
                    basis: outer().map(|owners| owners.basis).fold(basis, Basis::min),
                },
            };
        }
    }

    fn by_value(&self, call: &'a Exchange) -> Owners {
        let is_possible = |&action: &usize| {
            let Action { start_ns, end_ns, .. } = self.actions[action];
            let is_late = self.kind(call).is_of_test && call.start_ns > end_ns;
            !is_late && call.end_ns.is_none_or(|replied_ns| start_ns <= replied_ns)
        };
        let named = call.telling(self.kind(call)).into_iter().flat_map(|text| self.named_in(text));
        Owners { actions: named.filter(is_possible).collect(), basis: Basis::Value }
    }

    fn by_transaction(&mut self) {
        let (mut open, mut ended) = (HashMap::<u64, Vec<usize>>::new(), Vec::new());
        for (at, call) in self.log.calls.iter().enumerate() {
            open.entry(call.link).or_default().push(at);
            if !call.is_in_transaction && !self.kind(call).is_pushed && !self.kind(call).is_setup {
                ended.extend(open.remove(&call.link));
            }
        }
        for mut members in ended.into_iter().chain(open.into_values()) {
            let first = members.iter().position(|&at| self.log.calls[at].is_in_transaction);
            members.drain(..first.unwrap_or(members.len()));
            let actions =
                BTreeSet::from_iter(members.iter().flat_map(|&at| &self.owners[at].actions).copied());
            for at in members {
                if self.owners[at].actions.is_empty() {
                    self.owners[at] = Owners { actions: actions.clone(), basis: Basis::Transaction };
                }
            }
        }
    }

    /// A thread of the test program that has made an action's first call works on it until the action ends. This does
    /// not hold for a thread whose calls overlap, as in an event loop.
    fn by_thread(&mut self) {
        let (mut threads, mut first_calls) = (HashMap::<i32, Vec<_>>::new(), HashMap::new());
        for (at, call) in self.log.calls.iter().enumerate().filter(|(_, it)| self.kind(it).is_of_test) {
            threads.entry(call.thread).or_default().push((at, call));
            for &action in &self.owners[at].actions {
                first_calls.entry(action).or_insert(at);
            }
        }
        threads.retain(|_, calls| calls.windows(2).all(|pair| pair[0].1.end_ns <= Some(pair[1].1.start_ns)));
        for calls in threads.into_values() {
            let mut open = BTreeSet::<usize>::new();
            for (at, call) in calls {
                open.retain(|&action| call.start_ns <= self.actions[action].end_ns);
                open.extend(self.owners[at].actions.iter().filter(|&action| first_calls[action] == at));
                if self.owners[at].actions.is_empty() && open.len() == 1 {
                    self.owners[at] = Owners { actions: open.clone(), basis: Basis::Time };
                }
            }
        }
    }

    /// For each call, the calls that its node had yet to answer. For one of the test, the actions that were under way.
    /// There are none for a kind of call that is often made without any, such as a heartbeat or a rule's query.
    fn under_way(&self) -> Vec<Vec<usize>> {
        let (mut serving, mut acting) = (HashMap::<&str, Vec<(usize, i64)>>::new(), Vec::new());
        let (mut actions, mut all) = (self.actions.iter().enumerate().peekable(), Vec::new());
        let mut counts = vec![[0, 0]; self.log.kinds.len()];
        for (at, call) in self.log.calls.iter().enumerate() {
            while let Some((index, action)) = actions.next_if(|(_, action)| action.start_ns <= call.start_ns)
            {
                acting.push((index, action.end_ns));
            }
            let ([from, to], kind) = (self.nodes(call), self.kind(call));
            let open = if kind.is_of_test { &mut acting } else { serving.entry(from).or_default() };
            open.retain(|&(_, end_ns)| end_ns >= call.start_ns);
            counts[call.kind][usize::from(open.is_empty())] += usize::from(call.start_ns >= 0);
            let tells = open.len() <= CANDIDATES_MAX && !kind.is_pushed;
            all.push(Vec::from_iter(open.iter().take_while(|_| tells).map(|&(cause, _)| cause)));
            serving.entry(to).or_default().push((at, call.end_ns.unwrap_or(call.start_ns + UNANSWERED_NS)));
        }
        for (call, causes) in self.log.calls.iter().zip(&mut all) {
            let [busy, idle] = counts[call.kind];
            causes.retain(|_| busy > 3 * idle);
        }
        all
    }

    /// Finds the ids that did not exist before an action, and that no other action has.
    fn learn_ids(&mut self) {
        let mut first_ns = HashMap::new();
        for (call, Owners { actions, basis }) in self.log.calls.iter().zip(&self.owners) {
            let only = actions.first().copied().filter(|_| actions.len() == 1 && *basis > Basis::Overlap);
            for id in call.telling(self.kind(call)).into_iter().flat_map(ids) {
                let seen_ns = *first_ns.entry(id).or_insert(call.end_ns.unwrap_or(call.start_ns));
                let Some(action) = only else { continue };
                let owner =
                    self.by_id.entry(id).or_insert(only.filter(|_| seen_ns >= self.actions[action].start_ns));
                owner.take_if(|owner| *owner != action);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn ids_look_random() {
        let text =
            "!kXbTqzWLpoAnhYdRse:chat 1a2b3c4d 1700000000 displayname ROLLBACK UserName lastModifiedAt";
        assert_eq!(Vec::from_iter(super::ids(text)), ["kXbTqzWLpoAnhYdRse", "1a2b3c4d"]);
    }
}
