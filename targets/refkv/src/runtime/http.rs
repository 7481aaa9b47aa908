//! The HTTP API for clients: the same routes for every design. A design that does not serve an operation answers it
//! with the definite error `not-served`.
//!
//! | route | what it does |
//! |---|---|
//! | `GET`, `PUT`, `DELETE /v1/kv/{key}` | reads, writes `{"value": …}`, deletes |
//! | `POST /v1/kv/{key}/cas` | `{"old": …, "new": …}` |
//! | `POST /v1/kv/{key}/append` | `{"value": …}` to a list |
//! | `GET /v1/keys/{prefix}` | lists the keys with this prefix, in designs with one log |
//! | `POST /v1/txn` | `{"ops": [["append", key, value], ["r", key, null], ["w", key, value]]}`, all or none |
//! | `POST /v1/op` | an operation in the form that it has in a history |
//! | `GET`, `POST /v1/members`, `GET /v1/members/local` | the members, and changes of them |
//! | `GET /health`, `GET`, `POST /leader`, `GET /metrics` | the state of the node; hands leadership over |
//! | `GET /health/live`, `GET /health/ready` | whether the process answers; whether the node can serve |
//!
//! `POST /v1/op` takes `{"op_set": "queue", "f": "enqueue", "value": 5}` and answers `{"value": …}`, the value of the
//! completion. Names and arguments are those of [`crate::state::objects::OP_SETS`]; `op_set` may be omitted if `f`
//! alone identifies it.
//!
//! Designs with a causal token return it as `seen` next to the value. A client that sends the token as `Causal-Token:
//! …` to any other node sees at least everything that it has seen before.
//!
//! A request may carry its deadline as `Timeout-Ms: 200`. It is answered by then, and dropped if it is still in the
//! node's queue. A write that times out is logged with its idempotency key.
//!
//! A write may carry `Idempotency-Key: <client>:<number>`; retries with the same key take effect only once. Every error
//! is `{"error": …, "definite": …, "message": …}` (see [`crate::error`]). If `definite` is true, the operation
//! definitely had no effect.

use crate::error::{self, ApiError};
use crate::protocol::{Answer, Change, Op, Request, Status};
use crate::runtime::args::with_port;
use crate::runtime::event::Event;
use crate::runtime::metrics::View;
use crate::runtime::since_1970;
use crate::state::objects::Call;
use crate::state::store::{Command, Query, Reply, TxnFn, TxnOp};
use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer};
use serde_json::{Value, json};
use std::io::Write as _;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};

pub(crate) const BODY_BYTES_MAX: usize = 16 << 20;

/// The state that the handlers share.
#[derive(Debug, Clone)]
pub struct Api {
    /// The inbox of the node's task.
    pub events: mpsc::Sender<Event>,
    /// The node's status and counters, as of its last step.
    pub view: watch::Receiver<View>,
    /// The port for a new member whose address has none.
    pub peer_port: u16,
    /// The causal token of the request that is served.
    pub after: Option<Value>,
}

type Body = Result<Bytes, BytesRejection>;
type Outcome = Result<Json<Value>, ApiError>;

/// The routes. One handler serves them all, because each additional handler would add a second of build time.
pub fn router(api: Api) -> Router {
    Router::new().fallback(serve).layer(DefaultBodyLimit::max(BODY_BYTES_MAX)).with_state(api)
}

pub(crate) async fn serve(
    State(mut api): State<Api>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Response {
    let Some(path) = uri.path().split('/').skip(1).map(decode).collect::<Option<Vec<String>>>() else {
        return ApiError::new(error::BAD_REQUEST, "the path is not UTF-8").into_response();
    };
    let path: Vec<&str> = path.iter().map(String::as_str).collect();
    api.after = match headers.get("causal-token").map(|token| serde_json::from_slice(token.as_bytes())) {
        Some(Err(_)) => return ApiError::new(error::BAD_REQUEST, "Causal-Token is not JSON").into_response(),
        token => token.and_then(Result::ok),
    };
    // Treat HEAD as GET; the HTTP server omits the response body.
    let method = if method == Method::HEAD { "GET" } else { method.as_str() };
    match (path.as_slice(), method) {
        (["health"] | ["health", "ready"], "GET") => api.health(),
        (["health", "live"], "GET") => Json(json!({"live": true})).into_response(),
        (["metrics"], "GET") => api.view.borrow().prometheus().into_response(),
        (path, method) => {
            let response = in_time(&headers, api.route(path, method, &headers, body)).await.into_response();
            if let (StatusCode::GATEWAY_TIMEOUT, Some(id)) =
                (response.status(), headers.get("idempotency-key"))
            {
                // A log that cannot be written must not stop the node.
                let _ = writeln!(
                    std::io::stderr(),
                    "refkv {}: request {id:?} timed out",
                    api.view.borrow().status.id
                );
            }
            response
        }
    }
}

/// Awaits `outcome`, but fails with a timeout if the deadline in the request's `Timeout-Ms` header passes first.
async fn in_time(headers: &HeaderMap, outcome: impl Future<Output = Outcome>) -> Outcome {
    let Some(header) = headers.get("timeout-ms") else { return outcome.await };
    let ms = header.to_str().ok().and_then(|text| text.parse().ok());
    let ms = ms.ok_or_else(|| ApiError::new(error::BAD_REQUEST, "Timeout-Ms is not a number"))?;
    tokio::time::timeout(Duration::from_millis(ms), outcome).await.map_err(|_| error::TIMEOUT)?
}

/// Undoes percent-encoding.
fn decode(part: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(part.len());
    let mut rest = part.as_bytes();
    while let [first, after @ ..] = rest {
        let code = after.get(..2).and_then(|hex| u8::from_str_radix(std::str::from_utf8(hex).ok()?, 16).ok());
        match code.filter(|_| *first == b'%') {
            Some(byte) => {
                bytes.push(byte);
                rest = &after[2..];
            }
            None => {
                bytes.push(*first);
                rest = after;
            }
        }
    }
    String::from_utf8(bytes).ok()
}

impl Api {
    async fn route(&self, path: &[&str], method: &str, headers: &HeaderMap, body: Body) -> Outcome {
        match path {
            ["v1", "kv", key] if !key.is_empty() => {
                let key = (*key).to_owned();
                match method {
                    "GET" => self.get(key).await,
                    "PUT" => {
                        let ValueBody { value } = parse(body)?;
                        self.write(headers, Command::Put { key, value }).await
                    }
                    "DELETE" => self.write(headers, Command::Delete { key }).await,
                    _ => Err(error::METHOD_NOT_ALLOWED.into()),
                }
            }
            ["v1", "kv", key, f @ ("cas" | "append")] if !key.is_empty() => {
                only("POST", method)?;
                let key = (*key).to_owned();
                let command = if *f == "cas" {
                    let CasBody { old, new } = parse(body)?;
                    Command::Cas { key, old, new }
                } else {
                    let ValueBody { value } = parse(body)?;
                    Command::Append { key, value }
                };
                self.write(headers, command).await
            }
            ["v1", "keys", prefix] => {
                only("GET", method)?;
                let prefix = (*prefix).to_owned();
                reply(self.ask(None, Op::Read(Query::Keys { prefix })).await?)
            }
            ["v1", "txn"] => {
                only("POST", method)?;
                let TxnBody { ops } = parse(body)?;
                if ops.iter().all(|op| op.0 == TxnFn::Read) {
                    return reply(self.ask(None, Op::Read(Query::Txn { ops })).await?);
                }
                self.write(headers, Command::Txn { ops }).await
            }
            ["v1", "op"] => {
                only("POST", method)?;
                self.call(headers, parse(body)?).await
            }
            ["v1", "members"] if method == "GET" => {
                let mut body = reply(self.ask(None, Op::Members).await?)?;
                body["committed"] = true.into();
                Ok(body)
            }
            ["v1", "members"] => {
                only("POST", method)?;
                let change = self.change(parse(body)?)?;
                reply(self.ask(idempotency_key(headers)?, Op::Change(change)).await?)
            }
            ["v1", "members", "local"] => {
                only("GET", method)?;
                Ok(self.local_members())
            }
            ["leader"] if method == "GET" => self.leader(),
            ["leader"] => {
                only("POST", method)?;
                let TransferBody { to } = parse(body)?;
                reply(self.ask(None, Op::Transfer(to)).await?)
            }
            ["health" | "metrics"] => Err(error::METHOD_NOT_ALLOWED.into()),
            _ => Err(error::NO_SUCH_ROUTE.into()),
        }
    }

    async fn get(&self, key: String) -> Outcome {
        match self.ask(None, Op::Read(Query::Get { key })).await? {
            Answer::Reply(Reply::Value(None)) => Err(error::NOT_FOUND.into()),
            Answer::Seen(Reply::Value(None), token) => {
                Err(ApiError::from(error::NOT_FOUND).with("seen", token))
            }
            other => reply(other),
        }
    }

    async fn call(&self, headers: &HeaderMap, OpBody { op_set, f, value }: OpBody) -> Outcome {
        let Some(op_set) = op_set.or_else(|| Call::op_set_of(&f).map(str::to_owned)) else {
            return Err(ApiError::new(error::BAD_REQUEST, format!("no op set has the operation {f:?}")));
        };
        let key = idempotency_key(headers)?;
        let session = key.as_ref().map(|(session, _)| session.clone()).unwrap_or_default();
        let call = Call { op_set, f, value, session, at_ms: since_1970().as_millis() as u64 };
        if call.is_read() {
            return reply(self.ask(None, Op::Read(Query::Call(call))).await?);
        }
        self.write(headers, Command::Call(call)).await
    }

    fn change(&self, body: ChangeBody) -> Result<Change, ApiError> {
        Ok(match body {
            ChangeBody::Remove(id) => Change::Remove(id),
            ChangeBody::Add { id, addr } => {
                let addr = with_port(&addr, self.peer_port)
                    .map_err(|error| ApiError::new(error::BAD_REQUEST, error.to_string()))?;
                Change::Add { id, addr }
            }
        })
    }

    /// The membership in this node's local state, without asking the leader. It may be stale.
    fn local_members(&self) -> Json<Value> {
        let status = &self.view.borrow().status;
        Json(json!({"members": status.members, "committed": status.members_committed}))
    }

    fn health(&self) -> Response {
        let Status { healthy, leader, settled, .. } = &self.view.borrow().status;
        let status = if *healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        (status, Json(json!({"healthy": healthy, "settled": settled, "leader": leader}))).into_response()
    }

    fn leader(&self) -> Outcome {
        let Status { id, role, term, leader, .. } = &self.view.borrow().status;
        let role = role.ok_or_else(|| ApiError::new(error::NOT_SERVED, "This design has no leader."))?;
        Ok(Json(json!({"leader": leader, "term": term, "role": role, "id": id})))
    }

    async fn write(&self, headers: &HeaderMap, command: Command) -> Outcome {
        let key = idempotency_key(headers)?;
        reply(self.ask(key, Op::Write(command)).await?)
    }

    async fn ask(&self, key: Option<(String, u64)>, op: Op) -> Result<Answer, ApiError> {
        let (sender, answer) = oneshot::channel();
        let event = Event::Request(Request { key, after: self.after.clone(), op }, sender);
        self.events.try_send(event).map_err(|_| error::OVERLOADED)?;
        Ok(answer.await.map_err(|_| error::INTERNAL)?)
    }
}

fn only(allowed: &str, method: &str) -> Result<(), ApiError> {
    if method == allowed { Ok(()) } else { Err(error::METHOD_NOT_ALLOWED.into()) }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ValueBody {
    #[serde(deserialize_with = "present")]
    value: Value,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CasBody {
    #[serde(deserialize_with = "present")]
    old: Value,
    #[serde(deserialize_with = "present")]
    new: Value,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TxnBody {
    ops: Vec<TxnOp>,
}

/// Deserializes a field that may be `null` but must be present. By default serde treats a missing `Value` as `null`.
fn present<'de, D: Deserializer<'de>>(field: D) -> Result<Value, D::Error> {
    Value::deserialize(field)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OpBody {
    #[serde(default)]
    op_set: Option<String>,
    f: String,
    #[serde(default)]
    value: Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum ChangeBody {
    Add { id: String, addr: String },
    Remove(String),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TransferBody {
    to: String,
}

fn parse<T: DeserializeOwned>(body: Body) -> Result<T, ApiError> {
    let bytes = body.map_err(|rejection| match rejection.status() {
        StatusCode::PAYLOAD_TOO_LARGE => ApiError::from(error::TOO_LARGE),
        _ => ApiError::new(error::BAD_REQUEST, rejection.body_text()),
    })?;
    serde_json::from_slice(&bytes).map_err(|error| ApiError::new(error::BAD_REQUEST, error.to_string()))
}

/// `Idempotency-Key: <client>:<seq>`.
fn idempotency_key(headers: &HeaderMap) -> Result<Option<(String, u64)>, ApiError> {
    let Some(header) = headers.get("idempotency-key") else { return Ok(None) };
    header
        .to_str()
        .ok()
        .and_then(|text| text.rsplit_once(':'))
        .and_then(|(client, seq)| Some((client.to_owned(), seq.parse().ok()?)))
        .map(Some)
        .ok_or_else(|| ApiError::new(error::BAD_REQUEST, "Idempotency-Key is not <client>:<number>"))
}

fn reply(answer: Answer) -> Outcome {
    match answer {
        Answer::Seen(told, token) => {
            let Json(mut body) = reply(Answer::Reply(told))?;
            body["seen"] = token;
            Ok(Json(body))
        }
        Answer::Reply(Reply::Done) => Ok(Json(json!({}))),
        Answer::Reply(Reply::Length(length)) => Ok(Json(json!({"length": length}))),
        Answer::Reply(Reply::Txn(ops)) => Ok(Json(json!({"ops": ops}))),
        Answer::Reply(Reply::Value(value)) => Ok(Json(json!({"value": value}))),
        Answer::Reply(Reply::Mismatch(current)) => {
            Err(ApiError::from(error::CAS_MISMATCH).with("current", current))
        }
        Answer::Reply(Reply::NotAList(key)) => Err(ApiError::from(error::NOT_A_LIST).with("key", json!(key))),
        Answer::Reply(Reply::Expired) => Err(error::SESSION_EXPIRED.into()),
        Answer::Reply(Reply::Refused(why)) => Err(ApiError::new(error::REFUSED, why)),
        Answer::Reply(Reply::Unknown(why)) => Err(ApiError::new(error::BAD_REQUEST, why)),
        Answer::Transferring => Ok(Json(json!({}))),
        Answer::Members(members) => Ok(Json(json!({"members": members}))),
        Answer::Error(code) => Err(code.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_must_be_complete() {
        let ok = |text: &'static str| Ok::<_, BytesRejection>(Bytes::from_static(text.as_bytes()));
        assert!(parse::<ValueBody>(ok(r#"{"value": null}"#)).is_ok());
        assert!(parse::<ValueBody>(ok("{}")).is_err());
        assert!(parse::<CasBody>(ok(r#"{"new": 1}"#)).is_err());
        assert!(parse::<TxnBody>(ok(r#"{"ops": [["append", "x", 1], ["r", "x", null]]}"#)).is_ok());
        assert!(parse::<TxnBody>(ok(r#"{"ops": [["increment", "x", 1]]}"#)).is_err());
        assert!(parse::<ChangeBody>(ok(r#"{"add": {"id": "n4", "addr": "10.92.0.4"}}"#)).is_ok());
        assert!(parse::<ChangeBody>(ok(r#"{"remove": "n3"}"#)).is_ok());
    }

    #[test]
    fn idempotency_keys() {
        let key = |text: &str| {
            let mut headers = HeaderMap::new();
            headers.insert("idempotency-key", text.parse().unwrap());
            idempotency_key(&headers)
        };
        assert_eq!(key("client:7"), Ok(Some(("client".into(), 7))));
        assert_eq!(key("a:b:7"), Ok(Some(("a:b".into(), 7))));
        assert!(key("client").is_err() && key("client:x").is_err());
        assert_eq!(idempotency_key(&HeaderMap::new()), Ok(None));
    }
}
