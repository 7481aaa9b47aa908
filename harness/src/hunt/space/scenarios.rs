//! Draws the runs of the kind `scenarios`: random schedules of `-n swarm`, and rounds of patterns.
//!
//! A pattern is a scenario: a fixed order of faults that replicated systems are known to get wrong. A run includes as
//! many different patterns as fit, each with its own timing, so that the first seconds of a hunt try all of them.

use std::time::Duration;

use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use squall_nemeses::{Length, PhaseSpec, ScheduleSpec, Theme};
use squall_results::Coverage;

use super::draw::{Faults, Outline};
use super::script::{SETTLING, settling};
use super::{Kind, Space};

/// The weight of runs with patterns. Runs with a random schedule have weight 1.
const PATTERNS_WEIGHT: f64 = 3.5;

/// The chance that a run has the load and the number of nodes that its first pattern is made for.
const SUITED: f64 = 0.85;

/// The chance that a run with patterns has the workload that shows the symptoms of all of them.
const SET_READS_CHANCE: f64 = 0.7;

/// A hunt begins with one pass through all patterns only if the system's fault interval is at most this long.
const FIRST_PASS_INTERVAL: Duration = Duration::from_millis(750);

/// The maximum number of attempts to generate a schedule that has only allowed faults.
const TRIES: usize = 8;

/// The dealer's group for the kinds of schedule.
const THEMES: &str = "themes";

fn card(theme: &Theme) -> (String, f64) {
    (format!("{theme:?}"), 1.0)
}

impl Space<'_> {
    /// The next scenario that suits the target and has only allowed faults.
    pub(super) fn scenario(&mut self, rng: &mut ChaCha8Rng) -> Option<Outline> {
        let styles = [(true, PATTERNS_WEIGHT), (false, 1.0)];
        let (has_patterns, _) =
            self.dealer.deal("scenarios", styles, |&(is, weight)| (is.to_string(), weight), rng)?;
        has_patterns.then(|| self.patterns(rng)).flatten().or_else(|| self.random_schedule(rng))
    }

    /// Substrings of the lines that nodes log at rare events.
    pub(super) fn log_events(&self) -> Vec<&str> {
        let hinted = self.hints.log_events.iter().map(String::as_str);
        self.target.log_events().iter().copied().chain(hinted).collect()
    }

    /// Whether the hunt is still on its first pass through the patterns, and the system is so quick that the pass takes
    /// only seconds. Nothing else is drawn meanwhile.
    pub(super) fn is_on_first_pass(&self) -> bool {
        // A resumed hunt does not remember which patterns it has tried, only how many runs it has made.
        let runs = self.coverage.get(Coverage::RUNS, Kind::Scenario.name()).tried;
        self.calibration.interval() <= FIRST_PASS_INTERVAL
            && runs < Theme::patterns().count() as u64
            && Theme::patterns().any(|theme| !self.dealer.has_dealt(THEMES, &card(&theme).0))
    }

    fn random_schedule(&mut self, rng: &mut ChaCha8Rng) -> Option<Outline> {
        let themes = || Theme::all().filter(|theme| theme.nodes().is_none());
        for _ in themes() {
            let theme = self.dealer.deal(THEMES, themes(), card, rng)?;
            let nodes = self.sizes.choose(rng).copied().unwrap_or(1);
            let mut outline = self.outline(Kind::Scenario, nodes, rng);
            if !self.is_given("interval") {
                // A fault in a random mixture may last only half an interval, so lengthen the interval to leave time
                // for a failover.
                outline.interval = Duration::from_millis((outline.interval * 4 / 3).as_millis() as u64);
            }
            for _ in 0..TRIES {
                let (seed, setting) = (self.seed(theme, rng), self.setting(nodes, outline.interval));
                let schedule = ScheduleSpec::drawn(seed, &setting, &self.squall.nemeses, &self.log_events());
                if schedule.faults().all(|fault| self.allows(nodes, fault.as_str())) {
                    // `-n swarm` supports only the log events defined in the target's code, and is rejected on a
                    // running cluster.
                    let is_swarm = self.hints.log_events.is_empty() && !self.is_running;
                    let faults = if is_swarm { Faults::Swarm(schedule) } else { Faults::Written(schedule) };
                    return Some(Outline { seed, faults, ..outline });
                }
            }
        }
        None
    }

    /// The next run with rounds of patterns; `None` if none suits the target.
    pub(super) fn patterns(&mut self, rng: &mut ChaCha8Rng) -> Option<Outline> {
        let is_first_pass = self.is_on_first_pass();
        let suited = if is_first_pass { 1.0 } else { SUITED };
        let (first, outline, round) = Theme::patterns().find_map(|_| {
            let theme = self.dealer.deal(THEMES, Theme::patterns(), card, rng)?;
            let mut nodes = self.sizes.choose(rng).copied().unwrap_or(1);
            if let Some(least) = theme.nodes().filter(|_| !self.is_given("nodes")) {
                nodes = if rng.random_bool(suited) { least } else { nodes.max(least) };
            }
            let outline = self.outline(Kind::Scenario, nodes, rng);
            let round = self.round(theme, &outline, rng)?;
            Some((theme, outline, round))
        })?;
        let length = |round: &PhaseSpec| {
            let faults = if let Length::For(time) = round.length { time } else { Duration::ZERO };
            faults + outline.interval.mul_f64(SETTLING)
        };
        let (mut time_limit, mut rounds, mut symptom) = (length(&round), vec![round], first.symptom());
        // All rounds share the first pattern's load and cluster size, so look for patterns with the same needs.
        let fits =
            |theme: &Theme| *theme != first && (theme.load(), theme.nodes()) == (first.load(), first.nodes());
        let mut left: Vec<Theme> = Theme::patterns().filter(fits).collect();
        let room = self.room(outline.time_limit);
        while time_limit + 2 * outline.interval < room {
            let Some(theme) = self.dealer.deal(THEMES, left.iter().copied(), card, rng) else { break };
            left.retain(|other| *other != theme);
            if let Some(round) = self.round(theme, &outline, rng) {
                (time_limit, symptom) = (time_limit + length(&round), symptom.or(theme.symptom()));
                rounds.push(round);
            }
        }
        // Round up to whole seconds. A cluster that does not settle gets no further round, which might hide that it was
        // stuck.
        let time_limit = Duration::from_secs(time_limit.as_secs() + 1);
        let faults = Faults::Written(settling(rounds, time_limit.as_secs_f64()));
        let load = first.load().filter(|_| rng.random_bool(suited)).or(outline.load);
        let workload = self.workloads.for_patterns(&self.coverage);
        let workload = workload.filter(|_| is_first_pass || rng.random_bool(SET_READS_CHANCE));
        Some(Outline { faults, time_limit, load, symptom, workload, ..outline })
    }

    /// The phase of one round of a pattern, if it suits this run.
    fn round(&self, theme: Theme, run: &Outline, rng: &mut ChaCha8Rng) -> Option<PhaseSpec> {
        theme.nodes().filter(|&least| least <= run.nodes)?;
        let setting = self.setting(run.nodes, run.interval);
        (0..TRIES).find_map(|_| {
            let round = theme.round(rng.random(), &setting, &self.squall.nemeses, &self.log_events())?;
            let is_allowed = round.injections.faults().all(|fault| self.allows(run.nodes, fault.as_str()));
            is_allowed.then_some(round)
        })
    }
}
