//! Counts how often the first runs of a hunt enter regions of the state space that random faults seldom reach.

use super::*;

/// A fault in a round. Times are in intervals.
struct Timed {
    text: String,
    effects: Effects,
    at: f64,
    end: f64,
}

impl Timed {
    fn takes_a_node_away(&self) -> bool {
        self.effects.intersects(Effects::CUTS_NETWORK | Effects::PAUSES | Effects::RESTARTS)
    }

    fn is_disk_error(&self) -> bool {
        self.effects.contains(Effects::FAILS_DISK) && !self.text.contains("slow")
    }
}

/// The faults at fixed times in each different round of a run.
fn rounds(run: &Planned) -> Vec<Vec<Timed>> {
    let squall = Squall::new();
    let intervals = |time: Duration| time.div_duration_f64(run.spec.interval);
    let mut rounds = Vec::new();
    for phase in &run.parsed.phases {
        let mut round = Vec::new();
        for step in phase.injections.steps.iter().filter(|step| step.when.is_none()) {
            let at = intervals(step.at);
            let end = at + step.lasts.map_or(f64::INFINITY, intervals);
            for fault in &step.faults {
                let effects =
                    squall.nemeses.iter().find(|entry| entry.name == fault.kind()).unwrap().effects();
                round.push(Timed { text: fault.to_string(), effects, at, end });
            }
        }
        if !round.is_empty() {
            rounds.push(round);
        }
    }
    rounds
}

/// For each region, the number of different rounds in these runs that enter it.
fn regions(runs: &[Planned]) -> BTreeMap<&'static str, usize> {
    let mut counts = BTreeMap::new();
    for (run, round) in runs.iter().flat_map(|run| rounds(run).into_iter().map(move |round| (run, round))) {
        let has = |are: &dyn Fn(&Timed, &Timed) -> bool| {
            round.iter().any(|one| round.iter().any(|other| !std::ptr::eq(one, other) && are(one, other)))
        };
        let is_crash_after = |one: &Timed, other: &Timed| other.effects.kills() && other.at > one.at;
        let is_under_fault = |effect| {
            has(&|one, other| {
                one.effects.contains(effect)
                    && other.takes_a_node_away()
                    && other.at < one.end
                    && one.at < other.end
            })
        };
        let is_leader =
            |fault: &Timed| [":n1", "@n1", "primaries"].iter().any(|leader| fault.text.ends_with(leader));
        let is_partial = |fault: &Timed| ["full", "=1%", "=3%"].iter().any(|it| fault.text.contains(it));
        let entered = [
            ("any", true),
            ("disk error, crash", has(&|one, other| one.is_disk_error() && is_crash_after(one, other))),
            (
                "rare or partial disk error, crash",
                has(&|one, other| one.is_disk_error() && is_partial(one) && is_crash_after(one, other)),
            ),
            (
                "restart in an election",
                has(&|one, other| {
                    let is_election = one.takes_a_node_away() && is_leader(one) && other.at < one.end;
                    let is_restart = other.effects.contains(Effects::RESTARTS) && !is_leader(other);
                    is_election && is_restart && (0.3..1.0).contains(&(other.at - one.at))
                }),
            ),
            ("change of members under a fault", is_under_fault(Effects::CHANGES_MEMBERS)),
            ("handover under a fault", is_under_fault(Effects::MOVES_LEADER)),
            (
                "deletes while a node is away",
                run.spec.workload.as_deref() == Some("register")
                    && round.iter().any(|fault| fault.takes_a_node_away() && fault.end - fault.at > 0.8),
            ),
        ];
        for (region, is_entered) in entered {
            *counts.entry(region).or_default() += usize::from(is_entered);
        }
    }
    counts
}

/// Sixty runs are about a minute of a hunt on two processors. The sums are of five hunts.
#[test]
fn the_first_sixty_runs_enter_each_region_several_times() {
    let runs: Vec<_> = (0..5).flat_map(|shard| runs("", &[], &[], shard, 60)).collect();
    let regions = regions(&runs);
    println!("{regions:#?}");
    assert!(regions.values().all(|&rounds| rounds >= 5 * 3), "{regions:#?}");
}
