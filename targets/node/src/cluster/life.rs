//! How a node's processes are restarted and stopped, if their file says so.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use squall_history::parallel::Locked as _;

use super::NodeHandle;
use crate::agent::Request;
use crate::restart::{Restart, Tended};

/// The interval between two looks at processes that are stopping or restarting.
const POLL: Duration = Duration::from_millis(20);

impl NodeHandle {
    /// Makes the agent start a process again when it has ended by itself.
    pub async fn set_policy(&self, name: &str, restart: Restart) -> Result<()> {
        if restart != Restart::Never {
            self.wanted.locked().may_restart = true;
            self.accepted(self.agent.call(Request::Policy { name: name.to_owned(), restart }).await?)?;
        }
        Ok(())
    }

    /// The processes with a policy, whose latest pids are noted, and the pids of all that run.
    async fn tended(&self, hurry: bool) -> Result<(Vec<Tended>, Vec<i32>)> {
        if !self.wanted.locked().may_restart {
            return Ok((Vec::new(), self.pids().await?));
        }
        let (all, pids): (Vec<Tended>, _) = self.observed("restarts", Request::Restarts { hurry }).await?;
        self.wanted.locked().follow(&all);
        Ok((all, pids))
    }

    /// The pids of the processes that run or wait for their restart.
    pub(super) async fn living(&self, hurry: bool) -> Result<Vec<i32>> {
        let (all, mut pids) = self.tended(hurry).await?;
        pids.extend(all.iter().filter(|it| it.is_waiting).map(|it| it.pid));
        Ok(pids)
    }

    /// Starts the processes that wait for their restart. Returns whether the node then lacks no process that its
    /// policies would not bring back.
    pub async fn restart_now(&self) -> Result<bool> {
        Ok(self.is_whole(&self.living(true).await?))
    }

    /// Waits until each process that its policy has restarted after a failure has stayed up.
    ///
    /// # Errors
    /// One fails again after the deadline.
    pub async fn await_steadiness(&self, deadline: Instant) -> Result<()> {
        let mut last_tries: Option<Vec<i32>> = None;
        while self.wanted.locked().may_restart {
            // A long wait for a restart is no failure of the process, so at the deadline it gets one more try.
            let hurry = last_tries.is_none() && Instant::now() >= deadline;
            let (all, _) = self.tended(hurry).await?;
            if hurry {
                last_tries = Some(all.iter().map(|it| it.pid).collect());
            }
            let jobs = self.wanted.locked().brief_jobs.clone();
            let Some(unsteady) = all.iter().find(|it| it.is_unsteady && !jobs.contains(&it.name)) else {
                break;
            };
            if last_tries.as_ref().is_some_and(|pids| unsteady.is_waiting || !pids.contains(&unsteady.pid)) {
                bail!("{} does not stay up, although its policy restarts it", unsteady.name);
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    /// Declares that a process is not meant to stay up, although its policy starts it again and again.
    pub fn need_not_stay_up(&self, name: &str) {
        self.wanted.locked().brief_jobs.insert(name.to_owned());
    }

    /// Whether a process runs, or waits for its restart.
    pub async fn has_processes(&self) -> Result<bool> {
        Ok(!self.living(false).await?.is_empty())
    }

    /// Declares that a service of this node may take this long to stop.
    pub fn allow_to_stop_for(&self, grace: Duration) {
        let longest = &mut self.wanted.locked().stop_grace;
        *longest = Some(grace).max(*longest);
    }

    /// How long the node's services may take to stop. `None` if it has none.
    pub fn stop_grace(&self) -> Option<Duration> {
        self.wanted.locked().stop_grace
    }

    /// Asks the services to stop, and waits for that without keeping the agent busy.
    pub(super) async fn await_stop(&self, grace: Duration) -> Result<()> {
        let began = Instant::now();
        while !self.observed::<bool>("ask-to-stop", Request::AskToStop).await?
            && began.elapsed() + POLL < grace
        {
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }
}
