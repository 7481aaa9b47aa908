//! The properties of a history that its header records.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The run that recorded a history. It is stored in the header, so that checking the file gives the run's verdict.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The workload, which fixes the object, its keys and its initial value.
    pub workload: String,
    /// The consistency model that the system claimed, if the run was checked against one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
}

impl Origin {
    /// The workload of a test program's actions.
    pub const ACTIONS: &str = "actions";

    /// The workload of test commands and loads.
    pub const COMMANDS: &str = "commands";
    /// The workload of a scripted scenario, whose clients are outside of the run.
    pub const SCENARIO: &str = "scenario";
}

impl crate::History {
    /// Whether the user has named the operations, so that a name such as `read` or the shape of a value means nothing.
    pub fn has_own_operations(&self) -> bool {
        self.origin()
            .is_some_and(|origin| [Origin::ACTIONS, Origin::COMMANDS].contains(&origin.workload.as_str()))
    }
}

/// The metadata of a history. The header line of squall's own format can set it.
#[derive(Clone, Debug, Default)]
pub(crate) struct About {
    /// The events are not in real-time order.
    pub(crate) untimed: bool,
    /// The reader has sorted the events by time.
    pub(crate) is_reordered: bool,
    /// The reader has derived each invocation from its completion.
    pub(crate) has_derived_invocations: bool,
    /// The times are fractions whose unit nothing states or implies.
    pub(crate) lacks_time_unit: bool,
    /// The kind of object that the operations are on.
    pub(crate) object: Option<Box<str>>,
    /// Whether values are `[key, value]`; `None` if that must be inferred.
    pub(crate) keyed: Option<bool>,
    /// The value of each object before the first operation.
    pub(crate) initial: Value,
    /// The format of the file that the history was read from.
    pub(crate) format: Option<crate::FileFormat>,
    /// The fields of that file that were not read.
    pub(crate) skipped: std::sync::Arc<[String]>,
    /// The skipped fields that probably hold something which the events lack.
    pub(crate) likely: std::sync::Arc<LikelyFields>,
    /// The time of the first read that is marked as final.
    pub(crate) final_reads_ns: Option<u64>,
    /// The run that recorded the history.
    pub(crate) origin: Option<Origin>,
    /// Whether the history holds only some events of that run, as a witness does.
    pub(crate) is_excerpt: bool,
    /// Number of synthetic events at the start, which insert the initial elements.
    pub(crate) synthetic: usize,
    /// For a sub-history: the index in the full history of each non-synthetic event.
    pub(crate) numbers: std::sync::Arc<[usize]>,
    /// For a sub-history: whether the full history has timestamps.
    pub(crate) timed: Option<bool>,
    /// For an excerpt of a long run: what it leaves out.
    pub(crate) rest: Option<std::sync::Arc<crate::excerpt::Rest>>,
}

/// The skipped fields of a history's file that probably hold something which its events lack.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LikelyFields {
    /// A field with times that contradict the order of the lines.
    pub time: Option<String>,
    /// A field that names the client of each event.
    pub process: Option<String>,
    /// A field that separates several objects.
    pub key: Option<String>,
    /// A field with the arguments and the results.
    pub value: Option<String>,
}

impl LikelyFields {
    /// The flag that reads all of these fields.
    pub fn flag(&self) -> String {
        let all =
            [("process", &self.process), ("time", &self.time), ("key", &self.key), ("value", &self.value)];
        let pairs = all.iter().filter_map(|(field, name)| Some(format!("{field}={}", name.as_ref()?)));
        format!("--field {}", Vec::from_iter(pairs).join(","))
    }
}
