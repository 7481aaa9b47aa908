//! The requests and responses of Kafka.
//!
//! For an error, the broker gets a harmless request in place of the real one, so that our response keeps its place
//! among the others. For `evicted`, the broker is told that the consumer has left, and refuses the commit itself.

mod fields;
mod groups;
mod partitions;

use std::collections::VecDeque;

use squall_history::call_acts::{CallError, Edit};

use self::fields::{Reader, Writer};
use self::groups::{Membership, OffsetFetch};
use self::partitions::{Api, Format, Request};
use super::Parser;
use crate::call::Effect::{Read, Setup, Write};
use crate::call::{Call, Effect};
use crate::content;
use crate::flow::{Flow, Id, Sides};
use crate::input::{Input, MESSAGE_MAX, Parsed, valid};
use crate::ledger::{Event, Ledger, Recent, Stage};
use crate::servers::Servers;

const PRODUCE: usize = 0;
const FETCH: usize = 1;
const METADATA: usize = 3;
const OFFSET_COMMIT: usize = 8;
const API_VERSIONS: usize = 18;

const NOT_LEADER_OR_FOLLOWER: i64 = 6;
const NOT_ENOUGH_REPLICAS: i64 = 19;
const NOT_ENOUGH_REPLICAS_AFTER_APPEND: i64 = 20;
const UNKNOWN_MEMBER_ID: i64 = 25;
const REBALANCE_IN_PROGRESS: i64 = 27;

/// Only this many latest requests can get an error.
const REFUSABLE_MAX: usize = 1024;
/// The status of a response is among its first bytes.
const STATUS_WITHIN: usize = 512;
/// The length of a null string.
const NULL: usize = 0xffff;

/// The requests of clients, by API key.
const APIS: [(usize, &str, Effect); 31] = [
    (PRODUCE, "Produce", Write),
    (FETCH, "Fetch", Read),
    (2, "ListOffsets", Read),
    (METADATA, "Metadata", Setup),
    (OFFSET_COMMIT, "OffsetCommit", Write),
    (OffsetFetch::KEY, "OffsetFetch", Read),
    (10, "FindCoordinator", Setup),
    (11, "JoinGroup", Write),
    (12, "Heartbeat", Setup),
    (13, "LeaveGroup", Write),
    (14, "SyncGroup", Write),
    (15, "DescribeGroups", Read),
    (16, "ListGroups", Read),
    (17, "AUTH", Setup),
    (API_VERSIONS, "ApiVersions", Setup),
    (19, "CreateTopics", Write),
    (20, "DeleteTopics", Write),
    (21, "DeleteRecords", Write),
    (22, "InitProducerId", Write),
    (23, "OffsetForLeaderEpoch", Read),
    (24, "AddPartitionsToTxn", Write),
    (25, "AddOffsetsToTxn", Write),
    (26, "EndTxn", Write),
    (28, "TxnOffsetCommit", Write),
    (32, "DescribeConfigs", Read),
    (36, "AUTH", Setup),
    (37, "CreatePartitions", Write),
    (60, "DescribeCluster", Read),
    (68, "ConsumerGroupHeartbeat", Setup),
    (71, "GetTelemetrySubscriptions", Setup),
    (72, "PushTelemetry", Setup),
];

#[derive(Default)]
pub(super) struct Kafka {
    has_started: bool,
    /// The calls by correlation id, each with its API key and version.
    awaited: Recent<usize, (Id, usize, usize)>,
    /// The protocol of the latest request that kept a consumer in its group.
    membership: Option<Membership>,
    /// The latest requests that can get an error, before or after their responses.
    refusable: VecDeque<(Id, Refusable)>,
    /// The correlation id of the request that is getting an error, and the response that comes next under that id.
    injection: Option<(usize, Step)>,
}

enum Refusable {
    Partitions(Request),
    Offsets(OffsetFetch),
}

enum Step {
    /// The response to our harmless request, for which the client gets these bytes.
    Refusing(Vec<u8>),
    /// The response to our request to leave the group.
    Leaving(Membership),
    /// The response to the commit of a consumer that has left.
    Committing,
}

fn format(key: usize, version: usize) -> Option<Format> {
    let api = match key {
        PRODUCE => Api::Produce,
        FETCH => Api::Fetch,
        OFFSET_COMMIT => Api::OffsetCommit,
        _ => return None,
    };
    Some(Format { api, version })
}

fn status(code: Option<i64>) -> String {
    code.map_or("a response".to_owned(), |code| format!("error code {code}"))
}

/// Names a call after its first topic. Patterns select it by each of its topics.
fn with_topics(call: Call, request: &Request, servers: &Servers) -> Call {
    let topics = request.names(servers);
    let aliases = topics.iter().map(|topic| call.clone().on(topic).name).collect();
    let call = match (request.format.api, topics.first()) {
        (Api::Produce, Some(first)) => call.on(first),
        (Api::OffsetCommit, Some(first)) => call.refined(first),
        // The topics of Fetch rotate, and a session leaves out those that have not changed.
        _ => call,
    };
    Call { aliases, has_reply: request.acks != Some(0), ..call }
}

impl Kafka {
    /// The protocol of the consumer that has sent a commit. The newer one needs version 9.
    fn membership_of(&self, commit: &Request) -> Option<Membership> {
        commit.member.as_ref()?;
        if commit.format.version < 9 { Some(Membership::Classic) } else { self.membership }
    }

    fn errors(&self, request: &Request) -> Vec<CallError> {
        match (request.acks, self.membership_of(request)) {
            _ if !request.can_be_refused() => Vec::new(),
            (Some(-1), _) => vec![CallError::NotLeader, CallError::NotEnoughReplicas],
            (Some(1), _) => vec![CallError::NotLeader],
            (_, Some(Membership::Classic)) => vec![CallError::Rebalance, CallError::Evicted],
            // Its rebalances never stop the whole group.
            (_, Some(Membership::Consumer(_))) => vec![CallError::Evicted],
            _ => Vec::new(),
        }
    }

    fn refusable(&self, id: Id) -> Option<&Refusable> {
        self.refusable.iter().rev().find(|(own, _)| *own == id).map(|(_, request)| request)
    }

    /// Follows a response that belongs to an injected error. Returns whether another with its id is still to come.
    fn check(&mut self, correlation: usize, response: Input, code: Option<i64>, found: &mut Ledger) -> bool {
        let Some((_, step)) = self.injection.take_if(|(own, _)| *own == correlation) else { return false };
        match step {
            Step::Refusing(refusal) => {
                found.substitute = Some(refusal);
                found.checking.confirm();
            }
            Step::Leaving(membership) => {
                found.drop_message();
                match membership.error_code(response).ok() {
                    Some(0) => self.injection = Some((correlation, Step::Committing)),
                    other => found
                        .checking
                        .refute(format!("squall's request to leave the group got {}", status(other))),
                }
                return true;
            }
            Step::Committing if code == Some(UNKNOWN_MEMBER_ID) => found.checking.confirm(),
            Step::Committing => {
                found
                    .checking
                    .refute(format!("the consumer left its group, but its commit got {}", status(code)));
            }
        }
        false
    }
}

impl Parser for Kafka {
    fn protocol(&self) -> &'static str {
        "kafka"
    }

    fn client(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        valid(input.big(0, 1)? << 24 < MESSAGE_MAX)?;
        let end = 4 + input.big(0, 4)?;
        if end < 14 || input.big(4, 2)? >= 128 || input.big(6, 2)? >= 32 {
            // The first version of SASL sends its tokens without a header.
            return valid(self.has_started).map(|()| end);
        }
        let (key, version) = (input.big(4, 2)?, input.big(6, 2)?);
        let client_length = input.big(12, 2)?;
        valid(client_length == NULL || 14 + client_length <= end)?;
        let mut header = Reader { input, at: 12, is_flexible: false };
        let client = header.string()?;
        let api = APIS.iter().find(|api| api.0 == key);
        // Many protocols start with a length and some zeros.
        let is_distinct = key == API_VERSIONS || api.is_some() && !client.is_empty();
        let is_first = is_distinct && !client.iter().any(u8::is_ascii_control);
        valid(self.has_started || is_first)?;
        let correlation = input.big(8, 4)?;
        let request = match format(key, version) {
            Some(format) => Some(Request::parse(format, correlation, input.body(0, end)?, header.at)),
            None => None,
        };
        let mut call =
            api.map_or_else(|| Call::new(Write, format!("request {key}")), |api| Call::new(api.2, api.1));
        if let Some(request) = &request {
            call = Call { errors: self.errors(request), ..with_topics(call, request, &found.servers) };
        }
        let mut refusable = request.filter(|_| !call.errors.is_empty()).map(Refusable::Partitions);
        if key == OffsetFetch::KEY
            && let Ok(fetch) = OffsetFetch::parse(version, correlation, input.body(0, end)?, header.at)
        {
            call.aliases = vec![call.clone().on(&fetch.group).name];
            call.errors = vec![CallError::NotCoordinator];
            refusable = Some(Refusable::Offsets(fetch));
        }
        let id = found.add(call);
        if key == PRODUCE {
            found.quote(|| content::text(input.visible(header.at, end)));
        }
        self.refusable.extend(refusable.map(|request| (id, request)));
        if self.refusable.len() > REFUSABLE_MAX {
            self.refusable.pop_front();
        }
        self.has_started = true;
        self.membership = Membership::of(key, version).or(self.membership);
        self.awaited.insert(correlation, (id, key, version));
        Ok(end)
    }

    fn server(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        let end = 4 + input.big(0, 4)?;
        let response = input.body(0, end.min(STATUS_WITHIN))?;
        let Ok(correlation) = response.big(4, 4) else { return Ok(end) };
        let Some(&mut (id, key, version)) = self.awaited.get(&correlation) else { return Ok(end) };
        if key == METADATA && version >= 10 {
            // The topics before a part that is invisible or malformed still count.
            let _ = partitions::learn_ids(input.body(0, end)?, &found.servers);
        }
        let code = format(key, version).filter(|_| key != FETCH).and_then(|it| it.error_code(response).ok());
        if self.check(correlation, response, code, found) {
            return Ok(end);
        }
        self.awaited.remove(&correlation);
        found.end(id, status(code));
        if found.substitute.is_none() {
            found.quote(|| content::text(input.visible(8, end)));
        }
        Ok(end)
    }

    /// An error after the effect needs a request that has succeeded.
    fn allows(&self, event: &Event, _: Edit) -> bool {
        let is_due = event.stage == Stage::Request || event.stage == Stage::Reply(status(Some(0)));
        is_due && self.refusable(event.id).is_some()
    }

    fn fail(
        &mut self,
        event: &Event,
        error: CallError,
        flows: &mut Sides<Flow>,
        found: &mut Ledger,
    ) -> Option<Vec<u8>> {
        let is_at_reply = event.stage != Stage::Request;
        let (correlation, mut substitute) = match self.refusable(event.id)? {
            Refusable::Offsets(fetch) => (fetch.correlation, fetch.refusal()),
            Refusable::Partitions(commit) if error == CallError::Evicted => {
                let membership = self.membership_of(commit)?;
                let leaving = membership.leave(commit.member.as_ref()?, commit.correlation);
                flows.client.prepend(event.serial, &leaving);
                self.injection = Some((commit.correlation, Step::Leaving(membership)));
                found.checking.begin();
                return None;
            }
            Refusable::Partitions(request) => {
                let code = match error {
                    CallError::NotEnoughReplicas if is_at_reply => NOT_ENOUGH_REPLICAS_AFTER_APPEND,
                    CallError::NotEnoughReplicas => NOT_ENOUGH_REPLICAS,
                    CallError::Rebalance => REBALANCE_IN_PROGRESS,
                    _ => NOT_LEADER_OR_FOLLOWER,
                };
                (request.correlation, request.refusal(code))
            }
        };
        if !is_at_reply {
            self.injection = Some((correlation, Step::Refusing(substitute)));
            found.checking.begin();
            substitute = Writer::request(API_VERSIONS, 0, correlation, false).finish();
        }
        flows[event.side].replace(|frame| (frame.serial == event.serial).then(|| substitute.clone()));
        None
    }
}
