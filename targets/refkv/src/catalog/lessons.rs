//! The literature reference for each design, and a diagram where one helps. `squall explain` prints them.

use super::Design;

const LOG: &str = "\
client --> leader  [1][2][3]      3 is committed: a majority has it
           n2      [1][2][3]
           n3      [1]            cannot be elected: its log is behind";

const QUORUMS: &str = "\
replica     n1    n2    n3
write x=2   [2     2]    1        two of three
read x       2    [2     1]       any two have one of those";

const FAILOVER: &str = "\
primary   x=1  x=2 ok  (dies)
backup    x=1          takes over: x=2 is gone";

const CAUSES: &str = "\
n1   write x --.-------------------.
n2             read x, write y -.   \\
n3                              y waits for x, then both are visible";

const PHASES: &str = "\
coordinator   lock    prepare    [decision on disk]   commit
                \\    /    \\     /                       \\
shards          values    yes ..... locks are held ..... done";

const STEPS: &str = "\
reserve --> pay --> confirm
   ^         | refused
   '--- cancel (compensation)";

const TOKENS: &str = "\
client 1   lock: 33 ... paused ................ write(33) refused
client 2           lock expired, lock: 34, write(34) ok";

/// Rows of (prefix of the design's name, reference, diagram). The first matching row applies.
const LESSONS: &[(&str, &str, Option<&str>)] = &[
    ("raft", "Ongaro and Ousterhout, In Search of an Understandable Consensus Algorithm, 2014", Some(LOG)),
    ("primary-sync", "Liskov and Cowling, Viewstamped Replication Revisited, 2012", None),
    ("primary-async", "most databases with asynchronous replicas and automatic failover", Some(FAILOVER)),
    ("paxos", "Lamport, The Part-Time Parliament, 1998; Rystsov, CASPaxos, 2018", None),
    ("quorum-", "DeCandia et al., Dynamo, SOSP 2007", None),
    ("quorum", "Gifford, Weighted Voting, SOSP 1979; Attiya, Bar-Noy and Dolev, JACM 1995", Some(QUORUMS)),
    ("queue", "at-least-once delivery with dead letters, as in RabbitMQ and SQS", None),
    ("lock", "Kleppmann, How to do distributed locking, 2016", Some(TOKENS)),
    ("txn-2pc", "Gray, Notes on Data Base Operating Systems, 1978", Some(PHASES)),
    ("txn-3pc", "Skeen, A Quorum-Based Commit Protocol, 1982", None),
    ("saga", "Garcia-Molina and Salem, Sagas, SIGMOD 1987", Some(STEPS)),
    ("cache-", "the caches of most web sites", None),
    ("cache", "Gray and Cheriton, Leases, SOSP 1989", None),
    ("multi-leader", "Kulkarni et al., Logical Physical Clocks, OPODIS 2014", None),
    ("causal", "Ahamad et al., Causal Memory, 1995; Lloyd et al., COPS, SOSP 2011", Some(CAUSES)),
    ("crdt", "Shapiro et al., Conflict-free Replicated Data Types, SSS 2011", None),
];

impl Design {
    /// The paper or industry practice that the design comes from.
    pub fn source(&self) -> &'static str {
        self.lesson().map_or("", |lesson| lesson.1)
    }

    /// An ASCII diagram of the design's main idea, if there is one.
    pub fn picture(&self) -> Option<&'static str> {
        self.lesson()?.2
    }

    fn lesson(&self) -> Option<&(&'static str, &'static str, Option<&'static str>)> {
        LESSONS.iter().find(|(name, ..)| self.name.starts_with(name))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_design_has_a_source() {
        for design in crate::catalog::DESIGNS {
            assert!(!design.source().is_empty(), "{}", design.name);
        }
    }
}
