//! Built-in clients for third-party systems. A target file selects one by name: `driver = "etcd"`.

mod amqp;
pub(crate) mod connecting;
pub(crate) mod declared;
mod etcd;
mod memcached;
pub(crate) mod mongodb;
mod mqtt;
mod mysql;
mod nats;
mod postgres;
mod redis;
pub(crate) mod resp;
mod scram;
pub(crate) mod sentinel;
mod sql;
mod zookeeper;

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Result;
use serde_json::Value;
use squall_history::Unknown;
use squall_workloads::{Client, Node};

pub(crate) use self::sql::QUERY;
use super::endpoints::Endpoints;
use super::login::Login;
use super::stream::{self, Stream};
use super::timeouts::Timeouts;

/// The configuration from which a client is built.
#[derive(Clone, Debug, Default)]
pub(crate) struct Purpose {
    /// The op set: see [`squall_workloads::Workload`].
    pub(crate) op_set: String,
    /// The name of the run, which is part of all keys, so that no run reads what another wrote.
    pub(crate) run: String,
    /// The options of the target.
    pub(crate) options: Vec<(String, String)>,
    /// The nodes' client addresses, where they differ from the default port.
    pub(crate) endpoints: Endpoints,
    /// The credentials and TLS settings.
    pub(crate) login: Login,
    pub(crate) timeouts: Timeouts,
    /// The requests or statements that the target file declares.
    pub(crate) declared: Arc<declared::Declared>,
}

impl Purpose {
    /// The value of an option; empty if the target has no such option.
    fn option(&self, name: &str) -> &str {
        self.options.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value)
    }

    /// The port that the target file gives, or else the system's default port `usual`.
    fn port(&self, usual: u16) -> u16 {
        self.declared.port.unwrap_or(usual)
    }

    /// The client address of a node. `usual` is the default port.
    fn address(&self, node: &Node, usual: u16) -> SocketAddr {
        self.endpoints.of(node, self.port(usual))
    }

    /// Connects to a node, with an immediate TLS handshake if TLS is configured.
    async fn connect(&self, node: &Node, usual: u16) -> Result<Stream> {
        let stream = stream::connect(self.address(node, usual)).await?;
        self.login.secure(stream, &self.endpoints.host(node)).await
    }

    /// The prefix of all keys of the run.
    fn prefix(&self) -> String {
        self.key("")
    }

    /// The full key for `name`, with the run's prefix.
    fn key(&self, name: impl std::fmt::Display) -> String {
        match self.run.as_str() {
            "" => format!("squall/{name}"),
            run => format!("squall/{run}/{name}"),
        }
    }

    /// The full key for a key that appears in an operation's value.
    fn key_of(&self, key: &Value) -> String {
        match key {
            Value::String(name) => self.key(name),
            other => self.key(other),
        }
    }
}

/// A client for one kind of system.
pub(crate) struct Driver {
    pub(crate) name: &'static str,
    /// The default client port.
    pub(crate) port: u16,
    /// The supported op sets: see [`squall_workloads::Workload`].
    pub(crate) op_sets: &'static [&'static str],
    /// Builds an unconnected client prototype for one of the op sets.
    pub(crate) client: fn(Purpose) -> Result<Box<dyn Client>>,
}

impl Driver {
    /// Whether its clients perform [`QUERY`].
    pub(crate) fn speaks_sql(&self) -> bool {
        self.op_sets == sql::OP_SETS
    }
}

static ALL: &[Driver] = &[
    Driver { name: "etcd", port: etcd::PORT, op_sets: etcd::OP_SETS, client: etcd::client },
    // The op sets of this driver are those that the target file declares.
    Driver {
        name: declared::http::NAME,
        port: declared::http::PORT,
        op_sets: &[],
        client: declared::http::client,
    },
    Driver { name: "redis", port: redis::PORT, op_sets: redis::OP_SETS, client: redis::client },
    Driver { name: "redis-sentinel", port: sentinel::PORT, op_sets: redis::OP_SETS, client: redis::sentinel },
    Driver {
        name: "redis-cluster",
        port: redis::CLUSTER_PORT,
        op_sets: redis::OP_SETS,
        client: redis::cluster,
    },
    Driver { name: "postgres", port: postgres::PORT, op_sets: sql::OP_SETS, client: postgres::client },
    Driver {
        name: "patroni",
        port: postgres::PATRONI_PORT,
        op_sets: sql::OP_SETS,
        client: postgres::patroni,
    },
    Driver { name: "rabbitmq", port: amqp::PORT, op_sets: amqp::OP_SETS, client: amqp::client },
    Driver { name: "mongodb", port: mongodb::PORT, op_sets: mongodb::OP_SETS, client: mongodb::client },
    Driver { name: "mqtt", port: mqtt::PORT, op_sets: mqtt::OP_SETS, client: mqtt::client },
    Driver { name: "mysql", port: mysql::PORT, op_sets: sql::OP_SETS, client: mysql::client },
    Driver {
        name: "zookeeper",
        port: zookeeper::PORT,
        op_sets: zookeeper::OP_SETS,
        client: zookeeper::client,
    },
    Driver { name: "nats", port: nats::PORT, op_sets: nats::OP_SETS, client: nats::client },
    Driver {
        name: "memcached",
        port: memcached::PORT,
        op_sets: memcached::OP_SETS,
        client: memcached::client,
    },
];

/// The names of the maintenance operations that drivers implement. They also work with a user-supplied client.
pub(crate) fn builtin_operations() -> impl Iterator<Item = &'static str> + Clone {
    [etcd::COMPACT].into_iter().chain(nats::maintenance::OPERATIONS.iter().copied())
}

/// Runs one of the [`builtin_operations`] on a node.
pub(crate) async fn run_builtin(name: &str, purpose: Purpose, node: &Node) -> Result<()> {
    match name {
        etcd::COMPACT => etcd::compact(purpose, node).await,
        _ => nats::maintenance::run(name, purpose, node).await,
    }
}

/// The driver of that name.
pub(crate) fn find(name: &str) -> Result<&'static Driver, Unknown> {
    let found = ALL.iter().find(|driver| driver.name == name);
    found.ok_or_else(|| Unknown::new("driver", name, ALL.iter().map(|driver| driver.name)))
}
