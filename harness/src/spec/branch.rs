//! The value of `--branch`.

use squall_results::seed_hex;
use squall_workloads::interpreter::Branch;

use super::values::{format_duration, parse_duration_or_zero, parse_seed};

pub(super) fn parse(text: &str) -> Result<Branch, String> {
    let (at, seed) = text.split_once(':').ok_or("must be a time and a seed, such as 2.5s:7f3a91c2")?;
    Ok(Branch { at: parse_duration_or_zero(at)?, seed: parse_seed(seed)? })
}

pub(super) fn format(branch: &Branch) -> String {
    format!("{}:{}", format_duration(branch.at), seed_hex(branch.seed))
}

impl super::TestSpec {
    /// The test with the same past, and another future from this branch on.
    pub(crate) fn branched(mut self, branch: Branch) -> Self {
        self.branches.retain(|earlier| earlier.at < branch.at);
        self.branches.push(branch);
        self
    }
}
