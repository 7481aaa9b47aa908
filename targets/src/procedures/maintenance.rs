//! The `[maintenance.NAME]` tables of a target file: commands that an operator runs on a live system.

use anyhow::Context as _;
use squall_workloads::Node;

use super::Operator;
use super::outcomes::Role;
use crate::interface::{Maintenance, MaintenanceJob};

impl Maintenance for Operator {
    fn operations(&self) -> Vec<String> {
        self.spec().maintenance.keys().cloned().collect()
    }

    fn default_nodes(&self, operation: &str) -> Option<&str> {
        self.spec().maintenance.get(operation)?.nodes.as_deref()
    }

    fn run(&self, operation: &str, node: &Node) -> MaintenanceJob {
        let job = self
            .spec()
            .maintenance
            .get(operation)
            .map(|found| self.job(found, node, self.deployment().places(node), &[]));
        let (name, outcomes) = (operation.to_owned(), self.outcomes.clone());
        Box::pin(async move {
            let job = job.with_context(|| format!("there is no maintenance operation {name}"))?;
            outcomes.attempt((Role::Maintenance, name), job).await.map(drop)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use anyhow::Result;

    use super::*;
    use crate::interface::{RunContext, Target as _};
    use crate::spec::procedures::Operation;
    use crate::systems::file::FileTarget;

    fn target(operations: &str) -> Result<FileTarget> {
        let head = "process = [{ name = 'db', argv = ['db'] }]\nclient.driver = 'etcd'\n[maintenance]\n";
        FileTarget::parse(&format!("{head}{operations}"), PathBuf::new())
    }

    #[test]
    fn an_unknown_key_is_answered_with_the_keys_of_operations_and_of_probes() {
        let error = toml::from_str::<Operation>("node = 'all'").unwrap_err().to_string();
        assert!(["`builtin`", "`nodes`", "`url`"].iter().all(|key| error.contains(key)), "{error}");
    }

    #[test]
    fn mistakes_in_operations_are_explained() {
        for (operations, expected) in [
            ("a = { tcp = 1 }", "an operation needs"),
            ("a = { run = ['true'], node = 'all' }", "`within`; did you mean `nodes`?"),
            ("a = 'BGSAVE'", "expected a table such as"),
            ("a = { run = ['a'], contain = 'b' }", "did you mean `contains`?"),
            ("a = { run = ['{data}'] }", "{data} has no value"),
            ("a = { run = ['a'], within = 'soon' }", "a time is written as"),
            ("a = { builtin = 'etcd-compakt' }", "did you mean `etcd-compact`?"),
            ("a = { builtin = 'etcd-compact', run = ['a'] }", "takes only"),
            ("n1 = { run = ['a'] }", "ends with a letter"),
        ] {
            let error = format!("{:#}", target(operations).err().expect(operations));
            assert!(error.contains(expected), "{operations}: {error}");
        }
    }

    #[tokio::test]
    async fn only_operations_that_never_succeeded_are_reported() {
        let target = target(
            r#"named = { run = ['test', '{node} {run.name} {run.op-set}', '=', 'n1 r7 set'] }
               noisy = { run = ['printf', 'no\n\033[2Jway'], contains = 'ok' }
               slow = { run = ['sleep', '3600'], within = '10ms' }"#,
        )
        .unwrap();
        let context = RunContext { name: "r7".to_owned(), op_set: "set".to_owned(), ..RunContext::default() };
        target.configure(&context).unwrap();
        let run = async |name, node: &str| target.run(name, &Node::new(node, [127, 0, 0, 1])).await.is_ok();
        assert!(run("named", "n1").await && !run("named", "n2").await);
        assert!(!run("noisy", "n1").await && !run("slow", "n1").await);
        let failed = Vec::from_iter(target.facts().failed_steps.into_iter().map(|step| step.sentence));
        let [noisy, slow] = failed.try_into().unwrap();
        assert!(
            noisy.ends_with("noisy never succeeded in 1 attempt: unexpected answer: no [2Jway"),
            "{noisy}"
        );
        assert!(slow.contains("slow never succeeded"), "{slow}");
    }
}
