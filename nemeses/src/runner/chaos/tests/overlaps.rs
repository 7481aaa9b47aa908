//! Faults of one kind that overlap, and end one by one.

use super::*;

impl Stage {
    /// Heals the fault with this id, and returns the calls since the last look.
    async fn end(&self, f: &'static str, id: u64) -> Vec<String> {
        take(&self.calls);
        self.ok(f, heal_only(&json!({ "fault": id }))).await;
        take(&self.calls)
    }
}

#[tokio::test]
async fn a_node_comes_back_when_the_last_of_its_own_faults_ends() {
    for (inject, heal, call) in [("kill", "start", "start"), ("pause", "resume", "heal signal")] {
        let stage = everything(3, true);
        for nodes in ["n1+n2", "n2+n3", "n3"] {
            stage.ok(inject, nodes).await;
        }
        assert_eq!(stage.end(heal, 1).await, [format!("n1: {call}")]);
        assert_eq!(stage.end(heal, 3).await, [""; 0]);
        assert_eq!(stage.end(heal, 2).await, [format!("n2: {call}"), format!("n3: {call}")]);
        assert!(stage.chaos.in_force().await.is_empty());
    }
}

#[tokio::test]
async fn a_removed_member_joins_while_another_stays_out() {
    let stage = everything(5, true);
    stage.ok("leave", "n4").await;
    stage.ok("leave", "n5").await;
    stage.end("join", 1).await;
    assert_eq!(Vec::from_iter(stage.target.members.lock().unwrap().clone()), ["n1", "n2", "n3", "n4"]);
}

#[tokio::test]
async fn a_disk_fault_replaces_only_those_on_its_nodes() {
    let stage = stage(3, true, vec![Box::new(Disk::default())]);
    for fault in ["full@n1", "slow@n2", "eio-write@n2+n3"] {
        stage.ok("start-disk", fault).await;
    }
    assert_eq!(Vec::from_iter(stage.chaos.in_force().await.iter().map(|fault| fault.id)), [1, 3]);
    assert_eq!(stage.chaos.attempts().await[0].1.replaced, 1);
    assert_eq!(stage.end("stop-disk", 1).await, ["n1: heal disk"]);
}

#[tokio::test]
async fn a_direction_stays_cut_without_a_gap_while_any_partition_has_it() {
    let stage = everything(3, false);
    for grudge in ["{n2>n1,n3}", "{n2>n1}", "{n2>n1}"] {
        stage.ok("start-partition", grudge).await;
    }
    let n1 = r#"n1: inject cut {"at":"node","pairs":[["192.0.2.2","192.0.2.1"]]}"#;
    assert_eq!(stage.end("stop-partition", 1).await, [n1, r#"n3: inject cut {"at":"node","pairs":[]}"#]);
    assert_eq!(stage.end("stop-partition", 2).await, [n1]);
    assert_eq!(stage.end("stop-partition", 3).await, ["n1: heal cut", "n2: heal cut", "n3: heal cut"]);
}
