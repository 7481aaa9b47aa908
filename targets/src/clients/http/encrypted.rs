//! HTTPS connections that use the same TLS setup as the other built-in clients.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{HOST, HeaderValue};
use hyper_util::rt::TokioIo;
use reqwest::{Body, Request, Response};
use squall_history::parallel::Locked;

use crate::clients::stream::connect;
use crate::clients::tls::Tls;

/// A connection and its server's address.
type Connection = (SocketAddr, SendRequest<Body>);

/// A pool of idle connections. Clones share the pool.
#[derive(Clone)]
pub(super) struct Encrypted {
    tls: Tls,
    idle: Arc<Mutex<Vec<Connection>>>,
}

impl Encrypted {
    pub(super) fn new(tls: Tls) -> Encrypted {
        Encrypted { tls, idle: Arc::default() }
    }

    /// Returns a pooled or new connection. The server's certificate must be valid for `host`.
    ///
    /// # Errors
    /// If no connection could be made.
    pub(super) async fn connection(&self, address: SocketAddr, host: &str) -> Result<SendRequest<Body>> {
        loop {
            let idle = {
                let mut all = self.idle.locked();
                let at = all.iter().position(|(place, _)| *place == address);
                at.map(|at| all.swap_remove(at).1)
            };
            let Some(mut idle) = idle else { break };
            if idle.ready().await.is_ok() {
                return Ok(idle);
            }
        }
        let stream = self.tls.encrypt(connect(address).await?, host).await?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await.context("HTTP")?;
        tokio::spawn(connection);
        Ok(sender)
    }

    /// Sends a request over a connection, and returns the connection to the pool.
    ///
    /// # Errors
    /// If there was no response. The server may still have received the request.
    pub(super) async fn send(
        &self,
        request: Request,
        address: SocketAddr,
        mut connection: SendRequest<Body>,
    ) -> Result<Response> {
        let url = request.url();
        let path =
            url.query().map_or_else(|| url.path().to_owned(), |query| format!("{}?{query}", url.path()));
        let mut request = hyper::Request::try_from(request)?;
        request.headers_mut().entry(HOST).or_insert(HeaderValue::from_str(&address.to_string())?);
        *request.uri_mut() = path.parse()?;
        let response = connection.send_request(request).await?;
        self.idle.locked().push((address, connection));
        Ok(response.map(Body::wrap).into())
    }
}
