//! The checkers through their public functions: large histories, those of others, and every form that people write.
//!
//! One test binary, so that it is linked once; `caps` counts its own memory and stands apart.

mod conformance;
mod deletes;
mod fields;
mod foreign_histories;
mod forms;
mod fuzz;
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
mod recorders;
mod round_trip;
mod small;
