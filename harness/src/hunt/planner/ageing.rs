//! Aged runs: their clients write large values, at first without faults, so that the faults meet a cluster with large
//! snapshots, compactions and old files.
//!
//! The data is written by the run itself, and not copied from an earlier one. So the final reads check the old data
//! too, and the command of a finding stands alone.

use std::time::Duration;

use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use squall_nemeses::Load;
use squall_results::Coverage;

use super::Planner;
use crate::hunt::space::Support;
use crate::hunt::space::outline::{Faults, Measurement, Outline};
use crate::spec::TestSpec;
use crate::spec::values::format_size;

/// The sizes of values: more than a page, and less than the 64 KiB to which many stores limit a value.
const SIZES: [u64; 2] = [48 << 10, 5 << 10];

/// The share of the runs with faults and the suitable workload that are aged.
const SHARE: f64 = 0.25;

/// The lengths of the time before the faults, in seconds.
const AGES: [u64; 2] = [3, 8];

/// The most bytes of values that the clients write and read in a second.
const BYTES_PER_SECOND: u64 = 8 << 20;

/// The data grows with the number of keys.
const OPS_PER_KEY: u32 = 8;

/// A size of values as an item of the coverage.
pub(super) fn item(size: u64) -> String {
    format!("--value-size {}", format_size(size))
}

impl Planner<'_> {
    /// Gives some runs large values, and a load that suits them. Returns the time to add before their faults.
    pub(super) fn age(
        &mut self,
        spec: &mut TestSpec,
        outline: &mut Outline,
        rng: &mut ChaCha8Rng,
    ) -> Option<Duration> {
        let space = &self.space;
        let mut age = None;
        if outline.measures == Some(Measurement::LargeValues) {
            spec.value_size = SIZES[0];
        } else if space.large_values == Support::Works
            && !outline.is_plain
            && outline.load.is_some()
            && matches!(outline.faults, Faults::Written(_))
            && spec.workload.as_deref() == space.workload_for_large_values()
            && rng.random_bool(SHARE)
        {
            let is_usable = |size: &u64| !space.coverage.get(Coverage::OPTIONS, &item(*size)).is_futile();
            spec.value_size =
                self.dealer.deal_evenly("sizes of values", SIZES.into_iter().filter(is_usable), rng)?;
            outline.load = Some(Load::Busy);
            if !space.is_given("ops_per_key") {
                spec.ops_per_key = OPS_PER_KEY;
            }
            if !space.is_given("time_limit") {
                age = self.dealer.deal_evenly("ages", AGES, rng).map(Duration::from_secs);
            }
        }
        if let Some(rate) = BYTES_PER_SECOND.checked_div(spec.value_size) {
            outline.rate_max = outline.rate_max.min(rate.max(1) as f64);
        }
        age
    }
}
