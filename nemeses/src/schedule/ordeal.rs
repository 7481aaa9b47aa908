//! An ordeal, a few faults in an order, as the text of a schedule. Times and faults vary with the seed.

use std::fmt::Write as _;
use std::time::Duration;

use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;

use super::load::{Load, Symptom};
use crate::entry::Setting;
use crate::nodes::names;

/// A time between so many mean intervals.
pub(super) type Span = (f64, f64);

/// Longest wait for recovery after a round, in mean intervals. The next round would free a node that is stuck, and hide
/// that.
const RECOVERY: f64 = 5.0;

/// Faults in an order.
pub(super) struct Ordeal {
    /// The name of its phase in the history and the report.
    pub(super) name: &'static str,
    /// The smallest cluster for it.
    pub(super) nodes: usize,
    pub(super) load: Load,
    pub(super) symptom: Option<Symptom>,
    pub(super) beats: &'static [Beat],
}

/// A fault of an ordeal.
pub(super) struct Beat {
    pub(super) from: From,
    /// To the end of the round if it does not say.
    pub(super) lasts: Option<Span>,
    /// One of these strikes; several with ` & ` between them at the same moment. `n1` is the leader at the beginning of
    /// the round, `rest` all other nodes.
    pub(super) faults: &'static [&'static str],
    /// How soon it comes again within the round.
    pub(super) again: Option<Span>,
}

/// When a fault strikes.
pub(super) enum From {
    /// So long after the one before it was injected.
    Begin(Span),
    /// So long after that one is over, or before.
    End(Span),
    /// As soon as there is another leader.
    Elected,
}

impl Ordeal {
    /// Its phases; `None` if the target or the cluster does not suit it.
    pub(super) fn phases(
        &self,
        setting: &Setting,
        rng: &mut ChaCha8Rng,
        suits: &dyn Fn(&str) -> bool,
    ) -> Option<String> {
        let draw = |(least, most): Span, rng: &mut ChaCha8Rng| rng.random_range(least..=most);
        let time = |key: &str, factor| format!("{key} = \"{}ms\"\n", millis(setting.interval, factor));
        let (mut steps, mut begin, mut end, mut last) = (String::new(), 0.0, 0.0, 0.0_f64);
        for beat in self.beats {
            let _ =
                writeln!(steps, "\n[[phase.step]]\nfaults = {:?}", beat.able(setting, suits).choose(rng)?);
            let mut election = 0.0;
            match beat.from {
                From::Begin(span) => begin += draw(span, rng),
                From::End(span) => begin = f64::max(end + draw(span, rng), 0.0),
                From::Elected => {
                    steps += setting.primaries.then_some("when = \"leader\"\n")?;
                    election = 0.7;
                }
            }
            steps += &time("at", begin);
            let lasts = beat.lasts.map(|span| draw(span, rng));
            steps.extend(lasts.map(|lasts| time("for", lasts)));
            steps.extend(beat.again.map(|span| time("every", draw(span, rng))));
            end = begin + election + lasts.unwrap_or(0.0);
            last = last.max(end);
        }
        let leader = if setting.primaries { "leader = \"n1\"\n" } else { "" };
        let (round, within) = (time("for", last + draw((0.2, 0.5), rng)), time("within", RECOVERY));
        Some(format!(
            "repeat = true\n\n[[phase]]\nname = {:?}\n{leader}{round}{steps}\n\
             [[phase]]\nname = \"recovery\"\nuntil = \"recovered\"\n{within}",
            self.name
        ))
    }
}

impl Beat {
    /// Its choices that suit, each a list of faults.
    fn able(&self, setting: &Setting, suits: &dyn Fn(&str) -> bool) -> Vec<Vec<String>> {
        let rest = &names(setting.nodes)[1..];
        let named = |fault: &str| {
            fault.replace("rest>", &(rest.join(if fault.contains('{') { "," } else { "+" }) + ">"))
        };
        let all = self.faults.iter().map(|faults| faults.split(" & ").map(named).collect::<Vec<_>>());
        all.filter(|faults| faults.iter().all(|fault| suits(&fault.replace("@event", "@n1")))).collect()
    }
}

/// So many mean intervals in milliseconds. Intervals count as 100 ms at least, so that different times stay different.
pub(super) fn millis(interval: Duration, factor: f64) -> u64 {
    (interval.as_secs_f64().max(0.1) * 1000.0 * factor).ceil().max(1.0) as u64
}
