//! The stand-ins for outside services: a service of the system, or a handler in the test program.

mod handler;
mod mail;
mod tls;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::sync::{Arc, Mutex, OnceLock};

use anyhow::{Context as _, Result, ensure};
use squall_history::parallel::Locked as _;
use squall_history::{Doubt, Subject, node_names, text};
use squall_node::outside::{self, NAMES_MAX, is_public_name};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

use self::tls::{Encryption, buffered};
use super::declared::Declared;
use super::program::{Session, TestProgram};
use crate::cluster::Cluster;
use crate::cluster::local::forward::{self, Forwards};

/// The ports of a name that is given without one.
const WEB: [u16; 2] = [80, 443];

/// The ports on which clients begin with TLS: HTTPS, SMTP, and the usual second port of HTTPS.
const WITH_TLS: [u16; 3] = [443, 465, 8443];

/// The outside services of a test. Clones share them.
#[derive(Clone, Default)]
pub struct Outside {
    /// By name and port.
    stand_ins: BTreeMap<(String, u16), StandIn>,
    declared: Option<Declared>,
    tls: Arc<OnceLock<TlsAcceptor>>,
    listeners: Arc<Mutex<Forwards>>,
    /// The names of the nodes, by address.
    callers: Arc<Mutex<BTreeMap<IpAddr, String>>>,
}

#[derive(Clone)]
enum StandIn {
    Service(String, u16),
    /// The handler with this name.
    Handler(String),
}

/// A stand-in of a running cluster.
#[derive(Clone)]
enum Destination {
    Replicas(Vec<SocketAddr>),
    Handler(Session, String),
}

fn with_port(text: &str) -> Option<(&str, u16)> {
    text.rsplit_once(':').and_then(|(name, port)| Some((name, port.parse().ok().filter(|&port| port != 0)?)))
}

impl Outside {
    pub(super) fn new(declared: Option<&Declared>, program: Option<&TestProgram>) -> Result<Outside> {
        let mut outside = Outside { declared: declared.cloned(), ..Outside::default() };
        for (name, service) in declared.iter().flat_map(|declared| &declared.outside) {
            let wrong =
                || format!("outside: write the stand-in for {name} as SERVICE:PORT, not as `{service}`");
            let (service, port) = with_port(service).with_context(wrong)?;
            outside.add(name, &StandIn::Service(service.to_owned(), port))?;
        }
        for name in program.into_iter().flat_map(TestProgram::handlers) {
            outside.add(name, &StandIn::Handler(name.to_owned()))?;
        }
        ensure!(outside.names().len() <= NAMES_MAX, "a test has at most {NAMES_MAX} outside names");
        Ok(outside)
    }

    fn add(&mut self, given: &str, stand_in: &StandIn) -> Result<()> {
        let (name, ports) = with_port(given).map_or((given, WEB.to_vec()), |(name, port)| (name, vec![port]));
        let name = name.to_lowercase();
        ensure!(
            is_public_name(&name),
            "write the outside name `{given}` like api.example.com or smtp.example.com:587"
        );
        for port in ports {
            let earlier = self.stand_ins.insert((name.clone(), port), stand_in.clone());
            ensure!(earlier.is_none(), "the outside name {given} has two stand-ins: keep one");
        }
        Ok(())
    }

    fn names(&self) -> BTreeSet<String> {
        self.stand_ins.keys().map(|(name, _)| name.clone()).collect()
    }

    pub fn is_empty(&self) -> bool {
        self.stand_ins.is_empty()
    }

    pub fn has_handlers(&self) -> bool {
        self.stand_ins.values().any(|it| matches!(it, StandIn::Handler(_)))
    }

    /// Checks that the services exist in a cluster with these nodes.
    pub fn check(&self, nodes: &[String]) -> Result<()> {
        for ((name, _), stand_in) in &self.stand_ins {
            if let StandIn::Service(service, _) = stand_in {
                node_names::find(service, nodes).with_context(|| format!("the stand-in for {name}"))?;
            }
        }
        Ok(())
    }

    /// Gives the names their addresses and their certificate. Call this before the nodes start.
    pub fn prepare(&self) -> Result<()> {
        if !self.is_empty() {
            let folders =
                self.declared.as_ref().map(|declared| declared.host.program_folders()).unwrap_or_default();
            let server =
                outside::set_up(Vec::from_iter(self.names()), &folders).context("outside services")?;
            self.tls.get_or_init(|| Arc::new(server).into());
        }
        Ok(())
    }

    /// Answers for the names from now on. Call this before the system starts, which may need them.
    pub fn serve(&self, cluster: &Cluster, program: Option<&Session>) -> Result<()> {
        let Some(acceptor) = self.tls.get() else { return Ok(()) };
        let addresses = BTreeMap::from_iter(outside::addresses());
        self.callers.locked().extend(cluster.nodes.iter().map(|node| (node.node.ip, node.name().to_owned())));
        for ((name, port), stand_in) in &self.stand_ins {
            let destination = match stand_in {
                StandIn::Service(service, port) => Destination::Replicas(cluster.replicas(service, *port)?),
                StandIn::Handler(name) => {
                    Destination::Handler(program.context("no test program runs")?.clone(), name.clone())
                }
            };
            let listener =
                TcpListener::bind((addresses[name], *port)).with_context(|| format!("{name}:{port}"))?;
            let acceptor = acceptor.clone();
            self.listeners.locked().serve(listener, move |client, turn| {
                destination.clone().serve(client, acceptor.clone(), turn)
            })?;
        }
        Ok(())
    }

    /// A doubt for each name whose certificate a caller has refused. `had_faults` says whether a fault may have ended
    /// some handshakes.
    pub fn refusals(&self, had_faults: bool) -> Vec<Doubt> {
        let callers = self.callers.locked();
        let mut doubts = Vec::new();
        for (name, address) in outside::addresses() {
            let refusing = outside::refusals(address.into(), had_faults);
            let names = Vec::from_iter(refusing.iter().map(|ip| callers.get(ip).map_or("the test", |it| it)));
            if !names.is_empty() {
                let sentence = format!(
                    "{} refused squall's TLS certificate for {name}: let that client use the system's root \
                     certificates, or a file that SSL_CERT_FILE or NODE_EXTRA_CA_CERTS names",
                    text::list(names)
                );
                doubts.push(Doubt::new(Subject::Outside, &format!("certificate of {name}"), sentence));
            }
        }
        doubts
    }
}

impl Destination {
    async fn serve(self, client: TcpStream, acceptor: TlsAcceptor, turn: usize) -> io::Result<()> {
        let (host, caller) = (client.local_addr()?, client.peer_addr()?);
        let encryption = Encryption { acceptor, host: host.ip(), caller: caller.ip() };
        let (client, starttls) = match WITH_TLS.contains(&host.port()) {
            true => (encryption.accept(buffered(client)).await?, None),
            false => (buffered(client), Some(encryption)),
        };
        match self {
            Destination::Replicas(all) => {
                mail::join(client, forward::connect(&all, turn).await?, starttls).await
            }
            Destination::Handler(program, name) => handler::serve(client, program, name).await,
        }
    }
}

/// A doubt for each outside name that services have looked up in vain.
pub(crate) fn unanswered() -> Vec<Doubt> {
    let mut doubts = Vec::new();
    for (name, services) in outside::unanswered() {
        let sentence = format!(
            "nothing answers for the outside name {name} (looked up by {}): name a stand-in in x-squall, as \
             `outside: {{{name}: SERVICE:PORT}}`, or give the test program a handler",
            text::list(services)
        );
        doubts.push(Doubt::new(Subject::Outside, &name, sentence));
    }
    doubts
}
