//! Stores the results of runs, renders their reports, and serves both in a browser.
//!
//! A [`Store`] is a folder of runs. A [`Run`] is one self-contained directory: `run.toml`, `history.jsonl.zst`,
//! `faults.jsonl`, `verdict.json`, `report.html` and the nodes' logs. This crate checks no histories: a failure to
//! record or to report is an `Err` for the caller to print, and never changes a verdict.

mod anomalies;
mod calls;
mod comparison;
mod coverage;
#[doc(hidden)]
pub mod export;
#[doc(hidden)]
pub mod hunt;
mod intents;
mod layout;
mod old_formats;
#[doc(hidden)]
pub mod report;
mod serve;
mod setup;
mod stats;
mod store;
mod traces;
mod trend;

pub use store::points::CrashPoint;
pub use store::run::Run;
pub use store::{FindError, Store};

// For squall's own crates.
#[doc(hidden)]
pub use {
    anomalies::{broken_evaluation, is_loss},
    calls::{CallFault, CallStory, parts as call_parts},
    comparison::{Comparison, Row},
    coverage::{Coverage, Reach},
    report::context::listing::{Around, Entry, Listing, Selection},
    report::context::reread::Reread,
    report::rules::one_line,
    report::rules::table::standings,
    report::{Availability, Losses, Outline, Report},
    serve::{router, serve},
    stats::activity::Activity,
    stats::figures::Figures,
    stats::totals::Totals,
    store::clocks::ClockSample,
    store::config::{RunConfig, seed_hex},
    store::data::{RunData, RunFile},
    store::determinism::Determinism,
    store::evidence::line_kinds::line_kind,
    store::evidence::logs::target_logs,
    store::evidence::{AfterHealing, Evidence, KeptData, Reruns},
    store::futures::{Curve, Moment},
    store::leaders::{Leadership, RoleChange},
    store::points::{CallRecord, PointHit},
    store::remarks::Remarks,
    store::schemas::SCHEMAS,
    store::standings::Standing,
    store::suites::{ANY_ANOMALY, SuiteRecord, TestRecord},
    store::summary::{ListedRun, RunStatus},
    store::tested::Tested,
    store::timestamp::Timestamp,
    store::traces::Suspicion,
    trend::{Change, ChangeKind, Point, TestTrend, Trend},
};
