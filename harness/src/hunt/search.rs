//! `squall hunt`: makes short concurrent runs, each generated from its own seed, until one produces a new finding and
//! its cause has been examined, the time is up, or the hunt can conclude.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng as _;
use squall_checkers::history::Rule;
use squall_results::hunt::{Header, HuntRun, Outcome, State, Status};
use tokio::sync::mpsc;

use super::active::{Active, Purpose};
use super::avoidance::{Avoidance, Traits};
use super::candidate::Candidate;
use super::capacity::Capacity;
use super::executor::{Clock, Executor};
use super::patience::Patience;
use super::planner::Planner;
use super::reduce::{Cases, Urgency};
use super::table::Table;
use super::tally::{Tally, record, separate_missed};
use super::under_way;
use crate::TestSpec;
use crate::exit::Exit;
use crate::run::{Notice, Outlook, Shortcuts, Wait};
use crate::runner::{ChildRun, RunError, Terms};
use crate::signals::Stop;

/// How often the header and the page of the hunt are written. Each run is written when it ends.
const SAVE_EVERY: Duration = Duration::from_secs(5);

/// The search ends after this many consecutive runs without a verdict, which indicate a problem with the machine or the
/// arguments.
const ERRORS_IN_A_ROW_MAX: usize = 5;

/// A hunt that stops at a finding examines it for at most this many times the mean duration of its runs, or this long.
/// The time begins again whenever the trials have left out a fault, or have become longer by an earlier load.
const EXAMINING_RUNS: u32 = 12;
const EXAMINING_MIN: Duration = Duration::from_secs(30);

/// The most runs in a row that are skipped because they are prone to a frequent finding.
const SKIPS_MAX: usize = 10;

/// A hunt ends once it has more new findings than this. Nobody reads them, and each slows the grouping of the next.
const FINDINGS_MAX: usize = 100;

/// A hunt estimates its length once this many runs have ended, or after this time with fewer.
const ESTIMATE_RUNS: u32 = 3;
const ESTIMATE_AFTER: Duration = Duration::from_secs(20);

/// The parameters of a hunt.
pub(crate) struct Plan<'a> {
    pub(crate) planner: Planner<'a>,
    /// The seed of all random choices.
    pub(crate) seed: u64,
    /// The time limit, including the time before a resume. At the limit the search ends, and the runs that are far from
    /// their verdict are stopped. Without one, the hunt goes on until it can conclude.
    pub(crate) max: Option<Duration>,
    /// Limits the number of concurrent runs.
    pub(crate) capacity: Capacity,
    /// Whether the hunt continues after the first new finding.
    pub(crate) keep_going: bool,
    /// Whether to keep the folders of runs without a finding.
    pub(crate) keep_runs: bool,
    /// The most trials on one violation.
    pub(crate) trials: usize,
    /// Whether the hunt goes on where the previous one with the same flags has ended.
    pub(crate) follows_previous: bool,
}

impl Plan<'_> {
    /// The work that the runs of this hunt may leave out.
    pub(crate) fn shortcuts(&self, tally: &Tally) -> Shortcuts {
        // If the hunt continues after a crash, the rest of the crashed run may reveal another finding.
        let ends_at_crash = !self.keep_going && tally.stored.hunt.header.known.is_empty();
        Shortcuts { discarded: !self.keep_runs, ends_at_crash, ..Shortcuts::default() }
    }
}

/// A hunt under way.
struct Search<'a> {
    plan: Plan<'a>,
    tally: &'a mut Tally,
    cases: Cases<'a>,
    avoidance: Avoidance,
    rng: ChaCha8Rng,
    /// The runs under way, each with a number.
    active: BTreeMap<usize, Active>,
    patience: BTreeMap<Wait, Patience>,
    /// For the search and for the trials: the number of runs that hold a place, and the time for which all have.
    spent: [(u32, Duration); 2],
    /// The number of the search's runs that have ended in this session.
    searched: u32,
    /// The number of consecutive runs without a verdict.
    troubled: usize,
    /// The time at which a hunt that stops at a finding gives up examining it.
    examines_until: Option<Duration>,
    /// The further runs after which the hunt can conclude, by the latest estimate.
    runs_left: usize,
    /// Stops the active runs of the search, but no trial.
    search_stop: Rc<Stop>,
}

/// Searches until something new is found, the time is up or the hunt can conclude. Returns the exit code of a signal
/// that ended the search.
pub(crate) async fn hunt(
    plan: Plan<'_>,
    tally: &mut Tally,
    executor: &impl Executor,
    mut clock: Clock,
    table: &mut Table,
) -> Result<Option<Exit>> {
    let (mut search, stop) = (Search::new(plan, tally), executor.stop());
    let (mut children, mut saved, mut counted) = (FuturesUnordered::new(), clock.elapsed(), clock.elapsed());
    // After an error the runs under way still heal their faults.
    let mut result = Ok(());
    let (to_hunt, mut notices) = mpsc::unbounded_channel();
    let mut begun = 0;
    loop {
        let began = clock.elapsed();
        let is_time_up = search.plan.max.is_some_and(|max| began >= max);
        if search.is_over(began) || is_time_up && !search.awaits_run() || result.is_err() {
            stop.request();
        } else if is_time_up {
            executor.wind_down();
        }
        if search.plan.planner.space.is_application() {
            search.plan.capacity.expect_heavy_runs(search.plan.planner.space.pace.processors);
            // The trials need the processors.
            if search.has_found() {
                std::mem::take(&mut search.search_stop).request();
            }
        }
        while !stop.is_requested() && result.is_ok() {
            match if is_time_up { search.next_beside_waits() } else { search.next(began) } {
                Ok(Some((purpose, spec))) => {
                    begun += 1;
                    let (number, to_hunt) = (begun, to_hunt.clone());
                    let mut terms = search.terms(&purpose, &spec);
                    terms.listener = Some(Rc::new(move |notice| drop(to_hunt.send((number, notice)))));
                    search.begin(number, purpose, spec.clone(), began);
                    children.push(async move { (number, executor.run(spec, terms).await) });
                }
                Ok(None) => break,
                Err(error) => result = Err(error),
            }
        }
        let ended = tokio::select! {
            biased;
            ended = children.next() => match ended {
                None => break,
                ended => ended,
            },
            _ = clock.tick() => None,
        };
        let now = clock.elapsed();
        for (active, time) in &mut search.spent {
            *time += (now - counted) * *active;
        }
        counted = now;
        while let Ok((number, notice)) = notices.try_recv() {
            search.hear(number, notice);
        }
        match ended {
            Some((number, child)) => {
                let active = search.end(number);
                result = result.and(child.and_then(|child| search.learn(number, active, &child, now)));
            }
            None => {
                let places = search.places();
                search.plan.capacity.look(places);
                search.estimate(now);
            }
        }
        if now - saved >= SAVE_EVERY {
            result = result.and(search.save(now, State::Running));
            saved = now;
        }
        table.draw(search.tally, now);
    }
    let signalled = stop.signal();
    let state = if signalled.is_some() || result.is_err() { State::Interrupted } else { State::Finished };
    if state == State::Finished {
        if search.has_too_many_findings() {
            let warning = format!(
                "the hunt ended early, because it has more than {FINDINGS_MAX} new findings. {}",
                Rule::ADVICE
            );
            search.tally.stored.hunt.header.warnings.push(warning);
        }
        search.tally.warn_if_nothing_began();
        search.tally.stored.hunt.header.warnings.extend(search.plan.planner.space.unused_pauses());
    }
    result.and(search.save(clock.elapsed(), state)).map(|()| signalled)
}

impl<'a> Search<'a> {
    fn new(mut plan: Plan<'a>, tally: &'a mut Tally) -> Search<'a> {
        let (squall, store) = (plan.planner.space.squall, plan.planner.space.store);
        let (hunt, header) = (&tally.stored.hunt, &tally.stored.hunt.header);
        plan.planner.store_schedules_in(hunt.schedules_dir(), plan.keep_runs);
        plan.planner.resume(hunt);
        let is_alike = |other: &Header| plan.follows_previous && other.command == header.command;
        let previous = store.hunts(is_alike).find(|other| other.dir != hunt.dir && !other.runs.is_empty());
        if let Some(previous) = &previous {
            plan.planner.space.earlier.clone_from(&previous.header.coverage);
        }
        if let Some(shard) = &header.shard {
            plan.planner.space.shard(shard.index - 1, shard.count);
        }
        let mut rng = ChaCha8Rng::seed_from_u64(plan.seed);
        // A resumed hunt must not draw the runs of its earlier sessions again.
        rng.set_stream(header.resumed.into());
        let mut cases = Cases::new(squall, store, plan.trials, plan.keep_going, plan.planner.space.options());
        cases.chooses_load = ["rate", "concurrency"].iter().all(|flag| !plan.planner.space.is_given(flag));
        let is_first = header.resumed == 0 && header.shard.is_none();
        if let Some(mut previous) = previous.filter(|it| is_first && !it.is_running()) {
            // Some of its findings may have been accepted since.
            previous.header.known.clone_from(&header.known);
            cases.follow(&previous, &plan.planner.space);
        }
        cases.resume(hunt);
        cases.open(tally);
        let (avoidance, spent, searched, troubled, examines_until, search_stop) = Default::default();
        let runs_left = tally.stored.hunt.assessment(&[]).runs_left();
        Search {
            plan,
            tally,
            cases,
            avoidance,
            rng,
            active: BTreeMap::new(),
            patience: BTreeMap::new(),
            spent,
            searched,
            troubled,
            examines_until,
            runs_left,
            search_stop,
        }
    }

    /// The number of runs that count among the jobs.
    fn places(&self) -> usize {
        self.spent.iter().map(|(runs, _)| *runs as usize).sum()
    }

    fn begin(&mut self, number: usize, purpose: Purpose, spec: TestSpec, began: Duration) {
        under_way::begin(&self.tally.stored.hunt, &purpose.name(&spec), purpose.strategy());
        let is_idle = matches!(&purpose, Purpose::Trial(trial) if trial.terms.only_passes_time);
        let holds_place = !(is_idle && self.plan.capacity.frees_place(self.active.len() - self.places()));
        self.spent[purpose.index()].0 += u32::from(holds_place);
        self.active.insert(number, Active { purpose, spec, began, holds_place, waited: BTreeMap::new() });
    }

    fn end(&mut self, number: usize) -> Active {
        let active = self.active.remove(&number).expect("each run begins once, and ends once");
        self.spent[active.purpose.index()].0 -= u32::from(active.holds_place);
        active
    }

    /// Gives the place of a run that only waits to another, and goes on as if an overdue run had its violations.
    fn hear(&mut self, number: usize, notice: Notice) {
        let (has_found, waiting) = (self.has_found(), self.active.len() - self.places());
        let Some(active) = self.active.get_mut(&number) else { return };
        let (patience, waited, outlook) = match notice {
            Notice::Waits { wait, waited, outlook } => {
                (self.patience.entry(wait).or_default(), waited, outlook)
            }
            Notice::Ended { wait, waited } => {
                let longest = active.waited.entry(wait).or_default();
                *longest = waited.max(*longest);
                self.spent[active.purpose.index()].0 += u32::from(!active.holds_place);
                active.holds_place = true;
                return;
            }
        };
        if active.holds_place && patience.is_unusual(waited) && self.plan.capacity.frees_place(waiting) {
            active.holds_place = false;
            self.spent[active.purpose.index()].0 -= 1;
        }
        let (Some(outlook), is_overdue) = (outlook, patience.is_overdue(waited)) else { return };
        match (&active.purpose, outlook) {
            (Purpose::Search(..), _) if has_found => {}
            (_, Outlook::Invalid(_)) if !is_overdue => {}
            (Purpose::Search(..), Outlook::Invalid(run)) => {
                if !self.plan.planner.suspects_backlog(&active.spec, &run.causes) {
                    self.cases.suspect(number, &active.spec, &run, &self.tally.stored.hunt);
                }
            }
            (Purpose::Search(..), Outlook::StillWaiting(faults)) => {
                self.cases.suspect_silences(number, &active.spec, &faults, waited);
            }
            (Purpose::Trial(trial), Outlook::Invalid(run)) => self.cases.suspect_hit(trial, &run),
            (Purpose::Trial(_), Outlook::StillWaiting(_)) => {}
        }
    }

    /// Estimates when the hunt can conclude. An active run counts as half done.
    fn estimate(&mut self, now: Duration) {
        let (active, spent) = self.spent[0];
        let has_pace = self.searched >= ESTIMATE_RUNS || self.searched > 0 && now >= ESTIMATE_AFTER;
        if has_pace && active > 0 {
            let usual = spent * 2 / (2 * self.searched + active);
            self.tally.estimate = (self.runs_left > 0).then(|| now + usual * self.runs_left as u32 / active);
        }
    }

    /// Whether the hunt has a finding at which it stops.
    fn has_found(&self) -> bool {
        !self.plan.keep_going && self.tally.seen().any(|finding| finding.status == Status::New)
    }

    fn has_too_many_findings(&self) -> bool {
        self.tally.seen().filter(|finding| finding.status == Status::New).count() > FINDINGS_MAX
    }

    fn is_over(&mut self, now: Duration) -> bool {
        if self.has_too_many_findings() {
            return true;
        } else if self.has_found() {
            let per_run = self.spent[0].1 / self.searched.max(1) + self.cases.lead_in();
            let time = (per_run * EXAMINING_RUNS).max(EXAMINING_MIN);
            let until = *self.examines_until.get_or_insert(now + time);
            return now >= until && !self.cases.awaits_verdict() || !self.cases.is_busy();
        }
        // Trials may have shown that the finding is a known one.
        self.examines_until = None;
        self.troubled >= ERRORS_IN_A_ROW_MAX
    }

    /// Whether the hunt waits for an active run, although its time is up.
    fn awaits_run(&self) -> bool {
        self.active.values().any(|run| !run.purpose.fills_wait())
            && (!self.has_found() || self.cases.awaits_verdict())
    }

    /// A trial for the time after the limit, if an earlier run is likely to keep the hunt waiting. A hunt that stops
    /// at its finding makes none, because it would wait for their hits.
    fn next_beside_waits(&mut self) -> Result<Option<(Purpose, TestSpec)>> {
        let has_time = self.active.values().any(|run| !run.holds_place && !run.purpose.fills_wait());
        if !has_time || self.has_found() || !self.plan.capacity.admits(self.places()) {
            return Ok(None);
        }
        let Some((mut trial, spec)) = self.cases.next(Urgency::Spare, &self.tally.stored, &mut self.rng)?
        else {
            return Ok(None);
        };
        trial.terms.fills_wait = true;
        Ok(Some((Purpose::Trial(trial), spec)))
    }

    /// The next run; `None` if an active run must end first.
    fn next(&mut self, now: Duration) -> Result<Option<(Purpose, TestSpec)>> {
        if self.examines_until.is_some_and(|until| now >= until) {
            return Ok(None);
        }
        let [(searching, searched), (trying, tried)] = self.spent;
        let is_application = self.plan.planner.space.is_application();
        let has_room = self.plan.capacity.admits(self.places());
        // An active run may still call for more, so a hunt that can conclude only waits for it.
        let is_done = self.has_found() || self.plan.max.is_none() && self.runs_left == 0;
        let usual = searched / self.searched.max(1) / 2;
        // A run of an application that the time limit will cut off only takes the processors from those that can end.
        let is_late = is_application && self.plan.max.is_some_and(|max| now + 3 * usual / 2 > max);
        let needed = if !has_room {
            // Such a trial may have to wait for its rule, and a finding waits for it.
            self.plan.capacity.admits_trial(searching, trying).then_some(Urgency::Quick)
        } else if is_done || is_late {
            Some(Urgency::Spare)
        } else {
            // The active runs are charged in advance, so that trials do not take every place at once.
            let by_time = Urgency::needed(searched + usual * searching, tried + usual * trying);
            // By time alone, a late finding would stop the search of a store for as long as it had run.
            Some(if is_application { by_time } else { by_time.min(Urgency::needed(searching, trying)) })
        };
        if let Some(needed) = needed
            && let Some((trial, spec)) = self.cases.next(needed, &self.tally.stored, &mut self.rng)?
        {
            return Ok(Some((Purpose::Trial(trial), spec)));
        }
        self.plan.planner.space.time_left =
            self.plan.max.map_or(Duration::MAX, |max| max.saturating_sub(now));
        let is_early = !self.plan.keep_going && !self.plan.capacity.admits_search(searching, self.searched);
        let waits = !has_room || is_done || is_early || is_late && searching + trying > 0;
        if waits { Ok(None) } else { self.draw() }
    }

    fn terms(&self, purpose: &Purpose, spec: &TestSpec) -> Terms {
        match purpose {
            Purpose::Search(..) => Terms {
                shares_stack: self.plan.planner.shares_stack(spec),
                stop: self.search_stop.clone(),
                ..Terms::default()
            },
            Purpose::Trial(trial) => trial.terms.clone(),
        }
    }

    /// The next run of the search, with frequent findings mostly avoided.
    fn draw(&mut self) -> Result<Option<(Purpose, TestSpec)>> {
        let mut skipped = Vec::new();
        while let Some((strategy, mut spec)) = self.plan.planner.draw(&mut self.rng)? {
            // A start is dear, and a rule that breaks early would keep the others from being evaluated.
            spec.keep_going |= self.plan.keep_going && self.plan.planner.space.is_application();
            let mut traits = self.traits(&spec).unwrap_or_default();
            let advice = self.avoidance.advise(&mut spec, &mut traits, &mut self.rng);
            match advice.skip {
                Some(why) if skipped.len() < SKIPS_MAX && self.plan.planner.discard(&spec) => {
                    skipped.push(why)
                }
                _ => {
                    let avoided = &mut self.tally.stored.hunt.header.avoided;
                    let first = skipped.into_iter().next().filter(|_| !advice.is_prone);
                    for why in advice.changes.into_iter().chain(first) {
                        *avoided.entry(why).or_default() += 1;
                    }
                    return Ok(Some((Purpose::Search(strategy, traits), spec)));
                }
            }
        }
        Ok(None)
    }

    fn traits(&self, spec: &TestSpec) -> Result<Traits> {
        let space = &self.plan.planner.space;
        let plan = crate::run::plan(space.squall, spec, space.store, spec.seed.unwrap_or_default())?;
        let actions = if space.is_given("actions") { Vec::new() } else { plan.actions };
        Ok(Traits::of(&Candidate::with_schedule(spec.clone(), &plan.config.schedule)?, actions))
    }

    /// Learns from a run that has ended, and records it.
    fn learn(&mut self, number: usize, active: Active, child: &ChildRun, ended: Duration) -> Result<()> {
        let Active { purpose, began, waited, .. } = active;
        let (name, trial) = (purpose.name(&child.spec), purpose.index() == 1);
        let mut run = HuntRun { trial, strategy: purpose.strategy().to_owned(), ..record(child, ended) };
        let is_invalid = run.outcome == Outcome::Invalid;
        let counts = match purpose {
            Purpose::Search(_, traits) => {
                let counts = self.plan.planner.learn(child, &run.causes, ended - began);
                if counts {
                    self.troubled = if run.outcome == Outcome::Error { self.troubled + 1 } else { 0 };
                }
                separate_missed(&mut run, &child.spec, &self.plan.planner.space.handlers);
                if child.has_worked() {
                    self.avoidance.add(run.id.clone(), traits);
                }
                self.searched += 1;
                self.tally.stored.hunt.header.doubts.extend(child.unconfirmed.clone());
                self.tally.sweep = self.plan.planner.progress();
                self.tally.stored.hunt.header.warnings.append(&mut self.plan.planner.space.warnings);
                counts
            }
            Purpose::Trial(trial) => {
                let faults = |header: &Header| header.inquiries.iter().map(|it| it.faults.len()).min();
                let before = faults(&self.tally.stored.hunt.header);
                let lead_in = self.cases.lead_in();
                let is_stopped = matches!(child.outcome, Err(RunError::Stopped));
                if is_stopped {
                    self.cases.abandon(&trial, &mut self.tally.stored.hunt.header);
                }
                let is_fair =
                    !is_stopped && self.cases.learn(&trial, &run, &mut self.tally.stored.hunt.header);
                if faults(&self.tally.stored.hunt.header) < before || self.cases.lead_in() > lead_in {
                    self.examines_until = None;
                }
                if !(self.plan.keep_runs || is_invalid && is_fair) {
                    // A leftover file is harmless.
                    let _ = std::fs::remove_file(trial.schedule);
                }
                // A smaller test may not work at all, which says nothing about the system.
                is_fair && child.has_worked()
            }
        };
        let invalid = (counts && is_invalid).then(|| run.clone());
        if counts {
            if child.has_worked() && !is_invalid {
                for (wait, waited) in waited {
                    self.patience.entry(wait).or_default().learn(waited);
                }
            }
            self.cases.remember(&run, child);
            // A run that cannot be recorded stays under way, so that a resumed hunt finds it.
            self.tally.add(child, run, self.plan.keep_runs)?;
        } else {
            child.forget();
        }
        under_way::end(&self.tally.stored.hunt, &name);
        let was_suspected = self.cases.settle(number, invalid.as_ref(), &mut self.tally.stored);
        // A long hunt need not assess all its runs after each one.
        if self.plan.max.is_none() || self.runs_left > 0 {
            self.runs_left = self.tally.stored.hunt.assessment(&[]).runs_left();
        }
        if !self.has_too_many_findings() && (is_invalid || trial || was_suspected) {
            self.cases.open(self.tally);
        }
        self.avoidance.update(&self.tally.stored.hunt, &self.tally.stored.findings);
        Ok(())
    }

    fn save(&mut self, elapsed: Duration, state: State) -> Result<()> {
        let (header, space) = (&mut self.tally.stored.hunt.header, &self.plan.planner.space);
        (header.elapsed_s, header.state) = (elapsed.as_millis() as f64 / 1e3, state);
        header.coverage.clone_from(&space.coverage);
        header.calibration = space.calibration.describe().or(header.calibration.take());
        self.tally.stored.save()
    }
}
