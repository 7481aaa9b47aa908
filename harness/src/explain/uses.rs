//! Anomalies of objects with a use: queues, sets, locks, logs, watches, banks, ids.

use super::Topic;

const fn anomaly(name: &'static str, about: &'static str, text: &'static str, source: &'static str) -> Topic {
    Topic { name, kind: "anomaly", about, text, source }
}

const BANK: &str = "Jepsen, jepsen.tests.bank";
const CLIENT: &str = "Check the client before you blame the system: it may mix up connections, or say fail where it should say info.";
const COLLECTIONS: &str = "Herlihy & Wing 1990: linearizability of that object";
const ETCD: &str = "etcd's guarantees for watches: ordered, unique, reliable";
const JOBS: &str = "squall explain exactly-once";
const KAFKA: &str = "Jepsen, jepsen.tests.kafka";
const LOCKS: &str = "Kleppmann, How to do distributed locking, 2016";
const QUEUE: &str = "Jepsen, checker/total-queue";
const SET: &str = "Jepsen, checker/set-full";

pub(super) const TOPICS: &[Topic] = &[
    // Queues, stacks and the like.
    anomaly("phantom-dequeue", "an element came out of a queue that was never put in", CLIENT, QUEUE),
    anomaly(
        "aborted-dequeue",
        "an element came out of a queue whose enqueue had failed",
        "Either the system kept an element that it had refused, or the client said fail after a time-out.",
        QUEUE,
    ),
    anomaly(
        "duplicate-dequeue",
        "an element came out more often than it was put in",
        "Usual causes: an element that is delivered again because its acknowledgement was lost or late; a queue with two masters. Many \
         queues promise no more than at-least-once delivery: then consumers must recognise what they have done.",
        QUEUE,
    ),
    anomaly(
        "dequeue-before-enqueue",
        "an element had come out before anybody began to put it in",
        "No system can do that. Look at the clocks, the client, or a history put together from several recordings.",
        COLLECTIONS,
    ),
    anomaly(
        "fifo-violation",
        "elements left a queue in another order than they entered",
        "Usual causes: several partitions behind one name; elements that are delivered again at the end.",
        COLLECTIONS,
    ),
    anomaly(
        "lifo-violation",
        "elements left a stack in an order that no stack gives",
        "As fifo-violation.",
        COLLECTIONS,
    ),
    anomaly(
        "priority-violation",
        "an element left a priority queue while one that comes before it was there",
        "Usual cause: several queues behind one name, of which each keeps its own order.",
        COLLECTIONS,
    ),
    anomaly(
        "false-empty",
        "a queue said that it was empty, but all the time something was in it",
        "Usual causes: a replica that lags; a node that answers for its own part only.",
        COLLECTIONS,
    ),
    anomaly(
        "stale-peek",
        "an element was seen at the front after it had been taken out",
        "Usual cause: a replica that lags.",
        COLLECTIONS,
    ),
    anomaly(
        "element-from-nowhere",
        "an object gave an element that was never put in, or not yet",
        CLIENT,
        COLLECTIONS,
    ),
    // Sets and numbers.
    anomaly(
        "stale-element",
        "a set said yes or no for an element at a time at which that was wrong",
        "Usual cause: a replica that lags.",
        COLLECTIONS,
    ),
    anomaly(
        "incomparable-reads",
        "of two reads of a growing set, each has an element that the other lacks",
        "No order of the additions explains both: replicas took them in different orders, and answered before they agreed.",
        SET,
    ),
    anomaly(
        "reordered-adds",
        "a read has an element, and not one that was acknowledged before that was added",
        "Usual cause: replicas that take additions in different orders.",
        SET,
    ),
    anomaly(
        "too-high",
        "a counter is more than what can have been added to it",
        "Usual cause: a retry that counted twice. Remedy: a name for each addition, which the server remembers.",
        "Jepsen, checker/counter",
    ),
    anomaly(
        "regression",
        "a number that only grows was lower than an earlier operation of another process had seen it",
        "Usual causes: a read from a replica that lags; a value that was lost in a failover.",
        "Jepsen, faunadb monotonic",
    ),
    anomaly(
        "duplicate-id",
        "two requests got the same id",
        "Usual causes: a counter that was not saved before a restart; clocks \
         that went back; two nodes with one name.",
        "Jepsen, checker/unique-ids",
    ),
    // Locks.
    anomaly(
        "duplicate-token",
        "two holders of a lock got the same fencing token",
        "Usual causes: a counter that was lost in a \
         failover; two leaders.",
        LOCKS,
    ),
    anomaly(
        "token-regression",
        "a holder of a lock got a lower fencing token than one before it",
        "The store will refuse its writes, or take those of the older holder. Usual causes are those of duplicate-token.",
        LOCKS,
    ),
    // Banks.
    anomaly(
        "negative-balance",
        "an account of a bank is below zero",
        "A transfer did not see another one that came first.",
        BANK,
    ),
    anomaly(
        "nil-balance",
        "an account of a bank has no balance",
        "Usual cause: a read during the set-up, or of half a transaction.",
        BANK,
    ),
    anomaly("unexpected-account", "a bank has an account that was never opened", CLIENT, BANK),
    // Work.
    anomaly("phantom", "work was done that was never handed in", CLIENT, JOBS),
    anomaly(
        "aborted",
        "work was done that had been refused",
        "Either the system kept what it refused, or the client said fail after a time-out.",
        JOBS,
    ),
    anomaly(
        "wrong-echo",
        "an answer is not the message that was sent",
        "Usual cause: answers that are matched to the wrong request.",
        "Maelstrom, workload echo",
    ),
    anomaly(
        "impossible-sum",
        "a counter holds a number that no choice among its adds of unknown outcome gives",
        "Usual cause: an add that was applied in part, or twice.",
        "Maelstrom, workload pn-counter",
    ),
    // Logs.
    anomaly(
        "nonmonotonic-poll",
        "a consumer got a message at an offset before one that it had already got",
        "Within one operation it is int-nonmonotonic-poll. Usual cause: a consumer that begins again after a failover.",
        KAFKA,
    ),
    anomaly(
        "uncommitted-offset",
        "a node listed a committed offset beyond all that clients had committed",
        "A consumer that resumes there skips messages. Usual cause: the end of the log is listed instead of the commit.",
        "the kafka workload of Maelstrom",
    ),
    anomaly(
        "nonmonotonic-send",
        "a producer's second message lies before its first in the log",
        "Within one operation it is int-nonmonotonic-send. Usual cause: a retry while later messages are under way.",
        KAFKA,
    ),
    // Watches.
    anomaly("divergent-start", "the first changes that two watchers saw differ", "As divergence.", ETCD),
    anomaly(
        "gap",
        "a watcher went on past a change that had been acknowledged",
        "Usual causes: a connection that was renewed from the newest revision instead of the last seen; a compaction.",
        ETCD,
    ),
    anomaly(
        "lost-event",
        "an acknowledged change was seen by no watcher, though a later one was",
        "Usual causes are those of gap.",
        ETCD,
    ),
    anomaly(
        "reordered-events",
        "a watcher saw two changes in another order than they were made",
        "Usual cause: changes of several \
         nodes that are merged as they come.",
        ETCD,
    ),
    anomaly(
        "nonmonotonic-watch",
        "a watcher got a revision that is not above the last one",
        "Usual cause: a watch that goes on at a \
         node that lags.",
        ETCD,
    ),
    anomaly(
        "inconsistent-revisions",
        "one revision stands for two changes, or one change has two",
        "Usual cause: two leaders.",
        ETCD,
    ),
    anomaly("phantom-event", "a watcher saw a change that was not begun yet", CLIENT, ETCD),
    anomaly(
        "aborted-event",
        "a watcher saw a change that had failed",
        "Either the system kept what it refused, or the client said fail after a time-out.",
        ETCD,
    ),
];
