//! Joins the receipts of several nodes into that of a fault.

use std::cmp::Reverse;

use serde_json::Map;
use squall_history::Receipt;
use squall_history::node_names::{FEW, order};
use squall_history::text::count;

use crate::words;

/// The key in `measured` for each node's evidence, if there are too many nodes to list in the receipt's text.
const EVIDENCE_BY_NODE: &str = "evidence_by_node";

/// The evidence for a node on which no process was running.
pub(crate) const NO_PROCESS: &str = "no process was running";

/// The evidence of a healing that changes nothing, because all its nodes have another fault of its kind.
pub(crate) const GOES_ON: &str = "another fault of this kind goes on there";

/// The key, among the measurements of an unconfirmed receipt, that marks an effect on only some of the nodes.
pub const PARTIAL: &str = "is_partial";

/// Joins the receipts of several nodes: `n1: pid 17 gone; n2: pid 12 gone`. Measurements are kept per node.
///
/// A fault on several nodes is confirmed if it took effect on all of them. If it took effect on only some, the others
/// are named first. It is pending if some receipts are pending and none has failed.
///
/// For more than a few nodes the evidence is a summary, and each node's evidence is in `measured`.
pub(crate) fn joined(receipts: Vec<(String, Receipt)>) -> Receipt {
    joined_with(receipts, Vec::new())
}

/// Like `joined`, but one node with an effect is enough. This is for faults that only affect a node that does
/// something, such as writing a file or looking up a name.
pub(crate) fn on_any(receipts: Vec<(String, Receipt)>) -> Receipt {
    let (hit, others): (Vec<_>, Vec<_>) = receipts.into_iter().partition(|(_, receipt)| !has_failed(receipt));
    if hit.is_empty() { joined(others) } else { joined_with(hit, others) }
}

/// Like `joined`, but appends the receipts of `others`, which do not affect whether the result is confirmed.
pub(crate) fn joined_with(
    mut receipts: Vec<(String, Receipt)>,
    mut others: Vec<(String, Receipt)>,
) -> Receipt {
    for receipts in [&mut receipts, &mut others] {
        receipts.sort_by(|(a, _), (b, _)| order(a).cmp(&order(b)));
    }

    let failed: Vec<&str> =
        receipts.iter().filter(|(_, receipt)| has_failed(receipt)).map(|(name, _)| name.as_str()).collect();
    let is_many = receipts.len() + others.len() > FEW;
    let mut evidence = if is_many { summary(&receipts, 2) } else { phrases(&receipts) };
    if evidence.is_empty() {
        evidence.push(NO_PROCESS.to_owned());
    }
    let is_partial = !failed.is_empty() && failed.len() < receipts.len();
    if is_partial {
        evidence.insert(0, format!("no effect on {}", words::nodes(&failed)));
    }
    evidence.extend(if is_many { summary(&others, 1) } else { phrases(&others) });
    let sure = !receipts.is_empty() && failed.is_empty();
    let pending = sure && receipts.iter().any(|(_, receipt)| receipt.pending);
    let mut measured = Map::new();
    let mut by_node = Map::new();
    for (name, receipt) in receipts.into_iter().chain(others) {
        by_node.insert(name.clone(), receipt.evidence.into());
        if !receipt.measured.is_empty() {
            measured.insert(name, receipt.measured.into());
        }
    }
    if is_partial {
        measured.insert(PARTIAL.to_owned(), true.into());
    }
    if is_many {
        measured.insert(EVIDENCE_BY_NODE.to_owned(), by_node.into());
    }
    Receipt { confirmed: sure && !pending, pending, evidence: evidence.join("; "), measured }
}

fn has_failed(receipt: &Receipt) -> bool {
    !receipt.confirmed && !receipt.pending
}

/// The evidence of each node.
fn phrases(receipts: &[(String, Receipt)]) -> Vec<String> {
    receipts.iter().map(|(name, receipt)| format!("{name}: {}", receipt.evidence)).collect()
}

/// Summarizes the evidence of many nodes in at most `most` phrases. Nodes with equal evidence share a phrase, and nodes
/// where the fault had no effect come first.
fn summary(receipts: &[(String, Receipt)], most: usize) -> Vec<String> {
    let mut groups: Vec<(&Receipt, Vec<&str>)> = Vec::new();
    for (name, receipt) in receipts {
        match groups.iter_mut().find(|(known, _)| known.evidence == receipt.evidence) {
            Some((_, names)) => names.push(name),
            None => groups.push((receipt, vec![name])),
        }
    }
    groups.sort_by_key(|(receipt, names)| (!has_failed(receipt), Reverse(names.len())));
    let (shown, rest) = groups.split_at(groups.len().min(most));
    let more: usize = rest.iter().map(|(_, names)| names.len()).sum();
    let phrases =
        shown.iter().map(|(receipt, names)| format!("{}: {}", words::nodes(names), receipt.evidence));
    phrases.chain((more > 0).then(|| format!("and {}", count(more, "more node")))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_on_several_nodes_is_confirmed_if_it_took_effect_on_every_one() {
        let on = |receipts: &[Receipt]| {
            joined((1..).map(|n| format!("n{n}")).zip(receipts.iter().cloned()).collect())
        };
        let [done, not] = [Receipt::confirmed("done"), Receipt::unconfirmed("did not")];
        let unknown = Receipt::pending("who knows");
        for (receipts, confirmed, pending, evidence) in [
            (vec![], false, false, "no process was running"),
            (vec![done.clone(), done.clone()], true, false, "n1: done; n2: done"),
            (vec![not.clone()], false, false, "n1: did not"),
            (
                vec![not.clone(), done.clone(), not.clone()],
                false,
                false,
                "no effect on n1,n3; n1: did not; n2: done; n3: did not",
            ),
            (vec![done, unknown.clone()], false, true, "n1: done; n2: who knows"),
            (vec![not, unknown], false, false, "no effect on n1; n1: did not; n2: who knows"),
        ] {
            let receipt = on(&receipts);
            assert_eq!(
                (receipt.confirmed, receipt.pending, receipt.evidence.as_str()),
                (confirmed, pending, evidence)
            );
        }
    }

    #[test]
    fn the_receipt_of_many_nodes_is_short_and_keeps_the_evidence_of_each() {
        let receipt = |number: usize| match number {
            7 => Receipt::unconfirmed(NO_PROCESS),
            ..=50 => Receipt::confirmed("pid 3 gone"),
            _ => Receipt::confirmed(format!("pid {number} gone")),
        };
        let all = joined((1..=100).map(|number| (format!("n{number}"), receipt(number))).collect());
        let expected = "no effect on n7; n7: no process was running; n1..n6,n8..n50: pid 3 gone; \
                        and 50 more nodes";
        assert_eq!((all.confirmed, all.evidence.as_str()), (false, expected));
        assert_eq!(all.measured[EVIDENCE_BY_NODE]["n100"], "pid 100 gone");
    }
}
