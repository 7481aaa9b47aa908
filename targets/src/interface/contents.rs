//! The compose project, the images and the variables that a target consists of.

use std::collections::BTreeMap;

/// The parts of a target that its file alone does not determine.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    /// The name of the compose project.
    pub project: Option<String>,
    /// The digest of each image that has been loaded, by the image's name.
    pub images: BTreeMap<String, String>,
    /// The variables that the compose files used. The value of a secret is `***`.
    pub variables: BTreeMap<String, String>,
    /// The options, each as `KEY=VALUE`, that give the same target without the shell's variables. They hold no secret.
    pub options: Vec<String>,
}
