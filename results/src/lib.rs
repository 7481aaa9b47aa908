//! What is left of a run: its directory, its report, and the pages that show both.
//!
//! A [`Store`] is a folder of runs. A [`Run`] is one directory that stands alone: `run.toml`, `history.jsonl.zst`,
//! `faults.jsonl`, `verdict.json`, `report.html`, the nodes' logs. Nothing here judges: a failure to record or to
//! report is an `Err` for the caller to mention, and never changes a verdict.

mod activity;
mod clocks;
mod comparison;
mod config;
mod data;
pub mod export;
mod figures;
mod files;
mod index;
mod nodes;
mod released;
mod remarks;
pub mod report;
mod run;
mod schemas;
mod serve;
mod store;
mod suites;
mod summary;
mod timestamp;
mod totals;
mod trend;

pub use activity::Activity;
pub use clocks::ClockSample;
pub use comparison::{Comparison, Row};
pub use config::{RunConfig, client_node, seed_hex, shell_quoted};
pub use data::{RunData, RunFile};
pub use figures::Figures;
#[doc(hidden)]
#[expect(deprecated)]
pub use released::{RunSummary, Status};
pub use remarks::Remarks;
pub use report::{Availability, Losses, Outline, Report, halves};
pub use run::Run;
pub use schemas::SCHEMAS;
pub use serve::{router, serve};
pub use store::{FindError, Store};
pub use suites::{ANY_ANOMALY, SuiteRecord, TestRecord};
pub use summary::{ListedRun, RunStatus};
pub use timestamp::Timestamp;
pub use totals::Totals;
pub use trend::{Change, ChangeKind, Point, TestTrend, Trend};
