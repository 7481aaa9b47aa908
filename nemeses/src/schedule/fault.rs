//! A fault of a schedule, and the value of each of its injections.

use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use squall_targets::agent::points::Pattern;

use super::trigger::Seen;
use crate::entry::{Draw, Exchanged};
use crate::injection::Place;
use crate::nemesis::Plan;
use crate::nodes::{EVENT, Exchange, NodeChoice, NodeNames};
use crate::runner::values::InjectValue;
use crate::spec::FaultSpec;

/// A fault as a schedule names it.
pub(super) struct Fault {
    /// The fault as it was written: `partition:halves`.
    pub(super) spec: FaultSpec,
    /// The index of its kind.
    pub(super) kind: usize,
    pub(super) draw: Draw,
    pub(super) exchanged: Option<Exchanged>,
    pub(super) source: Source,
    /// The mean time between injecting and healing, and vice versa, if the schedule gives no times.
    pub(super) interval: Duration,
    /// Whether the fault lasts for the whole run, if the schedule gives no times.
    pub(super) lasts: bool,
    /// For a fault at a call, the crash point that its step waits for.
    pub(super) point: Option<Pattern>,
}

/// Where the nodes of a fault's injections come from.
pub(super) enum Source {
    /// Its draw.
    Drawn,
    /// The draw of a run that ended before this fault. Its nemesis draws other settings if these cannot work here.
    Remainder,
    /// The step's event: `kill@event`. The draw is for the first node.
    Event,
    /// The call that the step waits for. The node that holds it may be the test itself.
    HeldCall,
    /// A plan from a journal.
    Replayed {
        plan: Plan,
        /// For a fault at a crash point, the node that reached the point in the original run.
        origin: Option<String>,
    },
}

/// The circumstances of an injection.
#[derive(Clone, Copy)]
pub(super) struct Occasion<'a> {
    /// The triggering event, if the step waited for one.
    pub(super) seen: Option<&'a Seen>,
    /// The swap between the phase's alias for the leader and the leader.
    pub(super) exchange: Option<&'a Exchange>,
    pub(super) names: &'a NodeNames,
}

impl Occasion<'_> {
    /// The description of the event, if there is one.
    pub(super) fn after(&self) -> Option<String> {
        self.seen.map(|seen| seen.what.clone())
    }

    /// The nodes that a place of the schedule stands for now.
    pub(super) fn place(&self, place: &Place) -> Place {
        match (place, self.seen, self.exchange) {
            // A forecast does not know the node.
            (Place::Event, Some(seen), _) if seen.node != EVENT => {
                NodeChoice::exactly(vec![seen.node.clone()], self.names).into()
            }
            (_, _, Some(exchange)) => place.exchanged(exchange, self.names),
            _ => place.clone(),
        }
    }
}

impl Fault {
    /// The value of the operation that injects the fault.
    pub(super) fn value(&self, occasion: Occasion<'_>, rng: &mut ChaCha8Rng) -> InjectValue {
        let drawn = (self.draw)(rng);
        let injection = match &self.source {
            Source::Drawn | Source::Remainder => match (occasion.exchange, &self.exchanged) {
                (Some(exchange), Some(exchanged)) => exchanged(exchange),
                (Some(exchange), None) => drawn.exchanged(exchange, occasion.names),
                (None, _) => drawn,
            },
            Source::Event => match occasion.place(&Place::Event) {
                Place::Event => drawn.on(Place::Event).shortened(),
                // The nemesis refuses the test itself, and a node that is spared.
                node => drawn.moved_to(node),
            },
            Source::HeldCall => drawn.on(occasion.place(&Place::Event)),
            Source::Replayed { plan, origin } => {
                return InjectValue::Again { again: replayed(plan, origin.as_deref(), occasion) };
            }
        };
        InjectValue::new(injection, occasion.after())
    }
}

/// A plan for its replay. If a different node has reached its crash point this time, the two nodes swap roles in it.
fn replayed(plan: &Plan, origin: Option<&str>, occasion: Occasion<'_>) -> Plan {
    let (Some(origin), Some(seen)) = (origin, occasion.seen) else { return plan.clone() };
    let exchange = Exchange([origin.to_owned(), seen.node.clone()]);
    let nodes = occasion.names.exposed();
    plan.clone().renamed(&|word| nodes.iter().any(|node| node == word).then(|| exchange.node(word)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::BUILT_IN;
    use crate::streams::stream;
    use crate::testing::names;
    use crate::{Schedule, Setting};

    /// The value of a fault's injection, in a phase in which two of these nodes are swapped.
    fn exchanged(fault: &str, swapped: [&str; 2], names: Vec<String>) -> String {
        let setting = Setting::named(None, names, Duration::from_secs(1));
        let plot = Schedule::of_list(fault, &setting, BUILT_IN).unwrap().plot;
        let exchange = Exchange(swapped.map(str::to_owned));
        let occasion = Occasion { seen: None, exchange: Some(&exchange), names: &plot.names };
        let InjectValue::New(injection) = plot.faults[0].value(occasion, &mut stream(1, "")) else {
            panic!("{fault} waits for no event")
        };
        injection.to_string()
    }

    #[test]
    fn nodes_are_exchanged_both_ways_and_inside_ranges() {
        for (fault, value) in [
            ("kill:n1", "n3"),
            ("kill@n3+n10", "n1+n10"),
            ("clock@n1..n3", "@n1..n3"),
            ("clock:n1", "n3"),
            ("term:1.5s@n5+n2..n4", "1.5s@n5+n2+n1+n4"),
            ("packets:delay=1ms@n2+n3>n1", "delay=1ms@n2+n1>n3"),
            ("packets:loss@n1<>rest", "loss@n3<>rest"),
            ("partition:one-way@n1", "one-way@n3"),
            ("partition:n1+reset", "reset@n3"),
            ("partition:{n1..n2|n3}+port=80", "{n1|n2,n3}+port=80"),
            ("partition:{n1<>n10;n2>n3}", "{n10>n3;n2>n1;n3>n10}"),
            ("partition:primaries", "primaries"),
            ("regions:us=n1+eu=n2", "us-eu=90ms+eu=n2+us=n3"),
        ] {
            assert_eq!(exchanged(fault, ["n1", "n3"], names(10)), value, "{fault}");
        }
    }

    #[test]
    fn named_nodes_are_exchanged_however_they_are_written_and_settings_are_not() {
        let names = ["slow", "db-1", "db-2", "all"].map(str::to_owned).to_vec();
        for (fault, leader, value) in [
            ("packets:loss@n1>db", "db-2", "loss@db-2>db-1+slow"),
            ("packets:slow", "db-2", "slow"),
            ("packets:db-2", "db-2", "@slow"),
            ("kill@all", "all", "all"),
            ("kill@slow", "all", "n4"),
        ] {
            assert_eq!(exchanged(fault, ["slow", leader], names.clone()), value, "{fault}");
        }
    }
}
