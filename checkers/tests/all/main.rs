//! The checkers through their public functions: large histories, those of others, and every form that people write.
//!
//! One test binary, so that it is linked once; `caps` counts its own memory and stands apart.

#[path = "../common/collections.rs"]
mod collections;
#[path = "../common/mod.rs"]
mod common;
mod conformance;
mod deletes;
mod fields;
#[path = "../common/foreign.rs"]
mod foreign;
mod foreign_histories;
mod forms;
mod fuzz;
#[path = "../common/isolated.rs"]
mod isolated;
mod isolation;
mod keys;
mod large_collections;
mod linear;
mod malformed;
mod meanings;
mod mixed;
mod planted;
mod planted_domain;
mod polygraph;
mod prefixes;
#[path = "../common/random.rs"]
mod random;
mod recorders;
#[path = "../common/registers.rs"]
mod registers;
mod round_trip;
#[path = "../common/simulated.rs"]
mod simulated;
mod small;
#[path = "../common/stores.rs"]
mod stores;
