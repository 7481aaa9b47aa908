//! Rounds of faults in which one node is absent while the others continue, and returns during an election. Its stale
//! log and old term can do harm if the others have lost state in the meantime, or if it wins the election.

use std::time::Duration;

use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use squall_nemeses::{FaultSpec, NodeChoice, Place, Symptom};

use super::{Strategy, Turn};
use crate::hunt::space::Space;
use crate::hunt::space::dealer::Dealer;
use crate::hunt::space::outline::{Faults, Outline, RUN_MIN};
use crate::hunt::space::script::{Allowed, Script, Step, name_of};

/// The faults that keep the node away, with their weights.
const AWAY: [(&str, f64); 3] = [("partition", 3.0), ("kill", 1.0), ("pause", 1.0)];

/// The faults on all other nodes during the absence. An empty string means no fault.
const MEANWHILE: [(&str, f64); 3] = [("restart", 3.0), ("power", 1.0), ("", 1.0)];

/// The faults that take the leader away just before the node returns.
const ELECTION: [(&str, f64); 4] = [("kill", 3.0), ("partition", 1.0), ("pause", 0.5), ("", 1.0)];

pub(super) struct Absences;

impl Strategy for Absences {
    fn name(&self) -> &'static str {
        "absences"
    }

    fn share(&self, space: &Space<'_>) -> Option<f64> {
        (space.is_replicated() && space.usual_size() > 2).then_some(2.0)
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        let nodes = *turn.space.sizes.first()?;
        let outline = turn.outline(nodes);
        let script = script(
            nodes,
            outline.interval.as_secs_f64(),
            &|fault| turn.space.allows(nodes, fault),
            turn.dealer,
            turn.rng,
        );
        let script = Script { follows_leader: turn.space.has_leader(), ..script? };
        // Allow two rounds, so that the second starts from the terms and logs that the first has left behind.
        let time_limit = Duration::from_secs_f64(2.0 * script.length.unwrap_or_default() + 1.0).max(RUN_MIN);
        let faults = Faults::Written(script.schedule());
        Some(Outline { faults, time_limit, symptom: Some(Symptom::LostWrite), ..outline })
    }

    fn is_ready(&self, turn: &Turn<'_>) -> bool {
        turn.space.can_time_faults()
    }
}

/// A round for a cluster of at least three nodes. `interval` is the time in seconds that a failover is given.
fn script(
    nodes: usize,
    interval: f64,
    allowed: Allowed<'_>,
    dealer: &mut Dealer,
    rng: &mut ChaCha8Rng,
) -> Option<Script> {
    let away = deal("absences", options(&AWAY, &Place::numbered(nodes - 1), allowed), dealer, rng)??;
    let others = Place::named(&format!("n1..n{}", nodes - 1));
    let meanwhile = deal("during an absence", options(&MEANWHILE, &others, allowed), dealer, rng)?;
    let election =
        deal("after an absence", options(&ELECTION, &NodeChoice::Primaries.into(), allowed), dealer, rng)?;
    let pace = interval.min(1.0);
    let leaves = pace * rng.random_range(0.3..0.8);
    let lasts = interval * rng.random_range(1.2..1.7);
    let mut steps = vec![Step::new(leaves, lasts, away)];
    let at = leaves + pace * rng.random_range(0.02..0.3);
    steps.extend(meanwhile.map(|fault| Step::new(at, 0.05, fault)));
    let at = leaves + lasts - pace * rng.random_range(0.05..0.3);
    let lasts = interval * rng.random_range(0.8..1.2);
    steps.extend(election.map(|fault| Step::new(at, lasts, fault)));
    Some(Script {
        name: "a node is away, and returns into an election".to_owned(),
        length: Some(steps.iter().map(Step::end).fold(0.0, f64::max) + 0.1),
        steps,
        recovery: 3.0 * interval,
        ..Script::default()
    })
}

/// A fault, or none, with its weight.
type Weighted = (Option<FaultSpec>, f64);

/// The allowed faults of these kinds on these nodes.
fn options(kinds: &[(&str, f64)], nodes: &Place, allowed: Allowed<'_>) -> Vec<Weighted> {
    let mut options = Vec::new();
    for &(kind, weight) in kinds {
        let fault = (!kind.is_empty()).then(|| FaultSpec::plain(kind, nodes.clone()));
        if fault.as_ref().is_none_or(allowed) {
            options.push((fault, weight));
        }
    }
    options
}

fn deal(
    group: &str,
    options: Vec<Weighted>,
    dealer: &mut Dealer,
    rng: &mut ChaCha8Rng,
) -> Option<Option<FaultSpec>> {
    let (fault, _) = dealer.deal(group, options, |(fault, weight)| (name_of(fault), *weight), rng)?;
    Some(fault)
}
