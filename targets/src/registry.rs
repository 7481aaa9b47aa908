//! The registry of built-in targets.

use anyhow::Result;
use squall_history::Unknown;

use crate::interface::{Target, TargetOptions};
use crate::systems::{file, maelstrom, refkv};

/// A registered target.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// The name that `-t` accepts.
    pub name: &'static str,
    /// A one-sentence description.
    pub about: &'static str,
    /// The key and the description of each option.
    pub options: &'static [(&'static str, &'static str)],
    /// Builds the target from options that it supports.
    pub build: fn(&TargetOptions) -> Result<Box<dyn Target>>,
}

/// A registry entry for a target that is defined by one of the target files built into squall.
macro_rules! shipped {
    ($name:literal, $about:literal, $options:expr) => {
        Entry { name: $name, about: $about, options: $options, build: |options| file::make($name, options) }
    };
}

/// The targets, in the order in which they are listed.
pub static BUILT_IN: &[Entry] = &[
    Entry {
        name: refkv::NAME,
        about: "the reference key-value store: designs with known guarantees, and bugs to switch on",
        options: refkv::OPTIONS,
        build: |options| Ok(Box::new(refkv::RefKv::new(options)?)),
    },
    shipped!(
        "etcd",
        "etcd, a cluster of any size",
        &[
            ("batch-limit", "operations after which the backend commits"),
            ("election-ms", "milliseconds without a leader after which a node campaigns"),
            ("heartbeat-ms", "milliseconds between the heartbeats of a leader"),
            PROGRAMS,
            ("reads", "linearizable or serializable"),
            ("snapshot-count", "Raft entries between two snapshots")
        ]
    ),
    shipped!(
        "galera",
        "MariaDB with Galera, three servers that all take writes",
        &[
            ("appliers", "threads that apply the writes of other nodes"),
            ("gcache", "size of the cache for incremental state transfers"),
            ("isolation", ISOLATION),
            PROGRAMS,
            ("provider", "absolute path of Galera's library, libgalera_smm.so"),
            ("sync-wait", "0, 1 or 7: whether reads wait for earlier writes on other nodes"),
        ]
    ),
    Entry {
        name: maelstrom::NAME,
        about: "nodes of your own that speak Maelstrom's protocol, in any language",
        options: maelstrom::OPTIONS,
        build: |options| Ok(Box::new(maelstrom::Maelstrom::new(options)?)),
    },
    shipped!("mariadb", "MariaDB, a single server", INNODB),
    shipped!("memcached", "memcached, a single server", &[PROGRAMS]),
    shipped!(
        "mongodb",
        "MongoDB, a replica set of three servers",
        &[
            PROGRAMS,
            ("read-concern", "linearizable, majority or local"),
            ("reads-from", "primary, or any: the client's own node"),
            ("write-concern", "majority or 1"),
        ]
    ),
    shipped!("mosquitto", "Mosquitto, a single MQTT broker", &[PROGRAMS]),
    shipped!("mysql", "MySQL, a single server", INNODB),
    shipped!(
        "nats",
        "NATS with JetStream, three servers",
        &[
            ("jetstream", "extra settings for the jetstream block"),
            PROGRAMS,
            ("replicas", "replicas per stream: 1 to 5 (default 3), at most one per server"),
        ]
    ),
    shipped!(
        "patroni",
        "PostgreSQL with two replicas and Patroni",
        &[
            ("isolation", "serializable, repeatable-read or read-committed"),
            PROGRAMS,
            ("synchronous", "true: commits wait for a replica"),
        ]
    ),
    shipped!("postgres", "PostgreSQL, a single server", POSTGRES),
    shipped!("postgresql", "another name for postgres", POSTGRES),
    shipped!(
        "rabbitmq",
        "RabbitMQ, three servers",
        &[
            ("partitions", "what a server in a minority does: pause_minority, autoheal or ignore"),
            PROGRAMS,
            ("queue", "quorum or mirrored"),
            ("segment-entries", "Raft entries in one segment file"),
            ("wal-bytes", "size at which the Raft log rolls over"),
        ]
    ),
    shipped!("redis", "Redis, a single server", &[("fsync", FSYNC), PROGRAMS, RDB_PREAMBLE, REWRITE_SIZE]),
    shipped!(
        "redis-cluster",
        "Redis Cluster, three primaries with a replica each",
        &[BACKLOG, ("fsync", FSYNC), PROGRAMS, RDB_PREAMBLE, REWRITE_SIZE]
    ),
    shipped!(
        "redis-sentinel",
        "Redis with two replicas and Sentinel",
        &[
            BACKLOG,
            ("fsync", FSYNC),
            ("master", "Sentinel's name for the primary, if it monitors several"),
            ("min-replicas", "replicas without which the primary refuses writes"),
            PROGRAMS,
            RDB_PREAMBLE,
            REWRITE_SIZE,
        ]
    ),
    shipped!("valkey", "Valkey, a single server", &[("fsync", FSYNC), PROGRAMS, RDB_PREAMBLE, REWRITE_SIZE]),
    shipped!(
        "zookeeper",
        "ZooKeeper, a cluster of any size",
        &[
            ("jar", "absolute path of ZooKeeper's jar"),
            ("libs", "the rest of its class path"),
            ("prealloc-kb", "step in which the transaction log grows"),
            PROGRAMS,
            ("reads", "local or sync"),
            ("snap-count", "transactions between two snapshots")
        ]
    ),
];

/// Descriptions of options that several systems share. The first value listed is the default.
const FSYNC: &str = "when its log is written to disk: everysec, always or no";
const POSTGRES: &[(&str, &str)] = &[
    ("autovacuum-naptime", "time between two runs of autovacuum"),
    ("fsync", "on or off"),
    ("isolation", "serializable, repeatable-read or read-committed"),
    PROGRAMS,
    ("shared-buffers", "size of the buffer cache"),
];
const INNODB: &[(&str, &str)] = &[("isolation", ISOLATION), ("log-size", "size of the redo log"), PROGRAMS];
const PROGRAMS: (&str, &str) = ("programs", "folder of the server's programs");
const BACKLOG: (&str, &str) = ("backlog", "size of the replication backlog");
const RDB_PREAMBLE: (&str, &str) = ("rdb-preamble", "yes or no: a rewritten log begins with a snapshot");
const REWRITE_SIZE: (&str, &str) = ("rewrite-size", "size from which the log is rewritten automatically");
const ISOLATION: &str = "repeatable-read, serializable or read-committed";

/// The target of that name.
///
/// # Errors
/// If there is no such target. The error suggests the closest name.
pub fn find(name: &str) -> Result<&'static Entry, Unknown> {
    let found = BUILT_IN.iter().find(|entry| entry.name == name);
    found.ok_or_else(|| Unknown::new("target", name, BUILT_IN.iter().map(|entry| entry.name)))
}

impl Entry {
    /// An entry for a custom target without options.
    pub const fn new(
        name: &'static str,
        about: &'static str,
        build: fn(&TargetOptions) -> Result<Box<dyn Target>>,
    ) -> Entry {
        Entry { name, about, options: &[], build }
    }

    /// Builds the target with these options.
    ///
    /// # Errors
    /// If an option is unknown or has an invalid value.
    pub fn make(&self, options: &TargetOptions) -> Result<Box<dyn Target>> {
        if file::shipped(self.name).is_some() {
            // A target file validates its own options, which also include the clients' login options.
            return (self.build)(options);
        }
        let known: Vec<&str> = self.options.iter().map(|(key, _)| *key).collect();
        options.only(&known)?;
        (self.build)(options)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_is_found_by_name_and_made_with_its_options() {
        let refkv = find("refkv").unwrap();
        let options = TargetOptions::parse(["design=raft", "bug=stale-read", "bug=double-apply"]).unwrap();
        let made = refkv.make(&options).unwrap();
        assert!(
            ["register", "register-delete", "set", "txn"].iter().all(|name| made.op_sets().contains(name))
        );
        let error = |options: &[&str]| {
            let options = TargetOptions::parse(options)?;
            refkv.make(&options).map(|_| ())
        };
        let said = |options| error(options).unwrap_err().to_string();
        assert!(said(&["bugs=x"]).starts_with("there is no target option `bugs`, did you mean `bug`?"));
        assert_eq!(said(&["bug"]), "a target option is key=value, not \"bug\"");
        assert_eq!(said(&["timeout-ms=soon"]), "timeout-ms is a number of milliseconds, not \"soon\"");
        assert!(find("postgresql").unwrap().make(&TargetOptions::default()).is_ok());
        assert_eq!(find("refk").unwrap_err().nearest(), Some("refkv"));
    }
}
