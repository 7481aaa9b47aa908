//! Workloads in which clients coordinate: locks, elections and unique ids.

pub(crate) mod election;
pub(crate) mod lock;
pub(crate) mod mutex;
pub(crate) mod unique_ids;
