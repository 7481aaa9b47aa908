//! Updates the hunt's calibration, its coverage and its strategies from a finished run.

use std::collections::BTreeMap;
use std::time::Duration;

use squall_checkers::Valid;
use squall_checkers::history::{FaultSummary, RuleTotals, Subject, faults};
use squall_nemeses::Aim;
use squall_results::hunt::Cause;
use squall_results::{Coverage, Run, RunData};
use tracing::debug;

use super::{Planner, ageing};
use crate::hunt::space::cards::{Card, pair};
use crate::hunt::space::failovers::{Loss, longest_outage, lost_leaders};
use crate::hunt::space::outline::Measurement;
use crate::hunt::space::pace::may_have_backlog;
use crate::hunt::space::{Shape, Support};
use crate::hunt::strategies::{Drawn, Observed};
use crate::runner::{ChildRun, RunError};
use crate::spec::{SWARM, TestSpec};

/// The usual number of faults in the first round of a run.
const FIRST_ROUND: usize = 2;

impl Planner<'_> {
    /// Records a run that has ended after this time. Returns `false` if it does not count because it only showed that
    /// something is impossible here, such as a single node or a power failure without FUSE.
    pub(crate) fn learn(&mut self, child: &ChildRun, causes: &[Cause], took: Duration) -> bool {
        let Some(mut drawn) = child.spec.seed.and_then(|seed| self.active.remove(&seed)) else { return true };
        let is_invalid = child.verdict(Valid::False).is_some();
        let mut counts = true;
        if !matches!(child.outcome, Err(RunError::Stopped)) {
            if self.exclude_impossible(child, &drawn) {
                debug!(strategy = drawn.strategy, "a choice is impossible here, and is left out from now on");
                counts = false;
            } else if self.adjust_load(child, &mut drawn) {
                debug!(strategy = drawn.strategy, "the load was unfair, and is changed from now on");
                counts = false;
            } else {
                debug!(strategy = drawn.strategy, is_invalid, causes = causes.len(), ?took, "a run counts");
                self.measure(child, causes, &drawn, took);
                self.extra_turns.learn(drawn.strategy, causes);
            }
        }
        // Keep the schedule file if a reported command for repeating the run refers to it.
        let is_told = match &child.outcome {
            Ok(_) => is_invalid || child.test_error().is_some() || self.keeps_schedules,
            Err(why) => *why != RunError::Stopped,
        };
        let is_named = counts && is_told;
        if !is_named && let Some(schedule) = drawn.schedule {
            // A leftover file is harmless.
            let _ = std::fs::remove_file(schedule);
        }
        counts
    }

    /// Learns from a run that is overdue, and would have these violations. Returns whether they may be due to the load
    /// of the first survey. A gentle survey then begins at once.
    pub(crate) fn suspects_backlog(&mut self, spec: &TestSpec, causes: &[Cause]) -> bool {
        let Some(drawn) = spec.seed.and_then(|seed| self.active.get_mut(&seed)) else { return false };
        let (space, measures) = (&mut self.space, &mut drawn.outline.measures);
        let has_only_rules = causes.iter().all(|cause| cause.signature.rule().is_some());
        let may_repeat = has_only_rules && space.has_actions() && !space.is_given("rate");
        if *measures == Some(Measurement::Survey) && may_repeat && space.pace.expect_backlog() {
            *measures = Some(Measurement::OverdueSurvey);
        }
        *measures == Some(Measurement::OverdueSurvey)
    }

    /// If a run failed because of a choice that the hunt made, avoids that choice from now on and returns `true`.
    fn exclude_impossible(&mut self, child: &ChildRun, drawn: &Drawn) -> bool {
        let tried = match drawn.outline.measures {
            Some(Measurement::OneNode) => Some((
                &mut self.space.single_node,
                child.has_worked(),
                "single nodes (a run with one node had no verdict)",
            )),
            // A client or a column that is made for numbers may damage them, which is no fault of the system.
            Some(Measurement::LargeValues) => Some((
                &mut self.space.large_values,
                child.verdict(Valid::True).is_some(),
                "large values (a run with them was not valid)",
            )),
            _ => None,
        };
        if let Some((support, works, left_out)) = tried {
            *support = if works { Support::Works } else { Support::Never };
            if !works {
                self.space.coverage.expect(Coverage::LEFT_OUT, left_out);
            }
            return !works;
        }
        let strategy = self.strategies.iter_mut().find(|strategy| strategy.name() == drawn.strategy);
        if strategy.is_some_and(|strategy| strategy.rejects(child, &drawn.outline, &mut self.space.coverage))
        {
            return true;
        } else if !child.is_refused() {
            return false;
        }
        match &child.refused_fault {
            // A schedule skips the faults that this machine cannot inject, and fails only if none remain.
            Some(kind) if drawn.outline.cards.iter().any(|card| card.kind == kind) => {
                // A setting for stacks, such as `clients`, may need programs that the rest of its kind does not.
                let for_stack =
                    drawn.outline.cards.iter().filter(|card| card.kind == kind && card.aim == Aim::Default);
                let mut on_network = for_stack.filter(|card| card.effects.is_on_network());
                let refused = on_network.find(|card| card.setting().is_some()).map(Card::unaimed);
                self.space
                    .exclusions
                    .add(refused.unwrap_or_else(|| kind.as_str().into()), "not available here");
                self.space.shuffle_cards();
            }
            None if drawn.outline.measures == Some(Measurement::Survey) => self.end_survey(),
            _ => return false,
        }
        true
    }

    /// Learns from the actions of a run. Returns whether it may have failed only because the hunt chose too high a
    /// load or too few actions, which it will not do again.
    fn adjust_load(&mut self, child: &ChildRun, drawn: &mut Drawn) -> bool {
        let space = &mut self.space;
        if !space.has_actions() || child.test_error().is_some() {
            return false;
        }
        let Ok(outcome) = &child.outcome else { return false };
        let Some(Ok(data)) = child.run.as_ref().map(Run::load) else { return false };
        let anomalies = outcome.verdict.all_anomalies();
        let lacks_action = outcome.verdict.valid == Valid::Unknown && outcome.verdict.lacks(Subject::Action);
        let has_only_rules = anomalies.iter().all(|anomaly| anomaly.kind == RuleTotals::ANOMALY);
        if drawn.outline.measures == Some(Measurement::OverdueSurvey) {
            if has_only_rules && may_have_backlog(&data.history) {
                return true;
            } else if space.shape == Shape::Unknown {
                // It has ended before the gentle surveys, and takes their place.
                space.pace.rule_out_backlog();
                for other in self.active.values_mut() {
                    other.outline.measures.take_if(|it| *it == Measurement::Survey);
                }
                drawn.outline.measures = Some(Measurement::Survey);
            }
        }
        if drawn.outline.measures == Some(Measurement::Survey) {
            let may_repeat = has_only_rules && !space.is_given("rate");
            if may_repeat && space.pace.repeats_survey(&data.history, child.spec.time_limit) {
                return true;
            } else if lacks_action {
                space.leave_out(&data.history, &outcome.verdict.summary);
            } else if !child.has_worked() {
                space.pace.lengthen_runs(&data.history);
            }
            space.pace.end_survey(&data.history);
        }
        space.pace.learn(&data.history, child.spec.time_limit, !data.faults.is_empty());
        let is_partial = lacks_action && child.spec.actions.as_deref() == Some(SWARM);
        space.pace.needs_all_actions |= is_partial;
        is_partial
    }

    fn measure(&mut self, child: &ChildRun, causes: &[Cause], drawn: &Drawn, took: Duration) {
        let is_decided = child.has_worked();
        self.space.coverage.add(Coverage::RUNS, drawn.strategy, is_decided);
        self.space.coverage.add(Coverage::NODES, &drawn.outline.nodes.to_string(), is_decided);
        self.space.coverage.add(
            Coverage::WORKLOADS,
            child.spec.workload.as_deref().unwrap_or_default(),
            is_decided,
        );
        for option in &drawn.options {
            self.space.coverage.add(Coverage::OPTIONS, option, is_decided);
        }
        if child.spec.value_size > 0 {
            self.space.coverage.add(Coverage::OPTIONS, &ageing::item(child.spec.value_size), is_decided);
        }
        let judged = if child.outcome.is_ok() { child.run.as_ref() } else { None };
        let judged = judged.and_then(|run| Some((run, run.load_without_history().ok()?)));
        // Points that cannot be read are found again by a later run.
        let points = judged.as_ref().and_then(|(run, _)| run.points().ok()).unwrap_or_default();
        if let Some((_, data)) = &judged
            && self.space.shape != Shape::Store
        {
            self.space.services.add(&points, &data.faults, child.totals.ops);
        }
        // A run that did not start has shown nothing, so the survey is repeated.
        if drawn.outline.measures == Some(Measurement::Survey) && child.outcome.is_ok() {
            self.end_survey();
            if self.space.has_actions() && !self.space.calibration.is_virtual {
                let ran = Duration::from_nanos(child.totals.duration_ns);
                self.space.calibration.start_up.get_or_insert(took.saturating_sub(ran));
                let busy = child.cpu.unwrap_or_default().div_duration_f64(took);
                self.space.pace.note_demand(busy, child.spec.op_timeout);
            }
        }
        if let Some((run, data)) = judged {
            if drawn.outline.measures == Some(Measurement::Speed)
                && !self.space.has_commands()
                && !self.space.has_backlog()
                && let Some(figures) = run.figures()
            {
                // A deterministic run uses one processor, so this leaves out its waits for that.
                let busy = child.cpu.map_or(1.0, |cpu| cpu.div_duration_f64(took).min(1.0));
                let cost = data.config.real_ms().map_or(took, |ms| Duration::from_millis(ms).mul_f64(busy));
                self.space.calibration.add_speed(&figures, child.spec.time_limit, cost);
            }
            if drawn.outline.measures == Some(Measurement::Survey) && self.space.has_commands() {
                self.space.pace.pass =
                    Duration::from_nanos(child.totals.duration_ns / child.totals.ops.max(1));
            }
            let is_invalid = child.verdict(Valid::False).is_some();
            for strategy in &mut self.strategies {
                strategy.learn(
                    &Observed {
                        folder: run,
                        drawn,
                        is_invalid,
                        causes,
                        journal: &data.faults,
                        points: &points,
                    },
                    &mut self.space,
                );
            }
            self.pauses.add(&run.pauses(), &mut self.space.coverage);
            self.count_faults(&data, drawn);
            self.count_failovers(run, data, child.totals.duration_ns, drawn);
        }
        match drawn.outline.measures {
            Some(Measurement::Speed) => self.space.awaits_speed = false,
            Some(Measurement::Failover) => self.space.calibration.end_attempt(),
            _ => {}
        }
    }

    fn end_survey(&mut self) {
        self.space.end_survey();
        self.expect_runs();
    }

    pub(super) fn count_faults(&mut self, data: &RunData, drawn: &Drawn) {
        let kinds = FaultSummary::of(&faults(&data.faults, 0)).kinds;
        let confirmed: BTreeMap<&str, bool> =
            kinds.iter().map(|(kind, count)| (kind.as_str(), count.confirmed > 0)).collect();
        for (&kind, &is_confirmed) in &confirmed {
            self.space.coverage.add(Coverage::FAULTS, kind, is_confirmed);
        }
        let pairs: Vec<String> =
            self.space.coverage.items(Coverage::PAIRS).map(|(pair, _)| pair.to_owned()).collect();
        for (at, (one, first)) in confirmed.iter().enumerate() {
            for (other, second) in
                confirmed.iter().take(at).filter(|(other, _)| pairs.contains(&pair(one, other)))
            {
                self.space.coverage.add(Coverage::PAIRS, &pair(one, other), *first && *second);
            }
        }
        for (nth, card) in drawn.outline.cards.iter().enumerate() {
            let injected =
                kinds.get(card.kind).map_or(0, |count| count.confirmed + count.unconfirmed + count.failed);
            let earlier = drawn.outline.cards[..nth].iter().filter(|other| other.kind == card.kind).count();
            // The run ended before this round, so the setting gets its turn again. A fault of the first round that is
            // missing was skipped as unavailable.
            if nth >= FIRST_ROUND && injected <= earlier as u64 {
                if let Some(setting) = &card.setting() {
                    self.dealer.take_back(Coverage::SETTINGS, setting);
                }
                continue;
            }
            let is_confirmed = confirmed.get(card.kind) == Some(&true);
            for (group, item) in [(Coverage::SETTINGS, card.setting()), (Coverage::TARGETS, card.target())] {
                if let Some(item) = &item {
                    self.space.coverage.add(group, item, is_confirmed);
                }
            }
        }
    }

    fn count_failovers(&mut self, run: &Run, mut data: RunData, end_ns: u64, drawn: &Drawn) {
        let mut losses = Vec::new();
        let leaders = run.leaders();
        if self.space.has_leader()
            && drawn.outline.nodes > 1
            && drawn.outline.measures != Some(Measurement::Speed)
        {
            let lost = lost_leaders(&data, drawn.outline.nodes, &leaders, end_ns);
            let has_changed = leaders.len() > 1;
            self.space.coverage.add(Coverage::LEADER, Coverage::ALL_RUNS, has_changed);
            if lost.iter().any(|lost| lost.is_isolated) {
                self.space.coverage.add(Coverage::LEADER, Coverage::ISOLATED, has_changed);
            }
            losses.extend(lost.iter().filter(|lost| lost.is_alone).map(|lost| lost.loss));
        } else if drawn.outline.measures == Some(Measurement::Failover)
            && run.load_history(&mut data).is_ok()
            && let Some((loss, node)) = longest_outage(&data.history, &faults(&data.faults, end_ns))
        {
            self.space.calibration.add_outage(loss, node);
        }
        for loss in losses {
            match loss {
                Loss::Replaced(time) => self.space.calibration.add_failover(time),
                Loss::NotReplaced(cut) => self.space.calibration.add_missed_failover(cut),
            }
        }
    }
}
