//! The shapes of partitions, and how a grudge of each shape is drawn.

use std::collections::BTreeSet;
use std::fmt;

use anyhow::{Result, bail, ensure};
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng as _;
use squall_history::node_names::FEW;

use super::{Grudge, link};
use crate::nodes::{
    NodeChoice, NodeNames, known, live_or_any, majority, name_of, others, random_minority, sample, shuffled,
    with_remark,
};
use crate::words;

/// A shape of partition, as `-n partition:SHAPE` names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// Two random halves.
    Halves,
    /// One random node, isolated from the rest.
    One,
    /// Every node sees a majority, but no two nodes see the same one.
    MajoritiesRing,
    /// Two halves, and one node that is connected to both.
    Bridge,
    /// Packets between a random subset and the rest are dropped in one direction only.
    OneWay,
    /// Isolates each node that reports itself as leader, or a random node if no leader is known.
    Primaries,
    /// A random minority, of any size, against the rest.
    Minority,
    /// Isolates every node.
    Isolate,
    /// These nodes against the rest: `n1+n3`.
    Nodes(Vec<String>),
    /// An explicit grudge: `{n1,n2|n3}`, or without braces `api>db`.
    Given {
        /// The original text.
        text: String,
        /// The parsed grudge.
        grudge: Grudge,
    },
}

/// The names of the shapes, and what they mean.
pub(crate) const SHAPES: [(&str, &str); 8] = [
    ("halves", "two random halves"),
    ("one", "a random node alone"),
    ("majorities-ring", "every node sees a majority, no two the same"),
    ("bridge", "two halves, joined by one node"),
    ("one-way", "a random group can send to the rest but not receive from it"),
    ("primaries", "each self-reported leader isolated; a random node if none is known"),
    ("minority", "a random minority of any size against the rest"),
    ("isolate", "every node isolated from all others"),
];

/// The shapes that correspond to [`SHAPES`], in the same order.
const NAMED: [Shape; 8] = [
    Shape::Halves,
    Shape::One,
    Shape::MajoritiesRing,
    Shape::Bridge,
    Shape::OneWay,
    Shape::Primaries,
    Shape::Minority,
    Shape::Isolate,
];

impl Shape {
    pub(crate) fn parse(text: &str, names: &NodeNames) -> Result<Shape> {
        if let Some(index) = SHAPES.iter().position(|(name, _)| *name == text) {
            return Ok(NAMED[index].clone());
        }
        if text.starts_with('{') {
            return Ok(Shape::Given { text: text.to_owned(), grudge: Grudge::parse(text, names)? });
        }
        if text.contains(['>', '|']) {
            let grudge = Grudge::parse(&format!("{{{text}}}"), names)?;
            return Ok(Shape::Given { text: text.to_owned(), grudge });
        }
        let list = NodeChoice::from(text);
        match list.expanded(names) {
            NodeChoice::Nodes(nodes) if list.may_be_in(names) => Ok(Shape::Nodes(nodes)),
            _ => Err(names.unknown("shape of a partition", text, &SHAPES)),
        }
    }

    /// Draws a grudge of this shape, and returns it with a description.
    ///
    /// # Errors
    /// Fails if there are too few nodes for the shape, or if the shape names a node that does not exist.
    pub(crate) fn draw(
        &self,
        names: &[String],
        primaries: &[String],
        rng: &mut ChaCha8Rng,
    ) -> Result<(Grudge, String)> {
        self.draw_live(names, names, primaries, rng)
    }

    /// Like `draw`, but picks a random side, or the bridge node, from the `live` nodes, because cutting off a dead node
    /// has no effect. If no node is live, picks from all nodes.
    pub(crate) fn draw_live(
        &self,
        live: &[String],
        names: &[String],
        primaries: &[String],
        rng: &mut ChaCha8Rng,
    ) -> Result<(Grudge, String)> {
        let n = names.len();
        let least = self.nodes_min();
        ensure!(n >= least, "{self} needs {least} nodes, and there are {n}");
        let (live, none_live) = live_or_any(live, names);

        let (grudge, remark) = match self {
            Shape::Halves => (apart(&sample(names, n / 2, rng), names), None),
            Shape::One => (apart(&sample(live, 1, rng), names), none_live),
            Shape::Minority => (apart(&sample(live, random_minority(n, rng), rng), names), none_live),
            Shape::Isolate => (alone(names, names), None),
            Shape::MajoritiesRing => return Ok(majorities_ring(&shuffled(names, rng))),
            Shape::Bridge | Shape::OneWay => {
                let mut names = shuffled(names, rng);
                names.sort_by_key(|name| !live.contains(name));
                if *self == Shape::Bridge {
                    return Ok(bridge(&names[0], &names[1..]));
                }
                let sizes: Vec<usize> = (1..=n / 2).collect();
                let (part, rest) = names.split_at(*sizes.choose(rng).expect("at least two nodes"));
                return Ok(one_way(part, rest, rng));
            }
            Shape::Primaries if primaries.is_empty() => {
                (apart(&sample(live, 1, rng), names), none_live.or(Some("no primary known, a random node")))
            }
            Shape::Primaries => (alone(primaries, names), None),
            Shape::Nodes(nodes) => (apart(&known(nodes, names)?, names), None),
            Shape::Given { grudge, .. } => {
                let grudge = grudge.resolved(names)?;
                ensure!(grudge.pairs().all(|(from, to)| from != to), "{self} cuts a node off from itself");
                (grudge, None)
            }
        };
        ensure!(grudge.pairs().next().is_some(), "{self} of {n} nodes cuts nothing");
        let what = with_remark(grudge.to_string(), remark);
        Ok((grudge, what))
    }

    /// Returns a grudge and its description, with `nodes` as one side of the shape or as its bridge. Without a shape,
    /// `nodes` are cut off from the rest.
    ///
    /// # Errors
    /// Fails if the shape does not accept a choice of nodes.
    pub(crate) fn around(
        shape: Option<&Shape>,
        nodes: &[String],
        names: &[String],
        rng: &mut ChaCha8Rng,
    ) -> Result<(Grudge, String)> {
        let rest = others(nodes, names);
        ensure!(!rest.is_empty(), "a partition of all nodes from the rest cuts nothing");
        let grudge = match (shape, nodes) {
            (None, _) => Grudge::split(&[nodes.to_vec(), rest]),
            (Some(Shape::Isolate), _) => alone(nodes, names),
            (Some(Shape::OneWay), _) => return Ok(one_way(nodes, &rest, rng)),
            (Some(Shape::Bridge), [middle]) => return Ok(bridge(middle, &shuffled(&rest, rng))),
            (Some(shape), _) => {
                bail!("{shape} cannot be applied to {}", squall_history::node_names::brief(nodes, "+"))
            }
        };
        let what = grudge.to_string();
        Ok((grudge, what))
    }

    /// Checks that a partition cuts at least one link in this cluster.
    pub(crate) fn check(shape: Option<&Shape>, around: Option<&NodeChoice>, names: &NodeNames) -> Result<()> {
        let named = match shape {
            Some(Shape::Nodes(nodes)) => nodes.clone(),
            Some(Shape::Given { grudge, .. }) => grudge.nodes().into_iter().map(str::to_owned).collect(),
            _ => Vec::new(),
        };
        let rng = &mut ChaCha8Rng::seed_from_u64(0);
        names.known(&named)?;
        let names = names.exposed();
        match (shape, around) {
            (_, Some(nodes)) => Shape::around(shape, &nodes.choose(names, &[], rng)?.0, names, rng).map(drop),
            (Some(shape), None) => shape.draw(names, &[], rng).map(drop),
            (None, None) => Ok(()),
        }
    }

    /// The smallest cluster in which the shape cuts a link.
    fn nodes_min(&self) -> usize {
        match self {
            Shape::MajoritiesRing | Shape::Bridge | Shape::Minority => 3,
            _ => 2,
        }
    }

    /// A random shape that cuts at least one link among `n` nodes. `Primaries` needs a target that reports its leaders.
    pub(crate) fn random(n: usize, knows_primaries: bool, rng: &mut ChaCha8Rng) -> Shape {
        let mut shapes = vec![Shape::Halves, Shape::One, Shape::OneWay];
        if n >= 3 {
            shapes.extend([Shape::MajoritiesRing, Shape::Bridge, Shape::Minority]);
        }
        if knows_primaries {
            shapes.push(Shape::Primaries);
        }
        shapes.choose(rng).expect("not empty").clone()
    }
}

/// A majorities ring of the nodes in the given order. Each node is linked to enough nearest neighbours on both sides to
/// form a majority with them. If that number is odd, nodes are also linked across the ring: each to its opposite if `n`
/// is even; if `n` is odd, one node unavoidably gets an extra link. Unlike the windows of Jepsen's exact solution,
/// links are symmetric for every `n`, so that TCP works wherever packets pass.
fn majorities_ring(nodes: &[String]) -> (Grudge, String) {
    let n = nodes.len();
    let degree = majority(n) - 1;
    let mut links = BTreeSet::new();

    for i in 0..n {
        for distance in 1..=degree / 2 {
            links.insert(link(i, (i + distance) % n));
        }
    }
    if degree % 2 == 1 {
        for i in 0..n.div_ceil(2) {
            links.insert(link(i, (i + n / 2) % n));
        }
    }
    let sees = majority(n);
    let dash = if nodes.iter().any(|node| node.contains('-')) { " - " } else { "-" };
    let ring = match n > FEW {
        true => format!("{}{dash}…{dash}{}", nodes[..4].join(dash), nodes[n - 1]),
        false => nodes.join(dash),
    };
    let what = format!("majorities ring {ring}, each sees {sees} of {n}");
    (Grudge::linked(nodes, &links), what)
}

/// Splits `rest` into two halves, which both stay connected to `middle`.
fn bridge(middle: &str, rest: &[String]) -> (Grudge, String) {
    let (left, right) = rest.split_at(rest.len() / 2);
    let grudge = Grudge::split(&[left.to_vec(), right.to_vec()]);
    let what = format!("{grudge}, bridged by {middle}");
    (grudge, what)
}

/// Cuts one randomly chosen direction between `part` and `rest`.
fn one_way(part: &[String], rest: &[String], rng: &mut ChaCha8Rng) -> (Grudge, String) {
    let (deaf, to) = *[(part, rest), (rest, part)].choose(rng).expect("two");
    let mut grudge = Grudge::default();
    grudge.deafen(deaf, to);

    let what = format!("one-way: {} hears nothing from {}", words::set(deaf), words::set(to));
    (grudge, what)
}

/// Cuts `side` off from the other nodes.
fn apart(side: &[String], names: &[String]) -> Grudge {
    Grudge::split(&[side.to_vec(), others(side, names)])
}

/// Isolates each of `nodes`. The other nodes stay connected to each other.
fn alone(nodes: &[String], names: &[String]) -> Grudge {
    let mut groups: Vec<Vec<String>> = nodes.iter().map(|name| vec![name.clone()]).collect();
    groups.push(others(nodes, names));
    Grudge::split(&groups)
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Shape::Given { text, .. } => f.write_str(text),
            Shape::Nodes(nodes) => f.write_str(&nodes.join("+")),
            named => f.write_str(name_of(named, &NAMED, &SHAPES)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::testing::names;

    fn parse(text: &str) -> Result<Shape> {
        Shape::parse(text, &NodeNames::default())
    }

    fn check(text: &str) -> Result<()> {
        Shape::check(Some(&parse(text)?), None, &NodeNames::new(Vec::new(), 3))
    }

    /// A hundred random grudges of a shape for each cluster size from `least` to 9, as (nodes, grudge, description).
    fn drawn(shape: &Shape, least: usize) -> Vec<(Vec<String>, Grudge, String)> {
        let draw = |(n, seed)| {
            let (grudge, what) = shape.draw(&names(n), &[], &mut ChaCha8Rng::seed_from_u64(seed)).unwrap();
            (names(n), grudge, what)
        };
        (least..=9).flat_map(|n| (0..100).map(move |seed| (n, seed))).map(draw).collect()
    }

    /// The nodes whose packets reach `node`, including itself.
    fn sees<'a>(node: &str, names: &'a [String], grudge: &Grudge) -> BTreeSet<&'a str> {
        names.iter().map(String::as_str).filter(|from| !grudge.cuts(from, node)).collect()
    }

    fn is_symmetric(grudge: &Grudge) -> bool {
        grudge.pairs().all(|(from, to)| grudge.cuts(to, from))
    }

    fn sizes(grudge: &Grudge) -> Vec<usize> {
        grudge.groups().expect("groups").iter().map(Vec::len).collect()
    }

    #[test]
    fn halves_cover_all_nodes() {
        for (names, grudge, _) in drawn(&Shape::Halves, 2) {
            assert_eq!(sizes(&grudge), [names.len() / 2, names.len().div_ceil(2)]);
        }
    }

    #[test]
    fn shape_one_isolates_a_single_node_and_a_minority_cut_leaves_a_majority() {
        for (names, grudge, _) in drawn(&Shape::One, 2) {
            assert_eq!(sizes(&grudge), [1, names.len() - 1]);
        }
        for (names, grudge, _) in drawn(&Shape::Minority, 3) {
            assert!(sizes(&grudge)[1] >= majority(names.len()), "{grudge}");
        }
    }

    #[test]
    fn in_a_majorities_ring_every_node_sees_a_majority_and_no_two_the_same() {
        for (names, grudge, what) in drawn(&Shape::MajoritiesRing, 3) {
            assert!(is_symmetric(&grudge), "{what}");
            let views: Vec<_> = names.iter().map(|node| sees(node, &names, &grudge)).collect();
            let least = majority(names.len());
            assert!(views.iter().all(|view| view.len() >= least), "{what}");
            let too_many = views.iter().filter(|view| view.len() > least).count();
            assert!(too_many <= 1, "{what}: as few links as there can be");
            assert_eq!(views.iter().collect::<BTreeSet<_>>().len(), names.len(), "{what}");
        }
    }

    #[test]
    fn a_bridge_sees_all_and_the_sides_see_only_it() {
        for (names, grudge, what) in drawn(&Shape::Bridge, 3) {
            assert!(is_symmetric(&grudge), "{what}");
            let middles = names.iter().filter(|node| sees(node, &names, &grudge).len() == names.len());
            assert_eq!(middles.count(), 1, "{what}");
            assert_eq!(grudge.nodes().len(), names.len() - 1, "{what}");
        }
    }

    #[test]
    fn one_way_cuts_one_direction_of_each_link() {
        for (_, grudge, what) in drawn(&Shape::OneWay, 2) {
            assert!(grudge.pairs().all(|(from, to)| !grudge.cuts(to, from)), "{what}");
            assert!(grudge.pairs().count() > 0);
        }
    }

    #[test]
    fn no_node_is_cut_off_from_itself() {
        for shape in SHAPES.map(|(name, _)| parse(name).unwrap()) {
            for (_, grudge, what) in drawn(&shape, 3) {
                assert!(grudge.pairs().all(|(from, to)| from != to), "{what}");
                assert!(grudge.pairs().count() > 0, "{shape}: {what}");
            }
        }
    }

    #[test]
    fn one_node_cannot_be_partitioned() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        for shape in SHAPES.map(|(name, _)| parse(name).unwrap()) {
            assert!(shape.draw(&names(1), &[], &mut rng).is_err(), "{shape}");
        }
        let error = Shape::Bridge.draw(&names(2), &[], &mut rng).unwrap_err();
        assert_eq!(error.to_string(), "bridge needs 3 nodes, and there are 2");
        let all = Shape::Nodes(names(3)).draw(&names(3), &[], &mut rng).unwrap_err();
        assert_eq!(all.to_string(), "n1+n2+n3 of 3 nodes cuts nothing");
    }

    #[test]
    fn mistakes_in_a_grudge_are_explained() {
        for (text, part) in [
            ("{n1|n2", "expected {n1|n2,n3} or {n1>n2}"),
            ("{n1,|n2}", "a node without a name"),
            ("{n1>n2;n3}", "n3: expected n1>n2 or n1<>n2"),
            ("{n1|n7}", "there is no node n7"),
            ("{n1>n1}", "cuts a node off from itself"),
            ("{n1,n2,n3}", "cuts nothing"),
        ] {
            let error = format!("{:#}", check(text).unwrap_err());
            assert!(error.contains(part), "{text}: {error}");
        }
        check("{n1,n2|n3}").unwrap();
    }

    #[test]
    fn a_written_grudge_reads_back() {
        for shape in SHAPES.map(|(name, _)| parse(name).unwrap()) {
            for (names, grudge, what) in drawn(&shape, 3) {
                let names = NodeNames::new(names, 0);
                assert_eq!(Grudge::parse(&grudge.written(), &names).unwrap(), grudge, "{what}");
            }
        }
    }

    #[test]
    fn grudges_read_as_words() {
        let say = |shape: &str, n, primaries: &[&str]| {
            let primaries: Vec<String> = primaries.iter().map(|name| name.to_string()).collect();
            let shape = parse(shape).unwrap();
            shape.draw(&names(n), &primaries, &mut ChaCha8Rng::seed_from_u64(3)).unwrap().1
        };
        assert_eq!(say("n1", 3, &[]), "{n1} | {n2,n3}");
        assert_eq!(say("n2+n4", 5, &[]), "{n2,n4} | {n1,n3,n5}");
        assert_eq!(say("primaries", 5, &["n3"]), "{n3} | {n1,n2,n4,n5}");
        assert_eq!(say("primaries", 5, &["n1", "n3"]), "{n1} | {n3} | {n2,n4,n5}");
        let ring = say("majorities-ring", 5, &[]);
        assert!(ring.starts_with("majorities ring n") && ring.ends_with(", each sees 3 of 5"), "{ring}");
        assert!(say("bridge", 5, &[]).contains("}, bridged by n"));
        assert!(say("one-way", 2, &[]).starts_with("one-way: {n"));
        assert!(say("primaries", 3, &[]).ends_with(" (no primary known, a random node)"));
        assert_eq!(say("isolate", 3, &[]), "{n1} | {n2} | {n3}");
        assert_eq!(say("{n2,n1|n3}", 3, &[]), "{n3} | {n1,n2}");
        assert_eq!(say("{n1>n2;n2<>n3}", 3, &[]), "{n2} cannot hear {n1,n3}; {n3} cannot hear {n2}");
        let odd: Grudge = serde_json::from_str(r#"{"n1": ["n2", "n3"], "n2": ["n3"]}"#).unwrap();
        assert_eq!(odd.to_string(), "{n1} cannot hear {n2,n3}; {n2} cannot hear {n3}");
    }
}
