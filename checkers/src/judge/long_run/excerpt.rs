//! The last pass over a long history, which collects an excerpt and counts the other operations.

use std::collections::{BTreeMap, HashSet};
use std::ops::ControlFlow;

use super::StoredRun;
use super::events::Events;
use super::survey::Survey;
use crate::history::{Omitted, ReadError, visit_events};
use crate::intern::FastBuild;
use crate::{History, Type};

/// Reads all events of the nemesis, the operations that begin at the `witnesses`, the survey's landmarks, and all
/// operations of one period. The period lies around the first of the `witnesses`, or else at the end of the run.
pub(super) fn read(
    stored: &StoredRun<'_>,
    survey: &Survey,
    witnesses: &[usize],
) -> Result<History, ReadError> {
    let length = stored.excerpt_bytes() / survey.bytes.div_ceil(survey.events);
    let end =
        witnesses.first().map_or(survey.events, |&last| (last + length / 4).max(length).min(survey.events));
    let period = end.saturating_sub(length)..end;
    let wanted: HashSet<usize, FastBuild> = survey.landmarks().chain(witnesses.iter().copied()).collect();
    let (mut events, mut period_ns) = (Events::default(), 0..0);
    let (mut omitting, mut omitted) = (HashSet::<_, FastBuild>::default(), BTreeMap::new());
    visit_events(stored.path, &mut |index, event| {
        if index == survey.events {
            return ControlFlow::Break(());
        }
        if period.contains(&index) {
            period_ns =
                if index == period.start { event.time_ns() } else { period_ns.start }..event.time_ns();
        }
        if event.is_client()
            && event.kind() == Type::Invoke
            && !period.contains(&index)
            && !wanted.contains(&index)
        {
            omitting.insert(event.process());
        } else if omitting.remove(&event.process()) {
            let (kind, f, error) = (event.kind(), event.f(), event.error());
            let new =
                || Omitted { kind, f: f.to_owned(), error: error.map(str::to_owned), count: 0, first: index };
            omitted.entry(event.label()).or_insert_with(new).count += 1;
        } else {
            events.push(index, event);
        }
        ControlFlow::Continue(())
    })?;
    let mut excerpt = events.into_history(stored);
    excerpt.set_omitted(omitted.into_values().collect(), period_ns, survey.end_ns);
    Ok(excerpt)
}
