//! Looks a finding up among the stored hunts.

use squall_results::Store;
use squall_results::hunt::{Finding, Hunt};

use crate::exit::BadArgument;

/// The finding whose id begins like this, from the newest hunt that has seen it. A merged hunt counts as
/// old once its parts have been resumed.
pub(crate) fn finding(id: &str, store: &Store) -> Result<(Hunt, Finding), BadArgument> {
    let current = store.hunts(|_| true).filter(|hunt| !store.is_outdated(hunt));
    let outdated = store.hunts(|header| !header.merged.is_empty()).filter(|hunt| store.is_outdated(hunt));
    let mut found = current.chain(outdated).filter_map(|hunt| {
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

#[cfg(test)]
mod tests {
    use squall_results::hunt::{Cause, Header, HuntRun, HuntWriter, Outcome, Signature};

    use super::*;

    /// Regression: `known add` took the guess of a merged hunt, although its part had since established the cause.
    #[test]
    fn a_resumed_hunt_is_newer_than_what_was_merged_from_it() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path());
        let signature = Signature { anomaly: "duplicate".into(), ..Signature::default() };
        let causes = vec![Cause { signature, ..Cause::default() }];
        let run = HuntRun { outcome: Outcome::Invalid, causes, ..HuntRun::default() };
        let mut part = HuntWriter::create(&store, Header::default()).unwrap();
        part.add([run.clone()]).unwrap();
        let merged = HuntWriter::merge(&store, std::slice::from_ref(&part.hunt), None).unwrap();
        let id = part.findings[0].id(&part.hunt);
        assert_eq!(finding(&id, &store).unwrap().0.id(), merged.hunt.id());
        part.add([run]).unwrap();
        assert_eq!(finding(&id, &store).unwrap().0.id(), part.hunt.id());
    }
}
