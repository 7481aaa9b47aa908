//! The rules that define a crash of a target, and the requests by which the controller learns of one.

use std::time::{Duration, Instant};

use anyhow::Result;
use serde::Deserialize;
use squall_history::Crash;
use squall_history::parallel::Locked;

use super::{ForcedStop, NodeHandle};
use crate::agent::Request;
use crate::agent::crashes::CrashReport;

/// Substrings of the log lines with which runtimes report panics, failed assertions and sanitizer errors.
pub(crate) const PATTERNS: [&str; 26] = [
    // Rust
    "' panicked at ",
    ") panicked at ",
    // Go
    "^panic: ",
    "^fatal error: ",
    "http: panic serving ",
    "^WARNING: DATA RACE",
    // C and C++: glibc, musl, InnoDB, Redis, glog, libstdc++
    ": Assertion `",
    "Assertion failed",
    "Assertion failure",
    "ASSERTION FAILED",
    "] Check failed: ",
    "^terminate called ",
    "*** stack smashing detected",
    // A shell or PostgreSQL, reporting the crash of a child
    "Segmentation fault",
    // Sanitizers; the last one is the undefined behaviour sanitizer
    "AddressSanitizer: ",
    "LeakSanitizer: ",
    "ThreadSanitizer: ",
    "MemorySanitizer: ",
    ": runtime error: ",
    // Java
    "^Exception in thread \"",
    "java.lang.AssertionError",
    "java.lang.OutOfMemoryError",
    "java.lang.StackOverflowError",
    "A fatal error has been detected by the Java Runtime",
    // Python
    "^AssertionError",
    "^Fatal Python error: ",
];

/// How a target's crashes differ from the default: the table `[crashes]` of a target file.
///
/// By default a crash is a process that ends without a fault that explains it, or a log line with a panic, a failed
/// assertion or a sanitizer's report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
#[non_exhaustive]
pub struct CrashRules {
    /// Additional substrings that mark a log line as a crash. A leading `^` anchors one to the start of the line.
    pub patterns: Vec<String>,
    /// Substrings that mark a log line as harmless.
    pub ignore: Vec<String>,
    /// Exit codes with which the target ends on purpose.
    pub exit_codes: Vec<i32>,
    /// Texts that the target logs at most 30 s before it exits or aborts on purpose.
    pub exit_messages: Vec<String>,
}

impl NodeHandle {
    /// Makes the agent search the node's logs for crashes.
    pub async fn watch_logs(&self, rules: &CrashRules) -> Result<()> {
        let patterns = PATTERNS.map(str::to_owned).into_iter().chain(rules.patterns.clone()).collect();
        let CrashRules { ignore, exit_messages, .. } = rules.clone();
        let message = Request::WatchLogs { patterns, ignore, exit_messages };
        self.accepted(self.agent.call(message).await?).map(drop)
    }

    /// Whether a fault has returned an I/O error to the target since it was last started on this node.
    pub async fn has_met_io_error(&self) -> Result<bool> {
        self.observed("has-met-io-error", Request::HasMetIoError).await
    }

    /// Fetches the crashes so far, so that their times are certain to lie before whatever happens next.
    pub async fn fetch_crashes(&self, last: bool) -> Result<()> {
        let mut report: CrashReport = self.observed("crashes", Request::Crashes { last }).await?;
        // Ignore set-up jobs, which had exited before the node was ready. They may fail when they are run again.
        report.exits.retain(|(_, exit)| {
            exit.restart.is_some() || self.wanted.locked().misses(&exit.process, exit.exit_code)
        });
        if self.forced_stop().is_some_and(|stop| stop != ForcedStop::Survived) {
            for (_, crash) in report.crashes.iter_mut().chain(&mut report.exits) {
                if crash.excused.is_none() && crash.trap().is_none() {
                    crash.excused = Some(format!("after {}", ForcedStop::EXCUSE));
                    self.set_forced_stop(ForcedStop::Refused);
                }
            }
        }
        self.wanted.locked().reports.push((Instant::now(), report));
        Ok(())
    }

    /// The crashes since the last call, and the processes whose logs were trimmed. `now` reads the clock of the run.
    /// A report that is still being logged is left to a later call, unless this is the `last`.
    pub async fn crashes(
        &self,
        rules: &CrashRules,
        last: bool,
        now: impl Fn() -> Duration,
    ) -> Result<(Vec<Crash>, Vec<String>)> {
        self.fetch_crashes(last).await?;
        let (mut all, mut trimmed) = (Vec::new(), Vec::new());
        for (fetched, report) in std::mem::take(&mut self.wanted.locked().reports) {
            trimmed.extend(report.trimmed);
            for (age_ms, mut crash) in report.crashes.into_iter().chain(report.exits) {
                crash.node = self.name().to_owned();
                crash.time_ns =
                    now().saturating_sub(fetched.elapsed() + Duration::from_millis(age_ms)).as_nanos() as u64;
                if let Some(code) = crash.exit_code.filter(|code| rules.exit_codes.contains(code)) {
                    crash.excused = Some(format!("with exit code {code}"));
                }
                all.push(crash);
            }
        }
        Ok((all, trimmed))
    }
}
