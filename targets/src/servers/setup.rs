//! Forms a new cluster: `cluster.create`, and the steps of `[[setup]]` after every node is ready.

use std::time::Instant;

use anyhow::{Context as _, Result, anyhow};
use squall_workloads::Node;
use tokio::time::sleep;

use super::Servers;
use crate::clients::attempts::{Failure, repeat};
use crate::cluster::{Cluster, NodeHandle};
use crate::interface::{StartTimeout, TRY_EVERY};
use crate::step::{Runs, Step};
use crate::user_test::Host as _;

impl Servers {
    /// Repeats the command that joins the members into a cluster, until it succeeds.
    pub(crate) async fn create_cluster(&self, members: &Cluster) -> Result<()> {
        let Some(first) = members.nodes.first().filter(|_| !self.deployment.spec.cluster.create.is_empty())
        else {
            return Ok(());
        };
        let words = self.deployment.command(&self.deployment.spec.cluster.create, &first.node);
        let job = self.job_of_filled(Step::command(words, Runs::OnController), &first.node, &[])?;
        let deadline = Instant::now() + self.deployment.ready_within();
        while let Err(error) = job.require(Some(self.deployment.ready_within())).await {
            if Instant::now() > deadline {
                return Err(error.context(StartTimeout("the nodes could not form a cluster".to_owned())));
            }
            sleep(TRY_EVERY).await;
        }
        Ok(())
    }

    pub(crate) async fn run_setup(&self, cluster: &Cluster) -> Result<()> {
        let serving =
            cluster.only(|handle| self.launcher().serves_clients(self.deployment.id(&handle.node) - 1));
        for step in &self.deployment.spec.setup {
            let done = async {
                let first = self.nodes_for(step, cluster, &serving)?.into_iter().find(NodeHandle::is_member);
                self.run_setup_step(step, &first.context("no node serves clients")?.node).await
            };
            done.await.context(StartTimeout("the cluster could not be set up".to_owned()))?;
        }
        Ok(())
    }

    /// Repeats a step on a node until it succeeds or its time limit passes.
    async fn run_setup_step(&self, step: &Step, node: &Node) -> Result<()> {
        let (job, limit) =
            (self.probe(step, node)?, step.within.unwrap_or_else(|| self.deployment.ready_within()));
        job.check()?;
        let attempt = || async {
            job.require(Some(limit)).await.map(drop).map_err(|error| Failure::NotYet(error, limit))
        };
        repeat(limit, step.is_idempotent(), attempt)
            .await
            .map_err(|error| anyhow!("the set-up step `{job}` failed: {error:#}"))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;
    use crate::compose::Containers;
    use crate::deployment::Deployment;
    use crate::spec::Spec;

    #[tokio::test]
    async fn a_command_probe_runs_for_each_node() {
        let servers = Servers::new(Deployment::default(), Containers::default()).unwrap();
        let ask = async |text: &str| {
            let job = servers.probe(&toml::from_str(text)?, &Node::new("n1", [127, 0, 0, 1]))?;
            job.ask(None).await.map(|answer| answer.is_yes)
        };
        assert!(ask("run = [\"echo\", \"{node} leads\"]\ncontains = \"n1 leads\"").await.unwrap());
        assert!(!ask("run = [\"echo\", \"{node} leads\"]\ncontains = \"n2 leads\"").await.unwrap());
        let error = ask("run = [\"sh\", \"-c\", \"echo no route >&2; exit 2\"]").await.unwrap_err();
        assert_eq!(error.to_string(), "sh failed (exit status: 2): no route");
        assert!(
            ask("run = [\"no-such-program\"]").await.unwrap_err().to_string().contains("cannot be started")
        );
    }

    /// Regression: one unanswered request used up the whole time limit of its step.
    #[tokio::test]
    async fn an_unanswered_step_is_repeated() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let step = format!("[[setup]]\nurl = 'http://{}/'", listener.local_addr().unwrap());
        let text = format!("process = [{{ name = 'db', argv = ['db'] }}]\nclient.driver = 'redis'\n{step}");
        let deployment = Deployment::new(Spec::parse(&text).unwrap(), ".".into()).unwrap();
        let servers = Servers::new(deployment, Containers::default()).unwrap();
        tokio::spawn(async move {
            let (_unanswered, (mut second, _)) = (listener.accept().await, listener.accept().await.unwrap());
            second.read_u8().await.unwrap();
            second.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
            // Keep both connections open, and refuse further ones.
            drop(listener);
            std::future::pending::<()>().await;
        });
        servers
            .run_setup_step(&servers.deployment.spec.setup[0], &Node::new("n1", [127, 0, 0, 1]))
            .await
            .unwrap();
    }
}
