//! The faults of the sweep: those that can make a difference at each call, their order, and their lengths.
//!
//! A *change* is a commit, or a write outside a transaction. The order is:
//!
//! 1. Changes get lost requests and replies, errors and duplicates. A timer's calls get a lost request and errors.
//! 2. Changes get a kill of the caller after the reply or of a third-party callee, and a pause if there is a lease.
//! 3. Reads get a reply that is held while other actions pass.
//! 4. Changes get a kill before the request.
//! 5. Reads get a lost request or an error, and statements in a transaction only a conflict.
//! 6. From here on, the calls of retries and recoveries, and changes outside any trace, get the faults above.
//! 7. Changes and reads get silences, and changes also delays and pauses.
//! 8. Other calls outside any trace, and those that set up connections, get the faults of reads.

use squall_checkers::history::RemoteCall;
use squall_checkers::history::call_acts::{CallError, Deed};
use squall_nemeses::CallAct;
use squall_results::CallFault;

use crate::hunt::space::services::{Services, Uses};

/// The length of a fault whose effect does not depend on it, in seconds.
const BRIEF_S: f64 = 0.005;

/// How long a caller waits or is paused if no time-out or lease is known. It doubles with each sweep.
const WAIT_S: f64 = 2.0;

/// No wait is longer. A lease that is longer is taken for the lifetime of a cache's entry.
pub(in crate::hunt::strategies) const WAIT_MAX_S: f64 = 32.0;

/// The name of [`Act::KillCallee`] in the coverage.
const KILL_CALLEE: &str = "kill-callee";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Act {
    AtCall(CallAct),
    /// Kills the called service just after it has acknowledged a change.
    KillCallee,
}

impl Act {
    /// Whether it fails a call at once. For a read, only the most usual error counts.
    fn is_plain_failure(self, call: &RemoteCall) -> bool {
        let Act::AtCall(act) = self else { return false };
        let is_usual = call.commits() || act.error().is_none_or(|error| call.errors.first() == Some(&error));
        !call.is_setup && !act.is_at_reply() && matches!(act.deed(), Deed::Reset | Deed::Error) && is_usual
    }
}

/// The groups of faults, in the order in which they are swept.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub(super) enum Rank {
    /// A change fails at once, or its outcome is in doubt.
    Brief,
    /// A service dies at a change, a lease expires, or another action overtakes this one after a read.
    Abrupt,
    /// A read or a transaction fails, or a call that only retries and recoveries make.
    Indirect,
    /// The caller waits.
    Slow,
    /// No action causes the call.
    Background,
}

impl Rank {
    /// The rank of such a fault at a call whose brief faults have the rank `least`.
    fn after(self, least: Rank) -> Rank {
        let all = [Rank::Brief, Rank::Abrupt, Rank::Indirect, Rank::Slow];
        all.get(self as usize + least as usize).copied().unwrap_or(Rank::Background)
    }
}

/// An act at a call.
#[derive(Clone)]
pub(super) struct Fault<'a> {
    pub(super) act: Act,
    pub(super) key: &'a str,
    pub(super) call: &'a RemoteCall,
    pub(super) uses: &'a Uses,
    pub(super) rank: Rank,
}

impl Fault<'_> {
    /// Its item in the coverage.
    pub(super) fn item(&self) -> String {
        match self.act {
            Act::AtCall(act) => format!("{act}@{}", self.key),
            Act::KillCallee => format!("{KILL_CALLEE}@{}", self.key),
        }
    }

    pub(super) fn loses_reply(&self) -> bool {
        matches!(self.act, Act::AtCall(act) if act.deed() == Deed::Reset && act.is_at_reply())
    }

    /// Whether it holds an action after a read, so that another can pass.
    pub(super) fn is_race(&self) -> bool {
        self.call.is_read_only && matches!(self.act, Act::AtCall(act) if act.deed() == Deed::Delay)
    }
}

/// The item in the coverage of a fault that a run has had.
pub(super) fn item_of(fault: &CallFault) -> String {
    format!("{}@{}", if fault.is_on_others() { KILL_CALLEE } else { &fault.act }, fault.call)
}

/// The calls of an application, and the ways in which they may be made to fail.
pub(super) struct Sweep<'a> {
    pub(super) services: &'a Services,
    pub(super) acts: &'a [CallAct],
    /// The called services that may be killed.
    pub(super) mortal: &'a [String],
}

impl<'a> Sweep<'a> {
    pub(super) fn all(&self) -> Vec<Fault<'a>> {
        let has_traces = self.services.uses.values().any(|uses| !uses.actions.is_empty());
        let mut all = Vec::new();
        for (key, call) in self.services.own() {
            let uses = &self.services.uses[key];
            let least = match () {
                () if call.is_setup => Rank::Background,
                () if uses.per_operation == 0.0 => Rank::Indirect,
                // Beside services of the user's, the calls of the test mostly prepare data.
                () if call.is_of_test && self.services.has_own_services() => Rank::Indirect,
                () if !has_traces || !uses.actions.is_empty() => Rank::Brief,
                // The trace of an action may have a gap.
                () if call.commits() => Rank::Indirect,
                () => Rank::Background,
            };
            let acts = self.acts.iter().filter(|&&act| !self.services.is_exempt(&call.from, act));
            let acts = acts.flat_map(|act| act.for_call(call));
            let kills = call.commits() && call.has_reply && !call.is_pushed && self.mortal.contains(&call.to);
            let ranked = acts.filter_map(|act| Some((Act::AtCall(act), self.rank(act, call)?)));
            for (act, rank) in ranked.chain(kills.then_some((Act::KillCallee, Rank::Abrupt))) {
                let may_end_loop = uses.period_of_loop().is_some() && act.is_plain_failure(call);
                let rank = if may_end_loop { Rank::Brief } else { rank.after(least) };
                all.push(Fault { act, key, call, uses, rank });
            }
        }
        all
    }

    /// `None` if another fault has the same effect: a transaction that is cut off is rolled back at whichever
    /// statement, and a read leaves nothing behind.
    fn rank(&self, act: CallAct, call: &RemoteCall) -> Option<Rank> {
        let is_conflict = act.error().is_some_and(CallError::is_conflict);
        Some(match act.deed() {
            // It has runs of its own, since its caller may never get over it.
            Deed::Forget => return None,
            // A test is neither killed nor kept waiting.
            _ if call.is_of_test && (act.is_on_caller() || act.takes_time()) => return None,
            // To most callers these are one more way to lose a request.
            Deed::Error
                if call.commits()
                    && matches!(act.error(), Some(CallError::Shutdown | CallError::Loading)) =>
            {
                Rank::Abrupt
            }
            Deed::Reset | Deed::Error | Deed::Repeat if call.commits() => Rank::Brief,
            // A kill before a change mostly leaves the same state as one after the previous change.
            Deed::Kill if call.commits() => {
                if act.is_at_reply() {
                    Rank::Abrupt
                } else {
                    Rank::Indirect
                }
            }
            Deed::Pause if call.commits() && act.is_at_reply() && self.lease(&call.from).is_some() => {
                Rank::Abrupt
            }
            _ if call.commits() => Rank::Slow,
            Deed::Delay if call.is_read_only && !call.is_setup => Rank::Abrupt,
            Deed::Error if is_conflict && act.error() == call.errors.first().copied() => Rank::Indirect,
            _ if call.is_in_transaction || act.is_at_reply() => return None,
            Deed::Reset | Deed::Error => Rank::Indirect,
            Deed::Silence => Rank::Slow,
            _ => return None,
        })
    }

    /// The longest lease that a service has taken, in seconds.
    fn lease(&self, service: &str) -> Option<f64> {
        self.services.lease(service, WAIT_MAX_S)
    }

    /// How long a fault lasts in seconds: beyond the time-outs and leases that matter for it.
    pub(super) fn lasts(&self, Fault { act, call, .. }: &Fault<'_>, tried: u64) -> f64 {
        let Act::AtCall(act) = act else { return BRIEF_S };
        let time_outs = |is_meant: &dyn Fn(&String, &String) -> bool| {
            let meant = self.services.time_outs.iter().filter(|((from, to), _)| is_meant(from, to));
            meant.map(|(_, seconds)| *seconds).reduce(f64::max)
        };
        let known = match (act.takes_time(), act.is_on_caller()) {
            (false, _) => return BRIEF_S,
            (true, false) => time_outs(&|from, to| (from, to) == (&call.from, &call.to)),
            (true, true) => time_outs(&|_, to| *to == call.from)
                .into_iter()
                .chain(self.lease(&call.from))
                .reduce(f64::max),
        };
        let guess = WAIT_S * 2_f64.powi(tried.min(8) as i32);
        let wait = match known {
            // The next holder of a lease needs time to notice and to act.
            Some(seconds) if act.is_on_caller() => guess.max(seconds + 1.5 * WAIT_S),
            Some(seconds) => seconds + WAIT_S / 4.0,
            None => guess,
        };
        wait.min(WAIT_MAX_S)
    }
}
