//! Restarts a node with other settings, or has it reload them.

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};
use async_trait::async_trait;
use squall_history::Unknown;

use super::Operator;
use crate::cluster::{Cluster, NodeHandle};
use crate::interface::Flags;
use crate::spec::hunt::check_value;
use crate::spec::procedures::{Flag, FlagsSpec, VARIABLE};

impl Operator {
    /// Whether the command, the variables or the files of a process depend on an option.
    fn servers_use(&self, option: &str) -> bool {
        let of_processes = self
            .spec()
            .process
            .iter()
            .flat_map(|process| process.argv.iter().chain(&process.command).chain(process.env.values()));
        let files = [true, false].map(|is_first| self.spec().files_of(is_first));
        of_processes
            .chain(files.iter().flat_map(BTreeMap::values))
            .any(|text| text.contains(&format!("{{{option}}}")))
    }

    pub(crate) fn has_flags(&self) -> bool {
        self.spec().flags.is_some() || !self.choices().is_empty()
    }

    fn list_flags(&self) -> Vec<String> {
        let usual = FlagsSpec::default();
        let FlagsSpec { options, arguments, env, .. } = self.spec().flags.as_ref().unwrap_or(&usual);
        let varied = self.spec().hunt.vary.iter().filter(|(option, _)| self.servers_use(option));
        let varied = varied.filter(|(option, _)| !options.contains_key(*option));
        let each = |prefix: &str, (name, values): (&String, &Vec<String>)| {
            let is_other = |value: &&String| {
                !prefix.is_empty() || !self.deployment().chosen.contains(&(name.clone(), (*value).clone()))
            };
            values.iter().filter(is_other).map(|value| format!("{prefix}{name}={value}")).collect::<Vec<_>>()
        };
        let of_options = options.iter().chain(varied).flat_map(|option| each("", option));
        of_options
            .chain(env.iter().flat_map(|variable| each(VARIABLE, variable)))
            .chain(arguments.clone())
            .collect()
    }
}

#[async_trait]
impl Flags for Operator {
    fn choices(&self) -> &[&[&str]] {
        // The trait needs `&str`. Leaking is harmless, because a process only ever creates a handful of targets.
        let leak = |flag: String| &*Vec::leak(vec![&*flag.leak()]);
        self.flag_choices.get_or_init(|| self.list_flags().into_iter().map(leak).collect())
    }

    async fn start_with(&self, cluster: &Cluster, node: &NodeHandle, flags: &[String]) -> Result<()> {
        node.set_flags(flags);
        self.servers.start(cluster, node).await
    }

    fn check(&self, flag: &str) -> Result<()> {
        ensure!(!matches!(Flag::parse(flag), Flag::Variable("", _)), "{flag} names no variable");
        let Flag::Option(option, value) = Flag::parse(flag) else { return Ok(()) };
        check_value(&self.spec().allowed(), option, value)?;
        if !self.servers_use(option)
            && self.spec().flags.as_ref().is_none_or(|flags| !flags.options.contains_key(option))
        {
            let used = self.spec().options.keys().filter(|option| self.servers_use(option));
            bail!(Unknown::new("option of the servers", option, used.map(String::as_str)));
        }
        Ok(())
    }

    fn applies_to(&self, node: &NodeHandle) -> bool {
        self.spec().flags.as_ref().is_none_or(|flags| self.deployment().is_among(&flags.services, node))
    }

    fn reloads(&self, flags: &[String]) -> bool {
        let Some(spec) = self.spec().flags.as_ref().filter(|spec| !spec.reload.is_empty()) else {
            return false;
        };
        flags
            .iter()
            .all(|flag| matches!(Flag::parse(flag), Flag::Option(name, _) if spec.options.contains_key(name)))
    }

    async fn reload(&self, node: &NodeHandle) -> Result<()> {
        let Some(spec) = &self.spec().flags else { bail!("the file has no flags.reload") };
        self.deployment().update_files(node).await?;
        let procedure = self.procedure("flags.reload", &spec.reload, &spec.services, node);
        self.abandon(&procedure);
        self.perform(&procedure).await
    }
}
