//! Adds the nodes again whose removal took effect only after its fault had been healed.
//!
//! A request to remove a node can time out, wait in the network or in an uncommitted log, and succeed later. The
//! healing then finds the node among the members and does nothing, and it would be blamed for not recovering.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use futures_util::future::join_all;
use squall_checkers::FaultEvent;
use squall_checkers::Remark;
use squall_checkers::history::Fault;
use squall_targets::{Cluster, Membership, NodeHandle, Target};
use tokio::time::sleep;

use super::readiness::member_changes;

const ASK_EVERY: Duration = Duration::from_millis(200);

/// Watches the members until it is dropped. Adds to the `remarks` for each node that it asks to add.
pub(crate) async fn undo(
    target: &dyn Target,
    cluster: &Cluster,
    faults: &[FaultEvent],
    remarks: &mut BTreeSet<Remark>,
) -> Infallible {
    let doubtful = cluster.only(|node| may_leave_late(faults, node.name())).nodes;
    let Some(members) = target.membership().filter(|_| !doubtful.is_empty()) else { return pending().await };
    loop {
        for node in &doubtful {
            let Some(via) = member_after_removal(members, cluster, node).await else { continue };
            remarks.insert(Remark::AddedAgain { node: node.name().to_owned() });
            // Errors are retried in the next round. If they last, the recovery reports that the node does not answer.
            let _ = members.add(via, node).await;
        }
        sleep(ASK_EVERY).await;
    }
}

/// Whether a change of members about this node was healed without having been confirmed. A node that drops out after
/// other changes is not added again, because that is the system's failure.
fn may_leave_late(faults: &[FaultEvent], node: &str) -> bool {
    let was_unconfirmed = |change: &Fault| !change.failed && (change.pending || !change.confirmed);
    member_changes(faults, node).iter().any(|change| change.healed && was_unconfirmed(change))
}

/// One of the remaining members, if most of them no longer list `node`. A list that only a few have is no removal but
/// the system's mistake, which adding the node would hide.
async fn member_after_removal<'a>(
    members: &dyn Membership,
    cluster: &'a Cluster,
    node: &NodeHandle,
) -> Option<&'a NodeHandle> {
    let views = cluster.nodes.iter().map(|via| async move {
        let seen = members.members(via).await.ok()?;
        let lists = |node: &NodeHandle| seen.iter().any(|name| name == node.name());
        (lists(via) && !lists(node)).then_some((via, seen.len()))
    });
    let without: Vec<_> = join_all(views).await.into_iter().flatten().collect();
    without.iter().find(|(_, remaining)| 2 * without.len() > *remaining).map(|(via, _)| *via)
}

#[cfg(test)]
mod tests {
    use squall_checkers::Phase;
    use squall_nemeses::Receipt;

    use super::*;

    #[test]
    fn only_a_node_whose_unconfirmed_removal_was_healed_may_leave_late() {
        let event = |id, phase, fault: &str, node: &str, confirmed| FaultEvent {
            id,
            phase,
            fault: fault.to_owned(),
            nodes: vec![node.to_owned()],
            receipt: Some(Receipt { confirmed, ..Receipt::confirmed("") }),
            ..FaultEvent::default()
        };
        let faults = [
            event(1, Phase::Injected, "membership", "n1", false),
            event(1, Phase::Healed, "membership", "n1", true),
            event(2, Phase::Injected, "replace", "n2", false),
            event(2, Phase::Healed, "replace", "n2", true),
            event(3, Phase::Injected, "membership", "n3", true),
            event(3, Phase::Healed, "membership", "n3", true),
            event(4, Phase::Injected, "kill", "n4", false),
            event(4, Phase::Healed, "kill", "n4", true),
            event(5, Phase::Injected, "membership", "n5", false),
        ];
        let late = ["n1", "n2", "n3", "n4", "n5"].map(|node| may_leave_late(&faults, node));
        assert_eq!(late, [true, true, false, false, false]);
    }
}
