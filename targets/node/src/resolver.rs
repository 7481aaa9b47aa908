//! The DNS resolver of a compose stack. Each node and the controller run one on loopback, at the address of Docker's.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::{fs, thread};

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};
use simple_dns::rdata::{PTR, RData};
use simple_dns::{CLASS, Name, Packet, PacketFlag, QTYPE, RCODE, ResourceRecord, TYPE};
use squall_history::parallel::Locked;

use crate::isolation::mounts::SHARED;
use crate::wiring::UNUSED_IP;

const ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
/// The port of DNS.
pub const PORT: u16 = 53;

/// How long a program may cache an answer. Docker's resolver gives the same.
const TTL_S: u32 = 600;

/// A stale answer expires soon, so that a program that obeys the time to live recovers when the fault is healed.
const STALE_TTL_S: u32 = 1;

/// The answers of a resolver.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Names {
    /// The addresses of each name. Names are in lower case.
    pub addresses: BTreeMap<String, Vec<Ipv4Addr>>,
    /// The name of each address, for reverse lookups.
    pub owners: BTreeMap<Ipv4Addr, String>,
    /// The numbered name of the node of each address that is left out during the node's [`Absence`].
    pub nodes: Vec<(Ipv4Addr, String)>,
    /// The service whose lookups of outside names are recorded. Empty for the controller.
    pub asker: String,
}

/// Why no service runs on a node. It is a file in the cell's memory, so that all resolvers know it at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absence {
    Exited,
    /// squall has stopped the service.
    Stopped,
}

impl Absence {
    const ALL: [Absence; 2] = [Absence::Exited, Absence::Stopped];

    fn path(self, node: &str) -> PathBuf {
        Path::new(SHARED).join(format!(".{node}-{self:?}"))
    }

    /// Publishes the state of the node with this numbered name.
    pub(crate) fn publish(node: &str, absence: Option<Absence>) {
        // Without the file, the node merely stays in the answers.
        let _ = absence.map(|absence| fs::write(absence.path(node), ""));
        Absence::ALL.into_iter().filter(|other| Some(*other) != absence).for_each(|other| other.end(node));
    }

    /// Makes a node's names resolve again, if it is absent for this reason.
    pub fn end(self, node: &str) {
        let _ = fs::remove_file(self.path(node));
    }
}

/// `None` until the resolver of this process is started.
static NAMES: Mutex<Option<Names>> = Mutex::new(None);

/// The fault in force. It is kept apart from the names, which are set again when a service restarts.
static OUTAGE: Mutex<Option<Outage>> = Mutex::new(None);

/// The way in which a lookup fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Failure {
    /// The query gets no answer.
    Timeout,
    /// The answer says that the name does not exist.
    Nxdomain,
    /// The answer has an address that no node has.
    Stale,
}

/// A fault of the resolver, with its counters.
#[derive(Debug)]
#[non_exhaustive]
pub struct Outage {
    pub failure: Failure,
    /// The only name that fails, with or without a domain after it.
    name: Option<String>,
    /// The number of queries since the fault began.
    pub queries: u64,
    /// The number of queries whose answer the fault has withheld or changed.
    pub failed: u64,
}

impl Outage {
    fn new(failure: Failure, name: Option<&str>) -> Outage {
        Outage { failure, name: name.map(str::to_lowercase), queries: 0, failed: 0 }
    }

    /// Makes the lookups of one name, or of all, fail in the resolver of this process.
    ///
    /// # Errors
    /// This process has no resolver, or its resolver does not have the name.
    pub fn begin(failure: Failure, name: Option<&str>) -> Result<()> {
        let (outage, names) = (Outage::new(failure, name), NAMES.locked());
        let mut known = names.as_ref().context("the node has no resolver")?.addresses.keys();
        ensure!(
            known.any(|known| outage.covers(known)),
            "the resolver does not have the name {}",
            name.unwrap_or_default()
        );
        *OUTAGE.locked() = Some(outage);
        Ok(())
    }

    /// Ends the fault in force, and returns it.
    pub fn end() -> Option<Outage> {
        OUTAGE.locked().take()
    }

    fn covers(&self, asked: &str) -> bool {
        let is_within = |name: &String| {
            asked.strip_prefix(name.as_str()).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        self.name.as_ref().is_none_or(is_within)
    }

    /// Counts a query, and returns how it fails. `exists` and `has_address` describe the true answer.
    fn failure_of(&mut self, asked: &str, exists: bool, has_address: bool) -> Option<Failure> {
        let changes_answer = match self.failure {
            Failure::Timeout => true,
            Failure::Nxdomain => exists,
            Failure::Stale => has_address,
        };
        let fails = changes_answer && self.covers(asked);
        self.queries += 1;
        self.failed += u64::from(fails);
        fails.then_some(self.failure)
    }
}

/// The text of an `/etc/resolv.conf` that names the resolver.
pub fn configuration() -> String {
    format!("nameserver {ADDRESS}\noptions ndots:0\n")
}

impl Names {
    /// Makes the resolver of this network namespace give these answers from now on. The first call starts it.
    pub(crate) fn serve(self) -> Result<()> {
        let mut names = NAMES.locked();
        if names.is_none() {
            let socket = UdpSocket::bind((ADDRESS, PORT)).context("starting the resolver")?;
            thread::Builder::new().name("resolver".into()).spawn(move || answer_queries(&socket))?;
        }
        *names = Some(self);
        Ok(())
    }

    /// The names as lines of a hosts file.
    pub fn hosts(&self) -> String {
        let lines =
            self.addresses.iter().flat_map(|(name, all)| all.iter().map(move |ip| format!("{ip} {name}\n")));
        lines.collect()
    }

    /// The addresses of a name, without those of dead replicas. The name of a node itself always has its address.
    fn living(&self, name: &str) -> Vec<Ipv4Addr> {
        let is_absent = |node: &str| node != name && Absence::ALL.iter().any(|it| it.path(node).exists());
        let is_dead =
            |address: &Ipv4Addr| self.nodes.iter().any(|(own, node)| own == address && is_absent(node));
        self.addresses.get(name).into_iter().flatten().copied().filter(|address| !is_dead(address)).collect()
    }

    /// The reply to a query. Successive turns rotate the addresses of a name, so that replicas share the load.
    fn reply(&self, query: &[u8], turn: usize, outage: Option<&mut Outage>) -> Option<Vec<u8>> {
        let query = Packet::parse(query).ok()?;
        let question = query.questions.first()?.clone();
        let name = question.qname.to_string().to_lowercase();
        let mut reply = Packet::new_reply(query.id());
        reply.set_flags(PacketFlag::RECURSION_DESIRED | PacketFlag::RECURSION_AVAILABLE);
        let record = |data| ResourceRecord::new(question.qname.clone(), CLASS::IN, TTL_S, data);
        let owner = reversed(&name).and_then(|ip| self.owners.get(&ip));
        let addresses = Some(self.living(&name)).filter(|all| !all.is_empty());
        let exists = addresses.is_some() || owner.is_some();
        let asks_address = matches!(question.qtype, QTYPE::TYPE(TYPE::A) | QTYPE::ANY);
        if !self.asker.is_empty() && !self.addresses.contains_key(&name) {
            crate::outside::note_lookup(&self.asker, &name);
        }
        let addresses = addresses.filter(|_| asks_address);
        let failure = outage.and_then(|outage| outage.failure_of(&name, exists, addresses.is_some()));
        match (failure, addresses, owner) {
            (Some(Failure::Timeout), ..) => return None,
            (Some(Failure::Nxdomain), ..) => *reply.rcode_mut() = RCODE::NameError,
            (Some(Failure::Stale), ..) => {
                let mut stale = record(RData::A(UNUSED_IP.into()));
                stale.ttl = STALE_TTL_S;
                reply.answers.push(stale);
            }
            (None, Some(all), _) => {
                let rotated = all.iter().cycle().skip(turn % all.len().max(1)).take(all.len());
                reply.answers.extend(rotated.map(|&ip| record(RData::A(ip.into()))));
            }
            (None, _, Some(owner)) if question.qtype == QTYPE::TYPE(TYPE::PTR) => {
                reply.answers.push(record(RData::PTR(PTR(Name::new_unchecked(owner)))));
            }
            _ if !exists => *reply.rcode_mut() = RCODE::NameError,
            // The name exists, but has no record of this type.
            _ => {}
        }
        reply.questions.push(question);
        reply.build_bytes_vec_compressed().ok()
    }
}

/// The address that a name such as `4.0.92.10.in-addr.arpa` asks about.
fn reversed(name: &str) -> Option<Ipv4Addr> {
    let ip: Ipv4Addr = name.strip_suffix(".in-addr.arpa")?.parse().ok()?;
    Some(ip.to_bits().swap_bytes().into())
}

fn answer_queries(socket: &UdpSocket) {
    let mut query = [0; 1500];
    // A program asks for IPv4 and IPv6 addresses in a pair of queries, which must count as one turn.
    for turn in (0..).flat_map(|turn| [turn, turn]) {
        let Ok((length, sender)) = socket.recv_from(&mut query) else { continue };
        let answer = |names: &Names| names.reply(&query[..length], turn, OUTAGE.locked().as_mut());
        let reply = NAMES.locked().as_ref().and_then(answer);
        // A program whose reply is lost asks again.
        let _ = reply.map(|reply| socket.send_to(&reply, sender));
    }
}

#[cfg(test)]
mod tests {
    use simple_dns::Question;

    use super::*;

    fn names() -> Names {
        let [one, two] = [1, 2].map(|last| Ipv4Addr::new(10, 0, 0, last));
        let addresses = [("my_db", vec![one, two]), ("my_db.inner", vec![one]), ("my_db2", vec![two])];
        Names {
            nodes: Vec::new(),
            asker: String::new(),
            addresses: addresses.map(|(name, all)| (name.to_owned(), all)).into(),
            owners: [(two, "shop-my_db-2.shop_default".to_owned())].into(),
        }
    }

    /// The code and the records of the reply to a query.
    fn answer(name: &str, kind: TYPE, turn: usize, outage: Option<&mut Outage>) -> String {
        let mut query = Packet::new_query(7);
        query.questions.push(Question::new(Name::new_unchecked(name), kind.into(), CLASS::IN.into(), false));
        let Some(reply) = names().reply(&query.build_bytes_vec().unwrap(), turn, outage) else {
            return "no reply".to_owned();
        };
        let reply = Packet::parse(&reply).unwrap();
        let text = |record: &ResourceRecord<'_>| match &record.rdata {
            RData::A(it) if record.ttl != TTL_S => {
                format!("{} for {} s", Ipv4Addr::from(it.address), record.ttl)
            }
            RData::A(it) => Ipv4Addr::from(it.address).to_string(),
            RData::PTR(it) => it.0.to_string(),
            other => panic!("{other:?}"),
        };
        format!("{:?} {}", reply.rcode(), Vec::from_iter(reply.answers.iter().map(text)).join(" "))
    }

    #[test]
    fn a_name_has_all_its_addresses_and_an_unknown_name_does_not_exist() {
        let ask = |name, kind, turn| answer(name, kind, turn, None);
        assert_eq!(ask("My_DB", TYPE::A, 0), "NoError 10.0.0.1 10.0.0.2");
        assert_eq!(ask("my_db", TYPE::A, 1), "NoError 10.0.0.2 10.0.0.1");
        assert_eq!(ask("my_db", TYPE::AAAA, 0), "NoError ");
        assert_eq!(ask("2.0.0.10.in-addr.arpa", TYPE::PTR, 0), "NoError shop-my_db-2.shop_default");
        assert_eq!(ask("other", TYPE::A, 0), "NameError ");
        assert_eq!(names().reply(b"no query", 0, None), None);
    }

    #[test]
    fn a_fault_counts_only_the_answers_that_it_changes() {
        let stale = "NoError 10.92.0.253 for 1 s";
        let (silent, missing, second) = ("no reply", "NameError ", "NoError 10.0.0.2");
        for (failure, name, expected, failed) in [
            (Failure::Timeout, None, [silent; 5], 5),
            (Failure::Timeout, Some("My_db"), [silent, silent, silent, second, missing], 3),
            (Failure::Nxdomain, None, [missing; 5], 4),
            (Failure::Stale, None, [stale, "NoError ", stale, stale, missing], 3),
            (Failure::Stale, Some("my_db"), [stale, "NoError ", stale, second, missing], 2),
        ] {
            let mut outage = Outage::new(failure, name);
            let queries = [
                ("my_db", TYPE::A),
                ("my_db", TYPE::AAAA),
                ("my_db.inner", TYPE::A),
                ("my_db2", TYPE::A),
                ("other", TYPE::A),
            ];
            let answers = queries.map(|(asked, kind)| answer(asked, kind, 0, Some(&mut outage)));
            assert_eq!(answers, expected, "{outage:?}");
            assert_eq!((outage.queries, outage.failed), (5, failed), "{outage:?}");
        }
    }
}
