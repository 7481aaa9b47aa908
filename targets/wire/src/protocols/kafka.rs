//! The requests and responses of Kafka.

use super::Parser;
use crate::call::Effect::{Read, Setup, Write};
use crate::call::{Call, Effect};
use crate::content;
use crate::flow::Id;
use crate::input::{Input, MESSAGE_MAX, Parsed, valid};
use crate::ledger::{Ledger, Recent};

const PRODUCE: usize = 0;
const API_VERSIONS: usize = 18;

/// The status of a response is among its first bytes.
const STATUS_WITHIN: usize = 512;
/// The length of a null string.
const NULL: usize = 0xffff;

/// The requests of clients, by API key.
const APIS: [(usize, &str, Effect); 31] = [
    (PRODUCE, "Produce", Write),
    (1, "Fetch", Read),
    (2, "ListOffsets", Read),
    (3, "Metadata", Setup),
    (8, "OffsetCommit", Write),
    (9, "OffsetFetch", Read),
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
}

/// The string at offset `at`, and the offset after it. A compact string must be shorter than 16 KiB.
fn string(input: Input<'_>, at: usize, is_compact: bool) -> Parsed<(&[u8], usize)> {
    let (length, start) = match (is_compact, input.big(at, 1)?) {
        (true, low @ ..0x80) => (low.saturating_sub(1), at + 1),
        (true, low) => ((input.big(at + 1, 1)? << 7 | low & 0x7f).saturating_sub(1), at + 2),
        (false, _) => (Some(input.big(at, 2)?).filter(|&length| length != NULL).unwrap_or(0), at + 2),
    };
    Ok((input.get(start, length)?, start + length))
}

/// Names a Produce request after its first topic. `at` is the offset after the client id.
fn produce(request: Input, version: usize, at: usize) -> Parsed<Call> {
    let is_compact = version >= 9;
    let at = at + usize::from(is_compact);
    let acks = if version >= 3 { string(request, at, is_compact)?.1 } else { at };
    let first_topic = acks + 6 + if is_compact { 1 } else { 4 };
    // Later versions have the topic's UUID in place of its name.
    let topic = if version < 13 { string(request, first_topic, is_compact)?.0 } else { &[] };
    Ok(Call { has_reply: request.big(acks, 2)? != 0, ..Call::new(Write, "Produce").on(topic) })
}

/// The error code of the first partition in the response to a Produce request.
fn produce_error(response: Input, version: usize) -> Parsed {
    let (header, count) = if version >= 9 { (9, 1) } else { (8, 4) };
    let partitions =
        if version < 13 { string(response, header + count, version >= 9)?.1 } else { header + count + 16 };
    response.big(partitions + count + 4, 2)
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
        let (client, at) = string(input, 12, false)?;
        let api = APIS.iter().find(|api| api.0 == key);
        // Many protocols start with a length and some zeros.
        let is_distinct = key == API_VERSIONS || api.is_some() && !client.is_empty();
        let is_first = is_distinct && !client.iter().any(u8::is_ascii_control);
        valid(self.has_started || is_first)?;
        let call =
            api.map_or_else(|| Call::new(Write, format!("request {key}")), |api| Call::new(api.2, api.1));
        let id = found.add(if key == PRODUCE {
            produce(input.body(0, end)?, version, at).unwrap_or(call)
        } else {
            call
        });
        if key == PRODUCE {
            found.quote(|| content::text(input.visible(at, end)));
        }
        self.has_started = true;
        self.awaited.insert(input.big(8, 4)?, (id, key, version));
        Ok(end)
    }

    fn server(&mut self, input: Input, found: &mut Ledger) -> Parsed {
        let end = 4 + input.big(0, 4)?;
        let response = input.body(0, end.min(STATUS_WITHIN))?;
        if let Some((id, key, version)) = response.big(4, 4).ok().and_then(|it| self.awaited.remove(&it)) {
            let error = produce_error(response, version).ok().filter(|_| key == PRODUCE);
            found.end(id, error.map_or("a response".to_owned(), |error| format!("error code {error}")));
            found.quote(|| content::text(input.visible(8, end)));
        }
        Ok(end)
    }
}
