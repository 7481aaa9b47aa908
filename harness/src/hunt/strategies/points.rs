//! Rounds that inject faults at crash points. The points that were tried least come first.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use squall_checkers::history::node_names::service;
use squall_nemeses::{FaultSpec, Load, Place, Trigger};
use squall_results::{Coverage, CrashPoint};
use squall_targets::agent::points::Recording;

use super::{Observed, Strategy, Turn};
use crate::hunt::space::dealer::Dealer;
use crate::hunt::space::outline::{Additions, Faults, Outline};
use crate::hunt::space::script::{Allowed, Script, Step};
use crate::hunt::space::{Shape, Space, Support};
use crate::runner::ChildRun;

/// The maximum number of crash points armed in a run. Each stays armed for the whole run, so they trigger in the order
/// of the calls.
const ARMED_MAX: usize = 6;

/// A kind of point has names that do not recur once it has this many points that only one run has reached, and they
/// come from more than one run.
const FLEETING_MIN: usize = 4;

/// The chance that a run injects nothing at points, and only discovers new ones with other options and workloads.
const DISCOVERS: f64 = 0.1;

/// The first pass through the points of a single node ends after this many runs, even if some were not hit.
const FIRST_PASS_MAX: u64 = 6;

/// A point is armed this many times as often until it is hit. A run may end, or spend its time on restarts, before it
/// reaches an armed point.
const UNTIL_HIT: f64 = 3.0;

/// Maintenance and upgrades reach code that is rarely used, such as the conversion of old data.
const ADDITIONS: Additions =
    Additions { upgrade: Some(0.8), maintenance: 0.9, maintains_continuously: true, ..Additions::USUAL };

const PARTITION: &str = "partition@event";

/// The faults at a point, with their weights. An empty string only delays the call.
const ACTS: [(&str, f64); 6] = [
    ("kill@event", 5.0),
    ("power@event", 3.0),
    ("kill:all", 1.5),
    ("power:all", 1.5),
    (PARTITION, 1.0),
    ("", 1.0),
];

/// A point that some run has reached.
struct Seen {
    call: String,
    file: String,
    /// The highest number of calls at this point in one run while its clients were active, averaged over the nodes.
    calls: u64,
    /// Whether a run has suspended a call at it.
    is_hit: bool,
    /// The options of the first run that reached it: a rare path may need them.
    options: Vec<String>,
    /// The number of the run that reached it, until a second run does.
    only_run: Option<usize>,
    /// The key without the name of the file, but with its extension. Points that differ only in a name share it.
    kind: String,
}

impl Seen {
    fn new(point: &CrashPoint, options: &[String], run: usize) -> Seen {
        let CrashPoint { key, call, file, .. } = point;
        let extension = file.rsplit('/').next().and_then(|name| name.rsplit_once('.')).unwrap_or_default().1;
        let stack = key.splitn(3, ':').nth(2).unwrap_or_default();
        Seen {
            call: call.clone(),
            file: file.clone(),
            calls: 0,
            is_hit: false,
            options: options.to_vec(),
            only_run: Some(run),
            kind: format!("{call}:*.{extension}:{stack}"),
        }
    }
}

/// The points that runs have reached.
#[derive(Default)]
pub(super) struct Points {
    /// Whether points can be recorded and used here.
    is_available: bool,
    /// Whether a run on a single node was drawn.
    has_begun: bool,
    /// By the size of the cluster and the key.
    seen: BTreeMap<(usize, String), Seen>,
    /// The number of runs so far.
    runs: usize,
    /// For each kind of point, the run of each of its points that no second run has reached.
    once: BTreeMap<(usize, String), Vec<usize>>,
}

impl Strategy for Points {
    fn name(&self) -> &'static str {
        "crash points"
    }

    fn share(&self, _: &Space<'_>) -> Option<f64> {
        self.is_available.then_some(2.5)
    }

    fn share_in_application(&self, _: &Space<'_>) -> Option<f64> {
        self.is_available.then_some(0.5)
    }

    /// A cluster that starts slowly makes so few runs that the share alone would be spent on discovering the points.
    fn is_urgent(&self, turn: &Turn<'_>) -> bool {
        let space = turn.space;
        let runs = space.coverage.get(Coverage::RUNS, self.name()).tried;
        space.shape == Shape::Store
            && space.is_replicated()
            && space.single_node == Support::Works
            && !turn.is_active(self.name())
            && runs < FIRST_PASS_MAX
            && (!self.has_begun || self.armable(1).any(|(_, seen)| !seen.is_hit))
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        // Include single nodes: there no replica can restore the data that a crash has destroyed.
        let nodes = if self.is_urgent(turn) { 1 } else { turn.small_size("sizes at points")? };
        self.has_begun |= nodes == 1;
        if self.is_empty(nodes)
            && turn.active.values().any(|run| run.strategy == self.name() && run.outline.nodes == nodes)
        {
            return None;
        }
        let outline = turn.outline(nodes);
        let interval = outline.interval.as_secs_f64();
        let allowed: Allowed<'_> = &|fault| turn.space.allows(nodes, fault);
        let dealt = (!turn.rng.random_bool(DISCOVERS))
            .then(|| self.deal(nodes, interval, allowed, turn.dealer, turn.rng));
        let (options, steps) = dealt.flatten().unzip();
        let length = steps.as_deref().map_or(4.0, |steps| length(steps, interval));
        Some(Outline {
            faults: Faults::Written(script(steps.unwrap_or_default(), length, allowed).schedule()),
            options,
            time_limit: Duration::from_secs_f64(length),
            // Each call at a crash point costs a round trip to the agent.
            load: Some(Load::Light),
            additions: ADDITIONS,
            ..outline
        })
    }

    fn learn(&mut self, run: &Observed<'_>, space: &mut Space<'_>) {
        let mut points = run.points.to_vec();
        let nodes = run.drawn.outline.nodes;

        points.retain(|point| {
            let is_own = point.calls.keys().any(|node| !space.services.is_third_party(service(node)));
            point.remote.is_none() && (space.shape != Shape::Application || is_own)
        });
        self.add(nodes, &run.drawn.options, &points);
        for point in
            points.iter().filter(|point| point.is_reachable() && !self.is_fleeting(nodes, &point.key))
        {
            space.coverage.expect(Coverage::POINTS, &point.key);
            if point.hits > 0 {
                space.coverage.add(Coverage::POINTS, &point.key, true);
            }
        }
    }

    /// Until a point is known, such a run needs only one thing that other runs do not: to record points.
    fn rejects(&mut self, child: &ChildRun, run: &Outline, coverage: &mut Coverage) -> bool {
        let cannot_record = child.is_refused() && child.refused_fault.is_none() && self.is_empty(run.nodes);
        if cannot_record {
            self.is_available = false;
            coverage.expect(Coverage::LEFT_OUT, "crash points (not available here)");
        }
        cannot_record
    }
}

impl Points {
    pub(super) fn new(space: &Space<'_>) -> Points {
        let is_available = !space.is_running
            && (!space.has_commands() || space.allows(space.usual_size(), &"kill@n1".into()));
        Points { is_available, ..Points::default() }
    }

    fn is_empty(&self, nodes: usize) -> bool {
        self.seen.keys().all(|(size, _)| *size != nodes)
    }

    fn add(&mut self, nodes: usize, options: &[String], points: &[CrashPoint]) {
        self.runs += 1;
        for point in points.iter().filter(|point| point.is_reachable()) {
            let seen = self.seen.entry((nodes, point.key.clone())).and_modify(|seen| seen.only_run = None);
            let seen = seen.or_insert_with(|| Seen::new(point, options, self.runs));
            seen.calls = seen.calls.max(point.while_running / nodes as u64);
            seen.is_hit |= point.hits > 0;
        }
        self.once.clear();
        for ((size, _), seen) in &self.seen {
            self.once.entry((*size, seen.kind.clone())).or_default().extend(seen.only_run);
        }
    }

    /// If only one run has reached this point: the runs of all such points of its kind.
    fn once_like(&self, nodes: usize, seen: &Seen) -> &[usize] {
        seen.only_run.and_then(|_| self.once.get(&(nodes, seen.kind.clone()))).map_or(&[], Vec::as_slice)
    }

    /// Whether a later run is unlikely to reach this point, because each run has other names for points of its kind.
    fn is_fleeting(&self, nodes: usize, key: &str) -> bool {
        let runs =
            self.seen.get(&(nodes, key.to_owned())).map_or(&[][..], |seen| self.once_like(nodes, seen));
        runs.len() >= FLEETING_MIN && runs.iter().any(|run| *run != runs[0])
    }

    /// The points that a run on this many nodes is likely to reach, with their keys.
    fn armable(&self, nodes: usize) -> impl Iterator<Item = (&str, &Seen)> {
        self.seen
            .iter()
            .filter(move |((size, key), _)| *size == nodes && !self.is_fleeting(nodes, key))
            .map(|((_, key), seen)| (key.as_str(), seen))
    }

    /// Chooses the points that were tried least. Returns the target options that they need, and one step per point.
    fn deal(
        &self,
        nodes: usize,
        interval: f64,
        allowed: Allowed<'_>,
        dealer: &mut Dealer,
        rng: &mut ChaCha8Rng,
    ) -> Option<(Vec<String>, Vec<Step>)> {
        let mut left: Vec<(&str, &Seen)> = self.armable(nodes).collect();
        let mut stacks: BTreeMap<(&str, &str), f64> = BTreeMap::new();
        for (_, seen) in &left {
            *stacks.entry((&seen.call, &seen.file)).or_default() += 1.0;
        }
        let mut options = None;
        let mut steps = Vec::new();
        while steps.len() < ARMED_MAX
            && let Some(&(key, seen)) = dealer.deal(
                "points",
                &left,
                |(key, seen)| (format!("{nodes} {key}"), self.weight(nodes, seen, &stacks)),
                rng,
            )
        {
            let options = options.get_or_insert_with(|| seen.options.clone());
            left.retain(|(_, other)| {
                (&other.call, &other.file) != (&seen.call, &seen.file) && other.options == *options
            });
            // A second partition would end the first before the cluster has failed over.
            let has_partition = partition_lasts(&steps).is_some();
            let mut acts = Vec::new();
            for (act, weight) in ACTS {
                let fault = FaultSpec::from(act);
                let has_nodes = nodes > 1 || fault.nodes() == Some(Place::Event);
                if act.is_empty() || (has_nodes && allowed(&fault) && !(act == PARTITION && has_partition)) {
                    acts.push((act, weight));
                }
            }
            let (act, _) = *acts.choose_weighted(rng, |(_, weight)| *weight).ok()?;
            let nth = if seen.calls > 20 { rng.random_range(1..=10) } else { 1 };
            let Ok(point) = format!("{key}#{nth}").parse() else { continue };
            let when = Some(Trigger::Point(point));
            let step = Step { at: rng.random_range(0.3..3.0), when, ..Step::default() };
            steps.push(match act {
                "" => Step { hold: Some(interval * rng.random_range(0.05..1.2)), ..step },
                PARTITION => Step { lasts: Some(interval * 1.2), faults: vec![act.into()], ..step },
                _ => Step { lasts: Some(0.05), faults: vec![act.into()], ..step },
            });
        }
        Some((options?, steps))
    }

    /// The weight with which a point is dealt. `stacks` holds the number of points for each call and file.
    fn weight(&self, nodes: usize, seen: &Seen, stacks: &BTreeMap<(&str, &str), f64>) -> f64 {
        // A kill at a random time already covers crashes at frequent calls, and lost messages are common anyway. Points
        // with the same call and file but different stacks mostly leave the same state behind. Many points of one kind
        // that have not recurred yet may never do so.
        let doubtful = self.once_like(nodes, seen).len() as f64 / FLEETING_MIN as f64;
        let alike = stacks[&(&*seen.call, &*seen.file)].sqrt().max(doubtful);
        let weight = if seen.call == "send" { 0.3 } else { 1.0 } / alike;
        let weight = if seen.is_hit { weight } else { weight * UNTIL_HIT };
        if seen.calls > 200 { weight / 2.0 } else { weight }
    }
}

fn partition_lasts(steps: &[Step]) -> Option<f64> {
    steps.iter().find(|step| step.faults == [PARTITION.into()])?.lasts
}

/// The length in seconds of a run with these steps: time to reach the points, and for a failover after them.
fn length(steps: &[Step], interval: f64) -> f64 {
    5.0 + partition_lasts(steps).unwrap_or(interval.min(10.0))
}

/// A script with these steps that records its crash points. It includes a restart, so that recovery code is reached
/// too, unless the restart could stop the election that a partition causes.
fn script(mut steps: Vec<Step>, length: f64, allowed: Allowed<'_>) -> Script {
    let restart = ["kill@one", "term@one"].map(FaultSpec::from).into_iter().find(allowed);
    if let Some(fault) = restart
        && partition_lasts(&steps).is_none()
    {
        steps.push(Step::new(length * 0.6, 0.05, fault));
    }
    Script { name: "crash points".to_owned(), steps, points: Some(Recording::All), ..Script::default() }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;

    /// Adds a run of three nodes that has synced these files.
    fn add_run(points: &mut Points, files: &str) {
        let point = |file: &str| {
            let mut point = CrashPoint::default();
            (point.key, point.call, point.file) = (format!("fsync:{file}"), "fsync".into(), file.into());
            point.while_running = 3;
            point
        };
        points.add(3, &[], &files.split(' ').map(point).collect::<Vec<_>>());
    }

    #[test]
    fn a_kind_of_point_whose_names_do_not_recur_is_no_longer_armed() {
        let armed = |points: &Points| {
            let rng = &mut ChaCha8Rng::seed_from_u64(1);
            let (_, steps) = points.deal(3, 1.0, &|_| true, &mut Dealer::default(), rng).unwrap();
            let mut events: Vec<_> =
                steps.into_iter().filter_map(|step| Some(step.when?.to_string())).collect();
            events.sort();
            events.join(" ").replace("point:fsync:", "")
        };
        let mut points = Points::default();
        add_run(&mut points, "index.seg qx.seg kw.seg zu.seg ob.seg rare.snap");
        assert_eq!(armed(&points), "index.seg kw.seg ob.seg qx.seg rare.snap zu.seg");
        add_run(&mut points, "index.seg ep.seg yr.seg");
        assert_eq!(armed(&points), "index.seg rare.snap");
        add_run(&mut points, "kw.seg");
        assert_eq!(armed(&points), "index.seg kw.seg rare.snap");
    }

    #[test]
    fn a_run_has_at_most_one_partition_at_its_points() {
        let mut points = Points::default();
        add_run(&mut points, "a b c d e f");
        let (mut dealer, mut rng) = (Dealer::default(), ChaCha8Rng::seed_from_u64(1));
        let partitions = |_| {
            let (_, steps) =
                points.deal(3, 4.0, &|fault| fault.kind() == "partition", &mut dealer, &mut rng)?;
            Some(steps.iter().filter(|step| step.faults == [PARTITION.into()]).count())
        };
        assert_eq!((0..20).filter_map(partitions).max(), Some(1));
    }

    #[test]
    fn a_partition_at_a_point_leaves_time_and_nodes_for_a_failover() {
        let steps = |fault: &str| vec![Step::new(1.0, 30.0, fault.into())];
        assert_eq!([PARTITION, "kill@event"].map(|fault| length(&steps(fault), 25.0)), [35.0, 15.0]);
        assert_eq!(
            [PARTITION, "kill@event"].map(|fault| script(steps(fault), 9.0, &|_| true).steps.len()),
            [1, 2]
        );
    }
}
