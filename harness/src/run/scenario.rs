//! The main phase of a *scenario*: a run on the cluster of `squall up`, in which a script outside of squall acts as the
//! clients and asks for the faults.

use std::future::pending;
use std::time::Duration;

use anyhow::Result;
use squall_checkers::history::{DoubtName, Evaluation, Origin, Rule, RuleKind, Subject, Truth};
use squall_nemeses::FaultSpec;
use squall_results::Store;
use squall_workloads::generator::{GeneratorExt as _, clients, nothing, sleep};

use super::drive::Driver;
use super::plan::{Plan, plan_on};
use super::system::System;
use crate::controller::hold::socket::{Connection, Reply, Request};
use crate::controller::hold::{Control, Held, ManualFaults, Stage};
use crate::exit::Exit;
use crate::{Squall, TestSpec, seed};

/// The time after which a scenario's faults at calls no longer work.
const LONGEST: Duration = Duration::from_secs(24 * 3600);

pub(super) struct Scenario<'a> {
    pub(super) name: String,
    pub(super) held: &'a Held<'a>,
    pub(super) control: &'a mut Control,
    /// The request that awaits its answer: first the one to begin, and then the one to end.
    pub(super) asking: Option<Connection>,
    pub(super) wants_json: bool,
}

/// Whether the script has accepted that a fault has no effect. It may have spelt the fault in another way.
fn is_accepted(fault: &FaultSpec, accepted: &[DoubtName]) -> bool {
    let mut names = accepted.iter().filter(|name| name.subject == Subject::Fault);
    names.any(|name| name.which.is_empty() || FaultSpec::from(name.which.as_str()) == *fault)
}

impl Scenario<'_> {
    pub(super) fn plan(&self, squall: &Squall, system: &System, store: &Store) -> Result<Plan> {
        let spec =
            system.spec.clone().workload(Origin::SCENARIO).nemesis("none").time_limit(LONGEST).rate(0.0);
        let spec = TestSpec { keep_going: true, concurrency: "1".to_owned(), ..spec };
        let mut plan =
            plan_on(System { spec: spec.clone(), ..system.clone() }, squall, &spec, store, seed::fresh())?;
        plan.schedule.record_prepared(self.held.prepared);
        plan.config.set_tested(&system.tested());
        plan.config.argv =
            [vec!["squall".to_owned(), "up".to_owned()], system.stored_spec().flags()].concat();
        Ok(plan)
    }

    /// Answers the request that waits, if there is one.
    pub(super) async fn answer(&mut self, done: Result<(Vec<String>, Exit)>) {
        if let Some(connection) = self.asking.take() {
            connection.answer(&Reply::of(self.held.cluster, done)).await;
        }
    }

    /// Serves the script until it ends the scenario, and records its result as that of a rule.
    pub(super) async fn drive(&mut self, driver: &mut Driver<'_>) -> Result<()> {
        let (chaos, ledger) = (driver.nemesis.chaos.clone(), &driver.run.ledger);
        let mut faults = ManualFaults::with(
            self.held,
            driver.nemesis.start,
            Some(chaos.clone()),
            driver.monitors.points.clone(),
        );
        self.answer(Ok((vec![format!("began {}", driver.run.folder.id())], Exit::Valid))).await;
        let recording = async {
            driver.interpreter.run(&mut clients(sleep(LONGEST)), driver.sink).await?;
            pending().await
        };
        let ended = tokio::select! {
            ended = self.control.serve(&mut faults, Stage::Scenario, driver.ending.stop.clone()) => ended,
            failed = recording => return failed,
        };
        if let Some((Request::End { failed, accepted, json }, connection)) = ended {
            (self.asking, self.wants_json) = (Some(connection), json);
            let rule = Rule::new(format!("{} passes", self.name), RuleKind::Always);
            let mut result = Evaluation::new(rule, if failed.is_some() { Truth::False } else { Truth::True });
            result.details = failed.into();
            ledger.record(result);
            // The next phase tries again to heal, and reports a failure.
            let _ = faults.heal_each().await;
            for (fault, why) in faults.missed.iter().filter(|(fault, _)| !is_accepted(fault, &accepted)) {
                ledger.obligations().lack(Subject::Fault, &fault.to_string(), why);
            }
        } else {
            driver.record.doubt = Some(format!("the scenario {} was not ended", self.name));
        }
        driver.has_faults = !chaos.events().await.is_empty();
        driver.drive(nothing().boxed()).await
    }
}
