//! Rounds of faults in which one node is absent while the others continue, and returns during an election. Its stale
//! log and old term can do harm if the others have lost state in the meantime, or if it wins the election.

use std::time::Duration;

use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use squall_nemeses::{FaultSpec, Symptom};

use super::{Strategy, Turn};
use crate::hunt::space::Space;
use crate::hunt::space::dealer::Dealer;
use crate::hunt::space::outline::{Faults, Outline, RUN_MIN};
use crate::hunt::space::script::{Script, Step};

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
        let allowed = |fault: &str| turn.space.allows(nodes, fault);
        let script = script(nodes, outline.interval.as_secs_f64(), &allowed, turn.dealer, turn.rng);
        let script = Script { follows_leader: turn.space.has_leader(), ..script? };
        // Allow two rounds, so that the second starts from the terms and logs that the first has left behind.
        let time_limit = Duration::from_secs_f64(2.0 * script.length.unwrap_or_default() + 1.0).max(RUN_MIN);
        let (faults, symptom) = (Faults::Written(script.schedule()), Some(Symptom::LostWrite));
        Some(Outline { faults, time_limit, symptom, ..outline })
    }

    fn is_ready(&self, turn: &Turn<'_>) -> bool {
        turn.space.can_time_faults()
    }
}

/// A round for a cluster of at least three nodes. `interval` is the time in seconds that a failover is given.
fn script(
    nodes: usize,
    interval: f64,
    allowed: &dyn Fn(&str) -> bool,
    dealer: &mut Dealer,
    rng: &mut ChaCha8Rng,
) -> Option<Script> {
    let mut deal = |group: &str, kinds: &[(&str, f64)], target: &str, rng: &mut ChaCha8Rng| {
        let text = |kind: &str| if kind.is_empty() { String::new() } else { format!("{kind}@{target}") };
        let faults = kinds.iter().map(|(kind, weight)| (text(kind), *weight));
        let faults = faults.filter(|(fault, _)| fault.is_empty() || allowed(fault));
        dealer.deal(group, faults, Clone::clone, rng).map(|(fault, _)| fault)
    };
    let away = deal("absences", &AWAY, &format!("n{nodes}"), rng)?;
    let meanwhile = deal("during an absence", &MEANWHILE, &format!("n1..n{}", nodes - 1), rng)?;
    // Two faults of one kind that overlap would be healed together.
    let others: Vec<_> =
        ELECTION.into_iter().filter(|(other, _)| *other != FaultSpec::kind_of(&away)).collect();
    let election = deal("after an absence", &others, "primaries", rng)?;
    let pace = interval.min(1.0);
    let (leaves, lasts) = (pace * rng.random_range(0.3..0.8), interval * rng.random_range(1.2..1.7));
    let returns = leaves + lasts;
    let steps = [
        Step::new(leaves, lasts, away),
        Step::new(leaves + pace * rng.random_range(0.02..0.3), 0.05, meanwhile),
        Step::new(
            returns - pace * rng.random_range(0.05..0.3),
            interval * rng.random_range(0.8..1.2),
            election,
        ),
    ];
    let steps: Vec<Step> = steps.into_iter().filter(|step| !step.faults[0].is_empty()).collect();
    Some(Script {
        name: "a node is away, and returns into an election".to_owned(),
        length: Some(steps.iter().map(Step::end).fold(0.0, f64::max) + 0.1),
        steps,
        recovery: 3.0 * interval,
        ..Script::default()
    })
}
