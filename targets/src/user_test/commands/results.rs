//! The results of the commands and loads in a run, and the evidence that they amount to.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use squall_history::{Fault, Subject};
use tokio::time::sleep;

use super::{Command, Role, Session, State};

/// The name of the obligation to end a run with one of these commands.
pub(super) const LAST: &str = "eventually_ or finally_";

/// A load that fails within this time after a fault may have failed because of it.
const AFTERMATH_NS: u64 = 2_000_000_000;

/// A load that never ends is taken to work once it has run for this long, and for twice as long as any failure took.
const WORKING_MIN: Duration = Duration::from_secs(1);

/// After the faults, a load gets at least this long, and four times as long as any success took. A load that always
/// fails would otherwise seem endless if a busy machine delays one attempt.
const RETRY_MIN: Duration = Duration::from_secs(5);

/// A suite gets this much longer.
const SUITE_GRACE: Duration = Duration::from_secs(30);

/// Connections count for a load only if nothing else has opened one there for this long.
const QUIET: Duration = Duration::from_secs(1);

/// The time between two looks at the connections of a load.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The results of the commands of one name.
#[derive(Default)]
pub(super) struct Results {
    pub(super) has_started: bool,
    /// Whether a rule depends on its exit, so that merely running shows nothing.
    pub(super) must_succeed: bool,
    /// Whether one has ended by itself.
    pub(super) has_ended: bool,
    pub(super) longest_success: Option<Duration>,
    /// Whether one was killed because its time was up.
    pub(super) was_stopped: bool,
    /// Whether one had then run for its [`patience`](Self::patience).
    pub(super) keeps_running: bool,
    /// Whether a load that never ends has opened a connection; `None` if squall cannot tell.
    has_connected: Option<bool>,
    pub(super) last_error: String,
    /// For a load: the start, the duration and the error of each failure.
    pub(super) failures: Vec<(Instant, Duration, String)>,
}

impl Results {
    /// How long a load must run to show that it hangs or, if it has never succeeded, that it does not fail.
    pub(super) fn patience(&self) -> Duration {
        match self.longest_success {
            Some(took) => RETRY_MIN.max(4 * took),
            None => self.failures.iter().map(|(_, took, _)| 2 * *took).fold(WORKING_MIN, Duration::max),
        }
    }

    /// The time limit of an attempt after the faults. `within` is the time for the recovery.
    pub(super) fn retry_limit(&self, within: Duration) -> Duration {
        match self.longest_success {
            Some(_) => self.patience(),
            None if self.must_succeed => within,
            None => {
                // An attempt that is shorter than every failure cannot show that the load no longer fails.
                let quickest = self.failures.iter().map(|(_, took, _)| *took).min().unwrap_or_default();
                self.patience().max(RETRY_MIN).min(within.max(2 * quickest))
            }
        }
    }

    /// Makes a load show again that it keeps running. So far a fault may have held it.
    pub(super) fn forget_hangs(&mut self) {
        (self.was_stopped, self.keeps_running) = (false, false);
    }

    /// How long a suite must run to show that it hangs. Its tests may wait for their own time-outs.
    pub(super) fn patience_with_suite(&self) -> Duration {
        self.patience() + SUITE_GRACE
    }

    /// Whether a load has never succeeded, but seems to run for ever.
    pub(super) fn is_endless(&self) -> bool {
        !self.must_succeed
            && self.longest_success.is_none()
            && (self.keeps_running || self.was_stopped && !self.has_ended)
    }
}

impl State {
    fn is_endless_load(&self, command: &Command) -> bool {
        command.role.is_load() && !command.is_suite && self.is_endless(&command.task.name)
    }
}

impl Session {
    /// Whether some load has never succeeded, but seems to run for ever.
    pub fn has_endless_loads(&self) -> bool {
        self.0.commands.iter().any(|command| self.0.is_endless_load(command))
    }

    /// Starts each such load once more, until it opens a connection or the time `within` is over. Connections are
    /// counted for a whole machine, so nothing else of the test may run meanwhile.
    pub async fn await_connections(&self, within: Duration) {
        let mut seen = BTreeSet::new();
        for command in self.0.commands.iter().filter(|command| self.0.is_endless_load(command)) {
            let task = &command.task;
            if !seen.insert(&task.name) {
                continue;
            }
            let before = task.connections_opened().await;
            sleep(QUIET).await;
            if before.is_none() || task.connections_opened().await != before {
                continue;
            }
            let connected = async {
                let deadline = Instant::now() + within;
                while Instant::now() < deadline && task.connections_opened().await <= before {
                    sleep(LOOK_EVERY).await;
                }
            };
            // A load that cannot be started opens no connection either.
            let _ = task.run(&self.0.sdk, &self.0.logs, connected).await;
            let has_connected = Some(task.connections_opened().await > before);
            self.0.progress().by_name.entry(task.name.clone()).or_default().has_connected = has_connected;
        }
    }

    /// Reports the evidence of each command and load. The times of the faults count from `start`.
    pub fn finish(&self, faults: &[Fault], start: Instant) {
        let by_name = &self.0.progress().by_name;
        let all = || {
            self.0
                .commands
                .iter()
                .filter(|command| !command.is_suite)
                .filter_map(|command| Some((command.role, by_name.get_key_value(&command.task.name)?)))
        };
        let has_result = |is_meant: fn(Role) -> bool| {
            all().any(|(role, (_, results))| is_meant(role) && results.has_ended)
        };
        let obligations = self.0.sdk.ledger().obligations();
        for (role, (name, results)) in all() {
            if matches!(role, Role::Eventually | Role::Finally) {
                obligations.show(Subject::Command, LAST);
            }
            if role.is_load() {
                self.report_load(name, results, faults, start);
            } else if results.has_ended {
                obligations.show(Subject::Command, name);
            } else if results.was_stopped && !role.runs_alone() {
                let sentence = format!(
                    "the command {name} was killed before its result, {} after the time limit: raise --time-limit or \
                     `sdk.finish-within`",
                    humantime::format_duration(self.0.finish_within)
                );
                // An `eventually_` command is meant to interrupt the drivers, and judges their work.
                let is_judged = role != Role::Singleton && has_result(|role| role == Role::Eventually);
                if !is_judged && !self.0.finish_within.is_zero() {
                    obligations.lack(Subject::Command, name, &sentence);
                }
            } else if !(role.is_driver() && has_result(Role::is_driver)) {
                // Drivers are chosen at random, so one with a result stands for the others.
                let sentence = format!("the command {name} has no result: {}", results.last_error);
                obligations.lack(Subject::Command, name, &sentence);
            }
        }
    }

    /// A load that has never worked although no fault was active is a failure of the test.
    fn report_load(&self, name: &str, results: &Results, faults: &[Fault], start: Instant) {
        let ns = |time: Instant| time.saturating_duration_since(start).as_nanos() as u64;
        let is_unexplained = |(began, took, _): &&(Instant, Duration, String)| {
            let (from_ns, to_ns) = (ns(*began).saturating_sub(AFTERMATH_NS), ns(*began + *took));
            !faults.iter().any(|fault| fault.overlaps(from_ns, to_ns))
        };
        let ledger = self.0.sdk.ledger();
        if results.longest_success.is_some() || results.has_connected == Some(true) {
            ledger.obligations().show(Subject::Load, name);
        } else if results.is_endless() {
            let problem = match results.has_connected {
                Some(_) => "opened no connection: check its address",
                None => {
                    "squall cannot see here whether it reached the system: let it end, since squall repeats it"
                }
            };
            let sentence = format!("the load {name} ran until it was killed, and {problem}");
            ledger.obligations().lack(Subject::Load, name, &sentence);
        } else if let Some((_, _, error)) = results.failures.iter().find(is_unexplained) {
            ledger.test_error(format!(
                "the load {name} never succeeded, and failed while no fault was active: {error}"
            ));
        } else {
            let error = results.failures.last().map_or(&results.last_error, |(_, _, error)| error);
            let advice = if results.was_stopped && !results.has_ended {
                "; let it end sooner, since squall repeats it"
            } else {
                ""
            };
            ledger.obligations().lack(
                Subject::Load,
                name,
                &format!("the load {name} never succeeded: {error}{advice}"),
            );
        }
    }
}
