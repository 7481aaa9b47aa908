//! How long an operator's procedure is tried. Other faults wait meanwhile, and one of them may be in its way.

use std::fmt;
use std::time::Duration;

use anyhow::{Result, anyhow};
use tokio::time::{Instant, sleep, sleep_until};

use crate::nemesis::Scene;

/// How long a procedure is tried while another fault is in force.
const BRIEF: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(200);

/// An error of an attempt that further attempts would not change.
#[derive(Debug)]
pub(crate) struct Hopeless;

impl fmt::Display for Hopeless {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("it has ended")
    }
}

/// Repeats the attempts of one nemesis.
#[derive(Clone, Debug, Default)]
pub(crate) struct Patience {
    /// Whether the last procedure has failed although it had all the time. The next one gets little.
    is_spent: bool,
}

impl Patience {
    /// Repeats an attempt until it succeeds. In a calm cluster it has as long as the target may take to recover.
    pub(crate) async fn retry<F>(&mut self, on: &Scene<'_>, attempt: impl Fn() -> F) -> Result<()>
    where
        F: Future<Output = Result<()>>,
    {
        let is_disturbed = !on.is_calm();
        let is_brief = is_disturbed || self.is_spent;
        let deadline = Instant::now() + if is_brief { BRIEF } else { on.target.ready_within() / 2 };

        let mut error = anyhow!("it got no answer");
        loop {
            tokio::select! {
                biased;
                () = on.stopped() => return Err(anyhow!("the run was told to stop")),
                outcome = attempt() => match outcome {
                    Ok(()) => {
                        self.is_spent = false;
                        return Ok(());
                    }
                    Err(failed) => error = failed,
                },
                // A long step is cut short only if it keeps a fault from being healed.
                () = sleep_until(deadline), if is_disturbed => {}
            }
            if error.is::<Hopeless>() || Instant::now() >= deadline {
                self.is_spent |= !is_disturbed;
                return Err(error);
            }
            sleep(POLL).await;
        }
    }
}
