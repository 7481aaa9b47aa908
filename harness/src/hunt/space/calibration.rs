//! Measures the speed of a system. A hunt derives its fault durations, time-outs and rates from the results.

use std::time::Duration;

use squall_checkers::history::text::thousands;
use squall_results::Figures;
use squall_targets::target::HuntHints;

use super::failovers::Loss;

/// How long the leader is cut off in each attempt to see a failover.
const CUTS_S: [u64; 3] = [5, 16, 50];

/// The fault interval for a system that fails over at once, or never does.
const INTERVAL_USUAL: Duration = Duration::from_secs(1);

/// A shorter failover involved no election: the system has no leader, or its clients simply switch nodes.
const AT_ONCE: Duration = Duration::from_millis(200);

/// The fault interval as a multiple of the failover time: the new leader needs time to accept writes, and elections
/// vary.
pub(crate) const FAILOVERS: f64 = 1.5;

/// The time of a failover, as far as it is known.
#[derive(Clone, Debug, PartialEq)]
enum Failover {
    /// Not measured yet. Holds the number of attempts that saw no failover.
    Unknown(usize),
    /// No attempt saw a failover, or the hunt cannot cause one.
    None,
    Stated(Duration),
    /// The failovers that runs have shown, in ascending order.
    Seen(Vec<Duration>),
}

/// The nodes that an attempt stops one after the other, if the target does not report its leader.
#[derive(Clone, Debug, PartialEq)]
enum Stopped {
    /// Several, because nothing is known yet.
    Several,
    /// Only the node without which nothing was written in the last attempt.
    Needed(String),
    /// Several, because the needed node is another one in each cluster.
    Elected,
}

/// The figures that the target states, or that the first runs have measured.
#[derive(Clone, Debug)]
pub(crate) struct Calibration {
    /// The duration of a run apart from the time its clients run: mostly the start of the cluster.
    pub(crate) start_up: Option<Duration>,
    /// The 99th percentile of the latency under full load.
    pub(crate) latency: Option<Duration>,
    /// Operations per second under full load.
    pub(crate) rate: Option<f64>,
    is_rate_stated: bool,
    /// Whether the runs are deterministic. An operation then takes almost no time, but much of the processor.
    pub(crate) is_virtual: bool,
    failover: Failover,
    stopped: Stopped,
    /// Whether the attempt that is ending has stopped the wrong node.
    has_missed: bool,
}

impl Calibration {
    pub(crate) fn new(hints: &HuntHints) -> Calibration {
        let failover = hints.failover.map_or(Failover::Unknown(0), Failover::Stated);
        let HuntHints { start_up, latency, rate, .. } = *hints;
        let (is_rate_stated, stopped) = (rate.is_some(), Stopped::Several);
        Calibration {
            start_up,
            latency,
            rate,
            is_rate_stated,
            failover,
            stopped,
            has_missed: false,
            is_virtual: false,
        }
    }

    /// In virtual time, the rate that a target states for real time does not apply.
    pub(crate) fn with_virtual_time(self, is_virtual: bool) -> Calibration {
        let virtual_time = Calibration { is_virtual, rate: None, is_rate_stated: false, ..self.clone() };
        if is_virtual { virtual_time } else { self }
    }

    /// Whether the latency or the rate still has to be measured under full load.
    pub(crate) fn lacks_speed(&self) -> bool {
        self.latency.is_none() || self.rate.is_none()
    }

    /// How long the next attempt cuts the leader off; `None` if no more attempts are needed.
    pub(crate) fn next_cut(&self) -> Option<Duration> {
        let Failover::Unknown(attempts) = self.failover else { return None };
        Some(Duration::from_secs(CUTS_S[attempts]))
    }

    /// Whether the first attempt to measure a failover has not finished yet.
    pub(crate) fn is_first_attempt(&self) -> bool {
        self.failover == Failover::Unknown(0)
    }

    /// Records the figures of a run under full load. Its clients ran for `time`, and the whole run took `wall`.
    /// For a deterministic run, `wall` is the CPU time of its history.
    pub(crate) fn add_speed(&mut self, figures: &Figures, time: Duration, wall: Duration) {
        let ran = Duration::from_nanos(figures.totals.duration_ns);
        // In virtual time the rate is that of the operations for each CPU second.
        let (time, ran) = if self.is_virtual { (wall, wall) } else { (time, ran) };
        self.start_up.get_or_insert(wall.saturating_sub(ran));
        self.latency = self.latency.or(figures.p99_ns.map(Duration::from_nanos));
        let answered = figures.totals.ok + figures.totals.fail;
        if figures.totals.ok > 0 && !self.is_rate_stated {
            // Keep the highest rate, because the machine may have been busy during an earlier measurement.
            let rate = answered as f64 / time.min(ran).as_secs_f64().max(0.1);
            self.rate = Some(self.rate.map_or(rate, |before| before.max(rate)));
        }
    }

    /// Records a failover time observed in a run.
    pub(crate) fn add_failover(&mut self, time: Duration) {
        match &mut self.failover {
            Failover::Stated(_) => {}
            Failover::Seen(seen) => seen.insert(seen.partition_point(|&other| other < time), time),
            other => *other = Failover::Seen(vec![time]),
        }
    }

    /// Records that the leader was cut off for `cut` without a failover. If that exceeds the usual failover time, it
    /// counts as a sample, since the system can take at least that long.
    pub(crate) fn add_missed_failover(&mut self, cut: Duration) {
        if self.failover().is_some_and(|usual| cut > usual) {
            self.add_failover(cut);
        }
    }

    /// The only node that the next attempt has to stop, if the target does not report its leader.
    pub(crate) fn needed_node(&self) -> Option<&str> {
        if let Stopped::Needed(node) = &self.stopped { Some(node) } else { None }
    }

    /// Records the longest outage of an attempt on a target that does not report its leader, and the stopped node.
    pub(crate) fn add_outage(&mut self, loss: Loss, node: &str) {
        match (loss, &self.stopped) {
            // The last attempt has shown that a failover takes seconds, so this node did not lead.
            (Loss::Replaced(time), Stopped::Needed(_)) if time < Duration::from_secs(CUTS_S[0]) / 2 => {
                (self.stopped, self.has_missed) = (Stopped::Elected, true);
            }
            (Loss::Replaced(time), _) => self.add_failover(time),
            (Loss::NotReplaced(_), Stopped::Several) => self.stopped = Stopped::Needed(node.to_owned()),
            (Loss::NotReplaced(_), _) => {}
        }
    }

    /// Ends an attempt to measure the failover.
    pub(crate) fn end_attempt(&mut self) {
        if !std::mem::take(&mut self.has_missed)
            && let Failover::Unknown(attempts) = &mut self.failover
        {
            *attempts += 1;
            if *attempts == CUTS_S.len() {
                self.give_up_failover();
            }
        }
    }

    pub(crate) fn give_up_failover(&mut self) {
        if let Failover::Unknown(_) = self.failover {
            self.failover = Failover::None;
        }
    }

    /// The 75th percentile of the failover times, or the time that the target states.
    fn failover(&self) -> Option<Duration> {
        match &self.failover {
            Failover::Unknown(_) | Failover::None => None,
            Failover::Stated(time) => Some(*time),
            Failover::Seen(seen) => Some(seen[seen.len() * 3 / 4]),
        }
    }

    /// The mean length of a fault that leaves time for a failover. It stays short until a failover was seen, because
    /// the system may have none.
    pub(crate) fn interval(&self) -> Duration {
        let most = Duration::from_secs(CUTS_S[CUTS_S.len() - 1]);
        let failover = match self.failover {
            Failover::Stated(time) => time,
            _ => self.failover().unwrap_or_default().min(most),
        };
        if failover < AT_ONCE { INTERVAL_USUAL } else { failover.mul_f64(FAILOVERS) }
    }

    /// The factor that scales durations designed for a fault interval of 1 s. It is 1, or less for a faster system.
    pub(crate) fn pace(&self) -> f64 {
        self.interval().as_secs_f64().min(1.0)
    }

    /// The divisor for the shares of runs that span several failovers. A system that is slow to fail over gets fewer.
    pub(crate) fn slowness(&self) -> f64 {
        let interval = self.interval().as_secs_f64();
        interval.min(interval.sqrt())
    }

    /// The least length of a run that does not consist mostly of start-up.
    pub(crate) fn shortest_run(&self) -> Duration {
        (2 * self.start_up.unwrap_or_default()).min(Duration::from_secs(30))
    }

    /// The known figures in one line.
    pub(crate) fn describe(&self) -> Option<String> {
        let figures = [
            self.start_up
                .filter(|_| !self.is_virtual)
                .map(|time| format!("start-up {:.1} s", time.as_secs_f64())),
            self.latency.map(|time| format!("latency {:.0} ms", (time.as_secs_f64() * 1e3).ceil())),
            self.rate.map(|rate| format!("{} operations/s", thousands(rate as u64))),
            self.failover().map(|time| format!("failover {:.1} s", time.as_secs_f64())),
        ];
        let figures: Vec<String> = figures.into_iter().flatten().collect();
        (!figures.is_empty()).then(|| figures.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cuts_grow_until_one_shows_a_failover() {
        let mut calibration = Calibration::new(&HuntHints::default());
        assert_eq!(calibration.next_cut(), Some(Duration::from_secs(5)));
        calibration.add_missed_failover(Duration::from_secs(5));
        calibration.end_attempt();
        assert_eq!(calibration.next_cut(), Some(Duration::from_secs(16)));
        calibration.add_failover(Duration::from_secs(8));
        calibration.end_attempt();
        assert_eq!((calibration.next_cut(), calibration.interval()), (None, Duration::from_secs(12)));
        calibration.add_missed_failover(Duration::from_secs(2));
        assert_eq!(calibration.interval(), Duration::from_secs(12), "a short cut says nothing");
    }

    /// The node and the seconds of each attempt, if the attempts have these outcomes; and the interval after each.
    fn attempts(losses: &[Loss]) -> Vec<String> {
        let mut calibration = Calibration::new(&HuntHints::default());
        let attempt = |loss: &Loss| {
            let cut = calibration.next_cut().unwrap();
            let nodes = calibration.needed_node().unwrap_or("several").to_owned();
            calibration.add_outage(*loss, "n2");
            calibration.end_attempt();
            format!("{nodes} {cut:?}: {:?}", calibration.interval())
        };
        let attempts = losses.iter().map(attempt).collect();
        assert_eq!(calibration.next_cut(), None);
        attempts
    }

    const STUCK: Loss = Loss::NotReplaced(Duration::ZERO);

    #[test]
    fn without_a_failover_faults_stay_short_and_only_the_needed_node_is_stopped_for_long() {
        assert_eq!(attempts(&[STUCK; 3]), ["several 5s: 1s", "n2 16s: 1s", "n2 50s: 1s"]);
    }

    #[test]
    fn a_slow_failover_is_measured_even_if_each_cluster_has_another_leader() {
        let [at_once, slow] = [0, 30].map(|seconds| Loss::Replaced(Duration::from_secs(seconds)));
        assert_eq!(attempts(&[STUCK, STUCK, slow]), ["several 5s: 1s", "n2 16s: 1s", "n2 50s: 45s"]);
        assert_eq!(
            attempts(&[STUCK, at_once, STUCK, slow]),
            ["several 5s: 1s", "n2 16s: 1s", "several 16s: 1s", "several 50s: 45s"]
        );
    }

    #[test]
    fn a_quick_system_gets_short_faults() {
        let interval_ms = |failover_ms| {
            let mut calibration = Calibration::new(&HuntHints::default());
            calibration.add_failover(Duration::from_millis(failover_ms));
            calibration.interval().as_millis()
        };
        assert_eq!([10, 250, 2000].map(interval_ms), [1000, 375, 3000]);
    }

    #[test]
    fn a_stated_failover_is_neither_measured_nor_changed() {
        let mut hints = HuntHints::default();
        hints.failover = Some(Duration::from_secs(4));
        let mut calibration = Calibration::new(&hints);
        calibration.add_failover(Duration::from_secs(30));
        assert_eq!((calibration.next_cut(), calibration.interval()), (None, Duration::from_secs(6)));
    }
}
