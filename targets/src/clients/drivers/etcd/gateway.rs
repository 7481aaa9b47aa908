//! etcd's JSON gateway: keys and values are base64, and all numbers are text.

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use reqwest::{Method, Response};
use serde_json::{Value, json};
use squall_workloads::{Completion, Node};

use super::super::Purpose;
use crate::clients::http::{Failure, Http};

pub(in crate::clients::drivers) const PORT: u16 = 2379;

/// The gateway of one node.
#[derive(Clone)]
pub(super) struct Gateway {
    pub(super) purpose: Purpose,
    http: Http,
    node: Option<Node>,
    /// Whether an authentication token has been obtained. Only used if a user is configured.
    has_token: bool,
    /// Whether the last call got no response.
    pub(super) lost_node: bool,
}

impl Gateway {
    /// Creates a prototype that is not bound to a node.
    pub(super) fn new(purpose: Purpose) -> Result<Gateway> {
        let http = Http::new(purpose.port(PORT), purpose.timeouts)?
            .at(purpose.endpoints.clone())
            .over(purpose.login.tls.clone());
        Ok(Gateway { purpose, http, node: None, has_token: false, lost_node: false })
    }

    pub(super) fn of(&self, node: &Node) -> Gateway {
        Gateway { node: Some(node.clone()), ..self.clone() }
    }

    /// Calls a method, such as `["kv", "range"]`.
    pub(super) async fn call(&mut self, method: [&str; 2], body: Value) -> Result<Value, Failure> {
        if self.purpose.login.user.is_none() {
            return self.call_once(method, body).await;
        }
        if !self.has_token {
            self.log_in().await?;
        }
        match self.call_once(method, body.clone()).await {
            // The token is no longer valid, so the request had no effect and can be retried.
            Err(Failure { status: Some(401), .. }) => {
                self.log_in().await?;
                self.call_once(method, body).await
            }
            answer => answer,
        }
    }

    /// Calls a method whose response is a stream of JSON lines. It uses the token of an earlier [`call`](Self::call).
    pub(super) async fn stream(&self, method: &str, body: Value) -> Result<Response> {
        let node = self.node.as_ref().context("the client is not open")?;
        let sent = self.http.send(Method::POST, node, &["v3", method], Some(body), None).await;
        Ok(sent.map_err(|failure| anyhow::anyhow!("{failure}"))?.error_for_status()?)
    }

    /// Authenticates and stores the token. A failure is definite, because the operation has not been sent yet.
    async fn log_in(&mut self) -> Result<(), Failure> {
        let login = &self.purpose.login;
        let who = json!({"name": login.user_or("root"), "password": login.password()});
        let refused = |failure: Failure| Failure { definite: true, ..failure };
        let answer = self.call_once(["auth", "authenticate"], who).await.map_err(refused)?;
        self.http = self.http.with("Authorization", answer["token"].as_str().unwrap_or_default().to_owned());
        self.has_token = true;
        Ok(())
    }

    async fn call_once(&mut self, method: [&str; 2], body: Value) -> Result<Value, Failure> {
        let Some(node) = &self.node else {
            return Err(Failure { definite: true, status: None, error: "the client is not open".to_owned() });
        };
        let answer =
            self.http.call(Method::POST, node, &["v3", method[0], method[1]], Some(body), None).await;
        self.lost_node = matches!(answer, Err(Failure { status: None, .. }));
        answer
    }

    /// The base64-encoded etcd key for a key that appears in an operation's value.
    pub(super) fn key(&self, name: &Value) -> String {
        encoded(&self.purpose.key_of(name))
    }
}

pub(super) fn encoded(text: &str) -> String {
    BASE64.encode(text)
}

/// The value of a key. Values are kept as JSON.
pub(super) fn decoded(kv: &Value) -> Result<Value> {
    let text = kv["value"].as_str().with_context(|| format!("a key without a value: {kv}"))?;
    Ok(serde_json::from_slice(&BASE64.decode(text)?)?)
}

/// The completion of a write that got no result: `fail` only if no connection was made, otherwise `info`.
pub(super) fn write_failed(failure: Failure) -> Completion {
    if failure.definite { Completion::fail(failure.error) } else { Completion::info(failure.error) }
}
