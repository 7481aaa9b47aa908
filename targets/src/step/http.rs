//! Sends the HTTP request of a step.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use reqwest::header::{CONTENT_LENGTH, HOST, HeaderMap};
use reqwest::{Method, StatusCode, Url};
use squall_workloads::Node;

use super::Request;
use crate::clients::drivers::Purpose;
use crate::clients::drivers::declared::header;
use crate::clients::host;
use crate::clients::http::Http;
use crate::clients::timeouts::Timeouts;

/// The connections that steps keep open. Clones share them.
#[derive(Clone)]
pub(crate) struct Connections(reqwest::Client);

impl Connections {
    pub(crate) fn new() -> Result<Connections> {
        reqwest::Client::builder().no_proxy().build().map(Connections).context("making an HTTP client")
    }

    /// Sends a request. If clients use TLS and the node rejects plain HTTP, the request is repeated over TLS, so that
    /// the built-in probes also fit an encrypted cluster. A request for an `https` URL is never sent in plain.
    pub(super) async fn fetch(
        &self,
        request: &Request,
        node: &Node,
        purpose: &Purpose,
        limit: Duration,
    ) -> Result<(StatusCode, String)> {
        let Request { method, body, .. } = request;
        let Purpose { endpoints, login, .. } = purpose;
        let url = Url::parse(&request.url)?;
        let is_at_node = url.host_str() == Some(&host(node.ip));
        let port = if is_at_node { url.port_or_known_default() } else { None };
        let mut headers: HeaderMap =
            request.headers.iter().map(|(name, value)| header(name, value)).collect::<Result<_>>()?;
        if let Some(port) = port
            && login.tls.is_some()
        {
            let http =
                Http::new(port, Timeouts { answer: limit, connect: limit })?.at(endpoints.only_host_of(node));
            let http = match url.scheme() {
                "https" => http.over(login.tls.clone()),
                _ => http.plain_then_over(login.tls.clone()),
            };
            let path =
                url.query().map_or_else(|| url.path().to_owned(), |query| format!("{}?{query}", url.path()));
            let answer = http.exchange(method.clone(), node, &path, headers, body.clone()).await;
            let (status, text) = answer.map_err(|failure| anyhow!("{failure}"))?;
            return Ok((status.try_into()?, String::from_utf8_lossy(&text).into_owned()));
        }
        if let Some(authority) = port.and_then(|port| endpoints.authority(node, port, false)) {
            headers.entry(HOST).or_insert(authority.parse()?);
        }
        // Some servers reject these methods without a length.
        if body.is_none() && [Method::POST, Method::PUT, Method::PATCH].contains(method) {
            headers.insert(CONTENT_LENGTH, 0.into());
        }
        let plain = self.0.request(method.clone(), url).headers(headers);
        let answer = plain.body(body.clone().unwrap_or_default()).timeout(limit).send().await?;
        let status = answer.status();
        let text = answer.text().await;
        Ok((status, if status.is_success() { text? } else { text.unwrap_or_default() }))
    }
}
