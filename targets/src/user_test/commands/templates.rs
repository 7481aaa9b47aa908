//! Finds the test templates of Antithesis set-ups in the containers, and chooses one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Result, bail, ensure};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use squall_history::{Remark, Rule, RuleKind, Subject, Unknown, text};

use super::command::{Command, Role};
use crate::agent::CommandRequest;
use crate::user_test::host::{Host, Task, TestContainer};
use crate::user_test::sdk::Sdk;

/// The folder that has a subfolder for each template.
pub(crate) const TEMPLATES: &str = "/opt/antithesis/test/v1";

const PREFIXES: [(&str, Role); 7] = [
    ("first_", Role::First),
    ("parallel_driver_", Role::Parallel),
    ("serial_driver_", Role::Serial),
    ("singleton_driver_", Role::Singleton),
    ("anytime_", Role::Anytime),
    ("eventually_", Role::Eventually),
    ("finally_", Role::Finally),
];

/// The commands of each template, by its name.
pub(crate) struct Templates(BTreeMap<String, Vec<Command>>);

impl Templates {
    /// Lists the commands in these containers.
    pub(crate) async fn find(
        host: &Arc<dyn Host>,
        containers: &[TestContainer],
        sdk: &Sdk,
    ) -> Result<Templates> {
        let (mut templates, mut skipped) = (BTreeMap::<_, Vec<_>>::new(), BTreeSet::new());
        for container @ TestContainer { node, process, .. } in containers {
            let list = CommandRequest::List { process: process.clone(), folder: TEMPLATES.into() };
            for (template, name, is_executable) in node.command::<Vec<(String, String, bool)>>(list).await? {
                let path = format!("{TEMPLATES}/{template}/{name}");
                let Some(&(_, role)) = PREFIXES.iter().find(|(prefix, _)| name.starts_with(prefix)) else {
                    skipped.extend((!name.starts_with("helper_")).then(|| format!("{template}/{name}")));
                    continue;
                };
                if !is_executable {
                    let sentence =
                        format!("the test command {template}/{name} cannot run, for want of `chmod +x`");
                    sdk.ledger().obligations().lack(
                        Subject::Command,
                        &format!("{template}/{name}"),
                        &sentence,
                    );
                    continue;
                }
                let mut rule = Rule::new(format!("{template}/{name} exits with 0"), RuleKind::Always);
                rule.source = Some(path.clone());
                let task = Task::inside(host, &name, vec![path], container)?;
                let command = Command { task, role, rule: Some(rule), is_suite: false };
                templates.entry(template).or_default().push(command);
            }
        }
        if !skipped.is_empty() {
            sdk.remark(Remark::NoTestCommands { files: text::list(skipped) });
        }
        let is_main = |command: &Command| !command.role.runs_alone();
        for (name, _) in templates.iter().filter(|(_, commands)| !commands.iter().any(is_main)) {
            sdk.remark(Remark::NoDriver { template: name.clone() });
        }
        Ok(Templates(templates))
    }

    /// The commands of a random template among those that are `wanted`, or among all if none is.
    ///
    /// # Errors
    /// A wanted template does not exist.
    pub(crate) fn choose(mut self, wanted: &[String], rng: &mut StdRng) -> Result<Vec<Command>> {
        if let Some(name) = wanted.iter().find(|name| !self.0.contains_key(*name)) {
            ensure!(
                !self.0.is_empty(),
                "there is no template {name}: no container has commands in {TEMPLATES}"
            );
            bail!(Unknown::new("template", name, self.0.keys().map(String::as_str)));
        }
        let names = if wanted.is_empty() { self.0.keys().cloned().collect() } else { wanted.to_vec() };
        Ok(names.choose(rng).and_then(|name| self.0.remove(name)).unwrap_or_default())
    }
}
