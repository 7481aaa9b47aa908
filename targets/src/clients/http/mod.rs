//! HTTP calls, and the classification of their failures as definite or indeterminate.

mod encrypted;

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result};
use reqwest::header::{HOST, HeaderMap};
use reqwest::redirect::Policy;
use reqwest::{Method, Request, RequestBuilder, Response, Url};
use serde::Deserialize;
use serde_json::Value;
use squall_workloads::Node;
use tokio::time::timeout;

use self::encrypted::Encrypted;
use super::endpoints::Endpoints;
use super::lines::MESSAGE_MAX;
use super::timeouts::Timeouts;
use super::tls::Tls;

/// An HTTP client with connection reuse, for the same port on every node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Http {
    client: reqwest::Client,
    port: u16,
    endpoints: Endpoints,
    timeout: Duration,
    /// The TLS connection pool, if calls use TLS.
    encrypted: Option<Encrypted>,
    /// Headers that are sent with every call.
    headers: BTreeMap<&'static str, String>,
}

/// The reason why a call failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    /// Whether the operation definitely had no effect and never will.
    pub(crate) definite: bool,
    /// The HTTP status, if there was an answer.
    pub(crate) status: Option<u16>,
    /// The error message, in the server's own words if it sent any.
    pub(crate) error: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.error)
    }
}

impl Http {
    pub(crate) fn new(port: u16, timeouts: impl Into<Timeouts>) -> Result<Http> {
        Http::with_policy(port, timeouts.into(), Policy::default())
    }

    /// A client that does not follow redirects. A server may redirect after it has applied a request, so a refused
    /// connection to the new location would wrongly suggest that the request had no effect.
    pub(crate) fn without_redirects(port: u16, timeouts: Timeouts) -> Result<Http> {
        Http::with_policy(port, timeouts, Policy::none())
    }

    fn with_policy(port: u16, timeouts: Timeouts, redirects: Policy) -> Result<Http> {
        let Timeouts { answer: timeout, connect } = timeouts;
        let client = reqwest::Client::builder().no_proxy().connect_timeout(connect).timeout(timeout);
        let client = client.redirect(redirects).build().context("making an HTTP client")?;
        let (endpoints, encrypted, headers) = Default::default();
        Ok(Http { client, port, endpoints, timeout, encrypted, headers })
    }

    /// Sets the nodes' client addresses.
    pub(crate) fn at(self, endpoints: Endpoints) -> Http {
        Http { endpoints, ..self }
    }

    /// Enables TLS if `tls` is given.
    pub(crate) fn over(self, tls: Option<Tls>) -> Http {
        Http { encrypted: tls.map(Encrypted::new), ..self }
    }

    /// A copy that sends this causal token, which identifies the state that the client has already seen.
    pub(crate) fn after(&self, token: &Value) -> Http {
        self.with("Causal-Token", token.to_string())
    }

    /// A copy that also sends this header.
    pub(crate) fn with(&self, header: &'static str, value: String) -> Http {
        let mut http = self.clone();
        http.headers.insert(header, value);
        http
    }

    /// The URL of a path on a node. The segments are escaped, so they may contain any text.
    fn url(&self, node: &Node, path: &[&str]) -> Url {
        let address = self.endpoints.of(node, self.port);
        let mut url: Url = format!("http://{address}").parse().expect("a host and a port");
        url.path_segments_mut().expect("http has a path").extend(path);
        url
    }

    /// Sends one request and returns the JSON response. With an idempotency key, the server applies a write only once.
    pub(crate) async fn call(
        &self,
        method: Method,
        node: &Node,
        path: &[&str],
        body: Option<Value>,
        idempotency_key: Option<String>,
    ) -> Result<Value, Failure> {
        read(self.send(method, node, path, body, idempotency_key).await?).await
    }

    /// Like `call`, but returns the response before its body is read.
    pub(crate) async fn send(
        &self,
        method: Method,
        node: &Node,
        path: &[&str],
        body: Option<Value>,
        idempotency_key: Option<String>,
    ) -> Result<Response, Failure> {
        let mut request = self.client.request(method, self.url(node, path));
        if let Some(body) = body {
            request = request.json(&body);
        }
        if let Some(key) = idempotency_key {
            request = request.header("Idempotency-Key", key);
        }
        self.dispatch(request, node).await
    }

    /// Sends one request to a path with an optional query, and returns the status and the body of any answer.
    pub(crate) async fn exchange(
        &self,
        method: Method,
        node: &Node,
        path: &str,
        headers: HeaderMap,
        body: Option<String>,
    ) -> Result<(u16, Vec<u8>), Failure> {
        let (status, _, body) = self.exchange_with_headers(method, node, path, headers, body).await?;
        Ok((status, body))
    }

    /// Like `exchange`, and also returns the headers of the answer.
    pub(crate) async fn exchange_with_headers(
        &self,
        method: Method,
        node: &Node,
        path: &str,
        headers: HeaderMap,
        body: Option<String>,
    ) -> Result<(u16, HeaderMap, Vec<u8>), Failure> {
        let url = format!("http://{}{path}", self.endpoints.of(node, self.port));
        let mut request = self.client.request(method.clone(), url).headers(headers);
        match body {
            Some(body) => request = request.body(body),
            // Some servers reject a POST or PUT without a body unless it has a `Content-Length`.
            None if ![Method::GET, Method::DELETE].contains(&method) => {
                request = request.header("Content-Length", 0);
            }
            None => {}
        }
        let response = self.dispatch(request, node).await?;
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        let unknown = |error| Failure { definite: false, status: Some(status), error };
        let body =
            timeout(self.timeout, body_of(response)).await.map_err(|_| unknown("timeout".to_owned()))?;
        Ok((status, headers, body.map_err(unknown)?))
    }

    async fn dispatch(&self, mut request: RequestBuilder, node: &Node) -> Result<Response, Failure> {
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        let unsent =
            |error: reqwest::Error| Failure { definite: true, status: None, error: error.to_string() };
        let mut request = request.build().map_err(unsent)?;
        let port = self.endpoints.of(node, self.port).port();
        if let Some(Ok(host)) =
            self.endpoints.authority(node, port, self.encrypted.is_some()).map(|it| it.parse())
        {
            request.headers_mut().entry(HOST).or_insert(host);
        }
        match &self.encrypted {
            Some(encrypted) => self.send_encrypted(encrypted, request, node).await,
            None => self.client.execute(request).await.map_err(|error| not_sent_or_unknown(&error)),
        }
    }

    async fn send_encrypted(
        &self,
        encrypted: &Encrypted,
        request: Request,
        node: &Node,
    ) -> Result<Response, Failure> {
        let failure = |definite, error| Failure { definite, status: None, error };
        let (address, host) = (self.endpoints.of(node, self.port), self.endpoints.host(node));
        let connected = timeout(self.timeout, encrypted.connection(address, &host)).await;
        let connection = connected.map_err(|_| failure(true, "connect timeout".to_owned()))?;
        let connection = connection.map_err(|error| failure(true, format!("connect: {error:#}")))?;
        let sent = timeout(self.timeout, encrypted.send(request, address, connection)).await;
        let sent = sent.map_err(|_| failure(false, "timeout".to_owned()))?;
        sent.map_err(|error| failure(false, format!("{error:#}")))
    }
}

/// Classifies a transport error. Only a failure to connect is definite; otherwise the server may have got the request.
fn not_sent_or_unknown(error: &reqwest::Error) -> Failure {
    let text = match (error.is_connect(), error.is_timeout()) {
        (true, true) => "connect timeout".to_owned(),
        (true, false) => format!("connect: {}", root_cause(error)),
        (false, true) => "timeout".to_owned(),
        (false, false) => root_cause(error),
    };
    Failure { definite: error.is_connect(), status: None, error: text }
}

fn root_cause(error: &dyn Error) -> String {
    let mut cause = error;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    cause.to_string()
}

#[derive(Deserialize)]
struct Refusal {
    error: Option<String>,
    /// The error text. etcd 3.6 and later send only this field; earlier versions also send the same text as `error`.
    message: Option<String>,
    /// Whether the failure is definite. Only the reference KV sends this; other servers' errors are indeterminate.
    #[serde(default)]
    definite: bool,
}

/// The body of a response, or the reason why it could not be read.
async fn body_of(mut response: Response) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|error| root_cause(&error))? {
        if body.len() + chunk.len() > MESSAGE_MAX {
            return Err(format!("the response is longer than {} MiB", MESSAGE_MAX >> 20));
        }
        body.extend(chunk);
    }
    Ok(body)
}

async fn read(response: Response) -> Result<Value, Failure> {
    let status = response.status();
    let code = Some(status.as_u16());
    let unknown = |error: String| Failure { definite: false, status: code, error };
    let body = body_of(response).await.map_err(unknown)?;
    if status.is_success() {
        return serde_json::from_slice(&body).map_err(|_| unknown(format!("{status}, but no JSON")));
    }
    match serde_json::from_slice::<Refusal>(&body) {
        Ok(Refusal { error: Some(error), definite, .. }) => Err(Failure { definite, status: code, error }),
        Ok(Refusal { message: Some(message), .. }) => Err(unknown(message)),
        _ => Err(unknown(status.to_string())),
    }
}
