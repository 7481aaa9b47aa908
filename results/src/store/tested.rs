//! The compose project, the images and the variables that a run tested: the table `tested` of `run.toml`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use squall_base::shell::shell_quoted;

use super::config::RunConfig;

/// The key of the table in [`RunConfig::extra`].
const TESTED: &str = "tested";

/// The length of `sha256:` and of the 12 digits that Docker shows of an image's id.
const SHORT_DIGEST: usize = 19;

/// The containers of a run. It is empty for a target without images.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tested {
    /// The name of the compose project.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// The digest of each image's configuration, by the image's name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub images: BTreeMap<String, String>,
    /// The variables that the compose files used. The value is `***` unless an option gave it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub variables: BTreeMap<String, String>,
}

impl Tested {
    /// Whether the run had no containers, or did not record them.
    pub fn is_empty(&self) -> bool {
        *self == Tested::default()
    }

    /// Each image with the beginning of its digest.
    pub fn short_images(&self) -> Vec<String> {
        let short = |(name, digest): (&String, &String)| format!("{name} {digest:.SHORT_DIGEST$}");
        self.images.iter().map(short).collect()
    }

    /// The variables as a shell writes them: `NAME=VALUE`, or `$NAME` if the value is not stored.
    pub fn assignments(&self) -> String {
        let shown = self.variables.iter().map(|(name, value)| match value.as_str() {
            "***" => format!("${name}"),
            value => format!("{name}={}", shell_quoted(value)),
        });
        Vec::from_iter(shown).join(" ")
    }

    /// The labels and texts for a report, with whole digests. A text may be empty.
    pub(crate) fn facts(&self) -> [(&'static str, String); 3] {
        let images = Vec::from_iter(self.images.iter().map(|(name, digest)| format!("{name} {digest}")));
        [
            ("Project", self.project.clone().unwrap_or_default()),
            ("Images", images.join(", ")),
            ("Variables", self.assignments()),
        ]
    }
}

impl RunConfig {
    /// The containers of the run.
    pub fn tested(&self) -> Tested {
        self.extra.get(TESTED).and_then(|table| table.clone().try_into().ok()).unwrap_or_default()
    }

    /// Records the containers of the run.
    pub fn set_tested(&mut self, tested: &Tested) {
        let table = toml::Value::try_from(tested).ok().filter(|_| !tested.is_empty());
        self.extra.extend(table.map(|table| (TESTED.to_owned(), table)));
    }
}
