//! Tests of the checkers' public API: large histories, other projects' histories, and all input formats.
//!
//! These tests share one binary, so that it is linked only once. `caps` is separate because it measures its own memory.

mod claims;
mod conformance;
mod deletes;
mod division;
mod excuses;
mod final_reads;
mod formats;
mod isolation;
mod keys;
mod large_collections;
mod linear;
mod live;
mod mixed;
mod own_rules;
mod planted;
mod planted_domain;
mod polygraph;
mod prefixes;
mod small;
