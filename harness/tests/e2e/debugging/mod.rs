//! From an invalid verdict to its cause: the evidence that a run keeps, and clusters that are held.

mod evidence;
mod held;

/// A run that loses acknowledged writes in a partition.
const LOSES: &str =
    "test -q -w set -n recipe --nodes 3 --rate 500 --time-limit 30s --interval 1s --bug ack-before-commit";
