//! The keys of calls to services, and the patterns that select them.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use anyhow::{Error, Result, ensure};
use serde::{Deserialize, Serialize};
use squall_history::node_names::{are_named, with_groups};
use squall_history::text::glob;

use crate::agent::points::Point;
use crate::agent::points::protocols::Request;
use crate::agent::points::site::EPHEMERAL;

/// The prefix of a key or a pattern that stands for the reply of a call.
const REPLY: &str = "reply:";

/// The prefix of a pattern that selects only HTTP/1 calls.
const HTTP: &str = "http:";

/// The service of all nodes that have only numbers.
const NUMBERED: &str = "node";

/// The service of a caller's own loopback addresses.
const LOOPBACK: &str = "localhost";

/// A kind of call from one service to another.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteCall {
    /// The calling service.
    pub from: String,
    /// The called service, with the port if the service has no name of its own.
    pub to: String,
    /// The request, without ids and literals.
    pub name: String,
    /// The name of the protocol, in lower case.
    pub protocol: String,
    /// Whether the server replies to the request.
    pub has_reply: bool,
    /// Whether the protocol says that the request changes nothing.
    pub is_read_only: bool,
    /// The expiry time that the request sets, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
}

/// The nodes of a cluster, as one of them needs to know them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peers {
    /// The name of the node itself.
    pub own: String,
    /// All nodes, in the order of the cluster.
    pub nodes: Vec<Peer>,
}

/// A node that may be called.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// Its name.
    pub name: String,
    /// Its addresses.
    pub ips: Vec<IpAddr>,
}

impl Peers {
    /// The service that a node belongs to: `api` for `api-2`. `None` if the nodes have only numbers.
    fn service(&self, node: &str) -> Option<String> {
        let names = Vec::from_iter(self.nodes.iter().map(|peer| &peer.name));
        are_named(&names).then(|| with_groups(&[node])[0].to_owned())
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
    pub(in crate::agent::points) fn point(&self, address: SocketAddr, request: &Request) -> Point {
        let from = self.service(&self.own).unwrap_or_else(|| NUMBERED.to_owned());
        let (to, peer) = self.callee(address);
        let &Request { protocol, ref name, has_reply, is_read_only, lease_ms } = request;
        let key = format!("{from}>{to} {name}");
        let (name, protocol) = (name.clone(), protocol.to_owned());
        let remote = Some(RemoteCall { from, to, name, protocol, has_reply, is_read_only, lease_ms });
        Point {
            file: key.clone(),
            key,
            call: "request".to_owned(),
            stack: Vec::new(),
            remote,
            peer: Some(peer),
        }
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
    /// The caller and the callee: each a service or a node, and may contain `*`.
    ends: [String; 2],
    /// Empty for any name. A single word also selects the longer names that begin with it.
    name: String,
}

impl CallPattern {
    /// The callers and callees that must be names of nodes or services, since they have no other meaning.
    pub fn nodes(&self) -> impl Iterator<Item = &str> {
        let is_name = |end: &&str| {
            ![NUMBERED, LOOPBACK].contains(end) && !end.contains(['*', ':']) && end.parse::<IpAddr>().is_err()
        };
        self.ends.iter().map(String::as_str).filter(is_name)
    }

    /// Whether the pattern selects the request at this point, or its reply. `own` is the calling node.
    pub(in crate::agent::points) fn matches(&self, point: &Point, own: &str) -> bool {
        let (Some(call), Some(peer)) = (&point.remote, &point.peer) else { return false };
        let ([from, to], name) = (&self.ends, &self.name);
        let host = call.to.rsplit_once(':').map_or(&*call.to, |(host, _)| host);
        let verb = call.name.split(' ').next().unwrap_or_default();
        (call.has_reply || !self.is_reply)
            && (call.protocol == "http" || !self.is_http)
            && [&call.from, own].iter().any(|it| glob(from, it))
            && [&call.to, host, peer].iter().any(|it| glob(to, it))
            && (name.is_empty() || glob(name, &call.name) || glob(name, verb))
    }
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
    use crate::agent::points::Pattern;
    use crate::wiring::ip;

    fn point(names: [&str; 3], to: IpAddr) -> Point {
        let peer = |(name, number): (&str, u8)| Peer { name: name.to_owned(), ips: vec![ip(number).into()] };
        let peers = Peers { own: names[1].to_owned(), nodes: names.into_iter().zip(1..).map(peer).collect() };
        let name = "SELECT stock FOR UPDATE".to_owned();
        let request =
            Request { protocol: "postgres", name, has_reply: true, is_read_only: false, lease_ms: None };
        peers.point(SocketAddr::new(to, 5432), &request)
    }

    #[test]
    fn a_call_is_named_after_services_or_else_after_its_port() {
        let link = |names, to| point(names, to).key.replace(" SELECT stock FOR UPDATE", "");
        assert_eq!(link(["api-1", "api-2", "db"], ip(3).into()), "api>db");
        assert_eq!(link(["api-1", "api-2", "db"], [127, 0, 0, 1].into()), "api>localhost:5432");
        assert_eq!(link(["api-1", "api-2", "db"], ip(9).into()), "api>10.92.0.9:5432");
        assert_eq!(link(["n1", "n2", "n3"], ip(3).into()), "node>node:5432");
    }

    #[test]
    fn a_pattern_selects_by_service_node_and_name() {
        let point = point(["api-1", "api-2", "db"], ip(3).into());
        for (text, expected) in [
            ("api>db SELECT stock FOR UPDATE#2", true),
            ("reply:api-2>db SELECT", true),
            ("*>*", true),
            ("api>db * FOR UPDATE", true),
            ("api>db SELECT stock", false),
            ("api-1>db", false),
            ("db>api", false),
            ("reply:http:api>db", false),
        ] {
            let pattern: Pattern = text.parse().unwrap();
            let matches = pattern.remote().unwrap().matches(&point, "api-2");
            assert_eq!((matches, &*pattern.to_string()), (expected, text));
        }
        for text in ["api > db", ">db", "a>b>c"] {
            assert!(text.parse::<Pattern>().unwrap_err().to_string().contains("FROM>TO NAME"), "{text}");
        }
    }
}
