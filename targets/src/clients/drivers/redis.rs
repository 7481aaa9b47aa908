//! The Redis and Valkey client, for a single server, a primary found through Sentinel, or a cluster.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail, ensure};
use async_trait::async_trait;
use serde_json::{Value, json};
use squall_history::CAS_MISMATCH;
use squall_workloads::{Client, Completion, Node, Op};

use super::Purpose;
use super::connecting::{Connecting, Protocol};
use super::resp::{Reply, Server, host_of, words};
use super::sentinel::Sentinel;
use crate::clients::login::Login;
use crate::clients::timeouts::Timeouts;

pub(super) const PORT: u16 = 6379;
pub(super) const CLUSTER_PORT: u16 = 7001;
/// The maximum number of attempts when a command is redirected with `MOVED`.
const MOVES_MAX: usize = 5;

pub(super) const OP_SETS: &[&str] = &[
    "register",
    "register-delete",
    "set",
    "set-remove",
    "txn",
    "txn-register",
    "counter",
    "counter-negative",
    "queue-fifo",
    "unique-ids",
    "monotonic",
];

/// The error codes with which Redis rejects a command before it runs (the Redis Cluster specification, and the manual's
/// pages on replication, ACLs and transactions). Any other error, `ERR` too, may come from a proxy that gave up on the
/// server.
const DEFINITE: &str = "MOVED ASK TRYAGAIN CLUSTERDOWN CROSSSLOT READONLY MASTERDOWN NOREPLICAS LOADING BUSY OOM \
                        MISCONF NOAUTH NOPERM WRONGTYPE EXECABORT";

fn is_definite(error: &str) -> bool {
    DEFINITE.split(' ').any(|code| error.split(' ').next() == Some(code))
}

/// A Lua script that sets a key if it has the old value. A missing key counts as null.
const CAS: &str = "if (redis.call('GET', KEYS[1]) or 'null') == ARGV[1] then \
                   redis.call('SET', KEYS[1], ARGV[2]) return 1 end return 0";

/// A client that connects to the server on its own node.
pub(super) fn client(purpose: Purpose) -> Result<Box<dyn Client>> {
    Ok(Box::new(Connecting::new(Redis { purpose, finds: Finds::OwnNode })))
}

/// A client that connects to the primary that its node's Sentinel reports.
pub(super) fn sentinel(purpose: Purpose) -> Result<Box<dyn Client>> {
    Ok(Box::new(Connecting::new(Redis { purpose, finds: Finds::Primary })))
}

/// A Redis Cluster client, which follows redirects.
pub(super) fn cluster(purpose: Purpose) -> Result<Box<dyn Client>> {
    Ok(Box::new(Connecting::new(Redis { purpose, finds: Finds::Slots })))
}

/// A command that the server rejects had no effect. After a broken connection or a timeout, a write is indeterminate.
struct Redis {
    purpose: Purpose,
    finds: Finds,
}

/// Which server a client talks to.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Finds {
    OwnNode,
    Primary,
    Slots,
}

/// A client's open connections, by server address.
struct Servers {
    open: BTreeMap<String, Server>,
    /// The server that is asked first.
    first: String,
    login: Login,
    /// The address to which each redirected key has moved.
    moved: BTreeMap<String, String>,
    /// Whether the server turned out to be a replica.
    is_replica: bool,
}

impl Servers {
    fn new(first: String, server: Server, login: Login) -> Servers {
        let open = [(first.clone(), server)].into();
        Servers { open, first, login, moved: BTreeMap::new(), is_replica: false }
    }

    async fn ask(&mut self, key: &str, commands: &[Vec<String>]) -> Result<Reply> {
        for _ in 0..MOVES_MAX {
            let address = self.moved.get(key).unwrap_or(&self.first).clone();
            let reply = self.ask_at(&address, commands).await?;
            match moved_to(&reply) {
                Some(place) => drop(self.moved.insert(key.to_owned(), place.to_owned())),
                None => return Ok(reply),
            }
        }
        Ok(Reply::Error("too many MOVED redirects".to_owned()))
    }

    async fn ask_at(&mut self, address: &str, commands: &[Vec<String>]) -> Result<Reply> {
        if !self.open.contains_key(address) {
            let server = Server::connect(address, host_of(address), &self.login).await?;
            self.open.insert(address.to_owned(), server);
        }
        self.open.get_mut(address).expect("it is open").ask(commands).await
    }

    /// The addresses of the primaries of a cluster.
    async fn primaries(&mut self) -> Result<Vec<String>> {
        let first = self.first.clone();
        let Reply::List(ranges) = self.ask_at(&first, &[words(&["CLUSTER", "SLOTS"])]).await? else {
            bail!("unexpected reply to CLUSTER SLOTS")
        };
        let mut found = BTreeSet::new();
        for range in &ranges {
            // A range is: first slot, last slot, primary, replicas. A server is: address, port, further fields.
            let Reply::List(parts) = range else { bail!("CLUSTER SLOTS names no primary: {range:?}") };
            found.insert(match parts.get(2) {
                Some(Reply::List(server)) => match server.as_slice() {
                    [Reply::Text(ip), Reply::Number(port), ..] if !ip.is_empty() => format!("{ip}:{port}"),
                    // An empty address means the host that received the command.
                    [_, Reply::Number(port), ..] => {
                        format!("{}:{port}", first.rsplit_once(':').map_or("", |(host, _)| host))
                    }
                    other => bail!("CLUSTER SLOTS names no primary: {other:?}"),
                },
                other => bail!("CLUSTER SLOTS names no primary: {other:?}"),
            });
        }
        Ok(found.into_iter().collect())
    }
}

/// The address in a redirect such as `MOVED 3999 10.0.0.2:7002`. A redirected command had no effect.
fn moved_to(reply: &Reply) -> Option<&str> {
    let Reply::Error(error) = reply else { return None };
    error.strip_prefix("MOVED ")?.split(' ').nth(1)
}

impl Redis {
    /// The routing key and the commands of an operation.
    fn commands(&self, op: &Op) -> Result<(String, Vec<Vec<String>>)> {
        let one = |key: &str, command: &[&str]| Ok((key.to_owned(), vec![words(command)]));
        let (f, value) = (&*op.f, LazyCell::new(|| op.value.to_string()));
        let own = LazyCell::new(|| self.purpose.key(&self.purpose.op_set));
        let is_set = self.purpose.op_set.starts_with("set");
        match (f, &op.value) {
            ("txn", Value::Array(mops)) => {
                // In a cluster, the keys of a transaction must be in one slot. The shared hash tag ensures that.
                let key = |name: &Value| self.purpose.key(format_args!("{{txn}}{name}"));
                let mut commands = vec![words(&["MULTI"])];
                for mop in mops {
                    let lists = self.purpose.op_set == "txn";
                    commands.push(match mop.as_array().map(Vec::as_slice) {
                        Some([Value::String(f), name, value]) if f == "append" => {
                            words(&["RPUSH", &key(name), &value.to_string()])
                        }
                        Some([Value::String(f), name, value]) if f == "w" => {
                            words(&["SET", &key(name), &value.to_string()])
                        }
                        Some([_, name, _]) if lists => words(&["LRANGE", &key(name), "0", "-1"]),
                        Some([_, name, _]) => words(&["GET", &key(name)]),
                        _ => bail!("a micro-operation is [f, key, value], not {mop}"),
                    });
                }
                commands.push(words(&["EXEC"]));
                Ok((key(&mops.first().map_or(Value::Null, |mop| mop[1].clone())), commands))
            }
            ("read", Value::Null) if is_set => one(&own, &["SMEMBERS", &own]),
            ("read", Value::Null) => one(&own, &["GET", &own]),
            ("add", _) if is_set => one(&own, &["SADD", &own, &value]),
            ("remove", _) => one(&own, &["SREM", &own, &value]),
            ("add", _) => one(&own, &["INCRBY", &own, &value]),
            ("inc" | "generate", _) => one(&own, &["INCR", &own]),
            ("enqueue", _) => one(&own, &["RPUSH", &own, &value]),
            ("dequeue", _) => one(&own, &["LPOP", &own]),
            (f, Value::Array(pair)) if pair.len() == 2 => {
                let key = self.purpose.key_of(&pair[0]);
                match (f, &pair[1]) {
                    ("read", _) => one(&key, &["GET", &key]),
                    ("write", value) => one(&key, &["SET", &key, &value.to_string()]),
                    ("delete", _) => one(&key, &["DEL", &key]),
                    ("cas", Value::Array(values)) if values.len() == 2 => {
                        let [old, new] = [&values[0], &values[1]].map(Value::to_string);
                        one(&key, &["EVAL", CAS, "1", &key, &old, &new])
                    }
                    _ => bail!("redis' client does not support {op}"),
                }
            }
            _ => bail!("redis' client does not support {op}"),
        }
    }

    /// Converts the last reply into the operation's completion.
    fn completion(&self, op: &Op, reply: &Reply) -> Result<Completion> {
        Ok(match (&*op.f, &op.value, reply) {
            (f, _, Reply::Error(error)) if f != "read" && !is_definite(error) => {
                Completion::info(error.as_str())
            }
            (_, _, Reply::Error(error)) => Completion::fail(error.as_str()),
            ("read", Value::Null, Reply::Nothing) => Completion::value(0),
            ("read", Value::Null, reply) => Completion::value(reply.value()?),
            ("read", pair, value) => Completion::value(json!([pair[0], value.value()?])),
            ("cas", _, Reply::Number(0)) => Completion::fail(CAS_MISMATCH),
            ("inc" | "generate" | "dequeue", _, reply) => Completion::value(reply.value()?),
            ("txn", Value::Array(mops), Reply::List(done)) => {
                ensure!(
                    done.len() == mops.len(),
                    "{} replies to {} micro-operations",
                    done.len(),
                    mops.len()
                );
                // The outcome is `info`: when one command of a transaction fails, Redis still executes the others.
                if let Some(Reply::Error(error)) = done.iter().find(|reply| matches!(reply, Reply::Error(_)))
                {
                    return Ok(Completion::info(error.as_str()));
                }
                let filled = mops.iter().zip(done).map(|(mop, reply)| match mop[0] == "r" {
                    true => Ok(json!([mop[0], mop[1], reply.value()?])),
                    false => Ok(mop.clone()),
                });
                Completion::value(filled.collect::<Result<Value>>()?)
            }
            _ => Completion::ok(),
        })
    }
}

impl Redis {
    /// Removes the run's keys from one server. Returns `false` on a replica, whose primary must remove them.
    async fn clean_up_at(&self, servers: &mut Servers, place: &str) -> Result<bool> {
        let (mut cursor, own) = ("0".to_owned(), self.purpose.prefix());
        loop {
            let scan = words(&["SCAN", &cursor, "MATCH", &format!("{own}*"), "COUNT", "1000"]);
            let Reply::List(answer) = servers.ask_at(place, &[scan]).await? else {
                bail!("unexpected reply to SCAN")
            };
            let [Reply::Text(next), Reply::List(keys)] = answer.as_slice() else {
                bail!("unexpected reply to SCAN")
            };
            for key in keys {
                let Reply::Text(key) = key else { bail!("SCAN returned an invalid key: {key:?}") };
                // Delete one key at a time: in a cluster, all keys of a command must be in the same slot.
                if let Reply::Error(error) = servers.ask_at(place, &[words(&["DEL", key])]).await? {
                    ensure!(error.starts_with("READONLY"), "{error}");
                    return Ok(false);
                }
            }
            if next == "0" {
                return Ok(true);
            }
            cursor.clone_from(next);
        }
    }
}

#[async_trait]
impl Protocol for Redis {
    type Connection = Servers;

    fn timeouts(&self) -> Timeouts {
        self.purpose.timeouts
    }

    async fn connect(&self, node: &Node) -> Result<Servers> {
        let at = |port: u16| self.purpose.address(node, port).to_string();
        let (login, own) = (&self.purpose.login, self.purpose.endpoints.host(node));
        let address = match self.finds {
            Finds::OwnNode => at(PORT),
            Finds::Slots => at(CLUSTER_PORT),
            Finds::Primary => Sentinel::of(&self.purpose, node).await?.primary,
        };
        let host = if self.finds == Finds::Primary { host_of(&address).to_owned() } else { own };
        let server = Server::connect(&address, &host, login).await?;
        Ok(Servers::new(address, server, login.clone()))
    }

    async fn perform(&self, servers: &mut Servers, op: &Op) -> Result<Completion> {
        let (key, commands) = self.commands(op)?;
        let reply = servers.ask(&key, &commands).await?;
        servers.is_replica |= matches!(&reply, Reply::Error(error) if error.starts_with("READONLY"));
        self.completion(op, &reply)
    }

    async fn clean_up(&self, servers: &mut Servers) -> Result<bool> {
        let places = match self.finds {
            Finds::Slots => servers.primaries().await?,
            Finds::OwnNode | Finds::Primary => vec![servers.first.clone()],
        };
        let mut is_clean = true;
        for place in places {
            is_clean &= self.clean_up_at(servers, &place).await?;
        }
        Ok(is_clean)
    }

    /// A Sentinel client asks Sentinel again after its primary is demoted.
    fn is_usable(&self, servers: &Servers) -> bool {
        self.finds != Finds::Primary || !servers.is_replica
    }
}

#[cfg(test)]
mod tests {
    use squall_workloads::Type;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    fn redis(op_set: &str, run: &str) -> Redis {
        let purpose = Purpose { op_set: op_set.to_owned(), run: run.to_owned(), ..Purpose::default() };
        Redis { purpose, finds: Finds::OwnNode }
    }

    /// The completion of an operation for this reply, and the request that the client sent.
    async fn exchange(redis: Redis, op: &Op, answer: &str) -> (Completion, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        server.write_all(answer.as_bytes()).await.unwrap();
        let servers = Servers::new("here".to_owned(), Server::over(stream), Login::default());
        let mut client = Connecting::over(redis, servers);
        let completion = client.invoke(op).await.unwrap();
        drop(client);
        let mut asked = String::new();
        server.read_to_string(&mut asked).await.unwrap();
        (completion, asked)
    }

    async fn answered(op_set: &str, op: &Op, answer: &str) -> Completion {
        exchange(redis(op_set, ""), op, answer).await.0
    }

    #[tokio::test]
    async fn answers_become_completions() {
        let read = Op::new("read").value(json!([1, null]));
        assert_eq!(answered("register", &read, "$1\r\n7\r\n").await, Completion::value(json!([1, 7])));
        assert_eq!(answered("register", &read, "$-1\r\n").await, Completion::value(json!([1, null])));
        let members = answered("set", &Op::new("read"), "*2\r\n$1\r\n4\r\n$1\r\n5\r\n").await;
        assert_eq!(members, Completion::value(json!([4, 5])));
        assert_eq!(answered("counter", &Op::new("read"), "$-1\r\n").await, Completion::value(0));
        assert_eq!(
            answered("queue-fifo", &Op::new("dequeue"), "$-1\r\n").await,
            Completion::value(Value::Null)
        );
        let cas = Op::new("cas").value(json!([1, [2, 3]]));
        assert_eq!(answered("register", &cas, ":0\r\n").await, Completion::fail(CAS_MISMATCH));
        assert_eq!(answered("register", &cas, ":1\r\n").await, Completion::ok());
        let write = Op::new("write").value(json!([1, 2]));
        let refused =
            answered("register", &write, "-READONLY You can't write against a read only replica.\r\n");
        assert_eq!(refused.await.kind, Type::Fail);
        for error in ["-ERR upstream timed out\r\n", "-upstream failure\r\n"] {
            assert_eq!(answered("register", &write, error).await.kind, Type::Info);
        }
    }

    /// An append that Redis rejects inside a transaction must not be recorded as `ok`, or it would
    /// look like a lost write.
    #[tokio::test]
    async fn a_refusal_within_a_transaction_is_no_success() {
        let txn = Op::new("txn").value(json!([["append", 1, 5], ["r", 1, null]]));
        let queued = "+OK\r\n+QUEUED\r\n+QUEUED\r\n";
        let done = answered("txn", &txn, &format!("{queued}*2\r\n:1\r\n*1\r\n$1\r\n5\r\n")).await;
        assert_eq!(done, Completion::value(json!([["append", 1, 5], ["r", 1, [5]]])));
        let refused = answered("txn", &txn, &format!("{queued}*2\r\n-NOPERM no\r\n*0\r\n")).await;
        assert_eq!(refused.kind, Type::Info);
        let one_by_one = answered("txn", &txn, "-NOPERM multi\r\n:1\r\n*0\r\n-NOPERM exec\r\n").await;
        assert_eq!(one_by_one.kind, Type::Info);
    }

    /// On a cluster that outlives runs, a later run must not read the keys of an earlier run.
    #[tokio::test]
    async fn each_run_has_keys_of_its_own() {
        let write = Op::new("write").value(json!([1, 2]));
        let (_, one) = exchange(redis("register", "run-a"), &write, "+OK\r\n").await;
        let (_, other) = exchange(redis("register", "run-b"), &write, "+OK\r\n").await;
        assert!(one.contains("squall/run-a/1\r\n") && other.contains("squall/run-b/1\r\n"), "{one}{other}");
    }
}
