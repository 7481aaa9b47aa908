//! `bank`: move money between accounts and add it up.
//!
//! **Promise.** Transfers are atomic, and a read sees all accounts at a single moment. This holds under snapshot
//! isolation and stronger models, and for sagas whose reads hide unfinished transfers.
//!
//! **How.** Half of the operations read all eight accounts, and half transfer 1 to 5 between two accounts. The total
//! never changes, so a read with a different total has seen half a transfer. A negative balance shows that two
//! transfers spent the same money.
//!
//! **The end.** When the cluster is healed, every node is read.
//!
//! **Judged by** `bank`.

use rand::Rng as _;
use serde_json::json;
use squall_checkers::Op;

use crate::generator::{GeneratorExt as _, forever, from_fn, mix};
use crate::workload::parts::last;
use crate::workload::{Options, Workload};

/// The number of accounts. They are named 0 to 7.
const ACCOUNTS: u64 = 8;

/// The largest amount of one transfer.
const MOST: u64 = 5;

/// Transfers and reads of all balances; op set `bank`.
pub fn bank(options: &Options) -> Workload {
    let transfer = from_fn(|ctx| {
        let from = ctx.rng.random_range(0..ACCOUNTS);
        let to = (from + ctx.rng.random_range(1..ACCOUNTS)) % ACCOUNTS;
        let amount = ctx.rng.random_range(1..=MOST);
        Op::new("transfer").value(json!({"from": from, "to": to, "amount": amount}))
    });
    Workload::new("bank", mix([transfer.boxed(), forever(Op::new("read")).boxed()]))
        .finally(last(options, Op::new("read")))
        .built_in()
}
