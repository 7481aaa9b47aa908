//! `rw-register`: transactions that write registers and read them.
//!
//! **Promise.** Transactions are strict serializable: they seem to run one after the other, in an order that respects
//! real time.
//!
//! **How.** Like [`append`](super::append()), but a write replaces the value instead of appending to a list, so any
//! transactional store can run it. The drawback is that a read reveals only the last write, not the order of the
//! earlier ones. That order is inferred, and where it cannot be, a solver searches for an order that explains all
//! reads.
//!
//! **The end.** When the cluster is healed, every written key is read again.
//!
//! **Judged by** `rw-register`.

use super::{Keys, transactions};
use crate::workload::{Options, Workload};

/// Transactions over registers; op set `txn-register`.
pub(crate) fn rw_register(options: &Options) -> Workload {
    transactions("rw-register", "w", Keys::any, options).op_set("txn-register").built_in()
}
