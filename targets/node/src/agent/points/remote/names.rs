//! The keys of calls to services, and the patterns that select them.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use anyhow::{Error, Result, ensure};
use squall_history::RemoteCall;
use squall_history::call_acts::{Edit, TEST, TEST_NODE, covers};
use squall_history::node_names::{are_named, service};
use squall_history::text::glob;
use squall_wire::{Call, Effect};

use crate::agent::points::request::{Peers, Point, Route};
use crate::agent::points::site::EPHEMERAL;
use crate::wiring::{behind_published, is_outside};

/// The prefix of a key or a pattern that stands for the reply of a call.
const REPLY: &str = "reply:";

/// The prefix of a pattern that selects only HTTP/1 calls.
const HTTP: &str = "http:";

/// The prefix of a name that selects only the calls that are listed under it.
const EXACT: char = '=';
/// The service of all nodes that have only numbers.
const NUMBERED: &str = "node";

/// The service of a caller's own loopback addresses.
const LOOPBACK: &str = "localhost";

impl Peers {
    /// The service that a node belongs to: `api` for `api-2`. `None` if the nodes have only numbers.
    fn service(&self, node: &str) -> Option<String> {
        let names = Vec::from_iter(
            self.nodes.iter().filter(|peer| !peer.ips.iter().copied().any(is_outside)).map(|peer| &peer.name),
        );
        are_named(&names).then(|| service(node).to_owned())
    }

    fn has_address(&self, node: &str, address: &str) -> bool {
        address
            .parse()
            .is_ok_and(|ip| self.nodes.iter().any(|peer| peer.name == node && peer.ips.contains(&ip)))
    }

    /// All calls of a node that faults spare count as those of the test.
    fn is_test(&self, route: Route) -> bool {
        route.is_test || self.own == TEST_NODE
    }

    /// The service and the node of the caller, and those of the callee.
    pub(super) fn ends(&self, route: Route, is_pushed: bool) -> [(String, String); 2] {
        let own = if self.is_test(route) { Some(TEST.to_owned()) } else { self.service(&self.own) };
        let (own, other) =
            ((own.unwrap_or_else(|| NUMBERED.to_owned()), self.own.clone()), self.at(route.peer));
        if is_pushed { [other, own] } else { [own, other] }
    }

    /// The service and the node at an address.
    fn at(&self, address: SocketAddr) -> (String, String) {
        let address = behind_published(address).unwrap_or(address);
        let with_port = |host: &str| match address.port() {
            port @ ..EPHEMERAL => format!("{host}:{port}"),
            _ => host.to_owned(),
        };
        let ip = address.ip();
        let node = self.nodes.iter().find(|peer| peer.ips.contains(&ip)).map(|peer| peer.name.clone());
        match node {
            _ if ip.is_loopback() || ip.is_unspecified() => (with_port(LOOPBACK), self.own.clone()),
            Some(name) if is_outside(ip) => (name.clone(), name),
            Some(node) => (self.service(&node).unwrap_or_else(|| with_port(NUMBERED)), node),
            None => (with_port(&ip.to_string()), ip.to_string()),
        }
    }

    /// The call with its caller and its callee.
    pub(super) fn placed(&self, route: Route, mut call: RemoteCall) -> RemoteCall {
        [(call.from, _), (call.to, _)] = self.ends(route, call.is_pushed);
        call.is_of_test = self.is_test(route);
        call
    }

    /// The point at the request of a call.
    pub(in crate::agent::points) fn point(&self, route: Route, call: RemoteCall) -> Point {
        let call = self.placed(route, call);
        let (key, remote, peer) = (call.key(), Some(call), Some(self.at(route.peer).1));
        Point { file: key.clone(), key, call: "request".to_owned(), remote, peer, ..Point::default() }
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

/// Selects calls to services: `[reply:][http:][EDIT:]FROM>TO [[=]NAME]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallPattern {
    /// Whether it selects the replies instead of the requests.
    pub is_reply: bool,
    /// Whether it selects only HTTP/1.
    pub is_http: bool,
    /// It selects only the calls that can get this edit.
    pub edit: Option<Edit>,
    /// The caller and the callee: each a service, a node or its address. A name may contain `*`, and the callee may
    /// have a port.
    ends: [String; 2],
    /// Empty for any request but those that set up a connection. A single word also selects the longer names
    /// that begin with it.
    name: String,
}

impl CallPattern {
    /// The callers and callees that must be names of nodes or services, since they have no other meaning.
    pub fn nodes(&self) -> impl Iterator<Item = &str> {
        // Addresses and the names of outside services have dots or colons.
        let is_name = |host: &&str| ![NUMBERED, LOOPBACK].contains(host) && !host.contains(['*', ':', '.']);
        self.ends.iter().map(|end| host(end)).filter(is_name)
    }

    /// Whether it names neither a callee nor a call.
    pub fn is_broad(&self) -> bool {
        self.ends[1] == "*" && self.name.is_empty()
    }

    /// Whether it selects calls by their position, so that the boundaries between sends matter.
    pub fn is_positional(&self) -> bool {
        self.name.trim_start_matches(EXACT).split(' ').next() == Some("send")
    }

    pub(in crate::agent::points) fn exact_name(&self) -> Option<&str> {
        self.name.strip_prefix(EXACT)
    }

    /// Takes over the restrictions of another pattern that has selected the call with this key.
    pub fn restrict_like(&mut self, other: &CallPattern) {
        self.edit = other.edit;
        if other.exact_name().is_some() {
            self.name.clone_from(&other.name);
        }
    }

    /// Whether it has the caller and the callee of the requests, or of the pushed messages, on a route of `peers.own`.
    pub(in crate::agent::points) fn is_on(&self, peers: &Peers, route: Route, is_pushed: bool) -> bool {
        let [client, server] = [is_pushed, !is_pushed].map(|is_second| &self.ends[usize::from(is_second)]);
        let [(own_service, own), (service, peer)] = peers.ends(route, false);
        let is_server =
            |host: &str| glob(server, host) || glob(server, &format!("{host}:{}", route.peer.port()));
        // `*` stands for the services, and not for the test.
        let is_client = if peers.is_test(route) {
            client == TEST
        } else {
            glob(client, &own_service) || glob(client, &own) || peers.has_address(&own, client)
        };
        let is_address = || peers.has_address(&peer, host(server)) && is_server(host(server));
        is_client && (is_server(host(&service)) || is_server(&peer) || is_address())
    }

    /// Whether it selects a request or a reply on a route of the node `peers.own`.
    pub(in crate::agent::points) fn matches(
        &self,
        peers: &Peers,
        route: Route,
        call: &Call,
        is_reply: bool,
    ) -> bool {
        let selects = |name: &str| {
            glob(&self.name, name) || glob(&self.name, name.split(' ').next().unwrap_or_default())
        };
        let is_named = || match self.exact_name() {
            Some(name) => covers(name, &call.name),
            None if self.name.is_empty() => call.effect != Effect::Setup,
            None => call.names().any(selects),
        };
        self.is_reply == is_reply
            && (call.protocol == "http" || !self.is_http)
            && is_named()
            && self.is_on(peers, route, call.is_pushed)
            && self.edit.is_none_or(|edit| call.traits().resolve(edit, self.is_reply).is_some())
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
        let edit = link.split_once(':').and_then(|(word, rest)| Edit::named(word).inspect(|_| link = rest));
        let (from, to) = link.split_once('>').unwrap_or_default();
        ensure!(
            !from.is_empty() && !to.is_empty() && !to.contains('>'),
            "a call is written FROM>TO NAME, such as `api>db COMMIT`, and * stands for any service"
        );
        let (ends, name) = ([from, to].map(str::to_owned), Vec::from_iter(words).join(" "));
        Ok(CallPattern { is_reply, is_http, edit, ends, name })
    }
}

impl fmt::Display for CallPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CallPattern { is_reply, is_http, edit, ends: [from, to], name } = self;
        let [reply, http, space] = [(REPLY, *is_reply), (HTTP, *is_http), (" ", !name.is_empty())]
            .map(|(text, is_there)| if is_there { text } else { "" });
        let edit = edit.map(|edit| format!("{edit}:")).unwrap_or_default();
        write!(f, "{reply}{http}{edit}{from}>{to}{space}{name}")
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;
    use crate::agent::points::{Pattern, Peer};
    use crate::wiring::ip;

    /// The nodes as the second of them knows them.
    fn peers(names: [&str; 3]) -> Peers {
        let peer = |(name, number): (&str, u8)| Peer { name: name.to_owned(), ips: vec![ip(number).into()] };
        Peers { own: names[1].to_owned(), nodes: names.into_iter().zip(1..).map(peer).collect() }
    }

    fn request() -> Call {
        let mut call = Call::default();
        (call.protocol, call.name, call.effect) =
            ("postgres", "SELECT stock FOR UPDATE".to_owned(), Effect::Write);
        call
    }

    fn route(to: IpAddr) -> Route {
        Route { peer: (to, 5432).into(), is_test: false }
    }

    #[test]
    fn a_call_is_named_after_services_or_else_after_its_port() {
        let link = |names, to| {
            peers(names).point(route(to), request().recorded()).key.replace(" SELECT stock FOR UPDATE", "")
        };
        assert_eq!(link(["api-1", "api-2", "db"], ip(3).into()), "api>db");
        assert_eq!(link(["api-1", "api-2", "db"], [127, 0, 0, 1].into()), "api>localhost:5432");
        assert_eq!(link(["api-1", "api-2", "db"], ip(9).into()), "api>10.92.0.9:5432");
        assert_eq!(link(["n1", "n2", "n3"], ip(3).into()), "node>node:5432");
    }

    #[test]
    fn a_pattern_selects_by_service_node_and_name() {
        let matches = |text: &str, request: &Call| {
            let (pattern, peers) = (text.parse::<Pattern>().unwrap(), peers(["api-1", "api-2", "db"]));
            assert_eq!(pattern.to_string(), text);
            pattern.remote().unwrap().matches(&peers, route(ip(3).into()), request, text.starts_with(REPLY))
        };
        for (text, expected) in [
            ("api>db SELECT stock FOR UPDATE#2", true),
            ("reply:api-2>db SELECT", true),
            ("*>*", true),
            ("api>db * FOR UPDATE", true),
            ("api>db SELECT stock", false),
            ("api-1>db", false),
            ("db>api", false),
            ("api>db =SELECT * FOR UPDATE", true),
            ("api>db =SELECT *", false),
            ("error=readonly:api>db", false),
            ("api>db:5432", true),
            ("api>db:5433", false),
            ("reply:http:api>db", false),
        ] {
            assert_eq!(matches(text, &request()), expected, "{text}");
        }
        let (mut handshake, mut pushed) = (request(), request());
        (handshake.name, handshake.effect, pushed.is_pushed) = ("handshake".to_owned(), Effect::Setup, true);
        assert!(matches("db>api", &pushed) && !matches("api>db", &pushed));
        assert!(matches("api>db handshake", &handshake) && !matches("api>db", &handshake));
        for text in ["api > db", ">db", "a>b>c"] {
            assert!(text.parse::<Pattern>().unwrap_err().to_string().contains("FROM>TO NAME"), "{text}");
        }
    }
}
