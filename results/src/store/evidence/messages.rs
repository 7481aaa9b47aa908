//! The messages that Maelstrom nodes sent and received: `nodes/<node>/messages.tsv`.

use std::collections::{BTreeSet, HashSet};

use super::stamped::{Stamped, nearest};
use crate::store::config::RunConfig;
use crate::store::run::Run;

/// The maximum number of messages to read per node, not counting the receive events for other nodes' messages.
const MESSAGES_MAX: usize = 4_000;

/// The send or receive event of a message.
#[derive(Clone, Debug)]
pub(crate) struct MessageEvent {
    pub(crate) time_ns: i64,
    /// The index of the node that recorded it.
    pub(crate) node: usize,
    pub(crate) action: Action,
    /// The number that the sender gave the message. Messages from clients and services have none.
    pub(crate) number: Option<u64>,
    /// The node ids in the message. Maelstrom numbers nodes from `n0`.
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

/// A selection of the recorded messages.
#[derive(Debug, Default)]
pub(crate) struct Messages {
    /// The events grouped by node, each node's in recorded order.
    pub(crate) events: Vec<MessageEvent>,
    /// The nodes whose record is complete: a message to one of them without a receive event did not arrive.
    pub(crate) whole: BTreeSet<usize>,
}

impl Run {
    /// The messages of these nodes that are nearest to `moments`, each with its receive event, however late that was.
    pub(crate) fn messages_near(
        &self,
        config: &RunConfig,
        nodes: &BTreeSet<usize>,
        moments: &[i64],
    ) -> Messages {
        let read = |&node: &usize| {
            let path = self.node_dir(&config.nodes[node]).join("messages.tsv");
            Some((node, Stamped::read(&path, config.zero_or_start_unix_ns())?))
        };
        let files: Vec<(usize, Stamped)> = nodes.iter().filter_map(read).collect();
        let (mut chosen, mut messages) = (Vec::new(), Messages::default());
        for (node, file) in &files {
            let first: Vec<_> =
                file.lines().enumerate().filter(|(_, line)| receipt_number(line.1).is_none()).collect();
            let near = nearest(first.iter().map(|(_, line)| line.0), moments, MESSAGES_MAX).into_iter();
            chosen.extend(near.map(|at| (*node, first[at].0, first[at].1)));
        }
        let numbers: HashSet<&[u8]> =
            chosen.iter().filter_map(|it| it.2.1.split(|&byte| byte == b'\t').nth(1)).collect();
        for (node, file) in &files {
            let is_wanted = |line: &[u8]| receipt_number(line).is_some_and(|number| numbers.contains(number));
            let receipts = file.lines().enumerate().filter(|(_, line)| is_wanted(line.1));
            chosen.extend(receipts.map(|(at, line)| (*node, at, line)));
            // A line in brackets marks where the file was trimmed, so that node's record is incomplete.
            messages.whole.extend(file.lines().all(|line| !line.1.starts_with(b"[")).then_some(*node));
        }
        chosen.sort_unstable_by_key(|&(node, at, _)| (node, at));
        let event = |(node, _, (time_ns, line))| parse(time_ns, node, &String::from_utf8_lossy(line));
        Messages { events: chosen.into_iter().filter_map(event).collect(), ..messages }
    }
}

/// The message number, if the line records the arrival of another node's message.
fn receipt_number(line: &[u8]) -> Option<&[u8]> {
    line.strip_prefix(b"received\t")?.split(|&byte| byte == b'\t').next().filter(|number| !number.is_empty())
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

#[cfg(test)]
mod tests {
    use squall_testkit::logs::write_stamped;

    use super::*;

    /// Regression test: only the last messages of a busy run were read, so a message whose receive event was not among
    /// them was reported as lost.
    #[test]
    fn an_early_message_of_a_busy_run_is_read_with_its_late_receipt() {
        let folder = tempfile::tempdir().unwrap();
        let line = |event: &str, number: u64| format!("{event}\t{number}\tn0\tn1\t{{}}");
        write_stamped(folder.path(), "n1", "messages.tsv", (0..9_000).map(|at| (at, line("sent", at))));
        write_stamped(folder.path(), "n2", "messages.tsv", [(50_000, line("received", 7))]);
        write_stamped(
            folder.path(),
            "n3",
            "messages.tsv",
            [(1, "[squall: lines are missing here]".to_owned())],
        );
        let config =
            RunConfig { nodes: ["n1", "n2", "n3", "n4"].map(String::from).into(), ..RunConfig::default() };
        let messages = Run::at(folder.path()).messages_near(&config, &(0..4).collect(), &[7]);
        let seventh =
            messages.events.iter().filter(|event| event.number == Some(7)).map(|event| event.action);
        assert_eq!(Vec::from_iter(seventh), [Action::Sent, Action::Received]);
        assert_eq!((messages.events.len(), messages.whole), (MESSAGES_MAX + 1, [0, 1].into()));
    }
}
