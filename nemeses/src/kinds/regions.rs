//! Regions: latencies between groups of nodes that last for a whole run.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::fmt;

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;
use serde_json::Value;
use squall_history::{Effects, Receipt, Unknown};

use super::packets;
use super::packets::Flows;
use crate::entry::{Entry, Exchanged, Named, Package, Setting, constant};
use crate::faults::{Profile, settings};
use crate::injection::Injection;
use crate::nemesis::{Nemesis, Plan, Scene};
use crate::nodes::{Exchange, NodeNames, known};
use crate::variants::Variants;
use crate::{network, words};

/// The entry in the registry.
pub(crate) const ENTRY: Entry = Entry {
    name: "regions",
    about: "Puts the nodes into regions, n1 into the first, n2 into the second and so on, with the round-trip times of \
            real networks between them, from the beginning of a run to its end. Takes regions (us, uswest, eu, brazil, \
            asia, japan, australia, india, africa) such as regions:eu+us+asia, or custom times such as \
            regions:a-b=80ms+b-c=200ms+a-c=150ms, and placements such as a=n1/n2+b=n3.",
    ops: ("start-regions", "stop-regions"),
    parameters: &MAPS,
    receipt: "as for packets",
    mechanism: "as for packets",
    heals: "as for packets",
    build,
};

fn build(asked: &Injection, setting: &Setting) -> Result<Option<Package>> {
    let names = setting.node_names();
    let map = Map::of(asked, &names)?;
    map.check(&names)?;
    let package = Package::new(Regions::default(), setting.interval, constant(map.injection()));
    let exchanged: Exchanged = Box::new(move |exchange| map.exchanged(exchange).injection());
    Ok(Some(Package { lasts: true, exchanged: Some(exchanged), ..package }))
}

/// Example region maps.
pub(crate) static MAPS: [Named; 3] = [
    ("us+eu+asia", "three continents: 90 to 220 ms"),
    ("us+uswest", "two coasts: 65 ms"),
    ("eu+asia+australia+brazil+africa", "the longest distances: 95 to 400 ms"),
];

/// The regions with known round-trip times, and their locations.
static REGIONS: [Named; 9] = [
    ("us", "Virginia"),
    ("uswest", "Oregon"),
    ("eu", "Frankfurt"),
    ("brazil", "Sao Paulo"),
    ("asia", "Singapore"),
    ("japan", "Tokyo"),
    ("australia", "Sydney"),
    ("india", "Mumbai"),
    ("africa", "Cape Town"),
];

/// The map that is used if no parameter is given.
pub(crate) const DEFAULT: &str = "us+eu+asia";

/// Round-trip times in milliseconds between a large provider's data centres, as published by its users, rounded to 5. A
/// triangular matrix over `REGIONS`: one row per region except the first, and one column per earlier region.
static ROUND_TRIPS_MS: [&[u16]; 8] = [
    &[65],
    &[90, 145],
    &[115, 175, 205],
    &[220, 165, 160, 325],
    &[150, 100, 225, 260, 70],
    &[200, 140, 250, 310, 95, 105],
    &[190, 220, 115, 300, 60, 125, 150],
    &[225, 275, 155, 340, 240, 310, 400, 180],
];

/// The default round-trip time between two nodes of the same region: half a millisecond each way.
const WITHIN_MS: f64 = 1.0;

/// Places nodes in regions with realistic latencies between them, usually for a whole run.
///
/// `start-regions` takes a map as text: either known regions, `us+eu+asia`, to which nodes are assigned round-robin, or
/// custom round-trip times, `a-b=80ms+b-c=200ms`, and placements, `a=n1/n2+b=n3`. Each direction is delayed by half of
/// the round-trip time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Regions {
    /// The nodes on which the fault must have an effect to be confirmed.
    asked: Vec<String>,
}

/// Which regions there are, how far apart, and which nodes are in them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Map {
    /// The regions, in the order in which nodes are assigned to them.
    names: Vec<String>,
    /// Round-trip times, keyed by the sorted pair of region names.
    times_ms: BTreeMap<(String, String), f64>,
    /// The region of each explicitly placed node.
    placed: BTreeMap<String, String>,
}

fn ordered(a: &str, b: &str) -> (String, String) {
    if a < b { (a.to_owned(), b.to_owned()) } else { (b.to_owned(), a.to_owned()) }
}

/// The round-trip time between two known regions.
fn real_ms(a: &str, b: &str) -> Option<f64> {
    let a = REGIONS.iter().position(|(known, _)| *known == a)?;
    let b = REGIONS.iter().position(|(known, _)| *known == b)?;
    Some(f64::from(*ROUND_TRIPS_MS.get(a.max(b).checked_sub(1)?)?.get(a.min(b))?))
}

impl Map {
    fn of(asked: &Injection, nodes: &NodeNames) -> Result<Map> {
        ensure!(asked.nodes().is_none(), "regions apply to all nodes: instead of @, place nodes as in us=n1");
        let mut map = Map::default();
        for item in asked.settings().unwrap_or(DEFAULT).split('+') {
            let (name, value) = item.split_once('=').unwrap_or((item, ""));
            match (name.split_once('-'), value) {
                (Some((a, b)), time) => {
                    map.name(a)?;
                    map.name(b)?;
                    ensure!(a == b || !map.times_ms.contains_key(&ordered(a, b)), "{name} is given twice");
                    let ms = settings::millis(time)
                        .with_context(|| format!("{item}: a round-trip time, such as 80ms"))?;
                    map.times_ms.insert(ordered(a, b), ms);
                }
                (None, "") => {
                    let exists = REGIONS.iter().any(|(known, _)| *known == name);
                    let names = REGIONS.iter().map(|(name, _)| *name).chain(["or times such as a-b=80ms"]);
                    ensure!(exists, Unknown::new("region", name, names));
                    map.name(name)?;
                }
                (None, placed) => {
                    map.name(name)?;
                    for node in placed.split('/').flat_map(|word| nodes.expanded(word)) {
                        let before = map.placed.insert(node.clone(), name.to_owned());
                        ensure!(before.is_none(), "{node} is in two regions");
                    }
                }
            }
        }
        map.complete()
    }

    fn injection(&self) -> Injection {
        Injection::with_settings(self.to_string())
    }

    /// The map with two nodes swapped.
    fn exchanged(&self, exchange: &Exchange) -> Map {
        let placed = self.placed.iter().map(|(node, region)| (exchange.node(node), region.clone()));
        Map { placed: placed.collect(), ..self.clone() }
    }

    fn name(&mut self, name: &str) -> Result<()> {
        ensure!(!name.is_empty(), "a region without a name");
        if !self.names.iter().any(|known| known == name) {
            self.names.push(name.to_owned());
        }
        Ok(())
    }

    /// Fills in the known round-trip times. Fails if a pair of regions has none.
    fn complete(mut self) -> Result<Map> {
        ensure!(self.names.len() >= 2 || !self.times_ms.is_empty(), "at least two regions are needed");
        for (at, a) in self.names.iter().enumerate() {
            for b in &self.names[..at] {
                if let btree_map::Entry::Vacant(unknown) = self.times_ms.entry(ordered(a, b)) {
                    let ms = real_ms(a, b)
                        .with_context(|| format!("missing round-trip time: add {b}-{a}=80ms"))?;
                    unknown.insert(ms);
                }
            }
        }
        Ok(self)
    }

    /// Checks that the map fits a cluster.
    fn check(&self, names: &NodeNames) -> Result<()> {
        names.known(&Vec::from_iter(self.placed.keys().cloned()))?;
        let nodes = names.exposed().len();
        ensure!(nodes > 1, "regions need 2 or more nodes, not {nodes}");
        Ok(())
    }

    /// The region of each node.
    fn places(&self, nodes: &[String]) -> Result<Vec<String>> {
        known(&self.placed.keys().cloned().collect::<Vec<_>>(), nodes)?;
        let mut turn = self.names.iter().cycle();
        let places = nodes.iter().map(|node| self.placed.get(node).or_else(|| turn.next()).cloned());
        places.collect::<Option<_>>().context("no regions")
    }

    /// The flows between all pairs of nodes, and a description of the placement.
    fn flows(&self, nodes: &[String]) -> Result<(Flows, String)> {
        let places = self.places(nodes)?;
        let mut flows = Flows::new();
        for (to, there) in nodes.iter().zip(&places) {
            for (from, here) in nodes.iter().zip(&places).filter(|(from, _)| *from != to) {
                let ms = self.times_ms.get(&ordered(here, there)).copied().unwrap_or(WITHIN_MS);
                let profile = Profile { delay_ms: ms / 2.0, ..Profile::default() };
                flows.entry(to.clone()).or_default().insert(from.clone(), profile);
            }
        }
        let inhabited: BTreeSet<&String> = places.iter().collect();
        let mut said = Vec::new();
        for region in self.names.iter().filter(|name| inhabited.contains(name)) {
            let inhabitants = nodes.iter().zip(&places).filter(|(_, place)| *place == region);
            said.push(format!("{region} {}", words::set(inhabitants.map(|(node, _)| node))));
        }
        let times = self.times_ms.iter().filter(|((a, b), _)| inhabited.contains(a) && inhabited.contains(b));
        let times: Vec<String> = times.map(|((a, b), ms)| format!("{a}-{b} {ms} ms")).collect();
        Ok((flows, format!("{}; {}", said.join(", "), times.join(", "))))
    }
}

impl fmt::Display for Map {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep the order in which nodes are assigned to the regions.
        let mut items: Vec<String> = Vec::new();
        for (at, a) in self.names.iter().enumerate() {
            for b in &self.names[..at] {
                items.push(format!("{b}-{a}={}ms", self.times_ms[&ordered(a, b)]));
            }
        }
        let within = self.times_ms.iter().filter(|((a, b), _)| a == b);
        items.extend(within.map(|((a, b), ms)| format!("{a}-{b}={ms}ms")));
        items.extend(self.placed.iter().map(|(node, region)| format!("{region}={node}")));
        f.write_str(&items.join("+"))
    }
}

#[async_trait]
impl Nemesis for Regions {
    fn fault(&self) -> &str {
        "regions"
    }

    fn effects(&self) -> Effects {
        Effects::DEGRADES_NETWORK | Effects::BACKGROUND
    }

    fn variants(&self) -> Variants {
        // A region map is only a permanent `packets:delay`.
        Variants::on(&[])
    }

    async fn probe(&mut self, on: &Scene<'_>) -> Result<()> {
        match network::switch(on.cluster).await {
            Some(_) => Ok(()),
            None => on.probe("regions", &Value::Null).await,
        }
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        let map = Map::of(asked, &on.names())?;
        let (flows, what) = map.flows(&on.exposed())?;
        packets::planned(flows, Vec::new(), what, on, rng)
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        packets::inject("regions", plan, &mut self.asked, on).await
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        packets::heal("regions", &mut self.asked, on).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::testing::names;

    fn parse(text: &str) -> Result<Map> {
        Map::of(&text.into(), &NodeNames::default())
    }

    fn check(text: &str, nodes: usize) -> Result<()> {
        parse(text)?.check(&NodeNames::new(Vec::new(), nodes))
    }

    #[test]
    fn nodes_go_into_regions_in_turn() {
        let (flows, what) = parse("us+eu+asia").unwrap().flows(&names(5)).unwrap();
        assert_eq!(what, "us {n1,n4}, eu {n2,n5}, asia {n3}; asia-eu 160 ms, asia-us 220 ms, eu-us 90 ms");
        assert_eq!((flows["n1"]["n2"].delay_ms, flows["n2"]["n1"].delay_ms), (45.0, 45.0));
        assert_eq!((flows["n3"]["n1"].delay_ms, flows["n1"]["n4"].delay_ms), (110.0, 0.5));
    }

    #[test]
    fn custom_maps_set_latencies_and_assign_nodes_to_regions() {
        let text = "a-b=80ms+a-c=150ms+b-c=200ms+a-a=4ms+c=n1+a=n3";
        let map = parse(text).unwrap();
        assert_eq!(map.to_string(), text);
        let (flows, what) = map.flows(&names(4)).unwrap();
        assert_eq!(what, "a {n2,n3}, b {n4}, c {n1}; a-a 4 ms, a-b 80 ms, a-c 150 ms, b-c 200 ms");
        assert_eq!((flows["n2"]["n3"].delay_ms, flows["n4"]["n1"].delay_ms), (2.0, 100.0));
        let known = parse(DEFAULT).unwrap();
        assert_eq!(parse(&known.to_string()).unwrap(), known);
    }

    #[test]
    fn every_two_regions_have_a_distance() {
        for (a, _) in REGIONS {
            for (b, _) in REGIONS.iter().filter(|(b, _)| *b != a) {
                assert!(real_ms(a, b).unwrap() >= 60.0 && real_ms(a, b) == real_ms(b, a));
            }
        }
    }

    #[test]
    fn mistakes_are_explained() {
        for (text, part) in [
            ("us+europe", "there is no region `europe`"),
            ("a-b=80", "a round-trip time, such as 80ms"),
            ("a-b=80ms+c-a=5ms", "missing round-trip time: add b-c=80ms"),
            ("us", "at least two regions are needed"),
            ("us=n1+eu=n1", "n1 is in two regions"),
            ("us=n1..n4+eu=n4..n6", "n4 is in two regions"),
            ("a-b=1ms+b-a=2ms", "b-a is given twice"),
        ] {
            let error = format!("{:#}", parse(text).unwrap_err());
            assert!(error.contains(part), "{text}: {error}");
        }
        assert!(check("us+eu=n9", 3).is_err());
        let backwards = check("us+eu=n3..n1", 3).unwrap_err();
        assert!(backwards.to_string().contains("lowest node first"), "{backwards}");
        assert!(check("us+eu", 1).is_err());
    }
}
