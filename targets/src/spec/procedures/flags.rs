//! The `[flags]` table of a target file.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use serde::Deserialize;

use super::check_services;
use super::steps::Steps;
use crate::spec::hunt::{Options, check_value};

/// The prefix of a flag that sets an environment variable.
pub(crate) const VARIABLE: &str = "env.";

/// The schema of `[flags]`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub(crate) struct FlagsSpec {
    /// Options of the file, each with the harmless values that a node may get. Those of `hunt.vary` need not be listed.
    pub(crate) options: BTreeMap<String, Vec<String>>,
    /// Harmless arguments, one of which a node's command may get in addition.
    pub(crate) arguments: Vec<String>,
    /// Environment variables, each with the harmless values that a node may get.
    pub(crate) env: BTreeMap<String, Vec<String>>,
    /// The steps that make a running node use new values of `options`, after its `files` were changed. Without any,
    /// it is restarted.
    pub(crate) reload: Steps,
    /// The services, or the processes, that take the settings. By default the first process of each node.
    pub(crate) services: Vec<String>,
}

/// The meaning of a flag.
pub(crate) enum Flag<'a> {
    Argument,
    Variable(&'a str, &'a str),
    Option(&'a str, &'a str),
}

impl Flag<'_> {
    pub(crate) fn parse(flag: &str) -> Flag<'_> {
        match flag.split_once('=').filter(|_| !flag.starts_with('-')) {
            None => Flag::Argument,
            Some((key, value)) => key
                .strip_prefix(VARIABLE)
                .map_or(Flag::Option(key, value), |name| Flag::Variable(name, value)),
        }
    }
}

impl FlagsSpec {
    pub(crate) fn check(&self, services: &[&str], options: &Options) -> Result<()> {
        check_services(&self.services, services)?;
        for (option, values) in &self.options {
            values.iter().try_for_each(|value| check_value(options, option, value))?;
        }
        let is_flag = |argument: &String| argument.starts_with('-');
        ensure!(
            self.arguments.iter().all(is_flag),
            "each of `arguments` begins with a dash, such as --cache=16"
        );
        Ok(())
    }
}
