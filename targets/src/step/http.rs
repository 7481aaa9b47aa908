//! Sends the HTTP request of a step.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use percent_encoding::percent_decode_str;
use reqwest::header::{AUTHORIZATION, CONTENT_LENGTH, HOST, HeaderMap};
use reqwest::{Method, StatusCode, Url};
use squall_workloads::Node;

use super::Request;
use crate::clients::drivers::Purpose;
use crate::clients::drivers::declared::header;
use crate::clients::host;
use crate::clients::http::{Http, basic_login};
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
            if let Some(credentials) = credentials_of(&url) {
                headers.entry(AUTHORIZATION).or_insert(basic_login(&credentials));
            }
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
        ensure!(
            url.scheme() != "https",
            "an https URL needs the host {{ip}}, and the option tls or ca; for another server, run curl as a command"
        );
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

/// The `USER:PASSWORD` in a URL.
fn credentials_of(url: &Url) -> Option<Vec<u8>> {
    if url.username().is_empty() && url.password().is_none() {
        return None;
    }
    let escaped = format!("{}:{}", url.username(), url.password().unwrap_or_default());
    Some(percent_decode_str(&escaped).collect())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;
    use crate::clients::tls::Tls;
    use crate::step::{Action, Step};

    async fn fetch(url: &str, tls: Option<Tls>) -> Result<String> {
        let step: Step = toml::from_str(&format!("url = '{url}'")).unwrap();
        let Action::Http(request) = step.action else { panic!("{url} is a request") };
        let mut purpose = Purpose::default();
        purpose.login.tls = tls;
        let node = Node::new("n1", [127, 0, 0, 1]);
        let (_, text) =
            Connections::new()?.fetch(&request, &node, &purpose, Duration::from_secs(600)).await?;
        Ok(text)
    }

    /// Answers one request with its head.
    async fn echo(listener: &TcpListener) {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut answer = b"HTTP/1.0 200 OK\r\n\r\n".to_vec();
        answer.push(stream.read_u8().await.unwrap());
        while !answer.ends_with(b"\r\n\r\n") {
            answer.push(stream.read_u8().await.unwrap());
        }
        stream.write_all(&answer).await.unwrap();
    }

    /// Regression: the login was dropped if the clients used TLS.
    #[tokio::test]
    async fn the_login_in_a_url_is_sent() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://ad:p%40w@{}/health", listener.local_addr().unwrap());
        for tls in [None, Some(Tls::new(None, None).unwrap())] {
            let (head, ()) = tokio::join!(fetch(&url, tls), echo(&listener));
            assert!(head.unwrap().contains("authorization: Basic YWQ6cEB3\r\n"));
        }
    }

    #[tokio::test]
    async fn an_https_url_without_tls_settings_is_explained() {
        let error = fetch("https://127.0.0.1:1/", None).await.unwrap_err();
        assert!(error.to_string().contains("the option tls or ca"), "{error}");
    }
}
