//! A Lamport diagram of the messages around an anomaly: a line for each node, and an arrow for each message.

use std::collections::{BTreeSet, HashMap};

use maud::{Markup, html};
use serde_json::Value;
use squall_history::text::{count, printable, shortened};

use super::{Window, moment, moments};
use crate::RunData;
use crate::report::anomaly::Found;
use crate::store::evidence::messages::{Action, MessageEvent, Messages};

/// Limits per diagram: messages that contain a value of the witness, other messages, and nodes.
const MENTIONS: usize = 24;
const OTHERS: usize = 12;
const NODES: usize = 6;

/// Lists longer than this are ignored when searching a message for a witness' values: they are probably full copies of
/// the state, which contain every value.
const BATCH_MAX: usize = 16;

/// The width of a column, the height of a row, and the height of the names above them, in pixels.
const COLUMN: usize = 78;
const ROW: usize = 17;
const TOP: usize = 44;

/// The column of all clients.
const CLIENTS: &str = "clients";

/// A message with the indices of its send and receive events. Clients and services record no events.
#[derive(Clone, Copy)]
struct Message {
    sent: Option<usize>,
    received: Option<usize>,
}

/// The sender or receiver of a message. Nodes sort first, by index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Party {
    Node(usize),
    Other(String),
}

fn party(name: &str) -> Party {
    let number = |prefix| name.strip_prefix(prefix).and_then(|number: &str| number.parse::<usize>().ok());
    match (number('n'), number('c')) {
        (Some(node), _) => Party::Node(node),
        (_, Some(_)) => Party::Other(CLIENTS.to_owned()),
        _ => Party::Other(name.to_owned()),
    }
}

/// Pairs each send event with its receive event, by sender and message number.
fn pair(events: &[MessageEvent]) -> Vec<Message> {
    let id = |event: &'_ MessageEvent| event.number.map(|number| (number, party(&event.src)));
    let mut receipts = std::collections::BTreeMap::new();
    let mut messages = Vec::new();
    for (at, event) in events.iter().enumerate().filter(|(_, event)| event.action == Action::Received) {
        match id(event) {
            Some(id) => drop(receipts.insert(id, at)),
            None => messages.push(Message { sent: None, received: Some(at) }),
        }
    }
    for (at, event) in events.iter().enumerate().filter(|(_, event)| event.action != Action::Received) {
        messages.push(Message { sent: Some(at), received: id(event).and_then(|id| receipts.remove(&id)) });
    }
    messages
}

impl Message {
    fn first(self, events: &[MessageEvent]) -> &MessageEvent {
        &events[self.sent.or(self.received).unwrap_or_default()]
    }

    /// Whether the message was sent to another node and did not arrive.
    fn is_lost(self, events: &[MessageEvent]) -> bool {
        let event = self.first(events);
        self.received.is_none() && matches!(party(&event.dest), Party::Node(node) if node != event.node)
    }
}

/// The nodes of the diagram. Nodes that the witness' operations were sent to have priority.
pub(super) fn nodes(data: &RunData, found: &Found<'_>, window: &Window) -> BTreeSet<usize> {
    let asked = found.rows.iter().map(|row| data.history.get(row.first as usize).process());
    let mut nodes = BTreeSet::new();
    for node in
        asked.filter_map(|process| data.config.node_index_of(process)).chain(window.nodes.iter().copied())
    {
        if nodes.len() < NODES {
            nodes.insert(node);
        }
    }
    nodes
}

/// Chooses the messages that contain a value of the witness, and some others, preferring those nearest in time to the
/// witness' operations.
fn choose(data: &RunData, found: &Found<'_>, Messages { events, whole }: &Messages) -> Vec<Message> {
    let mut values = BTreeSet::new();
    for row in found.rows.iter().take(MENTIONS) {
        values.extend(numbers(&data.history.get(row.first as usize).value().to_string()).map(str::to_owned));
    }
    // If the receiver's record is incomplete, a message without a receive event may still have arrived.
    let is_known = |message: &Message| {
        let is_recorded =
            matches!(party(&message.first(events).dest), Party::Node(node) if whole.contains(&node));
        !message.is_lost(events) || is_recorded
    };
    let moments = moments(found);
    let distance =
        |message: &Message| moments.iter().map(|ns| ns.abs_diff(message.first(events).time_ns)).min();
    let mut messages: Vec<Message> = pair(events).into_iter().filter(is_known).collect();
    messages.sort_by_cached_key(distance);
    let (mentioning, others): (Vec<_>, Vec<_>) =
        messages.into_iter().partition(|it| mentions(it.first(events), &values));
    mentioning.into_iter().take(MENTIONS).chain(others.into_iter().take(OTHERS)).collect()
}

fn numbers(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| word.parse::<u64>().is_ok())
}

/// Whether a field of a message, other than its ids, is one of these numbers.
fn mentions(event: &MessageEvent, values: &BTreeSet<String>) -> bool {
    if !numbers(&event.json).any(|number| values.contains(number)) {
        return false;
    }
    let message: Value = serde_json::from_str(&event.json).unwrap_or_default();
    let mut fields = message["body"].as_object().into_iter().flatten();
    let is_value = |value: &Value| value.is_number() && values.contains(&value.to_string());
    let is_in_batch =
        |value: &Value| value.as_array().is_some_and(|it| it.len() <= BATCH_MAX && it.iter().any(is_value));
    fields.any(|(name, value)| {
        name != "msg_id" && name != "in_reply_to" && (is_value(value) || is_in_batch(value))
    })
}

/// Assigns each event a row: below earlier events of its node, a receive below its send, and otherwise in time order.
fn rows(messages: &[Message], events: &[MessageEvent]) -> HashMap<usize, usize> {
    let sending: HashMap<usize, usize> = messages.iter().filter_map(|it| it.received.zip(it.sent)).collect();
    let mut waiting: BTreeSet<usize> =
        messages.iter().flat_map(|it| it.sent.into_iter().chain(it.received)).collect();
    let mut rows = HashMap::new();
    while let Some(&first) = waiting.first() {
        let is_next = |at: &usize| {
            waiting.range(..at).next_back().is_none_or(|&it| events[it].node != events[*at].node)
        };
        let is_sent = |at: &usize| sending.get(at).is_none_or(|sent| rows.contains_key(sent));
        let ready = waiting.iter().copied().filter(is_next).filter(is_sent);
        // An event can be placed once its predecessors are. One always qualifies, unless the recording is damaged.
        let next = ready.min_by_key(|&at| events[at].time_ns).unwrap_or(first);
        rows.insert(next, rows.len());
        waiting.remove(&next);
    }
    rows
}

/// The type of a message and its body.
fn describe(event: &MessageEvent) -> (String, String) {
    match serde_json::from_str::<Value>(&event.json) {
        Ok(message) => {
            (message["body"]["type"].as_str().unwrap_or("?").to_owned(), message["body"].to_string())
        }
        // The message was truncated when it was recorded.
        Err(_) => {
            let kind = event.json.split_once("\"type\"").and_then(|(_, rest)| rest.split('"').nth(1));
            (kind.unwrap_or("?").to_owned(), format!("{}…", event.json))
        }
    }
}

pub(super) fn render(data: &RunData, found: &Found<'_>, recorded: &Messages) -> Markup {
    let (mut messages, events) = (choose(data, found, recorded), &recorded.events[..]);
    if messages.is_empty() {
        return html! {};
    }
    let rows = rows(&messages, events);
    let row_of = |event: Option<usize>| event.map(|event| rows[&event]);
    messages.sort_by_key(|message| row_of(message.sent.or(message.received)));
    let ends =
        |message: &Message| [&message.first(events).src, &message.first(events).dest].map(|it| party(it));
    let parties = Vec::from_iter(messages.iter().flat_map(ends).collect::<BTreeSet<_>>());
    let x = |party: &Party| COLUMN / 2 + COLUMN * parties.binary_search(party).unwrap_or_default();
    let y = |row: usize| TOP + ROW * (row + 1);
    let name = |party: &Party| match party {
        Party::Node(node) => data.config.nodes.get(*node).cloned().unwrap_or_default(),
        Party::Other(name) => shortened(name, 10),
    };
    let with_id = |id: &String| match party(id) {
        node @ Party::Node(_) => format!("{} (id {id})", name(&node)),
        Party::Other(_) => id.clone(),
    };
    let (width, height) = (COLUMN * parties.len() + 30, y(rows.len() + 1));
    html! {
        h4 { "Messages around it" }
        figure.messages {
            div.scroll.tall tabindex="0" {
                svg.lamport role="img" aria-label="Lamport diagram" width=(width) height=(height) {
                    @for party in &parties {
                        line.life x1=(x(party)) x2=(x(party)) y1=(TOP - 6) y2=(height) {}
                        text.party x=(x(party)) y="16" { (name(party)) }
                        @if let Party::Node(node) = party { text.id x=(x(party)) y="30" { "id n" (node) } }
                    }
                    @for (nth, message) in (1..).zip(&messages) {
                        @let [from, to] = ends(message).map(|party| x(&party));
                        @let (is_lost, (kind, body)) = (message.is_lost(events), describe(message.first(events)));
                        @let start = y(row_of(message.sent.or(message.received)).unwrap_or_default());
                        @let end = row_of(message.received).map_or(start, y);
                        @let to = if is_lost { (from + 2 * to) / 3 } else { to };
                        g.message.lost[is_lost] {
                            title { (printable(&body)) }
                            @let head = (!is_lost).then_some("url(#arrow)");
                            line x1=(from) y1=(start) x2=(to) y2=(end) marker-end=[head] {}
                            @if is_lost { text.cross x=(to) y=(end + 4) { "×" } }
                            @let (x, anchor) = if to < from { (from - 5, "end") } else { (from + 5, "start") };
                            text x=(x) y=(start - 3) text-anchor=(anchor) { (nth) " " (shortened(&kind, 14)) }
                        }
                    }
                }
            }
            figcaption {
                (count(messages.len(), "message")) " near the witness. Time runs downwards, not to scale. "
                "A cross marks a message that did not arrive."
            }
        }
        details.bodies {
            summary { "The bodies of these messages" }
            ol.lines {
                @for (nth, message) in (1..).zip(&messages) {
                    @let event = message.first(events);
                    li.error[message.is_lost(events)] {
                        time { (moment(event.time_ns)) } " " b { (nth) } " "
                        span {
                            small {
                                (with_id(&event.src)) " to " (with_id(&event.dest))
                                @if message.is_lost(events) { ", did not arrive" }
                            }
                            " " code { (printable(&describe(event).1)) }
                        }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receipt_is_drawn_after_its_sending_even_if_its_stamp_is_earlier() {
        let event = |time_ns, node, action, number, [src, dest]: [&str; 2]| MessageEvent {
            time_ns,
            node,
            action,
            number,
            src: src.into(),
            dest: dest.into(),
            json: String::new(),
        };
        let events = [
            event(5, 0, Action::Received, None, ["c4", "n0"]),
            event(5, 0, Action::Lost, Some(1), ["n0", "n1"]),
            event(5, 0, Action::Sent, Some(2), ["n0", "n1"]),
            event(3, 1, Action::Received, Some(2), ["n0", "n1"]),
            event(3, 1, Action::Sent, Some(2), ["n1", "c4"]),
        ];
        let messages = pair(&events);
        let pairs: Vec<_> = messages.iter().map(|it| (it.sent, it.received, it.is_lost(&events))).collect();
        let expected = [
            (None, Some(0), false),
            (Some(1), None, true),
            (Some(2), Some(3), false),
            (Some(4), None, false),
        ];
        assert_eq!(pairs, expected);
        assert_eq!(rows(&messages, &events), (0..5).map(|at| (at, at)).collect());
    }
}
