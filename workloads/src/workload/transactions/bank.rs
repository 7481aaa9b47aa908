//! `bank`: move money between accounts and add it up.
//!
//! **Promise.** A transfer happens as a whole or not at all, and a read sees all accounts at one moment: snapshot
//! isolation and all that is stronger, and sagas whose reads hide unfinished transfers.
//!
//! **How.** Half of the operations read all eight accounts, half move 1 to 5 from one to another. The total never
//! changes, so any read that shows another one has seen half a transfer. A balance below 0 shows two transfers that
//! each believed the money to be there.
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

/// Accounts, named 0 to 7.
const ACCOUNTS: u64 = 8;

/// The most that is transferred at once.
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
