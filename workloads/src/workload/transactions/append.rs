//! `append`: transactions that append to lists and read them.
//!
//! # What it does
//!
//! A transaction is a list of one to four micro-operations, each equally likely to be `["append", k, v]` or `["r", k,
//! null]`. A client completes it as the same list with the results of the reads filled in. Appended values are unique
//! per key: 1, 2, 3, …
//!
//! # Why lists
//!
//! Elle's insight (Kingsbury and Alvaro, VLDB 2020) is that a list, unlike a register, preserves its history. A read of
//! `[3, 1, 2]` shows which appends preceded it, and in which order. So the results reveal the version order of each
//! key, and with it all write-write, write-read and read-write dependencies between transactions. A dependency cycle is
//! an anomaly, and its edge types determine which one. Finding cycles takes linear time, whereas searching the serial
//! orders takes exponential time.
//!
//! # Which keys
//!
//! A window of ten keys is active. A transaction draws its keys from the window with probabilities 1/1023, 2/1023,
//! 4/1023, … 512/1023. Hot keys cause conflicts, which expose anomalies; cold keys live long, which links distant
//! transactions. After enough appends (half of [`Options::ops_per_key`], at most 256) a key is replaced by a new one,
//! so that lists stay short and reads stay cheap. After every 10,000 transactions all keys are replaced, so that a long
//! history can be checked in parts.
//!
//! # The end
//!
//! After the cluster is healed, every written key is read again. This detects the loss of appends that no earlier read
//! observed, the loss of cold keys, and nodes that disagree.
//!
//! # Short transactions
//!
//! With hot keys and several writes, most transactions that overlap are aborted or deadlock, so a cycle of three seldom
//! commits. `append-short` has four equally likely keys, and at most one append in a transaction.

use super::{Keys, transactions};
use crate::workload::{Options, Workload};

/// List-append transactions; op set `txn`.
pub fn append(options: &Options) -> Workload {
    transactions("append", "append", Keys::any, options).op_set("txn").built_in()
}

/// Transactions with at most one append, on four keys.
pub(crate) fn append_short(options: &Options) -> Workload {
    transactions("append-short", "append", Keys::short, options).op_set("txn").built_in()
}

#[cfg(test)]
mod tests {
    use std::collections::{HashMap, HashSet};

    use squall_checkers::{Valid, Verdict};

    use super::*;
    use crate::client::{AtomClient, Fault};
    use crate::generator::{GeneratorExt as _, Simulation, assert_text, clients};
    use crate::workload::testing::{simulate, test_options};
    use crate::workload::transactions::MOPS_MAX;

    #[test]
    fn transactions_match_the_expected_schedule() {
        let workload = append(&test_options(2, 3, 4));
        let schedule = Simulation::new(2).run(clients(workload.generator.limit(8))).unwrap();
        assert_text(
            &schedule,
            "
                0.000 2 1 txn [[\"r\",9,null],[\"append\",9,1],[\"append\",6,1],[\"r\",9,null]]
                0.000 1 0 txn [[\"append\",8,1],[\"append\",7,1]]
                1.000 2 1 txn [[\"append\",7,2],[\"append\",8,2],[\"append\",10,1],[\"append\",11,1]]
                1.000 1 0 txn [[\"r\",11,null]]
                2.000 1 0 txn [[\"r\",9,null],[\"append\",11,2],[\"r\",9,null]]
                2.000 2 1 txn [[\"r\",9,null],[\"r\",6,null],[\"append\",9,2]]
                3.000 1 0 txn [[\"r\",13,null],[\"append\",13,1],[\"r\",12,null],[\"r\",13,null]]
                3.000 2 1 txn [[\"append\",13,2]]
            ",
        );
    }

    #[test]
    fn keys_retire_and_values_are_unique() {
        let workload = append(&test_options(5, 3, 40));
        let schedule = Simulation::new(5).run(clients(workload.generator.limit(3000))).unwrap();
        let mut appended: HashMap<u64, HashSet<u64>> = HashMap::new();
        for op in schedule.invocations() {
            let mops = op.value.as_array().unwrap();
            assert!((1..=MOPS_MAX).contains(&mops.len()));
            for mop in mops.iter().filter(|mop| mop[0] == "append") {
                let values = appended.entry(mop[1].as_u64().unwrap()).or_default();
                assert!(values.insert(mop[2].as_u64().unwrap()), "{mop} twice");
            }
        }
        assert!(appended.values().all(|values| values.len() <= 20));
        let full = appended.values().filter(|values| values.len() == 20).count();
        assert!(full > 100, "{full} keys retired in 3,000 transactions");
    }

    fn judge(fault: Fault) -> Verdict {
        let options = test_options(10, 5, 100);
        simulate(&options, append(&options), &AtomClient::with_fault(fault), 1000.0, 400).1
    }

    #[test]
    fn a_correct_store_passes() {
        let verdict = judge(Fault::None);
        assert_eq!(verdict.valid, Valid::True, "{verdict:?}");
    }

    #[test]
    fn stale_reads_and_lost_appends_are_found() {
        assert_eq!(judge(Fault::StaleRead(50)).valid, Valid::False);
        assert_eq!(judge(Fault::LostWrite(50)).valid, Valid::False);
    }
}
