//! HTTPS with the TLS settings of the other built-in clients.

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result};
use reqwest::redirect::Policy;
use reqwest::{Client, Url};
use squall_history::parallel::Locked as _;

use super::builder;
use crate::clients::timeouts::Timeouts;
use crate::clients::tls::Tls;

/// One client for each server. reqwest verifies a certificate against the host in the URL and finds the address by that
/// host too, but nodes with different addresses may share one. Clones share the clients.
#[derive(Clone)]
pub(super) struct Https {
    tls: Tls,
    timeouts: Timeouts,
    clients: Arc<Mutex<BTreeMap<(String, SocketAddr), Client>>>,
}

impl Https {
    pub(super) fn new(tls: Tls, timeouts: Timeouts) -> Https {
        Https { tls, timeouts, clients: Arc::default() }
    }

    /// Points a URL at the server at `address`, whose certificate must be valid for `host`. Returns its client.
    pub(super) fn aim(&self, url: &mut Url, host: &str, address: SocketAddr) -> Result<Client> {
        let authority = match host.parse::<IpAddr>() {
            Ok(_) => address.to_string(),
            Err(_) => format!("{host}:{}", address.port()),
        };
        let mut secure =
            Url::parse(&format!("https://{authority}")).with_context(|| format!("TLS with {host}"))?;
        secure.set_path(url.path());
        secure.set_query(url.query());
        *url = secure;

        let mut clients = self.clients.locked();
        let server = (host.to_owned(), address);
        if let Some(client) = clients.get(&server) {
            return Ok(client.clone());
        }
        let client = builder(self.timeouts, Policy::none())
            .use_preconfigured_tls(self.tls.config_for(host)?)
            .resolve(host, address)
            .build()?;
        clients.insert(server, client.clone());
        Ok(client)
    }
}

/// The error of the TLS handshake, if that is why a request has failed.
pub(super) fn handshake_error(error: &reqwest::Error) -> Option<&io::Error> {
    // Only this error is an `io::Error` inside another, and `source` skips the inner one.
    let mut causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.find_map(|cause| cause.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref())
}
