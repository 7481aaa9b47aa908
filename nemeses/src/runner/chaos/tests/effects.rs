//! The effects that nemeses declare, and how the journal and the history record them.

use squall_history::{History, JournalEffects, Process};

use super::*;
use crate::registry::BUILT_IN;

#[test]
fn the_table_for_old_runs_agrees_with_the_nemeses() {
    let nemeses: Vec<_> =
        BUILT_IN.iter().filter_map(|entry| entry.nemesis()).chain([Box::new(Hold) as _]).collect();
    assert_eq!(nemeses.len(), BUILT_IN.len(), "only `none` has no nemesis, and `hold` no entry");
    for nemesis in nemeses {
        let (fault, effects) = (nemesis.fault(), nemesis.effects());
        assert!(effects == Effects::of_name(fault) && !effects.contains(Effects::UNDECLARED), "{fault}");
        let old: History = [Op::new(nemesis.ops().inject).process(Process::Nemesis)].into_iter().collect();
        assert_eq!(old.data_losses().len(), usize::from(effects.may_lose_data()), "{fault}");
    }
}

/// A nemesis that declares nothing. It kills a process when it is healed, if at all.
struct Undeclared {
    kills: bool,
}

#[async_trait]
impl Nemesis for Undeclared {
    fn fault(&self) -> &str {
        "own"
    }

    async fn inject(&mut self, _: &Plan, _: &Scene<'_>) -> Result<Receipt> {
        tokio::task::yield_now().await;
        Ok(Receipt::confirmed("done"))
    }

    async fn heal(&mut self, on: &Scene<'_>) -> Result<Receipt> {
        on.each(&on.cluster.names()[..usize::from(self.kills)], |node| node.kill_processes()).await
    }
}

impl Stage {
    /// Performs an operation, and returns the effects in its completion.
    async fn effects(&self, f: &'static str, value: impl Into<Value>) -> Value {
        self.op(f, value).await.value.unwrap()["effects"].take()
    }

    /// The effects in the last line of the journal about this kind of fault.
    fn journaled(&self, fault: &str) -> Effects {
        read(&self.path).unwrap().iter().rfind(|event| event.fault == fault).unwrap().effects()
    }
}

#[tokio::test]
async fn a_nemesis_that_declares_nothing_restarts_once_it_has_killed() {
    let stage = stage(3, true, vec![Box::new(Undeclared { kills: true })]);
    assert_eq!(stage.effects("start-own", "n1").await, json!(["undeclared"]));
    assert_eq!(stage.journaled("own"), Effects::UNDECLARED);
    assert_eq!(stage.effects("stop-own", Value::Null).await, json!(["restarts"]));
    assert_eq!(stage.journaled("own"), Effects::UNDECLARED | Effects::RESTARTS);
}

#[tokio::test]
async fn faults_that_are_injected_together_keep_their_own_effects() {
    let stage = stage(3, true, vec![Box::new(Undeclared { kills: false }), Box::new(Kill::default())]);
    let effects = stage.effects(TOGETHER, json!({"faults": [["own", "n1"], ["kill", "n2"]]})).await;
    assert_eq!(effects, json!(["undeclared", "restarts", "keeps-down"]));
    assert_eq!((stage.journaled("own"), stage.journaled("kill")), (Effects::UNDECLARED, Effects::KILL));
    assert_eq!(stage.effects("start", Value::Null).await, json!([]), "a start loses nothing");
}

/// Regression: `packets:slow` was a delay in a schedule, but not in the journal of its run.
#[tokio::test]
async fn a_setting_and_its_journal_agree_on_whether_it_only_delays() {
    for (kind, start, settings, expected) in [
        ("disk", "start-disk", "slow", true),
        ("disk", "start-disk", "slow-fsync=5ms+eio-write=1%", false),
        ("packets", "start-packets", "jitter+port=80", true),
        ("packets", "start-packets", "slow", false),
        ("packets", "start-packets", "reorder", false),
    ] {
        let nemesis = BUILT_IN.iter().find(|entry| entry.name == kind).unwrap().nemesis().unwrap();
        assert_eq!((nemesis.only_delays(settings), nemesis.only_delays("")), (expected, false), "{settings}");
        let stage = stage(3, true, vec![nemesis]);
        stage.op(start, settings).await;
        let journal = read(&stage.path).unwrap();
        let mut fault = faults(&journal, 0).remove(0);
        assert_eq!(JournalEffects::default().only_delays(&fault), expected, "an old journal of {settings}");
        fault.what = if expected { "reworded" } else { "slow" }.to_owned();
        assert_eq!(JournalEffects::new(&journal).only_delays(&fault), expected, "{settings}");
    }
}
