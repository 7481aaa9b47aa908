//! The properties of a history that its header records.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The run named in the header of a history, so that the file alone is judged as the run was.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The workload, which fixes the object, its keys and its initial value.
    pub workload: String,
    /// The model that the system promised, if the run was judged by one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
}

/// What is known of a history as a whole, besides its events. The first line of a file of ours may say it.
#[derive(Clone, Debug, Default)]
pub(crate) struct About {
    /// The order of events is not that in which they happened.
    pub(crate) untimed: bool,
    /// The reader has sorted the events by time.
    pub(crate) is_reordered: bool,
    /// The kind of object that the operations are on.
    pub(crate) object: Option<Box<str>>,
    /// Whether values are `[key, value]`, where that need not be found out.
    pub(crate) keyed: Option<bool>,
    /// The value of each object before the first operation.
    pub(crate) initial: Value,
    /// The format of the file that it was read from.
    pub(crate) format: Option<crate::FileFormat>,
    /// The fields of that file that were not read.
    pub(crate) skipped: std::sync::Arc<[String]>,
    /// The time of the first read that is marked as final.
    pub(crate) final_reads_ns: Option<u64>,
    /// The run that recorded it.
    pub(crate) origin: Option<Origin>,
    /// Whether it holds only some events of that run, as a witness does.
    pub(crate) is_excerpt: bool,
    /// Number of synthetic events at the start, which insert the initial elements.
    pub(crate) synthetic: usize,
    /// Of a part of a history: the numbers that its other events have in the whole.
    pub(crate) numbers: std::sync::Arc<[usize]>,
    /// Of a part of a history: whether the whole has times.
    pub(crate) timed: Option<bool>,
}
