//! Updates the hunt's calibration and coverage from a finished run.

use std::collections::BTreeMap;

use squall_checkers::Valid;
use squall_checkers::history::node_names::service;
use squall_checkers::history::{FaultSummary, faults};
use squall_nemeses::Aim;
use squall_results::{Coverage, CrashPoint, Run, RunData};

use super::failovers::{Loss, longest_outage, lost_leaders};
use super::pairs::{Card, pair};
use super::{Kind, Pending, Shape, SingleNode, Space};
use crate::exit::Exit;
use crate::runner::{ChildRun, RunError};

/// The usual number of faults in the first round of a run.
const FIRST_ROUND: usize = 2;

impl Space<'_> {
    /// Records a finished run. Returns `false` if the run does not count because it only showed that something is
    /// impossible here, such as a single node or a power failure without FUSE.
    pub(crate) fn learn(&mut self, child: &ChildRun) -> bool {
        let Some(drawn) = child.spec.seed.and_then(|seed| self.pending.remove(&seed)) else { return true };
        let is_invalid = child.verdict(Valid::False).is_some();
        let counts = match &child.outcome {
            Err(RunError::Stopped) => true,
            _ if self.is_impossible(child, &drawn) => false,
            _ => {
                self.measure(child, &drawn);
                true
            }
        };
        // Keep the schedule file if a reported command for repeating the run refers to it.
        let is_told = match &child.outcome {
            Ok(_) => is_invalid || self.keeps_schedules,
            Err(why) => *why != RunError::Stopped,
        };
        let is_named = counts && is_told;
        if let Some(schedule) = drawn.schedule.filter(|_| !is_named) {
            // A leftover file is harmless.
            let _ = std::fs::remove_file(schedule);
        }
        counts
    }

    /// Whether a run failed because of a choice that the hunt made and can avoid from now on.
    fn is_impossible(&mut self, child: &ChildRun, drawn: &Pending) -> bool {
        if drawn.nodes == 1 && self.single_node == SingleNode::Untried {
            let works = child.is_decided();
            self.single_node = if works { SingleNode::Works } else { SingleNode::Never };
            if !works {
                self.coverage.expect(Coverage::LEFT_OUT, "single nodes (a run with one node had no verdict)");
            }
            return !works;
        }
        if !matches!(child.outcome, Err(RunError::Failed(Exit::Environment, _))) {
            return false;
        }
        match &child.refused_fault {
            // A schedule skips the faults that this machine cannot inject, and fails only if none remain.
            Some(kind) if drawn.cards.iter().any(|card| card.kind == kind) => {
                // A setting for stacks, such as `clients`, may need programs that the rest of its kind does not.
                let for_stack =
                    drawn.cards.iter().filter(|card| card.kind == kind && card.aim == Aim::Default);
                let refused = for_stack.filter(|card| card.effects.is_on_network()).find_map(Card::setting);
                self.exclusions.add(refused.as_ref().unwrap_or(kind), "not available here");
                self.shuffle_cards();
            }
            None if drawn.kind == Kind::Survey => self.end_survey(),
            // Until a point is known, such a run needs only one thing that other runs do not: to record points.
            None if drawn.kind == Kind::Points && self.points.is_empty(drawn.nodes) => {
                self.has_points = false;
                self.coverage.expect(Coverage::LEFT_OUT, "crash points (not available here)");
            }
            _ => return false,
        }
        true
    }

    fn measure(&mut self, child: &ChildRun, drawn: &Pending) {
        let is_decided = child.is_decided();
        self.coverage.add(Coverage::RUNS, drawn.kind.name(), is_decided);
        self.coverage.add(Coverage::NODES, &drawn.nodes.to_string(), is_decided);
        self.coverage.add(
            Coverage::WORKLOADS,
            child.spec.workload.as_deref().unwrap_or_default(),
            is_decided,
        );
        drawn.options.iter().for_each(|option| self.coverage.add(Coverage::OPTIONS, option, is_decided));
        if let Some(run) = child.run.as_ref().filter(|_| child.outcome.is_ok())
            && let Ok(data) = run.load_without_history()
        {
            if let Some(figures) =
                run.figures().filter(|_| drawn.kind == Kind::FullLoad && !self.has_commands())
            {
                self.calibration.add_speed(&figures, child.spec.time_limit, drawn.began.elapsed());
            }
            // Points that cannot be read are found again by a later run.
            let points = run.points().unwrap_or_default();
            if self.shape != Shape::Store {
                self.count_calls((&points, &data.faults), drawn, child.verdict(Valid::False).is_some());
            }
            self.count_points(points, drawn);
            self.races.add(&run.pauses(), &mut self.coverage);
            self.count_faults(&data, drawn);
            self.count_failovers(run, data, child.totals.duration_ns, drawn);
        }
        match drawn.kind {
            Kind::FullLoad => self.awaits_speed = false,
            // A run that did not start has shown nothing, so the survey is repeated.
            Kind::Survey if child.outcome.is_ok() => self.end_survey(),
            Kind::Failover => self.calibration.end_attempt(),
            _ => {}
        }
    }

    pub(super) fn count_faults(&mut self, data: &RunData, drawn: &Pending) {
        let kinds = FaultSummary::of(&faults(&data.faults, 0)).kinds;
        let confirmed: BTreeMap<&str, bool> =
            kinds.iter().map(|(kind, count)| (kind.as_str(), count.confirmed > 0)).collect();
        for (&kind, &is_confirmed) in &confirmed {
            self.coverage.add(Coverage::FAULTS, kind, is_confirmed);
        }
        let pairs: Vec<String> =
            self.coverage.items(Coverage::PAIRS).map(|(pair, _)| pair.to_owned()).collect();
        for (at, (one, first)) in confirmed.iter().enumerate() {
            for (other, second) in
                confirmed.iter().take(at).filter(|(other, _)| pairs.contains(&pair(one, other)))
            {
                self.coverage.add(Coverage::PAIRS, &pair(one, other), *first && *second);
            }
        }
        for (nth, card) in drawn.cards.iter().enumerate() {
            let injected = kinds.get(card.kind).map_or(0, |it| it.confirmed + it.unconfirmed + it.failed);
            let earlier = drawn.cards[..nth].iter().filter(|other| other.kind == card.kind).count();
            // The run ended before this round, so the setting gets its turn again. A fault of the first round that is
            // missing was skipped as unavailable.
            if nth >= FIRST_ROUND && injected <= earlier as u64 {
                card.setting().inspect(|setting| self.dealer.take_back(Coverage::SETTINGS, setting));
                continue;
            }
            let is_confirmed = confirmed.get(card.kind) == Some(&true);
            for (group, item) in [(Coverage::SETTINGS, card.setting()), (Coverage::TARGETS, card.target())] {
                item.inspect(|item| self.coverage.add(group, item, is_confirmed));
            }
        }
    }

    fn count_failovers(&mut self, run: &Run, mut data: RunData, end_ns: u64, drawn: &Pending) {
        let mut losses = Vec::new();
        let leaders = run.leaders();
        if self.target.primaries().is_some() && drawn.nodes > 1 && drawn.kind != Kind::FullLoad {
            let lost = lost_leaders(&data, drawn.nodes, &leaders, end_ns);
            let has_changed = leaders.len() > 1;
            self.coverage.add(Coverage::LEADER, Coverage::ALL_RUNS, has_changed);
            if lost.iter().any(|lost| lost.is_isolated) {
                self.coverage.add(Coverage::LEADER, Coverage::ISOLATED, has_changed);
            }
            losses.extend(lost.iter().filter(|lost| lost.is_alone).map(|lost| lost.loss));
        } else if drawn.kind == Kind::Failover
            && run.load_history(&mut data).is_ok()
            && let Some((loss, node)) = longest_outage(&data.history, &faults(&data.faults, end_ns))
        {
            self.calibration.add_outage(loss, node);
        }
        for loss in losses {
            match loss {
                Loss::Replaced(time) => self.calibration.add_failover(time),
                Loss::NotReplaced(cut) => self.calibration.add_missed_failover(cut),
            }
        }
    }

    fn count_points(&mut self, mut points: Vec<CrashPoint>, drawn: &Pending) {
        let is_own = |node: &String| !self.calls.is_stock(service(node));
        points.retain(|point| {
            point.remote.is_none() && (self.shape != Shape::Application || point.calls.keys().any(is_own))
        });
        self.points.add(drawn.nodes, &drawn.options, &points);
        let may_recur = |point: &&CrashPoint| !self.points.is_fleeting(drawn.nodes, &point.key);
        for point in points.iter().filter(|point| point.is_reachable()).filter(may_recur) {
            self.coverage.expect(Coverage::POINTS, &point.key);
            if point.hits > 0 {
                self.coverage.add(Coverage::POINTS, &point.key, true);
            }
        }
    }
}
