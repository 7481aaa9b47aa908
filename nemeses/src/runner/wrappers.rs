//! Wrappers around a nemesis: a time limit for each step, and validation of its results.

use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;
use squall_history::Receipt;

use crate::injection::Injection;
use crate::nemesis::{Nemesis, Plan, Scene, describe_as_inner};

/// Times out a step that takes too long, so that a hanging nemesis produces an error.
pub(crate) struct Timeout<N> {
    inner: N,
    limit: Duration,
}

impl<N: Nemesis> Timeout<N> {
    /// Wraps a nemesis so that each of its steps times out after `limit`.
    pub(crate) fn new(inner: N, limit: Duration) -> Timeout<N> {
        Timeout { inner, limit }
    }
}

async fn within<T>(limit: Duration, step: &str, future: impl Future<Output = Result<T>>) -> Result<T> {
    let ended = tokio::time::timeout(limit, future).await;
    ended.map_err(|_| anyhow!("{step} did not end within {} s", limit.as_secs_f64()))?
}

#[async_trait]
impl<N: Nemesis> Nemesis for Timeout<N> {
    describe_as_inner!(self => self.inner);

    async fn probe(&mut self, on: &Scene<'_>) -> Result<()> {
        within(self.limit, "probing", self.inner.probe(on)).await
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        within(self.limit, "choosing", self.inner.plan(asked, on, rng)).await
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        within(self.limit, "injecting", self.inner.inject(plan, on)).await
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        within(self.limit, "healing", self.inner.heal(on)).await
    }
}

/// Checks the plans and receipts of a nemesis, and reports mistakes as errors that name the nemesis.
pub(crate) struct Validate<N>(pub N);

#[async_trait]
impl<N: Nemesis> Nemesis for Validate<N> {
    describe_as_inner!(self => self.0);

    async fn probe(&mut self, on: &Scene<'_>) -> Result<()> {
        self.0.probe(on).await
    }

    async fn plan(&mut self, asked: &Injection, on: &Scene<'_>, rng: &mut ChaCha8Rng) -> Result<Plan> {
        let plan = self.0.plan(asked, on, rng).await?;
        let name = self.0.fault();
        ensure!(!plan.what.is_empty(), "the nemesis {name} does not say what it is about to do");
        let unknown = plan.nodes.iter().find(|node| on.cluster.node(node).is_none());
        match unknown {
            Some(node) => bail!("the nemesis {name} chose {node}, which is not a node of the cluster"),
            None => Ok(plan),
        }
    }

    async fn inject(&mut self, plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        evident(self.0.inject(plan, on).await?, self.0.fault())
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        evident(self.0.heal(on).await?, self.0.fault())
    }
}

fn evident(receipt: Receipt, name: &str) -> Result<Receipt> {
    ensure!(
        !receipt.confirmed || !receipt.evidence.is_empty(),
        "the nemesis {name} confirms without evidence"
    );
    Ok(receipt)
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use rand_chacha::rand_core::SeedableRng as _;

    use super::*;
    use crate::testing::cluster;

    /// Hangs when it injects, heals without evidence, and chooses a node that does not exist.
    struct Clumsy;

    #[async_trait]
    impl Nemesis for Clumsy {
        fn fault(&self) -> &str {
            "clumsy"
        }

        async fn plan(&mut self, _: &Injection, _: &Scene<'_>, _: &mut ChaCha8Rng) -> Result<Plan> {
            Ok(Plan::on(vec!["n9".into()]))
        }

        async fn inject(&mut self, _: &Plan, _: &Scene<'_>) -> Result<Receipt> {
            pending().await
        }

        async fn heal(&mut self, _: &Scene<'_>) -> Result<Receipt> {
            Ok(Receipt::confirmed(""))
        }
    }

    #[tokio::test]
    async fn mistakes_of_a_nemesis_become_messages() {
        let (cluster, target, _) = cluster(2, true);
        let on = Scene::new(&cluster, target.as_ref());
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let mut nemesis = Validate(Timeout::new(Clumsy, Duration::from_millis(20)));
        let error = nemesis.plan(&Injection::default(), &on, &mut rng).await.unwrap_err();
        assert_eq!(error.to_string(), "the nemesis clumsy chose n9, which is not a node of the cluster");
        let error = nemesis.inject(&Plan::on(vec![]), &on).await.unwrap_err();
        assert_eq!(error.to_string(), "injecting did not end within 0.02 s");
        let error = nemesis.heal(&on).await.unwrap_err();
        assert_eq!(error.to_string(), "the nemesis clumsy confirms without evidence");
    }
}
