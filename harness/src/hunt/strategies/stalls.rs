//! Runs in which calls of each service hang: until its caller is killed, for ever, or beyond the caller's timers.
//!
//! Positions, leases and locks are saved or lost by timers, which go on while a handler waits.

use std::collections::BTreeMap;
use std::time::Duration;

use squall_checkers::history::RemoteCall;
use squall_checkers::history::call_acts::Deed;
use squall_nemeses::{CallAct, FaultSpec, Place};

use super::calls::{self, WAIT_MAX_S};
use super::{Strategy, Turn};
use crate::hunt::space::Space;
use crate::hunt::space::outline::Outline;
use crate::hunt::space::pace::ACTIONS_MIN;
use crate::hunt::space::script::Step;
use crate::hunt::space::services::{Services, Uses};

/// The shortest stall in seconds. A survey is too short to show the usual timers of 5 s, such as Kafka's for commits.
const STALL_MIN_S: f64 = 6.0;

/// In seconds: the time of the first stall, the time that is left for its call to come, and the time after the last.
const FIRST_S: f64 = 1.0;
const FOR_CALL_S: f64 = 1.0;
const TAIL_S: f64 = 2.0;

/// The length of a kill, and the time from one to the next, in seconds.
const KILL_S: f64 = 0.2;
const KILLS_APART_S: f64 = 0.5;

/// A caller with a time-out repeats its call. So a stall before a kill takes this many tries, a second apart or more.
const TRIES: u32 = 4;

/// The calls of a service whose connections are forgotten in one run. Such a run takes minutes, so a hunt has few.
const FORGOTTEN_CALLS: usize = 4;

/// Until each form was tried at this many calls of a service, two runs come after the first of the sweep, and
/// then one after every second.
const URGENT_CALLS: usize = 2;

/// The way in which a stall ends.
#[derive(Clone, Copy, PartialEq)]
enum Form {
    Killed,
    Never,
    Answered,
}

impl Form {
    /// The first takes longest to judge.
    const ALL: [Form; 3] = [Form::Never, Form::Killed, Form::Answered];

    /// `None` if the hunt leaves it out.
    fn act(self, space: &Space<'_>) -> Option<CallAct> {
        let wanted = match self {
            Form::Killed => (Deed::Silence, false),
            Form::Never => (Deed::Forget, false),
            Form::Answered => (Deed::Delay, true),
        };
        space.acts.iter().copied().find(|act| (act.deed(), act.is_at_reply()) == wanted)
    }
}

/// A call that can stall.
struct Candidate<'a> {
    key: &'a str,
    call: &'a RemoteCall,
    uses: &'a Uses,
}

#[derive(Default)]
pub(super) struct Stalls {
    /// The turns of forms that were left out for lack of time.
    skipped: usize,
}

impl Strategy for Stalls {
    fn name(&self) -> &'static str {
        "stalls"
    }

    fn share(&self, space: &Space<'_>) -> Option<f64> {
        (!forms(space).is_empty()).then_some(2.0)
    }

    fn share_in_application(&self, space: &Space<'_>) -> Option<f64> {
        (!forms(space).is_empty()).then_some(3.0)
    }

    fn is_urgent(&self, turn: &Turn<'_>) -> bool {
        let runs = turn.runs_of(self.name());
        runs < URGENT_CALLS * forms(turn.space).len()
            && 2 * runs.saturating_sub(1) < turn.runs_of(calls::NAME)
    }

    fn draw(&mut self, turn: &mut Turn<'_>) -> Option<Outline> {
        let (space, runs) = (turn.space, turn.runs_of(self.name()));
        let forms = forms(space);
        // Only the first run in which a call hangs for ever may keep the hunt far beyond its time limit.
        let is_late = runs > 0 && space.time_left < space.give_up_within;
        let fits = |&turn: &usize| !is_late || forms[turn % forms.len()].0 != Form::Never;
        let turn_of_form = (runs + self.skipped..).take(forms.len()).find(fits)?;
        self.skipped = turn_of_form - runs;
        let (form, act) = forms[turn_of_form % forms.len()];
        let (shard, shards) = space.shard;
        let nth = turn_of_form / forms.len() * shards + shard;
        let mut steps = Vec::new();
        let mut kills_from = 0.0_f64;
        let candidates = candidates(space, form, act);
        let has_workers = candidates.keys().any(|service| space.services.is_worker(service));
        let first = space.services.lead_in().max(FIRST_S);
        for (&service, calls) in &candidates {
            // The workers get nothing to do while a server hangs, so it gets a single stall.
            let yields = has_workers && !space.services.is_worker(service);
            let lasts = beyond_timers(&space.services, service, nth / calls.len());
            let at_once = if form == Form::Never && !yields { FORGOTTEN_CALLS.min(calls.len()) } else { 1 };
            let tries = if yields { 1 } else { TRIES };
            for Candidate { key, call, uses } in calls.iter().cycle().skip(nth * at_once).take(at_once) {
                // A call that brings work to the others stalls last.
                let later = if yields || call.is_pushed { FOR_CALL_S } else { 0.0 };
                let at = (first + later).max(uses.lead_in());
                let stall = FaultSpec::at_call(act, &space.services.pattern(key));
                let wait = FOR_CALL_S.max(uses.period.unwrap_or_default()).max(space.pace.pass.as_secs_f64());
                match form {
                    Form::Killed => {
                        let killed = kills_from.max(at + wait + lasts);
                        kills_from = killed + KILLS_APART_S;
                        for try_at in (0..tries).map(|nth| at + f64::from(nth)) {
                            steps.push(Step::new(try_at, killed + KILL_S - try_at, stall.clone()));
                        }
                        let kill = FaultSpec::plain("kill", Place::named(service));
                        steps.push(Step::new(killed, KILL_S, kill));
                    }
                    Form::Never => steps.push(Step::new(at, wait, stall)),
                    Form::Answered => steps.push(Step::new(at, lasts, stall)),
                }
            }
        }
        let end = steps.iter().map(Step::end).reduce(f64::max)?;
        let for_actions = ACTIONS_MIN / space.pace.survey_rate();
        let length = Duration::from_secs_f64((end + FOR_CALL_S + TAIL_S).max(for_actions));
        let outline = turn.outline(space.usual_size()).at_calls(steps, length, false);
        // A caller that still waits would disturb the next run on the stack.
        Some(Outline { shares_stack: form != Form::Never, ..outline })
    }
}

/// The forms that suit some call, each with its act.
fn forms(space: &Space<'_>) -> Vec<(Form, CallAct)> {
    let allowed = Form::ALL.into_iter().filter_map(|form| Some((form, form.act(space)?)));
    allowed.filter(|&(form, act)| !candidates(space, form, act).is_empty()).collect()
}

/// For each service, its changes and the calls of its timers, beginning with those that matter most for this form.
fn candidates<'a>(space: &'a Space<'_>, form: Form, act: CallAct) -> BTreeMap<&'a str, Vec<Candidate<'a>>> {
    let mut by_service = BTreeMap::<&str, Vec<Candidate<'_>>>::new();
    for (key, call) in space.services.own() {
        let uses = &space.services.uses[key];
        let matters = call.commits() || call.is_pushed || uses.period_of_loop().is_some();
        let is_usual = uses.per_operation > 0.0 && uses.lead_in() <= WAIT_MAX_S && !call.is_setup;
        if matters && is_usual && !call.is_of_test && !act.for_call(call).is_empty() {
            by_service.entry(call.link()[0]).or_default().push(Candidate { key, call, uses });
        }
    }
    by_service.retain(|service, _| form != Form::Killed || space.may_kill(service));
    for calls in by_service.values_mut() {
        match form {
            // Only a loop shows that it hangs. A server takes another thread.
            Form::Never => calls.sort_by(|one, other| {
                let is_of_loop = |it: &Candidate<'_>| it.uses.period_of_loop().is_some() || it.call.is_pushed;
                let by_rate = other.uses.per_operation.total_cmp(&one.uses.per_operation);
                is_of_loop(other).cmp(&is_of_loop(one)).then(by_rate)
            }),
            // A consumer calls its broker to get and to confirm work, and other services in the middle of it.
            Form::Killed | Form::Answered => calls.sort_by_key(|it| {
                (
                    it.uses.actions.is_empty(),
                    it.uses.period_of_loop().is_some(),
                    space.services.is_third_party(&it.call.to),
                )
            }),
        }
    }
    by_service
}

/// A time in seconds in which each timer of a service fires and each of its leases expires. It doubles in each round.
fn beyond_timers(services: &Services, service: &str, round: usize) -> f64 {
    let own = services.seen.iter().filter(|(_, call)| call.from == service);
    let periods = own.filter_map(|(key, _)| services.uses[key].period_of_loop());
    let longest = periods.chain(services.lease(service, WAIT_MAX_S)).fold(0.0, f64::max);
    let guess = STALL_MIN_S * 2_f64.powi(round.min(8) as i32);
    guess.max(longest + TAIL_S).min(WAIT_MAX_S)
}
