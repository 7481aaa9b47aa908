//! The record of a run's faults and of the cluster's recovery.

pub(crate) mod call;
#[doc(hidden)]
pub mod call_acts;
pub(crate) mod crash;
pub(crate) mod doubt;
pub(crate) mod effects;
pub(crate) mod event;
#[doc(hidden)]
pub mod exchanges;
pub mod fault_names;
pub(crate) mod faults;
pub(crate) mod obligation;
pub(crate) mod recovery;
pub(crate) mod rule;
mod run;
