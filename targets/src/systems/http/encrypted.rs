//! HTTP over connections that are encrypted as those of other clients are.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context as _, Result};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{HOST, HeaderValue};
use hyper_util::rt::TokioIo;
use reqwest::{Body, Request, Response};

use crate::systems::stream::connect;
use crate::systems::tls::Tls;

/// A connection, and the address that it leads to.
type Connection = (SocketAddr, SendRequest<Body>);

/// Connections that wait for the next call. Clones share them.
#[derive(Clone)]
pub(super) struct Encrypted {
    tls: Tls,
    idle: Arc<Mutex<Vec<Connection>>>,
}

impl Encrypted {
    pub(super) fn new(tls: Tls) -> Encrypted {
        Encrypted { tls, idle: Arc::default() }
    }

    /// A connection to a server that has this host in its certificate.
    ///
    /// # Errors
    /// None could be made.
    pub(super) async fn connection(&self, address: SocketAddr, host: &str) -> Result<SendRequest<Body>> {
        loop {
            let idle = {
                let mut all = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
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

    /// Sends a request over a connection, and keeps that for the next one.
    ///
    /// # Errors
    /// There was no answer, and the server may have seen the request.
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
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).push((address, connection));
        Ok(response.map(Body::wrap).into())
    }
}
