//! MongoDB 4.4.2 and later: a replica set, or a single server.
//!
//! The collection `squall` has a document for each key, and for each element of a set. Nothing is retried.

mod bson;
mod wire;

use std::net::SocketAddr;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use async_trait::async_trait;
use serde_json::{Value, json};
use squall_history::CAS_MISMATCH;
use squall_workloads::{Client, Completion, Node, Op};

use self::wire::{Reply, Wire};
use super::Purpose;
use super::connecting::{Connecting, Protocol};
use crate::clients::attempts;
use crate::clients::login::Login;
use crate::clients::timeouts::Timeouts;

pub(super) const PORT: u16 = 27017;
pub(super) const OP_SETS: &[&str] = &["register", "set", "txn", "txn-register"];

/// The name of the collection, and the default name of the database.
const COLLECTION: &str = "squall";

const NO_PRIMARY: &str = "the node knows no primary";

/// Error codes from MongoDB's `error_codes.yml`.
const UNAUTHORIZED: i64 = 13;
const NAMESPACE_EXISTS: i64 = 48;
const WRITE_CONFLICT: i64 = 112;
const NOT_WRITABLE_PRIMARY: i64 = 10107;

pub(super) fn client(purpose: Purpose) -> Result<Box<dyn Client>> {
    ensure!(
        purpose.option("reads-from") != "any"
            || !["", "linearizable"].contains(&purpose.option("read-concern")),
        "only the primary serves linearizable reads: with reads-from=any, add -o read-concern=majority or local"
    );
    Ok(Box::new(Connecting::new(MongoDb(purpose))))
}

/// Sends a probe command from a target file. Returns whether it succeeded, and the reply in JSON or the error.
pub(crate) async fn probe(
    address: SocketAddr,
    host: &str,
    login: &Login,
    text: &str,
) -> Result<(bool, String)> {
    let command = serde_json::from_str(text).with_context(|| format!("{text} is not JSON"))?;
    // The first field names the command. Take it from the text, because parsing sorts the fields.
    let name = text.split('"').nth(1).unwrap_or_default();
    let mut wire = Wire::open(address, host, login).await?;
    let mut reply = wire.call(name, &command).await?;
    // Authenticate only if the server demands it, because this command may be the one that creates the user.
    if reply.code() == Some(UNAUTHORIZED) {
        wire.authenticate(login).await?;
        reply = wire.call(name, &command).await?;
    }
    Ok(reply.reason().map_or_else(|| (true, reply.0.to_string()), |reason| (false, reason)))
}

struct MongoDb(Purpose);

/// A client's connections to its own node and to the primary.
struct Connection {
    own: Wire,
    primary: Primary,
    /// The id of the session, and the number of its last transaction.
    session: Value,
    transactions: i64,
    /// Whether the primary must be looked up again.
    is_outdated: bool,
}

/// The primary that the client's node reported when the client connected.
enum Primary {
    Own,
    Other(Wire),
    Unknown,
}

/// Why an operation did not succeed.
enum Failure {
    /// The operation had no effect, and never will.
    Definite(String),
    Unknown(anyhow::Error),
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Failure {
        Failure::Unknown(error)
    }
}

impl Connection {
    fn primary(&mut self) -> Result<&mut Wire, Failure> {
        match &mut self.primary {
            Primary::Own => Ok(&mut self.own),
            Primary::Other(wire) => Ok(wire),
            Primary::Unknown => Err(Failure::Definite(NO_PRIMARY.to_owned())),
        }
    }
}

/// Classifies the reply to a single-document write. A server that is not the primary, or that denies access, refuses
/// before writing. After any other error, and always after a write concern error, the write may have happened.
fn written(reply: Reply) -> Result<Value, Failure> {
    let is_refused = matches!(reply.code(), Some(NOT_WRITABLE_PRIMARY | UNAUTHORIZED));
    classified(reply, is_refused)
}

/// Classifies the reply to a commit. MongoDB's driver specification allows retrying the whole transaction after the
/// label `TransientTransactionError`, so that label means that the transaction was aborted.
fn committed(reply: Reply) -> Result<Value, Failure> {
    let mut labels = reply.0["errorLabels"].as_array().into_iter().flatten();
    let is_aborted = labels.any(|label| label == "TransientTransactionError");
    classified(reply, is_aborted)
}

fn classified(reply: Reply, is_refused: bool) -> Result<Value, Failure> {
    match reply.reason() {
        None => Ok(reply.0),
        Some(reason) if is_refused && reply.0.get("writeConcernError").is_none() => {
            Err(Failure::Definite(reason))
        }
        Some(reason) => Err(Failure::Unknown(anyhow!(reason))),
    }
}

/// A filter for the keys with a prefix that ends in `/`. The upper bound uses `0`, the character after `/`.
fn below(prefix: &str) -> Value {
    json!({ "_id": { "$gte": prefix, "$lt": format!("{}0", prefix.trim_end_matches('/')) } })
}

impl MongoDb {
    /// A command on the collection, with these other fields.
    fn command(&self, name: &str, mut fields: Value) -> Value {
        fields[name] = COLLECTION.into();
        fields["$db"] = self.0.login.database.as_deref().unwrap_or(COLLECTION).into();
        fields
    }

    /// The server-side timeout. It is slightly below the client's, so that the history records the server's error. The
    /// server takes 32 bits, also for the set-up's multiple.
    fn wait_ms(&self) -> u64 {
        (self.0.timeouts.answer.as_millis() as u64).saturating_sub(500).min(i32::MAX as u64 / 5)
    }

    fn write_concern(&self) -> Value {
        let acknowledgers = if self.0.option("write-concern") == "1" { json!(1) } else { json!("majority") };
        json!({ "w": acknowledgers, "wtimeout": self.wait_ms() })
    }

    fn read_concern(&self) -> &str {
        Some(self.0.option("read-concern")).filter(|level| !level.is_empty()).unwrap_or("linearizable")
    }

    /// The values of the documents that match.
    async fn read(&self, connection: &mut Connection, filter: Value) -> Result<Vec<Value>, Failure> {
        let is_local = self.0.option("reads-from") == "any";
        let wire = if is_local { &mut connection.own } else { connection.primary()? };
        let find = json!({
            "filter": filter,
            "projection": { "_id": 0, "value": 1 },
            "batchSize": 10_000,
            "readConcern": { "level": self.read_concern() },
            "$readPreference": { "mode": if is_local { "nearest" } else { "primary" } },
            "maxTimeMS": self.wait_ms(),
        });
        let (mut name, mut command, mut values) = ("find", self.command("find", find), Vec::new());
        loop {
            let reply = wire.call(name, &command).await?.success();
            let reply = reply.map_err(|error| Failure::Definite(error.to_string()))?;
            let cursor = &reply["cursor"];
            let batch = cursor["firstBatch"].as_array().or(cursor["nextBatch"].as_array());
            values
                .extend(batch.context("the reply has no cursor")?.iter().map(|found| found["value"].clone()));
            if cursor["id"] == 0 {
                return Ok(values);
            }
            name = "getMore";
            command = json!({ name: cursor["id"], "collection": COLLECTION, "$db": command["$db"] });
        }
    }

    /// Sets a key to the result of an aggregation expression, and returns its previous value.
    ///
    /// Each call also increments a counter field. Otherwise the server would skip an update that changes nothing, and a
    /// deposed primary could acknowledge it even with the write concern `majority`.
    async fn write(&self, connection: &mut Connection, key: &str, value: Value) -> Result<Value, Failure> {
        let update = json!({
            "query": { "_id": key },
            "update": [{ "$set": { "value": value, "writes": { "$add": [{ "$ifNull": ["$writes", 0] }, 1] } } }],
            "upsert": true,
            "writeConcern": self.write_concern(),
        });
        let reply =
            connection.primary()?.call("findAndModify", &self.command("findAndModify", update)).await?;
        Ok(written(reply)?["value"]["value"].clone())
    }

    async fn transaction(&self, connection: &mut Connection, steps: &[Value]) -> Result<Completion, Failure> {
        connection.transactions += 1;
        let (session, number) = (connection.session.clone(), connection.transactions);
        let inside = |mut command: Value| {
            command["lsid"] = json!({ "id": session });
            command["txnNumber"] = number.into();
            command["autocommit"] = false.into();
            command
        };
        let (wire, mut done) = (connection.primary()?, Vec::new());
        for step in steps {
            let (name, fields) = self.statement(step);
            let mut command = inside(self.command(name, fields));
            if done.is_empty() {
                // A transaction cannot have the level `linearizable`; `snapshot` is its strongest.
                command["readConcern"] =
                    json!({ "level": self.read_concern().replace("linearizable", "snapshot") });
                command["startTransaction"] = true.into();
            }
            // Without a commit the transaction has no effect: the server aborts it at an error, or when it expires.
            let reply = match wire.call(name, &command).await {
                // A conflict is routine, and no reason to reconnect.
                Ok(reply) if reply.code() == Some(WRITE_CONFLICT) => {
                    return Ok(Completion::fail("write conflict"));
                }
                reply => {
                    reply.and_then(Reply::success).map_err(|error| Failure::Definite(format!("{error:#}")))?
                }
            };
            done.push(match &reply["cursor"]["firstBatch"][0]["value"] {
                _ if name != "find" => step.clone(),
                Value::Null if self.0.op_set == "txn" => json!(["r", step[1], []]),
                value => json!(["r", step[1], value]),
            });
        }
        let commit = inside(json!({ "commitTransaction": 1, "writeConcern": self.write_concern() }));
        committed(wire.call("commitTransaction", &commit).await?)?;
        Ok(Completion::value(done))
    }

    /// The name and the fields of the command for a step of a transaction.
    fn statement(&self, step: &Value) -> (&'static str, Value) {
        let filter = json!({ "_id": self.0.key_of(&step[1]) });
        let operator = match step[0].as_str() {
            Some("r") => return ("find", json!({ "filter": filter, "singleBatch": true })),
            Some("append") => "$push",
            _ => "$set",
        };
        (
            "update",
            json!({ "updates": [{ "q": filter, "u": { operator: { "value": step[2] } }, "upsert": true }] }),
        )
    }

    async fn operation(&self, connection: &mut Connection, op: &Op) -> Result<Completion, Failure> {
        let literal = |value: &Value| json!({ "$literal": value });
        let (key, argument) = (self.0.key_of(&op.value[0]), &op.value[1]);
        Ok(match (&*op.f, &op.value) {
            ("txn", Value::Array(steps)) => self.transaction(connection, steps).await?,
            ("read", Value::Null) => {
                Completion::value(self.read(connection, below(&self.0.key("set/"))).await?)
            }
            ("add", element) => {
                self.write(connection, &self.0.key(format!("set/{element}")), literal(element)).await?;
                Completion::ok()
            }
            ("read", _) => {
                let value = self.read(connection, json!({ "_id": key })).await?.pop();
                Completion::value(json!([op.value[0], value]))
            }
            ("write", _) => {
                self.write(connection, &key, literal(argument)).await?;
                Completion::ok()
            }
            ("cas", _) => {
                let matches = json!({ "$eq": [{ "$ifNull": ["$value", null] }, literal(&argument[0])] });
                let value = json!({ "$cond": [matches, literal(&argument[1]), "$value"] });
                let previous = self.write(connection, &key, value).await?;
                if previous == argument[0] { Completion::ok() } else { Completion::fail(CAS_MISMATCH) }
            }
            _ => return Err(anyhow!("the MongoDB client does not support {op}").into()),
        })
    }

    /// Runs a command of the set-up or the clean-up on the primary.
    async fn administer(&self, connection: &mut Connection, name: &str, mut fields: Value) -> Result<Reply> {
        let Ok(wire) = connection.primary() else { bail!(NO_PRIMARY) };
        fields["writeConcern"] = json!({ "w": "majority", "wtimeout": 5 * self.wait_ms() });
        wire.call(name, &self.command(name, fields)).await
    }

    /// Asks a node for the primary, and connects to the primary.
    async fn find_primary(&self, own: &mut Wire) -> Result<Primary> {
        let hello = own.call("hello", &json!({ "hello": 1 })).await?.success()?;
        if hello["isWritablePrimary"] == true {
            return Ok(Primary::Own);
        }
        let Some(address) = hello["primary"].as_str() else { return Ok(Primary::Unknown) };
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        let mut wire =
            Wire::open(address, host, &self.0.login).await.with_context(|| format!("primary {address}"))?;
        wire.authenticate(&self.0.login).await?;
        Ok(Primary::Other(wire))
    }
}

#[async_trait]
impl Protocol for MongoDb {
    type Connection = Connection;

    fn timeouts(&self) -> Timeouts {
        self.0.timeouts
    }

    async fn connect(&self, node: &Node) -> Result<Connection> {
        let mut own =
            Wire::open(self.0.address(node, PORT), &self.0.endpoints.host(node), &self.0.login).await?;
        own.authenticate(&self.0.login).await?;
        let primary = self.find_primary(&mut own).await?;
        let is_outdated = matches!(primary, Primary::Unknown);
        // Fail if no primary is known and the client needs one. The error makes the client move to another node.
        ensure!(!is_outdated || self.0.option("reads-from") == "any", NO_PRIMARY);
        let random = ring::rand::generate::<[u8; 16]>(&ring::rand::SystemRandom::new());
        let session =
            bson::binary(4, &random.ok().context("cannot get random bytes from the kernel")?.expose());
        Ok(Connection { own, primary, session, transactions: 0, is_outdated })
    }

    /// Creates the collection. A new primary refuses writes for a moment after its election.
    async fn set_up(&self, connection: &mut Connection) -> Result<(), attempts::Failure> {
        let reply = self.administer(connection, "create", json!({})).await?;
        match reply.code() {
            Some(NAMESPACE_EXISTS) => Ok(()),
            Some(NOT_WRITABLE_PRIMARY) => reply.success().map(drop).map_err(attempts::not_yet),
            _ => Ok(reply.success().map(drop)?),
        }
    }

    async fn clean_up(&self, connection: &mut Connection) -> Result<bool> {
        let delete = json!({ "deletes": [{ "q": below(&self.0.prefix()), "limit": 0 }] });
        Ok(self.administer(connection, "delete", delete).await?.error().is_none())
    }

    async fn perform(&self, connection: &mut Connection, op: &Op) -> Result<Completion> {
        match self.operation(connection, op).await {
            Ok(completion) => Ok(completion),
            Err(Failure::Unknown(error)) => Err(error),
            Err(Failure::Definite(reason)) => {
                connection.is_outdated = true;
                Ok(Completion::fail(reason))
            }
        }
    }

    fn is_usable(&self, connection: &Connection) -> bool {
        !connection.is_outdated
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refusal_or_an_abort_is_a_definite_failure() {
        let outcome = |result: Result<Value, Failure>| match result {
            Ok(_) => "ok",
            Err(Failure::Definite(_)) => "fail",
            Err(Failure::Unknown(_)) => "info",
        };
        let (labels, concern) = (["TransientTransactionError"], json!({ "code": NOT_WRITABLE_PRIMARY }));
        for (reply, of_write, of_commit) in [
            (json!({ "ok": 1.0 }), "ok", "ok"),
            (json!({ "ok": 0.0, "code": NOT_WRITABLE_PRIMARY }), "fail", "info"),
            (json!({ "ok": 0.0, "code": 11602 }), "info", "info"),
            (json!({ "ok": 1.0, "writeConcernError": concern }), "info", "info"),
            (json!({ "ok": 0.0, "code": 251, "errorLabels": labels }), "info", "fail"),
            (
                json!({ "ok": 0.0, "code": 251, "errorLabels": labels, "writeConcernError": concern }),
                "info",
                "info",
            ),
            (json!({}), "info", "info"),
        ] {
            let outcomes = [written, committed].map(|classify| outcome(classify(Reply(reply.clone()))));
            assert_eq!(outcomes, [of_write, of_commit], "{reply}");
        }
    }
}
