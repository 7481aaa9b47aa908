//! `[[setup]]`: steps that run once, after every node of a new cluster is ready.

use anyhow::{Result, anyhow};
use squall_workloads::Node;
use tokio::time::{Instant, sleep};

use super::probe::{Probe, quote, without_secrets};
use super::{FileTarget, StartTimeout, TRY_EVERY};
use crate::interface::Target as _;

impl FileTarget {
    /// Repeats a step on a node until it succeeds or its time limit passes.
    pub(super) async fn run_setup_step(&self, step: &Probe, node: &Node) -> Result<()> {
        let limit = step.within().unwrap_or_else(|| self.ready_within());
        let deadline = Instant::now() + limit;
        loop {
            let error = match self.prober.request(step, node.ip, &self.places(node), Some(limit)).await {
                Ok(answer) if answer.is_yes => return Ok(()),
                Ok(answer) => anyhow!("unexpected answer: {}", quote(answer.text, &self.secrets)),
                Err(error) => error,
            };
            if Instant::now() > deadline {
                let text = format!("the set-up step `{}` failed: {error:#}", self.told(step, node));
                return Err(anyhow!(without_secrets(text, &self.secrets))
                    .context(StartTimeout("the cluster could not be set up".to_owned())));
            }
            sleep(TRY_EVERY).await;
        }
    }
}
