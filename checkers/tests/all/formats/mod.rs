//! Reading and writing histories: every format, the conventions of other recorders, and damaged input.

mod fields;
mod foreign_histories;
mod forms;
mod fuzz;
mod malformed;
mod meanings;
mod never_silent;
mod recorders;
mod round_trip;
