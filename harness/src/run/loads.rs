//! The user's loads beside another workload. They have clients of their own, and their passes stay out of the history,
//! whose checkers know only the workload's operations.

use std::time::{Duration, Instant};

use anyhow::Result;
use squall_targets::user_test::commands::Session;
use squall_workloads::Generator;
use squall_workloads::generator::{GeneratorExt as _, nothing};
use squall_workloads::interpreter::{All, Crew, Interpreter};

use super::start::Connected;
use super::{Context, commands};
use crate::controller::ending::Ending;
use crate::controller::overtime::{self, IsNeeded};
use crate::controller::own_operations::OwnOperations;

/// The clients of the loads.
pub(super) struct Loads {
    pub(super) session: Session,
    interpreter: Interpreter,
    threads: usize,
}

impl Loads {
    /// Starts the workers of these clients, if they run commands. `own` follows their outcomes.
    pub(super) fn new(
        run: &Context,
        clients: Connected,
        own: &OwnOperations,
        start: Instant,
        ending: &Ending,
    ) -> Result<Option<Loads>> {
        let Connected { pool, nodes, commands: Some(session), .. } = clients else { return Ok(None) };
        own.on_nodes(&nodes);
        let threads = commands::threads_of_loads(run) as usize;
        let crew = Crew { concurrency: threads, client: pool, nodes, nemesis: None };
        let interpreter = Interpreter::new(crew, start, run.config.seed, ending.now.subscribe())?.sticky();
        Ok(Some(Loads { session, interpreter, threads }))
    }

    /// Repeats the loads until the time limit, and for as long as the workload `goes_on` after it.
    pub(super) async fn drive(
        &mut self,
        own: &OwnOperations,
        time_limit: Duration,
        goes_on: IsNeeded,
    ) -> Result<()> {
        let passes = own.watching(self.session.workload(self.threads).generator);
        let limited = overtime::limited(passes, nothing().boxed(), time_limit, Some(goes_on));
        self.perform(overtime::main_phase(limited, None, Some(&self.session))).await
    }

    /// Performs these passes.
    pub(super) async fn perform(&mut self, mut passes: Box<dyn Generator>) -> Result<()> {
        self.interpreter.run(passes.as_mut(), &mut All(Vec::new())).await
    }
}
