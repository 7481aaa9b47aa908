//! Keeps a history true across a restore from a backup, so that the ordinary checkers can judge it.
//!
//! A restore must keep everything that was acknowledged before the backup began, and may undo anything later. So the
//! outcome of every operation that overlaps the backup is recorded as unknown, and no operation begins between the end
//! of the backup and the end of the restore.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Error, Result, anyhow, ensure};
use async_trait::async_trait;
use squall_history::Type;
use squall_history::parallel::Locked as _;
use squall_workloads::{Client, Completion, Node, Op};
use tokio::sync::{RwLock, watch};
use tokio::time::{Instant, sleep_until};

use super::sample::{Sample, Sampler};

/// The most writes that begin during a backup. Each stays undecided for good, which makes the history harder to check.
const WRITES_MAX: u32 = 30;

/// The nth of these writes waits for n² times this long, so that short and long backups both meet some.
const SPACING: Duration = Duration::from_millis(2);

const UNDECIDED: &str = "it overlapped a backup, so the restore may have undone it";

#[derive(Clone, Default)]
enum Stage {
    #[default]
    Open,
    BackingUp {
        since: Instant,
        writes: u32,
    },
    Restoring,
    /// The restore has failed, for this reason.
    Lost(String),
}

#[derive(Clone, Default)]
struct State {
    stage: Stage,
    /// The number of backups that have begun.
    backups: u64,
    /// Whether a read has shown that a wipe removes the data.
    has_seen_wipe: bool,
}

/// The stage of a target's backup and restore. Clones share it.
#[derive(Clone, Default)]
pub struct Gate(watch::Sender<State>, Arc<Users>);

/// The clients and the rules that pass a gate.
#[derive(Default)]
struct Users {
    /// Each operation, and each evaluation of a rule, holds its lock for reading.
    operations: RwLock<()>,
    evaluations: RwLock<()>,
    sampler: Mutex<Option<Sampler>>,
}

/// One backup and its restore. The gate opens when this is dropped, unless the restore has begun and not succeeded.
pub(crate) struct Passage<'a>(&'a Gate);

impl Gate {
    /// Waits for the rules that are being evaluated.
    pub(crate) async fn begin_backup(&self) -> Passage<'_> {
        let _no_rules = self.1.evaluations.write().await;
        let stage = Stage::BackingUp { since: Instant::now(), writes: 0 };
        self.0.send_modify(|state| (state.stage, state.backups) = (stage, state.backups + 1));
        Passage(self)
    }

    /// A client whose operations pass this gate.
    pub fn guard(&self, client: Box<dyn Client>) -> Box<dyn Client> {
        Box::new(Guarded { gate: self.clone(), client, node: None })
    }

    /// Lets a restore read the data with this client, which skips the gate. `probe` is any read of the workload.
    pub fn read_with(&self, client: Arc<dyn Client>, probe: Op) {
        *self.1.sampler.locked() = Some(Sampler::new(client, probe));
    }

    /// Whether a read has shown that the data was gone before a restore.
    pub fn has_seen_wipe(&self) -> bool {
        self.0.borrow().has_seen_wipe
    }

    /// Evaluates a rule at a time without a backup or a restore. It would otherwise see data that is then undone.
    pub async fn between_restores<T>(&self, evaluation: impl Future<Output = T>) -> T {
        loop {
            let _ = self.0.subscribe().wait_for(|state| matches!(state.stage, Stage::Open)).await;
            let _evaluating = self.1.evaluations.read().await;
            if self.when_open().is_some() {
                return evaluation.await;
            }
        }
    }

    /// Returns when a restore has failed, which leaves nothing to test.
    pub async fn failure(self) -> Error {
        let mut states = self.0.subscribe();
        loop {
            if let Stage::Lost(why) = &states.borrow_and_update().stage {
                return anyhow!("{why}");
            }
            // `self` is a sender, so the channel stays open.
            let _ = states.changed().await;
        }
    }

    fn set(&self, stage: Stage) {
        self.0.send_modify(|state| state.stage = stage);
    }

    /// The number of backups so far, if none is under way.
    fn when_open(&self) -> Option<u64> {
        let state = self.0.borrow();
        matches!(state.stage, Stage::Open).then_some(state.backups)
    }

    /// Waits until an operation may begin.
    async fn admit(&self, op: &Op) {
        let mut turn = None;
        self.0.send_if_modified(|state| {
            if let Stage::BackingUp { since, writes } = &mut state.stage
                && !op.only_reads()
                && *writes < WRITES_MAX
            {
                turn = Some(*since + SPACING * writes.pow(2));
                *writes += 1;
            }
            false
        });
        if let Some(turn) = turn {
            sleep_until(turn).await;
        }
        let admits = |state: &State| match state.stage {
            Stage::Open => true,
            Stage::BackingUp { .. } => turn.is_some(),
            Stage::Restoring | Stage::Lost(_) => false,
        };
        let _ = self.0.subscribe().wait_for(admits).await;
    }
}

impl Passage<'_> {
    pub(crate) fn begin_restore(&self) {
        self.0.set(Stage::Restoring);
    }

    /// Reads some data once all operations have ended, unless an earlier restore has shown that wipes work.
    pub(crate) async fn sample(&self) -> Option<Sample> {
        let users = Some(&self.0.1).filter(|_| !self.0.has_seen_wipe())?;
        let _no_operations = users.operations.write().await;
        let sampler = users.sampler.locked().clone()?;
        sampler.take().await
    }

    /// Checks that a wiped cluster lacks the data of a sample.
    pub(crate) async fn confirm_wipe(&self, sample: &Sample) -> Result<()> {
        ensure!(
            !sample.is_still_there().await,
            "the data could still be read after the nodes were wiped, so a restore would prove nothing: keep the \
             data in {{data}} or in a volume, and list all its services in `backup.services`"
        );
        self.0.0.send_modify(|state| state.has_seen_wipe = true);
        Ok(())
    }

    pub(crate) fn end<T>(self, restored: &Result<T>) {
        self.0.set(restored.as_ref().map_or_else(|error| Stage::Lost(format!("{error:#}")), |_| Stage::Open));
    }
}

impl Drop for Passage<'_> {
    fn drop(&mut self) {
        let stage = self.0.0.borrow().stage.clone();
        match stage {
            Stage::BackingUp { .. } => self.0.set(Stage::Open),
            Stage::Restoring => self.0.set(Stage::Lost("the restore did not end in time".to_owned())),
            Stage::Open | Stage::Lost(_) => {}
        }
    }
}

struct Guarded {
    gate: Gate,
    client: Box<dyn Client>,
    node: Option<Node>,
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl Client for Guarded {
    async fn open(&self, node: &Node) -> Result<Box<dyn Client>> {
        let client = self.client.open(node).await?;
        Ok(Box::new(Guarded { gate: self.gate.clone(), client, node: Some(node.clone()) }))
    }

    async fn invoke(&mut self, op: &Op) -> Result<Completion> {
        self.gate.admit(op).await;
        let before = self.gate.when_open();
        let _operating = self.gate.1.operations.read().await;
        let completion = self.client.invoke(op).await;
        if let (Ok(Completion { kind: Type::Ok, .. }), Some(node)) = (&completion, &self.node)
            && !op.only_reads()
            && let Some(sampler) = self.gate.1.sampler.locked().as_mut()
        {
            sampler.note(node, op);
        }
        if before.is_some() && before == self.gate.when_open() {
            completion
        } else {
            Ok(Completion::info(UNDECIDED))
        }
    }

    async fn setup(&mut self) -> Result<()> {
        self.client.setup().await
    }

    async fn ready(&mut self) -> Result<()> {
        self.client.ready().await
    }

    async fn move_to(&mut self, node: &Node) -> Result<()> {
        self.client.move_to(node).await
    }

    async fn clean_up(&mut self) -> Result<bool> {
        self.client.clean_up().await
    }

    fn loading(&self) -> Option<squall_workloads::client::Loading> {
        self.client.loading()
    }

    fn lost_node(&self) -> bool {
        self.client.lost_node()
    }

    async fn close(&mut self) {
        self.client.close().await;
    }
}

#[cfg(test)]
mod tests {
    use squall_history::Type;
    use tokio::time::{sleep, timeout};

    use super::*;

    struct Slow;

    #[async_trait]
    impl Client for Slow {
        async fn open(&self, _: &Node) -> Result<Box<dyn Client>> {
            Ok(Box::new(Slow))
        }

        async fn invoke(&mut self, _: &Op) -> Result<Completion> {
            sleep(Duration::from_millis(10)).await;
            Ok(Completion::ok())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_operations_that_overlap_no_backup_keep_their_outcome() {
        let gate = Gate::default();
        let outcome = async |f| {
            let (mut client, op) = (gate.guard(Box::new(Slow)), Op::new(f));
            timeout(Duration::from_secs(60), client.invoke(&op)).await.ok().map(|done| done.unwrap().kind)
        };
        assert_eq!(outcome("write").await, Some(Type::Ok));
        let (overtaken, passage) = tokio::join!(outcome("write"), async {
            sleep(Duration::from_millis(1)).await;
            gate.begin_backup().await
        });
        assert_eq!(overtaken, Some(Type::Info));
        assert_eq!((outcome("write").await, outcome("read").await), (Some(Type::Info), None));
        passage.begin_restore();
        assert_eq!(outcome("write").await, None);
        passage.end(&Ok(()));
        assert_eq!(outcome("read").await, Some(Type::Ok));

        gate.begin_backup().await.begin_restore();
        assert!(gate.clone().failure().await.to_string().contains("did not end"));
    }
}
