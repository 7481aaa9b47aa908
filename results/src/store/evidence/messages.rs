//! The messages that Maelstrom nodes sent and received: `nodes/<node>/messages.tsv`.

use super::stamped::Stamped;
use crate::store::config::RunConfig;
use crate::store::run::Run;

/// The most events that are read of one node, the latest first.
const EVENTS_MAX: usize = 20_000;

/// A message at its sender or at its receiver.
#[derive(Clone, Debug)]
pub(crate) struct MessageEvent {
    pub(crate) time_ns: i64,
    /// The index of the node that recorded it.
    pub(crate) node: usize,
    pub(crate) action: Action,
    /// The sender's number of the message. Those of clients and services have none.
    pub(crate) number: Option<u64>,
    /// The names in the message, which count nodes from `n0`.
    pub(crate) src: String,
    pub(crate) dest: String,
    /// The JSON of the message, which may be cut off.
    pub(crate) json: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Sent,
    /// Sent, and dropped by the option `loss`.
    Lost,
    Received,
}

impl Run {
    /// The events between two times, node by node, and of each node in their order.
    pub(crate) fn messages_between(&self, config: &RunConfig, [from, to]: [i64; 2]) -> Vec<MessageEvent> {
        let mut events = Vec::new();
        for (node, name) in config.nodes.iter().enumerate() {
            let path = self.node_dir(name).join("messages.tsv");
            let Some(file) = Stamped::read(&path, config.zero_or_start_unix_ns()) else { continue };
            let lines: Vec<_> = file.lines().filter(|(time_ns, _)| (from..=to).contains(time_ns)).collect();
            let latest = &lines[lines.len().saturating_sub(EVENTS_MAX)..];
            events.extend(
                latest.iter().filter_map(|(at, line)| parse(*at, node, &String::from_utf8_lossy(line))),
            );
        }
        events
    }
}

fn parse(time_ns: i64, node: usize, line: &str) -> Option<MessageEvent> {
    let [action, number, src, dest, json] = Vec::from_iter(line.splitn(5, '\t'))[..] else { return None };
    let action = match action {
        "sent" => Action::Sent,
        "lost" => Action::Lost,
        "received" => Action::Received,
        _ => return None,
    };
    let [src, dest, json] = [src, dest, json].map(str::to_owned);
    Some(MessageEvent { time_ns, node, action, number: number.parse().ok(), src, dest, json })
}
