//! The labels by which set-ups for Antithesis exempt a service from faults.

use std::collections::BTreeSet;

use serde::Deserialize as _;
use serde_json::{Map, Value};

use crate::interface::FaultClass;

/// The labels and annotations that list the faults from which a service is exempt.
const LABELS: [&str; 2] = ["com.antithesis.exclude_from_faults", "com.antithesis.exclude.faults"];

/// The classes of faults that the labels of a service list. An unknown word, such as `true`, stands for all.
pub(super) fn listed(service: &Map<String, Value>) -> BTreeSet<FaultClass> {
    let tables = ["labels", "annotations"].iter().filter_map(|table| service.get(*table));
    let values = tables.flat_map(|table| LABELS.iter().filter_map(|label| table[label].as_str()));
    let mut classes = BTreeSet::new();
    for word in values.flat_map(|value| value.split([',', ' '])).map(|word| word.trim().to_lowercase()) {
        match FaultClass::deserialize(Value::from(word.as_str())) {
            Ok(class) => classes.extend([class]),
            Err(_) if ["", "none", "false"].contains(&word.as_str()) => {}
            Err(_) => classes.extend(FaultClass::ALL),
        }
    }
    classes
}

/// Whether these are all the classes that a label can list.
pub(super) fn are_all(classes: &BTreeSet<FaultClass>) -> bool {
    classes.len() == FaultClass::ALL.len()
}
