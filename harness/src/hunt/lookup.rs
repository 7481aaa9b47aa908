//! Looks a finding up among the stored hunts.

use squall_results::Store;
use squall_results::hunt::{Finding, Hunt};

use crate::exit::BadArgument;

/// The finding whose id begins like this, from the newest hunt that has seen it.
pub(crate) fn finding(id: &str, store: &Store) -> Result<(Hunt, Finding), BadArgument> {
    let mut found = store.hunts(|_| true).filter_map(|hunt| {
        let is_meant = |it: &Finding| !id.is_empty() && it.id(&hunt).starts_with(id);
        let findings = Vec::from_iter(hunt.findings().into_iter().filter(is_meant));
        (!findings.is_empty()).then_some((hunt, findings))
    });
    let none = || BadArgument(format!("no hunt in {} has a finding {id:?}", store.dir().display()));
    let (newest, is_seen) =
        (found.next().ok_or_else(none)?, |it: &(Hunt, Vec<Finding>)| it.1[0].status.is_seen());
    let (hunt, mut findings) = if is_seen(&newest) { newest } else { found.find(is_seen).unwrap_or(newest) };
    match findings.len() {
        1 => Ok((hunt, findings.remove(0))),
        count => Err(BadArgument(format!("{id:?} matches {count} findings: give more of the id"))),
    }
}
