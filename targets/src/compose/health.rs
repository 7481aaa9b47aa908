//! The health checks of containers, at the start of a run and after its faults.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use squall_history::parallel::Locked as _;
use squall_node::containers::Image;
use tokio::time::sleep;

use super::launcher::{CHECK_MAX, Launcher};
use crate::agent::Spawn;
use crate::cluster::NodeHandle;
use crate::interface::TRY_EVERY;
use crate::spec::process::Process;
use crate::spec::service::Health;

/// The health check of a process. Each setting that its service lacks comes from its image.
pub(super) fn of(process: &Process, image: &Image) -> Health {
    let own = process.service.as_ref().map(|service| service.health.clone()).unwrap_or_default();
    let Some(check) = &image.config.healthcheck else { return own };
    let time = |ns: u64| (ns > 0).then(|| Duration::from_nanos(ns));
    Health {
        test: own.test.or(Some(check.test.clone())),
        timeout: own.timeout.or(time(check.timeout)),
        interval: own.interval.or(time(check.interval)),
        start_period: own.start_period.or(time(check.start_period)),
        retries: own.retries.or((check.retries > 0).then_some(check.retries)),
    }
}

impl Launcher<'_> {
    /// Whether a service of a stack has a health check, as far as the images are on this machine.
    pub(crate) fn has_health_checks(&self) -> bool {
        let mut processes = self.deployment.spec.process.iter().filter(|process| process.service.is_some());
        processes
            .any(|process| of(process, &self.local_image_of(process).unwrap_or_default()).command().is_some())
    }

    /// Runs the health check of a process, if it has one.
    pub(super) async fn check_health(&self, process: &Process, node: &NodeHandle) -> Result<()> {
        let health = of(process, &*self.image_of(process, Some(&node.node))?);
        let Some(argv) = health.command() else { return Ok(()) };
        let failure = node.check(
            Spawn::new(&process.name, argv),
            None,
            health.timeout.unwrap_or(CHECK_MAX).min(CHECK_MAX),
        );
        if let Some(failure) = failure.await.context("health check")? {
            bail!("the health check of {} {failure}", process.name);
        }
        self.containers.checked.locked().insert((node.name().to_owned(), process.name.clone()));
        Ok(())
    }

    /// The containers of a node whose health checks have passed once, or the others.
    pub(crate) fn by_health(&self, node: &NodeHandle, has_passed: bool) -> Vec<&Process> {
        let checked = self.containers.checked.locked();
        let is_wanted =
            |it: &&Process| checked.contains(&(node.name().to_owned(), it.name.clone())) == has_passed;
        self.deployment.processes(&node.node).filter(|it| it.image.is_some()).filter(is_wanted).collect()
    }

    /// Runs the health checks of a target file's node, unless they have passed once. A check keeps the agent busy, so
    /// one during the faults could delay their healing. The checks of a stack run while it comes up.
    pub(crate) async fn healthy(&self, node: &NodeHandle) -> Result<()> {
        for process in if self.containers.stack.is_none() { self.by_health(node, false) } else { Vec::new() }
        {
            self.check_health(process, node).await?;
        }
        Ok(())
    }

    /// After the faults: waits until the health checks that passed before pass again, and until processes that have
    /// failed stay up. A check gets `within`, or longer if its own periods say so. Returns how long checks failed.
    pub(crate) async fn await_health(&self, node: &NodeHandle, within: Duration) -> Result<Duration> {
        let (began, mut failed_for) = (Instant::now(), Duration::ZERO);
        for process in self.by_health(node, true) {
            let limit = within.max(of(process, &*self.image_of(process, Some(&node.node))?).patience());
            while !node.is_finished_job(&process.name).await? {
                match self.check_health(process, node).await {
                    Ok(()) => break,
                    Err(error) if began.elapsed() > limit => {
                        bail!("{error:#} (it had {} s to pass)", limit.as_secs_f64())
                    }
                    Err(_) => sleep(TRY_EVERY).await,
                }
                failed_for = began.elapsed();
            }
        }
        // A service that was slow to start may be healthy by now. If not, its doubt stays.
        for process in self.by_health(node, false) {
            if self
                .containers
                .unhealthy
                .locked()
                .contains_key(&(node.name().to_owned(), process.name.clone()))
            {
                let _ = self.check_health(process, node).await;
            }
        }
        node.await_steadiness(began + within).await.map(|()| failed_for)
    }
}
