//! Many short runs instead of one long one: `hunt` looks for violations, `rerun` repeats one, `shrink` makes it
//! smaller.

mod active;
mod avoidance;
mod behaviour;
mod candidate;
mod capacity;
mod executor;
mod lookup;
pub(crate) mod outputs;
mod patience;
mod planner;
mod reduce;
mod search;
mod space;
mod strategies;
mod table;
mod tally;
#[cfg(test)]
mod tests;
mod under_way;

pub(crate) use candidate::Candidate;
pub(crate) use capacity::Capacity;
pub(crate) use executor::Clock;
pub(crate) use lookup::finding;
pub(crate) use planner::Planner;
pub(crate) use reduce::{EarlierLoad, Series, Shrink, Until, series};
pub(crate) use search::{Plan, hunt};
pub(crate) use space::Space;
pub(crate) use table::Table;
pub(crate) use tally::Tally;
pub(crate) use under_way::settle_abandoned;
