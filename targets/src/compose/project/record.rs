//! Describes the variables of a project for the record of a run, without the values of secrets.

use super::Project;
use crate::interface::{Contents, TargetOptions};

/// Variables that describe the machine. A run that is repeated elsewhere takes the values that they have there.
const OF_MACHINE: [&str; 3] = ["HOME", "PWD", "USER"];

impl Project {
    /// The project's name and variables, and the options that replace the shell's variables.
    pub(in super::super) fn contents(&self) -> Contents {
        let mut contents = Contents { project: Some(self.name.clone()), ..Contents::default() };
        for (name, value) in &self.variables {
            let is_secret = self.of_secrets.contains(name) || TargetOptions::is_secret_variable(name, value);
            if self.of_shell.contains(name) && !OF_MACHINE.contains(&name.as_str()) {
                contents.options.push(TargetOptions::of_variable(name, (!is_secret).then_some(value)));
            }
            contents.variables.insert(name.clone(), if is_secret { "***" } else { value }.to_owned());
        }
        contents
    }
}
