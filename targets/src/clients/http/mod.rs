//! HTTP calls, and the classification of their failures as definite or indeterminate.

mod https;

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fmt, io};

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use reqwest::header::{HOST, HeaderMap, HeaderValue, TRANSFER_ENCODING};
use reqwest::redirect::Policy;
use reqwest::{ClientBuilder, Method, Request, RequestBuilder, Response, StatusCode, Url};
use serde::Deserialize;
use serde_json::Value;
use squall_workloads::Node;

use self::https::{Https, handshake_error};
use super::endpoints::Endpoints;
use super::messages::MESSAGE_MAX;
use super::timeouts::Timeouts;
use super::tls::{self, Tls};

/// An HTTP client with connection reuse, for the same port on every node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Http {
    client: reqwest::Client,
    port: u16,
    endpoints: Endpoints,
    timeouts: Timeouts,
    scheme: Scheme,
    /// Headers that are sent with every call.
    headers: BTreeMap<&'static str, String>,
}

/// Whether calls use TLS.
#[derive(Clone)]
enum Scheme {
    Plain,
    Tls(Https),
    /// A call that the server rejects in plain is repeated over TLS.
    PlainThenTls {
        https: Https,
        /// Whether a server has answered over TLS. Plain HTTP is then not tried again.
        has_tls: Arc<AtomicBool>,
    },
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

impl Failure {
    /// The failure of a request that has not left this process.
    fn unsent(error: String) -> Failure {
        Failure { definite: true, status: None, error }
    }

    /// The failure of a request whose answer cannot be used.
    fn unusable(status: StatusCode, error: String) -> Failure {
        Failure { definite: false, status: Some(status.as_u16()), error }
    }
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
        Ok(Http {
            client: builder(timeouts, redirects).build().context("making an HTTP client")?,
            port,
            endpoints: Endpoints::default(),
            timeouts,
            scheme: Scheme::Plain,
            headers: BTreeMap::new(),
        })
    }

    /// Sets the nodes' client addresses.
    pub(crate) fn at(self, endpoints: Endpoints) -> Http {
        Http { endpoints, ..self }
    }

    /// Enables TLS if `tls` is given.
    pub(crate) fn over(self, tls: Option<Tls>) -> Http {
        let Some(tls) = tls else { return self };
        Http { scheme: Scheme::Tls(Https::new(tls, self.timeouts)), ..self }
    }

    /// Uses `tls`, if it is given, only for servers that reject plain HTTP. A request may then be sent twice, so this
    /// does not suit the operations of a workload.
    pub(crate) fn plain_then_over(self, tls: Option<Tls>) -> Http {
        let Some(tls) = tls else { return self };
        let https = Https::new(tls, self.timeouts);
        Http { scheme: Scheme::PlainThenTls { https, has_tls: Arc::default() }, ..self }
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
        let status = response.status();
        let headers = response.headers().clone();
        let body = body_of(response).await.map_err(|error| Failure::unusable(status, error))?;
        Ok((status.as_u16(), headers, body))
    }

    async fn dispatch(&self, mut request: RequestBuilder, node: &Node) -> Result<Response, Failure> {
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        let request = request.build().map_err(|error| Failure::unsent(error.to_string()))?;
        match &self.scheme {
            Scheme::Plain => self.send_plain(request, node).await.map_err(|error| self.failure(&error, node)),
            Scheme::Tls(https) => self.send_over_tls(https, request, node).await,
            Scheme::PlainThenTls { https, has_tls } => {
                self.send_plain_then_tls(https, has_tls, request, node).await
            }
        }
    }

    async fn send_plain(&self, mut request: Request, node: &Node) -> reqwest::Result<Response> {
        self.name_host(&mut request, node, false);
        self.client.execute(request).await
    }

    async fn send_over_tls(
        &self,
        https: &Https,
        mut request: Request,
        node: &Node,
    ) -> Result<Response, Failure> {
        self.name_host(&mut request, node, true);
        let client = https
            .aim(request.url_mut(), &self.endpoints.host(node), self.endpoints.of(node, self.port))
            .map_err(|error| Failure::unsent(format!("connect: {error:#}")))?;
        client.execute(request).await.map_err(|error| self.failure(&error, node))
    }

    async fn send_plain_then_tls(
        &self,
        https: &Https,
        has_tls: &AtomicBool,
        request: Request,
        node: &Node,
    ) -> Result<Response, Failure> {
        if has_tls.load(Ordering::Relaxed) {
            return self.send_over_tls(https, request, node).await;
        }
        let plain = self.send_plain(request.try_clone().expect("no body is a stream"), node).await;
        // A server that expects TLS answers with 400, with an alert, or by closing the connection.
        let is_rejected = match &plain {
            Ok(response) => response.status() == StatusCode::BAD_REQUEST,
            Err(error) => !error.is_timeout(),
        };
        let plain = plain.map_err(|error| self.failure(&error, node));
        if !is_rejected {
            return plain;
        }
        match self.send_over_tls(https, request, node).await {
            Ok(response) => {
                has_tls.store(true, Ordering::Relaxed);
                Ok(response)
            }
            Err(second) => plain.map_err(|first| Failure {
                definite: first.definite && second.definite,
                status: None,
                error: format!("{first}; {second}"),
            }),
        }
    }

    /// Sends the name that the user gave for a node as the request's `Host`, unless it has one.
    fn name_host(&self, request: &mut Request, node: &Node, is_encrypted: bool) {
        let port = self.endpoints.of(node, self.port).port();
        if let Some(authority) = self.endpoints.authority(node, port, is_encrypted)
            && let Ok(host) = authority.parse()
        {
            request.headers_mut().entry(HOST).or_insert(host);
        }
    }

    /// Classifies a transport error. Only a failure to connect, which includes the TLS handshake, is definite;
    /// otherwise the server may have got the request.
    fn failure(&self, error: &reqwest::Error, node: &Node) -> Failure {
        let text = match (error.is_connect(), error.is_timeout()) {
            (true, true) => "connect timeout".to_owned(),
            (true, false) => match handshake_error(error) {
                Some(cause) => format!("connect: {}", tls::explain(cause, &self.endpoints.host(node))),
                None => format!("connect: {}", root_cause(error)),
            },
            (false, true) => "timeout".to_owned(),
            (false, false) => root_cause(error).to_string(),
        };
        Failure { definite: error.is_connect(), status: None, error: text }
    }
}

/// The header `Authorization` for `USER:PASSWORD`.
pub(crate) fn basic_login(credentials: &[u8]) -> HeaderValue {
    format!("Basic {}", BASE64_STANDARD.encode(credentials)).parse().expect("base64 is printable")
}

/// The settings of all clients. None repeats a request, because the server might apply it twice.
fn builder(timeouts: Timeouts, redirects: Policy) -> ClientBuilder {
    reqwest::Client::builder()
        .no_proxy()
        .retry(reqwest::retry::never())
        .redirect(redirects)
        .connect_timeout(timeouts.connect)
        .timeout(timeouts.answer)
}

fn root_cause<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    let mut cause = error;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    cause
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
    let ends_with_connection =
        response.content_length().is_none() && !response.headers().contains_key(TRANSFER_ENCODING);
    let mut body = Vec::new();
    loop {
        let chunk = match response.chunk().await {
            Ok(Some(chunk)) => chunk,
            Ok(None) => return Ok(body),
            // Many servers, such as Python's, close a connection without the `close_notify` of TLS.
            Err(error) if ends_with_connection && is_unexpected_end(&error) => return Ok(body),
            Err(error) => return Err(root_cause(&error).to_string()),
        };
        if body.len() + chunk.len() > MESSAGE_MAX {
            return Err(format!("the response is longer than {} MiB", MESSAGE_MAX >> 20));
        }
        body.extend(chunk);
    }
}

fn is_unexpected_end(error: &reqwest::Error) -> bool {
    root_cause(error).downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::UnexpectedEof)
}

async fn read(response: Response) -> Result<Value, Failure> {
    let status = response.status();
    let body = body_of(response).await.map_err(|error| Failure::unusable(status, error))?;
    if status.is_success() {
        return serde_json::from_slice(&body)
            .map_err(|_| Failure::unusable(status, format!("{status}, but no JSON")));
    }
    match serde_json::from_slice::<Refusal>(&body) {
        Ok(Refusal { error: Some(error), definite, .. }) => {
            Err(Failure { definite, status: Some(status.as_u16()), error })
        }
        Ok(Refusal { message: Some(message), .. }) => Err(Failure::unusable(status, message)),
        _ => Err(Failure::unusable(status, status.to_string())),
    }
}
