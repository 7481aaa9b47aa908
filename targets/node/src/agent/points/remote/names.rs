//! The keys of calls to services, and the patterns that select them.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use anyhow::{Error, Result, ensure};
use squall_history::RemoteCall;
use squall_history::node_names::{are_named, service};
use squall_history::text::glob;

use crate::agent::points::protocols::Request;
use crate::agent::points::request::{Peers, Point};
use crate::agent::points::site::EPHEMERAL;

/// The prefix of a key or a pattern that stands for the reply of a call.
const REPLY: &str = "reply:";

/// The prefix of a pattern that selects only HTTP/1 calls.
const HTTP: &str = "http:";

/// The service of all nodes that have only numbers.
const NUMBERED: &str = "node";

/// The service of a caller's own loopback addresses.
const LOOPBACK: &str = "localhost";

impl Peers {
    /// The service that a node belongs to: `api` for `api-2`. `None` if the nodes have only numbers.
    fn service(&self, node: &str) -> Option<String> {
        let names = Vec::from_iter(self.nodes.iter().map(|peer| &peer.name));
        are_named(&names).then(|| service(node).to_owned())
    }

    /// The service of the node itself.
    fn caller(&self) -> String {
        self.service(&self.own).unwrap_or_else(|| NUMBERED.to_owned())
    }

    /// The service and the node at an address.
    pub(super) fn callee(&self, address: SocketAddr) -> (String, String) {
        let with_port = |host: &str| match address.port() {
            port @ ..EPHEMERAL => format!("{host}:{port}"),
            _ => host.to_owned(),
        };
        let ip = address.ip();
        let node = self.nodes.iter().find(|peer| peer.ips.contains(&ip)).map(|peer| peer.name.clone());
        match node {
            _ if ip.is_loopback() || ip.is_unspecified() => (with_port(LOOPBACK), self.own.clone()),
            Some(node) => (self.service(&node).unwrap_or_else(|| with_port(NUMBERED)), node),
            None => (with_port(&ip.to_string()), ip.to_string()),
        }
    }

    /// The point at which this node sends a request to an address.
    pub(in crate::agent::points) fn point(&self, address: SocketAddr, mut call: RemoteCall) -> Point {
        let (to, peer) = self.callee(address);
        (call.from, call.to) = (self.caller(), to);
        let (key, remote, peer) = (call.key(), Some(call), Some(peer));
        Point { file: key.clone(), key, call: "request".to_owned(), stack: Vec::new(), remote, peer }
    }
}

impl Request {
    /// The call, without its caller and its callee.
    pub(in crate::agent::points) fn call(&self) -> RemoteCall {
        let mut call = RemoteCall::default();
        (call.name, call.protocol) = (self.name.clone(), self.protocol.to_owned());
        (call.has_reply, call.is_read_only, call.lease_ms) =
            (self.has_reply, self.is_read_only, self.lease_ms);
        call
    }
}

impl Point {
    /// Whether it is the reply of a call to a service.
    pub fn is_reply(&self) -> bool {
        self.key.starts_with(REPLY)
    }

    /// The point at the reply to this request.
    pub(in crate::agent::points) fn at_reply(self) -> Point {
        Point { key: format!("{REPLY}{}", self.key), call: "reply".to_owned(), ..self }
    }
}

/// Selects calls to services: `[reply:][http:]FROM>TO [NAME]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallPattern {
    /// Whether it selects the replies instead of the requests.
    pub is_reply: bool,
    /// Whether it selects only HTTP/1.
    pub is_http: bool,
    /// The caller and the callee: each a service or a node, and may contain `*`. The callee may have a port.
    ends: [String; 2],
    /// Empty for any request but those that set up a connection. A single word also selects the longer names
    /// that begin with it.
    name: String,
}

impl CallPattern {
    /// The callers and callees that must be names of nodes or services, since they have no other meaning.
    pub fn nodes(&self) -> impl Iterator<Item = &str> {
        let is_name = |host: &&str| {
            ![NUMBERED, LOOPBACK].contains(host)
                && !host.contains(['*', ':'])
                && host.parse::<IpAddr>().is_err()
        };
        self.ends.iter().map(|end| host(end)).filter(is_name)
    }

    /// Whether the pattern selects a request of the node `peers.own` to an address, or its reply.
    pub(in crate::agent::points) fn matches(
        &self,
        peers: &Peers,
        address: SocketAddr,
        request: &Request,
    ) -> bool {
        let ([from, to], name) = (&self.ends, &self.name);
        let verb = request.name.split(' ').next().unwrap_or_default();
        let is_named =
            if name.is_empty() { !request.is_setup } else { glob(name, &request.name) || glob(name, verb) };
        let is_on_link = || {
            let (callee, peer) = peers.callee(address);
            let is_callee = |host: &str| glob(to, host) || glob(to, &format!("{host}:{}", address.port()));
            (glob(from, &peers.caller()) || glob(from, &peers.own))
                && (is_callee(host(&callee)) || is_callee(&peer))
        };
        is_named
            && (request.has_reply || !self.is_reply)
            && (request.protocol == "http" || !self.is_http)
            && is_on_link()
    }
}

/// A callee without its port.
fn host(callee: &str) -> &str {
    callee.rsplit_once(':').map_or(callee, |(host, _)| host)
}

impl FromStr for CallPattern {
    type Err = Error;

    fn from_str(text: &str) -> Result<CallPattern> {
        let mut words = text.split_whitespace();
        let mut link = words.next().unwrap_or_default();
        let [is_reply, is_http] =
            [REPLY, HTTP].map(|prefix| link.strip_prefix(prefix).map(|rest| link = rest).is_some());
        let (from, to) = link.split_once('>').unwrap_or_default();
        ensure!(
            !from.is_empty() && !to.is_empty() && !to.contains('>'),
            "a call is written FROM>TO NAME, such as `api>db COMMIT`, and * stands for any service"
        );
        let (ends, name) = ([from, to].map(str::to_owned), Vec::from_iter(words).join(" "));
        Ok(CallPattern { is_reply, is_http, ends, name })
    }
}

impl fmt::Display for CallPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CallPattern { is_reply, is_http, ends: [from, to], name } = self;
        let [reply, http, space] = [(REPLY, *is_reply), (HTTP, *is_http), (" ", !name.is_empty())]
            .map(|(text, is_there)| if is_there { text } else { "" });
        write!(f, "{reply}{http}{from}>{to}{space}{name}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent::points::{Pattern, Peer};
    use crate::wiring::ip;

    /// The nodes as the second of them knows them.
    fn peers(names: [&str; 3]) -> Peers {
        let peer = |(name, number): (&str, u8)| Peer { name: name.to_owned(), ips: vec![ip(number).into()] };
        Peers { own: names[1].to_owned(), nodes: names.into_iter().zip(1..).map(peer).collect() }
    }

    fn request() -> Request {
        let name = "SELECT stock FOR UPDATE".to_owned();
        Request { protocol: "postgres", name, has_reply: true, ..Request::default() }
    }

    #[test]
    fn a_call_is_named_after_services_or_else_after_its_port() {
        let link = |names, to| {
            peers(names)
                .point(SocketAddr::new(to, 5432), request().call())
                .key
                .replace(" SELECT stock FOR UPDATE", "")
        };
        assert_eq!(link(["api-1", "api-2", "db"], ip(3).into()), "api>db");
        assert_eq!(link(["api-1", "api-2", "db"], [127, 0, 0, 1].into()), "api>localhost:5432");
        assert_eq!(link(["api-1", "api-2", "db"], ip(9).into()), "api>10.92.0.9:5432");
        assert_eq!(link(["n1", "n2", "n3"], ip(3).into()), "node>node:5432");
    }

    #[test]
    fn a_pattern_selects_by_service_node_and_name() {
        let matches = |text: &str, request: &Request| {
            let (pattern, peers) = (text.parse::<Pattern>().unwrap(), peers(["api-1", "api-2", "db"]));
            assert_eq!(pattern.to_string(), text);
            pattern.remote().unwrap().matches(&peers, (ip(3), 5432).into(), request)
        };
        for (text, expected) in [
            ("api>db SELECT stock FOR UPDATE#2", true),
            ("reply:api-2>db SELECT", true),
            ("*>*", true),
            ("api>db * FOR UPDATE", true),
            ("api>db SELECT stock", false),
            ("api-1>db", false),
            ("db>api", false),
            ("api>db:5432", true),
            ("api>db:5433", false),
            ("reply:http:api>db", false),
        ] {
            assert_eq!(matches(text, &request()), expected, "{text}");
        }
        let handshake = Request { name: "handshake".to_owned(), is_setup: true, ..request() };
        assert!(matches("api>db handshake", &handshake) && !matches("api>db", &handshake));
        for text in ["api > db", ">db", "a>b>c"] {
            assert!(text.parse::<Pattern>().unwrap_err().to_string().contains("FROM>TO NAME"), "{text}");
        }
    }
}
