//! The networks of a compose stack: the addresses of its nodes, which of them reach each other, and the names that each
//! resolves.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use squall_node::outside;
use squall_node::resolver::{self, Names};
use squall_node::wiring::{Address, CONTROLLER_IP, NodeLayout, ip, numbered};

use super::project::values::{items, text};
use crate::spec::service::Service;

/// The subnet in which nodes have their addresses by number.
const OWN: Address = Address { ip: CONTROLLER_IP, prefix: 24 };

/// The nodes of a stack. Temporary ones come last.
#[derive(Debug, Default)]
pub(super) struct Networks(Vec<Member>);

#[derive(Debug)]
struct Member {
    layout: NodeLayout,
    service: Service,
    container_name: String,
    /// Its networks by their full names, each with its address and its names there.
    places: Vec<Place>,
}

#[derive(Debug)]
struct Place {
    network: String,
    address: Ipv4Addr,
    names: Vec<String>,
}

/// A network whose subnet the compose file gives.
struct Subnet {
    /// Its lowest address.
    base: Address,
    /// The part from which addresses are assigned.
    range: Address,
    gateway: Ipv4Addr,
}

impl Subnet {
    /// The first IPv4 subnet in the declaration of a network, or else the one around a fixed address.
    fn of(declared: &Value, fixed: Option<Ipv4Addr>) -> Option<Subnet> {
        let lowest = |ip: Ipv4Addr, prefix: u8| {
            let mask = u32::MAX.checked_shl(32_u32.checked_sub(prefix.into())?)?;
            Some(Address { ip: (ip.to_bits() & mask).into(), prefix })
        };
        let block = |value: &Value| {
            let (ip, prefix) = value.as_str()?.split_once('/')?;
            lowest(ip.parse().ok()?, prefix.parse().ok()?)
        };
        let pools = items(&declared["ipam"]["config"]);
        let pool = pools.iter().find(|pool| block(&pool["subnet"]).is_some()).unwrap_or(&Value::Null);
        let base = block(&pool["subnet"]).or_else(|| lowest(fixed?, 24))?;
        let gateway = pool["gateway"].as_str().and_then(|it| it.parse().ok());
        let gateway = gateway.unwrap_or(base.ip.to_bits().saturating_add(1).into());
        Some(Subnet { base, range: block(&pool["ip_range"]).unwrap_or(base), gateway })
    }

    fn free(&self, taken: &BTreeSet<Ipv4Addr>) -> Option<Ipv4Addr> {
        let all =
            (self.range.ip.to_bits()..=u32::MAX).map(Ipv4Addr::from).take_while(|&ip| self.range.covers(ip));
        all.filter(|ip| ![self.base.ip, self.gateway].contains(ip))
            .find(|ip| !taken.contains(ip) && !OWN.covers(*ip))
    }
}

impl Networks {
    /// Connects the nodes, each of which has a service and the index of its replica. `declared` is the top-level table
    /// `networks`.
    pub(super) fn new(
        project: &str,
        declared: &Value,
        nodes: Vec<(NodeLayout, &Service, usize)>,
    ) -> Result<Networks> {
        let all = Vec::from_iter(nodes.iter().flat_map(|(_, service, _)| &service.network.attachments));
        let mut taken = BTreeSet::new();
        for address in all.iter().filter_map(|it| it.address) {
            ensure!(
                !OWN.covers(address),
                "ipv4_address {address} is in 10.92.0.0/24, which squall uses itself"
            );
            ensure!(taken.insert(address), "ipv4_address {address} is given to several containers");
        }
        let mut members = Vec::new();
        for (mut layout, service, index) in nodes.iter().cloned() {
            let own = &service.network;
            let container_name = own
                .container_name
                .clone()
                .unwrap_or_else(|| format!("{project}-{}-{}", service.name, index + 1));
            let mut places = Vec::new();
            for attachment in &own.attachments {
                let key = &attachment.network;
                let fixed = all.iter().filter(|other| other.network == *key).find_map(|other| other.address);
                let mut address = ip(layout.number);
                if let Some(subnet) = Subnet::of(&declared[key], fixed) {
                    let chosen = attachment.address.or_else(|| subnet.free(&taken));
                    address = chosen
                        .with_context(|| format!("the subnet of networks.{key} has too few addresses"))?;
                    ensure!(subnet.base.covers(address), "ipv4_address {address} is outside networks.{key}");
                    taken.insert(address);
                    layout.addresses.push(Address { ip: address, ..subnet.base });
                }
                let mut names = vec![service.name.clone(), container_name.clone(), layout.name.clone()];
                names.extend(attachment.aliases.iter().cloned().chain(host_names(service)));
                let network = text(&declared[key]["name"]).unwrap_or(key.clone());
                places.push(Place { network, address, names });
            }
            members.push(Member { layout, service: service.clone(), container_name, places });
        }
        let separated = Vec::from_iter(members.iter().map(|member| {
            let others =
                members.iter().filter(|it| it.layout.number != member.layout.number && !member.reaches(it));
            others.map(|other| other.layout.number).collect()
        }));
        members.iter_mut().zip(separated).for_each(|(member, others)| member.layout.separated_from = others);
        Ok(Networks(members))
    }

    pub(super) fn layout(&self) -> Vec<NodeLayout> {
        self.0.iter().map(|member| member.layout.clone()).collect()
    }

    fn member(&self, node: &str) -> Option<&Member> {
        self.0.iter().find(|member| member.layout.name == node)
    }

    /// The names that a node resolves. Any other caller, such as the controller, is on all networks.
    pub(super) fn names(&self, node: &str) -> Names {
        self.names_without(node, &[])
    }

    /// Like `names`, but the `absent` nodes have none besides their numbers.
    pub(super) fn names_without(&self, node: &str, absent: &[String]) -> Names {
        let viewer = self.member(node);
        let viewers = viewer.map_or(&self.0[..], std::slice::from_ref);
        let (mut names, mut seen) = (Names::default(), BTreeSet::new());
        let networks = viewers.iter().flat_map(|it| &it.places).map(|place| &place.network);
        for network in networks.filter(|network| seen.insert(*network)) {
            let mut here: BTreeMap<String, Vec<Ipv4Addr>> = BTreeMap::new();
            for member in self.0.iter().filter(|it| !absent.contains(&it.layout.name)) {
                let Some(place) = member.places.iter().find(|place| place.network == *network) else {
                    continue;
                };
                let links = viewer.iter().flat_map(|it| &it.service.network.links);
                let linked =
                    links.filter(|(service, _)| *service == member.service.name).map(|(_, alias)| alias);
                let all =
                    place.names.iter().chain(linked).flat_map(|it| [it.clone(), format!("{it}.{network}")]);
                for name in BTreeSet::from_iter(all.map(|name| name.to_lowercase())) {
                    here.entry(name).or_default().push(place.address);
                }
                // Clients are no containers, and keep all names.
                names.nodes.extend(viewer.map(|_| (place.address, numbered(member.layout.number))));
                names.owners.entry(place.address).or_insert(format!("{}.{network}", member.container_name));
            }
            // The first network that has a name answers for it.
            here.append(&mut names.addresses);
            names.addresses = here;
        }
        let by_number = self.0.iter().map(|it| (numbered(it.layout.number), ip(it.layout.number)));
        for (name, address) in by_number.chain([("controller".to_owned(), CONTROLLER_IP)]) {
            names.addresses.entry(name).or_insert(vec![address]);
        }
        for (name, address) in outside::addresses() {
            names.addresses.insert(name.clone(), vec![address]);
        }
        Names { asker: viewer.map(|it| it.service.name.clone()).unwrap_or_default(), ..names }
    }

    pub(super) fn hostname(&self, node: &str) -> Option<String> {
        let Member { service, layout, .. } = self.member(node)?;
        Some(service.network.hostname.clone().unwrap_or(layout.name.clone()))
    }

    /// The files under `/etc` that name a node and its resolver. Without a resolver, the hosts file has all names.
    pub(super) fn files(&self, node: &str, has_resolver: bool) -> BTreeMap<PathBuf, String> {
        let Some((member, hostname)) = self.member(node).zip(self.hostname(node)) else {
            return BTreeMap::new();
        };
        let own = &member.service.network;
        let mut hosts = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n".to_owned();
        for (name, address) in &own.extra_hosts {
            let address = address.replace("host-gateway", &CONTROLLER_IP.to_string());
            hosts += &format!("{}\t{name}\n", address.trim_matches(['[', ']']));
        }
        let qualified = own.domain.as_ref().map_or(String::new(), |domain| format!("{hostname}.{domain} "));
        let short = hostname.split_once('.').map_or(String::new(), |(short, _)| format!(" {short}"));
        for address in BTreeSet::from_iter(member.places.iter().map(|place| place.address)) {
            hosts += &format!("{address}\t{qualified}{hostname}{short}\n");
        }
        if !has_resolver {
            hosts += &self.names(node).hosts();
        }
        let resolver = resolver::configuration() + &own.resolver_lines;
        let files =
            [("/etc/hosts", hosts), ("/etc/hostname", hostname + "\n"), ("/etc/resolv.conf", resolver)];
        files.map(|(path, text)| (path.into(), text)).into()
    }
}

impl Member {
    fn reaches(&self, other: &Member) -> bool {
        self.places.iter().any(|own| other.places.iter().any(|place| place.network == own.network))
    }
}

/// The host name that a service has chosen, with and without its domain.
fn host_names(service: &Service) -> impl Iterator<Item = String> {
    let (hostname, domain) = (&service.network.hostname, &service.network.domain);
    hostname
        .clone()
        .into_iter()
        .chain(hostname.iter().zip(domain).map(|(host, domain)| format!("{host}.{domain}")))
}
