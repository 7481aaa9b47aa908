//! The bugs of Raft's elections.

use super::{Bug, BugKind};

pub(super) const BUGS: &[Bug] = &[
    Bug {
        kind: BugKind::VoteNotPersisted,
        name: "vote-not-persisted",
        design: "raft",
        breaks: "the vote record (currentTerm and votedFor) is not written, so a restarted node votes and leads \
                 again in terms that are already taken",
        anomalies: &["lost-write", "stale-read"],
        workload: "set",
        nemesis: "kill:all",
        recipe: "kill all nodes at once under load and start them again: terms are reused, and one index \
                 gets two different entries with the same term",
        args: &[],
        nodes: 3,
        section: "paper Figure 2 (persistent state) and §5.2; thesis §3.8",
    },
    Bug {
        kind: BugKind::VotesTwice,
        name: "votes-twice",
        design: "raft",
        breaks: "a node votes for every candidate that asks in the same term, so that two of them can win",
        anomalies: &["two-leaders"],
        workload: "election",
        nemesis: "packets:delay=50ms,partition:primaries",
        recipe: "delay messages and remove the leader: others become candidates before they hear of each \
            other",
        args: &["--election-timeout-ms", "100", "--heartbeat-ms", "30"],
        nodes: 5,
        section: "paper §5.2: each server votes for at most one candidate in a given term",
    },
    Bug {
        kind: BugKind::VoteByLength,
        name: "vote-by-length",
        design: "raft",
        breaks: "a node votes for a candidate whose log is longer than its own, whatever the terms of the \
                 last entries",
        anomalies: &["lost-write", "stale-read"],
        workload: "set",
        nemesis: "partition:primaries,kill:all",
        recipe: "isolate the leader under load, let the others commit a little less than it appended, then \
                 restart all nodes at once: the one with the longest log wins and overwrites what was \
                 committed",
        args: &["--request-timeout-ms", "100"],
        nodes: 3,
        section: "paper §5.4.1; thesis §3.6.1",
    },
];
