//! The bugs of designs with a primary.

use super::{Bug, BugKind};

/// The first of these bugs, which also supplies the default fields of the others.
const PRIMARY: Bug = Bug {
    kind: BugKind::PrimaryReadsAlone,
    name: "primary-reads-alone",
    design: "primary-sync",
    breaks: "a primary answers reads from its own state, without asking a majority whether it still is the primary",
    anomalies: &["stale-read"],
    workload: "register",
    nemesis: "partition:primaries",
    recipe: "cut the primary off: it keeps answering reads after the others have chosen a new primary",
    args: &[],
    nodes: 3,
    section: "Liskov and Cowling 2012, §6.3: reads need a lease or a round",
};

pub(super) const BUGS: &[Bug] = &[
    PRIMARY,
    Bug {
        kind: BugKind::ViewFromOneLog,
        name: "view-from-one-log",
        breaks: "the primary of a new view begins with its own log, though others may have more",
        anomalies: &["lost-write", "stale-read"],
        workload: "set",
        nemesis: "partition:one,kill:primaries",
        recipe: "cut off the node that is next in line as primary, then kill the primary: the new one lacks writes \
            that the others acknowledged",
        section: "Liskov and Cowling 2012, §4.2: the new log is the most recent one of a majority",
        ..PRIMARY
    },
    Bug {
        kind: BugKind::SplitBrainStays,
        name: "split-brain-stays",
        design: "primary-async",
        breaks: "a primary does not step down when it hears of a later one, so there are two primaries for ever",
        anomalies: &["diverged"],
        workload: "convergence-register",
        recipe: "cut the primary off until the others have a new one, then heal",
        section: "a node steps down when it sees a higher view, epoch or term",
        ..PRIMARY
    },
];
