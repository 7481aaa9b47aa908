//! Stores the results of runs, renders their reports, and serves both in a browser.
//!
//! A [`Store`] is a folder of runs. A [`Run`] is one self-contained directory: `run.toml`, `history.jsonl.zst`,
//! `faults.jsonl`, `verdict.json`, `report.html` and the nodes' logs. This crate checks no histories: a failure to
//! record or to report is an `Err` for the caller to print, and never changes a verdict.

mod anomalies;
mod calls;
mod comparison;
mod coverage;
pub mod export;
#[doc(hidden)]
pub mod hunt;
mod layout;
mod old_formats;
pub mod report;
mod serve;
mod setup;
mod stats;
mod store;
mod traces;
mod trend;

#[doc(hidden)]
pub use anomalies::broken_evaluation;
pub use calls::{CallFault, CallStory};
pub use comparison::{Comparison, Row};
pub use coverage::{Coverage, Reach};
#[doc(hidden)]
pub use report::context::listing::{Around, Entry, Listing, Selection};
#[doc(hidden)]
pub use report::context::reread::Reread;
#[doc(hidden)]
pub use report::rules::{one_line, table::standings};
pub use report::{Availability, Losses, Outline, Report};
pub use serve::{router, serve};
pub use stats::activity::Activity;
pub use stats::figures::Figures;
pub use stats::totals::Totals;
pub use store::clocks::ClockSample;
pub use store::config::{RunConfig, client_node, seed_hex};
pub use store::data::{RunData, RunFile};
pub use store::determinism::Determinism;
#[doc(hidden)]
pub use store::evidence::{
    AfterHealing, Evidence, KeptData, Reruns, line_kinds::line_kind, logs::target_logs,
};
pub use store::futures::{Curve, Moment};
pub use store::leaders::{Leadership, RoleChange};
pub use store::points::{CallRecord, CrashPoint, PointHit};
pub use store::remarks::Remarks;
pub use store::run::Run;
pub use store::schemas::SCHEMAS;
#[doc(hidden)]
pub use store::standings::Standing;
pub use store::suites::{ANY_ANOMALY, SuiteRecord, TestRecord};
pub use store::summary::{ListedRun, RunStatus};
#[doc(hidden)]
pub use store::tested::Tested;
pub use store::timestamp::Timestamp;
pub use store::traces::Suspicion;
pub use store::{FindError, Store};
pub use trend::{Change, ChangeKind, Point, TestTrend, Trend};
