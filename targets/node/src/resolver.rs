//! The DNS resolver of a compose stack. Each node and the controller run one on loopback, at the address of Docker's.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, UdpSocket};
use std::sync::Mutex;
use std::thread;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use simple_dns::rdata::{PTR, RData};
use simple_dns::{CLASS, Name, Packet, PacketFlag, QTYPE, RCODE, ResourceRecord, TYPE};
use squall_history::parallel::Locked;

const ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
/// The port of DNS.
pub const PORT: u16 = 53;

/// How long a program may cache an answer. Docker's resolver gives the same.
const TTL_S: u32 = 600;

/// The answers of a resolver.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Names {
    /// The addresses of each name. Names are in lower case.
    pub addresses: BTreeMap<String, Vec<Ipv4Addr>>,
    /// The name of each address, for reverse lookups.
    pub owners: BTreeMap<Ipv4Addr, String>,
}

/// `None` until the resolver of this process is started.
static NAMES: Mutex<Option<Names>> = Mutex::new(None);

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

    /// The reply to a query. Successive turns rotate the addresses of a name, so that replicas share the load.
    fn reply(&self, query: &[u8], turn: usize) -> Option<Vec<u8>> {
        let query = Packet::parse(query).ok()?;
        let question = query.questions.first()?.clone();
        let name = question.qname.to_string().to_lowercase();
        let mut reply = Packet::new_reply(query.id());
        reply.set_flags(PacketFlag::RECURSION_DESIRED | PacketFlag::RECURSION_AVAILABLE);
        let record = |data| ResourceRecord::new(question.qname.clone(), CLASS::IN, TTL_S, data);
        let owner = reversed(&name).and_then(|ip| self.owners.get(&ip));
        match (question.qtype, self.addresses.get(&name), owner) {
            (QTYPE::TYPE(TYPE::A) | QTYPE::ANY, Some(all), _) => {
                let rotated = all.iter().cycle().skip(turn % all.len().max(1)).take(all.len());
                reply.answers.extend(rotated.map(|&ip| record(RData::A(ip.into()))));
            }
            (QTYPE::TYPE(TYPE::PTR), _, Some(owner)) => {
                reply.answers.push(record(RData::PTR(PTR(Name::new_unchecked(owner)))));
            }
            (_, None, None) => *reply.rcode_mut() = RCODE::NameError,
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
        let reply = NAMES.locked().as_ref().and_then(|names| names.reply(&query[..length], turn));
        // A program whose reply is lost asks again.
        let _ = reply.map(|reply| socket.send_to(&reply, sender));
    }
}

#[cfg(test)]
mod tests {
    use simple_dns::Question;

    use super::*;

    #[test]
    fn a_name_has_all_its_addresses_and_an_unknown_name_does_not_exist() {
        let [one, two] = [1, 2].map(|last| Ipv4Addr::new(10, 0, 0, last));
        let names = Names {
            addresses: [("my_db".to_owned(), vec![one, two])].into(),
            owners: [(two, "shop-my_db-2.shop_default".to_owned())].into(),
        };
        let ask = |name, kind: TYPE, turn| {
            let mut query = Packet::new_query(7);
            query.questions.push(Question::new(
                Name::new_unchecked(name),
                kind.into(),
                CLASS::IN.into(),
                false,
            ));
            let reply = names.reply(&query.build_bytes_vec().unwrap(), turn).unwrap();
            let reply = Packet::parse(&reply).unwrap();
            let text = |record: &ResourceRecord<'_>| match &record.rdata {
                RData::A(it) => Ipv4Addr::from(it.address).to_string(),
                RData::PTR(it) => it.0.to_string(),
                other => panic!("{other:?}"),
            };
            format!("{:?} {}", reply.rcode(), Vec::from_iter(reply.answers.iter().map(text)).join(" "))
        };
        assert_eq!(ask("My_DB", TYPE::A, 0), "NoError 10.0.0.1 10.0.0.2");
        assert_eq!(ask("my_db", TYPE::A, 1), "NoError 10.0.0.2 10.0.0.1");
        assert_eq!(ask("my_db", TYPE::AAAA, 0), "NoError ");
        assert_eq!(ask("2.0.0.10.in-addr.arpa", TYPE::PTR, 0), "NoError shop-my_db-2.shop_default");
        assert_eq!(ask("other", TYPE::A, 0), "NameError ");
        assert_eq!(names.reply(b"no query", 0), None);
    }
}
